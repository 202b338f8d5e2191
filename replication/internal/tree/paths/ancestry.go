package paths

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Who may use a number is decided by where it stands now, which Inode.Bucket does not tell: it lags behind renames, and
// follows hard links. What follows looks.

const (
	// maxSought is how many names of a directory are looked at for a file that was renamed in it.
	maxSought = types.MaxListLimit
)

func errNowhere() error {
	return object.Errorf(object.KindStale, "it is gone, or stands elsewhere by now")
}

// DirHomes are the root directories of the buckets that a directory stands in: one, or, while it or one above it is being moved from
// one bucket to another, both. That of the directory of all buckets is itself. KindStale: it is gone, no directory, or
// among the earlier versions, which no client knows by number.
func (res *Resolver) DirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error) {
	err = res.looking(ctx, func() error {
		roots, _, err = res.dirHomes(ctx, dir)
		return err
	})
	return roots, err
}

// FileHomes is DirHomes for what is no directory and has a name in one: the one it is said to have, or another.
// KindStale: it has none there.
func (res *Resolver) FileHomes(ctx context.Context, ino object.InodeID, at object.Spot) (roots []object.InodeID, err error) {
	err = res.looking(ctx, func() error {
		before, _, err := res.dirHomes(ctx, at.Dir)
		if err != nil {
			return err
		}
		if err := res.standsIn(ctx, ino, at); err != nil {
			return err
		}
		roots, _, err = res.dirHomes(ctx, at.Dir)
		if err == nil && !slices.Equal(roots, before) { // other directories may be renamed all the time
			err = errMovedMeanwhile()
		}
		return err
	})
	return roots, err
}

// looking is retry for who changes nothing: whoever is told that it was in vain may ask again.
func (res *Resolver) looking(ctx context.Context, op func() error) error {
	err := res.Coord.Retry(ctx, op)
	if object.IsKind(err, object.KindConflict) {
		err = object.Errorf(object.KindOverload, "%w", err)
	}
	return err
}

func errMovedMeanwhile() error {
	return coord.Again(object.Errorf(object.KindConflict, "a directory was renamed meanwhile"))
}

// standsIn is nil if a file has a name in a directory, or is the draft of one that has.
func (res *Resolver) standsIn(ctx context.Context, ino object.InodeID, at object.Spot) error {
	file, _, err := res.Entries(ctx, at.Dir, at.Name)
	if err != nil || file != nil && file.Inode == ino {
		return err
	}
	switch i, err := res.Coord.GetAttr(ctx, ino); {
	case err != nil:
		return err
	case i.DraftOf != 0:
		return res.standsIn(ctx, i.DraftOf, at)
	}
	for cursor, seen := "", 0; seen < maxSought; {
		entries, next, err := res.ReadPage(ctx, at.Dir, cursor, types.DefaultListLimit, false, false)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(entries, func(e object.DirEntry) bool { return e.Inode == ino && e.Type != object.TypeDirectory }) {
			return nil
		}
		if cursor, seen = next, seen+len(entries); next == "" {
			break
		}
	}
	return errNowhere()
}

// dirHomes is DirHomes, and the rename epoch under which that holds.
func (res *Resolver) dirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, epoch uint64, err error) {
	if epoch, err = res.CurrentEpoch(ctx); err != nil || dir == object.RootInode {
		return []object.InodeID{dir}, epoch, err
	}
	if root, ok := res.homes.get(epoch, dir); ok {
		return []object.InodeID{root}, epoch, nil
	}
	var rename namespace.DirRename
	err = res.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		if epoch, err = v.Epoch(); err == nil {
			rename, err = v.Rename()
		}
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	roots, moving, err := res.climb(ctx, dir, &rename)
	if err != nil {
		return nil, 0, err
	}
	// No directory goes elsewhere before the control group knows a newer epoch.
	if now, err := res.CurrentEpoch(ctx); err != nil || now != epoch {
		if err == nil {
			err = errMovedMeanwhile()
		}
		return nil, 0, err
	}
	if !moving {
		res.homes.set(epoch, dir, roots[0])
	}
	return roots, epoch, nil
}

// climb goes up to the buckets' roots. The parent of what a rename moves that has not ended may be the old one, or the new one; moving: that was met.
func (res *Resolver) climb(ctx context.Context, dir object.InodeID, rename *namespace.DirRename) (roots []object.InodeID, moving bool, err error) {
	way := []object.InodeID{dir} // without repetitions, so it ends
	for i := 0; i < len(way); i++ {
		at, err := res.Coord.GetAttr(ctx, way[i])
		if object.IsKind(err, object.KindStale) && i > 0 {
			continue // nothing is in a directory that is gone
		}
		switch {
		case err != nil:
			return nil, false, err
		case !at.IsDir() || at.Parent == 0:
			return nil, false, errNowhere()
		}
		up := []object.InodeID{at.Parent}
		if rename.Active && (at.ID == rename.Inode || at.ID == rename.Back) {
			up, moving = append(up, rename.Dir, rename.NewDir), true
		}
		for _, parent := range up {
			switch {
			case parent == object.RootInode && !slices.Contains(roots, at.ID):
				roots = append(roots, at.ID)
			case parent != object.RootInode && !slices.Contains(way, parent):
				way = append(way, parent)
			}
		}
		if len(way) > object.MaxPath {
			return nil, false, object.Errorf(object.KindCorrupt, "there are too many directories above inode %s: run the checker", dir)
		}
	}
	for _, root := range roots {
		hidden, err := res.WithVersions().Subdir(ctx, root, VersionsDir)
		if err != nil {
			return nil, false, err
		}
		if hidden != 0 && slices.Contains(way, hidden) {
			return nil, false, errNowhere()
		}
	}
	if len(roots) == 0 {
		return nil, false, errNowhere()
	}
	return roots, moving, nil
}

// BucketAt is the name of the bucket with a root directory. KindStale: there is none.
func (res *Resolver) BucketAt(ctx context.Context, root object.InodeID) (string, error) {
	name, err := res.DirName(ctx, object.RootInode, root)
	if errors.Is(err, coord.ErrAgain) { // buckets are never renamed
		err = errNowhere()
	}
	return name, err
}

// ChargedBucket is the bucket in which an inode, or what is made in it, counts; 0: in none, or it is gone.
func (res *Resolver) ChargedBucket(ctx context.Context, id object.InodeID) (object.InodeID, error) {
	if c, ok := res.charged.Get(id); ok && time.Since(c.read) <= chargedTTL {
		return c.root, nil
	}
	ino, err := res.Coord.GetAttr(ctx, id)
	if err != nil {
		return 0, types.IgnoreStale(err) // who changes it hears of that
	}
	res.charged.Add(id, chargedBucket{ino.Home(), time.Now()})
	return ino.Home(), nil
}
