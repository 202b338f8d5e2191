// Package versions keeps and finds noncurrent versions. Before a key in a versioned bucket names
// something else, its inode gets a second name in a hidden directory of the bucket.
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

// Keeper is safe for concurrent use.
type Keeper struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Notices    *notices.Notifier
	Dentries   *dentries.Editor
}

// keepVersion gives what a key leads to its name among the versions.
func (kp *Keeper) keepVersion(ctx context.Context, p *paths.Location, v *control.Versioning, i *object.Inode) error {
	mut := coord.Mutation{InVersions: true}
	name, born := NameOf(v, i), i.Btime
	if isNull(v, i) {
		switch other, err := kp.FindNull(ctx, p.Bucket, p.Key); {
		case err != nil:
			return err
		case other != nil && other.Inode != i.ID: // a file that was renamed to this key: none of the two is lost
			name = FormatName(born, KindNumbered)
		}
	}
	for {
		err := kp.Coord.Retry(ctx, func() error {
			at, err := kp.Locate(ctx, p.Bucket, p.Key, name)
			if err != nil {
				return err
			}
			_, err = kp.Dentries.WithParents(ctx, mut, &at, kp.Coord.RandomPartition(), func() (*namespace.Result, error) {
				return kp.Dentries.Link(ctx, mut, i.ID, at.Dir, at.Name, at.Epoch, false)
			})
			if object.IsKind(err, object.KindExists) {
				file, _, look := kp.Paths.EntriesUnder(ctx, at.Epoch, at.Dir, at.Name)
				if look != nil || file != nil && file.Inode == i.ID {
					return look // whoever replaces it at the same time was faster
				}
			}
			return err
		})
		if !object.IsKind(err, object.KindExists) {
			if object.IsKind(err, object.KindStale) {
				return coord.Again(err) // replaced, and gone
			}
			return err
		}
		// Another version has that very time.
		name = FormatName(born, KindNumbered)
		born++
	}
}

// Replace is swap where versions are kept.
func (kp *Keeper) Replace(ctx context.Context, mut coord.Mutation, p *paths.Location, put *namespace.Put, v *control.Versioning) (*namespace.Result, error) {
	now, lost, err := kp.Paths.InodeAt(ctx, p)
	if err != nil {
		return nil, err
	}
	next := *put
	latest, err := kp.LatestTime(ctx, p, v, now)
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
	if now == nil {
		if lost && !put.Cond.Empty() {
			return nil, object.Errorf(object.KindCorrupt, "the key leads to an inode that is gone: write the object anew without conditions")
		}
		next.Free = !lost
		r, err = kp.Coord.Commit(ctx, mut, p.Dir.Partition(), &namespace.Command{Epoch: p.Epoch, Put: &next})
	} else {
		if err := put.Cond.Check(now); err != nil {
			return nil, err
		}
		if err := kp.Keep(ctx, p, v, now); err != nil {
			return nil, err
		}
		r, err = kp.Dentries.PutLocked(ctx, mut, p, &next, now.ID)
	}
	if err == nil && !v.Enabled() && (now == nil || !isNull(v, now)) { // else that was the one
		kp.dropNull(ctx, mut, p)
	}
	return r, err
}

// Keep is keepVersion; while versioning is suspended, what has no number is replaced for good.
func (kp *Keeper) Keep(ctx context.Context, p *paths.Location, v *control.Versioning, now *object.Inode) error {
	if !v.Enabled() && isNull(v, now) {
		return nil
	}
	return kp.keepVersion(ctx, p, v, now)
}

// dropNull removes the kept version without a number: another has taken its place. One that stays after an error is not shown.
func (kp *Keeper) dropNull(ctx context.Context, mut coord.Mutation, p *paths.Location) {
	k, err := kp.FindNull(ctx, p.Bucket, p.Key)
	if k != nil {
		err = types.IgnoreNotFound(kp.Drop(ctx, mut, p.Bucket, p.Key, k.Name))
	}
	kp.Background.LogFailure("the version that another one replaced", err)
}

// Drop removes a kept version for good, unless a lock holds it. KindNotFound: it is not there, or came back
// to its key just now.
func (kp *Keeper) Drop(ctx context.Context, mut coord.Mutation, root object.InodeID, key, name string) error {
	mut = coord.Mutation{BypassGovernance: mut.BypassGovernance, InVersions: true}
	return kp.Coord.Retry(ctx, func() error {
		at, err := kp.Locate(ctx, root, key, name)
		if err == nil && !at.Found() {
			err = types.ErrNoVersion()
		}
		if err != nil {
			return err
		}
		now, _, err := kp.Paths.InodeAt(ctx, &at)
		if err == nil && now == nil { // or it leads to what is gone
			_, err = kp.Dentries.Unlink(ctx, mut, &at, namespace.Cond{})
		} else if err == nil {
			err = kp.DropAt(ctx, mut, &at, now)
		}
		return err
	})
}

// DropAt removes a version for good, unless a lock holds it. It may have other names.
func (kp *Keeper) DropAt(ctx context.Context, mut coord.Mutation, at *paths.Location, i *object.Inode) error {
	_, err := kp.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{{Partition: i.ID.Partition(), Do: namespace.Half{Hold: &namespace.Hold{Inode: i.ID, Final: true, Bypass: mut.BypassGovernance}}}},
		Decider:    at.Dir.Partition(),
		Epoch:      at.Epoch,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Unlink: &namespace.Unlink{Dir: at.Dir, Name: at.Name, Inode: i.ID, Cascade: at.Ancestors}}
		},
	})
	return err
}

// Delete is deleteFile where versions are kept.
func (kp *Keeper) Delete(ctx context.Context, mut coord.Mutation, p *paths.Location, c namespace.Cond, v *control.Versioning) (*namespace.Result, error) {
	now, lost, err := kp.Paths.InodeAt(ctx, p)
	switch {
	case err != nil:
		return nil, err
	case lost:
		return kp.Coord.Commit(ctx, mut, p.Dir.Partition(), &namespace.Command{Epoch: p.Epoch, Unlink: &namespace.Unlink{Dir: p.Dir, Name: p.Name, Cond: c, Cascade: p.Ancestors}})
	}
	if err := c.Check(now); err != nil {
		return nil, err
	}
	if now == nil {
		return nil, types.ErrNoObject()
	}
	if err := kp.Keep(ctx, p, v, now); err != nil {
		return nil, err
	}
	return kp.Dentries.UnlinkLocked(ctx, mut, p.Epoch, &namespace.Unlink{Dir: p.Dir, Name: p.Name, Inode: now.ID, Cond: c, Cascade: p.Ancestors})
}

// AddDeleteMarker makes a delete marker the latest version of a key; "" where the bucket keeps none. A deletion is not refused for want of a quota,
// so a marker counts, and may take the bucket over it; where nothing was deleted, and there is no room, there is none.
func (kp *Keeper) AddDeleteMarker(ctx context.Context, mut coord.Mutation, bucket, key string, deleted bool) (string, error) {
	if strings.HasSuffix(key, "/") || !deleted && paths.CheckKey(key, true) != nil {
		return "", nil
	}
	_, root, err := kp.Paths.Root(ctx, bucket)
	v := kp.Cluster.Versioning(root)
	if err != nil || v == nil {
		return "", err
	}
	p, kind := paths.Location{Bucket: root, Key: key}, byte(kindMarker)
	if !v.Enabled() {
		kind = kindNullMarker
		kp.dropNull(ctx, mut, &p)
	}
	if !deleted {
		done, err := kp.Quota.Charge(ctx, quota.Growth{In: root, Usage: namespace.Usage{Inodes: 1}})
		if object.IsKind(err, object.KindQuota) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		defer done()
	}
	latest, err := kp.LatestTime(ctx, &p, v, nil)
	if err != nil {
		return "", err
	}
	name := FormatName(max(time.Now().UnixNano(), latest+1), kind)
	mut = coord.Mutation{InVersions: true}
	err = kp.Coord.Retry(ctx, func() error {
		at, err := kp.Locate(ctx, root, key, name)
		if err != nil {
			return err
		}
		_, err = kp.Dentries.WithParents(ctx, mut, &at, kp.Coord.RandomPartition(), func() (*namespace.Result, error) {
			return kp.Dentries.Put(ctx, mut, &at, &namespace.Put{Dir: at.Dir, Name: at.Name, Node: dentries.NewInode(object.TypeRegular, types.NewNode{Mode: 0o444})})
		})
		return err
	})
	return ID(name), err
}

// Unlink is Unlink where versions are kept.
func (kp *Keeper) Unlink(ctx context.Context, mut coord.Mutation, p *paths.Location) (*namespace.Result, error) {
	un := &namespace.Unlink{Dir: p.Dir, Name: p.Name, Mount: true}
	now, _, err := kp.Paths.InodeAt(ctx, p)
	if err != nil {
		return nil, err
	}
	if now == nil { // or it leads to what is gone
		return kp.Coord.Commit(ctx, mut, p.Dir.Partition(), &namespace.Command{Unlink: un})
	}
	if err := kp.Keep(ctx, p, kp.Cluster.Versioning(p.Bucket), now); err != nil {
		return nil, err
	}
	un.Inode = now.ID
	return kp.Dentries.UnlinkLocked(ctx, mut, 0, un)
}
