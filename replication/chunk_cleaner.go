package replication

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// cleanerIdleFactor is how many times as long as a round's scans the cleaner then waits.
	cleanerIdleFactor = 50
	// cleanerPage is how many records one view reads.
	cleanerPage = 4096
	// cleanerBatch bounds the chunks that one round rewrites in a partition, and so the memory.
	cleanerBatch = 1 << 16
)

// chunkCleaner rewrites the live bytes of mostly dead chunks, so that the chunks can be deleted.
// It works on the partitions that its node leads, and keeps no durable state. DESIGN.md has the
// rule and why space converges.
type chunkCleaner struct {
	node      *Node
	last      map[object.PartitionID]chunkSurvey
	deadBytes atomic.Int64 // over last
}

// chunkSurvey is the outcome of a partition's scan.
type chunkSurvey struct {
	applied   uint64
	deadBytes int64
	took      time.Duration // without the waits for other partitions
	// unfinished: a chunk is waiting for something that this partition's log may never show, such as
	// a deletion in another partition.
	unfinished bool
}

// victims are the chunks to move each content out of.
type victims map[object.ContentID]map[object.ChunkID]bool

func (c *chunkCleaner) run() {
	n := c.node
	for pause := n.cfg.reclaimEvery; n.rest(pause); {
		scanned, err := c.round(n.ctx)
		n.logged("rewriting mostly dead chunks", err)
		pause = max(n.cfg.reclaimEvery, cleanerIdleFactor*scanned)
	}
}

// round cleans every partition that has changed, and returns the time that it spent scanning.
func (c *chunkCleaner) round(ctx context.Context) (scanned time.Duration, err error) {
	surveys, dead := map[object.PartitionID]chunkSurvey{}, int64(0)
	for _, p := range c.node.parts {
		r := p.led()
		if r == nil {
			continue
		}
		s, known := c.last[p.id]
		if !known || s.unfinished || s.applied != r.machine.Applied() {
			var files map[object.InodeID]map[object.ChunkID]bool
			var failed error
			s, files, failed = c.survey(ctx, p.id, r)
			scanned += s.took
			if failed == nil {
				failed = c.rewriteFiles(ctx, files)
			}
			s.unfinished = s.unfinished || failed != nil
			err = errors.Join(err, failed)
		}
		surveys[p.id] = s
		dead += s.deadBytes
	}
	c.last = surveys
	c.deadBytes.Store(dead)
	return scanned, err
}

// survey scans a partition, and returns the chunks to move each file out of.
func (c *chunkCleaner) survey(ctx context.Context, id object.PartitionID, r *replica) (s chunkSurvey, files map[object.InodeID]map[object.ChunkID]bool, err error) {
	s.applied = r.machine.Applied()
	chosen, count := victims{}, 0
	for cursor, more := []byte(nil), true; more; more = cursor != nil {
		var uses []namespace.ChunkUse
		var refs []int64
		start := time.Now()
		err := inLocalView(ctx, r, func(v *namespace.View) (err error) {
			if uses, cursor, err = v.PartlyUsedChunks(cursor, cleanerPage); err != nil {
				return err
			}
			refs = make([]int64, len(uses))
			return addReferences(v, uses, refs, func(object.ChunkID) bool { return true })
		})
		s.took += time.Since(start)
		if err == nil {
			err = c.addOwnersReferences(ctx, id, uses, refs)
		}
		if err != nil {
			return s, nil, err
		}
		for i, u := range uses {
			// Assume that the other references use as much of the chunk as this content's do.
			all := max(refs[i], u.Extents)
			dead := max(0, u.Length-u.Used*all/u.Extents)
			s.deadBytes += dead * u.Extents / all
			s.unfinished = s.unfinished || 2*u.Used < u.Length
			if 2*dead > u.Length && count < cleanerBatch {
				if chosen[u.Content] == nil {
					chosen[u.Content] = map[object.ChunkID]bool{}
				}
				chosen[u.Content][u.Chunk] = true
				count++
			}
		}
	}
	start := time.Now()
	files, err = chosen.byFile(ctx, r)
	s.took += time.Since(start)
	return s, files, err
}

// addOwnersReferences adds to refs what the owners count of the chunks of other partitions.
func (c *chunkCleaner) addOwnersReferences(ctx context.Context, here object.PartitionID, uses []namespace.ChunkUse, refs []int64) error {
	asked := map[object.PartitionID]bool{here: true}
	for _, u := range uses {
		owner := u.Chunk.Owner
		if asked[owner] {
			continue
		}
		asked[owner] = true
		var counts []int64
		err := c.node.inView(ctx, owner, func(v *namespace.View) error {
			counts = make([]int64, len(uses)) // the view may be tried again
			return addReferences(v, uses, counts, func(id object.ChunkID) bool { return id.Owner == owner })
		})
		if err != nil {
			return err
		}
		for i, count := range counts {
			refs[i] += count
		}
	}
	return nil
}

func addReferences(v *namespace.View, uses []namespace.ChunkUse, refs []int64, wanted func(object.ChunkID) bool) error {
	for i, u := range uses {
		if !wanted(u.Chunk) {
			continue
		}
		count, err := v.ChunkReferences(u.Chunk)
		if err != nil {
			return err
		}
		refs[i] += count
	}
	return nil
}

// byFile finds the files that have the contents. A content without a file is garbage, a draft or
// a part of an upload, and is left alone.
func (chosen victims) byFile(ctx context.Context, r *replica) (map[object.InodeID]map[object.ChunkID]bool, error) {
	files := map[object.InodeID]map[object.ChunkID]bool{}
	for next, more := object.InodeID(0), true; more && len(files) < len(chosen); more = next != 0 {
		err := inLocalView(ctx, r, func(v *namespace.View) (err error) {
			next, err = v.EachFileContent(next, cleanerPage, func(file object.InodeID, content object.ContentID) {
				if chunks := chosen[content]; chunks != nil {
					files[file] = chunks
				}
			})
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

// inLocalView reads the replica's own state, which may be stale.
func inLocalView(ctx context.Context, r *replica, read func(*namespace.View) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	v, err := r.machine.Local()
	if err != nil {
		return err
	}
	defer v.Close()
	return read(v)
}

// rewriteFiles moves each file out of its chunks. One that fails does not hold up the others.
func (c *chunkCleaner) rewriteFiles(ctx context.Context, files map[object.InodeID]map[object.ChunkID]bool) (first error) {
	for file, chunks := range files {
		if ctx.Err() != nil || c.node.keepsAll() { // a cluster on hold would keep the old chunks too
			break
		}
		if err := c.rewriteFile(ctx, file, chunks); first == nil {
			first = err
		}
	}
	return first
}

func (c *chunkCleaner) rewriteFile(ctx context.Context, file object.InodeID, chunks map[object.ChunkID]bool) error {
	if !c.node.scatter.take(file) {
		return nil // it is being compacted
	}
	defer c.node.scatter.give(file)
	pick := func(_ *object.Inode, e object.Extent) bool {
		// A small piece may end up inline, which every replica has to store.
		return chunks[e.Chunk] && (e.Length > object.MaxInline || !c.anyReplicaFull(file.Partition()))
	}
	for offset := int64(0); offset >= 0; {
		var err error
		offset, err = c.node.rewriteFrom(ctx, file, offset, pick)
		switch {
		case object.IsKind(err, object.KindPrecondition): // a writer came first; go on behind that range
		case object.IsKind(err, object.KindStale), object.IsKind(err, object.KindConflict):
			return nil // deleted, or part of a transaction
		case err != nil:
			return err
		}
	}
	return nil
}

// anyReplicaFull reports whether the metadata disk of one of a partition's nodes is at its reserve.
func (c *chunkCleaner) anyReplicaFull(id object.PartitionID) bool {
	return slices.ContainsFunc(c.node.state.Load().Partitions[id].Replicas, func(r control.Replica) bool {
		return c.node.isFull(string(r.ID.Node))
	})
}
