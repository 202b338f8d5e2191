package check

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file lets another node do a part of a check. That can take hours, so the checking node polls:
// each call has a short deadline, and work that nobody polls ends. See "Work" in DESIGN.md.

const (
	// pollWait is how long a poll waits for the result, and callTimeout how much longer for the response.
	pollWait, callTimeout = 5 * time.Second, 10 * time.Second
	// workTTL is how long work goes on, or keeps its result, without a poll.
	workTTL = time.Minute
	// maxStall is how long work may make no progress.
	maxStall = 10 * time.Minute
	// maxWork bounds the work that a node does for others.
	maxWork = 64
)

// workKey names a piece of work. A poll starts it, unless the node has it already.
type workKey struct {
	Pass seed `cbor:"1,keyasint"`
}

// workRequest is the request of MethodCheckWork.
type workRequest struct {
	Key workKey `cbor:"1,keyasint"`
}

type workResponse struct {
	Done bool `cbor:"1,keyasint"`
}

// work runs on this node for another.
type work struct {
	watch  *progress.Watch
	cancel context.CancelFunc
	expiry *time.Timer
	done   chan struct{} // closed once err is set
	err    error
}

// workTable has the work of this node.
type workTable struct {
	mu    sync.Mutex
	byKey map[workKey]*work
}

// drop ends work and forgets it.
func (t *workTable) drop(key workKey, w *work) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.cancel()
	w.expiry.Stop()
	if t.byKey[key] == w {
		delete(t.byKey, key)
	}
}

// startWork returns the work of a request, and starts it if it is new.
func (svc *Service) startWork(req workRequest) (*work, error) {
	t := &svc.work
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.byKey[req.Key]; w != nil {
		w.expiry.Reset(workTTL)
		return w, nil
	}
	if len(t.byKey) >= maxWork {
		return nil, object.Errorf(object.KindOverload, "too many checks are running")
	}
	ctx, cancel := context.WithCancel(svc.Background.Context())
	w := &work{cancel: cancel, done: make(chan struct{})}
	ctx, w.watch = progress.Start(ctx)
	w.expiry = time.AfterFunc(workTTL, func() { t.drop(req.Key, w) })
	if t.byKey == nil {
		t.byKey = map[workKey]*work{}
	}
	t.byKey[req.Key] = w
	svc.Background.Go(func() {
		defer close(w.done)
		if w.err = ctx.Err(); w.err == nil { // or the node may have closed its stores
			w.err = svc.Store.Measure(ctx)
		}
	})
	return w, nil
}

func (svc *Service) serveWork(ctx context.Context, req workRequest) (resp workResponse, _ error) {
	w, err := svc.startWork(req)
	if err != nil {
		return resp, err
	}
	timeout := time.NewTimer(pollWait)
	defer timeout.Stop()
	select {
	case <-ctx.Done():
		return resp, ctx.Err()
	case <-timeout.C:
		if time.Since(w.watch.Last()) < maxStall {
			return resp, nil
		}
		err = object.Errorf(object.KindUnavailable, "it has made no progress for %s", maxStall)
	case <-w.done:
		resp.Done, err = true, w.err
	}
	svc.work.drop(req.Key, w)
	return resp, err
}

// awaitWork has another node do work. A node of 0.4.0 fails with KindNotSupported.
func (svc *Service) awaitWork(ctx context.Context, node string, req workRequest) error {
	for {
		resp, err := poll[workResponse](ctx, svc.Cluster, node, member.MethodCheckWork, req)
		if err != nil || resp.Done {
			return err
		}
	}
}

// poll makes a call whose handler waits for up to pollWait.
func poll[Resp any](ctx context.Context, self *member.Member, node string, method uint16, req any) (Resp, error) {
	progress.Note(ctx)
	ctx, cancel := context.WithTimeout(ctx, pollWait+callTimeout)
	defer cancel()
	return member.Call[Resp](ctx, self, node, method, req)
}

// HandleWork registers the handlers for the calls that 0.4.0 lacks.
func (svc *Service) HandleWork() {
	svc.Cluster.Net.HandleCall(member.MethodCheckWork, handler(svc.serveWork))
}
