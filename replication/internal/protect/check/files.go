package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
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

// skipTo passes the files before id, which have no record. It looks for orphans among those of the
// checking node.
func (j *fileJoin) skipTo(id object.ChunkID) {
	for j.valid && j.file.Compare(id) < 0 {
		if j.c.subject == "" {
			j.checkOrphan(j.file)
		}
		if j.err == nil {
			j.step()
		}
	}
	if j.c.subject != "" && !j.c.isUnreachable(j.c.subject) {
		j.isListed(j.c.subject, id)
	}
}

// localCopy is what a survey has learned of this node's copy or shard from its own list.
type localCopy uint8

const (
	localUnknown  localCopy = iota // it is probed like the others, if this node has any part in the chunk
	localPresumed                  // it counts as intact
	localMissing                   // it was reported
)

// checkRecorded processes the next chunk record.
func (j *fileJoin) checkRecorded(ch copies.Chunk) {
	j.skipTo(ch.ID)
	at, headers, local := j.c.store.replicas(ch), j.c.takeHeader(ch.ID), localUnknown
	if at.here && !headers {
		local = localPresumed
	}
	switch {
	case j.err != nil:
		return
	case j.valid && j.file == ch.ID:
		j.step()
	case at.here:
		incomplete := j.c.store.beginSearch()
		switch {
		case !j.checkMissing(ch.ID):
		case incomplete() != nil: // a disk that is away is presumed to have it
			local = localPresumed
		default:
			local = localMissing
			if !at.elsewhere {
				j.c.addLost(ch.ID)
			}
		}
	}
	if (at.elsewhere || at.here && local == localUnknown) && j.ctx.Err() == nil {
		j.checkReplicaNodes(ch, at, local, headers || at.unsettled)
	}
}

// checkReplicaNodes looks for a chunk in the other nodes' lists. It probes the chunk if they leave a
// doubt, or if its headers are to be read.
func (j *fileJoin) checkReplicaNodes(ch copies.Chunk, at site, local localCopy, headers bool) {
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
	if local == localPresumed {
		found++
	}
	if !headers && len(listed)+len(skipped) == len(at.others) && found+presumed >= ch.Scheme.Data {
		for _, node := range skipped {
			j.c.recordUnreachable(node, 1, nil)
		}
		return
	}
	if headers || found <= ch.Scheme.Data { // with so few, whether it is lost depends on each header
		listed = nil
	}
	j.probes.Go(func() error {
		err := j.c.probeChunk(j.ctx, ch, local, listed, lacking)
		if err != nil {
			j.fail(err)
		}
		return err
	})
}

// probeConcurrency is how many chunks are probed at a time.
const probeConcurrency = 16

// probeChunk reports a chunk that a replica node lacks. A node that does not respond is no
// longer probed, and its chunks are only counted. Unless it is gone, it is presumed to have them.
// So are the nodes in listed. Those in lacking did not list the chunk.
func (c *checker) probeChunk(ctx context.Context, ch copies.Chunk, local localCopy, listed, lacking []string) error {
	progress.Note(ctx)
	var list []copies.Holding
	var skipped []string
	var err error
	c.persist(ctx, func() bool {
		skipped = nil
		list, err = c.store.probe(ctx, ch, func(node string) bool {
			if slices.Contains(listed, node) || node == c.self && local != localUnknown {
				return false
			}
			unreachable := c.isUnreachable(node)
			if unreachable {
				skipped = append(skipped, node)
			}
			return !unreachable
		})
		return err != nil || !slices.ContainsFunc(list, func(h copies.Holding) bool {
			return h.Now && h.Err != nil && !isMissing(h.Err) && !c.store.isGone(h.Node)
		})
	})
	if err != nil {
		return err
	}
	presumed := len(listed) // copies or shards on nodes that were not probed
	if local == localPresumed {
		presumed++
	}
	for _, node := range skipped {
		c.recordUnreachable(node, 1, nil)
		if !c.store.isGone(node) {
			presumed++
		}
	}
	shards := map[int]bool{} // the other ones that are not known to be missing
	for _, h := range list {
		if h.Err == nil && slices.Contains(lacking, h.Node) { // it has arrived since, or a deleted file is still open
			if found, err := c.hasFile(ctx, h.Node, ch.ID); err == nil && !found {
				h.Err = object.Errorf(object.KindNotFound, "its file was deleted")
			}
		}
		missing := isMissing(h.Err)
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
			c.addMissing(ch.ID, h.Node, h.Err)
		default:
			c.recordUnreachable(h.Node, 1, h.Err)
		}
	}
	if presumed+len(shards) < ch.Scheme.Data && !c.store.isObtainable(ctx, ch) {
		c.addLost(ch.ID)
	}
	return nil
}

func (c *checker) isUnreachable(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, failed := c.Unreachable[node]
	return failed
}

// recordUnreachable records that a node did not respond, and counts chunks that it should store.
func (c *checker) recordUnreachable(node string, chunks int, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addUnreachable(node, unreachableNode{chunks, fmt.Sprint(cause)})
}

func isMissing(err error) bool {
	return object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindCorrupt)
}

// addMissing reports a chunk that a node lacks, with the same words on whichever node it is called.
func (c *checker) addMissing(id object.ChunkID, node string, cause error) {
	text := fmt.Sprintf("chunk %s is missing at node %s, which should store it", id, node)
	if node == cmp.Or(c.subject, c.self) {
		text = fmt.Sprintf("chunk %s is missing on disk", id)
	}
	if cause != nil && cause.Error() != "" {
		text += fmt.Sprintf(" (%v)", cause)
	}
	c.addProblem(ProblemMissing, "%s", text)
}

// checkMissing reports a chunk that has no file. A file is deleted only after its record, so a
// chunk that is still recorded after its file was absent is lost.
func (j *fileJoin) checkMissing(id object.ChunkID) (missing bool) {
	found, err := j.c.store.onDisk(id)
	if err == nil && !found {
		if found, _, err = j.c.store.chunkState(j.ctx, id); err == nil && found {
			j.c.addMissing(id, j.c.self, nil)
			return true
		}
	}
	if err != nil {
		j.abort(err)
	}
	return false
}

// checkOrphan reports a file of the checking node if it is an orphan.
func (j *fileJoin) checkOrphan(id object.ChunkID) {
	orphan, err := j.isOrphan(id)
	if err != nil {
		j.abort(err)
	} else if orphan {
		j.c.addProblem(ProblemStray, "chunk %s is on disk but has no record", id)
	}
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
	if j.c.subject != "" {
		found, _ := j.c.hasFile(j.ctx, j.c.subject, id) // an orphan is harmless, and not worth failing for
		return found, nil
	}
	return store.onDisk(id)
}
