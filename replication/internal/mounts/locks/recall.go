package locks

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DESIGN.md, "Cached locks", describes the protocol.

const (
	// maxRecallWait is the longest that one AwaitRecalls call waits.
	maxRecallWait = time.Second
	// pollGap is the longest expected time between two polls of a session.
	pollGap = 250 * time.Millisecond
	// A recall gives up when its session has not polled for recallSilence, or after recallLimit.
	recallSilence = 2 * time.Second
	recallLimit   = 10 * time.Second
	// maxMailboxes bounds the sessions whose polls a node remembers, and maxMailbox the undelivered
	// recalls of each. maxRecalls bounds the markers whose recalls it remembers.
	maxMailboxes, maxMailbox, maxRecalls = 1 << 14, 1 << 10, 1 << 12
)

// recalls is a node's state for recalling cached locks.
type recalls struct {
	mu        sync.Mutex                                    // guards the fields below, and every mailbox
	mailboxes simplelru.LRUCache[object.ClientID, *mailbox] // an interface: see cache.LRU
	started   cache.LRU[recallRequest, chan struct{}]       // closed when the recall has ended
}

func newRecalls(log *slog.Logger) *recalls {
	fullLog := rate.Sometimes{Interval: time.Minute}
	mailboxes, _ := simplelru.NewLRU(maxMailboxes, func(_ object.ClientID, evicted *mailbox) { // the size is valid
		if time.Now().Before(evicted.nextPoll) {
			fullLog.Do(func() {
				log.Warn("too many mounts with cached locks poll this node, so a free lock may appear taken: spread them over more nodes", "limit", maxMailboxes)
			})
		}
	})
	return &recalls{mailboxes: mailboxes, started: cache.NewLRU[recallRequest, chan struct{}](maxRecalls)}
}

// mailbox has the recalls for a session that polls this node.
type mailbox struct {
	markers  []uint32
	arrived  wait.Signal
	nextPoll time.Time // the latest expected
}

// recallRequest names a marker.
type recallRequest struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Marker  uint32          `cbor:"2,keyasint"`
}

// AwaitRecalls returns the numbers of a session's markers that are recalled, waiting up to limit
// for one. A recall is repeated until its marker is released.
func (mgr *Manager) AwaitRecalls(ctx context.Context, s object.ClientID, limit time.Duration) ([]uint32, error) {
	r, limit := mgr.recalls, min(limit, maxRecallWait)
	r.notePoll(s, limit, false) // the session is alive even if the control group has no leader
	// Not requireLease: an evicted mount should stop granting its cached locks soon.
	if err := mgr.Coord.InView(ctx, object.Control, func(v *namespace.View) error { return checkLease(v, s) }); err != nil {
		return nil, err
	}
	box := r.notePoll(s, limit, true)
	if err := box.arrived.Sleep(ctx, limit); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	markers := box.markers
	box.markers = nil
	return markers, nil
}

// notePoll records a poll that waits up to limit, and returns the session's mailbox, if any.
func (r *recalls) notePoll(s object.ClientID, limit time.Duration, create bool) *mailbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	box, _ := r.mailboxes.Get(s)
	if box == nil && create {
		box = &mailbox{arrived: wait.NewSignal()}
		r.mailboxes.Add(s, box)
	}
	if box != nil {
		box.nextPoll = time.Now().Add(limit + pollGap)
	}
	return box
}

// deliver leaves a recall for its session, and reports whether that is polling this node.
func (r *recalls) deliver(req recallRequest) (polling bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	box, ok := r.mailboxes.Peek(req.Session)
	if !ok {
		return false
	}
	if len(box.markers) < maxMailbox && !slices.Contains(box.markers, req.Marker) {
		box.markers = append(box.markers, req.Marker)
		box.arrived.Notify()
	}
	return time.Now().Before(box.nextPoll)
}

// serveRecall serves MethodLockRecall.
func (mgr *Manager) serveRecall(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req recallRequest
	if err := cbor.Unmarshal(request, &req); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a recall of cached locks: %w", err)
	}
	return cbor.Marshal(mgr.recalls.deliver(req))
}

// markerOf returns the marker of l's owner among an inode's locks, or nil.
func markerOf(list []object.Lock, l *object.Lock) *object.Lock {
	key := object.Lock{Class: object.LockMarker, Session: l.Session, Owner: l.Owner}
	if i, found := slices.BinarySearchFunc(list, key, object.LockOrder); found {
		return &list[i]
	}
	return nil
}

// locksOf returns an inode's current locks.
func (mgr *Manager) locksOf(ctx context.Context, ino object.InodeID) (list []object.Lock, err error) {
	err = mgr.Coord.InView(ctx, ino.Partition(), func(v *namespace.View) (err error) {
		list, err = v.Locks(ino)
		return err
	})
	return list, err
}

// startRecalls recalls the owners in list whose locks conflict with l and may be cached. It returns
// a channel for each, which is closed when the recall has ended.
func (mgr *Manager) startRecalls(ino object.InodeID, list []object.Lock, l *object.Lock) (ends []chan struct{}) {
	var last *object.Lock
	for i := range list {
		if !list[i].Conflicts(l) {
			continue
		}
		if marker := markerOf(list, &list[i]); marker != nil && marker != last {
			last, ends = marker, append(ends, mgr.startRecall(ino, *marker))
		}
	}
	return ends
}

func awaitAll(ctx context.Context, ends []chan struct{}) error {
	for _, end := range ends {
		select {
		case <-end:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// startRecall joins or starts the recall of a marker. If one has given up, nobody waits again.
func (mgr *Manager) startRecall(ino object.InodeID, marker object.Lock) chan struct{} {
	r, req := mgr.recalls, recallRequest{marker.Session, marker.PID}
	r.mu.Lock()
	defer r.mu.Unlock()
	end, ok := r.started.Get(req)
	if !ok {
		end = make(chan struct{})
		r.started.Add(req, end)
		mgr.Background.Go(func() {
			defer close(end)
			mgr.recall(ino, marker, req)
		})
		return end
	}
	select {
	case <-end: // the session may be polling again
		mgr.Background.Go(func() {
			ctx, cancel := context.WithTimeout(mgr.Background.Context(), recallSilence)
			defer cancel()
			var senders sync.WaitGroup
			for _, deliver := range mgr.deliverers(ctx, req) {
				senders.Go(func() { deliver() })
			}
			senders.Wait()
		})
	default:
	}
	return end
}

// recall repeats a recall at every node until the marker is released, or it gives up.
func (mgr *Manager) recall(ino object.InodeID, marker object.Lock, req recallRequest) {
	ctx, cancel := context.WithTimeout(mgr.Background.Context(), recallLimit)
	var senders sync.WaitGroup
	defer senders.Wait()
	defer cancel()
	start := time.Now()
	var heard atomic.Int64 // when the session's silence began, since start
	for _, deliver := range mgr.deliverers(ctx, req) {
		senders.Go(func() {
			for round := 3; ctx.Err() == nil; round++ {
				if deliver() {
					heard.Store(int64(time.Since(start)))
				}
				_ = background.Backoff(ctx, round) // the loop checks ctx
			}
		})
	}
	for round := 0; background.Backoff(ctx, round/4) == nil; round++ {
		asked := time.Since(start)
		list, err := mgr.locksOf(ctx, ino)
		switch now := time.Since(start); {
		case err == nil && !slices.Contains(list, marker):
			return
		case err != nil || now-asked > pollGap: // the holder could not have released anything
			heard.Store(int64(now))
		case asked-time.Duration(heard.Load()) > recallSilence:
			return
		}
	}
}

// deliverers returns a function for each node, which delivers req there and reports whether the
// session is polling that node.
func (mgr *Manager) deliverers(ctx context.Context, req recallRequest) []func() bool {
	all := []func() bool{func() bool { return mgr.recalls.deliver(req) }}
	for _, id := range mgr.Cluster.Others() {
		all = append(all, func() bool {
			polling, err := member.Call[bool](ctx, mgr.Cluster, id, member.MethodLockRecall, &req)
			return err == nil && polling
		})
	}
	return all
}
