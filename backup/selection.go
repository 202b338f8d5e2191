package backup

import (
	"context"
	"io"
	"iter"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// scope is the path that a user has chosen. "" is the whole bucket, "a/" a directory with all that is in
// it, and "a" either that or a file.
type scope string

func (s scope) has(path api.Name) bool {
	rest, ok := strings.CutPrefix(string(path), string(s))
	return ok && (s == "" || rest == "" || rest[0] == '/' || s[len(s)-1] == '/')
}

// isBelow reports whether a path is that of a directory on the way to the scope.
func (s scope) isBelow(path api.Name) bool {
	return (path == "" || path[len(path)-1] == '/') && strings.HasPrefix(string(s), string(path))
}

// needs reports whether a segment may have entries in the scope, or on the way to it.
func (s scope) needs(seg *segment) bool {
	if seg.Last >= api.Name(s) && (seg.First <= api.Name(s) || strings.HasPrefix(string(seg.First), string(s))) {
		return true
	}
	for i := range len(s) {
		if dir := api.Name(s[:i]); s.isBelow(dir) && seg.First <= dir && dir <= seg.Last {
			return true
		}
	}
	return false
}

// selection reads the entries of a scope and the directories that lead to it. A hard link comes with its
// Node and Pieces, and the first name of a file that the scope has is no link.
type selection struct {
	*reader
	scope   scope
	linked  map[api.Name]*Entry   // in format 1, the first names of files that have several
	renamed map[api.Name]api.Name // first names outside the scope, and those that take their place
}

func (d *Dir) openSelection(s Snapshot, path string) (*selection, error) {
	r, err := d.openSnapshot(s.path)
	if err != nil {
		return nil, err
	}
	r.enter, r.salvage = scope(path).needs, true
	return &selection{reader: r, scope: scope(path), linked: map[api.Name]*Entry{}, renamed: map[api.Name]api.Name{}}, nil
}

func (s *selection) next() (*Entry, error) {
	for {
		lostBefore := s.lost
		e, err := s.reader.next()
		if err != nil {
			return nil, err
		}
		if s.Header.Format == flatFormat && e.Node.Inode != nil && !e.Node.IsDir() && e.Node.Nlink > 1 {
			s.linked[e.Path] = e
		}
		if s.lost > lostBefore || s.scope.has(e.Path) || s.scope.isBelow(e.Path) {
			return s.resolve(*e), nil
		}
	}
}

func (s *selection) resolve(e Entry) *Entry {
	if first := s.linked[e.Link]; first != nil {
		e.Node, e.Pieces = first.Node, first.Pieces
	}
	switch {
	case e.Link == "" || e.Missing != "":
	case e.Node.Inode == nil:
		e.Missing = "it is a hard link to " + string(e.Link) + ", which is missing"
	case s.scope.has(e.Link):
	case s.renamed[e.Link] != "":
		e.Link = s.renamed[e.Link]
	default:
		s.renamed[e.Link], e.Link = e.Path, ""
	}
	if e.Node.Inode != nil {
		e.Node.Inode = new(*e.Node.Inode) // a restore changes it, and links share it
	}
	return &e
}

// Entries returns the entries of a snapshot that are a path or lie below it; "" is the whole bucket.
// Hard links have their Node and Pieces. A part of the list that is damaged is one entry with Missing.
// The last result is an error if the snapshot cannot be read, and KindNotFound if it lacks the path.
func (d *Dir) Entries(ctx context.Context, s Snapshot, path string) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		if err := d.eachEntry(ctx, s, path, func(e *Entry) bool { return yield(e, nil) }); err != nil {
			yield(nil, err)
		}
	}
}

func (d *Dir) eachEntry(ctx context.Context, s Snapshot, path string, visit func(*Entry) bool) error {
	unlock, err := d.lockForReading(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	in, err := d.openSelection(s, path)
	if err != nil {
		return err
	}
	defer in.Close()
	for found := false; ctx.Err() == nil; {
		e, err := in.next()
		switch {
		case err == io.EOF && !found:
			return object.Errorf(object.KindNotFound, "the snapshot %s of %s has no path %q", s.Name, s.Bucket, path)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case in.scope.has(e.Path) || e.Missing != "":
			if found = true; !visit(e) {
				return nil
			}
		}
	}
	return ctx.Err()
}
