package peers

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckEncryptionKey refuses to begin while a node that answers lacks the current key: what is written would be three copies that one machine can read.
func (tr *Tracker) CheckEncryptionKey(ctx context.Context) error {
	s := tr.Cluster.State()
	if s == nil {
		return nil
	}
	prints := tr.Keys.Prints()
	for id, h := range tr.QueryMembers(ctx, s) {
		if h.Err == nil && len(prints) > 0 && !slices.Contains(h.Keys, prints[0]) {
			return errOtherKeys(id, prints[0])
		}
	}
	return nil
}

func errOtherKeys(node, print string) error {
	id, _, _ := strings.Cut(print, ":")
	return object.Errorf(object.KindConflict, "node %s does not have the encryption key %s that this one has: give the same file to all nodes (--encryption-key-file)", node, id)
}

// InfoTimeout bounds the question to a node; who takes longer is shown as unreachable.
const InfoTimeout = time.Second

// Info is what a node tells others of itself (methodFacts), in JSON, so that nodes of
// different versions understand what both know.
type Info struct {
	Incarnation object.IncarnationID `json:"incarnation"`
	Version     string               `json:"version"`
	Started     time.Time            `json:"started"`
	Ready       bool                 `json:"ready"`
	Full        bool                 `json:"full"`
	NearFull    bool                 `json:"near_full,omitempty"`
	Usage       types.Usage          `json:"usage"`
	Leads       []LedPartition       `json:"leads"`
	Chunks      types.ChunkStatus    `json:"chunks"`
	Keys        []string             `json:"keys,omitempty"`      // of encryption: sse.File.Prints
	Versioned   string               `json:"versioned,omitempty"` // of which buckets it keeps versions, and which it encrypts: a digest
}

// LedPartition is a partition that a node leads.
type LedPartition struct {
	Partition object.PartitionID `json:"p"`
	Term      uint64             `json:"t"`
	Applied   uint64             `json:"a"`
}

// serveInfo answers methodFacts.
func (tr *Tracker) serveInfo(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	return json.Marshal(tr.Describe(ctx))
}

// InfoOf asks a node, which may be this one.
func (tr *Tracker) InfoOf(ctx context.Context, node string) (f Info, err error) {
	if node == tr.Cluster.NodeID {
		return tr.Describe(ctx), nil
	}
	ctx, cancel := context.WithTimeout(ctx, InfoTimeout)
	defer cancel()
	b, err := tr.Cluster.Net.Call(ctx, node, cluster.MethodInfo, nil)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return f, object.Errorf(object.KindVersion, "node %s tells of itself what this one does not understand: run the same version everywhere: %w", node, err)
	}
	return f, nil
}

// Response is what came of asking a node.
type Response struct {
	Info
	Err error
}

// QueryMembers is askAll of all nodes of the cluster.
func (tr *Tracker) QueryMembers(ctx context.Context, s *control.State) map[string]Response {
	var ask []string
	for i := range s.Nodes {
		if s.Nodes[i].Life != control.NodeRemoved {
			ask = append(ask, string(s.Nodes[i].ID))
		}
	}
	return tr.query(ctx, ask)
}

// query asks nodes for their facts, at most maxAsks at once.
func (tr *Tracker) query(ctx context.Context, nodes []string) map[string]Response {
	var mu sync.Mutex
	out := make(map[string]Response, len(nodes))
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxAsks)
	for _, id := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f, err := tr.InfoOf(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			out[id] = Response{f, err}
		})
	}
	wg.Wait()
	return out
}

const maxAsks = 64

// othersWait bounds the wait for nodes that answer, and have not heard of a setting.
const othersWait = 20 * time.Second

// AwaitSettings waits until all nodes that answer keep versions, and locks, of the same buckets as this one, and encrypt in the
// same: one that did not know yet would replace objects for good, or write them as they are. One that does not answer takes the map before it takes requests again.
func (tr *Tracker) AwaitSettings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, othersWait)
	defer cancel()
	for attempt := 0; ; attempt++ {
		var others []string
		for _, o := range tr.Cluster.State().Nodes {
			if o.Life != control.NodeRemoved && string(o.ID) != tr.Cluster.NodeID {
				others = append(others, string(o.ID))
			}
		}
		behind := ""
		for id, h := range tr.query(ctx, others) {
			if h.Err == nil && h.Versioned != tr.Cluster.SettingsDigest() {
				behind = id
			}
		}
		if behind == "" {
			return nil
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return object.Errorf(object.KindUnavailable, "it is set, but node %s has not heard of it yet: set it once more before you rely on it", behind)
		}
	}
}
