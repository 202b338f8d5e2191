package scope

import (
	"context"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Authorize refuses an action on an inode unless the caller may perform it in the inode's
// buckets. KindStale does not reveal whether the inode is deleted or in an unreadable bucket.
func (g *Guard) Authorize(c *gin.Context, ino object.InodeID, action auth.Action) error {
	st := stateOf(c)
	if st == nil || action == auth.Read && st.readsAll {
		return nil
	}
	if ino == object.RootInode {
		return object.Errorf(object.KindPermission, "creating, removing or renaming buckets through a mount requires a role on all buckets: use bucketdb mb and bucketdb rb")
	}
	if err := g.readLabels(c, ino); err != nil {
		return err
	}
	l := st.labels[ino]
	roots, err := g.bucketsOfInode(c, st, l, ino, action)
	if err == nil {
		err = g.AllowBuckets(c, ino, action, roots)
	}
	if err != nil {
		return err
	}
	if st.buckets[ino] = roots; action != auth.Read {
		st.allowChanges(roots, l.Marks.Epoch)
	}
	return nil
}

// AuthorizeOpened authorizes a file for reading again if it has changed since, and may have moved.
func (g *Guard) AuthorizeOpened(c *gin.Context, n *object.Inode) error {
	st := stateOf(c)
	if st == nil || n.DraftOf != 0 {
		return nil
	}
	if l := st.labels[n.ID]; l.Inode == nil || l.Inode.Change == n.Change {
		return nil
	}
	delete(st.labels, n.ID)
	return g.Authorize(c, n.ID, auth.Read)
}

// readLabels adds inodes to the scope's labels, which saves reading them one by one.
func (g *Guard) readLabels(c *gin.Context, inos ...object.InodeID) error {
	st := stateOf(c)
	if st == nil {
		return nil
	}
	inos = slices.DeleteFunc(slices.Clone(inos), func(ino object.InodeID) bool { _, read := st.labels[ino]; return read })
	found, err := g.Node.Labels(c.Request.Context(), inos...)
	if err != nil {
		return err
	}
	for _, ino := range inos {
		l := found[ino]
		if st.labels[ino] = l; l.Inode != nil && l.Marks.Started && st.tickets.mac == nil {
			secret, err := g.Node.TicketSecret(c.Request.Context())
			if err != nil {
				return err
			}
			st.tickets.init(secret, rest.Caller(c).User)
		}
	}
	return nil
}

// AllowBuckets refuses an action on an inode unless the caller may perform it in all these buckets.
func (g *Guard) AllowBuckets(c *gin.Context, ino object.InodeID, action auth.Action, roots []object.InodeID) error {
	st := stateOf(c)
	for _, root := range roots {
		if st.allowed[root] >= action {
			continue
		}
		if err := g.AllowBucket(c, ino, auth.InodeRequest{Action: action, Root: root}); err != nil {
			return err
		}
		st.allowed[root] = action
	}
	return nil
}

// AllowBucket completes a request about an inode, and authorizes it.
func (g *Guard) AllowBucket(c *gin.Context, ino object.InodeID, r auth.InodeRequest) (err error) {
	ctx, cached := c.Request.Context(), false
	if r.Bucket, cached = g.bucketNames.Get(r.Root); !cached {
		b, err := g.Node.BucketByRoot(ctx, r.Root)
		if object.IsKind(err, object.KindStale) { // a deleted bucket, or the root directory
			return StaleError(ino)
		}
		if err != nil {
			return err
		}
		r.Bucket = b.Name
		g.bucketNames.Add(r.Root, r.Bucket)
	}
	r.HTTP = c.Request
	visible, err := g.Guard.Authority.AllowInode(ctx, rest.Caller(c), r)
	if object.IsKind(err, object.KindPermission) && !visible {
		if cached && !r.Cached && g.wasRenamed(ctx, r) {
			return g.AllowBucket(c, ino, r)
		}
		return StaleError(ino)
	}
	return err
}

// wasRenamed reports whether a bucket's cached name is outdated, as that of a mirror's target can be, and
// then forgets it.
func (g *Guard) wasRenamed(ctx context.Context, r auth.InodeRequest) bool {
	if b, err := g.Node.BucketByRoot(ctx, r.Root); err != nil || b.Name == r.Bucket {
		return false
	}
	g.bucketNames.Remove(r.Root)
	return true
}

// StaleError returns the error for an inode that is deleted, or hidden from the caller.
func StaleError(ino object.InodeID) error {
	return object.Errorf(object.KindStale, "inode %s was deleted or moved, or is in a bucket that this user cannot read: look up its name again", ino)
}

// bucketsOfInode returns the roots of the buckets in which the caller needs a role for an action on
// an inode with a label.
func (g *Guard) bucketsOfInode(
	c *gin.Context, st *state, l replication.Label, ino object.InodeID, action auth.Action,
) ([]object.InodeID, error) {
	n := l.Inode
	if n == nil {
		return nil, StaleError(ino)
	}
	// A noncurrent version can be read, but changed only as the open file that it may still be.
	unnamed, ticketed := n.Nlink == 0 || n.Names() == 0 && action != auth.Read, st.readsAll || st.tickets.admit(n.ID)
	switch {
	case unnamed && !ticketed:
		return nil, StaleError(ino)
	case l.Trusted(), n.Nlink == 0 && l.Marks.Started:
		return n.Labels(), nil
	case n.Names() == 0 && ticketed && n.Buckets == nil && l.Marks.Started && !l.Marks.IsMoving(n.Bucket):
		return n.Labels(), nil
	case n.IsDir():
		roots, err := g.Node.DirHomes(c.Request.Context(), ino)
		if isMissing(err) {
			err = StaleError(ino)
		}
		return roots, err
	}
	roots, err := g.bucketsByHints(c, st.hints[ino], ino, action)
	if !isMissing(err) || n.Names() == 0 {
		return roots, err
	}
	// A client that has only a file handle knows no name, or an outdated one.
	stored, err := g.Node.LatestNames(replication.WithoutRecall(c.Request.Context()), ino)
	if err != nil && !isMissing(err) {
		return nil, err
	}
	if roots, err = g.bucketsByHints(c, stored, ino, action); IsForbidden(err) {
		return nil, StaleError(ino) // a refusal at a former name would show that the file exists
	}
	return roots, err
}

// bucketsByHints returns the roots of the buckets in which a hint leads to a file. It searches only
// directories in which the caller may perform the action.
func (g *Guard) bucketsByHints(c *gin.Context, hints []object.Spot, ino object.InodeID, action auth.Action) (roots []object.InodeID, err error) {
	ctx := c.Request.Context()
	var lookupErr error // from a hint that may be correct
	for _, at := range hints {
		if roots, err = g.Node.DirHomes(ctx, at.Dir); err == nil {
			err = g.AllowBuckets(c, ino, action, roots)
		}
		if err == nil {
			roots, err = g.Node.FileHomes(ctx, ino, at)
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
	return nil, StaleError(ino)
}

// isMissing reports whether err means that the inode is not at the location searched.
func isMissing(err error) bool {
	switch object.KindOf(err) {
	case object.KindStale, object.KindNotFound, object.KindNotDirectory, object.KindCorrupt:
		return true
	}
	return false
}

// IsForbidden reports whether err is a refusal by Authorize, and not a failure to decide.
func IsForbidden(err error) bool { return isMissing(err) || object.IsKind(err, object.KindPermission) }

// FilterAuthorized returns those of the inodes on which the caller may perform an action.
func (g *Guard) FilterAuthorized(c *gin.Context, inos []object.InodeID, action auth.Action) (allowed []object.InodeID, _ error) {
	if err := g.readLabels(c, inos...); err != nil {
		return nil, err
	}
	for _, ino := range inos {
		switch err := g.Authorize(c, ino, action); {
		case err == nil:
			allowed = append(allowed, ino)
		case !IsForbidden(err):
			return nil, err
		}
	}
	return allowed, nil
}

// AuthorizePair authorizes both ends of a link or rename, which must be in the same bucket.
func (g *Guard) AuthorizePair(c *gin.Context, a, b object.InodeID) error {
	st := stateOf(c)
	if st == nil {
		return nil
	}
	for _, ino := range []object.InodeID{a, b} {
		if st.buckets[ino] == nil {
			if err := g.Authorize(c, ino, auth.Write); err != nil {
				return err
			}
		}
	}
	if len(st.buckets[a]) != 1 || !slices.Equal(st.buckets[a], st.buckets[b]) {
		return object.Errorf(object.KindCrossDevice, "renaming or linking between buckets through a mount requires the write role on all buckets: copy the file instead")
	}
	return nil
}
