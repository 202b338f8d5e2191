package peers

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// InfoTimeout bounds a request for node info. A slower node is shown as unreachable.
const InfoTimeout = time.Second

// Info is what a node reports about itself. It is sent as JSON, so that different releases
// understand the fields that they share.
type Info struct {
	Incarnation    object.IncarnationID `json:"incarnation"`
	Version        string               `json:"version"`
	Started        time.Time            `json:"started"`
	Ready          bool                 `json:"ready"`
	Full           bool                 `json:"full"`
	NearFull       bool                 `json:"near_full,omitempty"`
	Usage          types.Usage          `json:"usage"`
	Stored         types.Stored         `json:"stored,omitzero"`
	Disks          []types.Disk         `json:"disks,omitempty"`
	Leads          []LedPartition       `json:"leads"`
	Chunks         types.ChunkStatus    `json:"chunks"`
	Keys           []string             `json:"keys,omitempty"`      // sse.File.Prints
	SettingsDigest string               `json:"versioned,omitempty"` // member.Member.SettingsDigest

	// Releases before 0.5.0 report none of these.
	Replicas *types.ReplicaReport `json:"replicas,omitempty"`
	Metadata types.MetadataStatus `json:"metadata,omitzero"`
	Failure  string               `json:"failure,omitempty"`   // why some replica does not work
	DataFull bool                 `json:"data_full,omitempty"` // no data disk has space for a chunk
	Lacking  []string             `json:"lacking,omitempty"`   // the nodes whose copies Chunks.Waiting counts
	// OutdatedMounts says that a mount still has a lease under older settings than those of SettingsDigest.
	OutdatedMounts bool `json:"outdated_mounts,omitempty"`

	Upgrade UpgradeInfo `json:"upgrade,omitzero"`

	Certificate CertificateExpiry `json:"certificate,omitzero"`

	// FailingSchedules has the first MaxFailingSchedules, and only at the control leader.
	FailingSchedules []types.ScheduleFailure `json:"failing_schedules,omitempty"`
	FailingJobs      []string                `json:"failing_jobs,omitempty"`
}

// CertificateExpiry says when the TLS certificate of a node's API and its authority expire. A zero time
// is unknown.
type CertificateExpiry struct {
	Expires          time.Time `json:"expires"`
	AuthorityExpires time.Time `json:"authority_expires,omitzero"`
}

// UpgradeInfo is a node's part in an upgrade.
type UpgradeInfo struct {
	Protocol uint64        `json:"protocol"` // the newest that it speaks
	Revision uint64        `json:"revision"` // of that
	Floor    uint64        `json:"floor"`    // that it has adopted
	Ran      time.Duration `json:"ran,omitempty"`
	Held     bool          `json:"held,omitempty"` // by its configuration
	// SealedFor is the protocol without which a build refuses its directories.
	SealedFor uint64 `json:"sealed_for,omitempty"`
}

// MaxFailingSchedules bounds the size of an Info.
const MaxFailingSchedules = 100

// LedPartition is a partition that a node leads.
type LedPartition struct {
	Partition object.PartitionID `json:"p"`
	Term      uint64             `json:"t"`
	Applied   uint64             `json:"a"`
}

// Response is a node's info, or the error of requesting it.
type Response struct {
	Info
	Err error
}

// serveInfo serves MethodInfo.
func (tr *Tracker) serveInfo(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	return json.Marshal(tr.Describe(ctx))
}

// InfoOf returns the info of a node, which may be this one.
func (tr *Tracker) InfoOf(ctx context.Context, node string) (info Info, err error) {
	if node == tr.Cluster.NodeID {
		return tr.Describe(ctx), nil
	}
	ctx, cancel := context.WithTimeout(ctx, InfoTimeout)
	defer cancel()
	b, err := tr.Cluster.Net.Call(ctx, node, member.MethodInfo, nil)
	if err != nil {
		return info, err
	}
	if err := json.Unmarshal(b, &info); err != nil {
		return info, object.Errorf(object.KindVersion,
			"cannot decode the info of node %s: run the same version on all nodes: %w", node, err)
	}
	return info, nil
}

// QueryMembers requests the info of every member of s, and returns the responses by node ID.
func (tr *Tracker) QueryMembers(ctx context.Context, s *control.State) map[string]Response {
	var ids []string
	for i := range s.Nodes {
		if s.Nodes[i].Life != control.NodeRemoved {
			ids = append(ids, string(s.Nodes[i].ID))
		}
	}
	return tr.query(ctx, ids)
}

const maxConcurrentQueries = 64

// query requests the info of some nodes concurrently.
func (tr *Tracker) query(ctx context.Context, nodes []string) map[string]Response {
	var mu sync.Mutex
	out := make(map[string]Response, len(nodes))
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentQueries)
	for _, id := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			info, err := tr.InfoOf(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			out[id] = Response{info, err}
		})
	}
	wg.Wait()
	return out
}

// CheckEncryptionKey fails with KindConflict if a responding node lacks the current key, and so
// could not read what this node encrypts.
func (tr *Tracker) CheckEncryptionKey(ctx context.Context) error {
	s := tr.Cluster.State()
	if s == nil {
		return nil
	}
	prints := tr.Keys.Prints()
	for id, resp := range tr.QueryMembers(ctx, s) {
		if resp.Err == nil && len(prints) > 0 && !slices.Contains(resp.Keys, prints[0]) {
			return errMissingKey(id, prints[0])
		}
	}
	return nil
}

func errMissingKey(node, print string) error {
	id, _, _ := strings.Cut(print, ":")
	return object.Errorf(object.KindConflict,
		"node %s does not have this node's encryption key %s: give the same file to all nodes (--encryption-key-file)", node, id)
}

// settingsWait is how long AwaitSettings waits for a node that responds but lags. It exceeds the lease.
const settingsWait = 5 * time.Second

// mountLease is the longest lease of a delegation, which is that of its leader.
const mountLease = 800 * time.Millisecond

// AwaitSettings waits until no node acts on older bucket settings than this one (see
// SettingsDigest). It would overwrite objects without keeping versions, or store them unencrypted.
// One that is silent, faulty or behind stops when its types.SettingsLease ends; see
// txn.ConfirmSettings. It also waits for the mounts, which decide on what they queue by themselves.
func (tr *Tracker) AwaitSettings(ctx context.Context) error {
	began := time.Now()
	for attempt := 0; ; attempt++ {
		others := tr.Cluster.Others()
		well := slices.DeleteFunc(slices.Clone(others), tr.Faulty)
		behind, silent := tr.HasOutdatedMounts(), len(well) < len(others)
		for _, resp := range tr.query(ctx, well) {
			behind = behind || resp.Err == nil && (resp.SettingsDigest != tr.Cluster.SettingsDigest() || resp.OutdatedMounts)
			silent = silent || resp.Err != nil
		}
		switch {
		case !behind && !silent || time.Since(began) >= settingsWait:
			return nil
		case !behind:
			return wait.Sleep(ctx, max(types.SettingsLease, mountLease)*5/4-time.Since(began)) // clocks differ in rate
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return object.Errorf(object.KindUnavailable,
				"the setting is stored, but a node has not received it yet: set it again before you rely on it")
		}
	}
}
