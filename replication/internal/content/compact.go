package content

import (
	"bytes"
	"context"
	"slices"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Compaction packs runs of small extents (what small writes left) into chunks.
// The bytes stay the same, and so does the content's version; readers that
// pinned the old extents keep them until they are done.

const (
	// compactAfter is how many small writes to one file call for a compaction.
	compactAfter = 256
	// compactRun is the smallest number of extents worth packing together.
	compactRun = 4
	// compactData bounds the inline bytes that one step replaces, compactMost the extents.
	compactData = 768 << 10
	compactMost = 2048
	// compactors bounds the files that are compacted at a time, and so the memory.
	compactors = 2
)

// scatter counts small writes to files, and which are being compacted.
type scatter struct {
	mu    sync.Mutex
	count *lru.Cache[object.InodeID, int] // losing a count does no harm
	busy  map[object.InodeID]bool
}

// note counts one small write; true: now is the time to compact.
func (s *scatter) note(ino object.InodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	count, _ := s.count.Get(ino)
	s.count.Add(ino, count+1)
	return (count+1)%compactAfter == 0
}

// forget returns how many small writes of a file were counted, and counts anew.
func (s *scatter) forget(ino object.InodeID) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	count, _ := s.count.Peek(ino)
	s.count.Remove(ino)
	return count
}

// take reserves a file for one compaction at a time.
func (s *scatter) take(ino object.InodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy == nil {
		s.busy = map[object.InodeID]bool{}
	}
	if s.busy[ino] {
		return false
	}
	s.busy[ino] = true
	return true
}

func (s *scatter) give(ino object.InodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, ino)
}

// NoteSmallWrite is told of every write whose bytes travelled in the log.
func (store *Store) NoteSmallWrite(ino *object.Inode) {
	if ino == nil || ino.Content.IsZero() || !store.scatter.note(ino.ID) || !store.scatter.take(ino.ID) {
		return
	}
	store.Background.Go(func() {
		defer store.scatter.give(ino.ID)
		err := store.CompactFile(store.Background.Context(), ino.ID)
		if !object.IsKind(err, object.KindPrecondition) && !object.IsKind(err, object.KindStale) {
			store.Background.LogFailure("compaction", err)
		}
	})
}

// CompactFile packs the runs of small extents of a file. KindPrecondition: it
// changed meanwhile where it was being packed; what was packed until then is.
func (store *Store) CompactFile(ctx context.Context, ino object.InodeID) error {
	select {
	case store.compacting <- struct{}{}:
		defer func() { <-store.compacting }()
	case <-ctx.Done():
		return ctx.Err()
	}
	r, err := store.OpenInode(ctx, ino)
	if err != nil {
		return err
	}
	defer r.Close()
	run := &packing{}
	err = EachExtent(ctx, r, 0, r.inode.Size, func(e object.Extent) error {
		big := e.Data == nil && e.Length >= store.ChunkSize/4 || e.Cipher != nil && e.Cipher.Key == "" // nobody here can read it
		if big || !run.takes(e, store.ChunkSize) {
			if err := store.packRun(ctx, r, run); err != nil {
				return err
			}
			run = &packing{}
		}
		if !big {
			run.add(e)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return store.packRun(ctx, r, run)
}

// packRun packs a run if that is worth it.
func (store *Store) packRun(ctx context.Context, r *Reader, run *packing) error {
	if len(run.list) < compactRun {
		return nil
	}
	return store.pack(ctx, r, run)
}

// packing is a run of small extents, with holes between them where the file has some.
type packing struct {
	list   []object.Extent
	bytes  int64
	inline int
	pieces int
}

func (p *packing) takes(e object.Extent, chunk int64) bool {
	return p.bytes+e.Length <= chunk && p.inline+len(e.Data) <= compactData && len(p.list) < compactMost && p.pieces < namespace.MaxExtents
}

func (p *packing) add(e object.Extent) {
	if n := len(p.list); n == 0 || p.list[n-1].End() != e.Offset {
		p.pieces++
	}
	p.list = append(p.list, e)
	p.bytes += e.Length
	p.inline += len(e.Data)
}

// pack replaces a run by one chunk that holds its pieces one after another.
func (store *Store) pack(ctx context.Context, r *Reader, run *packing) error {
	pieces := namespace.Covered(run.list, 0)
	from, to := pieces[0].From, pieces[len(pieces)-1].To
	var b bytes.Buffer
	b.Grow(int(run.bytes)) // up to a chunk
	for _, p := range pieces {
		if err := r.WriteRange(ctx, &b, p.From, p.To-p.From); err != nil {
			return err
		}
	}
	if int64(b.Len()) != run.bytes {
		return object.Errorf(object.KindCorrupt, "%d bytes to pack, %d were read", run.bytes, b.Len())
	}
	c := (*Cipher)(nil)
	if slices.ContainsFunc(run.list, func(e object.Extent) bool { return e.Cipher != nil }) {
		var err error
		if c, err = store.ClusterCipher(); err != nil {
			return err
		}
	}
	rc, err := store.Receive(ctx, r.part.ID, r.inode.ID, &b, run.bytes, run.bytes, c)
	if err != nil {
		return err
	}
	return store.replaceExtents(ctx, r, from, to, rc, packed(pieces, from, &rc.Body))
}

// replaceExtents has a body take the place of the extents with the same bytes, unless somebody changed these.
func (store *Store) replaceExtents(ctx context.Context, r *Reader, from, to int64, rc *Received, list []object.Extent) error {
	res, err := store.Coord.Apply(ctx, r.part.ID, &namespace.Command{Compact: &namespace.CompactExtents{Inode: r.inode.ID, Content: r.inode.Content,
		Pin: r.inode.Change, Offset: from, Length: to - from, Extents: list}})
	store.FinishUpload(rc, res, err)
	return err
}

// packed is the extents of pieces that lie one after another in a body of one
// chunk, or of inline bytes. A body of several chunks is of one piece.
func packed(pieces []namespace.Piece, base int64, body *namespace.Body) (list []object.Extent) {
	if len(body.Extents) > 1 {
		return body.Extents
	}
	at := int64(0)
	for _, p := range pieces {
		whole := object.Extent{Length: body.Size, Data: body.Inline}
		if len(body.Extents) == 1 {
			whole = body.Extents[0]
		}
		e := whole.Piece(at, at+p.To-p.From)
		e.Offset = p.From - base
		at += e.Length
		list = append(list, e)
	}
	return list
}

// TryLockFile reserves a file for one compaction or rewrite at a time on this node.
func (store *Store) TryLockFile(ino object.InodeID) bool { return store.scatter.take(ino) }

// UnlockFile ends what TryLockFile began.
func (store *Store) UnlockFile(ino object.InodeID) { store.scatter.give(ino) }

// MoveSmallWrites counts the small writes of a draft towards the file that it was published to.
func (store *Store) MoveSmallWrites(draft object.InodeID, file *object.Inode) {
	for range min(store.scatter.forget(draft), compactAfter) {
		store.NoteSmallWrite(file)
	}
}
