package chunks

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// marginBatch is how many missing chunks share one request to each of their replica nodes.
	marginBatch = 1024
	// marginTimeout bounds that request, and a node that has failed it gets none for marginPause.
	marginTimeout, marginPause = 2 * time.Second, time.Minute
)

// margins finds how many more copies or shards the chunks that this node lacks can lose. The map does
// not show a lost disk, so it queries their other replica nodes. A margin only orders the repairs, so it
// may be wrong. It is safe for concurrent use.
type margins struct {
	mgr *Manager

	mu     sync.Mutex // guards failed
	failed map[placement.NodeID]time.Time
}

func newMargins(mgr *Manager) *margins {
	return &margins{mgr: mgr, failed: map[placement.NodeID]time.Time{}}
}

// batched returns a function that takes chunks, and one to call after the last. They call report with
// each chunk, in order.
func (m *margins) batched(ctx context.Context, report func(c namespace.ChunkRef, margin int)) (add func(namespace.ChunkRef), flush func()) {
	var batch []namespace.ChunkRef
	flush = func() {
		for i, margin := range m.of(ctx, batch) {
			report(batch[i], margin)
		}
		batch = batch[:0]
	}
	return func(c namespace.ChunkRef) {
		if batch = append(batch, c); len(batch) == marginBatch {
			flush()
		}
	}, flush
}

func (m *margins) of(ctx context.Context, batch []namespace.ChunkRef) []int {
	positions := map[placement.NodeID][]int{}
	for i, c := range batch {
		for _, node := range m.otherReplicaNodes(c) {
			positions[node] = append(positions[node], i)
		}
	}
	var (
		mu    sync.Mutex // guards found
		found = make([]int, len(batch))
		all   sync.WaitGroup
	)
	for node, list := range positions {
		all.Go(func() {
			var request []byte
			for _, i := range list {
				request = batch[i].ID.AppendBinary(request)
			}
			has := m.request(ctx, node, request)
			mu.Lock()
			defer mu.Unlock()
			for k := range min(len(has), len(list)) {
				found[list[k]] += int(min(has[k], 1))
			}
		})
	}
	all.Wait()
	for i, c := range batch {
		found[i] = max(found[i]-copies.SchemeOf(c.Scheme).Data, 0)
	}
	return found
}

// otherReplicaNodes returns a chunk's replica nodes, but for this one and those that are gone.
func (m *margins) otherReplicaNodes(c namespace.ChunkRef) (nodes []placement.NodeID) {
	site, err := m.mgr.Placement.Locate(c.ID, copies.SchemeOf(c.Scheme))
	if err != nil {
		return nil
	}
	for i := range site.Width() {
		if node := site.Now(i); node != placement.None && string(node) != m.mgr.Cluster.NodeID && m.mgr.Cluster.IsReplicaNode(string(node)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// request returns the response of serveHas. A node that does not respond has nothing.
func (m *margins) request(ctx context.Context, node placement.NodeID, ids []byte) []byte {
	m.mu.Lock()
	paused := time.Since(m.failed[node]) < marginPause
	m.mu.Unlock()
	if paused {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, marginTimeout)
	defer cancel()
	has, err := m.mgr.Cluster.Net.Call(ctx, string(node), member.MethodHasChunks, ids)
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.failed[node] = time.Now()
		return nil
	}
	return has
}

// serveHas takes chunk IDs in binary, and returns a byte for each: 1 if this node has the chunk by its
// index, and otherwise 0.
func (mgr *Manager) serveHas(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var has []byte
	for b := range slices.Chunk(request, object.ChunkIDSize) {
		id, err := object.ChunkIDFromBinary(b)
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return nil, err
		}
		has = append(has, 0)
		if mgr.has(id) {
			has[len(has)-1] = 1
		}
	}
	return has, nil
}
