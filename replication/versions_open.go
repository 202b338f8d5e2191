package replication

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenVersion pins a version of an object for reading; "" is the one that the key leads to. KindNotFound: there is none with
// this id; KindNotSupported: it is a delete marker.
func (n *Node) OpenVersion(ctx context.Context, bucket, key, id string) (r *Reader, err error) {
	if id == "" {
		return n.OpenObject(ctx, bucket, key)
	}
	err = n.atVersion(ctx, bucket, key, id, func(ctx context.Context, key string) (*object.Inode, error) {
		if r, err = n.OpenObject(ctx, bucket, key); err != nil {
			return nil, err
		}
		return r.inode, nil
	}, func() { r.Close() })
	if err != nil {
		return nil, object.WithOp(err, "get", bucket, key)
	}
	return r, nil
}

// StatVersion describes a version of an object: see OpenVersion.
func (n *Node) StatVersion(ctx context.Context, bucket, key, id string) (o Object, err error) {
	if id == "" {
		return n.Stat(ctx, bucket, key)
	}
	err = n.atVersion(ctx, bucket, key, id, func(ctx context.Context, at string) (*object.Inode, error) {
		i, err := n.stat(ctx, bucket, at)
		o = Object{Bucket: bucket, Key: key, Inode: i}
		return i, err
	}, func() {})
	return o, object.WithOp(err, "stat", bucket, key)
}

// atVersion has look find a version under the key that it has now: that of the object, or one among the versions. What the
// first look found and is another version is given to drop.
func (n *Node) atVersion(ctx context.Context, bucket, key, id string, look func(context.Context, string) (*object.Inode, error), drop func()) error {
	_, root, err := n.root(ctx, bucket)
	if err != nil {
		return err
	}
	for range 2 { // it is kept before the key leads elsewhere: who does not find it there is late, or looks for none
		now, err := look(ctx, key)
		if err == nil {
			if n.VersionID(root, now) == id || id == NullVersion && n.versioning(root) == nil {
				return nil
			}
			drop()
		} else if !object.IsKind(err, object.KindNotFound) {
			return err
		}
		k, err := n.keptVersion(ctx, root, key, id)
		switch {
		case err != nil:
			return err
		case k == nil:
			continue
		case k.marker():
			return object.Errorf(object.KindNotSupported, "this version is a delete marker: the key led to nothing then")
		}
		if _, err = look(withVersions(ctx), versionsDir+"/"+key+"\x00"+k.name); !object.IsKind(err, object.KindNotFound) {
			return err
		}
	}
	return errNoVersion()
}

func errNoVersion() error {
	return object.Errorf(object.KindNotFound, "the object has no such version")
}

// keptVersion is the one with an id, or nil.
func (n *Node) keptVersion(ctx context.Context, root object.InodeID, key, id string) (k *kept, err error) {
	if id == NullVersion {
		return n.keptNull(ctx, root, key)
	}
	born, kind, ok := parseVersion(id)
	if !ok {
		return nil, nil
	}
	ctx = withVersions(ctx)
	err = n.retry(ctx, func() error {
		p, err := n.versionPlace(ctx, root, key, id)
		if err != nil || !p.found() {
			return err
		}
		file, _, err := n.entryUnder(ctx, p.epoch, p.dir, p.name)
		if file != nil {
			k = &kept{id, file.Inode, born, kind}
		}
		return err
	})
	return k, err
}

// EndVersion removes a version that was listed, for good, unless it is not among the kept ones any more.
func (n *Node) EndVersion(ctx context.Context, root object.InodeID, v Version) error {
	k, err := n.keptVersion(ctx, root, v.Key, v.ID)
	switch {
	case err != nil:
		return err
	case k == nil || k.inode != v.Inode.ID:
		return errNoVersion()
	}
	return n.dropKept(withVersions(ctx), root, v.Key, k.name)
}

// DeleteVersion removes a version for good, and tells whether it was a delete marker. Where it was the latest, the one
// before it is the object again.
func (n *Node) DeleteVersion(ctx context.Context, bucket, key, id string) (marker bool, err error) {
	err = checkPath(key)
	if err == nil {
		err = n.retry(ctx, func() error { marker, err = n.deleteVersion(ctx, bucket, key, id); return err })
	}
	return marker, object.WithOp(err, "delete version", bucket, key)
}

func (n *Node) deleteVersion(ctx context.Context, bucket, key, id string) (marker bool, err error) {
	p, err := n.locate(ctx, bucket, key)
	if err != nil {
		return false, err
	}
	v := n.versioning(p.bucket)
	if v == nil || p.isDir {
		if id != NullVersion {
			return false, errNoVersion()
		}
		return false, n.Delete(ctx, bucket, key, Conditions{})
	}
	var now *object.Inode
	if p.found() {
		if now, _, err = n.nowAt(ctx, &p); err != nil {
			return false, err
		}
	}
	if now != nil && versionID(nameNow(v, now)) == id {
		return false, n.replaceByOlder(ctx, &p, v, now)
	}
	k, err := n.keptVersion(ctx, p.bucket, key, id)
	if err != nil || k != nil && !k.marker() {
		if err == nil {
			err = n.dropKept(withVersions(ctx), p.bucket, key, k.name)
		}
		if object.IsKind(err, object.KindNotFound) {
			err = again{err} // who deleted the marker above it brought it back
		}
		return false, err
	}
	first, err := n.keptVersions(ctx, p.bucket, key, 2)
	switch {
	case err != nil:
		return false, err
	case k == nil && (now != nil || len(first) == 0 || first[0].marker() || id != impliedMarker(&first[0])):
		if p.found() { // or did it come back to its key between the two looks?
			if next, _, err := n.nowAt(ctx, &p); err != nil || next != nil && (now == nil || now.ID != next.ID) {
				return false, again{errors.Join(err, errNoVersion())}
			}
		}
		return false, errNoVersion()
	case k == nil:
		return true, n.bringBack(ctx, &p, first[0].name, 0)
	case now == nil && first[0].name == k.name && len(first) > 1 && !first[1].marker(): // the deletion is taken back
		if err := n.bringBack(ctx, &p, first[1].name, 0); err != nil {
			return true, err
		}
	}
	return true, unlessNotFound(n.dropKept(withVersions(ctx), p.bucket, key, k.name))
}

// impliedMarker is the id of the delete marker that a key seems to have which leads to nothing, and whose latest version is none:
// somebody removed or renamed the file on a mount, or a node stopped between the two steps of a deletion.
func impliedMarker(latest *kept) string { return versionName(latest.born+1, kindMarker) }

// replaceByOlder removes the object for good, in favour of the version before it.
func (n *Node) replaceByOlder(ctx context.Context, p *place, v *control.Versioning, now *object.Inode) error {
	if copied, err := n.copied(ctx, p, now); err != nil || copied != nil { // it goes with what it is a copy of
		if err == nil {
			err = unlessNotFound(n.dropKept(withVersions(ctx), p.bucket, p.key, copied.name))
		}
		if err != nil {
			return err
		}
	}
	older, err := n.keptVersions(ctx, p.bucket, p.key, 2)
	if err != nil {
		return err
	}
	if len(older) > 0 && older[0].name == nameNow(v, now) { // kept by who did not come to replace it
		if err := unlessNotFound(n.dropKept(withVersions(ctx), p.bucket, p.key, older[0].name)); err != nil {
			return err
		}
		older = older[1:]
	}
	switch {
	case len(older) == 0 || older[0].marker():
		return n.end(n.telling(ctx, p.bucket, p.key, eventDelete, namespace.ObjectOf(now)), p, now)
	case !v.Locks:
		return n.bringBack(ctx, p, older[0].name, now.ID)
	}
	// A rename does not ask for a lock: for a moment the key leads to nothing.
	if err := n.end(ctx, &place{epoch: p.epoch, dir: p.dir, name: p.name}, now); err != nil {
		return err
	}
	return n.bringBack(ctx, p, older[0].name, 0)
}

// bringBack makes a kept version the object again, in the place of what the key leads to (0: nothing). Who finds another object
// there begins anew, or, where nothing was to be there, is done.
func (n *Node) bringBack(ctx context.Context, p *place, name string, over object.InodeID) error {
	ctx = withVersions(ctx)
	changed, missing := false, false
	err := n.retry(ctx, func() error {
		from, err := n.versionPlace(ctx, p.bucket, p.key, name)
		if err != nil {
			return err
		}
		to, err := n.walkTo(ctx, from.epoch, p.bucket, p.key)
		if err != nil {
			return err
		}
		var now *object.Inode
		if to.found() {
			if now, _, err = n.nowAt(ctx, &to); err != nil {
				return err
			}
		}
		changed = now == nil && over != 0 || now != nil && now.ID != over
		if missing = !from.found(); changed || missing {
			return nil
		}
		e, _, err := n.entryUnder(ctx, from.epoch, from.dir, from.name)
		if missing = e == nil; err != nil || missing {
			return err
		}
		_, err = n.withParents(ctx, &to, n.spread(), func() (*namespace.Result, error) {
			return n.renameFile(ctx, renaming{dir: from.dir, name: from.name, newDir: to.dir, newName: to.name, epoch: to.epoch, chain: from.chain, over: &over, back: true}, e)
		})
		missing = object.IsKind(err, object.KindNotFound)
		return unlessNotFound(err)
	})
	switch {
	case err != nil:
		return err
	case changed && over != 0:
		return again{object.Errorf(object.KindConflict, "the object was replaced meanwhile")}
	case !changed && missing: // deleted meanwhile: the one before it is to come back
		return again{errNoVersion()}
	}
	return nil
}
