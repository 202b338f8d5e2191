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
	longReadMemory = 16 * longRead
)

// eachFrame gives fn the checked bytes [off, off+n) of a chunk in this node's store, cut where its
// frames end. The bytes are fn's until it returns.
func (s *Store) eachFrame(ctx context.Context, id object.ChunkID, sha [32]byte, off, n int64, fn func([]byte) error) error {
	ctx, span := traceDisk(ctx, "chunk.read", id)
	span.Int("bucketdb.length", n)
	var failed error // of the disk, not of fn
	defer func() { span.End(failed) }()
	size := int64(chunk.FrameSize)
	if long := int64(iobuf.Capacity(int(min(off%size+n, longRead)))); long > size && s.longReads.TryAcquire(long) {
		defer s.longReads.Release(long)
		size = long
	}
	buf := iobuf.Get(int(size))
	defer iobuf.Put(buf)
	for end := off + n; off < end && failed == nil; {
		var good int
		good, failed = s.o.Local.ReadAt(ctx, id, sha, off, buf[:min(end-off, size-off%chunk.FrameSize)])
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
