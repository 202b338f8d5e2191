// Package paths resolves keys and names to inodes, and inodes back to their buckets. It changes
// nothing.
//
// A resolution records the rename epoch before its first step. A directory that is renamed
// meanwhile raises the epoch, and the operation resolves again.
package paths

import (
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
	seesVersions bool
}

// New returns a resolver for clients: it does not see the directory of noncurrent versions.
func New(d Deps) *Resolver { return &Resolver{Deps: d, caches: newCaches()} }

// Location is where a key's last component belongs.
type Location struct {
	Epoch   uint64
	Bucket  object.InodeID // its root directory
	Key     string
	Dir     object.InodeID // the deepest directory that exists
	Missing []string       // directories below it that do not, in order
	Name    string         // the last component; "" for a bucket's root
	IsDir   bool           // the key ended in "/"
	// Ancestors says where dir hangs, so that it can vanish if it is implicit.
	Ancestors *namespace.Cascade
}

// Found reports whether the directory that would hold the name exists.
func (p *Location) Found() bool { return len(p.Missing) == 0 }

// Locate walks a key from its bucket. The rename epoch is read before the
// first step: a directory that is renamed meanwhile is noticed where the
// operation is applied.
func (res *Resolver) Locate(ctx context.Context, bucket, key string) (p Location, err error) {
	if p.Epoch, p.Bucket, err = res.Root(ctx, bucket); err != nil {
		return p, err
	}
	return res.Walk(ctx, p.Epoch, p.Bucket, key)
}

// Walk is locate from a bucket's root directory on.
func (res *Resolver) Walk(ctx context.Context, epoch uint64, root object.InodeID, key string) (p Location, err error) {
	p = Location{Epoch: epoch, Bucket: root, Dir: root, Key: key}
	rest, isDir := strings.CutSuffix(key, "/")
	p.IsDir = isDir
	comps := strings.Split(rest, "/")
	p.Name = comps[len(comps)-1]
	for i, c := range comps[:len(comps)-1] {
		sub, err := res.Subdir(ctx, p.Dir, c)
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

// Root is the rename epoch, and then a bucket's root directory.
func (res *Resolver) Root(ctx context.Context, bucket string) (epoch uint64, root object.InodeID, err error) {
	here, err := res.Coord.CurrentMachine(ctx, object.Control)
	if err != nil {
		return 0, 0, err
	}
	if here != nil {
		if epoch, ok := here.Epoch(); ok {
			if root, ok = here.Dir(object.RootInode, bucket); ok {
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
		return 0, 0, &object.Error{Kind: object.KindBucketNotFound, Bucket: bucket, Err: errors.New("there is no bucket " + bucket + ": create it first")}
	}
	return epoch, sub.Inode, nil
}

// CheckEpoch is nil while the rename epoch is still the one that a place was
// resolved under.
func (res *Resolver) CheckEpoch(ctx context.Context, p *Location) error {
	epoch, err := res.CurrentEpoch(ctx)
	if err != nil {
		return err
	}
	if epoch != p.Epoch {
		return coord.Again(object.Errorf(object.KindConflict, "a directory was renamed meanwhile"))
	}
	return nil
}

// CurrentEpoch is the rename epoch, from memory where the control group's replica here is current.
func (res *Resolver) CurrentEpoch(ctx context.Context) (uint64, error) {
	here, err := res.Coord.CurrentMachine(ctx, object.Control)
	if err != nil {
		return 0, err
	}
	if here != nil {
		if epoch, ok := here.Epoch(); ok {
			return epoch, nil
		}
	}
	return res.ReadEpoch(ctx)
}

// Subdir is the directory under a name, or 0.
func (res *Resolver) Subdir(ctx context.Context, dir object.InodeID, name string) (object.InodeID, error) {
	if res.isHidden(name) {
		return 0, nil
	}
	here, err := res.Coord.CurrentMachine(ctx, dir.Partition())
	if err != nil {
		return 0, err
	}
	if here != nil {
		if sub, ok := here.Dir(dir, name); ok {
			return sub, nil
		}
	}
	sub, err := res.Entry(ctx, dir, name, true, nil)
	switch {
	case object.IsKind(err, object.KindStale):
		return 0, nil // it vanished meanwhile; what it held did too
	case err != nil || sub == nil:
		return 0, err
	}
	return sub.Inode, nil
}

// Entry finds a name as a directory or as something else. An entry that is
// being moved is waited for: nobody resolves through it. look, which may be nil,
// gets it while the view that showed it stands; the last call counts.
func (res *Resolver) Entry(ctx context.Context, dir object.InodeID, name string, isDir bool, look func(v *namespace.View, e *namespace.Entry) error) (e *namespace.Entry, err error) {
	for attempt := 0; ; attempt++ {
		err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
			e, err = v.LookupOne(dir, name, isDir)
			if err != nil || e == nil || e.Tx != nil || look == nil {
				return err
			}
			return look(v, e)
		})
		if err != nil || e == nil || e.Tx == nil {
			return e, err
		}
		if err := res.Coord.AwaitTx(ctx, *e.Tx, dir.Partition(), attempt, nil); err != nil {
			return nil, err
		}
	}
}

// Entries finds a name as a file and as a directory, waiting out what is being moved.
func (res *Resolver) Entries(ctx context.Context, dir object.InodeID, name string) (file, sub *namespace.Entry, err error) {
	if res.isHidden(name) {
		return nil, nil, nil
	}
	for attempt := 0; ; attempt++ {
		err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
			file, sub, err = v.Lookup(dir, name)
			return err
		})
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

// EntriesUnder is entry in a directory that a path led to under an epoch, and
// errAgain when it vanished meanwhile: the path is to be walked anew. With epoch 0
// the directory was named by its number, and KindStale says that it is gone.
func (res *Resolver) EntriesUnder(ctx context.Context, epoch uint64, dir object.InodeID, name string) (file, sub *namespace.Entry, err error) {
	file, sub, err = res.Entries(ctx, dir, name)
	if epoch != 0 && object.IsKind(err, object.KindStale) {
		return nil, nil, coord.Again(err)
	}
	return file, sub, err
}

// WithVersions returns a resolver that also sees the hidden directory of noncurrent versions.
func (res *Resolver) WithVersions() *Resolver {
	return &Resolver{Deps: res.Deps, caches: res.caches, seesVersions: true}
}

// isHidden reports whether a name is one that clients must not reach.
func (res *Resolver) isHidden(name string) bool {
	return strings.HasPrefix(name, "\x00") && !res.seesVersions
}

// ReadEpoch is the rename epoch that a path resolved from now on stands under.
func (res *Resolver) ReadEpoch(ctx context.Context) (epoch uint64, err error) {
	err = res.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		epoch, err = v.Epoch()
		return err
	})
	return epoch, err
}

// A bucket that keeps versions gives what a key leads to a second name before the key leads elsewhere: a hard link under
// VersionsDir of the bucket's root directory, at the key's own path. See ../DESIGN.md, "Versions".

// VersionsDir holds them. No key and no name of a client has a NUL in it, so nobody else gets there.
const VersionsDir = "\x00versions"

// InodeAt is what a place's name leads to, for who is about to replace it: nil where it is free. A name whose inode is gone is told as lost.
func (res *Resolver) InodeAt(ctx context.Context, p *Location) (now *object.Inode, lost bool, err error) {
	for was := object.InodeID(0); ; {
		file, _, err := res.EntriesUnder(ctx, p.Epoch, p.Dir, p.Name)
		if err != nil || file == nil {
			return nil, false, err
		}
		now, err := res.Coord.GetAttr(ctx, file.Inode)
		switch {
		case err != nil && !object.IsKind(err, object.KindStale):
			return nil, false, err
		case err == nil && now.Nlink > 0:
			return now, false, nil
		case was == file.Inode:
			return nil, true, nil // the name led there after it was found gone
		}
		was = file.Inode
	}
}
