package paths

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Access by inode ID is authorized against the bucket that contains the inode now. This file finds
// that from the tree, for inodes whose labels are not trusted.

const (
	// maxScanned bounds the search of a directory for a file that was renamed within it.
	maxScanned = types.MaxListLimit
)

func errDeletedOrMoved() error {
	return object.Errorf(object.KindStale, "the file was deleted or moved")
}

// DirBuckets returns the roots of the buckets that contain dir: one, or two while dir or an ancestor
// is moving between buckets. For the root directory it returns dir itself. It returns KindStale if
// dir was deleted, is not a directory, or holds noncurrent versions.
func (res *Resolver) DirBuckets(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error) {
	roots, _, err = res.DirBucketsInEpoch(ctx, dir)
	return roots, err
}

// DirBucketsInEpoch is DirBuckets, and also returns the rename epoch in which the result holds.
func (res *Resolver) DirBucketsInEpoch(ctx context.Context, dir object.InodeID) (roots []object.InodeID, epoch uint64, err error) {
	err = res.retryRead(ctx, func() error {
		roots, epoch, err = res.owningBuckets(ctx, dir)
		return err
	})
	return roots, epoch, err
}

// FileBuckets is DirBuckets for a file. It returns KindStale unless the file has a name in at.Dir,
// which need not be at.Name.
func (res *Resolver) FileBuckets(ctx context.Context, ino object.InodeID, at object.Spot) (roots []object.InodeID, err error) {
	err = res.retryRead(ctx, func() error {
		before, _, err := res.owningBuckets(ctx, at.Dir)
		if err != nil {
			return err
		}
		if err := res.checkLinked(ctx, ino, at); err != nil {
			return err
		}
		roots, _, err = res.owningBuckets(ctx, at.Dir)
		// Compare the roots, not the epoch: unrelated renames may be constant.
		if err == nil && !slices.Equal(roots, before) {
			err = errConcurrentRename()
		}
		return err
	})
	return roots, err
}

// retryRead retries a read-only op, and reports a lasting conflict as the retryable KindOverload.
func (res *Resolver) retryRead(ctx context.Context, op func() error) error {
	err := res.Coord.Retry(ctx, op)
	if object.IsKind(err, object.KindConflict) {
		err = object.Errorf(object.KindOverload, "%w", err)
	}
	return err
}

func errConcurrentRename() error {
	return txn.Again(object.Errorf(object.KindConflict, "a directory was renamed concurrently"))
}

// checkLinked returns nil if the file, or the file whose draft it is, has a name in at.Dir.
func (res *Resolver) checkLinked(ctx context.Context, ino object.InodeID, at object.Spot) error {
	file, _, err := res.Entries(txn.PassClaims(ctx), at.Dir, at.Name)
	if err != nil || file != nil && file.Inode == ino {
		return err
	}
	switch i, err := res.Coord.GetAttr(ctx, ino); {
	case err != nil:
		return err
	case i.DraftOf != 0:
		return res.checkLinked(ctx, i.DraftOf, at)
	}
	for cursor, seen := "", 0; seen < maxScanned; {
		entries, next, err := res.ReadPage(txn.PassClaims(ctx), at.Dir, cursor, types.DefaultListLimit, false, false)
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
	return errDeletedOrMoved()
}

// owningBuckets implements DirBuckets, and also returns the rename epoch in which the result holds.
func (res *Resolver) owningBuckets(ctx context.Context, dir object.InodeID) (roots []object.InodeID, epoch uint64, err error) {
	if epoch, err = res.CurrentEpoch(ctx); err != nil || dir == object.RootInode {
		return []object.InodeID{dir}, epoch, err
	}
	if root, ok := res.owners.get(epoch, dir); ok {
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
	// No directory leaves its bucket before the control group has raised the epoch.
	if now, err := res.CurrentEpoch(ctx); err != nil || now != epoch {
		if err == nil {
			err = errConcurrentRename()
		}
		return nil, 0, err
	}
	if !moving {
		res.owners.set(epoch, dir, roots[0])
	}
	return roots, epoch, nil
}

// climb follows parent pointers up to the bucket roots. A directory that an unfinished rename is
// moving may have either parent, so climb follows both and sets moving.
func (res *Resolver) climb(
	ctx context.Context, dir object.InodeID, rename *namespace.DirRename,
) (roots []object.InodeID, moving bool, err error) {
	ancestors := []object.InodeID{dir} // no duplicates, so the loop ends
	for i := 0; i < len(ancestors); i++ {
		var at *object.Inode
		if id := ancestors[i]; rename.Active && (id == rename.Inode || id == rename.Back) {
			at, err = res.Coord.GetAttr(ctx, id)
		} else {
			at, err = res.Coord.DirAtRest(ctx, id, nil)
		}
		if object.IsKind(err, object.KindStale) && i > 0 {
			continue // a deleted directory contains nothing
		}
		switch {
		case err != nil:
			return nil, false, err
		case !at.IsDir() || at.Parent == 0:
			return nil, false, errDeletedOrMoved()
		}
		up := []object.InodeID{at.Parent}
		if rename.Active && (at.ID == rename.Inode || at.ID == rename.Back) {
			up, moving = append(up, rename.Dir, rename.NewDir), true
		}
		for _, parent := range up {
			switch {
			case parent == object.RootInode && !slices.Contains(roots, at.ID):
				roots = append(roots, at.ID)
			case parent != object.RootInode && !slices.Contains(ancestors, parent):
				ancestors = append(ancestors, parent)
			}
		}
		if len(ancestors) > object.MaxPath {
			return nil, false, object.Errorf(object.KindCorrupt,
				"inode %s has too many ancestors: run \"bucketdb cluster check\"", dir)
		}
	}
	for _, root := range roots {
		hidden, err := res.WithVersions().Subdir(txn.PassClaims(ctx), root, VersionsDir)
		if err != nil {
			return nil, false, err
		}
		if hidden != 0 && slices.Contains(ancestors, hidden) {
			return nil, false, errDeletedOrMoved()
		}
	}
	if len(roots) == 0 {
		return nil, false, errDeletedOrMoved()
	}
	return roots, moving, nil
}

// BucketAt returns the name of the bucket with the given root, or KindStale.
func (res *Resolver) BucketAt(ctx context.Context, root object.InodeID) (string, error) {
	name, err := res.DirName(ctx, object.RootInode, root)
	if errors.Is(err, txn.ErrAgain) { // no directory is becoming a bucket
		err = errDeletedOrMoved()
	}
	return name, err
}

// ChargedBucket returns the bucket whose quota an inode and its new children count towards. It
// returns 0 if there is none or the inode was deleted.
func (res *Resolver) ChargedBucket(ctx context.Context, id object.InodeID) (object.InodeID, error) {
	roots, err := res.ChargedBuckets(ctx, id)
	return roots[0], err
}

// ChargedBuckets returns ChargedBucket, followed by the other buckets that have links of a file. The
// caller must not change the list.
func (res *Resolver) ChargedBuckets(ctx context.Context, id object.InodeID) ([]object.InodeID, error) {
	control := res.Coord.Partitions()[object.Control].Local()
	if c, ok := res.charged.Get(id); ok && !time.Now().After(c.expires) && c.holdsAt(control) {
		return c.roots, nil
	}
	// A move between buckets raises the epoch and marks them before any label changes. The local replica
	// will do for that, and needs no quorum.
	var epoch uint64
	var marks namespace.Marks
	cacheable := control != nil && txn.InLocalView(ctx, control, func(v *namespace.View) (err error) {
		if epoch, err = v.Epoch(); err == nil {
			marks, err = v.Marks()
		}
		return err
	}) == nil
	ino, err := res.Coord.GetAttr(ctx, id)
	if err != nil {
		return []object.InodeID{0}, types.IgnoreStale(err) // the mutation itself reports it
	}
	roots := ino.Labels()
	roots[0] = ino.ChargedBucket()
	if neverMoves(ino) {
		res.charged.Add(id, chargedBucket{roots: roots, expires: time.Now().Add(chargedTTL(ino))})
	} else if cacheable && !slices.ContainsFunc(roots, marks.IsMoving) {
		res.charged.Add(id, chargedBucket{roots, time.Now().Add(chargedTTL(ino)), epoch})
	}
	return roots, nil
}

// ForgetCharged drops the cached ChargedBuckets of an inode.
func (res *Resolver) ForgetCharged(id object.InodeID) { res.charged.Remove(id) }
