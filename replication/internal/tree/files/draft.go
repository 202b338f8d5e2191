package files

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Draft makes a draft of a regular file: an empty file without a name, to be written and read by its number, of which the
// file shows nothing until Publish. It counts in the bucket's quota, and goes with its file, or when nobody has written it
// for 120 lease periods. KindVersion: a member is of a release without drafts. The protocol is in fs/DESIGN.md.
func (svc *Service) Draft(ctx context.Context, mut coord.Mutation, ino object.InodeID) (*object.Inode, error) {
	if err := svc.Coord.RequireProtocol(ctx, types.DraftsProtocol); err != nil {
		return nil, err
	}
	if err := svc.Encryption.RefuseCustomerKey(ctx, ino); err != nil {
		return nil, err
	}
	return coord.InodeOf(svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		done, err := svc.Quota.Charge(ctx, quota.Growth{In: ino, Usage: namespace.Usage{Inodes: 1}})
		if err != nil {
			return nil, err
		}
		defer done()
		return svc.Coord.Commit(ctx, mut, ino.Partition(), &namespace.Command{Draft: &namespace.Draft{Inode: ino}})
	}))
}

// Publish cuts a file at a.Size, if that is given, lays what its draft holds over it, makes it at least size long, sets the
// other attributes, and ends the draft. That is one step where nothing of the file stays, or some hundred pieces change; else
// several, which go on though ctx ends. KindStale: the file is gone, or has no such draft. KindConflict: that was changed between them.
func (svc *Service) Publish(ctx context.Context, mut coord.Mutation, ino, draft object.InodeID, size int64, a types.SetAttr) (*object.Inode, error) {
	return svc.endDraft(ctx, mut, &namespace.Publish{Inode: ino, Draft: draft, Cut: a.Size, Size: size, Content: types.NewContentID(), Attr: *setAttr(ino, a)})
}

// Discard ends a draft, and returns the record of its file, which stays as it is. Errors are those of Publish.
func (svc *Service) Discard(ctx context.Context, mut coord.Mutation, ino, draft object.InodeID) (*object.Inode, error) {
	return svc.endDraft(ctx, mut, &namespace.Publish{Inode: ino, Draft: draft, Discard: true})
}

func (svc *Service) endDraft(ctx context.Context, mut coord.Mutation, c *namespace.Publish) (*object.Inode, error) {
	if err := svc.Coord.RequireProtocol(ctx, types.DraftsProtocol); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // each step has a deadline, and gets on
	defer cancel()
	defer context.AfterFunc(svc.Background.Context(), cancel)()
	if err := svc.hashDraft(ctx, c); err != nil {
		return nil, err
	}
	file, err := coord.InodeOf(svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		for reached := int64(0); ; {
			r, err := svc.Coord.Commit(ctx, mut, c.Inode.Partition(), &namespace.Command{Publish: c})
			if err != nil || !r.Partial {
				return r, err
			}
			if r.Offset <= reached {
				return nil, object.Errorf(object.KindConflict, "the draft was written, or published otherwise, while it was published: publish it again")
			}
			reached = r.Offset
		}
	}))
	svc.Content.MoveSmallWrites(c.Draft, file)
	return file, err
}
