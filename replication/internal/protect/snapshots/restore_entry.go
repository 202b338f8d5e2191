package snapshots

import (
	"context"
	"maps"
	"math"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file creates, replaces and deletes single entries of a restore's target.

const (
	// maxLinked bounds the files whose other names a restore waits for. Further hard links become
	// separate files that share their data.
	maxLinked = 1 << 20
	// plannedInode stands for a file that a plan would create.
	plannedInode object.InodeID = math.MaxUint64
)

// linkedFile is a restored file that has more names to come.
type linkedFile struct {
	id    object.InodeID
	names uint32
}

// admit precedes each change. It returns the condition for a change of a file.
func (r *pass) admit(ctx context.Context, key string, have *object.DirEntry, deletes bool) (namespace.Cond, error) {
	if err := r.allow(key, deletes); err != nil || r.plan != nil {
		return namespace.Cond{}, err
	}
	return r.protect(ctx, key, have)
}

// planRemoval counts that an entry, which may be nil, loses its name.
func (r *pass) planRemoval(e *object.DirEntry) {
	r.plan.remove(attrOf(e), r.target.Root, r.Cluster.Versioning(r.target.Root))
}

// kindOf returns what writing a key is, where the target has this entry or nil.
func kindOf(have *object.DirEntry) types.ChangeKind {
	if have == nil {
		return types.ChangeAdded
	}
	return types.ChangeModified
}

// overtaker returns what is at a key now, if a change has failed with err because another came first, or
// else nil. The other may be an earlier attempt at this restore, whose last changes were still in flight.
func (r *pass) overtaker(ctx context.Context, at *paths.Location, err error) (*object.Inode, error) {
	if !isOvertaken(err) {
		return nil, nil
	}
	stored := at.Name
	if at.IsDir {
		stored += "/"
	}
	id, err := live{r.Service}.lookup(ctx, at.Parent, stored)
	if id == 0 {
		return nil, err
	}
	n, err := r.Coord.GetAttr(ctx, id)
	return n, types.IgnoreStale(err)
}

func isOvertaken(err error) bool {
	return object.IsKind(err, object.KindExists) || object.IsKind(err, object.KindPrecondition)
}

// createDir restores a directory that the target lacks.
func (r *pass) createDir(ctx context.Context, at *paths.Location, src *object.Inode) error {
	node, made := newLike(r.unpublished(at.Key, r.edited(src), nil), r.Cluster.Now()), object.InodeID(0)
	node.Parent, node.ETagValue = at.Parent, ""
	_, err := r.admit(ctx, at.Key, nil, false)
	if err == nil && r.plan != nil {
		r.plan.add(src, false, false)
	} else if err == nil { // in the partition of the original, which has its files' chunks
		made, err = r.Objects.MakeDirAt(ctx, r.mutationFor(src, nil), at, node, src.ID.Partition())
	}
	if now, readErr := r.overtaker(ctx, at, err); readErr != nil {
		return readErr
	} else if now != nil && (r.o.As != "" || now.Implicit || sameAttributes(&node, now)) { // no user's attributes are lost
		return r.restoreDir(ctx, at.Key, src, now.ID, false)
	}
	if fatal := r.record(at.Key, types.ChangeAdded, err); err != nil {
		return fatal
	}
	return r.restoreDir(ctx, at.Key, src, made, true)
}

// restoreFile returns the inode that has the snapshot's file under the key, or 0 if none does.
func (r *pass) restoreFile(ctx context.Context, at *paths.Location, p pair) (id object.InodeID, err error) {
	src := r.unpublished(at.Key, r.edited(p.a.Attr), attrOf(p.b))
	if r.keeps(src, p.b) {
		if sameFile(src, p.b.Attr) {
			id = p.b.Inode
		}
		return id, r.record(at.Key, unchanged, nil)
	}
	id, err = r.write(ctx, at, src, p.b)
	switch now, readErr := r.overtaker(ctx, at, err); {
	case readErr != nil:
		return 0, readErr
	case now != nil && sameFile(src, now):
		return now.ID, r.record(at.Key, unchanged, nil)
	case r.o.As != "" && object.IsKind(err, object.KindPrecondition): // a user of the clone came first
		return 0, r.record(at.Key, unchanged, nil)
	}
	return id, r.record(at.Key, kindOf(p.b), err)
}

// keeps reports whether the target's file, which may be nil, stays. An unfinished clone may be in use
// already, so nothing in it is replaced.
func (r *pass) keeps(src *object.Inode, have *object.DirEntry) bool {
	if have == nil || r.o.As != "" {
		return have != nil
	}
	if r.rollsBack && src.Retain != nil && (have.Attr == nil || have.Inode != src.ID || have.Attr.Version != src.Version) {
		return false // a source can give other content the same attributes
	}
	linkedSince := have.Attr != nil && src.Names() == 1 && have.Attr.Names() > 1
	return sameFile(src, have.Attr) && (r.o.KeepNew || !linkedSince)
}

// write stores a file of the snapshot in place of have, which may be nil.
func (r *pass) write(ctx context.Context, at *paths.Location, src *object.Inode, have *object.DirEntry) (object.InodeID, error) {
	cond, err := r.admit(ctx, at.Key, have, false)
	if err != nil {
		return 0, err
	}
	c, err := r.cipherFor(src)
	if err != nil {
		return 0, err
	}
	var data *content.Reader
	if c != nil || r.plan == nil {
		if data, err = r.Content.OpenInSnapshot(ctx, r.from.ref(), src); err != nil {
			return 0, err
		}
		defer data.Close()
	}
	node := newLike(src, r.Cluster.Now())
	if r.rollsBack {
		node.Btime, node.Modified, node.Moved = src.Btime, src.LastModified(), src.Moved
	}
	if c != nil {
		node.SSE = c.SSE()
		if shares, err := content.IsUnder(ctx, data, c); err != nil {
			return 0, err
		} else if shares {
			c = nil
		}
	}
	if r.plan != nil {
		r.plan.add(src, c != nil, r.isInPlace(src, attrOf(have)))
		r.planRemoval(have)
		return plannedInode, nil
	}
	n, err := r.Objects.PutFrom(ctx, r.mutationFor(src, attrOf(have)), at, node, data, c, cond)
	if err != nil {
		return 0, err
	}
	return n.ID, nil
}

// cipherFor returns the cipher that a restored file must be under, or nil if it stays as it is. A
// file that was encrypted gets the present key in any bucket, except in a rollback. No node has a
// customer's key.
func (r *restorer) cipherFor(src *object.Inode) (*content.Cipher, error) {
	switch {
	case src.Type != object.TypeRegular || src.SSE.Customer() || r.rollsBack:
		return nil, nil
	case src.SSE != nil && r.cipher == nil:
		return r.Content.ClusterCipher()
	}
	return r.cipher, nil
}

// restoreLinked restores one name of a file that has several.
func (r *pass) restoreLinked(ctx context.Context, at *paths.Location, p pair) error {
	first, seen := r.linked[p.a.Inode]
	if !seen {
		id, err := r.restoreFile(ctx, at, p)
		if id != 0 && len(r.linked) < maxLinked {
			r.linked[p.a.Inode] = linkedFile{id, p.a.Attr.Names() - 1}
		}
		return err
	}
	if first.names--; first.names == 0 {
		delete(r.linked, p.a.Inode)
	} else {
		r.linked[p.a.Inode] = first
	}
	if idOf(p.b) == first.id || p.b != nil && r.o.As != "" {
		return r.record(at.Key, unchanged, nil)
	}
	cond, err := r.admit(ctx, at.Key, p.b, false)
	switch {
	case err != nil:
	case r.plan != nil:
		r.planRemoval(p.b)
	default:
		if p.b != nil {
			err = types.IgnoreNotFound(r.Objects.DeleteAt(ctx, at, 0, cond))
		}
		if err == nil {
			err = r.Objects.LinkAt(ctx, at, first.id)
		}
	}
	if now, readErr := r.overtaker(ctx, at, err); readErr != nil {
		return readErr
	} else if now != nil && (now.ID == first.id || r.o.As != "") {
		return r.record(at.Key, unchanged, nil)
	}
	return r.record(at.Key, kindOf(p.b), err)
}

// delete removes a file or an emptied directory.
func (r *pass) delete(ctx context.Context, at *paths.Location, e *object.DirEntry) error {
	cond, err := r.admit(ctx, at.Key, e, true)
	switch {
	case err != nil:
	case r.plan != nil:
		r.planRemoval(e)
	case at.IsDir:
		err = types.IgnoreNotFound(r.Objects.DeleteAt(ctx, at, e.Inode, cond))
	default:
		err = types.IgnoreNotFound(r.Objects.DeleteAt(ctx, at, 0, cond))
	}
	if now, readErr := r.overtaker(ctx, at, err); isOvertaken(err) && now == nil {
		err = readErr
	}
	return r.record(at.Key, types.ChangeRemoved, err)
}

func (r *restorer) edited(n *object.Inode) *object.Inode {
	if r.o.Edit == nil {
		return n
	}
	edited := *n
	edited.Meta, edited.Xattrs = maps.Clone(n.Meta), maps.Clone(n.Xattrs)
	r.o.Edit(&edited)
	return &edited
}

// newLike returns the record of a new inode with the attributes of src. An object lock is not copied.
func newLike(src *object.Inode, now time.Time) object.Inode {
	n := dentries.NewInode(src.Type, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID, Rdev: src.Rdev,
		Target: src.Target, Xattrs: src.Xattrs, ETag: src.ETag()}, now)
	n.Atime, n.Mtime, n.Implicit = src.Atime, src.Mtime, src.Implicit
	n.ContentType, n.Meta, n.SHA256, n.SSE = src.ContentType, src.Meta, src.SHA256, src.SSE
	return n
}
