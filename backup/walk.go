package backup

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file lists a bucket directory by directory. That shows no versions, so it is only for a bucket
// whose policy or damage rules out the history.

// addTree queues all names of the bucket.
func (r *run) addTree(ctx context.Context) error {
	if err := r.add(ctx, &job{id: r.root, kind: object.TypeDirectory}); err != nil {
		return err
	}
	first := r.page(ctx, r.root, "", "")
	if first.err != nil { // or an empty backup would become the newest
		return first.err
	}
	return r.walk(ctx, r.root, "", first)
}

// dirPage is how many entries of a directory are in memory at a time, for each level.
const dirPage = 1000

// page is the result of listing a part of a directory.
type page struct {
	list []object.DirEntry
	next string
	err  error
}

func (r *run) page(ctx context.Context, dir object.InodeID, path, cursor string) (p page) {
	p.list, p.next, p.err = r.source.entries(ctx, place{id: dir, key: path}, cursor)
	return p
}

// walk adds what is in a directory, in the order of keys, from its first page on. KindStale or KindNotFound: it is gone,
// and nothing was added. If the listing fails, a second line for the directory says so, after those of its entries.
func (r *run) walk(ctx context.Context, dir object.InodeID, path string, p page) error {
	for p.err == nil {
		for _, e := range p.list {
			if err := r.name(ctx, dir, e, path+e.Name); err != nil {
				return err
			}
		}
		if p.next == "" {
			return nil
		}
		if p = r.page(ctx, dir, path, p.next); gone(p.err) {
			return r.addVanished(ctx, path)
		}
	}
	if gone(p.err) || r.endsRun(ctx, p.err) {
		return p.err
	}
	return r.add(ctx, &job{entry: Entry{Path: api.Name(path), Missing: "not all of it can be listed: " + p.err.Error()}})
}

// addVanished has the report name a path that was listed, and is gone.
func (r *run) addVanished(ctx context.Context, path string) error {
	return r.add(ctx, &job{entry: Entry{Path: api.Name(path)}, gone: true})
}

const inodeMissing = "its inode is missing: run 'bucketdb cluster check' for details"

func (r *run) name(ctx context.Context, dir object.InodeID, e object.DirEntry, path string) error {
	isDir := e.Type == object.TypeDirectory
	if isDir {
		path += "/"
	}
	damaged := Entry{Path: api.Name(path), Missing: inodeMissing}
	if e.Attr == nil && r.head.Source != nil {
		return r.add(ctx, &job{entry: damaged})
	}
	if e.Attr == nil { // it was removed just now, unless it is damaged
		n, err := r.client.Attributes(ctx, r.bucket, path)
		switch {
		case gone(err):
			return r.addVanished(ctx, path)
		case err != nil || n.ID == e.Inode:
			return r.add(ctx, &job{entry: damaged})
		}
		e.Inode, e.Attr, e.Type = n.ID, n, n.Type // it was replaced
	}
	var first page
	if isDir {
		first = r.page(ctx, e.Inode, path, "")
	}
	if object.IsKind(first.err, object.KindPermission) || object.IsKind(first.err, object.KindCorrupt) {
		return r.add(ctx, &job{entry: Entry{Path: api.Name(path), Missing: "it cannot be listed: " + first.err.Error()}})
	}
	j := &job{dir: dir, name: e.Name, id: e.Inode, kind: e.Attr.Type, entry: Entry{Path: api.Name(path)}}
	if j.old = r.savedAt(j.entry.Path).find(r.dir, e.Attr); !isDir && e.Attr.Nlink > 1 {
		r.noteLink(j)
	}
	if j.entry.Link == "" && j.old != nil && unchanged(j.old.Node.Inode, e.Attr) {
		j.entry.Node, j.entry.Pieces, j.complete = j.old.Node, j.old.Pieces, true
	}
	if err := r.add(ctx, j); err != nil || !isDir {
		return err
	}
	for id := e.Inode; ; {
		err := r.walk(ctx, id, path, first)
		if !gone(err) {
			return err
		}
		if !usual(e.Name) {
			return r.addVanished(ctx, path)
		}
		n, err := r.client.Lookup(ctx, dir, e.Name) // another one may have taken its place
		if gone(err) || err == nil && (n.ID == id || !n.IsDir()) {
			return r.addVanished(ctx, path)
		}
		if err != nil {
			return err
		}
		id, first = n.ID, r.page(ctx, n.ID, path, "")
	}
}
