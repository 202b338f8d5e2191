// Package versions stores and finds noncurrent versions. Before a key in a versioned bucket is
// replaced or deleted, its inode gets a hard link in a hidden directory of the bucket. See
// ../DESIGN.md, "Versions".
package versions

import (
	"context"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Store is safe for concurrent use.
type Store struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Notices    *notices.Notifier
	Dentries   *dentries.Editor
}

// Replace applies a Put in a versioned bucket, saving the version that it replaces.
func (vs *Store) Replace(
	ctx context.Context, mut coord.Mutation, p *paths.Location, put *namespace.Put, v *control.Versioning,
) (*namespace.Result, error) {
	current, named, err := vs.Paths.FileAt(ctx, p)
	if err != nil {
		return nil, err
	}
	next := *put
	latest, err := vs.LatestTime(ctx, p, v, current)
	if err != nil {
		return nil, err
	}
	next.Node.Btime, next.Node.Null = max(time.Now().UnixNano(), latest+1), !v.Enabled()
	if v.Locks && v.Retain.Mode != object.NoRetention && (next.Node.Retain == nil || next.Node.Retain.Mode == object.NoRetention) {
		l := object.Retention{Mode: v.Retain.Mode, Until: v.Retain.Until(next.Node.Btime)}
		l.Hold = next.Node.Retain != nil && next.Node.Retain.Hold
		next.Node.Retain = &l
	}
	var r *namespace.Result
	switch {
	case named == 0:
		next.Free = true
		r, err = vs.Coord.Commit(ctx, mut.Via(p.Via), p.Dir.Partition(), &namespace.Command{Put: &next})
	case current == nil && !put.Cond.Empty():
		return nil, object.Errorf(object.KindCorrupt, "the key refers to a missing inode: overwrite the object unconditionally")
	case current == nil:
		r, err = vs.Dentries.PutOverDangling(ctx, mut, p, next, named)
	default:
		if err := put.Cond.Check(current); err != nil {
			return nil, err
		}
		if err := vs.SaveCurrent(ctx, p, v, current); err != nil {
			return nil, err
		}
		r, err = vs.Dentries.PutLocked(ctx, mut, p, &next, current.ID)
	}
	// If the replaced object was the null version, there is no other to drop.
	if err == nil && !v.Enabled() && (current == nil || !cluster.IsNullVersion(v, current)) {
		vs.dropNull(ctx, mut, p)
	}
	return r, err
}

// SaveCurrent saves the current version as noncurrent, unless it is the null version and versioning is
// suspended.
func (vs *Store) SaveCurrent(ctx context.Context, p *paths.Location, v *control.Versioning, current *object.Inode) error {
	if !cluster.SavesVersion(v, current) {
		return nil
	}
	return vs.linkVersion(ctx, coord.Mutation{InVersions: true}, p, v, current)
}

// SaveSeen is SaveCurrent for a change that is conditional on the file's ctime, and may be repeated.
func (vs *Store) SaveSeen(ctx context.Context, p *paths.Location, v *control.Versioning, current *object.Inode) error {
	if !cluster.SavesVersion(v, current) {
		return nil
	}
	return vs.linkVersion(ctx, coord.Mutation{InVersions: true, KeepsCtime: true}, p, v, current)
}

// linkVersion links the current version of a key into the hidden directory.
func (vs *Store) linkVersion(ctx context.Context, mut coord.Mutation, p *paths.Location, v *control.Versioning, i *object.Inode) error {
	name, born := NameOf(v, i), i.Btime
	if cluster.IsNullVersion(v, i) {
		switch other, err := vs.FindNull(ctx, p.Bucket, p.Key); {
		case err != nil:
			return err
		case other != nil && other.Inode != i.ID: // a file was renamed to this key: keep both
			name = FormatName(born, KindNumbered)
		}
	}
	for {
		err := vs.Coord.Retry(ctx, func() error {
			at, err := vs.Locate(ctx, p.Bucket, p.Key, name)
			if err != nil {
				return err
			}
			err = vs.inMirror(ctx, &at, p, func() (*namespace.Result, error) {
				return vs.Dentries.Link(ctx, mut, i.ID, at.Dir, at.Name, at.Via, false)
			})
			if object.IsKind(err, object.KindExists) {
				file, _, lookupErr := vs.Paths.EntriesUnder(ctx, at.Via, at.Dir, at.Name)
				if lookupErr != nil || file != nil && file.Inode == i.ID {
					return lookupErr // a concurrent replacement linked it first
				}
			}
			return err
		})
		if !object.IsKind(err, object.KindExists) {
			if object.IsKind(err, object.KindStale) {
				return coord.Again(err) // replaced and already reclaimed
			}
			return err
		}
		// Another version has the same birth time.
		name = FormatName(born, KindNumbered)
		born++
	}
}

// dropNull removes a superseded null version. If that fails, listings hide it.
func (vs *Store) dropNull(ctx context.Context, mut coord.Mutation, p *paths.Location) {
	k, err := vs.FindNull(ctx, p.Bucket, p.Key)
	if k != nil {
		err = types.IgnoreNotFound(vs.Drop(ctx, mut, p.Bucket, p.Key, k.Name))
	}
	vs.Background.LogFailure("removing a superseded null version", err)
}

// Drop permanently removes a noncurrent version, unless it is locked. It returns KindNotFound if
// the version does not exist or has just been restored.
func (vs *Store) Drop(ctx context.Context, mut coord.Mutation, root object.InodeID, key, name string) error {
	mut = coord.Mutation{BypassGovernance: mut.BypassGovernance, InVersions: true}
	return vs.Coord.Retry(ctx, func() error {
		at, err := vs.Locate(ctx, root, key, name)
		if err == nil && !at.Found() {
			err = types.ErrNoVersion()
		}
		if err != nil {
			return err
		}
		current, _, err := vs.Paths.InodeAt(ctx, &at)
		if err == nil && current == nil { // missing or dangling
			_, err = vs.Dentries.Unlink(ctx, mut, &at, namespace.Cond{})
		} else if err == nil {
			err = vs.DropAt(ctx, mut, &at, current)
		}
		return err
	})
}

// DropAt permanently removes the version i at a location, unless it is locked. Other links remain.
func (vs *Store) DropAt(ctx context.Context, mut coord.Mutation, at *paths.Location, i *object.Inode) error {
	_, err := vs.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{{Partition: i.ID.Partition(),
			Do: namespace.Half{Hold: &namespace.Hold{Inode: i.ID, Final: true, Bypass: mut.BypassGovernance,
				Version: vs.Dentries.CountsVersion(mut)}}}},
		Decider: at.Dir.Partition(),
		Via:     at.Via,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Unlink: &namespace.Unlink{Dir: at.Dir, Name: at.Name, Inode: i.ID, Cascade: at.Ancestors}}
		},
	})
	return err
}

// Delete removes a key in a versioned bucket, saving its current version.
func (vs *Store) Delete(
	ctx context.Context, mut coord.Mutation, p *paths.Location, c namespace.Cond, v *control.Versioning,
) (*namespace.Result, error) {
	current, named, err := vs.Paths.FileAt(ctx, p)
	switch dangling := current == nil && named != 0; {
	case err != nil:
		return nil, err
	case dangling && !c.Empty():
		return nil, paths.ErrDangling(named)
	case dangling:
		return vs.Coord.Commit(ctx, mut.Via(p.Via), p.Dir.Partition(), &namespace.Command{
			Unlink: &namespace.Unlink{Dir: p.Dir, Name: p.Name, Inode: named, Cascade: p.Ancestors}})
	}
	if err := c.Check(current); err != nil {
		return nil, err
	}
	if current == nil {
		return nil, types.ErrNoObject()
	}
	if err := vs.SaveCurrent(ctx, p, v, current); err != nil {
		return nil, err
	}
	return vs.Dentries.UnlinkLocked(ctx, mut, p.Via,
		&namespace.Unlink{Dir: p.Dir, Name: p.Name, Inode: current.ID, Cond: c, Cascade: p.Ancestors})
}

// AddDeleteMarker adds a delete marker to a key and returns its ID, or "" in an unversioned bucket.
// A quota never blocks a deletion, so the marker may exceed it. If nothing was deleted and the
// quota is full, no marker is added.
func (vs *Store) AddDeleteMarker(ctx context.Context, mut coord.Mutation, bucket, key string, deleted bool) (string, error) {
	if strings.HasSuffix(key, "/") || !deleted && paths.CheckKey(key, true) != nil {
		return "", nil
	}
	_, root, err := vs.Paths.Root(ctx, bucket)
	v := vs.Cluster.Versioning(root)
	if err != nil || v == nil {
		return "", err
	}
	p, kind := paths.Location{Bucket: root, Key: key}, byte(kindMarker)
	if !v.Enabled() {
		kind = kindNullMarker
		vs.dropNull(ctx, mut, &p)
	}
	if !deleted {
		done, err := vs.Quota.Charge(ctx, quota.Growth{In: root, Usage: namespace.Usage{Inodes: 1}})
		if object.IsKind(err, object.KindQuota) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		defer done()
	}
	latest, err := vs.LatestTime(ctx, &p, v, nil)
	if err != nil {
		return "", err
	}
	name := FormatName(max(time.Now().UnixNano(), latest+1), kind)
	mut = coord.Mutation{InVersions: true}
	err = vs.Coord.Retry(ctx, func() error {
		at, err := vs.Locate(ctx, root, key, name)
		if err != nil {
			return err
		}
		_, err = vs.Dentries.WithParents(ctx, mut, &at, vs.Coord.RandomPartition(), func() (*namespace.Result, error) {
			return vs.Dentries.Put(ctx, mut, &at,
				&namespace.Put{Dir: at.Dir, Name: at.Name, Node: dentries.NewInode(object.TypeRegular, types.NewNode{Mode: 0o444})})
		})
		return err
	})
	return ID(name), err
}

// Unlink is Delete for a mount.
func (vs *Store) Unlink(ctx context.Context, mut coord.Mutation, p *paths.Location) (*namespace.Result, error) {
	current, named, err := vs.Paths.FileAt(ctx, p)
	if err != nil {
		return nil, err
	}
	if named == 0 { // an entry would remove a file that appears meanwhile, without saving it
		return nil, vs.refuseUnlink(ctx, p)
	}
	un := &namespace.Unlink{Dir: p.Dir, Name: p.Name, Inode: named, Mount: true}
	if current == nil { // dangling
		return vs.Coord.Commit(ctx, mut, p.Dir.Partition(), &namespace.Command{Unlink: un})
	}
	if err := vs.SaveCurrent(ctx, p, vs.Cluster.Versioning(p.Bucket), current); err != nil {
		return nil, err
	}
	return vs.Dentries.UnlinkLocked(ctx, mut, coord.Resolution{}, un)
}

// refuseUnlink returns the error for the unlink of a name that had no file.
func (vs *Store) refuseUnlink(ctx context.Context, p *paths.Location) error {
	switch file, sub, err := vs.Paths.Entries(ctx, p.Dir, p.Name); {
	case err != nil:
		return err
	case file != nil:
		return coord.Again(object.Errorf(object.KindConflict, "the name was created concurrently"))
	case sub != nil:
		return object.Errorf(object.KindIsDirectory, "it is a directory")
	}
	return object.Errorf(object.KindNotFound, "no such name")
}
