// Package paths resolves keys and names to inodes, and inodes back to their buckets. It changes
// nothing.
//
// A resolution records the rename epoch before its first step, and the directories that it passes. If
// one of them is renamed before the operation takes effect, that resolves again.
package paths

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Resolver uses.
type Deps struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Content *content.Store
}

// Resolver is safe for concurrent use.
type Resolver struct {
	Deps
	*caches
	seesVersions  bool
	ignoresClaims bool        // in listings
	noted         *txn.Claims // see NotingClaims
	// ignoresFragments leaves split directories in a page as they are stored; see WithFragments.
	ignoresFragments bool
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

// AnyEpoch is the rename epoch of a path that no rename can outdate. The directories of noncurrent
// versions are never renamed, so finding one does not involve the control group.
const AnyEpoch = math.MaxUint64

// Location is the (parent, name) of a key, as far as its directories exist.
type Location struct {
	Via     txn.Resolution
	Bucket  object.InodeID // its root directory
	Key     string
	Parent  object.InodeID // the deepest directory that exists
	Missing []string       // the directories below Parent that do not exist, in order
	Name    string         // the last component; "" for a bucket's root
	IsDir   bool           // the key ended in "/"
	// Dir is the fragment of Parent that has the next component, as far as the node knew.
	Dir object.InodeID
	// Ancestors links Parent to its own, so that implicit directories can be removed once empty.
	Ancestors *namespace.Cascade
	// Unconfirmed means that the key may not have led to Parent at any time during the call; see ChangeAt.
	Unconfirmed bool

	steps []step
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
	epoch, root, err := res.Root(ctx, bucket)
	if err != nil {
		return p, err
	}
	return res.Walk(ctx, epoch, root, key)
}

// Walk is Locate from a given bucket root and epoch.
func (res *Resolver) Walk(ctx context.Context, epoch uint64, root object.InodeID, key string) (Location, error) {
	return res.walk(epoch, root, key, func(dir object.InodeID, name string) (namespace.Subdir, error) {
		return res.subdir(ctx, dir, name)
	})
}

// subdirFunc returns the directory with a name in another. It is zero if there is none.
type subdirFunc func(dir object.InodeID, name string) (namespace.Subdir, error)

func (res *Resolver) walk(epoch uint64, root object.InodeID, key string, subdir subdirFunc) (p Location, err error) {
	p = Location{Via: txn.Resolution{Epoch: epoch}, Bucket: root, Parent: root, Key: key}
	rest, isDir := strings.CutSuffix(key, "/")
	p.IsDir = isDir
	comps := strings.Split(rest, "/")
	p.Name, p.Missing = comps[len(comps)-1], comps[:len(comps)-1]
	for p.steps = make([]step, 0, len(p.Missing)); len(p.Missing) > 0; {
		sub, err := subdir(p.Parent, p.Missing[0])
		if err != nil {
			return p, err
		}
		if sub.Inode == 0 {
			break
		}
		res.descend(&p, sub)
	}
	res.Route(&p)
	return p, nil
}

// descend moves p into its first missing directory. Route must follow.
func (res *Resolver) descend(p *Location, sub namespace.Subdir) {
	name := p.Missing[0]
	if len(p.Missing) < object.MaxKey { // a log entry nests no deeper
		p.Ancestors = &namespace.Cascade{Parent: res.Coord.FragmentOf(p.Parent, name), Name: name, Up: p.Ancestors}
	}
	p.steps = append(p.steps, step{p.Parent, name, sub})
	p.Parent, p.Missing = sub.Inode, p.Missing[1:]
}

// Route brings p.Dir and p.Via up to date with its other fields, and with the splits that the node knows.
func (res *Resolver) Route(p *Location) {
	next := p.Name
	if !p.Found() {
		next = p.Missing[0]
	}
	if p.Dir = res.Coord.FragmentOf(p.Parent, next); needsGuard(p.Via.Epoch, p.steps) {
		p.steps = slices.Clip(p.steps) // copies of p may each descend
		p.Via.Paths = []txn.Path{path{res, p.steps}}
	}
}

// EnterNew moves p into its first missing directory, which the caller has just created.
func (res *Resolver) EnterNew(p *Location, dir object.InodeID) {
	res.descend(p, namespace.Subdir{Inode: dir})
	res.Route(p)
}

// Enter moves p into its first missing directory if that exists by now, and reports whether it does.
func (res *Resolver) Enter(ctx context.Context, p *Location) (bool, error) {
	sub, err := res.subdir(ctx, p.Parent, p.Missing[0])
	if sub.Inode != 0 {
		res.descend(p, sub)
	}
	res.Route(p)
	return sub.Inode != 0, err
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

// Recheck returns txn.ErrAgain if a directory of p may have been renamed since it was resolved.
func (res *Resolver) Recheck(ctx context.Context, p *Location) error {
	if needsGuard(p.Via.Epoch, p.steps) {
		return path{res, p.steps}.Check(ctx)
	}
	epoch, err := res.CurrentEpoch(ctx)
	if err == nil && epoch != p.Via.Epoch {
		return errConcurrentRename()
	}
	return err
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
	sub, err := res.subdir(ctx, dir, name)
	return sub.Inode, err
}

func (res *Resolver) subdir(ctx context.Context, dir object.InodeID, name string) (none namespace.Subdir, _ error) {
	if res.isHidden(name) {
		return none, nil
	}
	dir = res.Coord.FragmentOf(dir, name)
	local, err := res.Coord.CurrentMachine(ctx, dir.Partition())
	if err != nil {
		return none, err
	}
	if local != nil {
		if sub, ok := local.Subdir(dir, name); ok {
			return sub, nil
		}
	}
	e, err := res.Entry(ctx, dir, name, true, nil)
	if err != nil || e == nil {
		return none, types.IgnoreStale(err) // a deleted directory has no entries
	}
	return namespace.Subdir{Inode: e.Inode, Renamed: e.Renamed}, nil
}

// awaitIntent waits for the transaction that has an intent on an entry of a fragment.
func (res *Resolver) awaitIntent(ctx context.Context, fragment object.InodeID, e *namespace.Entry, attempt int) error {
	if e.Type == object.TypeDirectory {
		return res.Coord.AwaitDirRename(ctx, *e.Tx, fragment.Partition(), attempt)
	}
	return res.Coord.AwaitTx(ctx, *e.Tx, fragment.Partition(), attempt, nil)
}

// Entry looks a name up as a directory or as a file, waiting for any rename of it to finish. It
// calls visit, if not nil, while the view that showed the entry is open; the last call counts.
func (res *Resolver) Entry(
	ctx context.Context, dir object.InodeID, name string, isDir bool,
	visit func(v *namespace.View, fragment object.InodeID, e *namespace.Entry) error,
) (e *namespace.Entry, err error) {
	claims := claimCheck{coord: res.Coord, onlyBatched: isDir}
	for attempt := 0; ; attempt++ {
		dir, err = res.Coord.InFragment(ctx, dir, name, func(v *namespace.View, dir object.InodeID) (err error) {
			claims.dir = dir
			if e, err = v.LookupOne(dir, name, isDir); err == nil {
				err = claims.lookAt(ctx, v, e)
			}
			if err != nil || claims.found || e == nil || e.Tx != nil || visit == nil {
				return err
			}
			return visit(v, dir, e)
		})
		if err == nil {
			var again bool
			if again, err = claims.settle(ctx); again && err == nil {
				continue
			}
		}
		if err != nil || e == nil || e.Tx == nil {
			return e, err
		}
		if err := res.awaitIntent(ctx, dir, e, attempt); err != nil {
			return nil, err
		}
	}
}

// Entries looks a name up as both file and directory, waiting for any rename of it to finish.
func (res *Resolver) Entries(ctx context.Context, dir object.InodeID, name string) (file, sub *namespace.Entry, err error) {
	if res.isHidden(name) {
		return nil, nil, nil
	}
	claims := claimCheck{coord: res.Coord}
	for attempt := 0; ; attempt++ {
		dir, err = res.Coord.InFragment(ctx, dir, name, func(v *namespace.View, dir object.InodeID) (err error) {
			claims.dir = dir
			if file, sub, err = v.Lookup(dir, name); err != nil {
				return err
			}
			if file != nil && file.Claimed { // also beside a directory
				return claims.lookAt(ctx, v, file)
			}
			return claims.lookAt(ctx, v, cmp.Or(sub, file))
		})
		if err == nil {
			var again bool
			if again, err = claims.settle(ctx); again && err == nil {
				continue
			}
		}
		if err != nil {
			return nil, nil, err
		}
		moving := file
		if sub != nil && sub.Tx != nil {
			moving = sub
		}
		if moving == nil || moving.Tx == nil {
			return file, sub, nil
		}
		if err := res.awaitIntent(ctx, dir, moving, attempt); err != nil {
			return nil, nil, err
		}
	}
}

// EntriesUnder is Entries in a directory that a key has led to. If the directory was deleted, it
// returns txn.ErrAgain, so that the caller resolves the key again. If the client named the directory
// by ID, the error is KindStale.
func (res *Resolver) EntriesUnder(
	ctx context.Context, via txn.Resolution, dir object.InodeID, name string,
) (file, sub *namespace.Entry, err error) {
	file, sub, err = res.Entries(ctx, dir, name)
	if via.ByKey() && object.IsKind(err, object.KindStale) {
		return nil, nil, txn.Again(err)
	}
	return file, sub, err
}

// InodeAt returns the inode that p names, or nil if the name is free or dangling.
func (res *Resolver) InodeAt(ctx context.Context, p *Location) (current *object.Inode, dangling bool, err error) {
	current, named, err := res.FileAt(ctx, p)
	return current, current == nil && named != 0, err
}

// FileAt is InodeAt for a change that must replace nothing else. named is the ID that the name has,
// also if it dangles, or 0 if it is free.
func (res *Resolver) FileAt(ctx context.Context, p *Location) (current *object.Inode, named object.InodeID, err error) {
	var claims txn.Claims
	for previous := object.InodeID(0); ; {
		file, _, err := res.EntriesUnder(ctx, p.Via, p.Dir, p.Name)
		if err != nil || file == nil {
			return nil, 0, err
		}
		current, err := res.Coord.GetAttrNoting(ctx, &claims, file.Inode)
		if again, err := res.Coord.EndClaims(ctx, &claims); err != nil {
			return nil, 0, err
		} else if again {
			continue
		}
		switch {
		case err != nil && !object.IsKind(err, object.KindStale):
			return nil, 0, err
		case err == nil && current.Nlink > 0:
			return current, file.Inode, nil
		case previous == file.Inode:
			return nil, file.Inode, nil // the name outlived its inode
		}
		previous = file.Inode
	}
}
