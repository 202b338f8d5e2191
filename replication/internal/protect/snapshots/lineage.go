package snapshots

import (
	"context"
	"iter"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads the noncurrent versions of a key, in a snapshot or in the bucket as it is.

const versionsPrefix = paths.VersionsDir + "/"

// VersionKey returns the hidden key of a noncurrent version.
func VersionKey(key, suffix string) string { return versionsPrefix + key + "\x00" + suffix }

// SplitVersionKey is the inverse of VersionKey.
func SplitVersionKey(hidden string) (key, suffix string, ok bool) {
	if hidden, ok = strings.CutPrefix(hidden, versionsPrefix); ok {
		key, suffix, ok = strings.Cut(hidden, "\x00")
	}
	return key, suffix, ok
}

// keyReader reads a state by key. It remembers some directories, so one goroutine at a time may use it.
type keyReader struct {
	state state
	root  object.InodeID
	dirs  map[string]resolvedDir // the ID is 0 for a missing one
}

// maxKnownDirs bounds the directories that a keyReader remembers.
const maxKnownDirs = 1024

func (r *keyReader) dir(ctx context.Context, key string) (resolvedDir, error) {
	if key == "" {
		return resolvedDir{id: r.root}, nil
	}
	if dir, ok := r.dirs[key]; ok {
		return dir, nil
	}
	n, dir, err := r.find(ctx, key)
	if err != nil {
		return resolvedDir{}, err
	}
	if dir.id = 0; n != nil {
		dir = resolvedDir{n.ID, max(dir.moved, n.Moved)}
	}
	if r.dirs == nil || len(r.dirs) >= maxKnownDirs {
		r.dirs = map[string]resolvedDir{}
	}
	r.dirs[key] = dir
	return dir, nil
}

// find returns the inode under a key other than "", or nil, and the directory that has its name.
func (r *keyReader) find(ctx context.Context, key string) (*object.Inode, resolvedDir, error) {
	parent, stored := splitKey(key)
	dir, err := r.dir(ctx, parent)
	if dir.id == 0 {
		return nil, dir, err
	}
	e, err := entryIn(ctx, r.state, dir.id, stored)
	return attrOf(e), dir, err
}

// Version is a stored noncurrent version or delete marker.
type Version struct {
	versions.Noncurrent
	versions.Shown
	Attr *object.Inode // nil if its name dangles
}

// stored yields what is stored of a key's noncurrent versions, newest first from a suffix on. It sets no Shown.
func (r *keyReader) stored(ctx context.Context, key, from string) iter.Seq2[Version, error] {
	return func(yield func(Version, error) bool) {
		parent, prefix := splitKey(VersionKey(key, ""))
		dir, err := r.dir(ctx, parent)
		// Most keys have few versions, and what follows them is read for nothing.
		for limit, next := 4, prefix+from; dir.id != 0 && err == nil; limit = min(4*limit, walkPage()) {
			var page []object.DirEntry
			page, err = r.state.list(ctx, dir.id, next, limit)
			for _, e := range page {
				suffix, ofKey := strings.CutPrefix(e.Name, prefix)
				born, kind, ok := versions.ParseName(suffix)
				k := versions.Noncurrent{Name: suffix, Inode: e.Inode, Btime: born, Kind: kind}
				if !ofKey || ok && !yield(Version{Noncurrent: k, Attr: e.Attr}, nil) {
					return
				}
				next = e.Name + "\x00"
			}
			if len(page) < limit {
				break
			}
		}
		if err != nil {
			yield(Version{}, err)
		}
	}
}

// shown yields the noncurrent versions that clients see of a key whose file is current, or nil. With after,
// it continues behind the version that has this suffix.
func (r *keyReader) shown(ctx context.Context, v *control.Versioning, key string, current *object.Inode, after string) iter.Seq2[Version, error] {
	return func(yield func(Version, error) bool) {
		if v == nil {
			return
		}
		lineage := versions.NewLineage(v, current)
		lineage.Begun = lineage.Begun || after != ""
		for k, err := range r.stored(ctx, key, after) {
			switch {
			case err != nil:
			case k.Attr != nil:
				k.Shown = lineage.Next(&k.Noncurrent, k.Attr)
			case r.state.snapshotID() != 0: // in the bucket as it is, it may have been deleted just now
				k.ID = versions.ID(k.Name)
			}
			if (err != nil || k.ID != "" && k.Name != after) && !yield(k, err) {
				return
			}
		}
	}
}

func (t *Tree) keys() *keyReader { return &keyReader{state: t, root: t.info.Root} }

// FindNoncurrent returns the noncurrent version of a key with an ID, or nil, and its inode. The ID "" is the
// newest.
func (t *Tree) FindNoncurrent(ctx context.Context, key, id string) (*versions.Noncurrent, *object.Inode, error) {
	isNull, from := id == versions.NullVersion, versions.Unalias(id)
	if isNull {
		from = ""
	}
	for k, err := range t.keys().stored(ctx, key, from) {
		switch {
		case err != nil:
			return nil, nil, err
		case id == "" || isNull && k.IsNull() || k.Name == from:
			return &k.Noncurrent, k.Attr, nil
		case !isNull:
			return nil, nil, nil
		}
	}
	return nil, nil, nil
}

// AtVersion returns a Tree that reads the version with an ID of each key that it is given. A marker is
// KindNotSupported. The ID "" is the current version.
func (t *Tree) AtVersion(id string) *Tree {
	return &Tree{svc: t.svc, info: t.info, version: id}
}

// findVersion completes the lookup of a key's current file, which has returned n or failed.
func (t *Tree) findVersion(ctx context.Context, key string, n *object.Inode, failed error) (*object.Inode, error) {
	if t.version == "" || types.IgnoreNotFound(failed) != nil {
		return n, failed
	}
	if failed == nil {
		if id := t.svc.Objects.Versions.VersionID(t.info.Root, n); id == t.version || id == "" && t.version == versions.NullVersion {
			return n, nil
		}
	}
	switch k, attr, err := t.FindNoncurrent(ctx, key, t.version); {
	case err != nil:
		return nil, err
	case k == nil:
		return nil, types.ErrNoVersion()
	case k.IsMarker():
		return nil, versions.ErrMarker()
	case attr == nil:
		return nil, errDangling(k.Inode)
	default:
		return attr, nil
	}
}
