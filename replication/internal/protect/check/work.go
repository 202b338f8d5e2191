package check

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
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
	// maxSurveys bounds the surveys among it, each of which has sums, lists and a result.
	maxSurveys = 2
)

// workKey names a piece of work. A poll starts it, unless the node has it already.
type workKey struct {
	Pass seed `cbor:"1,keyasint"`
	// Survey means a round of a partition's survey, and a Marker the hashing of the replica that was
	// captured at it. With neither, the node reads its directories.
	Survey    bool               `cbor:"2,keyasint,omitempty"`
	Round     int                `cbor:"3,keyasint,omitempty"` // 0 includes the files; the others are rechecks
	Partition object.PartitionID `cbor:"4,keyasint,omitempty"`
	Marker    object.ContentID   `cbor:"5,keyasint"`
}

// workRequest is the request of MethodCheckWork. The fields after Offset are those of a survey.
type workRequest struct {
	Key    workKey `cbor:"1,keyasint"`
	Offset int     `cbor:"2,keyasint,omitempty"` // in the result

	Subject     string        `cbor:"3,keyasint,omitempty"` // the checking node
	Unreachable []string      `cbor:"4,keyasint,omitempty"`
	Timeout     time.Duration `cbor:"5,keyasint,omitempty"`
	Sums        int           `cbor:"6,keyasint,omitempty"`
	Headers     headerRange   `cbor:"7,keyasint"`
}

type workResponse struct {
	Done   bool  `cbor:"1,keyasint"`
	Result slice `cbor:"2,keyasint"` // encoded findings, or an encoded digest
}

// slice is a part of a result that may be too large for one call.
type slice struct {
	Size int    `cbor:"1,keyasint,omitempty"` // of the whole
	Data []byte `cbor:"2,keyasint,omitempty"`
}

// sliceOf returns the part at an offset. The first is small, because many may arrive at once.
func sliceOf(whole []byte, offset int) slice {
	size := transport.MaxCall / 2
	if offset == 0 {
		size = 64 << 10
	}
	rest := whole[max(0, min(offset, len(whole))):]
	return slice{len(whole), rest[:min(size, len(rest))]}
}

// whole returns the result that s is the first part of.
func (s slice) whole(fetch func(offset int) (slice, error)) ([]byte, error) {
	data := slices.Grow(s.Data, max(0, s.Size-len(s.Data)))
	for len(data) < s.Size {
		next, err := fetch(len(data))
		if err != nil {
			return nil, err
		}
		if next.Size != s.Size || len(next.Data) == 0 {
			return nil, object.Errorf(object.KindUnavailable, "a result was replaced during its transfer")
		}
		data = append(data, next.Data...)
	}
	return data, nil
}

// work runs on this node for another.
type work struct {
	watch  *progress.Watch
	cancel context.CancelFunc
	expiry *time.Timer
	done   chan struct{} // closed once the result or err is set
	result []byte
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
	if req.Offset > 0 {
		return nil, object.Errorf(object.KindUnavailable, "it has restarted, or has dropped its result")
	}
	surveys := 0
	for key := range t.byKey {
		if key.Survey {
			surveys++
		}
	}
	if len(t.byKey) >= maxWork || req.Key.Survey && surveys >= maxSurveys {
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
		switch {
		case ctx.Err() != nil: // the node may have closed its stores
			w.err = ctx.Err()
		case req.Key.Survey:
			w.result, w.err = svc.surveyFor(ctx, req)
		case !req.Key.Marker.IsZero():
			w.result, w.err = svc.encodedDigest(ctx, marker{req.Key.Partition, req.Key.Marker})
		default:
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
		resp, err = workResponse{true, sliceOf(w.result, req.Offset)}, w.err
		if req.Offset+len(resp.Result.Data) < len(w.result) {
			return resp, err
		}
	}
	svc.work.drop(req.Key, w)
	return resp, err
}

// awaitWork has a node do work, and returns the first part of the result.
func (svc *Service) awaitWork(ctx context.Context, node string, req workRequest) (_ slice, err error) {
	for {
		var resp workResponse
		if node == svc.Cluster.NodeID {
			progress.Note(ctx)
			resp, err = svc.serveWork(ctx, req)
		} else {
			resp, err = poll[workResponse](ctx, svc.Cluster, node, member.MethodCheckWork, req)
		}
		if err != nil || resp.Done {
			return resp.Result, err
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

// HandleWork registers the handlers for the work and the status of other nodes' checks.
func (svc *Service) HandleWork() {
	svc.Cluster.Net.HandleCall(member.MethodCheckWork, handler(svc.serveWork))
	svc.Cluster.Net.HandleCall(member.MethodCheckStatus, handler(svc.serveStatus))
}
