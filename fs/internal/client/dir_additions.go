package client

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A listing is fetched in the order of its names, so a program that makes a later name for each entry
// would never reach the end. A listing therefore omits the names that this client adds after its first
// page. POSIX leaves open whether they appear.

// maxAdditions bounds the names that one listing omits. Each takes about 16 bytes.
const maxAdditions = 1 << 20

// additions has the names that were added to directories during their listings. It is safe for
// concurrent use, and its lock is taken last.
type additions struct {
	seed maphash.Seed

	mu         sync.Mutex // guards unfinished and Dir.added
	unfinished map[object.InodeID][]*Dir
}

func newAdditions() *additions {
	return &additions{seed: maphash.MakeSeed(), unfinished: map[object.InodeID][]*Dir{}}
}

// begin starts recording for a listing that has more pages.
func (a *additions) begin(d *Dir) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.added == nil {
		d.added, a.unfinished[d.ino] = map[uint64]struct{}{}, append(a.unfinished[d.ino], d)
	}
}

// end stops recording. Unless the listing is rewound, it still omits the names so far.
func (a *additions) end(d *Dir, rewound bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if rest := slices.DeleteFunc(a.unfinished[d.ino], func(other *Dir) bool { return other == d }); len(rest) > 0 {
		a.unfinished[d.ino] = rest
	} else {
		delete(a.unfinished, d.ino)
	}
	if rewound {
		d.added = nil
	}
}

// isListed reports whether a directory has an unfinished listing.
func (a *additions) isListed(dir object.InodeID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.unfinished[dir]) > 0
}

// add records a name that was unused. The call that has made it must not have returned yet.
func (a *additions) add(at object.Spot) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, d := range a.unfinished[at.Dir] {
		if len(d.added) < maxAdditions {
			d.added[maphash.String(a.seed, at.Name)] = struct{}{}
		}
	}
}

// omit returns a page of a listing without the added names.
func (a *additions) omit(d *Dir, page []dirEntry) []dirEntry {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(d.added) == 0 {
		return page
	}
	return slices.DeleteFunc(slices.Clone(page), func(e dirEntry) bool {
		_, added := d.added[maphash.String(a.seed, e.Name)]
		return added
	})
}

// addsToListing reports whether a rename to a name would add it to an unfinished listing. A name that
// is replaced stays listed.
func (c *Client) addsToListing(ctx context.Context, to object.Spot) bool {
	if !c.dirs.additions.isListed(to.Dir) {
		return false
	}
	_, err := c.Pipeline.Lookup(ctx, to.Dir, to.Name)
	return cluster.IsMissing(err)
}
