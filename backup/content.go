package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"hash"
	"io"
	"math/bits"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	smallFile = 1 << 20  // comes with its record, in one request
	pieceSize = 64 << 20 // of larger files: a run that is broken off keeps whole pieces
	// The versions of an edited file have about this many pieces, unless those would be below smallFile. The
	// last ones get smaller, down to minEditedPiece.
	editedPieces, minEditedPiece = 1024, 4 << 10

	// A file that is written to while it is read is read anew: in parts around its holes first, then as one stream, which
	// sees one version from its first byte to its last.
	partTries = 3
	allTries  = 100
	// breaks is how often a stream may break off without a piece.
	breaks = 5
)

// file is the record of a job's file, and its content: both of one version.
func (r *run) file(ctx context.Context, j *job) (*object.Inode, []Piece, error) {
	if j.kind != object.TypeRegular {
		n, err := r.source.attr(ctx, j.place())
		return n, nil, err
	}
	known := uint64(0)
	if j.old != nil {
		known = j.old.Node.Version
	}
	for try := 1; ; try++ {
		n, small, err := r.source.open(ctx, j.place(), known)
		switch {
		case err != nil:
			return nil, nil, err
		case j.isSuperseded(n):
			return nil, nil, object.Errorf(object.KindStale, "it keeps getting new versions")
		case known != 0 && n.Version == known:
			return n, j.old.Pieces, nil
		case n.Size == 0:
			return n, nil, nil
		}
		if err := r.checkPlaintext(ctx, j, n); err != nil {
			return nil, nil, err
		}
		pieces, err := r.content(ctx, j, n, small, try > partTries)
		if !object.IsKind(err, object.KindPrecondition) || try == allTries {
			return n, pieces, err
		}
	}
}

type span struct{ from, to int64 }

// content keeps the content of version n.Version; KindPrecondition: there is another one by now. small is that content
// where it came along.
func (r *run) content(ctx context.Context, j *job, n *object.Inode, small []byte, asOne bool) (pieces []Piece, err error) {
	if small != nil {
		return r.keepSmall(j, n, small)
	}
	spans := []span{{0, n.Size}}
	if !n.Inline && n.Blocks < n.Size && !asOne {
		if spans, err = r.data(ctx, j.place(), n); err != nil {
			return nil, err
		}
	}
	whole := sha256.New().(hash.Cloner) // of the standard library: each is one
	for _, s := range spans {
		for broke := 0; s.from < s.to; {
			more, err := r.stream(ctx, j, n, s, &whole)
			pieces = append(pieces, more...)
			for _, p := range more {
				s.from, broke = p.Offset+p.Size, 0
			}
			if broke++; err != nil && (isLocal(err) || broke > breaks || ctx.Err() != nil || object.IsKind(err, object.KindPrecondition)) {
				return nil, err
			}
		}
	}
	if len(spans) == 1 && spans[0] == (span{0, n.Size}) {
		return pieces, compare(n, whole.Sum(nil))
	}
	return pieces, nil
}

// compare compares a content with the SHA-256 that the cluster has of it, where it has one.
func compare(n *object.Inode, sum []byte) error {
	if n.SHA256 != nil && !bytes.Equal(n.SHA256, sum) {
		return object.Errorf(object.KindCorrupt, "the data read does not match the file's SHA-256")
	}
	return nil
}

func (r *run) moved(j *job, n int64) {
	j.moved += n
	if r.o.Moved != nil {
		r.o.Moved(n)
	}
}

// data lists where a file with holes has data.
func (r *run) data(ctx context.Context, file place, n *object.Inode) (spans []span, err error) {
	for at := int64(0); at < n.Size; {
		from, err := r.source.seek(ctx, file, at, false)
		if object.IsKind(err, object.KindRange) {
			break
		}
		if err != nil {
			return nil, err
		}
		if at, err = r.source.seek(ctx, file, from, true); err != nil {
			return nil, err
		}
		spans = append(spans, span{from, min(at, n.Size)})
	}
	now, err := r.source.attr(ctx, file)
	if err == nil && now.Version != n.Version {
		err = object.Errorf(object.KindPrecondition, "the file was modified")
	}
	return spans, err
}

// firstPiece returns the size of the first piece of a span of a job's file. The pieces of an edited file are aligned
// powers of two, so that its versions have most of them in common, also at the end of one that grows.
func (j *job) firstPiece(s span, fileSize int64) int64 {
	if !j.edited {
		return min(pieceSize, s.to-s.from)
	}
	size := min(pieceSize, max(smallFile, int64(1)<<bits.Len64(uint64(fileSize/editedPieces))))
	for size > minEditedPiece && (s.from%size != 0 || s.from+size > s.to) {
		size /= 2
	}
	return min(size-s.from%size, s.to-s.from)
}

// keepSmall keeps a content that has come with its record.
func (r *run) keepSmall(j *job, n *object.Inode, content []byte) (pieces []Piece, _ error) {
	if int64(len(content)) != n.Size {
		return nil, object.Errorf(object.KindIncomplete, "the content has %d bytes instead of %d", len(content), n.Size)
	}
	for s := (span{0, n.Size}); s.from < s.to; {
		p, err := r.dir.keepBytes(content[s.from:][:j.firstPiece(s, n.Size)])
		if err != nil {
			return nil, err
		}
		p.Offset = s.from
		pieces, s.from = append(pieces, p), s.from+p.Size
		r.moved(j, p.Size)
	}
	if len(pieces) == 1 {
		return pieces, compare(n, pieces[0].SHA256)
	}
	sum := sha256.Sum256(content)
	return pieces, compare(n, sum[:])
}

// stream keeps a span in pieces, as far as one answer goes, and adds them to the hash of the whole.
func (r *run) stream(ctx context.Context, j *job, n *object.Inode, s span, whole *hash.Cloner) (pieces []Piece, err error) {
	body, err := r.source.stream(ctx, j.place(), s, n.Version)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	for s.from < s.to {
		p := Piece{Offset: s.from, Size: j.firstPiece(s, n.Size)}
		with, err := (*whole).Clone()
		if err != nil {
			return pieces, err
		}
		if p.SHA256, err = r.dir.keep(io.TeeReader(answer{body}, with), p.Size); err != nil {
			return pieces, err
		}
		*whole = with
		pieces = append(pieces, p)
		s.from += p.Size
		r.moved(j, p.Size)
	}
	return pieces, nil
}

// answer tells the errors of a body from those of this machine's disk.
type answer struct{ io.Reader }

func (a answer) Read(b []byte) (int, error) {
	n, err := a.Reader.Read(b)
	if err != nil && err != io.EOF && isLocal(err) {
		err = object.Errorf(object.KindIncomplete, "the response was cut off: %w", err)
	}
	return n, err
}
