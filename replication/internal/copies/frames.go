package copies

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// longRead is the most that one read of the local store covers. The store reads a long range
	// past the page cache, which takes half of the CPU time.
	longRead = 1 << 20
	// longReadMemory bounds the buffers of all long reads. Beyond it, reads cover one frame each.
	longReadMemory = 64 * longRead
	// loadSlack is how much more than the wanted range a disk may read, if that saves it two seeks.
	loadSlack = 128 << 10
)

// chunkReader reads this node's chunks: the local store, or a chunk that it has loaded.
type chunkReader interface {
	Stat(context.Context, object.ChunkID) (chunk.Info, error)
	ReadAt(ctx context.Context, id object.ChunkID, want [32]byte, off int64, dst []byte) (int, error)
}

// readerFor returns where to read a range of this node's copy or shard. A shard has its header at one
// end and its trailer at the other, so it is read in one piece if the range covers most of it.
func (s *Store) readerFor(w want) (_ chunkReader, done func()) {
	most := min(w.len, longRead) + loadSlack
	memory := int64(iobuf.Capacity(int(most)))
	if !w.chunk.Scheme.Coded() || w.len == 0 || !s.longReads.TryAcquire(memory) {
		return s.o.Local, func() {}
	}
	loaded := s.o.Local.Load(w.chunk.ID, most)
	if loaded == nil {
		s.longReads.Release(memory)
		return s.o.Local, func() {}
	}
	return loaded, func() {
		loaded.Close()
		s.longReads.Release(memory)
	}
}

// eachFrame gives fn the checked bytes [off, off+n) of a chunk in this node's store, cut where its
// frames end. The bytes are fn's until it returns.
func (s *Store) eachFrame(ctx context.Context, from chunkReader, id object.ChunkID, sha [32]byte, off, n int64, fn func([]byte) error) error {
	ctx, span := traceDisk(ctx, "chunk.read", id)
	span.Int("bucketdb.length", n)
	var failed error // of the disk, not of fn
	defer func() { span.End(failed) }()
	size := int64(chunk.FrameSize)
	_, inMemory := from.(*chunk.Loaded)
	if long := int64(iobuf.Capacity(int(min(off%size+n, longRead)))); long > size && !inMemory && s.longReads.TryAcquire(long) {
		defer s.longReads.Release(long)
		size = long
	}
	buf := iobuf.Get(int(size))
	defer iobuf.Put(buf)
	for end := off + n; off < end && failed == nil; {
		var good int
		good, failed = from.ReadAt(ctx, id, sha, off, buf[:min(end-off, size-off%chunk.FrameSize)])
		for rest := buf[:good]; len(rest) > 0; {
			frame := min(end-off, chunk.FrameSize-off%chunk.FrameSize)
			if frame > int64(len(rest)) {
				break // the failure is in this frame
			}
			if err := fn(rest[:frame]); err != nil {
				return err
			}
			off, rest = off+frame, rest[frame:]
		}
	}
	return failed
}
