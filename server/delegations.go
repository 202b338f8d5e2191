package server

import (
	"context"
	"crypto/sha256"
	"math"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// renewPath is the route that active mounts poll. It changes no stored state.
const renewPath = "/fs/delegations/renew"

// delegationAPI serves the delegations of mounts.
type delegationAPI struct{ fileAPI }

// holderOf returns the holder that a request names, or zero. The cluster knows only a hash of what
// the mount sends, so nobody can act as a holder by reading its ID from a listing or a log entry.
func holderOf(c *gin.Context) (id object.ClientID, err error) {
	text := c.GetHeader(api.HeaderHolder)
	if text == "" {
		return id, nil
	}
	secret, err := object.ParseClientID(text)
	if err != nil {
		return id, object.Errorf(object.KindInvalid, "%s must have 32 hexadecimal digits", api.HeaderHolder)
	}
	sum := sha256.Sum256(secret[:])
	return object.ClientID(sum[:len(id)]), nil
}

// requireHolder is holderOf for the routes that need one.
func requireHolder(c *gin.Context) (object.ClientID, error) {
	id, err := holderOf(c)
	if err == nil && id.IsZero() {
		err = object.Errorf(object.KindInvalid, "the request needs the header %s", api.HeaderHolder)
	}
	return id, err
}

// withHolder returns the request's context, with the holder that the request names.
func withHolder(c *gin.Context) (context.Context, error) {
	id, err := holderOf(c)
	if err != nil || id.IsZero() {
		return c.Request.Context(), err
	}
	return replication.WithHolder(c.Request.Context(), id), nil
}

// delegate is GET /fs/dirs/:inode/delegation?seq=&cursor=&limit=.
func (s delegationAPI) delegate(c *gin.Context) error {
	dir, q, limit, err := pageOfDir(c)
	if err != nil {
		return err
	}
	seq, err := httpx.IntParam(q, "seq", 0, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	page, err := s.page(c, replication.DelegationRequest{Seq: uint64(seq), Dir: dir, Cursor: []byte(q.Get("cursor")),
		Limit: int(min(limit, defaultDirLimit))})
	if err != nil {
		return object.WithOp(err, "readdir", "", "")
	}
	return s.writePage(c, page)
}

// page completes req from the request, and asks for the delegation.
func (s delegationAPI) page(c *gin.Context, req replication.DelegationRequest) (_ *api.DelegatedPage, err error) {
	if req.Holder, err = requireHolder(c); err != nil {
		return nil, err
	}
	req.Client = replication.DelegationClient{User: s.caller(c).User, Address: c.Request.RemoteAddr}
	if text := c.GetHeader(api.HeaderSession); text != "" {
		if req.Client.Session, err = object.ParseClientID(text); err != nil {
			return nil, err
		}
	}
	page, err := s.authorizedPage(c, req)
	if err != nil {
		return nil, err
	}
	out := &api.DelegatedPage{Dir: api.Inode{Inode: page.Dir}.Record(), Cursor: api.Name(page.Cursor),
		Entries: make([]api.DelegatedEntry, len(page.Entries))}
	out.Dir.RoomIn = api.ID(s.grantedIn(c, page.Dir))
	for i, e := range page.Entries {
		out.Entries[i] = api.DelegatedEntry{Name: api.Name(e.Name), Attr: api.Inode{Inode: e.Attr}.Record(), Covered: e.Covered, Plain: e.Plain}
		out.Entries[i].Attr.Keeps = e.Keeps
	}
	if g := page.Grant; g != nil {
		out.Grant = &api.Delegation{Node: g.Node, Epoch: g.Epoch, Claim: g.Claim, Lease: leaseOf(g.Lease), Conditional: g.Conditional}
	}
	return out, nil
}

func leaseOf(l replication.DelegationLease) api.DelegationLease {
	return api.DelegationLease{Partition: l.Partition, Term: l.Term, Millis: l.For.Milliseconds()}
}

// renew is POST /fs/delegations/renew.
func (s delegationAPI) renew(c *gin.Context) error {
	holder, err := requireHolder(c)
	if err != nil {
		return err
	}
	_, in, err := request[api.DelegationRenewal](c, s.Server)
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
	return s.writeJSON(c, http.StatusOK, out)
}

// create is PUT /fs/dirs/:inode/delegation?name=.
func (s delegationAPI) create(c *gin.Context) error {
	ctx, in, creation, err := s.parseCreation(c)
	if err == nil {
		err = s.checkNewName(c, creation.Dir, creation.Name)
	}
	if err != nil {
		return err
	}
	n, claimed, err := s.delegationStore.CreateDelegated(ctx, creation)
	if err == nil {
		err = s.markCreated(c, creation.Dir, creation.Name, n)
	}
	if err != nil {
		return object.WithOp(err, "create", "", creation.Name)
	}
	s.metrics.received.Add(float64(max(creation.Write.Size, 0)))
	out := api.DelegatedCreated{Attr: s.withRoom(c, n).Record(), Parent: s.parent(c, creation.Dir).Record(), Claimed: claimed}
	if n.IsDir() && in.Seq != 0 {
		// The directory exists whether or not it can be delegated.
		out.Page, _ = s.page(c, replication.DelegationRequest{Seq: in.Seq, Dir: n.ID, Limit: defaultDirLimit})
	}
	return s.writeJSON(c, http.StatusCreated, out)
}

func (s delegationAPI) parseCreation(c *gin.Context) (ctx context.Context, in api.DelegatedCreate, out replication.DelegatedCreation, err error) {
	if _, err = requireHolder(c); err != nil {
		return
	}
	if out.Dir, out.Name, _, err = dirAndName(c); err != nil {
		return
	}
	if err = decodeJSON(api.HeaderNode+" header", []byte(c.GetHeader(api.HeaderNode)), &in); err != nil {
		return
	}
	// Older mounts would use a claim to defer creates without --writeback. One answer covers both.
	if out.ID = object.InodeID(in.Inode); in.Conditional || !in.Claim {
		out.Claim, out.Reserve = in.Claim, in.Reserve
	}
	out.SavesVersions = c.GetHeader(api.HeaderSavesVersions) == "true"
	if out.Node, err = nodeOf(in.Node); err != nil {
		return
	}
	if err = s.allowNew(c, out.Node); err != nil {
		return
	}
	if out.Write.Attr, err = setAttrOf(in.Attr); err != nil {
		return
	}
	if ctx, err = unconditional(c); err != nil {
		return
	}
	if out.Body, out.Write.Size, err = s.openWhole(c); err != nil {
		return
	}
	if out.Node.Type == object.TypeDirectory && (out.Write.Size != 0 || out.ID != 0 || !in.Attr.IsZero()) {
		err = object.Errorf(object.KindInvalid, "a new directory takes no content, inode ID or further attributes")
	}
	return
}

// unclaim is POST /fs/delegations/unclaim.
func (s delegationAPI) unclaim(c *gin.Context) error {
	ctx, in, err := request[api.UnclaimRequest](c, s.Server)
	if err != nil {
		return err
	}
	if len(in.Claims) > api.MaxDelegationList {
		return object.Errorf(object.KindInvalid, "the request ends %d claims; up to %d are allowed", len(in.Claims), api.MaxDelegationList)
	}
	var claims []replication.DelegationClaim
	for _, claim := range in.Claims {
		switch err := s.authorizeInode(c, object.InodeID(claim.Dir), auth.Write); {
		case err == nil:
			claims = append(claims, replication.DelegationClaim{Dir: object.InodeID(claim.Dir), Index: claim.Index})
		case !isForbidden(err): // a forbidden directory looks like a deleted one, which has no claim
			return err
		}
	}
	if err := s.delegationStore.Unclaim(ctx, claims); err != nil {
		return object.WithOp(err, "unclaim", "", "")
	}
	return s.noContent(c)
}
