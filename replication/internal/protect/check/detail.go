package check

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// inspectSuspects compares the suspect IDs one by one, in as many walks as their rows need. Each ID
// is evaluated within one walk, so the walks need not see the same state.
func (c *checker) inspectSuspects(ctx context.Context) error {
	for from, more := uint64(0), true; more; {
		inode, inodes := c.inodes.next(from)
		chunk, chunks := c.chunks.next(from)
		switch {
		case !inodes && !chunks:
			return nil
		case !inodes:
			inode = chunk
		case !chunks:
			chunk = inode
		}
		w := c.newDetailWalk(min(inode, chunk))
		if err := c.walk(ctx, func(p object.PartitionID, v targetView) error { return v.Walk(ctx, w.visitor(p)) }); err != nil {
			return err
		}
		c.detailWalks++
		c.r.Open, c.r.Garbage = max(c.r.Open, w.open), max(c.r.Garbage, w.garbage+w.releasing)
		w.compareInodes()
		if err := w.compareChunks(); err != nil {
			return err
		}
		from, more = w.last+1, w.last < math.MaxUint64
	}
	return nil
}

// detailWalk collects rows for the suspect IDs at positions from..last. It starts with all
// remaining positions, and leaves the upper half to a later walk whenever its table fills.
type detailWalk struct {
	c          *checker
	from, last uint64
	inodes     map[object.InodeID]inodeRow
	chunks     map[chunkAt]chunkRow

	open, garbage, releasing int
}

func (c *checker) newDetailWalk(from uint64) *detailWalk {
	return &detailWalk{c: c, from: from, last: math.MaxUint64, inodes: map[object.InodeID]inodeRow{},
		chunks: map[chunkAt]chunkRow{}}
}

// inodeRow is what a walk found about one inode.
type inodeRow struct {
	names     int
	subdirs   int
	dir       object.InodeID // the parent of the last name
	otherDir  object.InodeID // the parent of a name with a different type
	nlink     uint32
	exists    bool
	typ       object.FileType
	nameType  object.FileType // the type in the last name
	otherType object.FileType // the type in the name in otherDir
}

// chunkRow is one partition's references to a chunk.
type chunkRow struct {
	extents     int // extents that refer to the chunk
	recorded    int // the recorded reference count
	foreignRefs int // at the owner: the references that other partitions claim to have there
	scheme      object.Scheme
}

func (w *detailWalk) covers(s *sums, pos uint64) bool {
	return pos >= w.from && pos <= w.last && s.isSuspect(pos)
}

// makeSpace makes space for one more row, and reports whether the walk still covers pos.
func (w *detailWalk) makeSpace(s *sums, pos uint64) bool {
	if len(w.inodes)+len(w.chunks) < w.c.limits.Rows {
		return true
	}
	w.halve()
	return w.covers(s, pos)
}

// halve drops the upper half of the positions. The rows of one chunk in different partitions share
// a position and stay together.
func (w *detailWalk) halve() {
	h := w.c.hash
	positions := make([]uint64, 0, len(w.inodes)+len(w.chunks))
	for id := range w.inodes {
		positions = append(positions, h.inode(id))
	}
	for at := range w.chunks {
		positions = append(positions, h.chunk(at.id))
	}
	slices.Sort(positions)
	// Keep the lowest position, so that every walk makes progress.
	for _, cut := range positions[len(positions)/2:] {
		if cut > positions[0] {
			w.last = cut - 1
			break
		}
	}
	maps.DeleteFunc(w.inodes, func(id object.InodeID, _ inodeRow) bool { return h.inode(id) > w.last })
	maps.DeleteFunc(w.chunks, func(at chunkAt, _ chunkRow) bool { return h.chunk(at.id) > w.last })
}

func (w *detailWalk) inode(id object.InodeID, change func(*inodeRow)) {
	pos := w.c.hash.inode(id)
	if !w.covers(w.c.inodes, pos) {
		return
	}
	row, have := w.inodes[id]
	if !have && !w.makeSpace(w.c.inodes, pos) {
		return
	}
	change(&row)
	w.inodes[id] = row
	w.trackRows()
}

func (w *detailWalk) chunk(at chunkAt, change func(*chunkRow)) {
	pos := w.c.hash.chunk(at.id)
	if !w.covers(w.c.chunks, pos) {
		return
	}
	row, have := w.chunks[at]
	if !have && !w.makeSpace(w.c.chunks, pos) {
		return
	}
	change(&row)
	w.chunks[at] = row
	w.trackRows()
}

func (w *detailWalk) trackRows() { w.c.maxRows = max(w.c.maxRows, len(w.inodes)+len(w.chunks)) }

func (w *detailWalk) visitor(part object.PartitionID) namespace.Visitor {
	return namespace.Visitor{
		Inode: func(i object.Inode, hasIntent bool) {
			w.countIntent(hasIntent)
			w.inode(i.ID, func(r *inodeRow) { r.exists, r.nlink, r.typ = true, i.Nlink, i.Type })
		},
		Dentry: func(dir object.InodeID, e object.Dentry, hasIntent bool) {
			w.countIntent(hasIntent)
			w.inode(e.Inode, func(r *inodeRow) {
				if r.names > 0 && r.nameType != e.Type {
					r.otherDir, r.otherType = r.dir, r.nameType
				}
				r.names++
				r.dir, r.nameType = dir, e.Type
			})
			if e.Type == object.TypeDirectory {
				w.inode(dir, func(r *inodeRow) { r.subdirs++ })
			}
		},
		Extent: func(e object.Extent) {
			if e.Data == nil {
				w.chunk(chunkAt{part, e.Chunk}, func(r *chunkRow) { r.extents, r.scheme = r.extents+1, e.Scheme })
			}
		},
		Chunk: func(c namespace.ChunkRef, refs int) {
			w.chunk(chunkAt{part, c.ID}, func(r *chunkRow) { r.recorded = refs })
		},
		Foreign: func(id object.ChunkID, refs, foreignRefs int) {
			w.chunk(chunkAt{part, id}, func(r *chunkRow) { r.recorded = refs })
			w.chunk(chunkAt{id.Owner, id}, func(r *chunkRow) { r.foreignRefs += foreignRefs })
		},
		Releasing: func(object.ChunkID) { w.releasing++ },
		Tx:        func(namespace.TxRef) { w.open++ },
		Garbage:   func() { w.garbage++ },
		Locks:     func(object.InodeID, string) {}, // the survey has reported these
		Usage:     func(object.InodeID, namespace.Usage, bool) {},
	}
}

func (w *detailWalk) countIntent(hasIntent bool) {
	if hasIntent {
		w.open++
	}
}

func (w *detailWalk) compareInodes() {
	c := w.c
	for id, i := range w.inodes {
		if i.otherDir != 0 {
			c.addProblem(ProblemNames,
				"inode %s is of type %d by its name in directory %s, of type %d by its name in directory %s",
				id, i.otherType, i.otherDir, i.nameType, i.dir)
		}
		switch {
		case !i.exists && i.names == 0: // only subdirectories were seen; a name for this inode would be reported
		case !i.exists:
			c.addProblem(ProblemNames, "a name in directory %s leads to inode %s, which does not exist", i.dir, id)
		case i.typ == object.TypeDirectory:
			w.compareDirectory(id, i)
		case int(i.nlink) != i.names:
			c.addProblem(ProblemNames, "file %s has a link count of %d and %d names", id, i.nlink, i.names)
		case i.names == 0 && w.garbage == 0:
			c.addProblem(ProblemNames, "inode %s has no name and is not garbage", id)
		case i.names > 0 && i.nameType != i.typ:
			c.addProblem(ProblemNames, "inode %s is of type %d, its name in directory %s says %d", id, i.typ, i.dir, i.nameType)
		}
	}
}

// compareDirectory checks a directory's names and link count. It ignores the parent pointer, which
// an interrupted rename leaves for the next one to fix.
func (w *detailWalk) compareDirectory(id object.InodeID, i inodeRow) {
	switch {
	case i.names != namesOfDirectory(id):
		w.c.addProblem(ProblemNames, "directory %s has %d names", id, i.names)
	case i.names > 0 && i.nameType != i.typ:
		w.c.addProblem(ProblemNames, "directory %s is of type %d by its name in directory %s", id, i.nameType, i.dir)
	case int(i.nlink) != 2+i.subdirs:
		w.c.addProblem(ProblemNames, "directory %s has a link count of %d and %d subdirectories", id, i.nlink, i.subdirs)
	}
}

func (w *detailWalk) compareChunks() error {
	probed := map[object.ChunkID]bool{} // several partitions may refer to one chunk
	for at, r := range w.chunks {
		switch want := r.extents + r.foreignRefs; {
		case r.recorded == want:
		case want == 0:
			w.c.addProblem(ProblemReferences, "chunk %s: partition %d counts %d references, nothing names it",
				at.id, at.part, r.recorded)
		default:
			w.c.addProblem(ProblemReferences, "chunk %s: partition %d counts %d references, there are %d",
				at.id, at.part, r.recorded, want)
		}
		// The survey has already looked for the files of recorded chunks.
		if r.extents == 0 || w.chunks[chunkAt{at.id.Owner, at.id}].recorded > 0 || probed[at.id] {
			continue
		}
		probed[at.id] = true
		if !w.c.store.replicas(copies.Chunk{ID: at.id, Scheme: copies.SchemeOf(r.scheme)}).here {
			continue // without the owner's record, other nodes cannot be probed
		}
		exists, err := w.c.store.onDisk(at.id)
		if err != nil {
			return err
		}
		if !exists {
			w.c.addProblem(ProblemMissing, "chunk %s is missing on disk", at.id)
		}
	}
	return nil
}
