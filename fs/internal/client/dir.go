package client

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenDir opens a listing without fetching it.
func (c *Client) OpenDir(ino object.InodeID) *Dir { return c.OpenSyntheticDir(ino, 0, nil) }

// OpenSyntheticDir opens a listing of package history. ino and parent are what "." and ".." show.
func (c *Client) OpenSyntheticDir(ino, parent object.InodeID, fetch PageFunc) *Dir {
	d := &Dir{ID: c.opts.Journal.NewID(), ino: ino, parent: parent, fetch: fetch}
	d.callsSeen.Store(c.Pipeline.Losses.Count())
	c.dirs.saveCallsSeen(d)
	c.dirs.rewind(d)
	return d
}

// ReleaseDir closes a listing.
func (c *Client) ReleaseDir(d *Dir) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c.dirs.rewind(d)
	c.opts.Journal.Remove(&d.record)
}

// Listed is an entry of a listing.
type Listed struct {
	*object.DirEntry
	Next uint64 // the position after it
	page *dirPage
}

// Listing says what ReadDir lists.
type Listing struct {
	From    uint64 // 0, or a Listed.Next of any open of the directory
	Attrs   bool   // the frontend wants attributes, so that find and ls -l need no lookup per file
	NoAtime bool
}

// ReadDir calls add for the next entries, "." and ".." first, until that returns false. It may stop
// sooner, but adds no entry only at the end.
//
// The first page always has attributes. Later pages have them only after a lookup in the directory,
// so that listing a large one for its names stays cheap. To provoke that lookup, the first entry of
// a directory with several pages has none.
func (c *Client) ReadDir(caller context.Context, d *Dir, l Listing, add func(Listed) bool) error {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	d.mu.Lock()
	defer d.mu.Unlock()
	if l.From == 0 {
		c.dirs.rewind(d) // rewinddir sees the current entries
		if n := c.Inodes.LastAttr(d.ino); n != nil && d.fetch == nil && !l.NoAtime && !c.opts.NoDirAtime {
			c.atimes.noteRead(n)
		}
	}
	addDot := func(name string, ino object.InodeID, pos uint64) bool {
		return add(Listed{DirEntry: &object.DirEntry{Dentry: object.Dentry{Name: name, Inode: ino, Type: object.TypeDirectory}}, Next: pos})
	}
	if l.From < posDot && !addDot(".", d.ino, posDot) || l.From < posDotDot && !addDot("..", c.parentOf(ctx, d), posDotDot) {
		return nil
	}
	rest, err := c.dirs.after(ctx, d, max(l.From, posDotDot), l.Attrs)
	for i := range rest {
		if !add(Listed{&rest[i].DirEntry, rest[i].pos, d.page}) {
			break
		}
	}
	return err
}

// Reference is Lookup for an entry that ReadDir is adding, if that needs no request. Listings omit
// extended attributes, including ACLs, so entries that have any are left to a lookup.
func (c *Client) Reference(d *Dir, l Listed) (_ Entry, ok bool) {
	at := object.Spot{Dir: d.ino, Name: l.Name}
	if l.Attr == nil || !l.Plain || l.Name == l.page.probe || !c.Cache.Fresh(at, l.Attr, l.page.stamp) {
		return Entry{}, false
	}
	return c.reference(at, l.Attr, l.page.stamp, false), true
}

// parentOf returns the inode of "..". The root is its own parent, as on other filesystems. So is a
// directory that cannot be fetched; its listing reports the error.
func (c *Client) parentOf(ctx context.Context, d *Dir) object.InodeID {
	if d.fetch != nil || d.ino == c.Root.ID {
		return cmp.Or(d.parent, d.ino)
	}
	parent, renames := c.Inodes.Parent(d.ino)
	if parent == 0 {
		if n, err := c.Pipeline.GetAttr(ctx, d.ino); err == nil {
			parent = n.Parent
			c.Inodes.SetParent(d.ino, parent, renames)
		}
	}
	return cmp.Or(parent, d.ino)
}
