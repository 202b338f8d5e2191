package server

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nodeOf checks a NewNode from the wire.
func nodeOf(in api.NewNode) (replication.NewNode, error) {
	out := replication.NewNode{Type: object.FileType(in.Type), Mode: in.Mode, UID: in.UID, GID: in.GID, Rdev: in.Rdev, Target: string(in.Target), Umasked: in.Umasked, ETag: in.ETag}
	switch {
	case in.Type == 0:
		return out, object.Errorf(object.KindInvalid, "a new node needs its type: file, dir, symlink, fifo, socket, char or block")
	case in.Umasked&^0o777 != 0:
		return out, object.Errorf(object.KindInvalid, "umasked %o has bits outside 0777", in.Umasked)
	case in.Mode&^0o7777 != 0:
		return out, object.Errorf(object.KindInvalid, "mode %o has bits outside 07777", in.Mode)
	case len(in.Target) > object.MaxSymlink:
		return out, object.Errorf(object.KindNameTooLong, "the link's target has %d bytes; up to %d are allowed", len(in.Target), object.MaxSymlink)
	case in.Type == api.Type(object.TypeDirectory) && (len(in.Xattrs) > 0 || in.ETag != ""):
		return out, object.Errorf(object.KindInvalid, "a new directory cannot have extended attributes or an ETag: set them after creating it")
	case len(in.ETag) > maxETag || strings.ContainsFunc(in.ETag, func(r rune) bool { return r <= ' ' || r == '"' || r > '~' }):
		return out, object.Errorf(object.KindInvalid, "%q is not an entity tag: use up to %d visible ASCII characters without quotes", in.ETag, maxETag)
	}
	return out, xattrsOf(in.Xattrs, &out)
}

// maxETag is the longest ETag that a new file is given.
const maxETag = 128

// xattrsOf gives a new node its extended attributes.
func xattrsOf(list []api.Xattr, out *replication.NewNode) error {
	if len(list) == 0 {
		return nil
	}
	out.Xattrs = make(map[string][]byte, len(list))
	for _, x := range list {
		name := string(x.Name)
		if err := checkXattr(name); err != nil {
			return err
		}
		if name == object.XattrACL || name == object.XattrDefaultACL {
			return object.Errorf(object.KindInvalid, "%s also changes the mode: set it after creating the file", name)
		}
		if len(x.Value) > object.MaxXattrValue {
			return object.Errorf(object.KindTooLarge, "the extended attribute %s has %d bytes; up to %d are allowed", name, len(x.Value), object.MaxXattrValue)
		}
		out.Xattrs[name] = x.Value
	}
	if object.AttributeBytes(out.Xattrs, nil) > object.MaxXattrTotal {
		return object.Errorf(object.KindTooLarge, "the extended attributes exceed %d bytes in total", object.MaxXattrTotal)
	}
	return nil
}

// create is POST /fs/dirs/:inode/entry?name=.
func (s fileAPI) create(c *gin.Context) error {
	dir, name, q, err := s.dirAndNewName(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.NewNode](c, s.Server)
	if err != nil {
		return err
	}
	node, err := nodeOf(in)
	if err != nil {
		return err
	}
	if err := s.allowNew(c, node); err != nil {
		return err
	}
	n, created, err := s.fileStore.Create(ctx, dir, name, node, in.Exclusive)
	if err == nil {
		err = s.markCreated(c, dir, name, n)
	}
	if err != nil {
		return object.WithOp(err, "create", "", name)
	}
	status := http.StatusOK
	if created {
		status = http.StatusCreated
	}
	out := api.Created{Inode: s.withRoom(c, n), Created: created}
	if q.Has("parent") {
		out.Parent = s.parent(c, dir)
	}
	return s.writeJSON(c, status, out)
}

// tmpfile is POST /fs/dirs/:inode/tmpfile.
func (s fileAPI) tmpfile(c *gin.Context) error {
	dir, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.TmpfileRequest](c, s.Server)
	if err != nil {
		return err
	}
	session, err := object.ParseClientID(in.Session)
	if err != nil {
		return err
	}
	node, err := nodeOf(in.Node)
	if err == nil && node.Type != object.TypeRegular {
		err = object.Errorf(object.KindInvalid, "only a regular file can be created without a name")
	}
	if err == nil {
		err = s.allowNew(c, node)
	}
	if err != nil {
		return err
	}
	n, err := s.fileStore.Tmpfile(ctx, session, dir, node, !in.Node.Exclusive)
	if err != nil {
		return object.WithOp(err, "tmpfile", "", "")
	}
	s.markFound(c, n)
	return s.writeJSON(c, http.StatusCreated, s.withRoom(c, n))
}

// content reads what a write by inode has in common: body, attributes that
// travel with it, digests, conditions.
func (s fileAPI) content(c *gin.Context) (ctx context.Context, r io.Reader, o replication.WriteOptions, err error) {
	if ctx, o.Cond, err = change(c); err != nil {
		return
	}
	if r, o.Size, err = s.openWhole(c); err != nil {
		return
	}
	if raw := c.GetHeader(api.HeaderAttr); raw != "" {
		var a api.SetAttr
		if err = decodeJSON(api.HeaderAttr+" header", []byte(raw), &a); err != nil {
			return
		}
		if a.Size != nil {
			err = object.Errorf(object.KindInvalid, "%s cannot set the size in a write; use ?truncate", api.HeaderAttr)
			return
		}
		if o.Attr, err = setAttrOf(a); err != nil {
			return
		}
	}
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return
	}
	r, err = httpx.VerifyWhole(r, o.Size, digests)
	return
}

// createWith is PUT /fs/dirs/:inode/entry?name=: a file with its whole content.
func (s fileAPI) createWith(c *gin.Context) error {
	dir, name, _, err := s.dirAndNewName(c)
	if err != nil {
		return err
	}
	in := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	if raw := c.GetHeader(api.HeaderNode); raw != "" {
		if err := decodeJSON(api.HeaderNode+" header", []byte(raw), &in); err != nil {
			return err
		}
	}
	node, err := nodeOf(in)
	if err != nil {
		return err
	}
	ctx, r, o, err := s.content(c)
	if err != nil {
		return err
	}
	if err := s.allowNew(c, node); err != nil {
		return err
	}
	n, err := s.fileStore.CreateWith(ctx, dir, name, node, r, o)
	if err == nil {
		err = s.markCreated(c, dir, name, n)
	}
	if err != nil {
		return object.WithOp(err, "create", "", name)
	}
	s.metrics.received.Add(float64(n.Size))
	return s.writeJSON(c, http.StatusCreated, s.shown(c, n))
}

// writeContent is PUT /fs/inodes/:inode/content?offset=N|append[&truncate].
func (s fileAPI) writeContent(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	if q.Has("append") == q.Has("offset") {
		return object.Errorf(object.KindInvalid, "a write needs either offset=N or append")
	}
	offset, err := httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize)
	if err != nil {
		return err
	}
	ctx, r, o, err := s.content(c)
	if err != nil {
		return err
	}
	o.Append, o.Truncate = q.Has("append"), q.Has("truncate")
	n, at, err := s.fileStore.Write(ctx, ino, offset, r, o)
	if err != nil {
		return object.WithOp(err, "write", "", "")
	}
	s.metrics.received.Add(float64(max(o.Size, 0)))
	return s.writeJSON(c, http.StatusOK, api.Written{Inode: s.withRoom(c, n), Offset: at})
}

// punch is DELETE /fs/inodes/:inode/content?offset=&length=[&grow].
func (s fileAPI) punch(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	if !q.Has("offset") || !q.Has("length") {
		return object.Errorf(object.KindInvalid, "a hole needs offset=N and length=N")
	}
	offset, err := httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize)
	if err != nil {
		return err
	}
	least := int64(1)
	if q.Has("grow") {
		least = 0
	}
	length, err := httpx.IntParam(q, "length", 0, least, object.MaxFileSize)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	n, err := s.fileStore.Punch(ctx, ino, offset, length, q.Has("grow"))
	return s.attr(c, n, err, "punch", "")
}

// copyRange is POST /fs/inodes/:inode/copy.
func (s fileAPI) copyRange(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.CopyRange](c, s.Server)
	if err != nil {
		return err
	}
	if in.Source == 0 || in.SourceOffset < 0 || in.Offset < 0 || in.Length < 0 ||
		in.Offset > object.MaxFileSize-in.Length || in.SourceOffset > object.MaxFileSize-in.Length {
		return object.Errorf(object.KindInvalid, "a copy needs a source, and offsets and a length between 0 and the maximum file size")
	}
	if err := s.authorizeInode(c, object.InodeID(in.Source), auth.Read); err != nil {
		return err
	}
	n, copied, err := s.fileStore.CopyRange(ctx, object.InodeID(in.Source), in.SourceOffset, ino, in.Offset, in.Length)
	if err != nil {
		return object.WithOp(err, "copy range", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Written{Inode: s.shown(c, n), Offset: in.Offset, Length: copied})
}

// draft is POST /fs/inodes/:inode/draft.
func (s fileAPI) draft(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	n, err := s.fileStore.Draft(ctx, ino)
	if err != nil {
		return object.WithOp(err, "draft", "", "")
	}
	if n != nil && n.DraftOf == ino { // a token that was used before is answered with anything
		s.markFound(c, n)
	}
	return s.writeJSON(c, http.StatusCreated, s.shown(c, n))
}

// publish is POST /fs/inodes/:inode/publish.
func (s fileAPI) publish(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.Publish](c, s.Server)
	if err != nil {
		return err
	}
	a, err := setAttrOf(in.Attr)
	if err != nil {
		return err
	}
	var n *object.Inode
	if in.Discard {
		n, err = s.fileStore.Discard(ctx, ino, object.InodeID(in.Draft))
	} else {
		var steps []uint64
		n, steps, err = s.fileStore.PublishSteps(ctx, ino, object.InodeID(in.Draft), in.MinSize, a)
		setSteps(c, steps)
	}
	if err != nil {
		return object.WithOp(err, "publish", "", "")
	}
	return s.writeJSON(c, http.StatusOK, s.withRoom(c, n))
}

// setXattr is PUT /fs/inodes/:inode/xattr?name=.
func (s fileAPI) setXattr(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if err := s.allowXattr(c, ino, q.Get("name")); err != nil {
		return err
	}
	return s.writeXattr(ctx, c, ino, q.Get("name"), q, nil) // mounts and backups bring back what was there, whatever it is
}

// removeXattr is DELETE /fs/inodes/:inode/xattr?name=.
func (s fileAPI) removeXattr(c *gin.Context) error {
	ino, name, _, err := dirAndName(c)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if err := s.allowXattr(c, ino, name); err != nil {
		return err
	}
	if err := s.fileStore.RemoveXattr(ctx, ino, name); err != nil {
		return object.WithOp(err, "remove xattr", "", name)
	}
	return s.noContent(c)
}

// accessed is POST /fs/accessed.
func (s fileAPI) accessed(c *gin.Context) error {
	ctx, in, err := request[api.AccessedRequest](c, s.Server)
	if err != nil {
		return err
	}
	if len(in.Reads) > api.MaxAccesses {
		return object.Errorf(object.KindInvalid, "%d reads are reported in one request; up to %d are allowed", len(in.Reads), api.MaxAccesses)
	}
	reads, inos := make([]replication.Access, len(in.Reads)), make([]object.InodeID, len(in.Reads))
	for i, a := range in.Reads {
		if a.Inode == 0 {
			return object.Errorf(object.KindInvalid, "an inode number is empty")
		}
		reads[i] = replication.Access{Inode: object.InodeID(a.Inode), Was: a.Was, At: a.At}
		inos[i] = reads[i].Inode
	}
	if inos, err = s.authorizedInodes(c, inos, auth.Read); err != nil {
		return err
	}
	slices.Sort(inos)
	reads = slices.DeleteFunc(reads, func(a replication.Access) bool { _, ok := slices.BinarySearch(inos, a.Inode); return !ok })
	if err := s.fileStore.Accessed(ctx, reads); err != nil {
		return object.WithOp(err, "accessed", "", "")
	}
	return s.noContent(c)
}
