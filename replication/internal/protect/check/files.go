package check

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fileJoin merge-joins one owner's chunk records with its files. Both arrive in ID order, so
// neither is kept in memory. It rechecks each mismatch, because the view and the listing are from
// different times.
type fileJoin struct {
	c      *checker
	ctx    context.Context
	fail   context.CancelCauseFunc // ends the walk
	pull   func() (object.ChunkID, error, bool)
	file   object.ChunkID // the next file
	valid  bool           // false once the files are exhausted
	err    error
	lists  map[string]*listing // of the other replica nodes
	probes errgroup.Group      // probes of the chunks for which their lists are not enough
}

// step advances to the next file.
func (j *fileJoin) step() {
	var err error
	if j.file, err, j.valid = j.pull(); err != nil {
		j.abort(err)
	}
}

func (j *fileJoin) abort(err error) {
	if j.err == nil {
		j.err = err
	}
	j.valid = false
	j.fail(err)
}

// checkRecorded processes the next chunk record.
func (j *fileJoin) checkRecorded(ch copies.Chunk) {
	for j.valid && j.file.Compare(ch.ID) < 0 {
		j.checkOrphan()
	}
	at := j.c.store.replicas(ch)
	intact := at.here
	switch {
	case j.err != nil:
		return
	case j.valid && j.file == ch.ID:
		j.step()
	case at.here:
		incomplete := j.c.store.beginSearch()
		intact = !j.checkMissing(ch.ID) || incomplete() != nil // a disk that is away is presumed to have it
		if !intact && !at.elsewhere {
			j.c.addLost(ch.ID)
		}
	}
	if at.elsewhere && j.ctx.Err() == nil {
		j.checkElsewhere(ch, at, intact)
	}
}

// checkElsewhere looks for a chunk in the other nodes' lists, and probes it if they leave a doubt.
func (j *fileJoin) checkElsewhere(ch copies.Chunk, at site, intactHere bool) {
	var listed, lacking, skipped []string
	presumed := 0
	for _, node := range at.others {
		if j.c.isUnreachable(node) {
			skipped = append(skipped, node)
			if !j.c.store.isGone(node) {
				presumed++
			}
		} else if has, known := j.isListed(node, ch.ID); has {
			listed = append(listed, node)
		} else if known {
			lacking = append(lacking, node)
		}
	}
	found := len(listed)
	if intactHere {
		found++
	}
	if !at.unsettled && len(listed)+len(skipped) == len(at.others) && found+presumed >= ch.Scheme.Data {
		for _, node := range skipped {
			j.c.recordUnreachable(node, 1, nil)
		}
		return
	}
	if at.unsettled || found <= ch.Scheme.Data { // whether it is lost depends on each header
		listed = nil
	}
	j.probes.Go(func() error {
		err := j.c.checkRemote(j.ctx, ch, intactHere, listed, lacking)
		if err != nil {
			j.fail(err)
		}
		return err
	})
}

// probeConcurrency is how many chunks are probed on other nodes at a time.
const probeConcurrency = 16

// checkRemote reports a chunk that another replica node lacks. A node that does not respond is no
// longer probed, and its chunks are only counted. Unless it is gone, it is presumed to have them.
// So are the nodes in listed. Those in lacking did not list the chunk.
func (c *checker) checkRemote(ctx context.Context, ch copies.Chunk, intactHere bool, listed, lacking []string) error {
	var presumed atomic.Int64 // copies or shards on nodes that are not probed
	presumed.Add(int64(len(listed)))
	if intactHere {
		presumed.Add(1)
	}
	list, err := c.store.probe(ctx, ch, func(node string) bool {
		if slices.Contains(listed, node) {
			return false
		}
		probe := c.shouldProbe(node)
		if !probe && !c.store.isGone(node) {
			presumed.Add(1)
		}
		return probe
	})
	if err != nil {
		return err
	}
	shards := map[int]bool{} // the other ones that are not known to be missing
	for _, h := range list {
		if h.Err == nil && slices.Contains(lacking, h.Node) { // it has arrived since, or a deleted file is still open
			if found, err := c.hasFile(ctx, h.Node, ch.ID); err == nil && !found {
				h.Err = object.Errorf(object.KindNotFound, "its file was deleted")
			}
		}
		missing := object.IsKind(h.Err, object.KindNotFound) || object.IsKind(h.Err, object.KindCorrupt)
		if h.Err == nil || !missing && !c.store.isGone(h.Node) {
			shards[h.Shard] = true
		}
		switch {
		case h.Err == nil || !h.Now:
		case ctx.Err() != nil:
			return ctx.Err()
		case missing:
			live, _, err := c.store.chunkState(ctx, ch.ID)
			if err != nil || !live { // only a chunk that is still recorded after its file was absent is missing
				return err
			}
			c.addProblem(ProblemMissing, "chunk %s is missing at node %s, which should store it (%v)", ch.ID, h.Node, h.Err)
		default:
			c.recordUnreachable(h.Node, 1, h.Err)
		}
	}
	if int(presumed.Load())+len(shards) < ch.Scheme.Data && !c.store.isObtainable(ctx, ch) {
		c.addLost(ch.ID)
	}
	return nil
}

func (c *checker) isUnreachable(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unreachable[node] != nil
}

// shouldProbe reports whether a node has responded so far. If not, it counts the skipped chunk.
func (c *checker) shouldProbe(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.unreachable[node]
	if s != nil {
		s.chunks++
	}
	return s == nil
}

// recordUnreachable records that a node did not respond, and counts chunks that it should store.
func (c *checker) recordUnreachable(node string, chunks int, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unreachable == nil {
		c.unreachable = map[string]*unreachableNode{}
	}
	if c.unreachable[node] == nil {
		c.unreachable[node] = &unreachableNode{cause: cause}
	}
	c.unreachable[node].chunks += chunks
}

// checkMissing reports a chunk that has no file. A file is deleted only after its record, so a
// chunk that is still recorded after its file was absent is lost.
func (j *fileJoin) checkMissing(id object.ChunkID) (missing bool) {
	found, err := j.c.store.onDisk(id)
	if err == nil && !found {
		if found, _, err = j.c.store.chunkState(j.ctx, id); err == nil && found {
			j.c.addProblem(ProblemMissing, "chunk %s is missing on disk", id)
			return true
		}
	}
	if err != nil {
		j.abort(err)
	}
	return false
}

// checkOrphan reports the current file if it is an orphan, and advances.
func (j *fileJoin) checkOrphan() {
	orphan, err := j.isOrphan(j.file)
	if err != nil {
		j.abort(err)
		return
	}
	if orphan {
		j.c.addProblem(ProblemStray, "chunk %s is on disk but has no record", j.file)
	}
	j.step()
}

// isOrphan reports whether a file exists that no record refers to. A record is created before its
// upload ends and removed after its file, so the order of tests is upload, record, file. An extra
// test of the record at the start avoids most requests about uploads.
func (j *fileJoin) isOrphan(id object.ChunkID) (bool, error) {
	store := j.c.store
	for pass := range 2 {
		live, releasing, err := store.chunkState(j.ctx, id)
		if err != nil || live || releasing {
			return false, err
		}
		if pass == 0 {
			if active, err := store.uploading(j.ctx, id.Upload); err != nil || active {
				return false, err
			}
		}
	}
	return store.onDisk(id)
}
