package server

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Mounts ask by inode number. Who lacks the role in all buckets may use one where it stands, now, in a bucket in which he has
// the role. auth/DESIGN.md says how that is told.

// limitsKey is where gin's context has limits.
const limitsKey = "bucketdb.limits"

// limits are those of a request by number whose caller lacks the role for it in all buckets.
type limits struct {
	ways map[object.InodeID][]object.Spot // that the client told
	// homes are the buckets of the numbers that were judged; those and what was found in their directories may be told.
	homes map[object.InodeID][]object.InodeID
	found map[object.InodeID]bool
	reads bool // everything may be read
	// judge judges the number in the path: before the handler, and again when the request's body is there (body.Read).
	judge func() error
}

// limitsOf are those of a request; nil: it has none.
func limitsOf(c *gin.Context) *limits {
	v, _ := c.Get(limitsKey)
	l, _ := v.(*limits)
	return l
}

// maxWays is how many a request may tell: two numbers, and for each an old name and a new one.
const maxWays = 4

// waysOf reads what a client tells of where its files are.
func waysOf(h http.Header) (map[object.InodeID][]object.Spot, error) {
	all := h.Values(api.HeaderWay)
	if len(all) > maxWays {
		return nil, object.Errorf(object.KindInvalid, "the request has %d %s headers: up to %d are allowed", len(all), api.HeaderWay, maxWays)
	}
	ways := map[object.InodeID][]object.Spot{}
	for _, v := range all {
		ino, at, err := api.ParseWay(v)
		if err != nil {
			return nil, err
		}
		ways[ino] = append(ways[ino], at)
	}
	return ways, nil
}

// guardNumbers judges who calls a route by number, and the number in its path. Handlers judge those in queries and bodies.
func (s *Server) guardNumbers(c *gin.Context, n need) error {
	ctx, who, what := c.Request.Context(), s.caller(c), n.action()
	if all, err := s.authority.Everywhere(ctx, who, what); err != nil || all {
		return err
	}
	err := s.limit(c, n)
	if !object.IsKind(err, object.KindPermission) && !object.IsKind(err, object.KindStale) {
		return err
	}
	// What is remembered may lack a role that was given a moment ago. And who has none at all is told so.
	all := s.allow(c, what, auth.Everything)
	if all == nil {
		c.Set(limitsKey, nil)
		return nil
	}
	if some := s.allowSomewhere(c); some != nil {
		return all
	}
	return err
}

// limit is guardNumbers for who lacks the role in all buckets.
func (s *Server) limit(c *gin.Context, n need) (err error) {
	l := &limits{homes: map[object.InodeID][]object.InodeID{}, found: map[object.InodeID]bool{}}
	if l.ways, err = waysOf(c.Request.Header); err != nil {
		return err
	}
	if l.reads, err = s.authority.Everywhere(c.Request.Context(), s.caller(c), auth.Read); err != nil {
		return err
	}
	c.Set(limitsKey, l)
	if c.Param("inode") == "" {
		return s.allowSomewhere(c)
	}
	ino, err := inodeParam(c)
	switch {
	case err != nil:
		return err
	case ino == object.RootInode && n&atTop != 0:
		return s.allowSomewhere(c)
	}
	l.judge = func() (err error) {
		clear(l.homes)
		if l.reads, err = s.authority.Everywhere(c.Request.Context(), s.caller(c), auth.Read); err != nil {
			return err
		}
		return s.judge(c, ino, n.action())
	}
	return l.judge()
}

// allowSomewhere refuses who has no role in any bucket. All buckets are looked through only for who was granted none: he may own one.
func (s *Server) allowSomewhere(c *gin.Context) error {
	if some, err := s.authority.Somewhere(c.Request.Context(), s.caller(c)); err != nil || some {
		return err
	}
	all := s.allow(c, auth.Read, auth.Everything)
	if !object.IsKind(all, object.KindPermission) {
		if l := limitsOf(c); l != nil && all == nil {
			l.reads = true // since a moment ago
		}
		return all
	}
	buckets, err := s.bucketsOf(c)
	if err == nil && len(buckets) == 0 {
		err = all
	}
	return err
}

// bucketsOf are the buckets that who calls may read, in the order of their names.
func (s *Server) bucketsOf(c *gin.Context) ([]replication.Bucket, error) {
	all, err := s.bucketStore.Buckets(c.Request.Context())
	if err != nil {
		return nil, err
	}
	seen, err := s.visible(c, all)
	slices.SortFunc(seen, func(a, b replication.Bucket) int { return cmp.Compare(a.Name, b.Name) })
	return seen, err
}

// judge refuses who calls to do something with a number, unless it stands in a bucket where they may. Those who may in all
// buckets are asked nothing. KindStale: it is gone, or in a bucket that they may not read; nobody learns which.
func (s *Server) judge(c *gin.Context, ino object.InodeID, what auth.Action) error {
	l := limitsOf(c)
	if l == nil || what == auth.Read && l.reads {
		return nil
	}
	if ino == object.RootInode {
		return object.Errorf(object.KindPermission, "creating, removing or renaming buckets through a mount requires a role on all buckets: use bucketdb mb and bucketdb rb")
	}
	homes, err := s.homesOf(c, l, ino, what)
	if err == nil {
		err = s.allowHomes(c, ino, what, homes)
	}
	if err == nil {
		l.homes[ino] = homes
	}
	return err
}

// allowHomes refuses who calls to do something with a number that stands in some buckets, unless they may in each.
func (s *Server) allowHomes(c *gin.Context, ino object.InodeID, what auth.Action, homes []object.InodeID) error {
	for _, root := range homes {
		name, err := s.bucketStore.BucketAt(c.Request.Context(), root)
		if object.IsKind(err, object.KindStale) { // the bucket is gone, or it is the directory of all of them
			return errNoNumber(ino)
		}
		if err != nil {
			return err
		}
		seen, err := s.authority.AllowNumber(c.Request.Context(), s.caller(c), what, name, root)
		if object.IsKind(err, object.KindPermission) && !seen {
			return errNoNumber(ino)
		}
		if err != nil {
			return err
		}
		if _, ever := s.bucketStore.VersioningOf(root); ever && what != auth.Read {
			return errHistory(name)
		}
	}
	return nil
}

// errHistory refuses changes by number where there may be earlier versions: one can be the same inode as a file that has another name, and whoever
// changes that in place would change history.
func errHistory(bucket string) error {
	return object.Errorf(object.KindPermission, "bucket %s is or was versioned, so a mount is read-only there without "+
		"the write role on all buckets. Change it through REST or S3, or as a user with that role", bucket)
}

func errNoNumber(ino object.InodeID) error {
	return object.Errorf(object.KindStale, "inode %s was deleted or moved, or is in a bucket that this user cannot read: look up its name again", ino)
}

// homesOf are the buckets that a number stands in. Nobody has a directory looked through in which they may not do that.
func (s *Server) homesOf(c *gin.Context, l *limits, ino object.InodeID, what auth.Action) (homes []object.InodeID, err error) {
	ctx := c.Request.Context()
	var unsure error // of a way that may be right
	for _, at := range l.ways[ino] {
		if homes, err = s.fileStore.DirHomes(ctx, at.Dir); err == nil {
			err = s.allowHomes(c, ino, what, homes)
		}
		if err == nil {
			homes, err = s.fileStore.FileHomes(ctx, ino, at)
		}
		if err == nil {
			return homes, nil
		}
		if !isNowhere(err) {
			unsure = err
		}
	}
	if unsure != nil {
		return nil, unsure
	}
	if len(l.ways[ino]) == 0 {
		homes, err = s.fileStore.DirHomes(ctx, ino)
	}
	if isNowhere(err) {
		return nil, errNoNumber(ino)
	}
	return homes, err
}

// isNowhere reports whether an error says that a number does not stand where it was looked for.
func isNowhere(err error) bool {
	switch object.KindOf(err) {
	case object.KindStale, object.KindNotFound, object.KindNotDirectory, object.KindCorrupt:
		return true
	}
	return false
}

// judgeTwo judges what is to be linked or renamed from one place to another: both in one bucket.
func (s *Server) judgeTwo(c *gin.Context, a, b object.InodeID) error {
	l := limitsOf(c)
	if l == nil {
		return nil
	}
	for _, ino := range []object.InodeID{a, b} {
		if l.homes[ino] == nil {
			if err := s.judge(c, ino, auth.Write); err != nil {
				return err
			}
		}
	}
	if len(l.homes[a]) != 1 || !slices.Equal(l.homes[a], l.homes[b]) {
		return object.Errorf(object.KindCrossDevice, "renaming or linking between buckets through a mount requires the write role on all buckets: copy the file instead")
	}
	return nil
}

// seen is a record as who calls may see it; nil: not at all. The result of an earlier attempt may be of what is elsewhere by now.
func (s *Server) seen(c *gin.Context, n *object.Inode) *object.Inode {
	l := limitsOf(c)
	if l == nil || n == nil || l.reads {
		return n
	}
	if l.homes[n.ID] == nil && !l.found[n.ID] {
		return nil
	}
	told := *n // the engine's record stays as it is
	told.Xattrs = maps.Clone(n.Xattrs)
	maps.DeleteFunc(told.Xattrs, func(name string, _ []byte) bool { return isOfDoors(name) })
	if n.Parent == object.RootInode {
		told.Meta = nil // it says who owns the bucket
	}
	return &told
}

// isOfDoors reports whether an extended attribute is what the doors keep: policies, access lists, tags.
func isOfDoors(name string) bool { return strings.HasPrefix(name, "trusted.bucketdb.") }

// find takes in what was found in a directory that was judged.
func (s *Server) find(c *gin.Context, n *object.Inode) {
	if l := limitsOf(c); l != nil && n != nil {
		l.found[n.ID] = true
	}
}

// made takes in what was made under a name, if it is there: what an earlier attempt made may be elsewhere by now.
func (s *Server) made(c *gin.Context, dir object.InodeID, name string, n *object.Inode) error {
	l := limitsOf(c)
	if l == nil {
		return nil
	}
	now, err := s.fileStore.Lookup(c.Request.Context(), dir, name)
	if err == nil && now.ID != n.ID || object.IsKind(err, object.KindNotFound) {
		err = errNoNumber(n.ID)
	}
	if err == nil {
		l.found[n.ID] = true
	}
	return err
}

// allowNew refuses a new file attributes that are the doors' affair.
func (s *Server) allowNew(c *gin.Context, node replication.NewNode) error {
	for name := range node.Xattrs {
		if limitsOf(c) != nil && isOfDoors(name) {
			return errOfDoors(name)
		}
	}
	return nil
}

func errOfDoors(name string) error {
	return object.Errorf(object.KindPermission, "%s can only be changed through S3 or REST, which authorize it separately", name)
}

// top is what there is at the top of a mount of all buckets, for who may read some of them: no times, which tell when others
// make a bucket, and no count.
func top() *object.Inode {
	return &object.Inode{ID: object.RootInode, Type: object.TypeDirectory, Mode: 0o755, Nlink: 2, Version: 1, Change: 1}
}

// atTopOf reports whether a request by number is about the directory of all buckets, and its caller may not read all of them.
func atTopOf(c *gin.Context, ino object.InodeID) bool {
	l := limitsOf(c)
	return l != nil && !l.reads && ino == object.RootInode
}

// lookupBucket is lookup at the top. Who may not read a bucket learns not whether it is there.
func (s *Server) lookupBucket(c *gin.Context, name string) error {
	seen := false
	b, err := s.bucketStore.Bucket(c.Request.Context(), name)
	if err == nil {
		seen, err = s.authority.AllowNumber(c.Request.Context(), s.caller(c), auth.Read, name, b.Root)
	}
	switch object.KindOf(err) {
	case object.KindBucketNotFound, object.KindInvalid, object.KindPermission, object.KindNotFound:
		if !seen {
			return object.Errorf(object.KindNotFound, "there is no bucket %q that this user can read", name)
		}
	}
	if err != nil {
		return err
	}
	n, err := s.fileStore.GetAttr(c.Request.Context(), b.Root)
	s.find(c, n)
	return s.attr(c, n, err, "lookup", name)
}

// readTop is readDir at the top.
func (s *Server) readTop(c *gin.Context, q url.Values, limit int) error {
	buckets, err := s.bucketsOf(c)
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
				continue // it was deleted meanwhile
			}
			if err != nil {
				return err
			}
		}
		entries = append(entries, e)
	}
	return s.dirPage(c, entries, next)
}
