package scope

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Redact returns what the caller may see of an inode, or nil for nothing. A replayed result may
// describe an inode that has since moved.
func Redact(c *gin.Context, n *object.Inode) *object.Inode {
	st := stateOf(c)
	if st == nil || n == nil || st.readsAll {
		return n
	}
	if st.buckets[n.ID] == nil && !st.found[n.ID] {
		return nil
	}
	shown := WithoutInternals(n)
	shown.BucketHidden = st.allowed[n.Bucket] == 0
	shown.Ticket = uint64(st.tickets.issue(n))
	return shown
}

// WithoutInternals returns an inode as users with only some buckets may see it.
func WithoutInternals(n *object.Inode) *object.Inode {
	redacted := *n // do not modify the engine's record
	redacted.Xattrs, redacted.BucketHidden = maps.Clone(n.Xattrs), true
	maps.DeleteFunc(redacted.Xattrs, func(name string, _ []byte) bool { return IsFrontendXattr(name) })
	if n.Parent == object.RootInode {
		redacted.Meta = nil // it names the bucket's owner
	}
	return &redacted
}

// IsFrontendXattr reports whether an extended attribute holds policies, ACLs or tags.
func IsFrontendXattr(name string) bool { return strings.HasPrefix(name, "trusted.bucketdb.") }

// MarkFound lets the response include an inode that was found in an authorized directory.
func MarkFound(c *gin.Context, n *object.Inode) {
	if st := stateOf(c); st != nil && n != nil {
		st.found[n.ID] = true
	}
}

// MarkCreated lets the response include a new inode if it is still in its bucket. An inode that an
// earlier attempt created may have moved.
func (g *Guard) MarkCreated(c *gin.Context, dir object.InodeID, name string, n *object.Inode) error {
	st := stateOf(c)
	if st == nil {
		return nil
	}
	if l := st.labels[dir]; l.Inode != nil && l.Trusted() && n.Nlink > 0 && n.Home() == l.Inode.Home() {
		st.found[n.ID] = true
		return nil
	}
	ctx, err := rest.HolderContext(c)
	if err != nil {
		return err
	}
	current, err := g.Node.Lookup(ctx, dir, name)
	if err == nil && current.ID != n.ID || object.IsKind(err, object.KindNotFound) {
		err = StaleError(n.ID)
	}
	if err == nil {
		st.found[n.ID] = true
	}
	return err
}

// AllowNew refuses to create a file with attributes that belong to the frontends.
func AllowNew(c *gin.Context, node replication.NewNode) error {
	for name := range node.Xattrs {
		if stateOf(c) != nil && IsFrontendXattr(name) {
			return FrontendXattrError(name)
		}
	}
	return nil
}

// FrontendXattrError returns the refusal to change such an attribute.
func FrontendXattrError(name string) error {
	return object.Errorf(object.KindPermission, "%s can only be changed through S3 or REST, which authorize it separately", name)
}

// RedactedRoot returns the root directory for a caller who may read only some buckets. It has no
// times or count, which would reveal when others create buckets.
func RedactedRoot() *object.Inode {
	return &object.Inode{ID: object.RootInode, Type: object.TypeDirectory, Mode: 0o755, Nlink: 2, Version: 1, Change: 1}
}

// IsRestrictedRoot reports whether ino is the root directory and the caller reads only some
// buckets.
func IsRestrictedRoot(c *gin.Context, ino object.InodeID) bool {
	return ReadsSome(c) && ino == object.RootInode
}

// BucketByName looks up a name in the root directory. An unreadable bucket appears not to exist.
func (g *Guard) BucketByName(c *gin.Context, name string) (replication.Bucket, error) {
	visible := false
	b, err := g.Node.Bucket(c.Request.Context(), name)
	if err == nil {
		visible, err = g.Guard.Authority.AllowInode(c.Request.Context(), rest.Caller(c),
			auth.InodeRequest{Action: auth.Read, Bucket: name, Root: b.Root, HTTP: c.Request})
	}
	switch object.KindOf(err) {
	case object.KindBucketNotFound, object.KindInvalid, object.KindPermission, object.KindNotFound:
		if !visible {
			return b, object.Errorf(object.KindNotFound, "there is no bucket %q that this user can read", name)
		}
	}
	return b, err
}

// IsAuthorizedAtHome reports whether the request was authorized in the first bucket of an inode, and not
// only through a link in another.
func IsAuthorizedAtHome(c *gin.Context, n *object.Inode) bool {
	st := stateOf(c)
	if st == nil {
		return true
	}
	for _, buckets := range st.buckets {
		if slices.Contains(buckets, n.Home()) {
			return true
		}
	}
	return false
}

// ReservationBucket returns the bucket in which the caller reserves space for an inode, or 0. That
// is one of its own, even if the inode counts in another.
func ReservationBucket(c *gin.Context, n *object.Inode) object.InodeID {
	st := stateOf(c)
	if st == nil || st.readsAll {
		return cmp.Or(n.ChargedBucket(), object.RootInode)
	}
	if IsAuthorizedAtHome(c, n) {
		return n.Home()
	}
	if ino, err := rest.Inode(c); err == nil && len(st.buckets[ino]) > 0 {
		return st.buckets[ino][0]
	}
	return 0
}
