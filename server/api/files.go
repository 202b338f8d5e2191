package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// RenameFlags are those of renameat2.
type RenameFlags struct {
	NoReplace, Exchange bool
	// Whiteout leaves a character device 0:0 with mode 0 at the old name, atomically. UID and GID own
	// it.
	Whiteout bool
	UID, GID uint32
}

// WriteOptions are the options of a write to an existing file.
type WriteOptions struct {
	Size     int64   // as in PutOptions
	Append   bool    // write at the file's end, as it is when the write is applied
	Truncate bool    // truncate the file at the end of the write
	Attr     SetAttr // attributes to set atomically with the write; Size must be nil
	SHA256   []byte  // the body's digest, as in PutOptions
	Cond     Conditions
}

func inodeCall(op, method string, ino object.InodeID, sub string, query url.Values) *call {
	return &call{op: op, method: method, path: "/fs/inodes/" + ino.String() + sub, query: query, mutation: method != http.MethodGet, inodes: []object.InodeID{ino}, target: ino}
}

func entryCall(op, method string, dir object.InodeID, name string, query url.Values) *call {
	if query == nil {
		query = url.Values{}
	}
	query.Set("name", name)
	return &call{op: op, key: name, method: method, path: "/fs/dirs/" + dir.String() + "/entry", query: query, mutation: method != http.MethodGet, target: dir}
}

// changeResponse decodes Created, Removed and Written. Their Inode fields would be parsed three
// times.
type changeResponse struct {
	Attr    *Record `json:"attr"`
	Parent  *Record `json:"parent"`
	Created bool    `json:"created"`
	Offset  int64   `json:"offset"`
	Length  int64   `json:"length"`
}

func (c *Client) inode(ctx context.Context, k *call) (*object.Inode, error) {
	var out *Record
	if err := c.doRecords(ctx, k, &out); err != nil {
		return nil, err
	}
	n := out.Inode()
	return n, k.whole(nil, n)
}

// Lookup returns the inode with a name in a directory.
func (c *Client) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	return c.inode(ctx, entryCall("lookup", "GET", dir, name, nil))
}

// Resolve returns the inode at a path in a bucket, whose root is "". It does not follow symlinks.
func (c *Client) Resolve(ctx context.Context, bucket, path string) (*object.Inode, error) {
	return c.inode(ctx, &call{op: "resolve", bucket: bucket, key: path, method: "GET", path: "/fs/resolve",
		query: url.Values{"bucket": {bucket}, "path": {path}}})
}

// GetAttr returns an inode's record, with its extended attributes.
func (c *Client) GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	k := inodeCall("getattr", "GET", ino, "", nil)
	if ctx.Value(committedKey{}) != nil {
		k.set(HeaderTakesCommitted, "true")
	}
	return c.inode(ctx, k)
}

// HeaderTakesCommitted says that a reader can use an inode without the changes that mounts have queued, so that
// those mounts need not be disturbed.
const HeaderTakesCommitted = "Takes-Committed"

type committedKey struct{}

// WithCommitted makes GetAttr with ctx send HeaderTakesCommitted.
func WithCommitted(ctx context.Context) context.Context {
	return context.WithValue(ctx, committedKey{}, true)
}

// LatestNames is the response to GET /fs/inodes/INODE/names.
type LatestNames struct {
	Names []NameInDir `json:"names"`
}

// NameInDir is a name in a directory.
type NameInDir struct {
	Dir  ID   `json:"dir"`
	Name Name `json:"name"`
}

// LatestNames returns up to 16 names that an inode was given, the newest first. They may be outdated or
// incomplete, so look each one up.
func (c *Client) LatestNames(ctx context.Context, ino object.InodeID) (names []object.Spot, err error) {
	var out LatestNames
	err = c.doJSON(ctx, inodeCall("names", "GET", ino, "/names", nil), &out)
	for _, at := range out.Names {
		names = append(names, object.Spot{Dir: object.InodeID(at.Dir), Name: string(at.Name)})
	}
	return names, err
}

// GetRoom is GetAttr for a client that is about to write to the file. If free space is low, the
// record has it in Room.
func (c *Client) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return c.inode(ctx, inodeCall("getattr", "GET", ino, "", url.Values{"room": {""}}))
}

// Open is GetAttr that also returns the content of a regular file of 1 to most bytes. The content
// is nil for other files, if it cannot be read, and if its version equals known. Pass the version
// that the caller has cached as known, or 0 if it has none.
func (c *Client) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte, err error) {
	q := url.Values{"content": {strconv.Itoa(most)}}
	if known != 0 {
		q.Set("known", strconv.FormatUint(known, 10))
	}
	return c.inodeWithContent(ctx, inodeCall("open", "GET", ino, "", q))
}

func (c *Client) inodeWithContent(ctx context.Context, k *call) (n *object.Inode, content []byte, err error) {
	k.consume = func(resp *http.Response) error {
		raw, err := readAnswer(resp)
		if err != nil {
			return err
		}
		n, content, err = splitRecord(resp.Header.Get(HeaderRecord), raw)
		return err
	}
	_, err = c.do(ctx, k)
	return n, content, err
}

// splitRecord takes apart an answer of a record and, where HeaderRecord tells the
// record's length, a content.
func splitRecord(length string, raw []byte) (n *object.Inode, content []byte, err error) {
	record := len(raw)
	if length != "" {
		if record, err = strconv.Atoi(length); err != nil || record < 0 || record > len(raw) {
			return nil, nil, object.Errorf(object.KindInternal, "the server's response has %d bytes, and a record of %q; is a proxy changing it?", len(raw), length)
		}
		content = raw[record:]
	}
	var out *Record
	if err := decodeAnswer(raw[:record], &out); err != nil {
		return nil, nil, err
	}
	if out == nil || content != nil && int64(len(content)) != out.Size {
		return nil, nil, object.Errorf(object.KindInternal, "the server's response has no record, or its length differs from the file's; is a proxy changing it?")
	}
	return out.Inode(), content, nil
}

// SetAttr changes attributes, including the size, and returns the new record.
func (c *Client) SetAttr(ctx context.Context, ino object.InodeID, a SetAttr) (*object.Inode, error) {
	k, err := inodeCall("setattr", "PATCH", ino, "", nil).withJSON(a)
	if err != nil {
		return nil, err
	}
	return c.inode(ctx, k)
}

// ReadDir returns up to limit entries after cursor, and the next cursor. Pass "" to start; any name
// is a valid cursor, and the last page returns "". With plus, entries include their inodes if those
// are readily available, but without extended attributes and user metadata, which GetAttr returns.
func (c *Client) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	q := url.Values{}
	if plus {
		q.Set("plus", "")
	}
	return c.readDir(ctx, dir, "entries", cursor, limit, q)
}

// AllEntries is ReadDir with plus that also returns what mounts hide: a file that has the same name
// as a directory, and a name whose file is lost, which has no Attr.
func (c *Client) AllEntries(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	return c.readDir(ctx, dir, "entries", cursor, limit, url.Values{"all": {""}})
}

func (c *Client) readDir(ctx context.Context, dir object.InodeID, what, cursor string, limit int, q url.Values) ([]object.DirEntry, string, error) {
	return c.dirPage(ctx, &call{op: "readdir", method: "GET", path: "/fs/dirs/" + dir.String() + "/" + what, query: q, target: dir}, cursor, limit)
}

func (c *Client) dirPage(ctx context.Context, k *call, cursor string, limit int) ([]object.DirEntry, string, error) {
	if cursor != "" {
		k.query.Set("cursor", cursor)
	}
	if limit > 0 {
		k.query.Set("limit", strconv.Itoa(limit))
	}
	var page DirPage
	if err := c.doRecords(ctx, k, &page); err != nil {
		return nil, "", err
	}
	out := make([]object.DirEntry, len(page.Entries))
	for i, e := range page.Entries {
		out[i] = object.DirEntry{Dentry: object.Dentry{Name: string(e.Name), Inode: object.InodeID(e.ID), Type: object.FileType(e.Type)}, Attr: e.Attr.Inode(), Plain: e.Plain}
	}
	return out, string(page.Cursor), nil
}

// Create creates an inode of any type. If the name is taken, it fails with KindExists if
// node.Exclusive is set, and otherwise returns the existing regular file, with created false.
func (c *Client) Create(ctx context.Context, dir object.InodeID, name string, node NewNode) (ino *object.Inode, created bool, err error) {
	k, err := entryCall("create", "POST", dir, name, nil).withJSON(node)
	if err != nil {
		return nil, false, err
	}
	var out changeResponse
	err = c.doJSON(ctx, k, &out)
	return out.Attr.Inode(), out.Created, err
}

// Make is an exclusive Create that also returns the directory's updated record, without extended
// attributes. That is nil if the node could not provide it.
func (c *Client) Make(ctx context.Context, dir object.InodeID, name string, node NewNode) (n, parent *object.Inode, err error) {
	node.Exclusive = true
	k, err := entryCall("create", "POST", dir, name, url.Values{"parent": {""}}).withJSON(node)
	if err != nil {
		return nil, nil, err
	}
	var out changeResponse
	err = c.doJSON(ctx, k, &out)
	return out.Attr.Inode(), out.Parent.Inode(), err
}

// CreateWith atomically creates a regular file with its content and attributes. It fails with
// KindExists if the name is taken.
func (c *Client) CreateWith(ctx context.Context, dir object.InodeID, name string, node NewNode, body io.Reader, o WriteOptions) (*object.Inode, error) {
	k := entryCall("create", "PUT", dir, name, nil)
	raw, err := json.Marshal(node)
	if err != nil {
		return nil, k.fail(&object.Error{Kind: object.KindInvalid, Err: err})
	}
	k.set(HeaderNode, string(raw))
	if err := o.stamp(k, body); err != nil {
		return nil, err
	}
	return c.inode(ctx, k)
}

// Tmpfile creates a regular file without a name, which exists for as long as this client's session
// has a reference to it. Link can give it a name, unless node.Exclusive is set.
func (c *Client) Tmpfile(ctx context.Context, dir object.InodeID, node NewNode) (*object.Inode, error) {
	k, err := (&call{op: "tmpfile", method: "POST", path: "/fs/dirs/" + dir.String() + "/tmpfile", mutation: true}).withJSON(TmpfileRequest{c.session.Load().id, node})
	if err != nil {
		return nil, err
	}
	return c.inode(ctx, k)
}

// Link creates a hard link to an inode.
func (c *Client) Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error) {
	k := entryCall("link", "POST", dir, name, nil)
	k.path, k.inodes = "/fs/dirs/"+dir.String()+"/link", []object.InodeID{ino}
	k, err := k.withJSON(LinkRequest{ID(ino)})
	if err != nil {
		return nil, err
	}
	return c.inode(ctx, k)
}

// Unlink removes the name of anything but a directory.
func (c *Client) Unlink(ctx context.Context, dir object.InodeID, name string) error {
	return c.doJSON(ctx, entryCall("unlink", "DELETE", dir, name, nil), nil)
}

// Rmdir removes an empty directory.
func (c *Client) Rmdir(ctx context.Context, dir object.InodeID, name string) error {
	return c.doJSON(ctx, entryCall("rmdir", "DELETE", dir, name, url.Values{"dir": {""}}), nil)
}

// Remove is Unlink that also returns the directory's updated record, as Make does.
func (c *Client) Remove(ctx context.Context, dir object.InodeID, name string) (parent *object.Inode, err error) {
	var out changeResponse
	err = c.doRecords(ctx, entryCall("unlink", "DELETE", dir, name, url.Values{"parent": {""}}), &out)
	return out.Parent.Inode(), err
}

// Rename moves an entry. It replaces the target, unless the flags say otherwise.
func (c *Client) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f RenameFlags) error {
	k, err := renameCall(object.Spot{Dir: dir, Name: name}, object.Spot{Dir: newDir, Name: newName}, f)
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// ReadRange reads a file into dst, starting at off, and returns the number of bytes. That is less
// than len(dst) only at the end of the file. If version is not 0, it fails with KindPrecondition
// unless the content has that version.
func (c *Client) ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (int, error) {
	k := contentCall(ino, off, int64(len(dst)), version)
	k.read = &fileRange{Inode: ino, Offset: off, Length: int64(len(dst))}
	return c.readRange(ctx, k, off, dst)
}

func (c *Client) readRange(ctx context.Context, k *call, off int64, dst []byte) (int, error) {
	if len(dst) == 0 {
		return 0, nil
	}
	n := 0
	k.consume = func(resp *http.Response) (err error) {
		if err := checkRange(resp, contentRange(off, int64(len(dst)))); err != nil {
			return err
		}
		n, err = io.ReadFull(resp.Body, dst)
		if err == nil || errors.Is(err, io.EOF) || int64(n) == resp.ContentLength {
			return nil
		}
		return brokeOff(err)
	}
	_, err := c.do(ctx, k)
	if object.IsKind(err, object.KindRange) {
		return 0, nil // behind the end
	}
	if err != nil {
		return 0, err
	}
	return n, nil
}

// Seek returns the first offset at or after off that has data or, if hole is set, that is in a
// hole. The end of the file counts as a hole. It works in blocks of the given size, at least 1, and
// a block with any data counts as data. It fails with KindRange if off is outside the file, or if
// no data follows.
func (c *Client) Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error) {
	return c.seek(ctx, inodeCall("seek", "GET", ino, "/seek", url.Values{}), off, block, hole)
}

func (c *Client) seek(ctx context.Context, k *call, off, block int64, hole bool) (int64, error) {
	k.query.Set("offset", strconv.FormatInt(off, 10))
	k.query.Set("block", strconv.FormatInt(block, 10))
	if hole {
		k.query.Set("hole", "")
	}
	var out Place
	err := c.doJSON(ctx, k, &out)
	return out.Offset, err
}

// Fingerprints is the response of GET /fs/inodes/{inode}/fingerprints.
type Fingerprints struct {
	Blocks []byte `json:"blocks,omitempty"`
}

// Fingerprints returns 16 bytes for each 1 MiB block of a file, in the aligned 64 MiB that have off.
// Blocks with the same fingerprint have the same content, in any version. The last ones may be
// missing. It fails with KindPrecondition unless the content has the given version.
func (c *Client) Fingerprints(ctx context.Context, ino object.InodeID, version uint64, off int64) ([]byte, error) {
	var out Fingerprints
	q := url.Values{"version": {strconv.FormatUint(version, 10)}, "offset": {strconv.FormatInt(off, 10)}}
	err := c.doJSON(ctx, inodeCall("fingerprints", "GET", ino, "/fingerprints", q), &out)
	return out.Blocks, err
}

// OpenRange streams n bytes of a file, starting at off, or the rest of it if n is negative. The
// caller must close the stream. A truncated response ends in an error.
func (c *Client) OpenRange(ctx context.Context, ino object.InodeID, off, n int64, version uint64) (io.ReadCloser, error) {
	return c.openRange(ctx, contentCall(ino, off, n, version), off, n)
}

func (c *Client) openRange(ctx context.Context, k *call, off, n int64) (io.ReadCloser, error) {
	resp, err := c.do(ctx, k)
	if object.IsKind(err, object.KindRange) {
		return http.NoBody, nil
	}
	if err != nil {
		return nil, err
	}
	if err := checkRange(resp, contentRange(off, n)); err != nil {
		resp.Body.Close()
		return nil, object.WithOp(err, "read", "", "")
	}
	return resp.Body, nil
}

// contentRange is n bytes from off on, or all of them with n < 0.
func contentRange(off, n int64) object.Range {
	if n < 0 {
		return object.Range{Start: off, End: -1}
	}
	return object.Range{Start: off, End: off + n - 1}
}

func contentCall(ino object.InodeID, off, n int64, version uint64) *call {
	k := inodeCall("read", "GET", ino, "/content", nil)
	if version != 0 {
		k.query = url.Values{"version": {strconv.FormatUint(version, 10)}}
	}
	if n < 0 || n > maxHinted {
		k.target = 0
	}
	k.set("Range", "bytes="+rangeSpec(contentRange(off, n)))
	return k
}

// stamp puts the options and the body into a call.
func (o WriteOptions) stamp(k *call, body io.Reader) error {
	k.body, k.size = body, o.Size
	if !o.Attr.IsZero() {
		raw, err := json.Marshal(o.Attr)
		if err != nil {
			return k.fail(&object.Error{Kind: object.KindInvalid, Err: err})
		}
		k.set(HeaderAttr, string(raw))
	}
	if o.SHA256 != nil {
		k.set("Content-Digest", contentDigest(o.SHA256))
	}
	o.Cond.stamp(k)
	return nil
}
