// Package objects changes whole objects by key: put, copy, link and delete.
//
// It turns each into a step of package pipeline, except for the keys of directories.
package objects

import (
	"context"
	"io"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Encryption *encryption.Policy
	Versions   *versions.Store
	Pipeline   *pipeline.Pipeline

	MaxObjectSize int64
}

// Put stores body in a new inode and atomically points the key at it. If reading body fails, Put
// stores nothing and returns that error. A key that ends in "/" creates an explicit directory and
// takes no body.
func (svc *Service) Put(
	ctx context.Context, mut txn.Mutation, bucket, key string, body io.Reader, o types.PutOptions,
) (types.Object, error) {
	ino, err := svc.putObject(ctx, mut, bucket, key, body, o)
	if err != nil {
		return types.Object{}, object.WithOp(err, "put", bucket, key)
	}
	return types.Object{Bucket: bucket, Key: key, Inode: ino}, nil
}

func (svc *Service) putObject(
	ctx context.Context, mut txn.Mutation, bucket, key string, body io.Reader, o types.PutOptions,
) (*object.Inode, error) {
	if err := svc.Paths.CheckTarget(ctx, bucket, key, o.RawKey); err != nil {
		return nil, err
	}
	if o.Symlink != "" {
		return svc.putSymlink(ctx, mut, bucket, key, o)
	}
	if strings.HasSuffix(key, "/") {
		if err := checkEmpty(body, o.Size); err != nil {
			return txn.InodeOf(svc.Coord.Refuse(ctx, mut, err))
		}
		return svc.putDirKey(ctx, mut, bucket, key, o)
	}
	put := &namespace.Put{}
	return svc.Store(ctx, mut, bucket, key, put, &pipeline.Body{Data: body, Size: o.Size, Limit: svc.MaxObjectSize, Encryption: o.Encryption,
		Describe: func(rc *content.Received) { *put = NewPut(svc.NewInode(o, rc), o.Cond, ExplicitIn(o)) }})
}

// checkEmpty reads the body of a directory's PUT.
func checkEmpty(body io.Reader, size int64) error {
	n, err := io.Copy(io.Discard, io.LimitReader(body, 1))
	if err == nil && max(n, size) > 0 {
		return object.Errorf(object.KindInvalid, "a key that ends in \"/\" is a directory and takes no body")
	}
	return err
}

// Store commits a command from NewPut under a key.
func (svc *Service) Store(
	ctx context.Context, mut txn.Mutation, bucket, key string, put *namespace.Put, body *pipeline.Body,
) (*object.Inode, error) {
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, pipeline.Step{Step: namespace.Step{Put: put}, Key: &txn.ObjectKey{Bucket: bucket, Key: key}, Body: body}))
}

// putSymlink stores a symbolic link as a copy of one does, with the target as its inline body.
func (svc *Service) putSymlink(ctx context.Context, mut txn.Mutation, bucket, key string, o types.PutOptions) (*object.Inode, error) {
	if strings.HasSuffix(key, "/") || len(o.Symlink) > object.MaxSymlink || strings.Contains(o.Symlink, "\x00") {
		return nil, object.Errorf(object.KindInvalid, "a symbolic link needs a key that does not end in \"/\", and a target of up to %d bytes without NUL", object.MaxSymlink)
	}
	node := svc.NewInode(o, &content.Received{})
	node.Type, node.Target, node.Mode, node.Size = object.TypeSymlink, o.Symlink, 0o777, int64(len(o.Symlink))
	put := NewPut(node, o.Cond, ExplicitIn(o))
	put.Body = namespace.Body{Size: node.Size, Inline: []byte(o.Symlink)}
	return svc.Store(ctx, mut, bucket, key, &put, nil)
}

// NewInode returns the inode record of a new object.
func (svc *Service) NewInode(o types.PutOptions, rc *content.Received) object.Inode {
	mode := o.Mode
	if !ExplicitIn(o).Mode {
		mode = 0o644
	}
	node := dentries.NewInode(object.TypeRegular, types.NewNode{Mode: mode, UID: o.UID, GID: o.GID}, svc.Cluster.Now())
	node.ContentType, node.ETagValue, node.Meta, node.SHA256 = o.ContentType, o.ETag, o.Meta, rc.Cipher.Digest(rc.SHA256)
	node.SSE = rc.Cipher.SSE()
	if !o.Mtime.IsZero() {
		node.Mtime = o.Mtime.UnixNano()
		if o.ETag != "" { // an import keeps both validators of its source
			node.Modified = node.Mtime
		}
	}
	if o.Seal != nil {
		o.Seal(&node)
	}
	return node
}

// putDirKey makes a directory explicit, creating it if necessary.
func (svc *Service) putDirKey(
	ctx context.Context, mut txn.Mutation, bucket, key string, o types.PutOptions,
) (*object.Inode, error) {
	mark := &pipeline.MarkDir{Cond: types.LogConditions(o.Cond), Describe: func(a *namespace.SetAttr) error {
		a.Meta, a.SetMeta = o.Meta, o.Meta != nil
		return svc.applyDirAttributes(ctx, a, o)
	}}
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, pipeline.Step{Key: &txn.ObjectKey{Bucket: bucket, Key: key}, MarkDir: mark}))
}
