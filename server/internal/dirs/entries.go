package dirs

import (
	"context"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// newEntry is rest.ParseEntry for an entry that is about to be created.
func (s *Service) newEntry(c *gin.Context) (e rest.Entry, err error) {
	if e, err = rest.ParseEntry(c); err == nil {
		err = s.Keys.CheckNewName(c, e.Dir, e.Name)
	}
	return e, err
}

// create is POST /fs/dirs/:inode/entry?name=.
func (s *Service) create(c *gin.Context, e rest.Entry) error {
	ctx, in, err := rest.JSONMutation[api.NewNode](c, s.IO)
	if err != nil {
		return err
	}
	node, err := wire.NewNode(in)
	if err != nil {
		return err
	}
	if err := scope.AllowNew(c, node); err != nil {
		return err
	}
	if e.Dir == object.RootInode {
		if node.Allowance, err = s.Guard.Allowance(c); err != nil {
			return err
		}
	}
	n, created, err := s.Node.Create(ctx, e.Dir, e.Name, node, in.Exclusive)
	if err == nil {
		err = s.Scope.MarkCreated(c, e.Dir, e.Name, n)
	}
	if err != nil {
		return object.WithOp(err, "create", "", e.Name)
	}
	status := http.StatusOK
	if created {
		status = http.StatusCreated
	}
	out := api.Created{Inode: s.Records.WithSpace(c, n), Created: created}
	if e.Query.Has("parent") {
		out.Parent = s.Records.Parent(c, e.Dir, e.Name)
	}
	return s.IO.WriteJSON(c, status, out)
}

// tmpfile is POST /fs/dirs/:inode/tmpfile.
func (s *Service) tmpfile(c *gin.Context, dir object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.TmpfileRequest](c, s.IO)
	if err != nil {
		return err
	}
	session, err := object.ParseClientID(in.Session)
	if err != nil {
		return err
	}
	node, err := wire.NewNode(in.Node)
	if err == nil && node.Type != object.TypeRegular {
		err = object.Errorf(object.KindInvalid, "only a regular file can be created without a name")
	}
	if err == nil {
		err = scope.AllowNew(c, node)
	}
	if err != nil {
		return err
	}
	n, err := s.Node.Tmpfile(ctx, session, dir, node, !in.Node.Exclusive)
	if err != nil {
		return object.WithOp(err, "tmpfile", "", "")
	}
	scope.MarkFound(c, n)
	return s.IO.WriteJSON(c, http.StatusCreated, s.Records.WithSpace(c, n))
}

// createWith is PUT /fs/dirs/:inode/entry?name=: a file with its whole content.
func (s *Service) createWith(c *gin.Context, e rest.Entry) error {
	in := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	if raw := c.GetHeader(api.HeaderNode); raw != "" {
		if err := rest.DecodeJSON(api.HeaderNode+" header", []byte(raw), &in); err != nil {
			return err
		}
	}
	node, err := wire.NewNode(in)
	if err != nil {
		return err
	}
	ctx, r, o, err := wire.OpenContent(c, s.IO)
	if err != nil {
		return err
	}
	if err := scope.AllowNew(c, node); err != nil {
		return err
	}
	n, err := s.Node.CreateWith(ctx, e.Dir, e.Name, node, r, o)
	if err == nil {
		err = s.Scope.MarkCreated(c, e.Dir, e.Name, n)
	}
	if err != nil {
		return object.WithOp(err, "create", "", e.Name)
	}
	s.IO.CountReceived(n.Size)
	return s.IO.WriteJSON(c, http.StatusCreated, s.Records.Of(c, n))
}

// unlink is DELETE /fs/dirs/:inode/entry?name=, and with &dir an rmdir.
func (s *Service) unlink(c *gin.Context, e rest.Entry) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	if err := s.Guard.AllowRootChange(c, e.Dir); err != nil {
		return err
	}
	op, remove := "unlink", s.Node.Unlink
	if e.Query.Has("dir") {
		op, remove = "rmdir", s.Node.Rmdir
	}
	if err := remove(ctx, e.Dir, e.Name); err != nil {
		return object.WithOp(err, op, "", e.Name)
	}
	if e.Query.Has("parent") {
		return s.IO.WriteRecords(c, http.StatusOK, records.Removed{Parent: s.Records.Parent(c, e.Dir, e.Name).Record()})
	}
	return s.IO.NoContent(c, nil)
}

// link is POST /fs/dirs/:inode/link?name=.
func (s *Service) link(c *gin.Context, e rest.Entry) error {
	ctx, in, err := rest.JSONMutation[api.LinkRequest](c, s.IO)
	if err != nil {
		return err
	}
	if in.Inode == 0 {
		return object.Errorf(object.KindInvalid, "a link needs the inode to link to")
	}
	if err := s.Scope.AuthorizePair(c, e.Dir, object.InodeID(in.Inode)); err != nil {
		return err
	}
	n, err := s.Node.Link(ctx, object.InodeID(in.Inode), e.Dir, e.Name)
	if err != nil {
		return object.WithOp(err, "link", "", e.Name)
	}
	return s.IO.WriteJSON(c, http.StatusCreated, s.Records.Of(c, n))
}

// rename is POST /fs/dirs/:inode/rename.
func (s *Service) rename(c *gin.Context, dir object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.RenameRequest](c, s.IO)
	if err != nil {
		return err
	}
	return s.move(ctx, c, dir, in, replication.RenameFlags{})
}

// whiteout is POST /fs/dirs/:inode/whiteout.
func (s *Service) whiteout(c *gin.Context, dir object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.WhiteoutRequest](c, s.IO)
	if err != nil {
		return err
	}
	return s.move(ctx, c, dir, in.RenameRequest, replication.RenameFlags{Whiteout: true, UID: in.UID, GID: in.GID})
}

// move serves a rename. It adds the request's own flags to flags.
func (s *Service) move(ctx context.Context, c *gin.Context, dir object.InodeID, in api.RenameRequest, flags replication.RenameFlags) error {
	for _, name := range []api.Name{in.Name, in.NewName} {
		if err := httpx.CheckEntryName(string(name)); err != nil {
			return err
		}
	}
	if in.NewDir == 0 {
		return object.Errorf(object.KindInvalid, "a rename needs new_dir, the inode of the target directory")
	}
	if err := s.Guard.AllowRootChange(c, dir, object.InodeID(in.NewDir)); err != nil {
		return err
	}
	if err := s.Scope.AuthorizePair(c, dir, object.InodeID(in.NewDir)); err != nil {
		return err
	}
	if err := s.Keys.CheckNewName(c, object.InodeID(in.NewDir), string(in.NewName)); err != nil {
		return err
	}
	flags.NoReplace, flags.Exchange = in.NoReplace, in.Exchange
	if err := s.Node.Rename(ctx, dir, string(in.Name), object.InodeID(in.NewDir), string(in.NewName), flags); err != nil {
		return object.WithOp(err, "rename", "", string(in.Name))
	}
	if c.GetHeader(api.HeaderPrefer) == api.PreferRepresentation {
		return s.IO.WriteRecords(c, http.StatusOK, s.renamed(ctx, c, dir, object.InodeID(in.NewDir), string(in.Name), string(in.NewName)))
	}
	return s.IO.NoContent(c, nil)
}

// renamed reads what a rename has changed. A failure does not affect the rename.
func (s *Service) renamed(ctx context.Context, c *gin.Context, dir, newDir object.InodeID, name, newName string) (out api.Renamed) {
	if n, err := s.Node.Lookup(ctx, newDir, newName); err == nil {
		scope.MarkFound(c, n)
		out.Attr = s.Records.Of(c, n).Record()
	}
	for _, id := range slices.Compact([]object.InodeID{dir, newDir}) {
		if n, err := s.Node.ChangedDir(ctx, id, name, newName); err == nil {
			out.Dirs = append(out.Dirs, s.Records.Of(c, n).Record())
		}
	}
	return out
}

// saveVersion is POST /fs/dirs/:inode/snap.
func (s *Service) saveVersion(c *gin.Context, dir object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.Snap](c, s.IO)
	if err != nil {
		return err
	}
	if err := s.Scope.AuthorizePair(c, dir, object.InodeID(in.Inode)); err != nil {
		return err
	}
	snap := s.Node.Snap
	if rest.Query(c).Has("locked") {
		snap = s.Node.SnapLocked
	}
	err = snap(ctx, object.InodeID(in.Inode), dir, string(in.Name))
	return s.IO.NoContent(c, object.WithOp(err, "snap", "", string(in.Name)))
}
