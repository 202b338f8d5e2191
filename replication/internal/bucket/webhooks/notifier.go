package webhooks

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Notifier is safe for concurrent use.
type Notifier struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Paths      *paths.Resolver
}

// The S3 names of events.
const (
	EventPut      = namespace.Created + "Put"
	EventCopy     = namespace.Created + "Copy"
	EventComplete = namespace.Created + "CompleteMultipartUpload"
	EventDelete   = namespace.Deleted
	EventMarker   = "s3:ObjectRemoved:DeleteMarkerCreated"
)

// For returns an event about a file or directory at a location, and whether a webhook wants it. If obj is
// zero, the commit fills it in from the object that it creates.
func For(h *types.Webhook, p *paths.Location, isDir bool, event string, obj namespace.Object) (n namespace.Notice, wanted bool) {
	n = namespace.Notice{Bucket: p.Bucket, Key: p.Key, Event: event, Object: obj}
	if isDir && !p.IsDir {
		n.Key += "/"
	}
	if p.Key == "" { // see LocateChange
		n.At = &object.Spot{Dir: p.Dir, Name: p.Name}
		return n, h != nil && !h.Off
	}
	return n, h != nil && !strings.HasPrefix(n.Key, "\x00") && h.Wants(event, n.Key)
}

// mayHaveWebhook reports whether dir may be in a bucket with a webhook.
func (nt *Notifier) mayHaveWebhook(ctx context.Context, dir object.InodeID) (may bool, err error) {
	if !nt.Cluster.HasWebhooks() {
		return false, nil
	}
	err = nt.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) error {
		i, err := v.Inode(dir)
		if err == nil {
			may, err = v.MayBeIn(i, nt.hasWebhook)
		}
		return err
	})
	return may, err
}

func (nt *Notifier) hasWebhook(bucket object.InodeID) bool { return nt.Cluster.Webhook(bucket) != nil }

// isUnreported spares a change in a bucket without a webhook any linearizable read.
func (nt *Notifier) isUnreported(ctx context.Context, mut txn.Mutation, inodes ...object.InodeID) bool {
	return !nt.Cluster.HasWebhooks() || nt.Coord.AssumeOutside(ctx, mut, nt.hasWebhook, inodes...)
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
func (nt *Notifier) LocateChange(ctx context.Context, mut txn.Mutation, dir object.InodeID, name string) *paths.Location {
	if nt.isUnreported(ctx, mut, dir) {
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

// Watch makes in-place writes to a file be reported under a name, if its bucket has a webhook.
func (nt *Notifier) Watch(ctx context.Context, ino, dir object.InodeID, name string) error {
	if nt.LocateChange(ctx, txn.Mutation{}, dir, name) == nil {
		return nil
	}
	at := object.Spot{Dir: dir, Name: name}
	i, err := nt.Coord.GetAttr(ctx, ino)
	if err != nil || i.IsDir() || i.At != nil && *i.At == at {
		return types.IgnoreStale(err)
	}
	if e, err := nt.Paths.Entry(txn.PassClaims(ctx), dir, name, false, nil); err == nil && (e == nil || e.Inode != ino) {
		return nil // it was renamed since
	}
	_, err = nt.Coord.Apply(ctx, ino.Partition(), &namespace.Command{Watch: &namespace.Watch{Inode: ino, At: at}})
	return types.IgnoreStale(err)
}

// WatchByHints precedes a write to files of one partition by their IDs. A mount names a file when it opens
// it, but only if the bucket has a webhook by then. So a file without such a name gets one of its path hints.
func (nt *Notifier) WatchByHints(ctx context.Context, mut txn.Mutation, files ...object.InodeID) error {
	if len(files) == 0 || txn.IsMirror(ctx) || nt.isUnreported(ctx, mut, files...) {
		return nil
	}
	id := files[0].Partition()
	for hint := 0; ; hint++ { // the entry ignores a name that no longer leads to its file
		var watches []namespace.Watch
		err := nt.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			watches, err = nt.missingWatches(v, files, hint)
			return err
		})
		if err != nil || len(watches) == 0 {
			return err
		}
		for _, w := range watches {
			if _, err := nt.Coord.Apply(txn.ForHolder(ctx), id, &namespace.Command{Watch: &w}); err != nil {
				return err
			}
		}
	}
}

// missingWatches returns a Watch, with the hint at an index, for each file that needs one.
func (nt *Notifier) missingWatches(v *namespace.View, files []object.InodeID, hint int) (watches []namespace.Watch, _ error) {
	for _, id := range files {
		file, err := v.HintedInode(id)
		if err != nil {
			return nil, err
		}
		if file == nil || file.At != nil || file.Type != object.TypeRegular || file.Names() == 0 || hint >= len(file.Hints) {
			continue
		}
		if may, err := v.MayBeIn(file.Inode, nt.hasWebhook); err != nil {
			return nil, err
		} else if may {
			watches = append(watches, namespace.Watch{Inode: id, At: file.Hints[hint]})
		}
	}
	return watches, nil
}

// LocateTimeout bounds the search for the key of a file.
const LocateTimeout = 2 * time.Second
