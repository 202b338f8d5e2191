package server

import (
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// need is what a route asks of who calls it, where the server asks for credentials. A route
// with a bucket in its path asks it for that bucket, any other for all of them: metrics and the state of the cluster tell of all. Those by
// inode number that are judged let in who has it where the inode is.
type need uint8

const (
	nothing  need = iota // everybody may know
	aUser                // whoever is known; the handler looks at what it shows and does
	reading       = need(auth.Read) + aUser
	changing      = need(auth.Write) + aUser
	owning        = need(auth.Own) + aUser

	member need = 1 << 5 // whoever has a role in some bucket
	// judged, with reading or changing, opens a route by inode number to who has the role in some buckets only: the number in its path is
	// judged before the handler, which has to judge each other one. atTop: the handler has an answer for them about the directory of all buckets.
	judged need = 1 << 6
	atTop  need = 1 << 7
)

// action is what a route does.
func (n need) action() auth.Action { return auth.Action(n&^(judged|atTop) - aUser) }

// identityKey is where gin's context has who calls.
const identityKey = "bucketdb.identity"

// guarded puts the question who calls, and whether they may, before a handler. A server that asks for no
// credentials has the handler alone.
func (s *Server) guarded(path string, n need, h handler) handler {
	if !s.opts.RequireAuth || n == nothing {
		return h
	}
	inBucket := strings.Contains(path, "/:bucket") && n != aUser
	return func(c *gin.Context) error {
		if err := s.starting(); err != nil {
			return err
		}
		who, err := s.authority.Authenticate(c.Request)
		unknown := err
		if err != nil && !(inBucket && auth.IsAnonymous(c.Request)) {
			return err
		}
		if err := s.enter(c, who); err != nil {
			return err
		}
		switch {
		case inBucket:
			err = s.permitRoute(c, path, n.action())
		case n == member:
			err = s.allowAnyBucket(c)
		case n&judged != 0:
			err = s.guardInodes(c, n)
		case n != aUser:
			err = s.allow(c, n.action(), auth.Everything)
		}
		if unknown != nil && object.IsKind(err, object.KindPermission) {
			return unknown // with credentials it may be allowed
		}
		if err != nil {
			return err
		}
		return h(c)
	}
}

// enter notes who calls, and counts it against the rate of their key.
func (s *Server) enter(c *gin.Context, who auth.Identity) error {
	c.Set(identityKey, who)
	return s.opts.Rates.Take(who)
}

// allow refuses who calls what they may not do with a bucket, or with auth.Everything. Handlers ask it about what
// does not stand in the path.
func (s *Server) allow(c *gin.Context, what auth.Action, bucket string) error {
	if !s.opts.RequireAuth {
		return nil
	}
	return s.authority.Allow(c.Request.Context(), s.caller(c), what, bucket)
}

// allowIn refuses who calls to take or replace names in the root directory, unless they own all buckets: its names are those.
func (s *Server) allowIn(c *gin.Context, dirs ...object.InodeID) error {
	if !slices.Contains(dirs, object.RootInode) {
		return nil
	}
	return s.allow(c, auth.Own, auth.Everything)
}

// allowMeta refuses who calls to replace the user metadata of a bucket's root directory, unless they own all buckets: it says who owns the bucket.
func (s *Server) allowMeta(c *gin.Context, ino object.InodeID) error {
	if !s.opts.RequireAuth {
		return nil
	}
	n, err := s.fileStore.GetAttr(c.Request.Context(), ino)
	switch {
	case object.IsKind(err, object.KindStale):
		return nil // it is gone for ever; an earlier attempt's result may be there
	case err != nil:
		return err
	}
	return s.allowIn(c, n.Parent)
}

// allowXattr refuses who calls to change what a bucket's root directory keeps for the doors, its policy above all, unless they own all buckets.
func (s fileAPI) allowXattr(c *gin.Context, ino object.InodeID, name string) error {
	if !isFrontendXattr(name) {
		return nil
	}
	if scopeOf(c) != nil {
		return errFrontendXattr(name)
	}
	return s.allowMeta(c, ino)
}

// caller is who calls; nobody where the server does not ask.
func (s *Server) caller(c *gin.Context) auth.Identity {
	v, _ := c.Get(identityKey)
	who, _ := v.(auth.Identity)
	return who
}

// visible are the buckets that who calls may read.
func (s *Server) visible(c *gin.Context, buckets []replication.Bucket) ([]replication.Bucket, error) {
	if !s.opts.RequireAuth {
		return buckets, nil
	}
	var seen []replication.Bucket
	for _, b := range buckets {
		ok, err := s.authority.AllowIn(c.Request.Context(), s.caller(c), auth.Read, b)
		if err != nil {
			return nil, err
		}
		if ok {
			seen = append(seen, b)
		}
	}
	return seen, nil
}

// ownerOf is who owns a new bucket: where the server asks who calls, they do, unless they may do everything and
// name somebody else.
func (s *Server) ownerOf(c *gin.Context, named string) (string, error) {
	who := s.caller(c)
	if !s.opts.RequireAuth || named == who.User {
		return named, nil
	}
	if named == "" {
		return who.User, nil
	}
	if err := s.allow(c, auth.Own, auth.Everything); err != nil {
		return "", object.Errorf(object.KindPermission, "you cannot create a bucket owned by %q: omit the owner", named)
	}
	return named, nil
}
