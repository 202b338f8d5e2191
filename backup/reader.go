package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// reader reads a snapshot.
type reader struct {
	Header Header
	End    *End // once everything was read

	// enter, if set, is asked before each segment is read, and skips it by returning false.
	enter func(*segment) bool
	// salvage turns a segment that cannot be read into one entry with Missing.
	salvage bool
	lost    int // counts those

	dir  *Dir
	path string
	file io.Closer
	in   *bufio.Reader
	open [][]byte // the unread lines of the segments that it is in, the innermost last
	sum  hash.Hash
	seen int64
}

func (d *Dir) openSnapshot(path string) (*reader, error) {
	f, err := d.openFile(path)
	if err != nil {
		return nil, err
	}
	r := &reader{dir: d, path: path, file: f, in: bufio.NewReaderSize(f, 64<<10), sum: sha256.New()}
	l, err := r.line()
	switch {
	case err == nil && l.Header == nil:
		err = r.damaged(errors.New("it has no header"))
	case err == nil:
		err = checkFormat(path, l.Header.Format)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	r.Header = *l.Header
	return r, nil
}

func (r *reader) damaged(err error) error {
	return object.Errorf(object.KindCorrupt, "the snapshot %s is damaged: %w", r.path, err)
}

// line returns the next line of the innermost segment that has one, or else of the file.
func (r *reader) line() (l line, err error) {
	for len(r.open) > 0 && len(r.open[len(r.open)-1]) == 0 {
		r.open = r.open[:len(r.open)-1]
	}
	var raw []byte
	if last := len(r.open) - 1; last >= 0 {
		raw, r.open[last], _ = bytes.Cut(r.open[last], []byte("\n"))
	} else if raw, err = r.in.ReadBytes('\n'); err == io.EOF {
		return l, r.damaged(io.ErrUnexpectedEOF)
	} else if err != nil {
		return l, err
	}
	if err := json.Unmarshal(raw, &l); err != nil {
		return l, r.damaged(unmarshal.Explain(err))
	}
	if l.End == nil && len(r.open) == 0 {
		r.sum.Write(raw)
	}
	return l, nil
}

// next is the next entry; io.EOF behind the last one of a snapshot that is whole.
func (r *reader) next() (*Entry, error) {
	for r.End == nil {
		l, err := r.line()
		switch {
		case err != nil:
			return nil, err
		case l.Entry != nil && l.End == nil && l.isValid():
			r.seen++
			return l.Entry, nil
		case l.Segment != nil && l.End == nil && len(l.Segment.SHA256) == sha256.Size:
			if lost, err := r.descend(l.Segment); lost != nil || err != nil {
				return lost, err
			}
		case l.End == nil || len(r.open) > 0:
			return nil, r.damaged(errors.New("a line is not a valid entry"))
		case l.End.Entries != r.seen:
			return nil, r.damaged(fmt.Errorf("it has %d entries, but %d were written", r.seen, l.End.Entries))
		case !bytes.Equal(l.End.SHA256, r.sum.Sum(nil)):
			return nil, r.damaged(errors.New("its lines do not match its checksum"))
		default:
			r.End = l.End
		}
	}
	return nil, io.EOF
}

func (e *Entry) isValid() bool {
	return (e.Node.Inode != nil || e.Link != "" || e.Missing != "" || e.Marker) &&
		!slices.ContainsFunc(e.Pieces, func(p Piece) bool { return len(p.SHA256) != sha256.Size || p.Size < 0 })
}

// descend makes a segment's lines the next ones, or returns the entry that stands for a lost segment.
func (r *reader) descend(s *segment) (lost *Entry, _ error) {
	if r.enter != nil && !r.enter(s) {
		r.seen += s.Entries
		return nil, nil
	}
	lines, err := r.dir.read(s.piece())
	if err == nil {
		r.open = append(r.open, lines)
		return nil, nil
	}
	err = fmt.Errorf("the list of the names from %q to %q (%d in all) cannot be read: %w", s.First, s.Last, s.Entries, err)
	if !r.salvage {
		return nil, r.damaged(err)
	}
	r.seen, r.lost = r.seen+s.Entries, r.lost+1
	return &Entry{Path: s.First, Missing: err.Error()}, nil
}

func (r *reader) Close() error { return r.file.Close() }
