package chunks

import (
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lack is what a node has to hold and has not.
type lack struct {
	chunks, bytes int64 // that can be fetched, as far as anybody knows
	lost          int64 // chunks of which no holder has a good copy
}

// add counts a chunk in (1) or out (-1).
func (l *lack) add(c namespace.ChunkRef, sign int64) {
	l.chunks, l.bytes = max(0, l.chunks+sign), max(0, l.bytes+sign*keptBytes(c))
}

// keptBytes is about what one holder keeps of a chunk.
func keptBytes(c namespace.ChunkRef) int64 {
	return max(c.Length/int64(copies.SchemeOf(c.Scheme).Data), 1)
}

// backlog is what repair and moves have still to fetch, for those who watch. What is known of an owner's chunks stands until that
// owner has told better: an alarm does not end because a partition has no leader. It is safe for concurrent use.
type backlog struct {
	mu     sync.Mutex
	owners map[object.PartitionID]lack
	groups map[int]int64 // by width: the mean bytes of the groups that moved here last. Chunks are spread by a hash, so all are alike.
}

func (b *backlog) change(owner object.PartitionID, change func(*lack)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.owners == nil {
		b.owners = map[object.PartitionID]lack{}
	}
	l := b.owners[owner]
	change(&l)
	b.owners[owner] = l
}

// forget is for a node that has nothing to hold.
func (b *backlog) forget() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.owners)
}

func (b *backlog) sum() (all lack) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.owners {
		all = lack{all.chunks + l.chunks, all.bytes + l.bytes, all.lost + l.lost}
	}
	return all
}

// moved notes the size of a group that has arrived.
func (b *backlog) moved(width int, bytes int64) {
	const memory = 8 // groups that the mean is of, about
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.groups == nil {
		b.groups = map[int]int64{}
	}
	if mean, ok := b.groups[width]; ok {
		bytes = mean + (bytes-mean)/memory
	}
	b.groups[width] = bytes
}

// groupBytes is what a group that has yet to come will have; 0 before the first has come.
func (b *backlog) groupBytes(width int) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.groups[width]
}
