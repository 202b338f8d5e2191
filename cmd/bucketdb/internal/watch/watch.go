// Package watch turns the cluster's event stream into the changes of keys under a prefix.
//
// Events name inodes and dentries, not keys. So the watcher lists the prefix into an index, and
// applies the events to it; each change of the index is a Change. Two things make that converge:
//
//   - The events of one name arrive in order, and the stream opens before the listing begins. A
//     listing may be ahead of the stream, but the last event of a name always decides. The exception
//     is a name that a split has moved to another partition, whose events the watcher confirms.
//   - Events of different partitions arrive in any order. So each new directory is listed, and
//     where an event can mean two things, the watcher reads the present state.
//
// After a gap or a broken stream the index is built again, and only then is Missed reported.
package watch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Kind says what a Change is about.
type Kind string

// The kinds of changes. Removed and Renamed of a directory apply to everything below it.
const (
	Ready      Kind = "ready"  // first: every later change is reported
	Missed     Kind = "missed" // earlier changes may be lost; every later one is reported
	Created    Kind = "created"
	Modified   Kind = "modified" // the content changed, or the file was replaced
	Attributes Kind = "attributes"
	Renamed    Kind = "renamed" // it replaces what Key referred to
	Removed    Kind = "removed"
)

// Change is one change of a key. A directory's key ends in "/". Ready and Missed have the prefix.
type Change struct {
	Kind   Kind     `json:"kind"`
	Bucket api.Name `json:"bucket"`
	Key    api.Name `json:"key"`
	OldKey api.Name `json:"old_key,omitempty"` // of Renamed
}

// Options are the settings of Run.
type Options struct {
	// MaxNames bounds the index. Run fails if the prefix has more files and directories.
	MaxNames int
	Logger   *slog.Logger
}

const (
	reconnectPause = 500 * time.Millisecond
	// checkInterval is how often the bucket's root is read. A user of one bucket gets no event when
	// the bucket or the role is removed.
	checkInterval = 2 * time.Second
	// maxBehind is how long a node may announce that its events are late before it is given up.
	maxBehind = 10 * time.Second
)

// errStream marks the failures after which a new stream helps.
var errStream = errors.New("the event stream was interrupted")

// watcher is one run of Run. Only the goroutine of Run uses it.
type watcher struct {
	Options
	client *api.Client
	at     remote.Location
	report func(Change) error

	events   *queue
	index    *index
	origins  cache.LRU[object.Spot, origin]
	unlisted []listing
	ready    bool  // the index is complete, so its changes are reported
	began    bool  // Ready was reported
	failed   error // of report
}

// Run reports the changes of the keys that begin with at.Key, which need not exist, until ctx ends
// or report fails. Once it has reached the cluster, it waits for it as long as necessary.
func Run(ctx context.Context, client *api.Client, at remote.Location, o Options, report func(Change) error) error {
	w := &watcher{Options: o, client: client, at: at, report: report, origins: cache.NewLRU[object.Spot, origin](maxOrigins)}
	for {
		err := w.follow(ctx)
		switch {
		case w.failed != nil:
			return w.failed
		case ctx.Err() != nil:
			return ctx.Err()
		case w.events == nil || !isTransient(err):
			return err
		case w.ready: // once for each outage
			w.Logger.Warn("reconnecting; changes may be missed", "error", err)
		}
		w.ready = false
		if err := wait.Sleep(ctx, reconnectPause); err != nil {
			return err
		}
	}
}

func isTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindOverload, object.KindIncomplete:
		return true
	}
	return errors.Is(err, errStream)
}

// follow reports the changes of one stream, until an error.
func (w *watcher) follow(ctx context.Context) error {
	bucket, err := w.client.Bucket(ctx, w.at.Bucket)
	if err != nil {
		return err
	}
	root, err := w.readRoot(ctx, object.InodeID(bucket.Root))
	if err != nil {
		return err
	}
	events, err := openQueue(ctx, w.client)
	if err != nil {
		return err
	}
	defer events.close()
	w.events, w.index = events, newIndex(root.ID, stateOf(root))
	w.reset()
	for checked := time.Now(); w.failed == nil; {
		if err := w.step(ctx); err != nil {
			return err
		}
		if time.Since(checked) >= checkInterval {
			if _, err := w.readRoot(ctx, root.ID); err != nil {
				return err
			}
			checked = time.Now()
		}
	}
	return w.failed
}

// step applies the events that have arrived and then some listings, so that neither starves.
func (w *watcher) step(ctx context.Context) error {
	if err := w.events.fill(len(w.unlisted) == 0); err != nil {
		return err
	}
	for range len(w.events.waiting) {
		if err := w.apply(ctx, w.events.pop()); err != nil || w.failed != nil {
			return err
		}
	}
	if err := w.listSome(ctx); err != nil {
		return err
	}
	if !w.ready && len(w.unlisted) == 0 {
		kind := Ready
		if w.began {
			kind = Missed
		}
		w.ready, w.began = true, true
		w.emit(kind, w.at.Key, "")
	}
	return nil
}

// reset empties the index, and schedules the listing of the bucket's root.
func (w *watcher) reset() {
	w.index, w.unlisted, w.ready = newIndex(w.index.root.inode, w.index.root.state), nil, false
	w.schedule(w.index.root)
}

// readRoot reads the bucket's root. If that is gone, the next lookup of the bucket says why.
func (w *watcher) readRoot(ctx context.Context, inode object.InodeID) (*object.Inode, error) {
	root, err := w.client.GetAttr(ctx, inode)
	if isGone(err) {
		err = fmt.Errorf("%w: the bucket is gone or unreadable", errStream)
	}
	return root, err
}

// emit reports a change, unless the index is still being built or the key is above the prefix.
func (w *watcher) emit(kind Kind, key, oldKey string) {
	if w.ready && w.failed == nil && w.covers(key) {
		w.failed = w.report(Change{kind, api.Name(w.at.Bucket), api.Name(key), api.Name(oldKey)})
	}
}
