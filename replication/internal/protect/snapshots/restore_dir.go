package snapshots

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file restores the attributes of directories, and creates the root of a clone.

// attrCloning marks the root of an unfinished clone, and says of what.
const attrCloning = namespace.SettingsXattr + "cloning"

// restoreAttributes gives a directory the attributes of src, and reports whether any but its times
// differed.
func (r *pass) restoreAttributes(ctx context.Context, key string, src *object.Inode, dir object.InodeID) (changed bool, err error) {
	now, err := r.Coord.GetAttr(ctx, dir)
	if now, err = r.Paths.WithFragments(ctx, now, err); err != nil {
		return false, err
	}
	want := *src
	if key == "" {
		want.Meta, want.Xattrs = now.Meta, namespace.WithSettingsOf(src.Xattrs, now.Xattrs)
	} else {
		want = *r.unpublished(key, src, now)
	}
	changed = !sameAttributes(&want, now)
	if !changed && want.Mtime == now.Mtime {
		return false, nil
	}
	if changed && key != "" {
		_, err = r.admit(ctx, key, nil, false)
	} else if r.plan == nil { // the undo snapshot must have the earlier mtime too
		_, err = r.protect(ctx, key, nil)
	}
	if err != nil || r.plan != nil {
		return changed, err
	}
	for _, set := range xattrChanges(dir, now.Xattrs, want.Xattrs) {
		if err := r.commit(ctx, dir, &namespace.Command{SetXattr: set}); err != nil && !object.IsKind(err, object.KindNoAttr) {
			return false, err
		}
	}
	set := &namespace.SetAttr{Inode: dir, Mode: &want.Mode, UID: &want.UID, GID: &want.GID, Atime: &want.Atime, Mtime: &want.Mtime,
		ContentType: &want.ContentType, Meta: want.Meta, SetMeta: true, Explicit: now.Implicit && !want.Implicit,
		StaysImplicit: want.Implicit && r.Cluster.Uses(formats.Rules25)}
	if want.Implicit && !now.Implicit { // which only a directory with entries can be
		entries, err := live{r.Service}.names(ctx, dir, firstVisible, 1)
		if err != nil {
			return false, err
		}
		if len(entries) > 0 {
			set.Unmark = true
		} else if r.rollsBack { // or a target's, whose entries the mirror leaves out
			like := newLike(&want, time.Unix(0, want.Btime))
			like.ETagValue, like.Modified, like.Moved = want.ETagValue, want.Modified, want.Moved
			set = &namespace.SetAttr{Inode: dir, Like: &like}
		}
	}
	return changed, r.commit(ctx, dir, &namespace.Command{SetAttr: set})
}

// xattrChanges returns the operations that turn one set of attributes into another, removals first.
func xattrChanges(ino object.InodeID, have, want map[string][]byte) (list []*namespace.SetXattr) {
	for name := range have {
		if _, ok := want[name]; !ok {
			list = append(list, &namespace.SetXattr{Inode: ino, Name: name, Remove: true})
		}
	}
	for name, value := range want {
		if old, ok := have[name]; !ok || !bytes.Equal(old, value) {
			list = append(list, &namespace.SetXattr{Inode: ino, Name: name, Value: value})
		}
	}
	return list
}

func (r *restorer) commit(ctx context.Context, ino object.InodeID, cmd *namespace.Command) error {
	_, err := r.Coord.Idempotent(ctx, txn.Mutation{}, func(mut txn.Mutation) (*namespace.Result, error) {
		return r.Coord.Commit(ctx, mut, ino.Partition(), cmd)
	})
	return err
}

func (r *restorer) cloneMarker() []byte { return fmt.Appendf(nil, "%d/%s", r.from.info.ID, r.o.Path) }

// findClone makes the target the bucket that an interrupted restore of the same path of the same
// snapshot left, or else one to create with the scheme and compression of the present target.
func (r *restorer) findClone(ctx context.Context) error {
	if err := bucketname.Check(r.o.As); err != nil {
		return err
	}
	clone, err := r.Paths.Bucket(ctx, r.o.As)
	switch {
	case object.IsKind(err, object.KindBucketNotFound):
		r.target = types.Bucket{Name: r.o.As, Scheme: r.target.Scheme, Compression: r.target.Compression, Quota: r.o.Allowance.Quota}
		_, err = r.Buckets.Admit(ctx, r.o.As, r.o.Allowance) // before the walk, and for a dry run
		return err
	case err != nil:
		return err
	case !bytes.Equal(clone.Xattrs[attrCloning], r.cloneMarker()) || clone.Owner != r.o.Owner:
		return object.Errorf(object.KindBucketExists, "the bucket %s exists: choose another name for the clone", r.o.As)
	}
	if r.target = clone; r.cipher == nil {
		r.cipher, err = r.Encryption.ForObject(ctx, r.o.As, nil)
	}
	return err
}

// openClone creates the clone if necessary, and gives it the encryption and the restrictions of its source.
func (r *restorer) openClone(ctx context.Context) error {
	if r.target.Root == 0 {
		want := r.edited(r.src)
		settings := bucketsettings.Restrictions(r.settings, r.o.As)
		settings[attrCloning] = r.cloneMarker()
		xattrs := namespace.WithSettingsOf(want.Xattrs, settings)
		root, err := r.Buckets.CreateRoot(ctx, txn.Mutation{}, r.o.As,
			types.BucketOptions{Owner: r.o.Owner, Scheme: r.target.Scheme, HasScheme: true, Compression: r.target.Compression, Allowance: r.o.Allowance},
			types.NewNode{Mode: want.Mode, UID: want.UID, GID: want.GID, Xattrs: xattrs})
		if err == nil {
			r.target = paths.AsBucket(r.o.As, root)
			r.target.Quota = r.o.Allowance.Quota
		} else if !object.IsKind(err, object.KindBucketExists) {
			return err
		} else if foreign := r.findClone(ctx); foreign != nil || r.target.Root == 0 { // or an earlier attempt came first
			return cmp.Or(foreign, err)
		}
	}
	if r.cipher == nil {
		return nil
	}
	return r.Buckets.SetEncryption(ctx, txn.Mutation{}, r.o.As, true)
}

func (r *restorer) finishClone(ctx context.Context) error {
	err := r.commit(ctx, r.target.Root, &namespace.Command{SetXattr: &namespace.SetXattr{Inode: r.target.Root, Name: attrCloning, Remove: true}})
	if object.IsKind(err, object.KindNoAttr) {
		return nil // a concurrent restore has finished it
	}
	return err
}
