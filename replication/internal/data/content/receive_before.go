package content

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file receives a body that has much in common with a file, and stores only the rest.

const (
	// comparedBlock is the unit in which a body is compared, and comparedAtOnce how much of it is in memory.
	comparedBlock, comparedAtOnce = 4 << 10, 1 << 20
	// maxCommonRanges bounds the ranges that a body shares. It stores all that follows them.
	maxCommonRanges = 1 << 16
	// maxEmbedded is how many bytes in extents make an entry large enough.
	maxEmbedded = 128 << 10
)

// ReceiveBefore is ReceiveSparse for the version before a file, whose bytes it shares wherever they are equal.
// It shares none unless both are under the same key, or plaintext. The result has a SHA256 unless it has holes.
func (store *Store) ReceiveBefore(
	ctx context.Context, owner object.PartitionID, like object.InodeID, r io.Reader, s *Sparse, c *Cipher, file *Reader,
) (*Received, error) {
	rest := &comparison{ctx: ctx, body: r, file: file, left: slices.Clone(s.ranges), size: s.Bytes(), sum: sha256.New()}
	if !mayShare(ctx, file, c) {
		rest.file = nil
	}
	err := rest.fill()
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, bodyError(err)
	}
	rc, err := store.receive(ctx, owner, like, Unhashed(rest), -1, object.MaxFileSize, c, err == nil)
	if err != nil {
		return nil, err
	}
	own, err := NewSparse(s.size, rest.own)
	if err == nil {
		err = store.spread(ctx, rc, own)
	}
	if err == nil {
		err = store.shareRanges(ctx, file, rc.Owner, &rc.Body, rest.common)
	}
	if err != nil {
		store.Discard(rc)
		return nil, err
	}
	if s.Bytes() == s.size {
		rc.SHA256 = rest.sum.Sum(nil)
	}
	if len(rest.common) > 0 && file.Inode().Previous == 0 { // a second version before it is charged in full
		rc.Successor = namespace.NewSuccessor(file.Inode())
		for _, r := range rest.own {
			rc.Successor.Lacks(r.Offset, r.Offset+r.Length)
		}
	}
	return rc, nil
}

// mayShare reports whether a file is known to be stored as a cipher, which may be nil, would store it.
func mayShare(ctx context.Context, file *Reader, c *Cipher) bool {
	if c == nil {
		return file.Inode().SSE == nil
	}
	under, err := IsUnder(ctx, file, c)
	return under && err == nil
}

// shareRanges stages some ranges of a file at the same offsets, with few entries.
func (store *Store) shareRanges(ctx context.Context, r *Reader, part object.PartitionID, body *namespace.Body, ranges []types.Range) error {
	var batch []object.Extent
	embedded := 0
	for _, next := range ranges {
		for off, end := next.Offset, next.Offset+next.Length; off < end; {
			page, covered, err := ExtentPage(ctx, r, off, end)
			if err != nil {
				return err
			}
			for _, e := range page {
				embedded += len(e.Data)
			}
			batch, off = append(batch, page...), covered
			if len(batch) < namespace.MaxExtents/2 && embedded < maxEmbedded {
				continue
			}
			if err := store.StageShared(ctx, part, body, 0, batch); err != nil {
				return err
			}
			batch, embedded = nil, 0
		}
	}
	return store.StageShared(ctx, part, body, 0, batch)
}

// comparison reads those blocks of a body that a file does not have at the same offsets.
type comparison struct {
	ctx  context.Context
	body io.Reader
	size int64         // of the body
	left []types.Range // where its unread bytes belong
	sum  hash.Hash     // of those that were read
	file *Reader       // nil if no more can be shared with it

	own, common  []types.Range
	ours, theirs bytes.Buffer
	unread       []byte // of ours
}

func (c *comparison) Read(p []byte) (int, error) {
	if err := c.fill(); err != nil {
		return 0, err
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// fill compares until there is something to read.
func (c *comparison) fill() error {
	for len(c.unread) == 0 {
		if len(c.left) == 0 { // a body fails at its end if it does not have its digest
			extra, err := io.CopyN(io.Discard, c.body, 1)
			if extra > 0 {
				return errOverlong(c.size)
			}
			return err
		}
		next := &c.left[0]
		off, length := next.Offset, min(next.Length, comparedAtOnce)
		next.Offset, next.Length = off+length, next.Length-length
		if next.Length == 0 {
			c.left = c.left[1:]
		}
		if err := c.compare(off, length); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) compare(off, length int64) error {
	c.ours.Reset()
	c.theirs.Reset()
	if _, err := io.CopyN(io.MultiWriter(&c.ours, c.sum), c.body, length); errors.Is(err, io.EOF) {
		return object.Errorf(object.KindIncomplete, "the body ended before its %d bytes: send it again", c.size)
	} else if err != nil {
		return err
	}
	data, err := c.readFile(off, length)
	if err != nil { // the body is whole without it
		c.file, data = nil, nil
	}
	c.unread = c.ours.Bytes()[:0]
	for block := range slices.Chunk(c.ours.Bytes(), comparedBlock) {
		size := int64(len(block))
		hasData := func(r types.Range) bool { return r.Offset <= off && off+size <= r.Offset+r.Length }
		if bytes.Equal(block, c.theirs.Next(len(block))) && slices.ContainsFunc(data, hasData) {
			c.common = extended(c.common, off, size)
		} else {
			c.own, c.unread = extended(c.own, off, size), append(c.unread, block...)
		}
		off += size
	}
	return nil
}

// readFile reads a range of the file into theirs, and returns those parts that can be shared. Zeros in the body
// must not become a hole.
func (c *comparison) readFile(off, length int64) (data []types.Range, _ error) {
	if c.file == nil || len(c.common) >= maxCommonRanges {
		return nil, nil
	}
	err := EachDataRange(c.ctx, c.file, off, min(off+length, c.file.Inode().Size), func(off, length int64) error {
		data = extended(data, off, length)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return data, c.file.WriteRange(c.ctx, &c.theirs, off, length)
}

// extended adds some bytes after all of a list's ranges.
func extended(list []types.Range, off, length int64) []types.Range {
	if last := len(list) - 1; last >= 0 && list[last].Offset+list[last].Length == off {
		list[last].Length += length
		return list
	}
	return append(list, types.Range{Offset: off, Length: length})
}
