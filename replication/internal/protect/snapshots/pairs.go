package snapshots

import (
	"bytes"
	"context"
	"iter"
	"maps"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file compares two trees, a directory at a time.

// dirPage is how many entries a walk holds of each directory.
const dirPage = 512

func walkPage() int { return simhook.Size(simhook.WalkPage, dirPage) }

// dirCursor reads a directory in order. Directory 0 is empty.
type dirCursor struct {
	read listing.DirReader
	dir  object.InodeID
	from string
	page []object.DirEntry
}

// peek returns the next entry, or nil at the end.
func (c *dirCursor) peek(ctx context.Context) (_ *object.DirEntry, err error) {
	if len(c.page) == 0 && c.dir != 0 {
		if c.page, err = c.read(ctx, c.dir, c.from, walkPage()); err != nil {
			return nil, err
		}
		if len(c.page) < walkPage() {
			c.dir = 0
		} else {
			c.from = listing.StoredName(c.page[walkPage()-1]) + "\x00"
		}
	}
	if len(c.page) == 0 {
		return nil, nil
	}
	return &c.page[0], nil
}

// pair is one stored name in two directories. One of the entries may be nil.
type pair struct {
	stored string
	a, b   *object.DirEntry
}

// either returns an entry that exists.
func (p pair) either() *object.DirEntry {
	if p.a != nil {
		return p.a
	}
	return p.b
}

func idOf(e *object.DirEntry) object.InodeID {
	if e == nil {
		return 0
	}
	return e.Inode
}

func attrOf(e *object.DirEntry) *object.Inode {
	if e == nil {
		return nil
	}
	return e.Attr
}

// pairs merges two directories by stored name. It ends after an error.
func pairs(ctx context.Context, a, b dirCursor) iter.Seq2[pair, error] {
	return func(yield func(pair, error) bool) {
		for {
			var p pair
			var err error
			if p.a, err = a.peek(ctx); err == nil {
				p.b, err = b.peek(ctx)
			}
			switch {
			case err != nil:
				yield(p, err)
				return
			case p.a == nil && p.b == nil:
				return
			case p.a == nil || p.b == nil:
			case listing.StoredName(*p.a) < listing.StoredName(*p.b):
				p.b = nil
			case listing.StoredName(*p.a) > listing.StoredName(*p.b):
				p.a = nil
			}
			if p.a != nil {
				a.page = a.page[1:]
			}
			if p.b != nil {
				b.page = b.page[1:]
			}
			if p.stored = listing.StoredName(*p.either()); !yield(p, nil) {
				return
			}
		}
	}
}

// sameAttributes reports whether two inodes agree in all that a restore sets, but for times.
func sameAttributes(a, b *object.Inode) bool {
	return a.Type == b.Type && a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID && a.Implicit == b.Implicit &&
		a.ContentType == b.ContentType && maps.Equal(a.Meta, b.Meta) && maps.EqualFunc(a.Xattrs, b.Xattrs, bytes.Equal)
}

// sameFile reports whether two files, which may be nil, have the same content and attributes. A
// restored file keeps its ETag, and every write changes it.
func sameFile(a, b *object.Inode) bool {
	return a != nil && b != nil && sameAttributes(a, b) && a.Mtime == b.Mtime && a.Size == b.Size && a.ETag() == b.ETag() &&
		bytes.Equal(a.SHA256, b.SHA256) && a.Target == b.Target && a.Rdev == b.Rdev
}
