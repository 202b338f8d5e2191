// Package paths resolves keys and names to inodes, and inodes back to their buckets. It changes
// nothing.
//
// A resolution records the rename epoch before its first step. A concurrent directory rename raises
// the epoch, and the operation resolves again.
package paths

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Resolver uses.
type Deps struct {
	Cluster *cluster.Member
	Coord   *coord.Coordinator
	Content *content.Store
}

// Resolver is safe for concurrent use.
type Resolver struct {
	Deps
	*caches
	seesVersions  bool
	ignoresClaims bool // in listings
}

// New returns a resolver for clients: it does not see the directory of noncurrent versions.
func New(d Deps) *Resolver { return &Resolver{Deps: d, caches: newCaches()} }

// VersionsDir is the directory in a bucket's root that holds noncurrent versions, as hard links at
// their keys' paths. Clients cannot reach it, because their keys and names contain no NUL. See
// ../DESIGN.md, "Versions".
const VersionsDir = "\x00versions"

// WithVersions returns a resolver that also sees the hidden directory of noncurrent versions.
func (res *Resolver) WithVersions() *Resolver {
	return &Resolver{Deps: res.Deps, caches: res.caches, seesVersions: true}
}

// isHidden reports whether a name is one that clients must not reach.
func (res *Resolver) isHidden(name string) bool {
	return strings.HasPrefix(name, "\x00") && !res.seesVersions
}

// Location is the (parent, name) of a key, as far as its directories exist.
type Location struct {
	Epoch   uint64
	Bucket  object.InodeID // its root directory
	Key     string
	Dir     object.InodeID // the deepest directory that exists
	Missing []string       // the directories below Dir that do not exist, in order
	Name    string         // the last component; "" for a bucket's root
	IsDir   bool           // the key ended in "/"
	// Ancestors links Dir to its parents, so that implicit directories can be removed once empty.
	Ancestors *namespace.Cascade
	// Unconfirmed means that the key may not have led to Dir at any time during the call; see ChangeAt.
	Unconfirmed bool
}

// Found reports whether the directory that would hold the name exists.
func (p *Location) Found() bool { return len(p.Missing) == 0 }

// Locate resolves a key in a bucket. It reads the rename epoch first, so that the partition that
// applies the operation can detect a concurrent directory rename.
func (res *Resolver) Locate(ctx context.Context, bucket, key string) (Location, error) {
	if p, ok := res.locateSpeculatively(ctx, bucket, key); ok {
		return p, nil
	}
	return res.locateStepwise(ctx, bucket, key)
}

func (res *Resolver) locateStepwise(ctx context.Context, bucket, key string) (p Location, err error) {
	if p.Epoch, p.Bucket, err = res.Root(ctx, bucket); err != nil {
		return p, err
	}
	return res.Walk(ctx, p.Epoch, p.Bucket, key)
}

// Walk is Locate from a given bucket root and epoch.
func (res *Resolver) Walk(ctx context.Context, epoch uint64, root object.InodeID, key string) (Location, error) {
	return walk(epoch, root, key, func(dir object.InodeID, name string) (object.InodeID, error) {
		return res.Subdir(ctx, dir, name)
	})
}

// subdirFunc returns the directory with a name in another, or 0.
type subdirFunc func(dir object.InodeID, name string) (object.InodeID, error)

func walk(epoch uint64, root object.InodeID, key string, subdir subdirFunc) (p Location, err error) {
	p = Location{Epoch: epoch, Bucket: root, Dir: root, Key: key}
	rest, isDir := strings.CutSuffix(key, "/")
	p.IsDir = isDir
	comps := strings.Split(rest, "/")
	p.Name = comps[len(comps)-1]
	for i, c := range comps[:len(comps)-1] {
		sub, err := subdir(p.Dir, c)
		if err != nil {
			return p, err
		}
		if sub == 0 {
			p.Missing = comps[i : len(comps)-1]
			return p, nil
		}
		if len(comps)-i <= object.MaxKey { // a log entry nests no deeper
			p.Ancestors = &namespace.Cascade{Parent: p.Dir, Name: c, Up: p.Ancestors}
		}
		p.Dir = sub
	}
	return p, nil
}

// Root reads the rename epoch, and then a bucket's root directory.
func (res *Resolver) Root(ctx context.Context, bucket string) (epoch uint64, root object.InodeID, err error) {
	local, err := res.Coord.CurrentMachine(ctx, object.Control)
	if err != nil {
		return 0, 0, err
	}
	if local != nil {
		if epoch, ok := local.Epoch(); ok {
			if root, ok = local.Dir(object.RootInode, bucket); ok {
				return epoch, root, nil
			}
		}
	}
	v, err := res.Coord.View(ctx, object.Control)
	if err != nil {
		return 0, 0, err
	}
	defer v.Close()
	if epoch, err = v.Epoch(); err != nil {
		return 0, 0, err
	}
	sub, err := v.LookupOne(object.RootInode, bucket, true)
	if err != nil {
		return 0, 0, err
	}
	if sub == nil {
		return 0, 0, &object.Error{Kind: object.KindBucketNotFound, Bucket: bucket,
			Err: errors.New("there is no bucket " + bucket + ": create it first")}
	}
	return epoch, sub.Inode, nil
}

// CheckEpoch returns coord.ErrAgain if the rename epoch has changed since p was resolved.
func (res *Resolver) CheckEpoch(ctx context.Context, p *Location) error {
	epoch, err := res.CurrentEpoch(ctx)
	if err != nil {
		return err
	}
	if epoch != p.Epoch {
		return coord.Again(object.Errorf(object.KindConflict, "a directory was renamed concurrently"))
	}
	return nil
}

// CurrentEpoch returns the rename epoch, from memory if the local control replica is current.
func (res *Resolver) CurrentEpoch(ctx context.Context) (uint64, error) {
	local, err := res.Coord.CurrentMachine(ctx, object.Control)
	if err != nil {
		return 0, err
	}
	if local != nil {
		if epoch, ok := local.Epoch(); ok {
			return epoch, nil
		}
	}
	return res.ReadEpoch(ctx)
}

// ReadEpoch reads the rename epoch from a view of the control group.
func (res *Resolver) ReadEpoch(ctx context.Context) (epoch uint64, err error) {
	err = res.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		epoch, err = v.Epoch()
		return err
	})
	return epoch, err
}

// Subdir returns the directory under a name, or 0.
func (res *Resolver) Subdir(ctx context.Context, dir object.InodeID, name string) (object.InodeID, error) {
	if res.isHidden(name) {
		return 0, nil
	}
	local, err := res.Coord.CurrentMachine(ctx, dir.Partition())
	if err != nil {
		return 0, err
	}
	if local != nil {
		if sub, ok := local.Dir(dir, name); ok {
			return sub, nil
		}
	}
	sub, err := res.Entry(ctx, dir, name, true, nil)
	switch {
	case object.IsKind(err, object.KindStale):
		return 0, nil // dir was deleted, so it has no entries
	case err != nil || sub == nil:
		return 0, err
	}
	return sub.Inode, nil
}

// Entry looks a name up as a directory or as a file, waiting for any rename of it to finish. It
// calls visit, if not nil, while the view that showed the entry is open; the last call counts.
func (res *Resolver) Entry(
	ctx context.Context, dir object.InodeID, name string, isDir bool, visit func(v *namespace.View, e *namespace.Entry) error,
) (e *namespace.Entry, err error) {
	claims := claimCheck{coord: res.Coord, dir: dir, onlyBatched: isDir}
	for attempt := 0; ; attempt++ {
		err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
			if e, err = v.LookupOne(dir, name, isDir); err == nil && isMissingOrMarked(e) {
				err = claims.look(ctx, v)
			}
			if err != nil || claims.found || e == nil || e.Tx != nil || visit == nil {
				return err
			}
			return visit(v, e)
		})
		if err == nil && claims.found {
			if err = claims.recall(ctx); err == nil {
				continue
			}
		}
		if err != nil || e == nil || e.Tx == nil {
			return e, err
		}
		if err := res.Coord.AwaitTx(ctx, *e.Tx, dir.Partition(), attempt, nil); err != nil {
			return nil, err
		}
	}
}

// Entries looks a name up as both file and directory, waiting for any rename of it to finish.
func (res *Resolver) Entries(ctx context.Context, dir object.InodeID, name string) (file, sub *namespace.Entry, err error) {
	if res.isHidden(name) {
		return nil, nil, nil
	}
	claims := claimCheck{coord: res.Coord, dir: dir}
	for attempt := 0; ; attempt++ {
		err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
			if file, sub, err = v.Lookup(dir, name); err == nil && isMissingOrMarked(cmp.Or(sub, file)) {
				return claims.look(ctx, v)
			}
			return err
		})
		if err == nil && claims.found {
			if err = claims.recall(ctx); err == nil {
				continue
			}
		}
		if err != nil {
			return nil, nil, err
		}
		var ref *namespace.TxRef
		if file != nil {
			ref = file.Tx
		}
		if sub != nil && sub.Tx != nil {
			ref = sub.Tx
		}
		if ref == nil {
			return file, sub, nil
		}
		if err := res.Coord.AwaitTx(ctx, *ref, dir.Partition(), attempt, nil); err != nil {
			return nil, nil, err
		}
	}
}

// EntriesUnder is Entries in a directory that was resolved under epoch. If the directory was
// deleted, it returns coord.ErrAgain, so that the caller resolves the path again. Epoch 0 means
// that the client named the directory by ID, and the error is then KindStale.
func (res *Resolver) EntriesUnder(
	ctx context.Context, epoch uint64, dir object.InodeID, name string,
) (file, sub *namespace.Entry, err error) {
	file, sub, err = res.Entries(ctx, dir, name)
	if epoch != 0 && object.IsKind(err, object.KindStale) {
		return nil, nil, coord.Again(err)
	}
	return file, sub, err
}

// InodeAt returns the inode that p names, or nil if the name is free or dangling.
func (res *Resolver) InodeAt(ctx context.Context, p *Location) (current *object.Inode, dangling bool, err error) {
	for previous := object.InodeID(0); ; {
		file, _, err := res.EntriesUnder(ctx, p.Epoch, p.Dir, p.Name)
		if err != nil || file == nil {
			return nil, false, err
		}
		current, err := res.Coord.GetAttr(ctx, file.Inode)
		switch {
		case err != nil && !object.IsKind(err, object.KindStale):
			return nil, false, err
		case err == nil && current.Nlink > 0:
			return current, false, nil
		case previous == file.Inode:
			return nil, true, nil // the name outlived its inode
		}
		previous = file.Inode
	}
}
