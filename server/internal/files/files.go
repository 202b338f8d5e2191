// Package files serves the attributes and content of files by inode ID, as mounts address them.
package files

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	Accessed(ctx context.Context, reads []replication.Access) error
	CheckWritable(file *object.Inode) error
	CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error)
	Discard(ctx context.Context, ino, draft object.InodeID) (*object.Inode, error)
	Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	Fingerprints(ctx context.Context, r *replication.Reader, off int64) ([]byte, error)
	GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error)
	Hold(ctx context.Context, session object.ClientID, inos []object.InodeID) error
	KeepDir(ctx context.Context, dir object.InodeID) error
	LatestNames(ctx context.Context, ino object.InodeID) ([]object.Spot, error)
	NeedsSnap(ctx context.Context, file *object.Inode) (bool, error)
	OpenInode(ctx context.Context, ino object.InodeID) (*replication.Reader, error)
	OpenInodeAt(ctx context.Context, ino object.InodeID, from, to int64) (*replication.Reader, error)
	PublishSteps(ctx context.Context, ino, draft object.InodeID, size int64, a replication.SetAttr) (*object.Inode, []uint64, error)
	Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error)
	PunchRanges(ctx context.Context, ino object.InodeID, ranges []replication.Range) (*object.Inode, uint64, error)
	Release(ctx context.Context, session object.ClientID, inos []object.InodeID) error
	RemoveXattr(ctx context.Context, ino object.InodeID, name string) error
	Reserve(ctx context.Context, dir object.InodeID, o replication.ReserveOptions) (replication.Reservation, error)
	Resolve(ctx context.Context, bucket, path string) (*object.Inode, error)
	Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error)
	SetAttr(ctx context.Context, ino object.InodeID, a replication.SetAttr) (*object.Inode, error)
	SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error
	TenantUsageAt(ctx context.Context, ino object.InodeID) (replication.Usage, error)
	UsageAt(ctx context.Context, ino object.InodeID) (replication.Usage, error)
	Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o replication.WriteOptions) (*object.Inode, int64, error)
	WriteRanges(ctx context.Context, ino object.InodeID, ranges []replication.Range, body io.Reader, a replication.SetAttr) (*object.Inode, uint64, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Guard   *guard.Guard
	Scope   *scope.Guard
	Records records.Builder
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/fs/resolve", rest.Counted, rest.Read, s.resolve)
	handle("GET", "/fs/inodes/:inode", rest.Counted, rest.Read|rest.Scoped|rest.AtRoot, rest.With(rest.Inode, s.getAttr))
	handle("PATCH", "/fs/inodes/:inode", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.setAttr))
	handle("GET", "/fs/inodes/:inode/content", rest.Data, rest.Read|rest.Scoped, rest.With(rest.Inode, s.readContent))
	handle("PUT", "/fs/inodes/:inode/content", rest.Data, rest.Write|rest.Scoped, rest.With(rest.Inode, s.writeContent))
	handle("PATCH", "/fs/inodes/:inode/content", rest.Data, rest.Write|rest.Scoped, rest.With(rest.Inode, s.changeRanges))
	handle("DELETE", "/fs/inodes/:inode/content", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.punch))
	handle("POST", "/fs/inodes/:inode/copy", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.copyRange))
	handle("POST", "/fs/inodes/:inode/draft", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.draft))
	handle("POST", "/fs/inodes/:inode/publish", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.publish))
	handle("GET", "/fs/inodes/:inode/seek", rest.Counted, rest.Read|rest.Scoped, rest.With(rest.Inode, s.seek))
	handle("GET", "/fs/inodes/:inode/fingerprints", rest.Counted, rest.Read|rest.Scoped, rest.With(rest.Inode, s.fingerprints))
	handle("GET", "/fs/inodes/:inode/names", rest.Counted, rest.Read|rest.Scoped, rest.With(rest.Inode, s.latestNames))
	handle("PUT", "/fs/inodes/:inode/xattr", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.setXattr))
	handle("DELETE", "/fs/inodes/:inode/xattr", rest.Counted, rest.Write|rest.Scoped, s.removeXattr)
	handle("POST", "/fs/hold", rest.Urgent, rest.Read|rest.Scoped, s.addOpenRefs)
	handle("POST", "/fs/release", rest.Urgent, rest.Read|rest.Scoped, s.dropOpenRefs)
	handle("POST", "/fs/accessed", rest.Counted, rest.Read|rest.Scoped, s.accessed)
	handle("POST", "/fs/dirs/:inode/keep", rest.Counted, rest.Write|rest.Scoped, rest.With(rest.Inode, s.keepDir))
	handle("POST", "/fs/dirs/:inode/room", rest.Urgent, rest.Write|rest.Scoped, rest.With(rest.Inode, s.reserve))
	handle("GET", "/fs/contents", rest.Counted, rest.Read|rest.Scoped, s.smallFiles)
	handle("GET", "/fs/usage", rest.Counted, rest.Read|rest.Scoped, s.usage)
}

// resolve is GET /fs/resolve?bucket=&path=.
func (s *Service) resolve(c *gin.Context) error {
	q := rest.Query(c)
	n, err := s.Node.Resolve(c.Request.Context(), q.Get("bucket"), q.Get("path"))
	if err != nil {
		return object.WithOp(err, "resolve", q.Get("bucket"), q.Get("path"))
	}
	return s.IO.WriteJSON(c, http.StatusOK, s.Records.Of(c, n))
}

// getAttr is GET /fs/inodes/:inode[?content=N&known=VERSION|?room].
func (s *Service) getAttr(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	if scope.IsRestrictedRoot(c, ino) {
		return s.IO.WriteJSON(c, http.StatusOK, api.Inode{Inode: scope.RedactedRoot()})
	}
	if q.Has("content") {
		return s.getWithContent(c, ino, q)
	}
	ctx := c.Request.Context()
	if c.GetHeader(api.HeaderTakesCommitted) == "true" {
		ctx = replication.WithoutRecall(ctx)
	}
	n, err := s.Node.GetAttr(ctx, ino)
	if err != nil || !q.Has("room") {
		return s.Records.Write(c, n, err, "getattr", "")
	}
	return object.WithOp(s.openToWrite(c, n), "open", "", "")
}

// openToWrite responds to a client that is about to buffer writes. Programs ignore what close returns,
// so it gets the refusal that those writes would.
func (s *Service) openToWrite(c *gin.Context, n *object.Inode) (err error) {
	if scope.IsRestricted(c) {
		err = s.Scope.Authorize(c, n.ID, auth.Write)
	} else { // it may still be restricted in writing
		err = s.Scope.Admit(c, rest.Write|rest.Scoped)
	}
	if err = cmp.Or(err, s.Node.CheckWritable(n)); err != nil {
		return err
	}
	opened := *n // do not modify the engine's record
	if opened.Keeps, err = s.Node.NeedsSnap(c.Request.Context(), n); err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, s.Records.WithSpace(c, &opened))
}

// latestNames is GET /fs/inodes/:inode/names. It omits those in directories that the caller may not read.
func (s *Service) latestNames(c *gin.Context, ino object.InodeID) error {
	names, err := s.Node.LatestNames(c.Request.Context(), ino)
	if err != nil {
		return object.WithOp(err, "names", "", "")
	}
	out := api.LatestNames{Names: []api.NameInDir{}}
	for _, at := range names {
		switch err := s.Scope.Authorize(c, at.Dir, auth.Read); {
		case err == nil:
			out.Names = append(out.Names, api.NameInDir{Dir: api.ID(at.Dir), Name: api.Name(at.Name)})
		case !object.IsKind(err, object.KindStale) && !object.IsKind(err, object.KindPermission):
			return err
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// setAttr is PATCH /fs/inodes/:inode.
func (s *Service) setAttr(c *gin.Context, ino object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.SetAttr](c, s.IO)
	if err != nil {
		return err
	}
	set, err := wire.SetAttr(in)
	if err != nil {
		return err
	}
	if set.Meta != nil {
		if err := s.allowMeta(c, ino); err != nil {
			return err
		}
	}
	n, err := s.Node.SetAttr(ctx, ino, set)
	return s.Records.Write(c, n, err, "setattr", "")
}

// allowMeta protects the user metadata of a bucket's root directory, which names the owner.
func (s *Service) allowMeta(c *gin.Context, ino object.InodeID) error {
	if !s.Guard.Required(c) {
		return nil
	}
	n, err := s.Node.GetAttr(c.Request.Context(), ino)
	switch {
	case object.IsKind(err, object.KindStale):
		return nil // deleted, but an earlier attempt's result may be stored
	case err != nil:
		return err
	}
	return s.Guard.AllowRootChange(c, n.Parent)
}

// allowXattr protects the frontends' attributes, above all the policy on a bucket's root.
func (s *Service) allowXattr(c *gin.Context, ino object.InodeID, name string) error {
	if !scope.IsFrontendXattr(name) {
		return nil
	}
	if scope.IsRestricted(c) {
		return scope.FrontendXattrError(name)
	}
	return s.allowMeta(c, ino)
}

// setXattr is PUT /fs/inodes/:inode/xattr?name=.
func (s *Service) setXattr(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	name := q.Get("name")
	if err := s.allowXattr(c, ino, name); err != nil {
		return err
	}
	value, err := wire.ReadXattr(c, s.IO, s.Guard, name) // not validated: mounts and backups restore any value
	if err != nil {
		return err
	}
	err = s.Node.SetXattr(ctx, ino, name, value, q.Has("create"), q.Has("replace"))
	return s.IO.NoContent(c, object.WithOp(err, "set xattr", "", name))
}

// removeXattr is DELETE /fs/inodes/:inode/xattr?name=.
func (s *Service) removeXattr(c *gin.Context) error {
	e, err := rest.ParseEntry(c) // the name has an entry's syntax
	ino, name := e.Dir, e.Name
	if err != nil {
		return err
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	if err := s.allowXattr(c, ino, name); err != nil {
		return err
	}
	err = s.Node.RemoveXattr(ctx, ino, name)
	return s.IO.NoContent(c, object.WithOp(err, "remove xattr", "", name))
}

// accessed is POST /fs/accessed.
func (s *Service) accessed(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.AccessedRequest](c, s.IO)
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
	if inos, err = s.Scope.FilterAuthorized(c, inos, auth.Read); err != nil {
		return err
	}
	slices.Sort(inos)
	reads = slices.DeleteFunc(reads, func(a replication.Access) bool { _, ok := slices.BinarySearch(inos, a.Inode); return !ok })
	err = s.Node.Accessed(ctx, reads)
	return s.IO.NoContent(c, object.WithOp(err, "accessed", "", ""))
}

// keepDir is POST /fs/dirs/:inode/keep.
func (s *Service) keepDir(c *gin.Context, dir object.InodeID) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	return s.IO.NoContent(c, object.WithOp(s.Node.KeepDir(ctx, dir), "keep", "", ""))
}

// addOpenRefs is POST /fs/hold. A file that the caller may not use counts as deleted.
func (s *Service) addOpenRefs(c *gin.Context) error {
	ctx, r, err := s.openFiles(c)
	if err != nil {
		return err
	}
	allowed, err := s.Scope.FilterReferable(c, r.inodes, r.tickets)
	if err == nil {
		err = s.Node.Hold(ctx, r.session, allowed)
	}
	if err == nil && len(allowed) < len(r.inodes) {
		err = scope.StaleError(r.inodes[slices.IndexFunc(r.inodes, func(ino object.InodeID) bool { return !slices.Contains(allowed, ino) })])
	}
	return s.IO.NoContent(c, object.WithOp(err, "hold", "", ""))
}

// dropOpenRefs is POST /fs/release. It affects only the session, whose ID is a secret.
func (s *Service) dropOpenRefs(c *gin.Context) error {
	ctx, r, err := s.openFiles(c)
	if err != nil {
		return err
	}
	err = s.Node.Release(ctx, r.session, r.inodes)
	return s.IO.NoContent(c, object.WithOp(err, "release", "", ""))
}

// openFiles is a parsed api.HoldRequest.
type openFiles struct {
	session object.ClientID
	inodes  []object.InodeID
	tickets map[api.ID]api.Ticket
}

func (s *Service) openFiles(c *gin.Context) (_ context.Context, r openFiles, _ error) {
	ctx, in, err := rest.JSONMutation[api.HoldRequest](c, s.IO)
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
