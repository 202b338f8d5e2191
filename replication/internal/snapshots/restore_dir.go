package snapshots

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file restores the attributes of directories, and creates the root of a clone.

const (
	// settingsPrefix begins the attributes in which a bucket's root keeps its policy and settings.
	// A restore leaves them as they are.
	settingsPrefix = "trusted.bucketdb."
	// attrCloning marks the root of an unfinished clone, and says of what.
	attrCloning = settingsPrefix + "cloning"
)

// restoreAttributes gives a directory the attributes of src, and reports whether any but its times
// differed.
func (r *restorer) restoreAttributes(ctx context.Context, key string, src *object.Inode, dir object.InodeID) (changed bool, err error) {
	now, err := r.Coord.GetAttr(ctx, dir)
	if err != nil {
		return false, err
	}
	want := *src
	if key == "" {
		want.Meta, want.Xattrs = now.Meta, withSettingsOf(src.Xattrs, now.Xattrs)
	}
	changed = !sameAttributes(&want, now)
	if !changed && want.Mtime == now.Mtime {
		return false, nil
	}
	if changed && key != "" {
		if err := r.allow(key, false); err != nil {
			return false, err
		}
	}
	for _, set := range xattrChanges(dir, now.Xattrs, want.Xattrs) {
		if err := r.commit(ctx, dir, &namespace.Command{SetXattr: set}); err != nil {
			return false, err
		}
	}
	set := &namespace.SetAttr{Inode: dir, Mode: &want.Mode, UID: &want.UID, GID: &want.GID, Atime: &want.Atime, Mtime: &want.Mtime,
		ContentType: &want.ContentType, Meta: want.Meta, SetMeta: true, Explicit: now.Implicit && !want.Implicit}
	if want.Implicit && !now.Implicit { // which only a directory with entries can be
		entries, err := r.liveEntries(ctx, dir, "", 1)
		if err != nil {
			return false, err
		}
		set.Unmark = len(entries) > 0
	}
	return changed, r.commit(ctx, dir, &namespace.Command{SetAttr: set})
}

// withSettingsOf returns the attributes of a bucket's root with the settings of another.
func withSettingsOf(xattrs, other map[string][]byte) map[string][]byte {
	merged := map[string][]byte{}
	maps.Copy(merged, xattrs)
	maps.DeleteFunc(merged, func(name string, _ []byte) bool { return strings.HasPrefix(name, settingsPrefix) })
	for name, value := range other {
		if strings.HasPrefix(name, settingsPrefix) {
			merged[name] = value
		}
	}
	return merged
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
	_, err := r.Coord.Idempotent(ctx, coord.Mutation{}, func(mut coord.Mutation) (*namespace.Result, error) {
		return r.Coord.Commit(ctx, mut, ino.Partition(), cmd)
	})
	return err
}

// openClone creates the bucket to restore into, or finds the one that an interrupted restore of the
// same path of the same snapshot left. It gets the scheme, compression and encryption of its source.
func (r *restorer) openClone(ctx context.Context, src *object.Inode) (object.InodeID, error) {
	source, err := r.Paths.Bucket(ctx, r.from.info.Bucket)
	if err != nil {
		return 0, err
	}
	marker := fmt.Appendf(nil, "%d/%s", r.from.info.ID, r.o.Path)
	clone, err := r.Paths.Bucket(ctx, r.o.As)
	if object.IsKind(err, object.KindBucketNotFound) {
		var root *object.Inode
		want := r.edited(src)
		xattrs := withSettingsOf(want.Xattrs, map[string][]byte{attrCloning: marker})
		root, err = r.Buckets.CreateRoot(ctx, coord.Mutation{}, r.o.As,
			types.BucketOptions{Owner: r.o.Owner, Scheme: source.Scheme, Compression: source.Compression},
			types.NewNode{Mode: want.Mode, UID: want.UID, GID: want.GID, Xattrs: xattrs})
		if err == nil {
			clone = paths.AsBucket(r.o.As, root)
		}
	}
	switch {
	case err != nil:
		return 0, err
	case !bytes.Equal(clone.Xattrs[attrCloning], marker) || clone.Owner != r.o.Owner:
		return 0, object.Errorf(object.KindBucketExists, "the bucket %s exists: choose another name for the clone", r.o.As)
	case r.Cluster.Encrypts(source.Root):
		err = r.Buckets.SetEncryption(ctx, coord.Mutation{}, r.o.As, true)
	}
	return clone.Root, err
}

func (r *restorer) finishClone(ctx context.Context) error {
	err := r.commit(ctx, r.root, &namespace.Command{SetXattr: &namespace.SetXattr{Inode: r.root, Name: attrCloning, Remove: true}})
	if object.IsKind(err, object.KindNoAttr) {
		return nil // a concurrent restore has finished it
	}
	return err
}
