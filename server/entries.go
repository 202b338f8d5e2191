package server

import (
	"context"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unlink is DELETE /fs/dirs/:inode/entry?name=, and with &dir an rmdir.
func (s fileAPI) unlink(c *gin.Context) error {
	dir, name, q, err := dirAndName(c)
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if err := s.allowIn(c, dir); err != nil {
		return err
	}
	op, remove := "unlink", s.fileStore.Unlink
	if q.Has("dir") {
		op, remove = "rmdir", s.fileStore.Rmdir
	}
	if err := remove(ctx, dir, name); err != nil {
		return object.WithOp(err, op, "", name)
	}
	if q.Has("parent") {
		return s.writeJSON(c, http.StatusOK, api.Removed{Parent: s.parent(c, dir)})
	}
	return s.noContent(c)
}

// parent is the record of a directory after a change in it, for a client that would ask
// for it next: a kernel does, to judge who may make the next change. The change has
// happened whatever comes of this; an implicit directory may have gone with it.
func (s fileAPI) parent(c *gin.Context, dir object.InodeID) api.Inode {
	n, err := s.fileStore.GetAttr(c.Request.Context(), dir)
	if err != nil {
		return api.Inode{}
	}
	return s.shown(c, listed(n))
}

// link is POST /fs/dirs/:inode/link?name=.
func (s fileAPI) link(c *gin.Context) error {
	dir, name, _, err := s.dirAndNewName(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.LinkRequest](c, s.Server)
	if err != nil {
		return err
	}
	if in.Inode == 0 {
		return object.Errorf(object.KindInvalid, "a link needs the inode to link to")
	}
	if err := s.authorizePair(c, dir, object.InodeID(in.Inode)); err != nil {
		return err
	}
	n, err := s.fileStore.Link(ctx, object.InodeID(in.Inode), dir, name)
	if err != nil {
		return object.WithOp(err, "link", "", name)
	}
	return s.writeJSON(c, http.StatusCreated, s.shown(c, n))
}

// rename is POST /fs/dirs/:inode/rename.
func (s fileAPI) rename(c *gin.Context) error {
	dir, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.RenameRequest](c, s.Server)
	if err != nil {
		return err
	}
	for _, name := range []api.Name{in.Name, in.NewName} {
		if err := httpx.CheckEntryName(string(name)); err != nil {
			return err
		}
	}
	if in.NewDir == 0 {
		return object.Errorf(object.KindInvalid, "a rename needs new_dir, the inode of the target directory")
	}
	if err := s.allowIn(c, dir, object.InodeID(in.NewDir)); err != nil {
		return err
	}
	if err := s.authorizePair(c, dir, object.InodeID(in.NewDir)); err != nil {
		return err
	}
	if err := s.checkNewName(c, object.InodeID(in.NewDir), string(in.NewName)); err != nil {
		return err
	}
	err = s.fileStore.Rename(ctx, dir, string(in.Name), object.InodeID(in.NewDir), string(in.NewName),
		replication.RenameFlags{NoReplace: in.NoReplace, Exchange: in.Exchange})
	if err != nil {
		return object.WithOp(err, "rename", "", string(in.Name))
	}
	if c.GetHeader(api.HeaderPrefer) == api.PreferRepresentation {
		return s.writeJSON(c, http.StatusOK, s.renamed(ctx, c, dir, object.InodeID(in.NewDir), string(in.NewName)))
	}
	return s.noContent(c)
}

// renamed reads what a rename has changed. The rename has happened whatever comes of this.
func (s fileAPI) renamed(ctx context.Context, c *gin.Context, dir, newDir object.InodeID, newName string) (out api.Renamed) {
	if n, err := s.fileStore.Lookup(ctx, newDir, newName); err == nil {
		s.markFound(c, n)
		out.Attr = s.shown(c, n).Record()
	}
	for _, id := range slices.Compact([]object.InodeID{dir, newDir}) {
		if n, err := s.fileStore.GetAttr(ctx, id); err == nil {
			out.Dirs = append(out.Dirs, s.shown(c, n).Record())
		}
	}
	return out
}
