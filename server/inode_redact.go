package server

import (
	"maps"
	"net/url"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides what responses show to a caller who may read only some buckets.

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
	shown := withoutInternals(n)
	shown.Ticket = uint64(scope.tickets.issue(n))
	return shown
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

// markCreated lets the response include a new inode if it is still in its bucket. An inode that an
// earlier attempt created may have moved.
func (s fileAPI) markCreated(c *gin.Context, dir object.InodeID, name string, n *object.Inode) error {
	scope := scopeOf(c)
	if scope == nil {
		return nil
	}
	if l := scope.labels[dir]; l.Inode != nil && l.Trusted() && n.Nlink > 0 && n.Home() == l.Inode.Home() {
		scope.found[n.ID] = true
		return nil
	}
	ctx, err := withHolder(c)
	if err != nil {
		return err
	}
	current, err := s.fileStore.Lookup(ctx, dir, name)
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
		visible, err = s.authority.AllowInode(c.Request.Context(), s.caller(c),
			auth.InodeRequest{Action: auth.Read, Bucket: name, Root: b.Root, HTTP: c.Request})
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
