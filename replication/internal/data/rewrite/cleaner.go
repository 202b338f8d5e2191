package rewrite

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// cleanerIdleFactor is the pause after a round, as a multiple of the time its scans took.
	cleanerIdleFactor = 50
	// deadPerScanSecond is how many bytes must die to justify a second of scanning beyond that.
	deadPerScanSecond = 32 << 20
	// cleanerPage is how many records one view reads.
	cleanerPage = 4096
	// cleanerBatch bounds the chunks that one round rewrites in a partition, and with them memory.
	cleanerBatch = 1 << 16
)

// chunkSurvey is the outcome of a partition's scan.
type chunkSurvey struct {
	applied   uint64
	deadBytes int64
	took      time.Duration // excluding waits for other partitions
	// unfinished forces another scan: a chunk depends on an event that this partition's log may
	// never show, such as a deletion in another partition.
	unfinished bool
}

// usedBytes has, for some chunks, how much of each a content uses.
type usedBytes map[object.ChunkID]int64

// victims lists, for each content, the chunks to move it out of.
type victims map[object.ContentID]usedBytes

// CleanerTask rewrites mostly dead chunks.
func (rw *Rewriter) CleanerTask() jobs.Task {
	last := time.Now()
	return jobs.Task{First: rw.ReclaimInterval, Every: rw.ReclaimInterval, Blocked: rw.Cluster.WhyGCPaused, Backlog: rw.DeadBytes.Load,
		Step: func(ctx context.Context) (time.Duration, error) {
			period, dead := time.Since(last), rw.DeadBytes.Load()
			last = time.Now()
			scanned, err := rw.CleanOnce(ctx)
			change := rw.DeadBytes.Load() - dead
			return max(rw.ReclaimInterval, cleanerPause(scanned, period, max(change, -change)+rw.vacated.Swap(0))), err
		}}
}

// cleanerPause is the pause after a round that scanned for so long, and found that change bytes
// had died or were freed in the period since the round before.
func cleanerPause(scanned, period time.Duration, change int64) time.Duration {
	factor := period.Seconds() * deadPerScanSecond / float64(change+1)
	return time.Duration(float64(scanned) * min(factor, cleanerIdleFactor))
}

// CleanOnce cleans every partition that has changed, and returns the time that it spent scanning.
func (rw *Rewriter) CleanOnce(ctx context.Context) (scanned time.Duration, err error) {
	surveys := map[object.PartitionID]chunkSurvey{}
	var due []object.PartitionID
	for p, r := range rw.Coord.Led(object.Control) {
		if s, surveyed := rw.lastSurveys[p.ID]; surveyed && !s.unfinished && s.applied == r.Machine.Applied() {
			surveys[p.ID] = s
		} else {
			due = append(due, p.ID)
		}
	}
	err = rw.inTurn(ctx, due, func(id object.PartitionID) error {
		r := rw.Coord.Partitions()[id].IntactLeader()
		if r == nil {
			return nil // another node leads it by now
		}
		s, files, err := rw.surveyChunks(ctx, id, r)
		scanned += s.took
		if err == nil {
			err = rw.rewriteFiles(ctx, files)
		}
		s.unfinished = s.unfinished || err != nil
		surveys[id] = s
		return err
	})
	rw.lastSurveys = surveys
	if ctx.Err() == nil {
		dead := int64(0)
		for _, s := range surveys {
			dead += s.deadBytes
		}
		rw.DeadBytes.Store(dead)
	}
	return scanned, err
}

// inTurn cleans some partitions, which are in order. It begins where this node's last round was
// interrupted, and continues after errors.
//
// A round can take hours, and busy partitions always have work. If each round began with the first, the
// last might never have its turn. Within a partition no cursor is needed: the rewriting, which takes
// the time, is not repeated.
func (rw *Rewriter) inTurn(ctx context.Context, ids []object.PartitionID, clean func(object.PartitionID) error) (failed error) {
	var cursor *cursors.Cursor
	if len(ids) > 1 {
		var next object.PartitionID
		cursor, failed = rw.Cursors.Open(ctx, "chunk-cleaner/"+rw.Cluster.NodeID, &next)
		first, _ := slices.BinarySearch(ids, next)
		ids = slices.Concat(ids[first:], ids[:first])
	}
	for i, id := range ids {
		if cursor != nil && i > 0 {
			cursor.Save(ctx, id)
		}
		failed = errors.Join(failed, clean(id))
		if ctx.Err() != nil {
			return cmp.Or(failed, ctx.Err())
		}
	}
	if cursor != nil {
		cursor.Drop(ctx)
	}
	return failed
}

// surveyChunks scans a partition, and returns the chunks to move each file out of.
func (rw *Rewriter) surveyChunks(
	ctx context.Context, id object.PartitionID, r *txn.Replica,
) (s chunkSurvey, files map[object.InodeID]usedBytes, err error) {
	s.applied = r.Machine.Applied()
	selected, count := victims{}, 0
	for cursor, more := []byte(nil), true; more; more = cursor != nil {
		var uses []namespace.ChunkUse
		var refs []int64
		start := time.Now()
		err := txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
			if uses, cursor, err = v.PartlyUsedChunks(cursor, cleanerPage); err != nil {
				return err
			}
			refs = make([]int64, len(uses))
			return addReferences(v, uses, refs, func(object.ChunkID) bool { return true })
		})
		s.took += time.Since(start)
		if err == nil {
			err = rw.addRemoteReferences(ctx, id, uses, refs)
		}
		if err != nil {
			return s, nil, err
		}
		for _, u := range s.victims(uses, refs, rw.Content.ChunkSize) {
			if count++; count > cleanerBatch {
				break
			}
			if selected[u.Content] == nil {
				selected[u.Content] = usedBytes{}
			}
			selected[u.Content][u.Chunk] = u.Used
		}
	}
	start := time.Now()
	files, err = selected.byFile(ctx, r)
	s.took += time.Since(start)
	return s, files, err
}

// victims adds the partly used chunks of some contents to the survey, and returns those to vacate.
// refs has the references to each. See ../content/DESIGN.md, "Mostly dead chunks".
func (s *chunkSurvey) victims(uses []namespace.ChunkUse, refs []int64, chunkSize int64) (list []namespace.ChunkUse) {
	var deferred []namespace.ChunkUse
	remaining := map[object.ContentID]int64{} // the dead bytes outside list
	for i, u := range uses {
		// Assume that the other references use as much of the chunk as this content's do.
		all := max(refs[i]-u.Retired, u.Extents)
		dead := max(0, u.Length-u.Used*all/u.Extents)
		share := dead * u.Extents / all
		s.deadBytes += share
		s.unfinished = s.unfinished || 2*u.Used < u.Length && all > u.Extents
		if 2*dead > u.Length && dead >= chunkSize/8 && u.Span.To-u.Span.From <= 2*u.Length {
			list = append(list, u)
			continue
		}
		if remaining[u.Content] += share; 2*dead > u.Length {
			deferred = append(deferred, u)
		}
	}
	for _, u := range deferred {
		if remaining[u.Content] > u.ContentUsed {
			list = append(list, u)
		}
	}
	s.unfinished = s.unfinished || len(list) > 0
	return list
}

// addRemoteReferences adds to refs the owners' reference counts for chunks of other partitions.
func (rw *Rewriter) addRemoteReferences(
	ctx context.Context, here object.PartitionID, uses []namespace.ChunkUse, refs []int64,
) error {
	queried := map[object.PartitionID]bool{here: true}
	for _, u := range uses {
		owner := u.Chunk.Owner
		if queried[owner] {
			continue
		}
		queried[owner] = true
		var counts []int64
		err := rw.Coord.InView(ctx, owner, func(v *namespace.View) error {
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

// byFile maps the selected contents to their files. It skips a content without a file, which is
// garbage, a draft or an upload part.
func (selected victims) byFile(ctx context.Context, r *txn.Replica) (map[object.InodeID]usedBytes, error) {
	files := map[object.InodeID]usedBytes{}
	for next, more := object.InodeID(0), true; more && len(files) < len(selected); more = next != 0 {
		err := txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
			next, err = v.EachFileContent(next, cleanerPage, func(file object.InodeID, content object.ContentID) {
				if chunks := selected[content]; chunks != nil {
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

// rewriteFiles moves each file out of its chunks. It continues after errors and returns the first.
func (rw *Rewriter) rewriteFiles(ctx context.Context, files map[object.InodeID]usedBytes) (first error) {
	for file, chunks := range files {
		if ctx.Err() != nil || rw.Cluster.GCPaused() { // a GC pause would retain the old chunks too
			break
		}
		if err := rw.rewriteFile(ctx, file, chunks); first == nil {
			first = err
		}
	}
	return first
}

func (rw *Rewriter) rewriteFile(ctx context.Context, file object.InodeID, chunks usedBytes) error {
	if !rw.Content.TryLockFile(file) {
		return nil // it is being compacted
	}
	defer rw.Content.UnlockFile(file)
	for offset := int64(0); offset >= 0; {
		var err error
		shares := shares{used: chunks, ends: map[object.ChunkID]int64{}}
		offset, err = rw.Content.RewriteFrom(ctx, file, offset, func(_ *object.Inode, e object.Extent) int64 {
			// A small piece may end up inline, which every replica has to store.
			if chunks[e.Chunk] == 0 || e.Length <= object.MaxInline && rw.anyReplicaFull(file.Partition()) {
				return 0
			}
			share := shares.of(e)
			rw.vacated.Add(share - e.Length)
			return share
		})
		switch {
		case object.IsKind(err, object.KindPrecondition): // a concurrent write won; continue past that range
		case object.IsKind(err, object.KindStale), object.IsKind(err, object.KindConflict):
			return nil // deleted, or part of a transaction
		case err != nil:
			return err
		}
	}
	return nil
}

// shares divides the chunks that a file leaves among the extents of one run.
type shares struct {
	used usedBytes
	ends map[object.ChunkID]int64 // where the run's last extent in each chunk ends, within that
}

// of returns the bytes of its chunk that an extent stands for. That includes the dead ones since the
// extent before it, because the survey has missed those that died after it.
func (s shares) of(e object.Extent) int64 {
	share, end := e.Length*e.ChunkLength/s.used[e.Chunk], e.ChunkOffset+e.Length
	if previous, ok := s.ends[e.Chunk]; ok {
		share = max(share, end-previous)
	}
	s.ends[e.Chunk] = end
	return share
}

// anyReplicaFull reports whether the metadata disk of one of a partition's nodes is at its reserve.
func (rw *Rewriter) anyReplicaFull(id object.PartitionID) bool {
	return slices.ContainsFunc(rw.Cluster.State().Replicas(id), func(r control.Replica) bool {
		return rw.Peers.IsFull(string(r.ID.Node))
	})
}
