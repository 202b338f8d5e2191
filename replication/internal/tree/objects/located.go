package objects

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These operations serve a caller that walks directories itself. They observe the bucket's quota,
// versioning and webhook, but create and remove no directory.

// PutFrom stores a new inode with exactly the attributes of node and the content of r, if cond holds.
// It shares the content, or stores it again under c if that is not nil.
func (svc *Service) PutFrom(
	ctx context.Context, mut coord.Mutation, p *paths.Location, node object.Inode, r *content.Reader, c *content.Cipher, cond namespace.Cond,
) (*object.Inode, error) {
	mut.Event = notices.EventCopy
	return coord.InodeOf(svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (_ *namespace.Result, err error) {
		svc.Paths.Route(p)
		var body namespace.Body
		if c != nil {
			body, err = svc.Content.Reencrypt(ctx, r, p.Dir, c)
		} else if node.Type == object.TypeRegular {
			body, err = svc.Content.Share(ctx, []*content.Reader{r}, p.Dir.Partition())
		}
		if err != nil {
			return nil, err
		}
		return svc.PutStaged(ctx, mut, p, PutAt(namespace.Put{Node: node, Cond: cond}, p, body))
	}))
}

// LinkAt gives an inode a free name.
func (svc *Service) LinkAt(ctx context.Context, p *paths.Location, ino object.InodeID) error {
	_, err := svc.Coord.Idempotent(ctx, coord.Mutation{}, func(mut coord.Mutation) (*namespace.Result, error) {
		if err := svc.Versions.PrepareLink(ctx, p, ino); err != nil {
			return nil, err
		}
		mut = svc.Notices.ForLink(ctx, mut, p.Dir, p.Name, ino, object.TypeRegular)
		return svc.Dentries.Link(ctx, mut, ino, p.Dir, p.Name, coord.Resolution{}, false)
	})
	return err
}

// DeleteAt removes a file if cond holds, or the empty directory dir if that is not 0.
func (svc *Service) DeleteAt(ctx context.Context, p *paths.Location, dir object.InodeID, cond namespace.Cond) error {
	_, err := svc.Coord.Idempotent(ctx, coord.Mutation{}, func(mut coord.Mutation) (*namespace.Result, error) {
		if svc.Paths.Route(p); dir == 0 {
			return svc.deleteFile(ctx, mut, p, cond)
		}
		return svc.Dentries.RemoveDir(ctx, svc.Notices.ForRemoval(mut, p.Bucket, p.Key), p.Dir, p.Name, dir, coord.Resolution{}, nil, false)
	})
	return err
}
