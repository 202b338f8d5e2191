package namespace

import (
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Capture is a partition's records right after the entry at Index. Its receiver closes Records.
type Capture struct {
	Index   uint64
	Records *meta.Snapshot
}

// CaptureAt delivers the records after the next entry that unstages marker. With a random marker,
// that entry changes nothing on any release, and so only names one index to all replicas.
//
// The caller must call cancel once, which also closes a Capture that was not received.
func (m *Machine) CaptureAt(marker object.ContentID) (_ <-chan Capture, cancel func()) {
	c, result := &m.captures, make(chan Capture, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting == nil {
		c.waiting = map[object.ContentID]chan Capture{}
	}
	c.waiting[marker] = result
	return result, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.waiting, marker)
		select {
		case unused := <-result:
			_ = unused.Records.Close() // nothing was read
		default:
		}
	}
}

// captures are the markers that callers of CaptureAt wait for.
type captures struct {
	mu      sync.Mutex
	waiting map[object.ContentID]chan Capture
}

// awaits reports whether an entry's operation, which may be nil, is such a marker.
func (c *captures) awaits(op *Unstage) bool {
	if op == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting[op.Content] != nil
}

// deliver is called with the last entry of a batch, after its commit.
func (c *captures) deliver(op *Unstage, index uint64, store *meta.Partition) {
	if op == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if result := c.waiting[op.Content]; result != nil {
		delete(c.waiting, op.Content)
		result <- Capture{index, store.View()}
	}
}
