package history

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DeleteMarked is Delete as S3 has it: where the bucket keeps versions, a delete marker becomes the latest one, also of a
// key that leads to nothing, and its id is returned.
func (svc *Service) DeleteMarked(ctx context.Context, mut coord.Mutation, bucket, key string, c types.Conditions) (marker string, err error) {
	err = svc.Objects.Delete(ctx, mut, bucket, key, c)
	if err != nil && (!object.IsKind(err, object.KindNotFound) || len(c.IfMatch) > 0) {
		return "", err
	}
	marker, merr := svc.Versions.AddDeleteMarker(ctx, mut, bucket, key, err == nil)
	if merr != nil || marker != "" {
		err = merr
	}
	return marker, err
}

// EndVersion removes a version that was listed, for good, unless it is not among the kept ones any more.
func (svc *Service) EndVersion(ctx context.Context, mut coord.Mutation, root object.InodeID, v Version) error {
	k, err := svc.Versions.Find(ctx, root, v.Key, v.ID)
	switch {
	case err != nil:
		return err
	case k == nil || k.Inode != v.Inode.ID:
		return types.ErrNoVersion()
	}
	return svc.Versions.Drop(ctx, mut, root, v.Key, k.Name)
}

// DeleteVersion removes a version for good, and tells whether it was a delete marker. Where it was the latest, the one
// before it is the object again.
func (svc *Service) DeleteVersion(ctx context.Context, mut coord.Mutation, bucket, key, id string) (marker bool, err error) {
	err = paths.CheckPath(key)
	if err == nil {
		err = svc.Coord.Retry(ctx, func() error { marker, err = svc.deleteVersion(ctx, mut, bucket, key, id); return err })
	}
	return marker, object.WithOp(err, "delete version", bucket, key)
}

func (svc *Service) deleteVersion(ctx context.Context, mut coord.Mutation, bucket, key, id string) (marker bool, err error) {
	p, err := svc.Paths.Locate(ctx, bucket, key)
	if err != nil {
		return false, err
	}
	v := svc.Cluster.Versioning(p.Bucket)
	if v == nil || p.IsDir {
		if id != versions.NullVersion {
			return false, types.ErrNoVersion()
		}
		return false, svc.Objects.Delete(ctx, mut, bucket, key, types.Conditions{})
	}
	var now *object.Inode
	if p.Found() {
		if now, _, err = svc.Paths.InodeAt(ctx, &p); err != nil {
			return false, err
		}
	}
	if now != nil && versions.ID(versions.NameOf(v, now)) == id {
		return false, svc.replaceByOlder(ctx, mut, &p, v, now)
	}
	k, err := svc.Versions.Find(ctx, p.Bucket, key, id)
	if err != nil || k != nil && !k.IsMarker() {
		if err == nil {
			err = svc.Versions.Drop(ctx, mut, p.Bucket, key, k.Name)
		}
		if object.IsKind(err, object.KindNotFound) {
			err = coord.Again(err) // who deleted the marker above it brought it back
		}
		return false, err
	}
	first, err := svc.Versions.List(ctx, p.Bucket, key, 2)
	switch {
	case err != nil:
		return false, err
	case k == nil && (now != nil || len(first) == 0 || first[0].IsMarker() || id != versions.ImpliedMarker(&first[0])):
		if p.Found() { // or did it come back to its key between the two looks?
			if next, _, err := svc.Paths.InodeAt(ctx, &p); err != nil || next != nil && (now == nil || now.ID != next.ID) {
				return false, coord.Again(errors.Join(err, types.ErrNoVersion()))
			}
		}
		return false, types.ErrNoVersion()
	case k == nil:
		return true, svc.bringBack(ctx, &p, first[0].Name, 0)
	case now == nil && first[0].Name == k.Name && len(first) > 1 && !first[1].IsMarker(): // the deletion is taken back
		if err := svc.bringBack(ctx, &p, first[1].Name, 0); err != nil {
			return true, err
		}
	}
	return true, types.IgnoreNotFound(svc.Versions.Drop(ctx, mut, p.Bucket, key, k.Name))
}

// replaceByOlder removes the object for good, in favour of the version before it.
func (svc *Service) replaceByOlder(ctx context.Context, mut coord.Mutation, p *paths.Location, v *control.Versioning, now *object.Inode) error {
	if copied, err := svc.Versions.FindCopy(ctx, p, now); err != nil || copied != nil { // it goes with what it is a copy of
		if err == nil {
			err = types.IgnoreNotFound(svc.Versions.Drop(ctx, mut, p.Bucket, p.Key, copied.Name))
		}
		if err != nil {
			return err
		}
	}
	older, err := svc.Versions.List(ctx, p.Bucket, p.Key, 2)
	if err != nil {
		return err
	}
	if len(older) > 0 && older[0].Name == versions.NameOf(v, now) { // kept by who did not come to replace it
		if err := types.IgnoreNotFound(svc.Versions.Drop(ctx, mut, p.Bucket, p.Key, older[0].Name)); err != nil {
			return err
		}
		older = older[1:]
	}
	switch {
	case len(older) == 0 || older[0].IsMarker():
		return svc.Versions.DropAt(ctx, svc.Notices.ForKey(mut, p.Bucket, p.Key, notices.EventDelete, namespace.ObjectOf(now)), p, now)
	case !v.Locks:
		return svc.bringBack(ctx, p, older[0].Name, now.ID)
	}
	// A rename does not ask for a lock: for a moment the key leads to nothing.
	if err := svc.Versions.DropAt(ctx, mut, &paths.Location{Epoch: p.Epoch, Dir: p.Dir, Name: p.Name}, now); err != nil {
		return err
	}
	return svc.bringBack(ctx, p, older[0].Name, 0)
}

// bringBack makes a kept version the object again, in the place of what the key leads to (0: nothing). Who finds another object
// there begins anew, or, where nothing was to be there, is done.
func (svc *Service) bringBack(ctx context.Context, p *paths.Location, name string, over object.InodeID) error {
	mut := coord.Mutation{InVersions: true}
	changed, missing := false, false
	err := svc.Coord.Retry(ctx, func() error {
		from, err := svc.Versions.Locate(ctx, p.Bucket, p.Key, name)
		if err != nil {
			return err
		}
		to, err := svc.Paths.Walk(ctx, from.Epoch, p.Bucket, p.Key)
		if err != nil {
			return err
		}
		var now *object.Inode
		if to.Found() {
			if now, _, err = svc.Paths.InodeAt(ctx, &to); err != nil {
				return err
			}
		}
		changed = now == nil && over != 0 || now != nil && now.ID != over
		if missing = !from.Found(); changed || missing {
			return nil
		}
		e, _, err := svc.Paths.EntriesUnder(ctx, from.Epoch, from.Dir, from.Name)
		if missing = e == nil; err != nil || missing {
			return err
		}
		_, err = svc.Dentries.WithParents(ctx, mut, &to, svc.Coord.RandomPartition(), func() (*namespace.Result, error) {
			return svc.Rename.MoveFile(ctx, mut, rename.Request{Dir: from.Dir, Name: from.Name, NewDir: to.Dir, NewName: to.Name, Epoch: to.Epoch, Chain: from.Ancestors, Over: &over, Back: true}, e)
		})
		missing = object.IsKind(err, object.KindNotFound)
		return types.IgnoreNotFound(err)
	})
	switch {
	case err != nil:
		return err
	case changed && over != 0:
		return coord.Again(object.Errorf(object.KindConflict, "the object was replaced meanwhile"))
	case !changed && missing: // deleted meanwhile: the one before it is to come back
		return coord.Again(types.ErrNoVersion())
	}
	return nil
}
