package server

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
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
	hints map[object.InodeID][]object.Spot // locations that the client claims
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
	scope := &inodeScope{buckets: map[object.InodeID][]object.InodeID{}, found: map[object.InodeID]bool{}}
	if scope.hints, err = parseHints(c.Request.Header); err != nil {
		return err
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
		clear(scope.buckets)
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
	roots, err := s.bucketsOfInode(c, scope, ino, action)
	if err == nil {
		err = s.allowBuckets(c, ino, action, roots)
	}
	if err == nil {
		scope.buckets[ino] = roots
	}
	return err
}

// allowBuckets refuses an action on an inode unless the caller may perform it in all these buckets.
func (s *Server) allowBuckets(c *gin.Context, ino object.InodeID, action auth.Action, roots []object.InodeID) error {
	for _, root := range roots {
		name, err := s.bucketStore.BucketAt(c.Request.Context(), root)
		if object.IsKind(err, object.KindStale) { // a deleted bucket, or the root directory
			return errStaleInode(ino)
		}
		if err != nil {
			return err
		}
		visible, err := s.authority.AllowNumber(c.Request.Context(), s.caller(c), action, name, root)
		if object.IsKind(err, object.KindPermission) && !visible {
			return errStaleInode(ino)
		}
		if err != nil {
			return err
		}
		if _, ever := s.bucketStore.VersioningOf(root); ever && action != auth.Read {
			return errVersioned(name)
		}
	}
	return nil
}

// errVersioned refuses a change by inode ID in a bucket that may have noncurrent versions. A
// version can share its inode with a file of another name, so a write in place would alter history.
func errVersioned(bucket string) error {
	return object.Errorf(object.KindPermission, "bucket %s is or was versioned, so a mount is read-only there without "+
		"the write role on all buckets. Change it through REST or S3, or as a user with that role", bucket)
}

func errStaleInode(ino object.InodeID) error {
	return object.Errorf(object.KindStale, "inode %s was deleted or moved, or is in a bucket that this user cannot read: look up its name again", ino)
}

// bucketsOfInode returns the roots of the buckets that contain an inode. It searches only
// directories in which the caller may perform the action.
func (s *Server) bucketsOfInode(c *gin.Context, scope *inodeScope, ino object.InodeID, action auth.Action) (roots []object.InodeID, err error) {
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
	if len(scope.hints[ino]) == 0 {
		roots, err = s.fileStore.DirHomes(ctx, ino)
	}
	if isMissing(err) {
		return nil, errStaleInode(ino)
	}
	return roots, err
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

// redact returns what the caller may see of an inode, or nil for nothing. A replayed result may
// describe an inode that has since moved.
func (s fileAPI) redact(c *gin.Context, n *object.Inode) *object.Inode {
	scope := scopeOf(c)
	if scope == nil || n == nil || scope.readsAll {
		return n
	}
	if scope.buckets[n.ID] == nil && !scope.found[n.ID] {
		return nil
	}
	return withoutInternals(n)
}

// withoutInternals returns an inode as users with only some buckets may see it.
func withoutInternals(n *object.Inode) *object.Inode {
	redacted := *n // do not modify the engine's record
	redacted.Xattrs = maps.Clone(n.Xattrs)
	maps.DeleteFunc(redacted.Xattrs, func(name string, _ []byte) bool { return isFrontendXattr(name) })
	if n.Parent == object.RootInode {
		redacted.Meta = nil // it names the bucket's owner
	}
	return &redacted
}

// isFrontendXattr reports whether an extended attribute holds policies, ACLs or tags.
func isFrontendXattr(name string) bool { return strings.HasPrefix(name, "trusted.bucketdb.") }

// markFound lets the response include an inode that was found in an authorized directory.
func (s fileAPI) markFound(c *gin.Context, n *object.Inode) {
	if scope := scopeOf(c); scope != nil && n != nil {
		scope.found[n.ID] = true
	}
}

// markCreated lets the response include a new inode if it still has that name. An inode that an
// earlier attempt created may have moved.
func (s fileAPI) markCreated(c *gin.Context, dir object.InodeID, name string, n *object.Inode) error {
	scope := scopeOf(c)
	if scope == nil {
		return nil
	}
	current, err := s.fileStore.Lookup(c.Request.Context(), dir, name)
	if err == nil && current.ID != n.ID || object.IsKind(err, object.KindNotFound) {
		err = errStaleInode(n.ID)
	}
	if err == nil {
		scope.found[n.ID] = true
	}
	return err
}

// allowNew refuses to create a file with attributes that belong to the frontends.
func (s fileAPI) allowNew(c *gin.Context, node replication.NewNode) error {
	for name := range node.Xattrs {
		if scopeOf(c) != nil && isFrontendXattr(name) {
			return errFrontendXattr(name)
		}
	}
	return nil
}

func errFrontendXattr(name string) error {
	return object.Errorf(object.KindPermission, "%s can only be changed through S3 or REST, which authorize it separately", name)
}

// redactedRoot returns the root directory for a caller who may read only some buckets. It has no
// times or count, which would reveal when others create buckets.
func redactedRoot() *object.Inode {
	return &object.Inode{ID: object.RootInode, Type: object.TypeDirectory, Mode: 0o755, Nlink: 2, Version: 1, Change: 1}
}

// isRestrictedRoot reports whether ino is the root directory and the caller may not read all
// buckets.
func isRestrictedRoot(c *gin.Context, ino object.InodeID) bool {
	return readsSome(c) && ino == object.RootInode
}

// lookupBucket looks up a name in the root directory. An unreadable bucket appears not to exist.
func (s fileAPI) lookupBucket(c *gin.Context, name string) error {
	visible := false
	b, err := s.bucketStore.Bucket(c.Request.Context(), name)
	if err == nil {
		visible, err = s.authority.AllowNumber(c.Request.Context(), s.caller(c), auth.Read, name, b.Root)
	}
	switch object.KindOf(err) {
	case object.KindBucketNotFound, object.KindInvalid, object.KindPermission, object.KindNotFound:
		if !visible {
			return object.Errorf(object.KindNotFound, "there is no bucket %q that this user can read", name)
		}
	}
	if err != nil {
		return err
	}
	n, err := s.fileStore.GetAttr(c.Request.Context(), b.Root)
	s.markFound(c, n)
	return s.attr(c, n, err, "lookup", name)
}

// readRoot lists the readable buckets as the root directory.
func (s fileAPI) readRoot(c *gin.Context, q url.Values, limit int) error {
	buckets, err := s.readableBuckets(c)
	if err != nil {
		return err
	}
	var entries []object.DirEntry
	next := ""
	for _, b := range buckets {
		if b.Name <= strings.TrimSuffix(q.Get("cursor"), "/") {
			continue
		}
		if len(entries) == limit {
			next = entries[limit-1].Name
			break
		}
		e := object.DirEntry{Dentry: object.Dentry{Name: b.Name, Inode: b.Root, Type: object.TypeDirectory}}
		if q.Has("plus") {
			e.Attr, err = s.fileStore.GetAttr(c.Request.Context(), b.Root)
			if object.IsKind(err, object.KindStale) {
				continue // deleted concurrently
			}
			if err != nil {
				return err
			}
		}
		entries = append(entries, e)
	}
	return s.dirPage(c, entries, next)
}
