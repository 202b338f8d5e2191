package objects

import (
	"context"
	"maps"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Copy copies an object to newKey. The copy shares the source's chunks unless it must be
// re-encrypted.
func (svc *Service) Copy(
	ctx context.Context, mut txn.Mutation, bucket, key, newBucket, newKey string, o types.CopyOptions,
) (types.Object, error) {
	open := func() (*content.Reader, error) { return svc.Versions.OpenVersion(ctx, bucket, key, o.Version) }
	ino, err := svc.copyObject(ctx, mut, open, key, newBucket, newKey, bucket == newBucket && key == newKey, o)
	if err != nil {
		return types.Object{}, object.WithOp(err, "copy", bucket, key)
	}
	return types.Object{Bucket: newBucket, Key: newKey, Inode: ino}, nil
}

// CopyFrom is Copy for a source outside the live tree, which open returns.
func (svc *Service) CopyFrom(
	ctx context.Context, mut txn.Mutation, open func() (*content.Reader, error), key, newBucket, newKey string, o types.CopyOptions,
) (types.Object, error) {
	ino, err := svc.copyObject(ctx, mut, open, key, newBucket, newKey, false, o)
	if err != nil {
		return types.Object{}, object.WithOp(err, "copy", newBucket, newKey)
	}
	return types.Object{Bucket: newBucket, Key: newKey, Inode: ino}, nil
}

// copyObject implements Copy. sameKey means that the source is at the destination.
func (svc *Service) copyObject(
	ctx context.Context, mut txn.Mutation, open func() (*content.Reader, error), key, newBucket, newKey string, sameKey bool,
	o types.CopyOptions,
) (_ *object.Inode, failed error) {
	mut.Event = webhooks.EventCopy
	if err := svc.Paths.CheckDestination(ctx, key, newBucket, newKey, o.RawKey); err != nil {
		return nil, err
	}
	if r, err := svc.Coord.StoredResult(ctx, mut); err != nil || r != nil {
		if err == nil {
			err = r.Err()
		}
		return txn.InodeOf(r, err) // the source may have been deleted since
	}
	r, err := open()
	if err != nil {
		return txn.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	defer r.Close()
	src := r.Inode()
	if err := checkConditions(o.SourceCond, src); err != nil {
		return txn.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	if sameKey && o.Version == "" && o.Cond.Version == 0 { // do not overwrite a concurrent write
		o.Cond.Version = src.Version
		defer func() {
			if object.IsKind(failed, object.KindPrecondition) && checkConditions(o.Cond, src) == nil {
				failed = object.Errorf(object.KindConflict, "the object changed while it was being copied onto itself: try again")
			}
		}()
	}
	node, err := copyNode(src, newKey, o, svc.Cluster.Now())
	if err != nil {
		return nil, err
	}
	if o.Unlock != nil {
		key, err := o.Unlock(src)
		if err == nil && key != nil {
			err = r.Unlock(key)
		}
		if err != nil {
			return nil, err
		}
	}
	var reencryption *encryption.Reencryption
	if node.Type == object.TypeRegular {
		if reencryption, err = svc.Encryption.ForCopy(ctx, src, newBucket, o); err != nil {
			return nil, err
		}
	}
	if reencryption != nil {
		node.SSE, node.SHA256 = reencryption.Cipher.SSE(), reencryption.Cipher.Digest(node.SHA256)
	}
	if o.Seal != nil {
		o.Seal(&node)
	}
	if node.IsDir() {
		return svc.putDirKey(ctx, mut, newBucket, newKey, types.PutOptions{Meta: node.Meta, Cond: o.Cond})
	}
	put := newCopyPut(node, o, sameKey)
	if reencryption != nil {
		data, stop := content.Stream(ctx, r)
		defer stop()
		return svc.Store(ctx, mut, newBucket, newKey, &put, &pipeline.Body{Data: content.Unhashed(data), Size: src.Size, Limit: object.MaxFileSize,
			Reencryption: reencryption, Describe: func(*content.Received) {}}) // it keeps the ETag of its source
	}
	if sameKey && o.Version == "" {
		put.Origin = &namespace.Origin{Inode: src.ID, Content: src.Content}
	}
	return svc.Store(ctx, mut, newBucket, newKey, &put, svc.sharing(r))
}

// sharing returns a body that shares the chunks of a file.
func (svc *Service) sharing(r *content.Reader) *pipeline.Body {
	return &pipeline.Body{Near: r.Inode().ID.Partition(), Share: func(ctx context.Context, dir object.InodeID) (namespace.Body, error) {
		return svc.Content.Share(ctx, []*content.Reader{r}, dir.Partition())
	}}
}

// copyNode returns the inode record of a copy. A directory's key is an empty object, so it can be
// copied to and from an empty file.
func copyNode(src *object.Inode, newKey string, o types.CopyOptions, now time.Time) (node object.Inode, err error) {
	switch toDir := strings.HasSuffix(newKey, "/"); {
	case src.Type != object.TypeRegular && src.Type != object.TypeSymlink && !src.IsDir():
		return node, object.Errorf(object.KindInvalid, "a device, FIFO or socket cannot be copied")
	case toDir && src.ContentLength() > 0:
		return node, object.Errorf(object.KindInvalid,
			"a key that ends in \"/\" is a directory: only an empty object can be copied to it")
	case toDir:
		node = dentries.NewInode(object.TypeDirectory, types.NewNode{Xattrs: maps.Clone(src.Xattrs)}, now)
	case src.IsDir():
		node = dentries.NewInode(object.TypeRegular, types.NewNode{Mode: 0o644}, now)
	default: // the content is the same, and so are its ETag and encryption
		node = dentries.NewInode(src.Type, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID, Target: src.Target,
			Xattrs: maps.Clone(src.Xattrs), ETag: src.ETagValue}, now)
		node.SHA256, node.SSE = src.SHA256, src.SSE
	}
	if node.ContentType, node.Meta = src.ContentType, src.Meta; o.Replace {
		node.ContentType, node.Meta = o.ContentType, o.Meta
	}
	if node.IsDir() && node.Meta == nil {
		node.Meta = map[string]string{} // it replaces what the directory has
	}
	return node, nil
}

// checkConditions evaluates the conditions on a copy's source locally.
func checkConditions(c types.Conditions, i *object.Inode) error {
	cc := types.LogConditions(c)
	if err := cc.Check(i); err != nil {
		return err
	}
	if !c.IfModifiedSince.IsZero() && i.LastModified()/int64(time.Second) <= c.IfModifiedSince.Unix() {
		return object.Errorf(object.KindPrecondition, "the source was not modified since")
	}
	return nil
}

// LinkObject makes newKey a hard link to the object.
func (svc *Service) LinkObject(ctx context.Context, mut txn.Mutation, bucket, key, newBucket, newKey string) error {
	if err := svc.Paths.CheckDestination(ctx, key, newBucket, newKey, false); err != nil {
		return object.WithOp(err, "link", newBucket, newKey)
	}
	if strings.HasSuffix(newKey, "/") {
		return object.WithOp(object.Errorf(object.KindInvalid, "a link's key cannot end in \"/\""), "link", bucket, key)
	}
	_, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{Link: &pipeline.Link{Source: &txn.ObjectKey{Bucket: bucket, Key: key}},
		Key: &txn.ObjectKey{Bucket: newBucket, Key: newKey}})
	return object.WithOp(err, "link", bucket, key)
}
