package check

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// inspectSuspects compares suspect IDs one by one, as many as one walk has rows for. Each ID is
// evaluated within one walk, so the walks need not see the same state. The last ends the stage.
func (c *checker) inspectSuspects(ctx context.Context) error {
	if c.Walk == nil {
		inode, inodes := c.Inodes.next(c.Inspected)
		chunk, chunks := c.Chunks.next(c.Inspected)
		switch {
		case !inodes && !chunks:
			c.enter(stageComplete)
			return nil
		case !inodes:
			inode = chunk
		case !chunks:
			chunk = inode
		}
		c.Walk = c.newDetailWalk(min(inode, chunk))
	}
	w := c.Walk
	w.c = c // a checkpoint lacks it
	for parts := c.remaining(); len(parts) > 0; parts = c.remaining() {
		err := c.walk(ctx, parts, func(p object.PartitionID, v targetView) error {
			err := v.Walk(ctx, w.visitor(p))
			if err == nil {
				c.step(func() { c.Done[p] = true })
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	c.detailWalks++
	c.Report.Open, c.Report.Garbage = max(c.Report.Open, w.Open), max(c.Report.Garbage, w.Garbage+w.Releasing)
	w.compareInodes()
	if err := w.compareChunks(); err != nil {
		return err
	}
	c.Walk, c.Inspected = nil, w.Last+1
	if w.Last < math.MaxUint64 {
		c.enter(stageDetail)
	} else {
		c.enter(stageComplete)
	}
	return nil
}

// detailWalk collects rows for the suspect IDs at positions From..Last. It starts with all
// remaining positions, and leaves the upper half to a later walk whenever its table fills.
type detailWalk struct {
	c          *checker
	From, Last uint64
	Inodes     map[object.InodeID]inodeRow
	Chunks     map[chunkAt]chunkRow

	Open, Garbage, Releasing int
}

func (c *checker) newDetailWalk(from uint64) *detailWalk {
	return &detailWalk{c: c, From: from, Last: math.MaxUint64, Inodes: map[object.InodeID]inodeRow{},
		Chunks: map[chunkAt]chunkRow{}}
}

// inodeRow is what a walk found about one inode.
type inodeRow struct {
	_         struct{} `cbor:",toarray"`
	Names     int
	Subdirs   int
	Dir       object.InodeID // the parent of the last name
	OtherDir  object.InodeID // the parent of a name with a different type
	Nlink     uint32
	Exists    bool
	Type      object.FileType
	NameType  object.FileType // the type in the last name
	OtherType object.FileType // the type in the name in OtherDir
}

// chunkRow is one partition's references to a chunk.
type chunkRow struct {
	_           struct{} `cbor:",toarray"`
	Extents     int      // extents that refer to the chunk
	Recorded    int      // the recorded reference count
	ForeignRefs int      // at the owner: the references that other partitions claim to have there
	Scheme      object.Scheme
}

func (w *detailWalk) covers(s *sums, pos uint64) bool {
	return pos >= w.From && pos <= w.Last && s.isSuspect(pos)
}

// makeSpace makes space for one more row, and reports whether the walk still covers pos.
func (w *detailWalk) makeSpace(s *sums, pos uint64) bool {
	if len(w.Inodes)+len(w.Chunks) < w.c.limits.Rows {
		return true
	}
	w.halve()
	return w.covers(s, pos)
}

// halve drops the upper half of the positions. The rows of one chunk in different partitions share
// a position and stay together.
func (w *detailWalk) halve() {
	h := w.c.Hash
	positions := make([]uint64, 0, len(w.Inodes)+len(w.Chunks))
	for id := range w.Inodes {
		positions = append(positions, h.inode(id))
	}
	for at := range w.Chunks {
		positions = append(positions, h.chunk(at.ID))
	}
	slices.Sort(positions)
	// Keep the lowest position, so that every walk makes progress.
	for _, cut := range positions[len(positions)/2:] {
		if cut > positions[0] {
			w.Last = cut - 1
			break
		}
	}
	maps.DeleteFunc(w.Inodes, func(id object.InodeID, _ inodeRow) bool { return h.inode(id) > w.Last })
	maps.DeleteFunc(w.Chunks, func(at chunkAt, _ chunkRow) bool { return h.chunk(at.ID) > w.Last })
}

func (w *detailWalk) inode(id object.InodeID, change func(*inodeRow)) {
	pos := w.c.Hash.inode(id)
	if !w.covers(w.c.Inodes, pos) {
		return
	}
	row, have := w.Inodes[id]
	if !have && !w.makeSpace(w.c.Inodes, pos) {
		return
	}
	change(&row)
	w.Inodes[id] = row
	w.trackRows()
}

func (w *detailWalk) chunk(at chunkAt, change func(*chunkRow)) {
	pos := w.c.Hash.chunk(at.ID)
	if !w.covers(w.c.Chunks, pos) {
		return
	}
	row, have := w.Chunks[at]
	if !have && !w.makeSpace(w.c.Chunks, pos) {
		return
	}
	change(&row)
	w.Chunks[at] = row
	w.trackRows()
}

func (w *detailWalk) trackRows() { w.c.maxRows = max(w.c.maxRows, len(w.Inodes)+len(w.Chunks)) }

func (w *detailWalk) visitor(part object.PartitionID) namespace.Visitor {
	return namespace.Visitor{
		Inode: func(i object.Inode, hasIntent bool) {
			w.countIntent(hasIntent)
			w.inode(i.ID, func(r *inodeRow) { r.Exists, r.Nlink, r.Type = true, i.Nlink, i.Type })
		},
		Dentry: func(dir object.InodeID, e object.Dentry, hasIntent bool) {
			w.countIntent(hasIntent)
			w.inode(e.Inode, func(r *inodeRow) {
				if r.Names > 0 && r.NameType != e.Type {
					r.OtherDir, r.OtherType = r.Dir, r.NameType
				}
				r.Names++
				r.Dir, r.NameType = dir, e.Type
			})
			if e.Type == object.TypeDirectory {
				w.inode(dir, func(r *inodeRow) { r.Subdirs++ })
			}
		},
		Extent: func(e object.Extent) {
			if e.Data == nil {
				w.chunk(chunkAt{part, e.Chunk}, func(r *chunkRow) { r.Extents, r.Scheme = r.Extents+1, e.Scheme })
			}
		},
		Chunk: func(c namespace.ChunkRef, refs int) {
			w.chunk(chunkAt{part, c.ID}, func(r *chunkRow) { r.Recorded = refs })
		},
		Foreign: func(id object.ChunkID, refs, foreignRefs int) {
			w.chunk(chunkAt{part, id}, func(r *chunkRow) { r.Recorded = refs })
			w.chunk(chunkAt{id.Owner, id}, func(r *chunkRow) { r.ForeignRefs += foreignRefs })
		},
		Releasing: func(object.ChunkID) { w.Releasing++ },
		Tx:        func(namespace.TxRef) { w.Open++ },
		Garbage:   func() { w.Garbage++ },
		Locks:     func(object.InodeID, string) {}, // the survey has reported these
		Usage:     func(object.InodeID, namespace.Usage, bool) {},
	}
}

func (w *detailWalk) countIntent(hasIntent bool) {
	if hasIntent {
		w.Open++
	}
}

func (w *detailWalk) compareInodes() {
	c := w.c
	for id, i := range w.Inodes {
		if i.OtherDir != 0 {
			c.addProblem(ProblemNames,
				"inode %s is of type %d by its name in directory %s, of type %d by its name in directory %s",
				id, i.OtherType, i.OtherDir, i.NameType, i.Dir)
		}
		switch {
		case !i.Exists && i.Names == 0: // only subdirectories were seen; a name for this inode would be reported
		case !i.Exists:
			c.addProblem(ProblemNames, "a name in directory %s leads to inode %s, which does not exist", i.Dir, id)
		case i.Type == object.TypeDirectory:
			w.compareDirectory(id, i)
		case int(i.Nlink) != i.Names:
			c.addProblem(ProblemNames, "file %s has a link count of %d and %d names", id, i.Nlink, i.Names)
		case i.Names == 0 && w.Garbage == 0:
			c.addProblem(ProblemNames, "inode %s has no name and is not garbage", id)
		case i.Names > 0 && i.NameType != i.Type:
			c.addProblem(ProblemNames, "inode %s is of type %d, its name in directory %s says %d", id, i.Type, i.Dir, i.NameType)
		}
	}
}

// compareDirectory checks a directory's names and link count. It ignores the parent pointer, which
// an interrupted rename leaves for the next one to fix.
func (w *detailWalk) compareDirectory(id object.InodeID, i inodeRow) {
	switch {
	case i.Names != namesOfDirectory(id):
		w.c.addProblem(ProblemNames, "directory %s has %d names", id, i.Names)
	case i.Names > 0 && i.NameType != i.Type:
		w.c.addProblem(ProblemNames, "directory %s is of type %d by its name in directory %s", id, i.NameType, i.Dir)
	case int(i.Nlink) != 2+i.Subdirs:
		w.c.addProblem(ProblemNames, "directory %s has a link count of %d and %d subdirectories", id, i.Nlink, i.Subdirs)
	}
}

func (w *detailWalk) compareChunks() error {
	probed := map[object.ChunkID]bool{} // several partitions may refer to one chunk
	for at, r := range w.Chunks {
		switch want := r.Extents + r.ForeignRefs; {
		case r.Recorded == want:
		case want == 0:
			w.c.addProblem(ProblemReferences, "chunk %s: partition %d counts %d references, nothing names it",
				at.ID, at.Part, r.Recorded)
		default:
			w.c.addProblem(ProblemReferences, "chunk %s: partition %d counts %d references, there are %d",
				at.ID, at.Part, r.Recorded, want)
		}
		// The survey has already looked for the files of recorded chunks.
		if r.Extents == 0 || w.Chunks[chunkAt{at.ID.Owner, at.ID}].Recorded > 0 || probed[at.ID] {
			continue
		}
		probed[at.ID] = true
		if !w.c.store.replicas(copies.Chunk{ID: at.ID, Scheme: copies.SchemeOf(r.Scheme)}).here {
			continue // without the owner's record, other nodes cannot be probed
		}
		exists, err := w.c.store.onDisk(at.ID)
		if err != nil {
			return err
		}
		if !exists {
			w.c.addProblem(ProblemMissing, "chunk %s is missing on disk", at.ID)
		}
	}
	return nil
}
