package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A listing is fetched in the order of its names, so a program that makes a later name for each entry
// would never reach the end. A listing therefore omits the names that this client adds after its first
// page. POSIX leaves open whether they appear.
//
// The journal has those names too. A successor fetches the current page again, even if that is the last.
// So with a journal, a listing is unfinished until the program has read its end.

// maxAdditions bounds the names that one listing omits. Each takes about 16 bytes, and 11 in the journal.
const maxAdditions = 1 << 20

// hashesPerRecord fills a cell of 256 bytes. Each addition rewrites one record.
const hashesPerRecord = 23

// addedNames are the names that one listing omits.
type addedNames struct {
	hashes  map[uint64]struct{} // nil until the listing begins
	records []journal.Record
	last    []uint64 // the hashes in the last record, unless that is full or inherited
}

// hashName is the same in every worker, and no user can find a name that would hide another.
func hashName(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.LittleEndian.Uint64(sum[:])
}

// additions has the names that were added to directories during their listings. It is safe for
// concurrent use, and its lock is taken last.
type additions struct {
	journal *journal.Journal

	mu         sync.Mutex // guards unfinished and Dir.added
	unfinished map[object.InodeID][]*Dir
}

func newAdditions(j *journal.Journal) *additions {
	return &additions{journal: j, unfinished: map[object.InodeID][]*Dir{}}
}

// begin starts recording for a listing.
func (a *additions) begin(d *Dir) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.added.hashes == nil {
		d.added.hashes, a.unfinished[d.ino] = map[uint64]struct{}{}, append(a.unfinished[d.ino], d)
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
		for i := range d.added.records {
			a.journal.Remove(&d.added.records[i])
		}
		d.added = addedNames{}
	}
}

// inherit restores a predecessor's record of a listing that has begun.
func (a *additions) inherit(d *Dir, record journal.Record, hashes []uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	d.added.records = append(d.added.records, record)
	for _, hash := range hashes {
		d.added.hashes[hash] = struct{}{}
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
		added, hash := &d.added, hashName(at.Name)
		if _, known := added.hashes[hash]; known || len(added.hashes) >= maxAdditions {
			continue
		}
		if len(added.last) == 0 {
			added.records = append(added.records, 0)
		}
		added.hashes[hash], added.last = struct{}{}, append(added.last, hash)
		a.journal.Put(&added.records[len(added.records)-1], &journal.Omitted{Listing: d.ID, Hashes: added.last})
		if len(added.last) == hashesPerRecord {
			added.last = added.last[:0]
		}
	}
}

// omit returns a page of a listing without the added names.
func (a *additions) omit(d *Dir, page []dirEntry) []dirEntry {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(d.added.hashes) == 0 {
		return page
	}
	return slices.DeleteFunc(slices.Clone(page), func(e dirEntry) bool {
		_, added := d.added.hashes[hashName(e.Name)]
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
