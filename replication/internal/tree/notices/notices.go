// Package notices derives the webhook events of a change and adds them to its mutation. The log
// entry that commits the change stores them in its partition's outbox, and package outbox delivers
// them.
package notices

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Notifier is safe for concurrent use.
type Notifier struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Paths      *paths.Resolver
}

// The S3 names of events.
const (
	EventPut      = namespace.Created + "Put"
	EventCopy     = namespace.Created + "Copy"
	EventComplete = namespace.Created + "CompleteMultipartUpload"
	EventDelete   = "s3:ObjectRemoved:Delete"
	eventMarker   = "s3:ObjectRemoved:DeleteMarkerCreated"
)

// ForKey adds an event about a key to mut, if the bucket's webhook wants it. The event travels with
// the client's token. If obj is zero, the commit fills it in from the object that it creates.
func (nt *Notifier) ForKey(mut coord.Mutation, bucket object.InodeID, key, event string, obj namespace.Object) coord.Mutation {
	h := nt.Cluster.Webhook(bucket)
	if h == nil || strings.HasPrefix(key, "\x00") || !h.Wants(event, key) {
		return mut
	}
	return mut.WithNotice(namespace.Notice{Bucket: bucket, Key: key, Event: event, Object: obj})
}

// ForRemoval is ForKey for the deletion of a key.
func (nt *Notifier) ForRemoval(mut coord.Mutation, bucket object.InodeID, key string) coord.Mutation {
	return nt.ForKey(mut, bucket, key, nt.removalEvent(bucket, key), namespace.Object{})
}

func (nt *Notifier) removalEvent(bucket object.InodeID, key string) string {
	if enabled, _ := nt.Cluster.VersioningOf(bucket); enabled && !strings.HasSuffix(key, "/") {
		return eventMarker
	}
	return EventDelete
}

// mayHaveWebhook cheaply reports whether dir may be in a bucket with a webhook.
func (nt *Notifier) mayHaveWebhook(ctx context.Context, dir object.InodeID) (bool, error) {
	if !nt.Cluster.HasWebhooks() {
		return false, nil
	}
	bucket, err := nt.Paths.ChargedBucket(ctx, dir)
	return bucket == 0 || bucket == object.RootInode || nt.Cluster.Webhook(bucket) != nil, err
}

// Locate returns the location of a name in dir, or nil if its bucket has no webhook. It returns
// KindStale if dir was deleted.
func (nt *Notifier) Locate(ctx context.Context, dir object.InodeID, name string) (*paths.Location, error) {
	if may, err := nt.mayHaveWebhook(ctx, dir); err != nil || !may {
		return nil, err
	}
	p, err := nt.Paths.LocateName(ctx, dir, name, func(root object.InodeID) bool { return nt.Cluster.Webhook(root) != nil })
	if object.IsKind(err, object.KindStale) {
		if _, dirErr := nt.Coord.GetAttr(ctx, dir); dirErr == nil {
			return nil, object.Errorf(object.KindConflict,
				"an ancestor directory is missing: unless it is being renamed, run \"bucketdb cluster check\" (%w)",
				errors.Unwrap(err))
		}
	}
	return p, err
}

// LocateChange is Locate for a client's mutation, which must not fail because an ancestor is
// unreadable. The location then has an empty Key, which is resolved at delivery.
func (nt *Notifier) LocateChange(ctx context.Context, dir object.InodeID, name string) *paths.Location {
	if !nt.Cluster.HasWebhooks() {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, LocateTimeout)
	defer cancel()
	p, err := nt.Locate(bounded, dir, name)
	if err == nil {
		return p
	}
	bucket, bucketErr := nt.Paths.ChargedBucket(ctx, dir)
	// If dir is unreadable, the mutation, which is in the same partition, fails too.
	if bucketErr != nil || nt.Cluster.Webhook(bucket) == nil {
		return nil
	}
	nt.Background.LogFailure("resolving the key of a webhook event", err)
	return &paths.Location{Dir: dir, Name: name, Bucket: bucket}
}

// ForLocation is ForKey for a file of type t at a location from LocateChange.
func (nt *Notifier) ForLocation(
	mut coord.Mutation, p *paths.Location, t object.FileType, event string, obj namespace.Object,
) coord.Mutation {
	if p.Key != "" {
		return nt.ForKey(mut, p.Bucket, keyOf(p, t), event, obj)
	}
	return mut.WithNotice(namespace.Notice{Bucket: p.Bucket, Key: keyOf(p, t), Event: event,
		At: &object.Spot{Dir: p.Dir, Name: p.Name}, Object: obj})
}

// keyOf returns the key of a file of type t at p.
func keyOf(p *paths.Location, t object.FileType) string {
	if t == object.TypeDirectory {
		return p.Key + "/"
	}
	return p.Key
}

// ForUnlink is ForRemoval for a name in dir. tree means that a whole directory tree is moving away.
func (nt *Notifier) ForUnlink(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, t object.FileType, tree bool,
) coord.Mutation {
	p := nt.LocateChange(ctx, dir, name)
	if p == nil {
		return mut
	}
	return nt.ForLocation(mut, p, t, nt.removalEvent(p.Bucket, keyOf(p, t)), namespace.Object{Tree: tree})
}

// ForLink adds the event for giving an existing inode a name in dir.
func (nt *Notifier) ForLink(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, ino object.InodeID, t object.FileType,
) coord.Mutation {
	p := nt.LocateChange(ctx, dir, name)
	if p == nil {
		return mut
	}
	bounded, cancel := context.WithTimeout(ctx, LocateTimeout)
	defer cancel()
	i, err := nt.Coord.GetAttr(bounded, ino)
	switch {
	case object.IsKind(err, object.KindStale):
		return mut // the commit reports it
	case err != nil: // the mutation may not need the unreachable partition
		nt.Background.LogFailure("reading the object size for a webhook event", err)
		return nt.ForLocation(mut, p, t, EventCopy, namespace.Object{Tree: t == object.TypeDirectory})
	}
	obj := namespace.ObjectOf(i)
	obj.Tree = i.IsDir()
	withEvent := nt.ForLocation(mut, p, i.Type, EventCopy, obj)
	if at := nt.WatchedName(p); at != nil && !i.IsDir() { // report later in-place writes under the new name
		withEvent = withEvent.WithNotice(namespace.Notice{Inode: ino, At: at})
	}
	return withEvent
}

// WatchedName returns the (parent, name) under which to report in-place writes to an object at p,
// or nil if they are not reported.
func (nt *Notifier) WatchedName(p *paths.Location) *object.Spot {
	if nt.Cluster.Webhook(p.Bucket) == nil || strings.HasPrefix(p.Key, "\x00") {
		return nil
	}
	return &object.Spot{Dir: p.Dir, Name: p.Name}
}

// Watch makes in-place writes to a file be reported under a name, if its bucket has a webhook.
func (nt *Notifier) Watch(ctx context.Context, ino, dir object.InodeID, name string) error {
	if nt.LocateChange(ctx, dir, name) == nil {
		return nil
	}
	at := object.Spot{Dir: dir, Name: name}
	i, err := nt.Coord.GetAttr(ctx, ino)
	if err != nil || i.IsDir() || i.At != nil && *i.At == at {
		return types.IgnoreStale(err)
	}
	if e, err := nt.Paths.Entry(ctx, dir, name, false, nil); err == nil && (e == nil || e.Inode != ino) {
		return nil // it was renamed since
	}
	_, err = nt.Coord.Apply(ctx, ino.Partition(), &namespace.Command{Watch: &namespace.Watch{Inode: ino, At: at}})
	return types.IgnoreStale(err)
}

// LocateTimeout bounds the search for the key of a file.
const LocateTimeout = 2 * time.Second
