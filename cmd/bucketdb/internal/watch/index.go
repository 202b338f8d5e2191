package watch

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// state is what the watcher compares of an inode.
type state struct {
	change     uint64 // the Raft index up to which its events are accounted for
	version    uint64 // of a file's content
	attributes uint64 // a hash
}

// stateOf leaves out what changes as a side effect: the link count, the access and change times,
// and a directory's modification time. n may be nil.
func stateOf(n *object.Inode) state {
	if n == nil {
		return state{}
	}
	h := fnv.New64a()
	fmt.Fprintf(h, "%o %d %d %q %q %q", n.Mode, n.UID, n.GID, n.ContentType, n.Meta, n.Xattrs)
	if n.IsDir() {
		return state{change: n.Change, attributes: h.Sum64()}
	}
	fmt.Fprint(h, n.Mtime)
	return state{n.Change, n.Version, h.Sum64()}
}

// dentry is a name in the index.
type dentry struct {
	parent   *dentry // nil for the root
	name     string  // ends in "/" for a directory, because a bucket can have both "a" and "a/"
	inode    object.InodeID
	children map[string]*dentry
	state    state
	leaving  bool // the name is gone, and a waiting event has the inode's new one
}

func (d *dentry) isDir() bool { return d.parent == nil || strings.HasSuffix(d.name, "/") }

func (d *dentry) key() string {
	if d.parent == nil {
		return ""
	}
	return d.parent.key() + d.name
}

// contains reports whether other is d or lies below it.
func (d *dentry) contains(other *dentry) bool {
	for other != nil && other != d {
		other = other.parent
	}
	return other == d
}

// index is a tree of names that can be searched by inode.
type index struct {
	root  *dentry
	links map[object.InodeID][]*dentry // a directory has one
	size  int                          // names, without the root
}

func newIndex(inode object.InodeID, s state) *index {
	root := &dentry{inode: inode, state: s}
	return &index{root: root, links: map[object.InodeID][]*dentry{inode: {root}}}
}

// dir returns a directory, or nil if the index lacks it.
func (x *index) dir(inode object.InodeID) *dentry {
	if links := x.links[inode]; len(links) > 0 && links[0].isDir() {
		return links[0]
	}
	return nil
}

// add inserts a name that is free.
func (x *index) add(parent *dentry, name string, inode object.InodeID, s state) *dentry {
	d := &dentry{inode: inode, state: s}
	d.moveTo(parent, name)
	x.links[inode] = append(x.links[inode], d)
	x.size++
	return d
}

// moveTo gives d a name that is free.
func (d *dentry) moveTo(parent *dentry, name string) {
	if d.parent != nil {
		delete(d.parent.children, d.name)
	}
	if parent.children == nil {
		parent.children = map[string]*dentry{}
	}
	d.parent, d.name, d.leaving, parent.children[name] = parent, name, false, d
}

// remove deletes a name and everything below it.
func (x *index) remove(d *dentry) {
	for _, child := range d.children {
		x.remove(child)
	}
	delete(d.parent.children, d.name)
	x.links[d.inode] = slices.DeleteFunc(x.links[d.inode], func(link *dentry) bool { return link == d })
	if len(x.links[d.inode]) == 0 {
		delete(x.links, d.inode)
	}
	x.size--
}
