package check

import (
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads the other nodes' lists of chunk files. See "Files" in DESIGN.md.

const (
	// maxPage is how many IDs one request lists.
	maxPage = 1 << 14
	// maxListed bounds the IDs in the pages of all nodes together, at 24 bytes each.
	maxListed = 1 << 18
	// maxUnlisted is how many chunks are probed singly before a failed request is repeated.
	maxUnlisted = 64
)

// listing is a cursor in one node's sorted list of an owner's chunk files.
type listing struct {
	node  string
	page  []object.ChunkID // the memory of ids
	ids   []object.ChunkID // fetched, and not yet passed
	after object.ChunkID   // where the next page begins
	// partial means that the request for the page has failed, so it may lack some IDs.
	partial bool
	matched object.ChunkID // the last ID that was asked for and found
	ended   bool           // there is no next page
	// unlisted counts the chunks to be probed singly after a request has failed, before the next.
	unlisted int
}

// lastChunkOf returns the highest ID that an owner's chunk can have.
func lastChunkOf(owner object.PartitionID) object.ChunkID {
	id := object.ChunkID{Owner: owner, Ordinal: math.MaxUint32}
	for i := range id.Upload {
		id.Upload[i] = math.MaxUint8
	}
	return id
}

// chunkBefore returns the ID that precedes id.
func chunkBefore(id object.ChunkID) object.ChunkID {
	if id.Ordinal--; id.Ordinal != math.MaxUint32 {
		return id
	}
	for i := len(id.Upload) - 1; i >= 0; i-- {
		if id.Upload[i]--; id.Upload[i] != math.MaxUint8 {
			return id
		}
	}
	id.Owner--
	return id
}

// hasFile reports whether a node lists a chunk now.
func (c *checker) hasFile(ctx context.Context, node string, id object.ChunkID) (found bool, _ error) {
	err := c.store.list(ctx, node, chunkBefore(id), id, 1, func(object.ChunkID) { found = true })
	return found, err
}

// isListed reports whether a node's list has a chunk. That is not known if a request has failed. The
// IDs must not descend from call to call.
func (j *fileJoin) isListed(node string, id object.ChunkID) (listed, known bool) {
	l := j.lists[node]
	if l == nil {
		l = &listing{node: node, after: object.ChunkID{Owner: id.Owner}}
		j.lists[node] = l
	}
	for {
		for len(l.ids) > 0 && l.ids[0].Compare(id) < 0 {
			if node == j.c.subject && l.ids[0] != l.matched && j.err == nil {
				j.checkOrphan(l.ids[0])
			}
			l.ids = l.ids[1:]
		}
		switch {
		case len(l.ids) > 0 && l.ids[0] == id:
			l.matched = id
			return true, true
		case len(l.ids) > 0:
			return false, !l.partial
		case l.ended:
			return false, true
		case l.unlisted > 0:
			l.unlisted, l.after = l.unlisted-1, id
			return false, false
		}
		j.fetchPage(l)
	}
}

func (j *fileJoin) fetchPage(l *listing) {
	size := max(1, min(j.c.limits.Page, maxListed/j.c.store.nodeCount()))
	l.page = l.page[:0]
	err := j.c.store.list(j.ctx, l.node, l.after, lastChunkOf(l.after.Owner), size, func(id object.ChunkID) { l.page = append(l.page, id) })
	// A node with a missing disk fails every request, but only after it has sent what the others have.
	l.ids, l.partial, l.ended = l.page, err != nil, err == nil && len(l.page) < size
	if len(l.page) > 0 {
		l.after = l.page[len(l.page)-1]
	} else if err != nil { // the probes find out whether the node responds at all
		l.unlisted = maxUnlisted
	}
}
