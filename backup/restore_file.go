package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// inOne is the largest file that is sent as one body, which the server takes by default.
	inOne = 5 << 30
	// inHeader bounds the attributes that go with it: they travel in a header.
	inHeader = 8 << 10
	// staged begins the name of what is not whole yet.
	staged = ".bucketdb-restoring-"
)

// make makes a file, or anything else that is no directory.
func (t *restoring) make(ctx context.Context, at object.InodeID, name string, e *Entry) error {
	want := e.Node.Inode
	if t.resumed {
		have, err := t.find(ctx, at, name, e)
		if err != nil {
			return err
		}
		if have != nil && have.Type == want.Type && same(have, withRecordFor(want, have.ETagValue)) {
			t.made(e, have.ID)
			return nil
		}
		if have != nil {
			return object.Errorf(object.KindExists, "skipped because the name is now in use")
		}
	}
	n, err := (*object.Inode)(nil), error(nil)
	simple := usual(name) && fitsOneBody(e) && isLight(want) && !needsNewETag(want)
	if simple {
		n, err = t.whole(ctx, at, name, e, want)
	}
	if !simple || object.IsKind(err, object.KindTooLarge) || taken(err) { // by a directory, perhaps
		n, err = t.stage(ctx, at, name, e)
	}
	if err != nil {
		return err
	}
	t.made(e, n.ID)
	return nil
}

// made notes a file that is there. A restore that goes on counts what it finds, too.
func (t *restoring) made(e *Entry, id object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.Bytes += e.Node.Size
	if e.Node.Nlink > 1 {
		t.linked[e.Path] = id
	}
}

// find is what has an entry's name now; nil: nothing.
func (t *restoring) find(ctx context.Context, at object.InodeID, name string, e *Entry) (n *object.Inode, err error) {
	if usual(name) {
		if n, err = t.client.Lookup(ctx, at, name); err == nil && !n.IsDir() {
			return n, nil
		}
	}
	if !usual(name) || err == nil { // an object beside a directory
		n, err = t.client.Attributes(ctx, t.bucket, string(e.Path))
	}
	if object.IsKind(err, object.KindNotFound) {
		return nil, nil
	}
	return n, err
}

// same reports that a file is what was to be made: the last step gives it its name.
func same(have, want *object.Inode) bool {
	return have.Size == want.Size && have.Mode == want.Mode && have.UID == want.UID && have.GID == want.GID && have.Mtime == want.Mtime &&
		have.Rdev == want.Rdev && have.Target == want.Target && have.ContentType == want.ContentType && maps.Equal(have.Meta, want.Meta) &&
		maps.EqualFunc(withoutRoot(have.Xattrs), withoutRoot(want.Xattrs), bytes.Equal) &&
		(have.SHA256 == nil || want.SHA256 == nil || bytes.Equal(have.SHA256, want.SHA256))
}

// fitsOneBody reports whether a file's content can be sent in one request, and so keep its ETag.
func fitsOneBody(e *Entry) bool {
	return e.Node.Type == object.TypeRegular && isDense(e) && e.Node.Size <= inOne
}

// isDense reports a content without holes.
func isDense(e *Entry) bool {
	at := int64(0)
	for _, p := range e.Pieces {
		if p.Offset != at {
			return false
		}
		at += p.Size
	}
	return at == e.Node.Size
}

// isLight reports that all attributes can go with the body.
func isLight(n *object.Inode) bool {
	return n.Xattrs[object.XattrACL] == nil && object.AttributeBytes(n.Xattrs, n.Meta) <= inHeader
}

func xattrsOf(n *object.Inode) (list []api.Xattr) {
	for _, name := range slices.Sorted(maps.Keys(n.Xattrs)) {
		list = append(list, api.Xattr{Name: api.Name(name), Value: n.Xattrs[name]})
	}
	return list
}

// whole makes a file with the content of e and the attributes of want in one step.
func (t *restoring) whole(ctx context.Context, at object.InodeID, name string, e *Entry, want *object.Inode) (*object.Inode, error) {
	node := api.NewNode{Type: api.Type(want.Type), Mode: want.Mode, UID: want.UID, GID: want.GID, Exclusive: true, Xattrs: xattrsOf(want), ETag: want.ETagValue}
	o := api.WriteOptions{Size: want.Size, SHA256: want.SHA256, Attr: timesOf(want)}
	o.Attr.ContentType, o.Attr.Meta = &want.ContentType, want.Meta
	if len(e.Pieces) == 1 {
		o.SHA256 = e.Pieces[0].SHA256
	}
	if want.Size > smallFile {
		body := &pieces{dir: t.dir, list: e.Pieces, moved: t.o.Moved}
		defer body.Close()
		return t.client.CreateWith(ctx, at, name, node, body, o)
	}
	var content []byte
	for _, p := range e.Pieces {
		raw, err := t.dir.read(p)
		if err != nil {
			return nil, err
		}
		content = append(content, raw...)
	}
	n, err := t.client.CreateWith(ctx, at, name, node, bytes.NewReader(content), o)
	if t.o.Moved != nil && err == nil {
		t.o.Moved(want.Size)
	}
	return n, err
}

func timesOf(n *object.Inode) api.SetAttr { return api.SetAttr{Atime: &n.Atime, Mtime: &n.Mtime} }

// stage makes a file under another name, step by step, and then gives it its own.
func (t *restoring) stage(ctx context.Context, at object.InodeID, name string, e *Entry) (n *object.Inode, err error) {
	want := e.Node.Inode
	tmp := staged + want.ID.String()
	if t.resumed {
		if err := t.client.Unlink(ctx, at, tmp); err != nil && !object.IsKind(err, object.KindNotFound) {
			return nil, err
		}
	}
	filled := fitsOneBody(e)
	if filled {
		n, err = t.whole(ctx, at, tmp, e, &object.Inode{Type: want.Type, Mode: 0o600, Size: want.Size, SHA256: want.SHA256, ETagValue: want.ETagValue})
	}
	if !filled || object.IsKind(err, object.KindTooLarge) {
		filled = false
		n, _, err = t.client.Create(ctx, at, tmp, api.NewNode{Type: api.Type(want.Type), Mode: 0o600, Rdev: want.Rdev, Target: api.Name(want.Target), Exclusive: true})
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, t.client.Unlink(context.WithoutCancel(ctx), at, tmp))
		}
	}()
	if !filled {
		if n, err = t.fill(ctx, n, e); err != nil {
			return nil, err
		}
	}
	if err := t.dress(ctx, n.ID, withRecordFor(want, n.ETagValue)); err != nil {
		return nil, err
	}
	if usual(name) {
		err = t.client.Rename(ctx, at, tmp, at, name, api.RenameFlags{NoReplace: true})
	}
	if !usual(name) || taken(err) { // a directory has the name, too: only a key tells them apart
		dir := strings.TrimSuffix(string(e.Path), name)
		err = t.client.RenameObject(ctx, t.bucket, dir+tmp, api.Target{Key: e.Path, NoReplace: true})
	}
	return n, err
}

// taken reports that a mount could not use a name: what has it may be a directory, beside which an object can stand.
func taken(err error) bool {
	return object.IsKind(err, object.KindExists) || object.IsKind(err, object.KindIsDirectory)
}

// fill writes a file's content, and leaves its holes. It returns the file as it is then.
func (t *restoring) fill(ctx context.Context, n *object.Inode, e *Entry) (*object.Inode, error) {
	for i := range e.Pieces {
		if err := t.write(ctx, n.ID, e.Pieces[i:i+1]); err != nil {
			return nil, err
		}
	}
	if e.Node.Type != object.TypeRegular {
		return n, nil
	}
	return t.client.SetAttr(ctx, n.ID, api.SetAttr{Size: &e.Node.Size}) // it may end in a hole
}

// write writes one piece of a file.
func (t *restoring) write(ctx context.Context, id object.InodeID, one []Piece) error {
	body := &pieces{dir: t.dir, list: one, moved: t.o.Moved}
	defer body.Close()
	_, _, err := t.client.Write(ctx, id, one[0].Offset, body, api.WriteOptions{Size: one[0].Size, SHA256: one[0].SHA256})
	return err
}

// dress gives an inode the attributes that it had. A change of the owner takes capabilities away, and an access control
// list changes the mode: so the extended ones come last.
func (t *restoring) dress(ctx context.Context, id object.InodeID, n *object.Inode) error {
	a := timesOf(n)
	a.UID, a.GID, a.Meta = &n.UID, &n.GID, n.Meta
	if n.Type != object.TypeSymlink {
		a.Mode = &n.Mode
	}
	if n.ContentType != "" {
		a.ContentType = &n.ContentType
	}
	if _, err := t.client.SetAttr(ctx, id, a); err != nil {
		return err
	}
	for _, x := range xattrsOf(n) {
		if string(x.Name) == attrRestoring {
			continue
		}
		if err := t.client.SetXattr(ctx, id, string(x.Name), x.Value, false, false); err != nil {
			return err
		}
	}
	return nil
}

// pieces is a body made of pieces that follow each other. Each is compared with its SHA-256 before its last bytes are
// given away, so that nobody takes a damaged one for whole. A client that sends it again seeks to its start.
type pieces struct {
	dir   *Dir
	list  []Piece
	moved func(int64)

	pos  int64 // from the start of the first
	next int   // in list
	left int64 // of the open one
	file *os.File
	sum  hash.Hash
}

func (p *pieces) Read(b []byte) (int, error) {
	for p.file == nil {
		if p.next == len(p.list) {
			return 0, io.EOF
		}
		f, err := os.Open(p.dir.piecePath(p.list[p.next].SHA256))
		if err != nil {
			return 0, err
		}
		p.file, p.left, p.sum = f, p.list[p.next].Size, sha256.New()
	}
	n, err := p.file.Read(b[:min(int64(len(b)), p.left)])
	p.sum.Write(b[:n])
	p.pos += int64(n)
	if p.left -= int64(n); p.left == 0 && !bytes.Equal(p.sum.Sum(nil), p.list[p.next].SHA256) || err == io.EOF {
		return 0, damagedPiece(p.file.Name())
	}
	if p.moved != nil {
		p.moved(int64(n))
	}
	if p.left == 0 {
		p.next++
		err = p.Close()
	}
	return n, err
}

// Seek goes to the start, or tells where the end is.
func (p *pieces) Seek(offset int64, whence int) (int64, error) {
	switch {
	case whence == io.SeekEnd && offset == 0:
		size := int64(0)
		for _, x := range p.list {
			size += x.Size
		}
		return size, nil
	case whence == io.SeekCurrent && offset == 0:
		return p.pos, nil
	case whence == io.SeekStart && offset == 0:
		p.pos, p.next = 0, 0
		return 0, p.Close()
	}
	return 0, os.ErrInvalid
}

// Close closes the piece that is open.
func (p *pieces) Close() error {
	if p.file == nil {
		return nil
	}
	f := p.file
	p.file = nil
	return f.Close()
}
