package check

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// captureTTL is how long a replica keeps a capture whose digest nobody requests.
	captureTTL = time.Minute
	// markerWait is how long a replica may take to apply a committed marker.
	markerWait = 15 * time.Second
	// maxCaptures bounds a node's captures, since each keeps old versions of records alive.
	maxCaptures = 256
	// captureTimeout bounds the request to capture, which does no I/O.
	captureTimeout = 10 * time.Second
	// hashStep is how many records are hashed between two notes of progress.
	hashStep = 1024
)

// marker names one comparison of a partition. It is the request of MethodCapture.
type marker struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	ID        object.ContentID   `cbor:"2,keyasint"`
}

// digest describes a replica's records at one index.
type digest struct {
	Index uint64 `cbor:"1,keyasint"`
	// Sums has a hash for the records of each key letter, so that a report can say what differs.
	Sums map[byte]uint64 `cbor:"2,keyasint"`
}

// pendingCapture waits for its marker, or for the request of its digest.
type pendingCapture struct {
	result  <-chan namespace.Capture
	claimed chan struct{} // closed by the request, which then must call cancel
	cancel  func()
}

// captureTable has this node's pending captures.
type captureTable struct {
	mu      sync.Mutex
	pending map[marker]*pendingCapture
}

func (t *captureTable) add(m marker, c *pendingCapture) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending == nil {
		t.pending = map[marker]*pendingCapture{}
	}
	if len(t.pending) >= maxCaptures || t.pending[m] != nil {
		return false
	}
	t.pending[m] = c
	return true
}

// take removes a capture. It returns nil if another caller was first.
func (t *captureTable) take(m marker) *pendingCapture {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.pending[m]
	delete(t.pending, m)
	return c
}

// HandleCalls registers the handlers for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodCapture, handler(svc.capture))
}

func handler[Req, Resp any](serve func(context.Context, Req) (Resp, error)) transport.Handler {
	return func(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
		var req Req
		if err := cbor.Unmarshal(request, &req); err != nil {
			return nil, object.Errorf(object.KindInvalid, "cannot decode a request of a check: %w", err)
		}
		resp, err := serve(ctx, req)
		if err != nil {
			return nil, err
		}
		return cbor.Marshal(resp)
	}
}

// capture makes the local replica keep its records when it applies the marker.
func (svc *Service) capture(_ context.Context, m marker) (none struct{}, _ error) {
	p, err := svc.Coord.Partition(m.Partition)
	if err != nil {
		return none, err
	}
	r := p.Local()
	if r == nil {
		return none, object.Errorf(object.KindNotFound, "its replica is not open")
	}
	c := &pendingCapture{claimed: make(chan struct{})}
	c.result, c.cancel = r.Machine.CaptureAt(m.ID)
	if !svc.captures.add(m, c) {
		c.cancel()
		return none, object.Errorf(object.KindOverload, "too many checks are running")
	}
	go func() {
		ctx, cancel := context.WithTimeout(svc.Background.Context(), captureTTL)
		defer cancel()
		select {
		case <-c.claimed:
		case <-ctx.Done():
			if svc.captures.take(m) != nil {
				c.cancel()
			}
		}
	}()
	return none, nil
}

// digest waits for the marker, and hashes what capture has kept.
func (svc *Service) digest(ctx context.Context, m marker) (digest, error) {
	c := svc.captures.take(m)
	if c == nil {
		return digest{}, object.Errorf(object.KindNotFound, "it has restarted, or waited too long for the comparison")
	}
	close(c.claimed)
	defer c.cancel()
	timeout := time.NewTimer(markerWait)
	defer timeout.Stop()
	select {
	case captured := <-c.result:
		defer captured.Records.Close()
		sums, err := svc.hashRecords(ctx, captured.Records)
		return digest{captured.Index, sums}, err
	case <-timeout.C:
		return digest{}, object.Errorf(object.KindBusy, "its replica is more than %s behind", markerWait)
	case <-ctx.Done():
		return digest{}, ctx.Err()
	}
}

// encodedDigest is digest as work.
func (svc *Service) encodedDigest(ctx context.Context, m marker) ([]byte, error) {
	d, err := svc.digest(ctx, m)
	if err != nil {
		return nil, err
	}
	return encode(d)
}

// awaitDigest has a node hash what it has captured, for as long as that makes progress.
func (svc *Service) awaitDigest(ctx context.Context, node string, m marker) (d digest, _ error) {
	result, err := svc.awaitWork(ctx, node, workRequest{Key: workKey{Partition: m.Partition, Marker: m.ID}})
	if err == nil {
		err = decode(result.Data, &d) // at most 256 sums, which fit in the first slice
	}
	return d, err
}

// requestCapture has a node capture its replica at a marker.
func (svc *Service) requestCapture(ctx context.Context, node string, m marker) (struct{}, error) {
	if node == svc.Cluster.NodeID {
		return svc.capture(ctx, m)
	}
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	return member.Call[struct{}](ctx, svc.Cluster, node, member.MethodCapture, m)
}

// hashRecords hashes the keys and values of each key letter, in order.
func (svc *Service) hashRecords(ctx context.Context, records meta.Reader) (map[byte]uint64, error) {
	var hashes [256]*xxhash.Digest
	var lengths [8]byte
	count := 0
	err := records.Ascend(nil, nil, func(key, value []byte) (bool, error) {
		if count++; count%hashStep == 0 {
			progress.Note(ctx)
			if svc.OnHashStep != nil {
				svc.OnHashStep(ctx)
			}
		}
		h := hashes[key[0]]
		if h == nil {
			h = xxhash.New()
			hashes[key[0]] = h
		}
		binary.BigEndian.PutUint64(lengths[:], uint64(len(key))<<32|uint64(len(value)))
		for _, part := range [...][]byte{lengths[:], key, value} {
			_, _ = h.Write(part) // never fails
		}
		return true, ctx.Err()
	})
	sums := map[byte]uint64{}
	for letter, h := range hashes {
		if h != nil {
			sums[byte(letter)] = h.Sum64()
		}
	}
	return sums, err
}
