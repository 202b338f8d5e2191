package paths

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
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
	limit = min(limit, simhook.Size(simhook.DirectoryPage, limit))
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
	if plus && !res.ignoresFragments {
		err = res.sumEntries(ctx, entries)
	}
	return entries, next, err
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

// Includes reports whether a stored name is in the selection, whatever its Limit.
func (n Names) Includes(stored string) bool { return stored >= n.From && !n.endsBefore(stored) }

// DirPage is some entries of a directory, and their stored names.
type DirPage struct {
	// Dir is from the same view as the names that it has itself. So is each of the Fragments, if it is
	// split.
	Dir       *object.Inode
	Fragments []*object.Inode
	Entries   []object.DirEntry
	Stored    []string

	moving   *namespace.Entry // an entry with an intent, which makes the page useless
	movingIn object.InodeID
}

// ReadEntries is ReadNames for a caller that needs no fragments.
func (res *Resolver) ReadEntries(
	ctx context.Context, frozen FrozenViews, dir object.InodeID, names Names, plus, shadow bool,
) (at *object.Inode, entries []object.DirEntry, stored []string, err error) {
	page, err := res.ReadNames(ctx, frozen, dir, names, plus, shadow)
	return page.Dir, page.Entries, page.Stored, err
}

// ReadNames returns the entries with the selected names. It uses frozen views where there are any.
// With plus, it fetches attributes from other partitions; an entry whose inode was deleted has none.
func (res *Resolver) ReadNames(
	ctx context.Context, frozen FrozenViews, dir object.InodeID, names Names, plus, shadow bool,
) (page DirPage, err error) {
	claims := claimCheck{coord: res.Coord, dir: dir, recalled: res.ignoresClaims}
	for attempt, reread := 0, 0; ; attempt++ {
		page, err = res.readDirOnce(ctx, frozen, &claims, names, plus, shadow)
		// A frozen view never shows the outcome of what the read has to wait for.
		isFrozen := frozen[dir.Partition()] != nil || len(frozen) > 0 && page.Dir != nil && page.Dir.Split != nil
		switch {
		case errors.Is(err, errFragmentLags) && !isFrozen && attempt < maxLags:
			if err = background.Backoff(ctx, attempt); err == nil && attempt%lagsPerRepair == lagsPerRepair-1 {
				err = res.Coord.RepairFragments(ctx, dir)
			}
		case err != nil:
			return page, err
		case claims.found:
			err = claims.recall(ctx)
		case page.moving != nil: // wait for the rename, so that the file appears under exactly one name
			err = res.awaitIntent(ctx, page.movingIn, page.moving, attempt)
		case !plus:
			return page, nil
		default:
			complete, err := res.fillAttrs(ctx, res.listed(&claims), page.Entries)
			if err != nil {
				return page, err
			}
			recalled, err := res.Coord.EndClaims(ctx, &claims.inodes)
			if err != nil || !recalled && (complete || reread >= maxRereads || isFrozen) {
				return page, err
			}
			if !recalled {
				reread++ // an inode was deleted, so its name may refer to another by now
			}
		}
		if err == nil && isFrozen {
			err = txn.Again(object.Errorf(object.KindConflict, "a name was being changed"))
		}
		if err != nil {
			return page, err
		}
	}
}

// maxLags bounds the rereads of a split directory whose fragments do not fit together. Every
// lagsPerRepair rereads, it is examined for damage.
const maxLags, lagsPerRepair = 100, 4

// maxRereads bounds the rereads of a directory for a missing inode, as the name may be dangling.
const maxRereads = 5

func (res *Resolver) readDirOnce(
	ctx context.Context, frozen FrozenViews, claims *claimCheck, names Names, plus, shadow bool,
) (page DirPage, err error) {
	dir := claims.dir
	if names.From <= VersionsDir+"/" && !res.seesVersions {
		names.From = VersionsDir + "/\x00" // skip the hidden directory
	}
	read := func(v *namespace.View) (err error) {
		switch page.Dir, err = v.Inode(dir); {
		case err != nil:
			return err
		case !page.Dir.IsDir() || page.Dir.Fragment != nil:
			return object.Errorf(object.KindNotDirectory, "it is not a directory")
		}
		if err := claims.look(ctx, v); err != nil || claims.found {
			return err
		}
		if page.Dir.Split != nil {
			return res.readSplit(ctx, frozen, res.listed(claims), v, &page, names, plus, shadow)
		}
		err = v.ReadDir(dir, names.From, false, shadow, func(s string, e object.DirEntry, tx *namespace.TxRef) bool {
			if names.endsBefore(s) {
				return false
			}
			if page.Entries, page.Stored = append(page.Entries, e), append(page.Stored, s); tx != nil {
				page.moving, page.movingIn = &namespace.Entry{Dentry: e.Dentry, Tx: tx}, dir
			}
			return len(page.Entries) < names.Limit && tx == nil
		})
		if err != nil || !plus || page.moving != nil {
			return err
		}
		return fillNoting(ctx, res.Coord, res.listed(claims), v, page.Entries)
	}
	if v := frozen[dir.Partition()]; v != nil {
		err = read(v)
	} else {
		err = res.Coord.InView(ctx, dir.Partition(), read)
	}
	return page, err
}
