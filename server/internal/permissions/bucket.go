package permissions

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// describe reports what the caller may do with a bucket, and with a key in it. A key that is empty or
// ends in a slash stands for the keys below it, of which it is enough that one allows an action.
func (s *Service) describe(ctx context.Context, me caller, o *auth.Outlook, b replication.Bucket, key string) bucketReport {
	out := bucketReport{Name: api.Name(b.Name), Actions: actions{}, ReadOnly: s.Node.IsReadOnly(b.Root)}
	onKey := func(what auth.Action, action string) bool {
		switch {
		case what != auth.Read && out.ReadOnly:
			return false
		case isFolder(key):
			return o.MayBelow(what, action, key)
		}
		return o.May(ctx, what, action, key)
	}
	onBucket := func(what auth.Action, action string) bool { return o.May(ctx, what, action, "") }
	add := out.Actions.addIf

	reads, writes, deletes := onKey(auth.Read, "s3:GetObject"), onKey(auth.Write, "s3:PutObject"), onKey(auth.Write, "s3:DeleteObject")
	add(reads, "download")
	add(reads && o.HasRole(), "read") // a policy's Allow admits only plain downloads
	add(writes, "write")
	add(deletes, "delete")
	add(reads && deletes, "move")
	add(onKey(auth.Write, "s3:PutObjectTagging"), "tag")
	add(onBucket(auth.Read, "s3:ListBucketVersions"), "list-versions")
	add(onKey(auth.Read, "s3:GetObjectVersion"), "read-versions")
	add(deletes && onKey(auth.Write, "s3:DeleteObjectVersion"), "delete-versions")

	owns := onBucket(auth.Own, "") // the routes for which S3 has no action
	add(onBucket(auth.Read, "s3:ListBucket"), "list-snapshots")
	add(owns, "manage-snapshots")
	add(owns && writes, "restore-snapshots")
	add(!out.ReadOnly && onBucket(auth.Own, "s3:DeleteBucket"), "delete-bucket")

	seesPolicy := onBucket(auth.Own, "s3:GetBucketPolicy")
	setsPolicy := seesPolicy && onBucket(auth.Own, "s3:PutBucketPolicy")
	add(setsPolicy, "set-policy")
	add(setsPolicy && o.MayPublish() && !policy.KeptBlock(b.Xattrs[policy.BlockAttribute]).BlockPublicPolicy, "publish")
	if seesPolicy {
		out.Public, out.PublicACLs = o.IsPublic(), new(o.AdmitsPublicObjects())
	}

	for _, setting := range bucketsettings.All() {
		facts := setting.About()
		allowed := owns && facts.PatchField != "" && (facts.AdminOnly == "" || me.isAdmin) && onBucket(auth.Own, facts.Action)
		switch {
		case !allowed:
		case facts.PatchField == "lifecycle": // rules are replaced together, so they must be visible
			allowed = s.HasLifecycle && onBucket(auth.Read, "s3:GetLifecycleConfiguration")
		case facts.PatchField == "encryption": // see maySwitchEncryption
			allowed = false
		}
		add(allowed, "set-"+facts.PatchField)
	}
	return out
}

func isFolder(key string) bool { return key == "" || strings.HasSuffix(key, "/") }

// describeFolder adds the actions for which it is not enough that some key below a folder allows them.
func (s *Service) describeFolder(c *gin.Context, o *auth.Outlook, a *actions, bucket, folder string) {
	writes := slices.Contains(*a, "write")
	a.addIf(writes && o.MayAt(auth.Write, "s3:PutObject", folder, policy.ChildFiles), "create-file")
	a.addIf(writes && o.MayAt(auth.Write, "s3:PutObject", folder, policy.ChildFolders), "create-folder")
	a.addIf(slices.Contains(*a, "download") && !s.refusesZip(c, o, bucket, folder), "download-folder")
}

// sampledKeys bounds the keys that refusesZip authorizes, each of which may cost a read.
const sampledKeys = 100

// refusesZip reports whether the caller may not list a folder, or not read one of its first
// keys. The policies alone cannot decide that, since a Deny may match no object.
func (s *Service) refusesZip(c *gin.Context, o *auth.Outlook, bucket, folder string) bool {
	if !s.Guard.Required(c) {
		return false
	}
	ctx := c.Request.Context()
	list := policy.Request{Action: "s3:ListBucket", Bucket: bucket, Query: url.Values{"prefix": {folder}}, HTTP: c.Request, REST: true}
	if err := s.Guard.Authority.Permit(ctx, rest.Caller(c), auth.Read, list); err != nil || !o.VariesByKey() {
		return object.IsKind(err, object.KindPermission)
	}
	page, err := s.Node.List(ctx, bucket, replication.ListOptions{Prefix: folder, Limit: sampledKeys})
	if err != nil {
		return false // the zip would report it
	}
	keys := make([]string, len(page.Objects))
	for i, obj := range page.Objects {
		keys[i] = obj.Key
	}
	return object.IsKind(s.Guard.PermitReads(c, bucket, folder, keys...), object.KindPermission)
}

// maySwitchEncryption reports whether the caller can turn a bucket's encryption on if it is off, or off
// if it is on. The former needs a master key on every node, so this may send a request to each.
func (s *Service) maySwitchEncryption(ctx context.Context, o *auth.Outlook, b replication.Bucket) bool {
	if !o.May(ctx, auth.Own, "", "") || !o.May(ctx, auth.Own, "s3:PutEncryptionConfiguration", "") {
		return false
	}
	var now api.Bucket
	bucketsettings.Stored{Root: b.Root, Scheme: b.Scheme, Xattrs: b.Xattrs, Control: s.Node.LocalControl()}.Describe(&now)
	return s.Node.CheckSettings(ctx, b.Name, replication.PlannedSettings{Encryption: new(!now.Encryption)}) == nil
}
