package server

import (
	"context"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// hold is POST /fs/hold. A file that the caller may not use counts as deleted.
func (s fileAPI) hold(c *gin.Context) error {
	ctx, r, err := s.openFiles(c)
	if err != nil {
		return err
	}
	allowed, err := s.holdable(c, r.inodes, r.tickets)
	if err == nil {
		err = s.fileStore.Hold(ctx, r.session, allowed)
	}
	if err == nil && len(allowed) < len(r.inodes) {
		err = errStaleInode(r.inodes[slices.IndexFunc(r.inodes, func(ino object.InodeID) bool { return !slices.Contains(allowed, ino) })])
	}
	if err != nil {
		return object.WithOp(err, "hold", "", "")
	}
	return s.noContent(c)
}

// release is POST /fs/release. It affects only the session, whose ID is a secret.
func (s fileAPI) release(c *gin.Context) error {
	ctx, r, err := s.openFiles(c)
	if err != nil {
		return err
	}
	if err := s.fileStore.Release(ctx, r.session, r.inodes); err != nil {
		return object.WithOp(err, "release", "", "")
	}
	return s.noContent(c)
}

// openFiles is a parsed api.HoldRequest.
type openFiles struct {
	session object.ClientID
	inodes  []object.InodeID
	tickets map[api.ID]api.Ticket
}

func (s fileAPI) openFiles(c *gin.Context) (_ context.Context, r openFiles, _ error) {
	ctx, in, err := request[api.HoldRequest](c, s.Server)
	if err != nil {
		return nil, r, err
	}
	if r.session, err = object.ParseClientID(in.Session); err != nil {
		return nil, r, err
	}
	for _, id := range in.Inodes {
		if id == 0 {
			return nil, r, object.Errorf(object.KindInvalid, "an inode number is empty")
		}
		r.inodes = append(r.inodes, object.InodeID(id))
	}
	r.tickets = in.Tickets
	return ctx, r, nil
}
