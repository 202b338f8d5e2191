package notify

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxLinks bounds the indexed names of one inode.
const maxLinks = 8

// index has names in the directories that the kernel has. A name is only a hint: each call verifies
// the one that it uses.
type index struct {
	dirs   map[object.InodeID]map[string]dentry
	links  map[object.InodeID][]object.Spot
	listed map[object.InodeID]bool
	// partial has the directories of which it lacks names, for want of room or after an error.
	partial map[object.InodeID]bool
	size    int
	limit   int
}

type dentry struct {
	ino   object.InodeID
	isDir bool
	// reported is the inode's last change that the report of its new name has covered.
	reported uint64
}

func newIndex(limit int) index {
	return index{dirs: map[object.InodeID]map[string]dentry{}, links: map[object.InodeID][]object.Spot{}, listed: map[object.InodeID]bool{},
		partial: map[object.InodeID]bool{}, limit: limit}
}

func (x *index) get(at object.Spot) dentry { return x.dirs[at.Dir][at.Name] }

// put sets a name. If the index is full, it drops an arbitrary other one.
func (x *index) put(at object.Spot, d dentry) {
	x.remove(at)
	if links := x.links[d.ino]; len(links) >= maxLinks {
		x.remove(links[0])
	}
	if x.size >= x.limit {
		for _, links := range x.links {
			x.partial[links[0].Dir] = true
			x.remove(links[0])
			break
		}
	}
	if x.dirs[at.Dir] == nil {
		x.dirs[at.Dir] = map[string]dentry{}
	}
	x.dirs[at.Dir][at.Name], x.links[d.ino] = d, append(x.links[d.ino], at)
	x.size++
}

func (x *index) remove(at object.Spot) {
	d := x.get(at)
	if d.ino == 0 {
		return
	}
	if delete(x.dirs[at.Dir], at.Name); len(x.dirs[at.Dir]) == 0 {
		delete(x.dirs, at.Dir)
	}
	if x.links[d.ino] = slices.DeleteFunc(x.links[d.ino], func(l object.Spot) bool { return l == at }); len(x.links[d.ino]) == 0 {
		delete(x.links, d.ino)
	}
	x.size--
}

func (x *index) dropDir(dir object.InodeID) {
	for name := range x.dirs[dir] {
		x.remove(object.Spot{Dir: dir, Name: name})
	}
	delete(x.listed, dir)
	delete(x.partial, dir)
}
