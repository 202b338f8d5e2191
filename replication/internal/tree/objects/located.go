package objects

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These operations serve a caller that walks directories itself. They observe the bucket's quota,
// versioning and webhook, but create and remove no parent directory.

// PutFrom stores a new inode with exactly the attributes of node and the content of r, if cond holds.
// It shares the content, or stores it again under c if that is not nil.
func (svc *Service) PutFrom(
	ctx context.Context, mut txn.Mutation, p *paths.Location, node object.Inode, r *content.Reader, c *content.Cipher, cond namespace.Cond,
) (*object.Inode, error) {
	mut.Event = webhooks.EventCopy
	s := pipeline.Step{Step: namespace.Step{Put: &namespace.Put{Node: node, Cond: cond}}, Location: p}
	if c != nil {
		s.Body = &pipeline.Body{Share: func(ctx context.Context, dir object.InodeID) (namespace.Body, error) {
			return svc.Content.Reencrypt(ctx, r, dir, c)
		}}
	} else if node.Type == object.TypeRegular {
		s.Body = svc.sharing(r)
	}
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, s))
}

// LinkAt gives an inode a free name.
func (svc *Service) LinkAt(ctx context.Context, p *paths.Location, ino object.InodeID) error {
	_, err := svc.Pipeline.Do(ctx, txn.Mutation{}, pipeline.Step{Link: &pipeline.Link{Inode: ino}, Location: p})
	return err
}

// DeleteAt removes a file if cond holds, or the empty directory dir if that is not 0.
func (svc *Service) DeleteAt(ctx context.Context, p *paths.Location, dir object.InodeID, cond namespace.Cond) error {
	s := pipeline.Step{Location: p}
	if dir == 0 {
		s.Unlink = &namespace.Unlink{Cond: cond}
	} else {
		s.RemoveDir = &pipeline.RemoveDir{Inode: dir}
	}
	_, err := svc.Pipeline.Do(ctx, txn.Mutation{}, s)
	return err
}

// MakeDirAt creates a directory with exactly the attributes of node, in a partition.
func (svc *Service) MakeDirAt(
	ctx context.Context, mut txn.Mutation, p *paths.Location, node object.Inode, in object.PartitionID,
) (object.InodeID, error) {
	r, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{MakeDir: &pipeline.MakeDir{Node: node, Partition: in}, Location: p})
	if err != nil {
		return 0, err
	}
	return r.Made, nil
}
