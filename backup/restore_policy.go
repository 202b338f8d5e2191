package backup

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkPrivate refuses an existing bucket that would show the restored files to everyone.
func (t *restoring) checkPrivate(root *object.Inode) error {
	isPublic := func(name string) bool { return admitsEveryone(name, root.Xattrs[name], t.root) }
	byACL := isPublic(policy.ListAttribute) && policy.HasLists(root.Xattrs[policy.OwnershipAttribute])
	if t.o.Public || !byACL && !isPublic(policy.Attribute) {
		return nil
	}
	return object.Errorf(object.KindInvalid, "bucket %s exists and is public, so %w", t.bucket, ErrPublic)
}

// publishes reports whether the restore brings back the grants to everyone.
func (t *restoring) publishes() bool { return t.o.Public && !t.o.Private }

// restoreAccess changes the saved attributes of the bucket's root, so that writing them publishes nothing
// unasked, and lifts no restriction among the attributes that the root has now.
func (t *restoring) restoreAccess(saved, present map[string][]byte) {
	t.renamePolicy(saved)
	whole := string(saved[policy.Attribute])
	private, own := bucketsettings.WithoutEveryone(whole), string(present[policy.Attribute])
	want := private
	if t.publishes() && !t.o.Configures { // the configuration brings the policy, if the limits allow it
		want = whole
	}
	if !t.o.Public && !t.o.Private && (private != whole || t.published > 0) {
		t.warn("what its policy or its ACLs granted to everyone is left out: to restore that too, repeat the command with --public once the restore is finished")
	}
	if own != "" && own != private && own != want { // no run of this restore has written it
		var complete bool
		want, complete = bucketsettings.WithDeniesOf(own, want)
		if !complete && !t.o.Configures {
			t.notePartial("", "what its policy allowed, because the bucket has a policy of its own")
		}
	}
	delete(saved, policy.Attribute)
	if want != "" {
		saved[policy.Attribute] = []byte(want)
	}
	if block := bucketsettings.StricterBlock(saved[policy.BlockAttribute], present[policy.BlockAttribute]); block != nil {
		saved[policy.BlockAttribute] = block
	}
	if !policy.HasLists(present[policy.OwnershipAttribute]) {
		delete(saved, policy.OwnershipAttribute)
	}
}

// renamePolicy makes the policy among a root's attributes name the restored bucket.
func (t *restoring) renamePolicy(xattrs map[string][]byte) {
	if xattrs[policy.Attribute] == nil || t.bucket == string(t.head.Bucket.Name) {
		return
	}
	renamed, err := bucketsettings.RenamePolicy(xattrs[policy.Attribute], t.bucket)
	if err != nil {
		t.warn("its policy applies, but keeps the old bucket's name in its resources: %v", err)
	}
	xattrs[policy.Attribute] = renamed
}

// announcePolicy puts the restored policy once more if it denies something. A node notices a changed
// attribute only within seconds, but applies at once what it gets through the policy's own route.
func (t *restoring) announcePolicy(ctx context.Context) {
	if policy.Kept(t.policy).Denies() {
		_ = t.client.SetPolicy(ctx, t.bucket, t.policy) // it is stored, even if a public access block refuses it here
	}
}

// admitsEveryone reports whether an attribute of a bucket's root is a public policy or a public ACL.
func admitsEveryone(name string, value []byte, root object.InodeID) bool {
	return name == policy.Attribute && policy.Kept(value).AllowsEveryone() ||
		name == policy.ListAttribute && policy.KeptList(value, root.String()).Public()
}
