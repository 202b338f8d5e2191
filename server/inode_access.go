package server

import (
	"cmp"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Mounts address files by inode ID. A caller without a role on all buckets may use an inode only
// while it is in a bucket on which the caller has the role. See auth/DESIGN.md.

// scopeKey is the key of the inodeScope in gin's context.
const scopeKey = "bucketdb.limits"

// inodeScope restricts a request by inode ID whose caller lacks the role on all buckets.
type inodeScope struct {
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
	// authorize checks the inode in the path. It runs before the handler, and again once the body
	// has arrived (body.Read).
	authorize func() error
}

// scopeOf returns the request's scope, or nil if it is unrestricted.
func scopeOf(c *gin.Context) *inodeScope {
	v, _ := c.Get(scopeKey)
	scope, _ := v.(*inodeScope)
	return scope
}

// forget drops all that was authorized.
func (scope *inodeScope) forget() {
	scope.labels, scope.allowed = map[object.InodeID]replication.Label{}, map[object.InodeID]auth.Action{}
	scope.buckets, scope.within = map[object.InodeID][]object.InodeID{}, nil
}

// allowChanges adds buckets to those that the request may change.
func (scope *inodeScope) allowChanges(roots []object.InodeID, epoch uint64) {
	within := replication.Authorized{Buckets: roots, Epoch: epoch}
	if before := scope.within; before != nil {
		within = replication.Authorized{Buckets: slices.Concat(before.Buckets, roots), Epoch: min(before.Epoch, epoch)}
		slices.Sort(within.Buckets)
		within.Buckets = slices.Compact(within.Buckets)
	}
	scope.within = &within
}

// countRestricted counts a stream of a caller without a role on all buckets, and refuses it beyond a
// quarter of everybody's streams. The handler decrements count in either case.
func (s *Server) countRestricted(count *atomic.Int64, what string) error {
	if most := int64(max(1, s.opts.MaxStreams/4)); count.Add(1) > most {
		return object.Errorf(object.KindOverload, "the server has reached its limit of %d %s by users without a role on all buckets: try again later", most, what)
	}
	return nil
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

// guardInodes authorizes the caller of an inode route and the inode in its path. Handlers authorize
// the inodes in queries and bodies.
func (s *Server) guardInodes(c *gin.Context, n need) error {
	ctx, caller, action := c.Request.Context(), s.caller(c), n.action()
	if all, err := s.authority.Everywhere(ctx, caller, action); err != nil || all {
		return err
	}
	err := s.restrict(c, n)
	if !object.IsKind(err, object.KindPermission) && !object.IsKind(err, object.KindStale) {
		return err
	}
	// The cache may lack a role that was just granted. A caller with no role at all gets a plain
	// permission error.
	all := s.allow(c, action, auth.Everything)
	if all == nil {
		if scope := scopeOf(c); scope != nil {
			scope.forget()
		}
		c.Set(scopeKey, nil)
		return nil
	}
	if some := s.allowAnyBucket(c); some != nil {
		return all
	}
	return err
}

// restrict sets the scope of a caller who lacks the role on all buckets, and authorizes the inode
// in the path.
func (s *Server) restrict(c *gin.Context, n need) (err error) {
	scope := &inodeScope{found: map[object.InodeID]bool{}}
	scope.forget()
	if scope.hints, err = parseHints(c.Request.Header); err != nil {
		return err
	}
	if scope.tickets.presented, err = parseTickets(c.Request.Header); err != nil {
		return err
	}
	if n.action() != auth.Read {
		c.Request = c.Request.WithContext(replication.WithAuthorized(c.Request.Context(),
			func() *replication.Authorized { return scope.within }))
	}
	if scope.readsAll, err = s.authority.Everywhere(c.Request.Context(), s.caller(c), auth.Read); err != nil {
		return err
	}
	c.Set(scopeKey, scope)
	if c.Param("inode") == "" {
		return s.allowAnyBucket(c)
	}
	ino, err := inodeParam(c)
	switch {
	case err != nil:
		return err
	case ino == object.RootInode && n&atTop != 0:
		return s.allowAnyBucket(c)
	}
	scope.authorize = func() (err error) {
		scope.forget()
		if scope.readsAll, err = s.authority.Everywhere(c.Request.Context(), s.caller(c), auth.Read); err != nil {
			return err
		}
		return s.authorizeInode(c, ino, n.action())
	}
	return scope.authorize()
}

// allowAnyBucket refuses a caller who has no role on any bucket. It scans the buckets only for a
// caller without grants, who may still own one.
func (s *Server) allowAnyBucket(c *gin.Context) error {
	if some, err := s.authority.Somewhere(c.Request.Context(), s.caller(c)); err != nil || some {
		return err
	}
	all := s.allow(c, auth.Read, auth.Everything)
	if !object.IsKind(all, object.KindPermission) {
		if scope := scopeOf(c); scope != nil && all == nil {
			scope.readsAll = true // just granted
		}
		return all
	}
	buckets, err := s.readableBuckets(c)
	if err == nil && len(buckets) == 0 {
		err = all
	}
	return err
}

// readableBuckets returns the buckets that the caller may read, sorted by name.
func (s *Server) readableBuckets(c *gin.Context) ([]replication.Bucket, error) {
	all, err := s.bucketStore.Buckets(c.Request.Context())
	if err != nil {
		return nil, err
	}
	visible, err := s.visible(c, all)
	slices.SortFunc(visible, func(a, b replication.Bucket) int { return cmp.Compare(a.Name, b.Name) })
	return visible, err
}

// authorizeInode refuses an action on an inode unless the caller may perform it in the inode's
// buckets. KindStale does not reveal whether the inode is deleted or in an unreadable bucket.
func (s *Server) authorizeInode(c *gin.Context, ino object.InodeID, action auth.Action) error {
	scope := scopeOf(c)
	if scope == nil || action == auth.Read && scope.readsAll {
		return nil
	}
	if ino == object.RootInode {
		return object.Errorf(object.KindPermission, "creating, removing or renaming buckets through a mount requires a role on all buckets: use bucketdb mb and bucketdb rb")
	}
	if err := s.readLabels(c, ino); err != nil {
		return err
	}
	l := scope.labels[ino]
	roots, err := s.bucketsOfInode(c, scope, l, ino, action)
	if err == nil {
		err = s.allowBuckets(c, ino, action, roots)
	}
	if err != nil {
		return err
	}
	if scope.buckets[ino] = roots; action != auth.Read {
		scope.allowChanges(roots, l.Marks.Epoch)
	}
	return nil
}

// authorizeOpened authorizes a file for reading again if it has changed since, and may have moved.
func (s *Server) authorizeOpened(c *gin.Context, n *object.Inode) error {
	scope := scopeOf(c)
	if scope == nil || n.DraftOf != 0 {
		return nil
	}
	if l := scope.labels[n.ID]; l.Inode == nil || l.Inode.Change == n.Change {
		return nil
	}
	delete(scope.labels, n.ID)
	return s.authorizeInode(c, n.ID, auth.Read)
}

// readLabels adds inodes to the scope's labels, which saves reading them one by one.
func (s *Server) readLabels(c *gin.Context, inos ...object.InodeID) error {
	scope := scopeOf(c)
	if scope == nil {
		return nil
	}
	inos = slices.DeleteFunc(slices.Clone(inos), func(ino object.InodeID) bool { _, read := scope.labels[ino]; return read })
	found, err := s.labelStore.Labels(c.Request.Context(), inos...)
	if err != nil {
		return err
	}
	for _, ino := range inos {
		l := found[ino]
		if scope.labels[ino] = l; l.Inode != nil && l.Marks.Started && scope.tickets.mac == nil {
			secret, err := s.labelStore.TicketSecret(c.Request.Context())
			if err != nil {
				return err
			}
			scope.tickets.init(secret, s.caller(c).User)
		}
	}
	return nil
}

// allowBuckets refuses an action on an inode unless the caller may perform it in all these buckets.
func (s *Server) allowBuckets(c *gin.Context, ino object.InodeID, action auth.Action, roots []object.InodeID) error {
	scope := scopeOf(c)
	for _, root := range roots {
		if scope.allowed[root] >= action {
			continue
		}
		if err := s.allowBucket(c, ino, auth.InodeRequest{Action: action, Root: root}); err != nil {
			return err
		}
		scope.allowed[root] = action
	}
	return nil
}

// maxBucketNames bounds Server.bucketNames.
const maxBucketNames = 10_000

// allowBucket completes a request about an inode, and authorizes it.
func (s *Server) allowBucket(c *gin.Context, ino object.InodeID, r auth.InodeRequest) (err error) {
	ctx, known := c.Request.Context(), false
	if r.Bucket, known = s.bucketNames.Get(r.Root); !known {
		b, err := s.bucketStore.BucketByRoot(ctx, r.Root)
		if object.IsKind(err, object.KindStale) { // a deleted bucket, or the root directory
			return errStaleInode(ino)
		}
		if err != nil {
			return err
		}
		r.Bucket = b.Name
		s.bucketNames.Add(r.Root, r.Bucket)
	}
	r.HTTP = c.Request
	visible, err := s.authority.AllowInode(ctx, s.caller(c), r)
	if object.IsKind(err, object.KindPermission) && !visible {
		return errStaleInode(ino)
	}
	return err
}

func errStaleInode(ino object.InodeID) error {
	return object.Errorf(object.KindStale, "inode %s was deleted or moved, or is in a bucket that this user cannot read: look up its name again", ino)
}

// bucketsOfInode returns the roots of the buckets in which the caller needs a role for an action on
// an inode with a label.
func (s *Server) bucketsOfInode(
	c *gin.Context, scope *inodeScope, l replication.Label, ino object.InodeID, action auth.Action,
) ([]object.InodeID, error) {
	n := l.Inode
	if n == nil {
		return nil, errStaleInode(ino)
	}
	// A noncurrent version can be read, but changed only as the open file that it may still be.
	unnamed, ticketed := n.Nlink == 0 || n.Names() == 0 && action != auth.Read, scope.readsAll || scope.tickets.admit(n.ID)
	switch {
	case unnamed && !ticketed:
		return nil, errStaleInode(ino)
	case l.Trusted(), n.Nlink == 0 && l.Marks.Started:
		return n.Labels(), nil
	case n.Names() == 0 && ticketed && n.Buckets == nil && l.Marks.Started && !l.Marks.IsMoving(n.Bucket):
		return n.Labels(), nil
	case n.IsDir():
		roots, err := s.fileStore.DirHomes(c.Request.Context(), ino)
		if isMissing(err) {
			err = errStaleInode(ino)
		}
		return roots, err
	}
	return s.bucketsByHints(c, scope, ino, action)
}

// bucketsByHints returns the roots of the buckets in which a hint leads to a file. It searches only
// directories in which the caller may perform the action.
func (s *Server) bucketsByHints(c *gin.Context, scope *inodeScope, ino object.InodeID, action auth.Action) (roots []object.InodeID, err error) {
	ctx := c.Request.Context()
	var lookupErr error // from a hint that may be correct
	for _, at := range scope.hints[ino] {
		if roots, err = s.fileStore.DirHomes(ctx, at.Dir); err == nil {
			err = s.allowBuckets(c, ino, action, roots)
		}
		if err == nil {
			roots, err = s.fileStore.FileHomes(ctx, ino, at)
		}
		if err == nil {
			return roots, nil
		}
		if !isMissing(err) {
			lookupErr = err
		}
	}
	if lookupErr != nil {
		return nil, lookupErr
	}
	return nil, errStaleInode(ino)
}

// isMissing reports whether err means that the inode is not at the location searched.
func isMissing(err error) bool {
	switch object.KindOf(err) {
	case object.KindStale, object.KindNotFound, object.KindNotDirectory, object.KindCorrupt:
		return true
	}
	return false
}

// isForbidden reports whether err is a refusal by authorizeInode, and not a failure to decide.
func isForbidden(err error) bool { return isMissing(err) || object.IsKind(err, object.KindPermission) }

// authorizedInodes returns those of the inodes on which the caller may perform an action.
func (s *Server) authorizedInodes(c *gin.Context, inos []object.InodeID, action auth.Action) (allowed []object.InodeID, _ error) {
	if err := s.readLabels(c, inos...); err != nil {
		return nil, err
	}
	for _, ino := range inos {
		switch err := s.authorizeInode(c, ino, action); {
		case err == nil:
			allowed = append(allowed, ino)
		case !isForbidden(err):
			return nil, err
		}
	}
	return allowed, nil
}

// authorizePair authorizes both ends of a link or rename, which must be in the same bucket.
func (s fileAPI) authorizePair(c *gin.Context, a, b object.InodeID) error {
	scope := scopeOf(c)
	if scope == nil {
		return nil
	}
	for _, ino := range []object.InodeID{a, b} {
		if scope.buckets[ino] == nil {
			if err := s.authorizeInode(c, ino, auth.Write); err != nil {
				return err
			}
		}
	}
	if len(scope.buckets[a]) != 1 || !slices.Equal(scope.buckets[a], scope.buckets[b]) {
		return object.Errorf(object.KindCrossDevice, "renaming or linking between buckets through a mount requires the write role on all buckets: copy the file instead")
	}
	return nil
}
