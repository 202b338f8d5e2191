// Package scope authorizes requests by inode ID, and redacts their responses.
//
// A caller without a role on all buckets is restricted: it may use an inode only while that is in a
// bucket on which it has the role. See server/auth/DESIGN.md.
package scope

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what the package uses of the node.
type Node interface {
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	BucketByRoot(ctx context.Context, root object.InodeID) (replication.Bucket, error)
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	DirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error)
	FileHomes(ctx context.Context, ino object.InodeID, at object.Spot) (roots []object.InodeID, err error)
	Labels(ctx context.Context, inos ...object.InodeID) (map[object.InodeID]replication.Label, error)
	LatestNames(ctx context.Context, ino object.InodeID) ([]object.Spot, error)
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	StoredResult(ctx context.Context) (*replication.StoredResult, error)
	TicketSecret(ctx context.Context) ([]byte, error)
}

// Guard authorizes requests by inode ID. It is safe for concurrent use.
type Guard struct {
	Node  Node
	Guard *guard.Guard

	bucketNames cache.LRU[object.InodeID, string] // by root directory
}

// New returns a Guard that checks roles with buckets.
func New(node Node, buckets *guard.Guard) *Guard {
	const maxBucketNames = 10_000
	return &Guard{Node: node, Guard: buckets, bucketNames: cache.NewLRU[object.InodeID, string](maxBucketNames)}
}

// IsRestricted reports whether the caller lacks the route's role on all buckets.
func IsRestricted(c *gin.Context) bool { return stateOf(c) != nil }

// BucketOf returns the root of a bucket in which an inode was authorized for a restricted caller.
func BucketOf(c *gin.Context, ino object.InodeID) object.InodeID { return stateOf(c).buckets[ino][0] }

// stateKey is the key of the state in gin's context.
const stateKey = "bucketdb.limits"

// state is what has been authorized for the request of a restricted caller.
type state struct {
	hints   map[object.InodeID][]object.Spot // locations that the client claims
	tickets tickets
	// labels has the inodes that were read for authorization; one without Inode does not exist.
	labels map[object.InodeID]replication.Label
	// allowed has the highest action that was allowed in each bucket.
	allowed map[object.InodeID]auth.Action
	// within is what the request may change, or nil before it was authorized for that.
	within *replication.Authorized
	// buckets maps each authorized inode to its buckets' roots. The response may include these
	// inodes, and those found in authorized directories.
	buckets  map[object.InodeID][]object.InodeID
	found    map[object.InodeID]bool
	readsAll bool // the caller may read all buckets
}

// stateOf returns the request's state, or nil if it is unrestricted.
func stateOf(c *gin.Context) *state {
	v, _ := c.Get(stateKey)
	st, _ := v.(*state)
	return st
}

// forget drops all that was authorized.
func (st *state) forget() {
	st.labels, st.allowed = map[object.InodeID]replication.Label{}, map[object.InodeID]auth.Action{}
	st.buckets, st.within = map[object.InodeID][]object.InodeID{}, nil
}

// allowChanges adds buckets to those that the request may change.
func (st *state) allowChanges(roots []object.InodeID, epoch uint64) {
	within := replication.Authorized{Buckets: roots, Epoch: epoch}
	if before := st.within; before != nil {
		within = replication.Authorized{Buckets: slices.Concat(before.Buckets, roots), Epoch: min(before.Epoch, epoch)}
		slices.Sort(within.Buckets)
		within.Buckets = slices.Compact(within.Buckets)
	}
	st.within = &within
}

// maxHints allows for two inodes, each with an old and a new name.
const maxHints = 4

// parseHints parses the locations that the client claims for its files.
func parseHints(h http.Header) (map[object.InodeID][]object.Spot, error) {
	all := h.Values(api.HeaderWay)
	if len(all) > maxHints {
		return nil, object.Errorf(object.KindInvalid, "the request has %d %s headers: up to %d are allowed", len(all), api.HeaderWay, maxHints)
	}
	hints := map[object.InodeID][]object.Spot{}
	for _, v := range all {
		ino, at, err := api.ParseWay(v)
		if err != nil {
			return nil, err
		}
		hints[ino] = append(hints[ino], at)
	}
	return hints, nil
}

// Admit authorizes the caller of an inode route and the inode in its path. Handlers authorize
// the inodes in queries and bodies.
func (g *Guard) Admit(c *gin.Context, n rest.Need) error {
	action := n.Action()
	if all, err := g.Guard.Everywhere(c, action); err != nil || all {
		return err
	}
	err := g.restrict(c, n)
	if !object.IsKind(err, object.KindPermission) && !object.IsKind(err, object.KindStale) {
		return err
	}
	// The cache may lack a role that was just granted. A caller with no role at all gets a plain
	// permission error.
	all := g.Guard.Allow(c, action, auth.Everything)
	if all == nil {
		if st := stateOf(c); st != nil {
			st.forget()
		}
		c.Set(stateKey, nil)
		rest.OnBodyEnd(c, nil)
		return nil
	}
	switch some := g.AllowAnyBucket(c); {
	case some == nil:
		return err
	case object.IsKind(some, object.KindPermission) && object.IsKind(all, object.KindPermission):
		return some
	}
	return all
}

// restrict sets the scope of a caller who lacks the role on all buckets, and authorizes the inode
// in the path.
func (g *Guard) restrict(c *gin.Context, n rest.Need) (err error) {
	st := &state{found: map[object.InodeID]bool{}}
	st.forget()
	if st.hints, err = parseHints(c.Request.Header); err != nil {
		return err
	}
	if st.tickets.presented, err = parseTickets(c.Request.Header); err != nil {
		return err
	}
	if n.Action() != auth.Read {
		c.Request = c.Request.WithContext(replication.WithAuthorized(c.Request.Context(),
			func() *replication.Authorized { return st.within }))
	}
	if st.readsAll, err = g.Guard.Everywhere(c, auth.Read); err != nil {
		return err
	}
	c.Set(stateKey, st)
	if c.Param("inode") == "" {
		return g.AllowAnyBucket(c)
	}
	ino, err := rest.Inode(c)
	switch {
	case err != nil:
		return err
	case ino == object.RootInode && n&rest.AtRoot != 0:
		return g.AllowAnyBucket(c)
	}
	authorize := func() (err error) {
		st.forget()
		if st.readsAll, err = g.Guard.Everywhere(c, auth.Read); err != nil {
			return err
		}
		return g.Authorize(c, ino, n.Action())
	}
	rest.OnBodyEnd(c, func() error {
		// A refusal now stops this attempt, but the node then replays an earlier one that has succeeded.
		// Its record is the caller's to see, who was authorized for the inode when the request began.
		st.found[ino] = true
		return authorize()
	})
	return authorize()
}

// AllowAnyBucket refuses a caller who has no role on any bucket. It scans the buckets only for a
// caller without grants, who may still own one.
func (g *Guard) AllowAnyBucket(c *gin.Context) error {
	if some, err := g.Guard.Authority.Somewhere(c.Request.Context(), rest.Caller(c)); err != nil || some {
		return err
	}
	all := g.Guard.Allow(c, auth.Read, auth.Everything)
	if !object.IsKind(all, object.KindPermission) {
		if st := stateOf(c); st != nil && all == nil {
			st.readsAll = true // just granted
		}
		return all
	}
	buckets, err := g.ReadableBuckets(c)
	if err == nil && len(buckets) == 0 { // a role in one bucket would do, so the error must not demand one in all
		err = object.Errorf(object.KindPermission, "this requires a role in a bucket, and user %q has none: "+
			"an administrator grants one with 'bucketdb grant USER BUCKET ROLE'", rest.Caller(c).User)
	}
	return err
}

// ReadableBuckets returns the buckets that the caller may read, sorted by name.
func (g *Guard) ReadableBuckets(c *gin.Context) ([]replication.Bucket, error) {
	all, err := g.Node.Buckets(c.Request.Context())
	if err != nil {
		return nil, err
	}
	visible, err := g.Guard.Readable(c, all)
	slices.SortFunc(visible, func(a, b replication.Bucket) int { return cmp.Compare(a.Name, b.Name) })
	return visible, err
}

// ReadsSome reports whether the caller of an inode route may read only some buckets.
func ReadsSome(c *gin.Context) bool {
	st := stateOf(c)
	return st != nil && !st.readsAll
}
