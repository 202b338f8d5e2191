package history

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ExpireVersion permanently removes a listed version, provided that it is still noncurrent.
func (svc *Service) ExpireVersion(ctx context.Context, mut coord.Mutation, root object.InodeID, v Version) error {
	k, err := svc.Versions.Find(ctx, root, v.Key, v.ID)
	switch {
	case err != nil:
		return err
	case k == nil || k.Inode != v.Inode.ID:
		return types.ErrNoVersion()
	}
	return svc.Versions.DropWithCopy(ctx, mut, root, v.Key, k)
}

// DeleteVersion permanently removes a version, and reports whether it was a delete marker. If it
// was the latest, its predecessor becomes current.
func (svc *Service) DeleteVersion(ctx context.Context, mut coord.Mutation, bucket, key, id string) (marker bool, err error) {
	begun := mut.Token.Retry // an earlier attempt may have deleted it
	if err = paths.CheckPath(key); err == nil {
		err = svc.Coord.Retry(ctx, func() error {
			marker, err = svc.deleteVersion(ctx, mut, bucket, key, id, &begun)
			return err
		})
	}
	if begun && object.IsKind(err, object.KindNotFound) {
		_, kind, _ := versions.ParseName(id)
		return kind == versions.KindMarker, nil
	}
	return marker, object.WithOp(err, "delete version", bucket, key)
}

// deleteVersion makes one attempt. It sets begun if it may have deleted the version and still asks for another.
func (svc *Service) deleteVersion(ctx context.Context, mut coord.Mutation, bucket, key, id string, begun *bool) (marker bool, err error) {
	p, err := svc.Paths.LocateForChange(ctx, bucket, key)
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
	var current *object.Inode
	if p.Found() {
		if current, _, err = svc.Paths.InodeAt(ctx, &p); err != nil {
			return false, err
		}
	}
	if current != nil && versions.ID(versions.NameOf(v, current)) == id {
		*begun = true
		if err = svc.deleteCurrent(ctx, mut, &p, v, current); object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindIsDirectory) {
			err = coord.Again(err) // a concurrent removal has made it noncurrent
		}
		return false, err
	}
	k, err := svc.Versions.Find(ctx, p.Bucket, key, id)
	if err != nil || k != nil && !k.IsMarker() {
		if err == nil {
			err = svc.Versions.DropWithCopy(ctx, mut, p.Bucket, key, k)
		}
		if object.IsKind(err, object.KindNotFound) {
			err = coord.Again(err) // restored by a concurrent deletion of the marker above it
		}
		return false, err
	}
	first, err := svc.Versions.List(ctx, p.Bucket, key, 2)
	switch {
	case err != nil:
		return false, err
	case k == nil && (current != nil || len(first) == 0 || first[0].IsMarker() || id != versions.ImpliedMarker(&first[0])):
		if p.Found() { // it may have been restored between the two reads
			if next, _, err := svc.Paths.InodeAt(ctx, &p); err != nil || next != nil && (current == nil || current.ID != next.ID) {
				return false, coord.Again(errors.Join(err, types.ErrNoVersion()))
			}
		}
		return false, svc.Paths.ConfirmRefusal(ctx, &p, types.ErrNoVersion())
	case k == nil:
		return true, svc.restore(ctx, &p, first[0].Name, nil)
	// Removing the latest marker undoes the deletion.
	case current == nil && len(first) > 1 && first[0].Name == k.Name && !first[1].IsMarker():
		if err := svc.restore(ctx, &p, first[1].Name, nil); err != nil {
			return true, err
		}
	}
	return true, types.IgnoreNotFound(svc.Versions.Drop(ctx, mut, p.Bucket, key, k.Name))
}

// deleteCurrent permanently removes the current version and restores its predecessor.
func (svc *Service) deleteCurrent(
	ctx context.Context, mut coord.Mutation, p *paths.Location, v *control.Versioning, current *object.Inode,
) error {
	if cluster.AwaitsRetention(v, current) && !(mut.BypassGovernance && v.Retain.Mode == object.Governance) {
		return object.Errorf(object.KindPermission,
			"the object is locked: it gets the bucket's default retention when it is replaced or deleted, and this version stays until that has ended")
	}
	// A hidden copy is deleted with its original.
	if copied, err := svc.Versions.FindCopy(ctx, p, current); err != nil || copied != nil {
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
	if len(older) > 0 && older[0].Name == versions.NameOf(v, current) {
		saved, err := svc.Coord.GetAttr(ctx, older[0].Inode)
		if types.IgnoreStale(err) != nil {
			return err
		}
		// An unfinished change has left it, unless it is another file with the same birth time.
		if err != nil || saved.ID == current.ID || saved.CopyOf == current.ID {
			if err := types.IgnoreNotFound(svc.Versions.Drop(ctx, mut, p.Bucket, p.Key, older[0].Name)); err != nil {
				return err
			}
			older = older[1:]
		}
	}
	switch mut = svc.whileUnsaved(mut, current); {
	case len(older) == 0 || older[0].IsMarker():
		return svc.Versions.DropAt(ctx,
			svc.Notices.Add(mut, p, false, notices.EventDelete, namespace.ObjectOf(current)), p, current)
	case !v.Locks:
		return svc.restore(ctx, p, older[0].Name, current)
	}
	// A rename does not check object locks, so delete first. The key is briefly absent.
	if err := svc.Versions.DropAt(ctx, mut, &paths.Location{Via: p.Via, Parent: p.Parent, Dir: p.Dir, Name: p.Name}, current); err != nil {
		return err
	}
	return svc.Coord.Retry(ctx, func() error { // the predecessor may expire meanwhile
		older, err := svc.Versions.List(ctx, p.Bucket, p.Key, 1)
		if err != nil || len(older) == 0 || older[0].IsMarker() {
			return err
		}
		return svc.restore(ctx, p, older[0].Name, nil)
	})
}

// whileUnsaved makes a mutation conditional on a file still being the version that was read. Once a change
// in place has saved that version, deleting the file would destroy a later one, and leave this one.
func (svc *Service) whileUnsaved(mut coord.Mutation, file *object.Inode) coord.Mutation {
	if svc.Cluster.Uses(formats.VersionEdits) {
		mut.Participants = func(context.Context) ([]coord.Operation, error) {
			guard := &namespace.SaveFile{Inode: file.ID, Btime: file.Btime, Label: file.Bucket}
			return []coord.Operation{{Partition: file.ID.Partition(), Do: namespace.Half{SaveFile: guard}}}, nil
		}
	}
	return mut
}

// restore makes a noncurrent version current in place of a file, or of nothing if that is nil. If
// the key names something else, restore returns coord.ErrAgain, or nil if deleted is nil.
func (svc *Service) restore(ctx context.Context, p *paths.Location, name string, deleted *object.Inode) error {
	mut, over := coord.Mutation{InVersions: true}, object.InodeID(0)
	if deleted != nil {
		mut, over = svc.whileUnsaved(mut, deleted), deleted.ID
	}
	changed, missing := false, false
	err := svc.Coord.Retry(ctx, func() error {
		from, err := svc.Versions.Locate(ctx, p.Bucket, p.Key, name)
		if err != nil {
			return err
		}
		epoch, err := svc.Paths.CurrentEpoch(ctx)
		if err != nil {
			return err
		}
		to, err := svc.Paths.Walk(ctx, epoch, p.Bucket, p.Key)
		if err != nil {
			return err
		}
		var current *object.Inode
		if to.Found() {
			if current, _, err = svc.Paths.InodeAt(ctx, &to); err != nil {
				return err
			}
		}
		changed = current == nil && over != 0 || current != nil && (current.ID != over || current.Btime != deleted.Btime || current.Bucket != deleted.Bucket)
		if missing = !from.Found(); changed || missing {
			return nil
		}
		e, _, err := svc.Paths.EntriesUnder(ctx, from.Via, from.Dir, from.Name)
		if missing = e == nil; err != nil || missing {
			return err
		}
		if err := svc.Versions.PrepareRestore(ctx, e.Inode, name); err != nil {
			return err
		}
		if svc.Dentries.CountsVersion(mut) { // first, so that a crash leaves too high a link count, never 0
			_, err := svc.Coord.Apply(ctx, e.Inode.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: e.Inode, Promoted: true}})
			if err := types.IgnoreStale(err); err != nil {
				return err
			}
		}
		_, err = svc.Dentries.WithParents(ctx, mut, &to, svc.Coord.RandomPartition(), func() (*namespace.Result, error) {
			return svc.Rename.MoveFile(ctx, mut, rename.Request{Dir: from.Parent, Name: from.Name, NewDir: to.Parent,
				NewName: to.Name, Via: to.Via, Ancestors: from.Ancestors, Replaces: &over, Restore: true}, e)
		})
		if missing = object.IsKind(err, object.KindNotFound); object.IsKind(err, object.KindConflict) {
			return coord.Again(err)
		}
		return types.IgnoreNotFound(err)
	})
	switch {
	case err != nil:
		return err
	case changed && over != 0:
		return coord.Again(object.Errorf(object.KindConflict, "the object was replaced concurrently"))
	case !changed && missing: // deleted concurrently: restore its predecessor instead
		return coord.Again(types.ErrNoVersion())
	}
	return nil
}
