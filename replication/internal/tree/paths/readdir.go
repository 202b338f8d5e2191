package paths

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ReadDir returns up to limit entries after cursor ("" to start) in name order, and the next cursor
// ("" at the end). It omits a file shadowed by a directory of the same name. With plus, it sets
// Attr.
func (res *Resolver) ReadDir(
	ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool,
) ([]object.DirEntry, string, error) {
	entries, next, err := res.ReadPage(ctx, dir, cursor, limit, plus, true)
	if plus {
		entries = slices.DeleteFunc(entries, func(e object.DirEntry) bool { return e.Attr == nil })
	}
	return entries, next, err
}

// AllEntries is ReadDir with plus, but includes shadowed files, and dangling names without Attr.
func (res *Resolver) AllEntries(
	ctx context.Context, dir object.InodeID, cursor string, limit int,
) ([]object.DirEntry, string, error) {
	return res.ReadPage(ctx, dir, cursor, limit, true, false)
}

// ReadPage is ReadDir, but keeps entries without Attr, and omits shadowed files only if shadow is
// set.
func (res *Resolver) ReadPage(
	ctx context.Context, dir object.InodeID, cursor string, limit int, plus, shadow bool,
) ([]object.DirEntry, string, error) {
	if limit <= 0 || limit > types.MaxListLimit {
		limit = types.DefaultListLimit
	}
	from := ""
	if cursor != "" {
		from = cursor + "\x00"
	}
	_, entries, stored, err := res.ReadEntries(ctx, nil, dir, Names{From: from, Limit: limit + 1}, plus, shadow)
	if err != nil {
		return nil, "", err
	}
	next := ""
	if len(entries) > limit {
		entries, next = entries[:limit], stored[limit-1]
	}
	return entries, next, nil
}

// FrozenViews are open views, by partition, in which a listing reads all its directories.
type FrozenViews map[object.PartitionID]*namespace.View

// Names selects a directory's first Limit stored names that are >= From. The selection ends early
// after the names that begin with Through.
type Names struct {
	From, Through string
	Limit         int
}

func (n Names) endsBefore(stored string) bool {
	return stored > n.Through && !strings.HasPrefix(stored, n.Through)
}

// ReadEntries returns the entries with the selected names, their stored names, and the directory's
// inode from the same view. It uses a frozen view if there is one. With plus, it fetches attributes
// from other partitions; an entry whose inode was deleted has none.
func (res *Resolver) ReadEntries(
	ctx context.Context, frozen FrozenViews, dir object.InodeID, names Names, plus, shadow bool,
) (at *object.Inode, entries []object.DirEntry, stored []string, err error) {
	claims := claimCheck{coord: res.Coord, dir: dir, recalled: res.ignoresClaims}
	for attempt, reread := 0, 0; ; attempt++ {
		var moving *namespace.TxRef
		at, entries, stored, moving, err = res.readDirOnce(ctx, frozen, &claims, names, plus, shadow)
		if err == nil && claims.found {
			if err = claims.recall(ctx); err == nil && frozen[dir.Partition()] == nil {
				continue
			} else if err == nil {
				err = coord.Again(object.Errorf(object.KindConflict, "a mount was creating files"))
			}
		}
		if err == nil && moving != nil {
			// Wait for an unfinished rename, so that the file appears under exactly one name.
			if err = res.Coord.AwaitTx(ctx, *moving, dir.Partition(), attempt, nil); err == nil && frozen[dir.Partition()] == nil {
				continue
			} else if err == nil {
				// A frozen view never shows the outcome.
				err = coord.Again(object.Errorf(object.KindConflict, "a name was being moved"))
			}
		}
		if err != nil || !plus {
			return at, entries, stored, err
		}
		complete, err := res.fillAttrs(ctx, entries)
		if err != nil || complete || reread >= maxRereads || frozen[dir.Partition()] != nil {
			return at, entries, stored, err
		}
		reread++ // an inode was deleted, so its name may refer to another by now
	}
}

// maxRereads bounds the rereads of a directory for a missing inode, as the name may be dangling.
const maxRereads = 5

func (res *Resolver) readDirOnce(
	ctx context.Context, frozen FrozenViews, claims *claimCheck, names Names, plus, shadow bool,
) (at *object.Inode, entries []object.DirEntry, stored []string, moving *namespace.TxRef, err error) {
	dir, from := claims.dir, names.From
	if from <= VersionsDir+"/" && !res.seesVersions {
		from = VersionsDir + "/\x00" // skip the hidden directory
	}
	read := func(v *namespace.View) (err error) {
		if at, err = v.Inode(dir); err != nil {
			return err
		}
		if !at.IsDir() {
			return object.Errorf(object.KindNotDirectory, "it is not a directory")
		}
		if err := claims.look(ctx, v); err != nil || claims.found {
			return err
		}
		err = v.ReadDir(dir, from, false, shadow, func(s string, e object.DirEntry, tx *namespace.TxRef) bool {
			if names.endsBefore(s) {
				return false
			}
			entries, stored, moving = append(entries, e), append(stored, s), tx
			return len(entries) < names.Limit && tx == nil
		})
		if err != nil || !plus || moving != nil {
			return err
		}
		return v.FillAttrs(entries)
	}
	if v := frozen[dir.Partition()]; v != nil {
		err = read(v)
	} else {
		err = res.Coord.InView(ctx, dir.Partition(), read)
	}
	return at, entries, stored, moving, err
}

// fillAttrs reads the inodes that live in other partitions, and reports whether all still exist.
func (res *Resolver) fillAttrs(ctx context.Context, entries []object.DirEntry) (complete bool, err error) {
	missing := func(e object.DirEntry) bool { return e.Attr == nil }
	parts := map[object.PartitionID]bool{}
	for _, e := range entries {
		if missing(e) {
			parts[e.Inode.Partition()] = true
		}
	}
	for part := range parts {
		if err := res.Coord.InView(ctx, part, func(v *namespace.View) error { return v.FillAttrs(entries) }); err != nil {
			return false, err
		}
	}
	return !slices.ContainsFunc(entries, missing), nil
}
