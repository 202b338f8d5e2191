package paths

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Keys can create entries that no path can name: "", ".", "..", names over 255 bytes, and a file
// beside a directory of the same name. A mount sees each under an alias. Operations by (parent,
// name) resolve aliases, unless an entry has that exact name.

// MountEntries is ReadDir with an alias for each entry that no path can name.
func (res *Resolver) MountEntries(
	ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool,
) ([]object.DirEntry, string, error) {
	entries, next, err := res.AliasedEntries(ctx, dir, cursor, limit, plus)
	return slices.DeleteFunc(entries, func(e object.DirEntry) bool { return plus && e.Attr == nil }), next, err
}

// AliasedEntries is MountEntries, but keeps dangling names, without Attr.
func (res *Resolver) AliasedEntries(
	ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool,
) ([]object.DirEntry, string, error) {
	entries, next, err := res.ReadPage(ctx, dir, cursor, limit, plus, false)
	if err != nil {
		return nil, "", err
	}
	dirs := map[string]bool{}
	for _, e := range entries {
		if e.Type == object.TypeDirectory {
			dirs[e.Name] = true
		}
	}
	for i, e := range entries {
		isDir := e.Type == object.TypeDirectory
		shadowed := !isDir && dirs[e.Name]
		if !isDir && next != "" && next < e.Name+"/" { // the directory would be on a later page
			sub, err := res.Subdir(ctx, dir, e.Name)
			if err != nil {
				return nil, "", err
			}
			shadowed = sub != 0
		}
		if shadowed || CheckName(e.Name) != nil {
			entries[i].Name = escape.Alias(e.Name, isDir)
		}
	}
	return entries, next, nil
}

// ResolveAlias returns the entry that alias stands for, or nil.
func (res *Resolver) ResolveAlias(ctx context.Context, dir object.InodeID, alias string) (*namespace.Entry, error) {
	stem, partial, ok := escape.AliasStem(alias)
	if !ok {
		return nil, nil
	}
	if file, sub, err := res.Entries(ctx, dir, alias); err != nil || file != nil || sub != nil {
		return nil, err
	}
	name, err := stem, error(nil)
	if partial {
		if name, err = res.completeStem(ctx, dir, stem, alias); err != nil {
			return nil, err
		}
	}
	file, sub, err := res.Entries(ctx, dir, name)
	switch {
	case alias == escape.Alias(name, false):
		return file, err
	// The kernel allows a directory only one name.
	case alias == escape.Alias(name, true) && CheckName(name) != nil:
		return sub, err
	}
	return nil, err
}

// completeStem finds the name that begins with stem and has the given alias, or returns stem.
func (res *Resolver) completeStem(ctx context.Context, dir object.InodeID, stem, alias string) (string, error) {
	for from := stem; ; {
		_, entries, stored, err := res.ReadEntries(ctx, nil, dir, Names{From: from, Limit: types.DefaultListLimit}, false, false)
		for _, e := range entries {
			if !strings.HasPrefix(e.Name, stem) {
				return stem, nil
			}
			if escape.Alias(e.Name, e.Type == object.TypeDirectory) == alias {
				return e.Name, nil
			}
		}
		if err != nil || len(entries) < types.DefaultListLimit {
			return stem, err
		}
		from = stored[len(stored)-1] + "\x00"
	}
}

// RealName resolves an alias. It returns any other name unchanged.
func (res *Resolver) RealName(ctx context.Context, dir object.InodeID, name string) (string, error) {
	e, err := res.ResolveAlias(ctx, dir, name)
	if e != nil {
		name = e.Name
	}
	return name, err
}

// MountEntry is Entries for a name that may be an alias. It also returns the entry's real name.
func (res *Resolver) MountEntry(
	ctx context.Context, dir object.InodeID, name string,
) (own string, file, sub *namespace.Entry, err error) {
	e, err := res.ResolveAlias(ctx, dir, name)
	switch {
	case err != nil:
		return "", nil, nil, err
	case e == nil:
		file, sub, err = res.Entries(ctx, dir, name)
		return name, file, sub, err
	case e.Type == object.TypeDirectory:
		return e.Name, nil, e, nil
	}
	return e.Name, e, nil, nil
}
