// Package notices works out the webhook events of a change and adds them to its mutation. The
// entry that commits the change stores them in its partition's outbox, from which package outbox
// delivers them.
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

const (
	EventPut      = namespace.Created + "Put"
	EventCopy     = namespace.Created + "Copy"
	EventComplete = namespace.Created + "CompleteMultipartUpload"
	EventDelete   = "s3:ObjectRemoved:Delete"
	eventMarker   = "s3:ObjectRemoved:DeleteMarkerCreated"
)

// ForKey is the context of a change of what a key leads to, for the entry that makes it. It goes where the client's token goes.
// What is said of the object is what the entry makes, unless it is given.
func (nt *Notifier) ForKey(mut coord.Mutation, bucket object.InodeID, key, event string, of namespace.Object) coord.Mutation {
	h := nt.Cluster.Webhook(bucket)
	if h == nil || strings.HasPrefix(key, "\x00") || !h.Wants(event, key) {
		return mut
	}
	return mut.WithNotice(namespace.Notice{Bucket: bucket, Key: key, Event: event, Object: of})
}

// ForRemoval is telling for a key that is to lead to nothing.
func (nt *Notifier) ForRemoval(mut coord.Mutation, bucket object.InodeID, key string) coord.Mutation {
	return nt.ForKey(mut, bucket, key, nt.removal(bucket, key), namespace.Object{})
}

func (nt *Notifier) removal(bucket object.InodeID, key string) string {
	if enabled, _ := nt.Cluster.VersioningOf(bucket); enabled && !strings.HasSuffix(key, "/") {
		return eventMarker
	}
	return EventDelete
}

// mayTell reports whether a directory may be in a bucket with a webhook. Where others have one, it costs hardly anything.
func (nt *Notifier) mayTell(ctx context.Context, dir object.InodeID) (bool, error) {
	if !nt.Cluster.HasWebhooks() {
		return false, nil
	}
	home, err := nt.Paths.ChargedBucket(ctx, dir)
	return home == 0 || home == object.RootInode || nt.Cluster.Webhook(home) != nil, err
}

// Locate is where a name of a directory stands in a bucket with a webhook; nil in all others. KindStale: the directory is gone.
func (nt *Notifier) Locate(ctx context.Context, dir object.InodeID, name string) (*paths.Location, error) {
	if may, err := nt.mayTell(ctx, dir); err != nil || !may {
		return nil, err
	}
	p, err := nt.Paths.LocateName(ctx, dir, name, func(root object.InodeID) bool { return nt.Cluster.Webhook(root) != nil })
	if object.IsKind(err, object.KindStale) {
		if _, gone := nt.Coord.GetAttr(ctx, dir); gone == nil {
			return nil, object.Errorf(object.KindConflict, "a directory above is not there: it is renamed just now, or run the checker (%w)", errors.Unwrap(err))
		}
	}
	return p, err
}

// LocateChange is toldAt for a client's change, which is not refused because the directories above cannot be read just now. Then the key is
// not known (""), and looked for when the change is told.
func (nt *Notifier) LocateChange(ctx context.Context, dir object.InodeID, name string) *paths.Location {
	if !nt.Cluster.HasWebhooks() {
		return nil
	}
	limit, cancel := context.WithTimeout(ctx, PlaceTimeout)
	defer cancel()
	p, err := nt.Locate(limit, dir, name)
	if err == nil {
		return p
	}
	home, herr := nt.Paths.ChargedBucket(ctx, dir)
	if herr != nil || nt.Cluster.Webhook(home) == nil { // the change is of the same partition, and fails, too
		return nil
	}
	nt.Background.LogFailure("the key that a webhook is to be told of", err)
	return &paths.Location{Dir: dir, Name: name, Bucket: home}
}

// ForLocation is telling for a place that leads, or is to lead, to something of a type.
func (nt *Notifier) ForLocation(mut coord.Mutation, p *paths.Location, t object.FileType, event string, of namespace.Object) coord.Mutation {
	if p.Key != "" {
		return nt.ForKey(mut, p.Bucket, keyOf(p, t), event, of)
	}
	return mut.WithNotice(namespace.Notice{Bucket: p.Bucket, Key: keyOf(p, t), Event: event, At: &object.Spot{Dir: p.Dir, Name: p.Name}, Object: of})
}

// keyOf is the key of a place whose name leads to something of a type.
func keyOf(p *paths.Location, t object.FileType) string {
	if t == object.TypeDirectory {
		return p.Key + "/"
	}
	return p.Key
}

// ForUnlink is removing for a name of a directory. tree: what it leads to goes elsewhere with all that is under it.
func (nt *Notifier) ForUnlink(ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, t object.FileType, tree bool) coord.Mutation {
	p := nt.LocateChange(ctx, dir, name)
	if p == nil {
		return mut
	}
	return nt.ForLocation(mut, p, t, nt.removal(p.Bucket, keyOf(p, t)), namespace.Object{Tree: tree})
}

// ForLink is telling for a name of a directory that is to lead to something of a type that is there already.
func (nt *Notifier) ForLink(ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, ino object.InodeID, t object.FileType) coord.Mutation {
	p := nt.LocateChange(ctx, dir, name)
	if p == nil {
		return mut
	}
	limit, cancel := context.WithTimeout(ctx, PlaceTimeout)
	defer cancel()
	i, err := nt.Coord.GetAttr(limit, ino)
	switch {
	case object.IsKind(err, object.KindStale):
		return mut // the entry says so
	case err != nil: // the change may not need who does not answer
		nt.Background.LogFailure("the size that a webhook is to be told of", err)
		return nt.ForLocation(mut, p, t, EventCopy, namespace.Object{Tree: t == object.TypeDirectory})
	}
	of := namespace.ObjectOf(i)
	of.Tree = i.IsDir()
	told := nt.ForLocation(mut, p, i.Type, EventCopy, of)
	if at := nt.WatchedName(p); at != nil && !i.IsDir() { // the entry has changes of its content told under the new name, too
		told = told.WithNotice(namespace.Notice{Inode: ino, At: at})
	}
	return told
}

// WatchedName is where an object that is put stands, if changes of its content are to be told.
func (nt *Notifier) WatchedName(p *paths.Location) *object.Spot {
	if nt.Cluster.Webhook(p.Bucket) == nil || strings.HasPrefix(p.Key, "\x00") {
		return nil
	}
	return &object.Spot{Dir: p.Dir, Name: p.Name}
}

// Watch has changes of a file's content told under a name, where that is in a bucket with a webhook.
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

// PlaceTimeout bounds the search for the key of a file.
const PlaceTimeout = 2 * time.Second
