// Package delegations grants and renews the delegations of mounts, and applies their logs.
package delegations

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	ApplyLog(ctx context.Context, l replication.QueuedLog) (replication.QueuedApplied, error)
	TakesTails() bool
	Claim(ctx context.Context, wanted []replication.WantedClaim) ([]replication.GrantedClaim, error)
	CreateDelegated(ctx context.Context, c replication.DelegatedCreation) (_ *object.Inode, reserved bool, _ error)
	Delegate(ctx context.Context, req replication.DelegationRequest) (*replication.DelegationPage, error)
	DelegateWithin(ctx context.Context, req replication.DelegationRequest, authorize func([]object.InodeID) error) (*replication.DelegationPage, error)
	HolderOf(id object.ClientID, user string) object.ClientID
	RenewDelegations(ctx context.Context, node string, req replication.DelegationRenewal) (*replication.DelegationRenewed, error)
	RenewDelegationsWithin(ctx context.Context, node string, req replication.DelegationRenewal, authorize func([]object.InodeID) error) (*replication.DelegationRenewed, error)
	Unclaim(ctx context.Context, claims []replication.DelegationClaim) error
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Scope   *scope.Guard
	Keys    snapview.Keys
	Records records.Builder
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/fs/dirs/:inode/delegation", rest.Counted, rest.Read|rest.Scoped, rest.With(rest.Inode, s.delegate))
	handle("PUT", "/fs/dirs/:inode/delegation", rest.Counted, rest.Write|rest.Scoped, s.create)
	handle("POST", rest.RenewPath, rest.Streaming, rest.Read|rest.Scoped, s.renew)
	handle("POST", "/fs/delegations/batch", rest.Flush, rest.Write|rest.Scoped, refuseBatch)
	handle("POST", "/fs/delegations/claim", rest.Counted, rest.Write|rest.Scoped, s.claim)
	handle("POST", "/fs/delegations/log", rest.Flush, rest.Write|rest.Scoped, s.log)
	handle("POST", "/fs/delegations/unclaim", rest.Urgent, rest.Write|rest.Scoped, s.unclaim)
}

// refuseBatch is POST /fs/delegations/batch. Its sender drops the queued calls after most errors, but keeps
// them while the cluster is unavailable.
func refuseBatch(*gin.Context) error {
	return object.Errorf(object.KindUnavailable, "this node does not take the writeback batches that a mount queues if it runs 0.4.0, "+
		"or started before the upgrade to 0.5.0 was finished: return a node to 0.5.0 until the mount has stored its queue, "+
		"and then mount again with 0.5.0 or later")
}

// requireHolder returns the caller's holder, for the routes that need one.
func (s *Service) requireHolder(c *gin.Context) (object.ClientID, error) {
	id, err := rest.Holder(c)
	if err == nil && id.IsZero() {
		err = object.Errorf(object.KindInvalid, "the request needs the header %s", api.HeaderHolder)
	}
	return s.Node.HolderOf(id, rest.Caller(c).User), err
}

// delegate is GET /fs/dirs/:inode/delegation?seq=&cursor=&limit=&also=&ahead=.
func (s *Service) delegate(c *gin.Context, dir object.InodeID) error {
	q := rest.Query(c)
	limit, err := wire.DirLimit(c, q)
	if err != nil {
		return err
	}
	seq, err := httpx.IntParam(q, "seq", 0, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	also, err := wire.InodeIDs(q.Get("also"), api.MaxDelegatedDirs-1)
	if err != nil {
		return err
	}
	req := replication.DelegationRequest{Seq: uint64(seq), Dir: dir, Cursor: []byte(q.Get("cursor")),
		Limit: min(limit, wire.DefaultDirLimit), TakesParts: c.GetHeader(api.HeaderTakesParts) == "true", Ahead: q.Get("ahead") == "true"}
	page, err := s.page(c.Request.Context(), c, req)
	if err != nil {
		return object.WithOp(err, "readdir", "", "")
	}
	page.Also = s.furtherPages(c, req, also)
	return s.IO.WriteRecords(c, http.StatusOK, page)
}

// No further page is begun after furtherEntries, and none is finished after furtherTime. A program may be
// waiting for the first.
const furtherEntries, furtherTime = 2048, 100 * time.Millisecond

// furtherPages repeats a request for other directories, and omits those for which it fails.
func (s *Service) furtherPages(c *gin.Context, req replication.DelegationRequest, dirs []object.InodeID) (pages []*api.DelegatedPage) {
	if len(dirs) == 0 {
		return nil
	}
	dirs, err := s.Scope.FilterAuthorized(c, dirs, auth.Read)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), furtherTime)
	defer cancel()
	for i, entries := 0, 0; i < len(dirs) && entries < furtherEntries && ctx.Err() == nil; i++ {
		req.Dir, req.Cursor = dirs[i], nil
		if page, err := s.page(ctx, c, req); err == nil {
			pages, entries = append(pages, page), entries+len(page.Entries)
		}
	}
	return pages
}

// page completes req from the request, and requests the delegation.
func (s *Service) page(ctx context.Context, c *gin.Context, req replication.DelegationRequest) (_ *api.DelegatedPage, err error) {
	if req.Holder, err = s.requireHolder(c); err != nil {
		return nil, err
	}
	req.TakesLinks = c.GetHeader(api.HeaderTakesLinks) == "true"
	req.Client = replication.DelegationClient{User: rest.Caller(c).User, Address: c.Request.RemoteAddr}
	if text := c.GetHeader(api.HeaderSession); text != "" {
		if req.Client.Session, err = object.ParseClientID(text); err != nil {
			return nil, err
		}
	}
	page, err := s.authorizedPage(ctx, c, req)
	if err != nil {
		return nil, err
	}
	out := &api.DelegatedPage{Dir: api.Inode{Inode: page.Dir}.Record(), Cursor: api.Name(page.Cursor),
		Entries: make([]api.DelegatedEntry, len(page.Entries))}
	out.Dir.RoomIn = api.ID(s.Records.GrantBucket(c, page.Dir))
	for i, e := range page.Entries {
		out.Entries[i] = api.DelegatedEntry{Name: api.Name(e.Name), Attr: api.Inode{Inode: e.Attr}.Record(), Covered: e.Covered, Plain: e.Plain}
		out.Entries[i].Attr.Keeps = e.Keeps
	}
	out.Grant = grantOf(page.Grant)
	for _, g := range page.Branches {
		out.Branches = append(out.Branches, grantOf(g))
	}
	for _, p := range page.Parts {
		part := api.DelegatedPart{ID: api.ID(p.ID), Grant: grantOf(p.Grant)}
		if f := p.Fragment; f != nil {
			part.Ways, part.Index = f.Ways, f.Index
		}
		out.Parts = append(out.Parts, part)
	}
	return out, nil
}

func grantOf(g *replication.DelegationGrant) *api.Delegation {
	if g == nil {
		return nil
	}
	return &api.Delegation{Node: g.Node, Epoch: g.Epoch, Claim: g.Claim, Lease: leaseOf(g.Lease), Conditional: g.Conditional, Trees: g.Trees,
		Log: g.Log, ClaimPauseMillis: g.ClaimPause.Milliseconds()}
}

func leaseOf(l replication.DelegationLease) api.DelegationLease {
	return api.DelegationLease{Partition: l.Partition, Term: l.Term, Millis: l.For.Milliseconds()}
}

// renew is POST /fs/delegations/renew.
func (s *Service) renew(c *gin.Context) error {
	holder, err := s.requireHolder(c)
	if err != nil {
		return err
	}
	_, in, err := rest.JSONMutation[api.DelegationRenewal](c, s.IO)
	if err != nil {
		return err
	}
	if in.WaitMillis < 0 || in.WaitMillis > time.Minute.Milliseconds() || len(in.Returned) > api.MaxDelegationList {
		return object.Errorf(object.KindInvalid, "a renewal waits for up to a minute, and returns up to %d directories", api.MaxDelegationList)
	}
	req := replication.DelegationRenewal{Holder: holder, Epoch: in.Epoch, Seq: in.Seq, Acked: in.Acked,
		Wait: time.Duration(in.WaitMillis) * time.Millisecond, Idle: in.Idle, End: in.End}
	for _, dir := range in.Returned {
		req.Returned = append(req.Returned, object.InodeID(dir))
	}
	resp, err := s.authorizedRenewal(c, in.Node, req)
	if err != nil {
		return object.WithOp(err, "renew delegations", "", "")
	}
	out := api.DelegationsRenewed{Ended: resp.Ended, Last: resp.Last}
	for _, dir := range resp.Recalls {
		out.Recalls = append(out.Recalls, api.ID(dir))
	}
	for _, l := range resp.Leases {
		out.Leases = append(out.Leases, leaseOf(l))
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// create is PUT /fs/dirs/:inode/delegation?name=.
func (s *Service) create(c *gin.Context) error {
	ctx, in, creation, err := s.parseCreation(c)
	if err == nil {
		err = s.Keys.CheckNewName(c, creation.Dir, creation.Name)
	}
	if err != nil {
		return err
	}
	n, reserved, err := s.Node.CreateDelegated(ctx, creation)
	if err == nil {
		err = s.Scope.MarkCreated(c, creation.Dir, creation.Name, n)
	}
	if err != nil {
		return object.WithOp(err, "create", "", creation.Name)
	}
	s.IO.CountReceived(max(creation.Write.Size, 0))
	out := api.DelegatedCreated{Attr: s.Records.WithSpace(c, n).Record(), Parent: s.Records.Parent(c, creation.Dir, creation.Name).Record(), Reserved: reserved}
	if n.IsDir() && in.Seq != 0 {
		// The directory exists whether or not it can be delegated.
		out.Page, _ = s.page(c.Request.Context(), c, replication.DelegationRequest{Seq: in.Seq, Dir: n.ID, Limit: wire.DefaultDirLimit})
	}
	return s.IO.WriteRecords(c, http.StatusCreated, out)
}

func (s *Service) parseCreation(c *gin.Context) (ctx context.Context, in api.DelegatedCreate, out replication.DelegatedCreation, err error) {
	if _, err = s.requireHolder(c); err != nil {
		return
	}
	e, err := rest.ParseEntry(c)
	if out.Dir, out.Name = e.Dir, e.Name; err != nil {
		return
	}
	if err = rest.DecodeJSON(api.HeaderNode+" header", []byte(c.GetHeader(api.HeaderNode)), &in); err != nil {
		return
	}
	// A mount that asks for a claim would take reserved IDs for one, and queue calls for a batch.
	out.ID, out.Part, out.Reserve = object.InodeID(in.Inode), object.InodeID(in.Part), in.Reserve && !in.Claim
	if out.Node, err = wire.NewNode(in.Node); err != nil {
		return
	}
	if err = scope.AllowNew(c, out.Node); err != nil {
		return
	}
	if out.Write.Attr, err = wire.SetAttr(in.Attr); err != nil {
		return
	}
	if ctx, err = rest.Unconditional(c); err != nil {
		return
	}
	if out.Body, out.Write.Size, err = s.IO.OpenWhole(c); err != nil {
		return
	}
	if out.Node.Type == object.TypeDirectory && (out.Write.Size != 0 || out.ID != 0 || out.Part != 0 || !in.Attr.IsZero()) {
		err = object.Errorf(object.KindInvalid, "a new directory takes no content, inode ID or further attributes")
	}
	return
}

// unclaim is POST /fs/delegations/unclaim.
func (s *Service) unclaim(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.UnclaimRequest](c, s.IO)
	if err != nil {
		return err
	}
	if len(in.Claims) > api.MaxDelegationList {
		return object.Errorf(object.KindInvalid, "the request ends %d claims; up to %d are allowed", len(in.Claims), api.MaxDelegationList)
	}
	var inos []object.InodeID
	for _, claim := range in.Claims {
		inos = append(inos, object.InodeID(claim.Dir))
	}
	writable, err := s.writable(c, inos)
	if err != nil {
		return err
	}
	var claims []replication.DelegationClaim
	for _, claim := range in.Claims {
		if writable[object.InodeID(claim.Dir)] {
			claims = append(claims, replication.DelegationClaim{Dir: object.InodeID(claim.Dir), Index: claim.Index})
		}
	}
	err = s.Node.Unclaim(ctx, claims)
	return s.IO.NoContent(c, object.WithOp(err, "unclaim", "", ""))
}

// authorizedPage requests a delegation, and removes what the caller may not see.
func (s *Service) authorizedPage(ctx context.Context, c *gin.Context, req replication.DelegationRequest) (*replication.DelegationPage, error) {
	if !scope.ReadsSome(c) {
		return s.Node.Delegate(ctx, req)
	}
	page, err := s.Node.DelegateWithin(ctx, req, func(buckets []object.InodeID) error {
		return s.Scope.AllowBuckets(c, req.Dir, auth.Read, buckets)
	})
	if err != nil {
		return nil, err
	}
	page.Dir = scope.Redact(c, page.Dir)
	for i := range page.Entries {
		e := &page.Entries[i]
		scope.MarkFound(c, e.Attr)
		e.Attr = scope.Redact(c, e.Attr)
	}
	return page, nil
}

// authorizedRenewal renews delegations, or ends them if the caller may no longer read them all.
func (s *Service) authorizedRenewal(c *gin.Context, node string, req replication.DelegationRenewal) (*replication.DelegationRenewed, error) {
	if !scope.ReadsSome(c) {
		return s.Node.RenewDelegations(c.Request.Context(), node, req)
	}
	return s.Node.RenewDelegationsWithin(c.Request.Context(), node, req, func(buckets []object.InodeID) error {
		return s.Scope.AllowBuckets(c, 0, auth.Read, buckets)
	})
}
