package content

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fingerprintPages bounds the pages of extents that Fingerprints reads.
const fingerprintPages = 32

// Fingerprints returns those of a window's blocks, in order. It reads no chunk, and leaves out the last
// blocks of a window that has thousands of extents.
func Fingerprints(ctx context.Context, r *Reader, window int64) ([]fingerprint.Sum, error) {
	from := window * fingerprint.WindowBytes()
	end := min(from+fingerprint.WindowBytes(), r.inode.Size)
	var sums []fingerprint.Sum
	block, scratch := sha256.New(), []byte(nil)
	at := from // where the block begins
	finishUpTo := func(off int64) {
		for ; at < end && min(at+fingerprint.BlockBytes(), end) <= off; at += fingerprint.BlockBytes() {
			block.Write(binary.BigEndian.AppendUint64(scratch[:0], uint64(min(fingerprint.BlockBytes(), end-at))))
			sums = append(sums, fingerprint.Sum(block.Sum(scratch[:0])))
			block.Reset()
		}
	}
	for off, pages := from, 0; off < end && pages < fingerprintPages; pages++ {
		list, covered, err := ExtentPage(ctx, r, off, end)
		if err != nil {
			return nil, err
		}
		for _, e := range list {
			for start := e.Offset; start < e.End(); start = at + fingerprint.BlockBytes() {
				finishUpTo(start)
				scratch = appendIdentity(scratch[:0], clip(e, at, at+fingerprint.BlockBytes()), at)
				block.Write(scratch)
			}
		}
		finishUpTo(covered)
		off = covered
	}
	return sums, nil
}

// appendIdentity appends all that determines an extent's bytes, and their place in a block that begins at base.
func appendIdentity(b []byte, e object.Extent, base int64) []byte {
	var cipher object.Cipher
	if e.Cipher != nil {
		cipher = *e.Cipher
	}
	for _, n := range []int64{e.Offset - base, e.Length, e.ChunkOffset, cipher.From, int64(len(e.Data))} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return append(append(append(e.Chunk.AppendBinary(b), e.SHA256[:]...), cipher.Nonce[:]...), e.Data...)
}
