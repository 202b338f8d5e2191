package paths

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ReadDir returns up to limit entries behind a cursor ("" starts) in name
// order, and the next cursor ("" at the end). A file beside a directory of its
// name is left out. Attr is set where plus is asked for.
func (res *Resolver) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	entries, next, err := res.ReadPage(ctx, dir, cursor, limit, plus, true)
	if plus {
		entries = slices.DeleteFunc(entries, func(e object.DirEntry) bool { return e.Attr == nil })
	}
	return entries, next, err
}

// AllEntries is ReadDir with plus, and with all that it leaves out: files beside directories of their names, and names whose
// inode is gone, without Attr.
func (res *Resolver) AllEntries(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	return res.ReadPage(ctx, dir, cursor, limit, true, false)
}

func (res *Resolver) ReadPage(ctx context.Context, dir object.InodeID, cursor string, limit int, plus, shadow bool) ([]object.DirEntry, string, error) {
	if limit <= 0 || limit > types.MaxListLimit {
		limit = types.DefaultListLimit
	}
	from := ""
	if cursor != "" {
		from = cursor + "\x00"
	}
	_, entries, stored, err := res.ReadEntries(ctx, nil, dir, from, limit+1, plus, shadow)
	if err != nil {
		return nil, "", err
	}
	next := ""
	if len(entries) > limit {
		entries, next = entries[:limit], stored[limit-1]
	}
	return entries, next, nil
}

// ReadEntries reads entries whose stored names are >= from, with those names, and the directory's own
// record of the same moment.
// Attributes that live elsewhere are fetched by partition; an entry whose
// inode went meanwhile has none. The names are read in a frozen view if there is one.
func (res *Resolver) ReadEntries(ctx context.Context, frozen FrozenViews, dir object.InodeID, from string, limit int, plus, shadow bool) (at *object.Inode, entries []object.DirEntry, stored []string, err error) {
	for attempt, reread := 0, 0; ; attempt++ {
		var moving *namespace.TxRef
		at, entries, stored, moving, err = res.readDirOnce(ctx, frozen, dir, from, limit, plus, shadow)
		if err == nil && moving != nil {
			// A rename that is under way, or was left half way, shows under one name.
			if err = res.Coord.AwaitTx(ctx, *moving, dir.Partition(), attempt, nil); err == nil && frozen[dir.Partition()] == nil {
				continue
			} else if err == nil {
				err = coord.Again(object.Errorf(object.KindConflict, "a name was being moved")) // in this view it always will be
			}
		}
		if err != nil || !plus {
			return at, entries, stored, err
		}
		whole, err := res.fillAttrs(ctx, entries)
		if err != nil || whole || reread >= maxRereads || frozen[dir.Partition()] != nil {
			return at, entries, stored, err
		}
		reread++ // an inode went before its partition was looked at: the name may lead to another by now
	}
}

// maxRereads bounds how often a directory is read again for an inode that is gone:
// it may be gone for good, and its name yet to be mended.
const maxRereads = 5

func (res *Resolver) readDirOnce(ctx context.Context, frozen FrozenViews, dir object.InodeID, from string, limit int, plus, shadow bool) (at *object.Inode, entries []object.DirEntry, stored []string, moving *namespace.TxRef, err error) {
	if from <= VersionsDir+"/" && !res.seesVersions {
		from = VersionsDir + "/\x00" // behind what no client sees
	}
	read := func(v *namespace.View) (err error) {
		if at, err = v.Inode(dir); err != nil {
			return err
		}
		if !at.IsDir() {
			return object.Errorf(object.KindNotDirectory, "it is not a directory")
		}
		return v.ReadDir(dir, from, plus, shadow, func(s string, e object.DirEntry, tx *namespace.TxRef) bool {
			entries, stored, moving = append(entries, e), append(stored, s), tx
			return len(entries) < limit && tx == nil
		})
	}
	if v := frozen[dir.Partition()]; v != nil {
		err = read(v)
	} else {
		err = res.Coord.InView(ctx, dir.Partition(), read)
	}
	return at, entries, stored, moving, err
}

// fillAttrs reads the inodes that live in other partitions; whole is false when one
// was not there any more.
func (res *Resolver) fillAttrs(ctx context.Context, entries []object.DirEntry) (whole bool, err error) {
	whole = true
	elsewhere := map[object.PartitionID][]int{}
	for i, e := range entries {
		if e.Attr == nil {
			elsewhere[e.Inode.Partition()] = append(elsewhere[e.Inode.Partition()], i)
		}
	}
	for part, list := range elsewhere {
		err := res.Coord.InView(ctx, part, func(v *namespace.View) error {
			for _, i := range list {
				ino, err := v.Inode(entries[i].Inode)
				if err != nil && !object.IsKind(err, object.KindStale) {
					return err
				}
				entries[i].Attr = ino
				whole = whole && ino != nil
			}
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	return whole, nil
}

// FrozenViews are open views, by partition, in which a listing reads all its directories.
type FrozenViews map[object.PartitionID]*namespace.View
