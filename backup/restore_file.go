package backup

import (
	"bytes"
	"context"
	"errors"
	"maps"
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

// make makes a file, or anything else that is no directory, for a user who may not store versions.
func (t *restoring) make(ctx context.Context, at object.InodeID, name string, e *Entry) error {
	want := e.Node.Inode
	if t.resumed {
		have, err := t.find(ctx, at, name, e)
		if err != nil {
			return err
		}
		if have != nil && sameFile(have, want) {
			t.made(e, have.ID)
			return nil
		}
		if have != nil {
			return errInUse()
		}
	}
	if e.Encrypted && !t.encrypts {
		return object.Errorf(object.KindNotSupported, "it was encrypted, and restoring that needs the owner role. Or pass --without-encryption to restore it as plaintext")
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
	if e.mayHaveLinks() {
		t.linked[e.Path] = restoredFile{id, e}
	}
	if t.occupied && t.hasPublicACL(e) {
		t.toPublish = append(t.toPublish, restoredFile{id, e})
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

// sameFile is same, whether or not the restore had to change the ETag in the file's record.
func sameFile(have, want *object.Inode) bool {
	return have.Type == want.Type && (same(have, want) || same(have, withRecordFor(want, have.ETagValue)))
}

// same reports that a file is what was to be made: the last step gives it its name.
func same(have, want *object.Inode) bool {
	return have.Size == want.Size && have.Mode == want.Mode && have.UID == want.UID && have.GID == want.GID && have.Mtime == want.Mtime &&
		have.Rdev == want.Rdev && have.Target == want.Target && have.ContentType == want.ContentType && maps.Equal(have.Meta, want.Meta) &&
		maps.EqualFunc(withoutACL(have.Xattrs), withoutACL(want.Xattrs), bytes.Equal) &&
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
	content, err := t.readSmall(e.Pieces)
	if err != nil {
		return nil, err
	}
	n, err := t.client.CreateWith(ctx, at, name, node, content, o)
	if t.o.Moved != nil && err == nil {
		t.o.Moved(want.Size)
	}
	return n, err
}

// readSmall returns the content of a small file, checked before any of it is sent.
func (t *restoring) readSmall(list []Piece) (*bytes.Reader, error) {
	var content []byte
	for _, p := range list {
		raw, err := t.dir.read(p)
		if err != nil {
			return nil, err
		}
		content = append(content, raw...)
	}
	return bytes.NewReader(content), nil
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
