package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withGrant adds the grant that a request spends to its context. The ID is a hash of the user and of
// the client's secret, or else its session, so no other user can spend or cancel the grant.
func withGrant(ctx context.Context, c *gin.Context, session object.ClientID) (context.Context, error) {
	text, secret := c.GetHeader(api.HeaderGrant), session
	client := replication.QuotaClient{Queues: text != ""}
	switch text {
	case "":
		if session.IsZero() {
			return ctx, nil
		}
	case api.NoGrant:
		return replication.WithQuotaClient(ctx, client), nil
	default:
		var err error
		if secret, err = object.ParseClientID(text); err != nil {
			return nil, object.Errorf(object.KindInvalid, "%s must have 32 hexadecimal digits, or be %q", api.HeaderGrant, api.NoGrant)
		}
	}
	identity, _ := c.Get(identityKey)
	who, _ := identity.(auth.Identity)
	sum := sha256.Sum256(append(secret[:], who.User...))
	client.Grant = object.ClientID(sum[:len(client.Grant)])
	return replication.WithQuotaClient(ctx, client), nil
}

// reserveIn returns the bucket in which the caller reserves space for an inode, or 0. That is one of
// its own, even if the inode counts in another. seesDisks reports whether it may learn how full the
// disks are.
func reserveIn(c *gin.Context, n *object.Inode) (bucket object.InodeID, seesDisks bool) {
	scope := scopeOf(c)
	if scope == nil || scope.readsAll {
		return cmp.Or(n.Home(), object.RootInode), true
	}
	for _, buckets := range scope.buckets {
		if slices.Contains(buckets, n.Home()) {
			return n.Home(), false
		}
	}
	if ino, err := inodeParam(c); err == nil && len(scope.buckets[ino]) > 0 {
		return scope.buckets[ino][0], false
	}
	return 0, false
}

// grantedIn returns the bucket whose quota the caller needs a grant of to write to an inode, or 0.
func (s fileAPI) grantedIn(c *gin.Context, n *object.Inode) object.InodeID {
	if in, _ := reserveIn(c, n); s.bucketStore.GrantsQuota(in) {
		return in
	}
	return 0
}

// withRoom returns a record for a client that is about to write. It says where to reserve space, if
// that is low or the client takes grants of a quota.
func (s fileAPI) withRoom(c *gin.Context, n *object.Inode) api.Inode {
	shown := s.shown(c, n)
	if shown.Inode == nil {
		return shown
	}
	out, ctx := *shown.Inode, c.Request.Context() // do not modify the engine's record
	if c.GetHeader(api.HeaderGrant) != "" {
		out.RoomIn = s.grantedIn(c, n)
	}
	var left int64
	var low bool
	in, seesDisks := reserveIn(c, n)
	switch {
	case n.Type != object.TypeRegular || in == 0:
	case out.RoomIn != 0 && seesDisks:
		left, low = s.bucketStore.DiskRoom(ctx, n)
	case seesDisks:
		left, low = s.bucketStore.Room(ctx, n)
	case out.RoomIn == 0:
		left, low = s.bucketStore.QuotaRoom(ctx, in)
	}
	if low {
		out.Room, out.RoomIn = &left, in
	}
	return api.Inode{Inode: &out}
}

// reserve is POST /fs/dirs/:inode/room.
func (s fileAPI) reserve(c *gin.Context) error {
	dir, err := inodeParam(c)
	if err != nil {
		return err
	}
	ctx, in, err := request[api.ReserveRequest](c, s.Server)
	if err != nil {
		return err
	}
	o := replication.ReserveOptions{Least: in.Least, Most: in.Most, LeastFiles: in.LeastFiles, MostFiles: in.MostFiles}
	if l := scopeOf(c); l != nil { // as in usage
		dir, o.QuotaOnly = l.buckets[dir][0], !l.readsAll
	}
	r, err := s.bucketStore.Reserve(ctx, dir, o)
	if err != nil {
		return object.WithOp(err, "reserve", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Reservation(r))
}
