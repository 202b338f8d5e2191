package queue

import (
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Calls on a file are queued only while its create is in the open batch. So a batch that is full or
// due leaves its tail open, which has the files that programs are still working on.

const (
	// A tail has at most tailCalls calls and tailBytes bytes. That of a due batch is younger than
	// tailAge.
	tailCalls, tailBytes = 16, api.MaxBatchBytes / 4
	tailAge              = batchDelay / 4
	// A call that removes a name takes at most this much of a batch, with the mark for that name.
	RemovalCalls, RemovalBytes = 2, 2*CallBytes + 3*NameBytes*object.MaxName
)

// MakeRoom leaves either no open batch, or one with room for more calls and bytes.
func (q *Queue) MakeRoom(calls, bytes int) {
	if b := q.openBatch(); b != nil && !b.fits(calls, bytes) {
		q.sealHead(b, min(tailBytes, api.MaxBatchBytes-CallBytes-bytes), batchDelay)
	}
}

// sealHead seals the open batch b, but for a tail within these limits, which becomes the open batch.
func (q *Queue) sealHead(b *batch, bytes int, age time.Duration) {
	cut := b.tailStart(bytes, time.Now().Add(-age))
	tail := slices.Clone(b.calls[cut:])
	if len(tail) == 0 {
		q.Seal()
		return
	}
	b.calls = slices.Delete(b.calls, cut, len(b.calls))
	next := q.startBatch(b.holder, b.partition, batchDelay-time.Since(tail[0].queuedAt))
	simhook.Reach(simhook.BatchTailKept)
	next.calls = tail
	for _, k := range tail {
		q.grow(b, -k.bytes())
		q.grow(next, k.bytes())
		if k.mark != "" {
			b.marks, next.marks = b.marks-1, next.marks+1
		}
		if k.Op == api.BatchCreate {
			next.born[object.InodeID(k.Inode)] = k
		}
	}
	// A reservation ends the last range but one, which the calls before reservedBy may use.
	if b.reserve != nil && b.reservedBy >= tail[0].number {
		next.reserve, next.reservedBy, b.reserve = b.reserve, b.reservedBy, nil
	}
}

// tailStart returns where the longest tail begins that has at most so many bytes, and was queued
// after a time. The head keeps a call, and includes no amendment that follows a call of the tail:
// a crash between the two must leave a prefix.
func (b *batch) tailStart(bytes int, after time.Time) int {
	rest, amended := b.bytes, uint64(0)
	for i, k := range b.calls {
		if i > 0 && amended < k.number && len(b.calls)-i <= min(tailCalls, batchCalls()/4) && rest <= bytes && k.queuedAt.After(after) {
			return i
		}
		rest, amended = rest-k.bytes(), max(amended, k.amended)
	}
	return len(b.calls)
}
