package files

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Draft creates a draft of a regular file: an empty, unnamed file that is read and written by inode
// ID, and is invisible in the file until Publish. It counts towards the quota, and is deleted with
// its file or after 120 client lease periods without a write. See fs/DESIGN.md, "Drafts".
func (svc *Service) Draft(ctx context.Context, mut txn.Mutation, ino object.InodeID) (*object.Inode, error) {
	return svc.draft(ctx, mut, ino, false)
}

// draft is Draft. exempt says that no limit on files refuses it.
func (svc *Service) draft(ctx context.Context, mut txn.Mutation, ino object.InodeID, exempt bool) (*object.Inode, error) {
	if err := svc.Encryption.RefuseCustomerKey(ctx, ino); err != nil {
		return nil, err
	}
	charge := &pipeline.Charge{Growth: quota.Growth{In: ino, Usage: namespace.Usage{Inodes: 1}, Exempt: exempt}, Client: mut}
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: ino, Draft: &namespace.Draft{Inode: ino}, Charge: charge}}))
}

// Publish truncates a file to a.Size if that is set, overlays the draft, extends the file to at
// least size, sets the other attributes, and ends the draft. This is atomic if nothing of the file
// remains or at most a few hundred extents change. Otherwise it takes several steps, which continue
// even if ctx ends, and whose intermediate versions it returns.
//
// It returns KindStale if the file or draft does not exist, and KindConflict if the draft changed
// between steps.
func (svc *Service) Publish(
	ctx context.Context, mut txn.Mutation, ino, draft object.InodeID, size int64, a types.SetAttr,
) (file *object.Inode, steps []uint64, err error) {
	return svc.endDraft(ctx, mut, &namespace.Publish{Inode: ino, Draft: draft, Cut: a.Size, Size: size,
		Content: types.NewContentID(), Attr: *setAttr(ino, a)})
}

// Discard ends a draft and returns its unchanged file. Errors are as for Publish.
func (svc *Service) Discard(ctx context.Context, mut txn.Mutation, ino, draft object.InodeID) (*object.Inode, error) {
	file, _, err := svc.endDraft(ctx, mut, &namespace.Publish{Inode: ino, Draft: draft, Discard: true})
	return file, err
}

func (svc *Service) endDraft(
	ctx context.Context, mut txn.Mutation, c *namespace.Publish,
) (file *object.Inode, steps []uint64, err error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // each step has a deadline and makes progress
	defer cancel()
	defer context.AfterFunc(svc.Background.Context(), cancel)()
	if err := svc.hashDraft(ctx, c); err != nil {
		return nil, nil, err
	}
	out, err := svc.Pipeline.Run(ctx, mut, pipeline.Request{Steps: []pipeline.Step{{Change: &pipeline.Change{Inode: c.Inode, Publish: c}}}})
	file, err = txn.InodeOf(out.Result, err)
	svc.Content.MoveSmallWrites(c.Draft, file)
	return file, out.Partial, err
}
