// Package objects changes whole objects by key: put, copy, link and delete.
//
// A put first makes the body durable (package content), and then commits one entry that makes the
// key name a new inode.
package objects

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Encryption *encryption.Policy
	Notices    *notices.Notifier
	Dentries   *dentries.Editor
	Versions   *versions.Store

	MaxObjectSize int64
}

// Put stores body in a new inode and atomically points the key at it. If reading body fails, Put
// stores nothing and returns that error. A key that ends in "/" creates an explicit directory and
// takes no body.
func (svc *Service) Put(
	ctx context.Context, mut coord.Mutation, bucket, key string, body io.Reader, o types.PutOptions,
) (types.Object, error) {
	ino, err := svc.putObject(ctx, mut, bucket, key, body, o)
	if err != nil {
		return types.Object{}, object.WithOp(err, "put", bucket, key)
	}
	return types.Object{Bucket: bucket, Key: key, Inode: ino}, nil
}

func (svc *Service) putObject(
	ctx context.Context, mut coord.Mutation, bucket, key string, body io.Reader, o types.PutOptions,
) (*object.Inode, error) {
	if err := svc.Paths.CheckTarget(ctx, bucket, key, o.RawKey); err != nil {
		return nil, err
	}
	isDir := strings.HasSuffix(key, "/")
	if o.Symlink != "" {
		return svc.putSymlink(ctx, mut, bucket, key, o)
	}
	// A small body has no chunks, so its directory need not be resolved yet.
	owner, inheritFrom := svc.Coord.RandomPartition(), object.RootInode
	if isDir || o.Size < 0 || o.Size > simhook.Size(simhook.InlineBytes, int64(object.MaxInline)) {
		p, err := svc.admit(ctx, mut, bucket, key, max(0, o.Size))
		if err != nil {
			return coord.InodeOf(svc.Coord.Refuse(ctx, mut, err))
		}
		// The chunks belong to the partition of the object's directory. Missing directories inherit
		// their settings from the deepest existing one.
		if inheritFrom = p.Dir; p.Found() {
			owner = p.Dir.Partition()
		}
	}
	c, err := (*content.Cipher)(nil), error(nil)
	if !isDir {
		c, err = svc.Encryption.ForObject(ctx, bucket, o.Encryption)
	}
	rc := (*content.Received)(nil)
	if err == nil {
		rc, err = svc.Content.Receive(ctx, owner, inheritFrom, body, o.Size, svc.MaxObjectSize, c)
	}
	if err != nil {
		return coord.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	if isDir {
		svc.Content.Discard(rc)
		if rc.Body.Size > 0 {
			return nil, object.Errorf(object.KindInvalid, "a key that ends in \"/\" is a directory and takes no body")
		}
		return svc.putDirKey(ctx, mut, bucket, key, o)
	}
	simhook.Stall(ctx, simhook.StallAfterChunks, time.Second)
	return svc.commitObject(ctx, mut, bucket, key, rc, svc.NewPut(ctx, svc.NewInode(ctx, o, rc), o.Cond, ExplicitIn(o)))
}

// putSymlink stores a symbolic link as a copy of one does, with the target as its inline body.
func (svc *Service) putSymlink(ctx context.Context, mut coord.Mutation, bucket, key string, o types.PutOptions) (*object.Inode, error) {
	if strings.HasSuffix(key, "/") || len(o.Symlink) > object.MaxSymlink || strings.Contains(o.Symlink, "\x00") {
		return nil, object.Errorf(object.KindInvalid, "a symbolic link needs a key that does not end in \"/\", and a target of up to %d bytes without NUL", object.MaxSymlink)
	}
	rc := &content.Received{Owner: svc.Coord.RandomPartition(), Body: namespace.Body{Size: int64(len(o.Symlink)), Inline: []byte(o.Symlink)}}
	node := svc.NewInode(ctx, o, rc)
	node.Type, node.Target, node.Mode, node.Size = object.TypeSymlink, o.Symlink, 0o777, rc.Body.Size
	return svc.commitObject(ctx, mut, bucket, key, rc, svc.NewPut(ctx, node, o.Cond, ExplicitIn(o)))
}

// admit returns where an upload is likely to be stored, or refuses it for the quota before it begins.
func (svc *Service) admit(ctx context.Context, mut coord.Mutation, bucket, key string, size int64) (paths.Location, error) {
	p, err := svc.Paths.Guess(ctx, bucket, key)
	if err == nil {
		err = svc.Quota.Check(ctx, mut, svc.growthOfPut(&p, size))
	}
	if err != nil && p.Unconfirmed {
		if p, err = svc.Paths.Locate(ctx, bucket, key); err == nil {
			err = svc.Quota.Check(ctx, mut, svc.growthOfPut(&p, size))
		}
	}
	return p, err
}

// NewInode returns the inode record of a new object.
func (svc *Service) NewInode(ctx context.Context, o types.PutOptions, rc *content.Received) object.Inode {
	mode := o.Mode
	if !ExplicitIn(o).Mode {
		mode = 0o644
	}
	node := dentries.NewInode(object.TypeRegular, types.NewNode{Mode: mode, UID: o.UID, GID: o.GID})
	node.ContentType, node.ETagValue, node.Meta, node.SHA256 = o.ContentType, o.ETag, o.Meta, rc.Cipher.Digest(rc.SHA256)
	node.SSE = rc.Cipher.SSE()
	if !o.Mtime.IsZero() {
		node.Mtime = o.Mtime.UnixNano()
		if o.ETag != "" && svc.Coord.Unified(ctx) { // an import keeps both validators of its source
			node.Modified = node.Mtime
		}
	}
	if o.Seal != nil {
		o.Seal(&node)
	}
	return node
}

// commitObject commits a received body under a key, and finishes the upload whatever the outcome.
func (svc *Service) commitObject(
	ctx context.Context, mut coord.Mutation, bucket, key string, rc *content.Received, put namespace.Put,
) (*object.Inode, error) {
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		return svc.Paths.ChangeAt(ctx, bucket, key, func(p *paths.Location) (*namespace.Result, error) {
			if p.Unconfirmed && p.Dir.Partition() != rc.Owner && (rc.Body.Staged || len(rc.Body.Extents) > 0) {
				return nil, coord.ErrAgain // handing the chunks over takes entries
			}
			if !p.Found() {
				if err := put.Cond.Check(nil); err != nil {
					return nil, err
				}
			}
			return svc.Dentries.WithParents(ctx, mut, p, rc.Owner, func() (*namespace.Result, error) {
				if err := svc.Content.Adopt(ctx, rc, p.Dir.Partition()); err != nil {
					return nil, err
				}
				return svc.swap(ctx, mut, p, PutAt(put, p, rc.Body))
			})
		})
	})
	svc.Content.FinishUpload(rc, r, err)
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// PutAt completes a command from NewPut for one attempt.
func PutAt(put namespace.Put, p *paths.Location, body namespace.Body) *namespace.Put {
	put.Dir, put.Name, put.Body = p.Dir, p.Name, body
	return &put
}

// swap applies a Put, subject to the bucket's quota, webhook and versioning.
func (svc *Service) swap(
	ctx context.Context, mut coord.Mutation, p *paths.Location, put *namespace.Put,
) (*namespace.Result, error) {
	size := quota.Allocated(&put.Body)
	if put.Origin != nil && put.Origin.Inode.Partition() == p.Dir.Partition() && svc.Cluster.Versioning(p.Bucket) != nil {
		size = 0 // the two versions are charged once
	}
	growth := svc.growthOfPut(p, size)
	growth.Exempt = mut.Prepaid
	mut, done, err := svc.Quota.Spend(ctx, mut, growth)
	if err != nil {
		return nil, err
	}
	defer done()
	mut = svc.Notices.ForKey(mut, p.Bucket, p.Key, cmp.Or(mut.Event, notices.EventPut), namespace.Object{})
	put.Node.At = svc.Notices.WatchedName(p)
	if v := svc.versioningFor(ctx, p.Bucket); v != nil {
		return svc.Versions.Replace(ctx, mut, p, put, v)
	}
	return svc.Dentries.Put(ctx, mut, p, put)
}

// versioningFor returns the versioning that applies to a change. A mirror's rollback keeps no versions,
// because what it undoes is incomplete or in a snapshot. Object lock needs them all the same.
func (svc *Service) versioningFor(ctx context.Context, bucket object.InodeID) *control.Versioning {
	if locks, _ := svc.Cluster.ObjectLockOf(bucket); coord.IsMirror(ctx) && !locks {
		return nil
	}
	return svc.Cluster.Versioning(bucket)
}

// growthOfPut returns the quota usage of storing size bytes at p.
func (svc *Service) growthOfPut(p *paths.Location, size int64) quota.Growth {
	g := quota.Growth{In: p.Dir, Usage: namespace.Usage{Bytes: size, Inodes: 1}}
	if p.Found() && !p.IsDir && svc.Cluster.Versioning(p.Bucket) == nil { // versioning frees nothing
		g.Freed = svc.Quota.FreedByReplacing(p.Dir, p.Name)
	}
	return g
}

// PutStaged applies a Put whose content is staged, and releases the content if the Put fails.
func (svc *Service) PutStaged(
	ctx context.Context, mut coord.Mutation, p *paths.Location, put *namespace.Put,
) (*namespace.Result, error) {
	r, err := svc.swap(ctx, mut, p, put)
	svc.Content.FinishStaged(p.Dir.Partition(), put.Body, r, err)
	return r, err
}

// putDirKey makes a directory explicit, creating it if necessary.
func (svc *Service) putDirKey(
	ctx context.Context, mut coord.Mutation, bucket, key string, o types.PutOptions,
) (*object.Inode, error) {
	c := types.LogConditions(o.Cond)
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		p, err := svc.Paths.LocateForChange(ctx, bucket, key)
		if err != nil {
			return nil, err
		}
		if p.Missing = append(slices.Clone(p.Missing), p.Name); len(p.Missing) == 1 {
			if _, err := svc.Paths.Enter(ctx, &p); err != nil {
				return nil, err
			}
		}
		if !p.Found() {
			if err := c.Check(nil); err != nil {
				return nil, svc.Paths.ConfirmRefusal(ctx, &p, err)
			}
		}
		return svc.Dentries.WithParents(ctx, mut, &p, svc.Coord.RandomPartition(), func() (*namespace.Result, error) {
			mut := svc.Notices.ForKey(mut, p.Bucket, p.Key, cmp.Or(mut.Event, notices.EventPut), namespace.Object{})
			a := &namespace.SetAttr{Inode: p.Parent, Explicit: true, Cond: c, Meta: o.Meta, SetMeta: o.Meta != nil}
			if err := svc.applyDirAttributes(ctx, a, o); err != nil {
				return nil, err
			}
			return svc.Coord.Commit(ctx, mut.Via(p.Via), p.Parent.Partition(), &namespace.Command{SetAttr: a})
		})
	})
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}
