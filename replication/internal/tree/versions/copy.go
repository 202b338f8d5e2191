package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NeedsSnapshot reports whether a mount must have a file saved before it changes it. The file's label does
// not decide that while its directory is moving between buckets, or if it has links in several.
func (vs *Store) NeedsSnapshot(ctx context.Context, file *object.Inode) (needs bool, err error) {
	if err := vs.Coord.ConfirmSettingsIn(ctx, file.ID.Partition()); err != nil {
		return false, err
	}
	byLabel := func(n *object.Inode) bool { return vs.Cluster.IsVersioned(n) || vs.Cluster.HasWebhookFor(n) }
	if s := vs.Cluster.State(); s == nil || len(s.Versioned)+len(s.Webhooks) == 0 || file.Type != object.TypeRegular || byLabel(file) {
		return byLabel(file), nil
	}
	err = vs.Coord.InView(ctx, file.ID.Partition(), func(v *namespace.View) error {
		marks, err := v.Marks()
		if err != nil {
			return err
		}
		n, err := v.Inode(file.ID) // it may have been relabeled since
		needs = err == nil && (!marks.Trusts(n) || byLabel(n))
		return err
	})
	return needs, err
}

// Hides reports whether the version before a file is only its copy for a change that has not come. A
// numbered version stays one of its own behind the null version, which may be replaced unsaved.
func Hides(file, before *object.Inode) bool {
	return before.Copies(file) && (before.Null || !file.Null)
}

// Changed reports whether two states of a file differ in what a version records.
func Changed(before, after *object.Inode) bool {
	return !namespace.RetainedAs(before).Matches(after)
}

// ErrChanged returns the txn.ErrAgain for a file that changed while it was being saved.
func ErrChanged() error {
	return txn.Again(object.Errorf(object.KindConflict, "the object is changing too often: try again"))
}

// PutBefore stores a node with the content of a file under a free name in a version directory, as the version
// before that file.
func (vs *Store) PutBefore(ctx context.Context, at *paths.Location, node object.Inode, r *content.Reader) (*namespace.Result, error) {
	src := r.Inode()
	if err := vs.Dentries.Inherit(ctx, &node, at.Dir); err != nil {
		return nil, err
	}
	part := src.ID.Partition()
	mut, done, err := vs.Quota.Spend(ctx, txn.Mutation{InVersions: true}, quota.Growth{In: at.Dir, Partition: part, Usage: namespace.Usage{Inodes: 1}})
	if err != nil {
		return nil, err
	}
	defer done()
	body, err := vs.Content.Share(ctx, []*content.Reader{r}, part)
	if err != nil {
		return nil, err
	}
	birth := &namespace.Birth{Node: node, Body: &body, Origin: &namespace.Origin{Inode: src.ID, Content: src.Content}}
	result, err := vs.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: []txn.Operation{{Partition: part, Do: namespace.Half{Birth: birth}}},
		Decider:    at.Dir.Partition(),
		Via:        at.Via,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			return &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: at.Dir, Name: at.Name,
				Inode: prepared[0].Inode.ID, Type: node.Type, From: node.Bucket, Counted: node.Bucket}}
		},
	})
	if err != nil {
		vs.Content.Unstage(part, body) // this does nothing if the inode took the content
	}
	return result, err
}
