package quota

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

// spaceReport is a node's report of its disk space and reservations.
type spaceReport struct {
	Disks    types.Usage       `cbor:"1,keyasint"` // FreeBytes is what writes may use; zero if unknown
	Reserved []reservationInfo `cbor:"2,keyasint,omitempty"`
}

// spaceCache stores the last report of each other node. It is safe for concurrent use.
type spaceCache struct {
	mu    sync.Mutex
	nodes map[control.NodeID]*nodeSpace
}

// nodeSpace is one node's entry in the spaceCache.
type nodeSpace struct {
	spaceReport
	reportedAt   time.Time     // the start of the last successful poll
	polledAt     time.Time     // the start of the last poll
	polling      chan struct{} // closed when the poll in flight ends; nil if there is none
	unresponsive bool          // the last completed poll failed
}

// localSpace returns this node's report. It reads reservations before disks, so that bytes moving
// from one to the other count at least once.
func (enf *Enforcer) localSpace(ctx context.Context) (report spaceReport, err error) {
	report.Reserved = enf.reservations.list()
	report.Disks, err = enf.Disks.Writable(ctx)
	return report, err
}

// serveSpace returns this node's report to another node. It reports the reservations even if a disk
// does not respond.
func (enf *Enforcer) serveSpace(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, diskTimeout)
	defer cancel()
	report, _ := enf.localSpace(ctx)
	if !enf.Cluster.Uses(formats.Rules25) {
		for i := range report.Reserved {
			report.Reserved[i].Tenant = 0
		}
	}
	return cbor.Marshal(report)
}

// remoteSpace returns the other nodes' reports. Those of responsive nodes are newer than since, or
// merely recent if since is zero.
func (enf *Enforcer) remoteSpace(ctx context.Context, since time.Time) map[control.NodeID]spaceReport {
	s := enf.Cluster.State()
	if s == nil || enf.Cluster.Standalone {
		return nil
	}
	pollBefore := since
	if since.IsZero() { // an estimate does not wait for a slow node
		pollBefore, since = time.Now().Add(-usageTTL), time.Now().Add(-maxEstimateAge)
	}
	// This runs at most twice: a poll that is already in flight may be too old.
	for waits := enf.startPolls(s, pollBefore, since); len(waits) > 0; waits = enf.startPolls(s, pollBefore, since) {
		for _, done := range waits {
			select {
			case <-done:
			case <-ctx.Done():
				return enf.space.reports()
			}
		}
	}
	return enf.space.reports()
}

// startPolls polls the nodes that were last polled before pollBefore. It returns the polls to wait
// for in order to have reports newer than since.
func (enf *Enforcer) startPolls(s *control.State, pollBefore, since time.Time) (waits []chan struct{}) {
	c := &enf.space
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes == nil {
		c.nodes = map[control.NodeID]*nodeSpace{}
	}
	for i := range s.Nodes {
		id := s.Nodes[i].ID
		if string(id) == enf.Cluster.NodeID || s.Nodes[i].Life == control.NodeRemoved {
			delete(c.nodes, id)
			continue
		}
		x := c.nodes[id]
		if x == nil {
			x = &nodeSpace{}
			c.nodes[id] = x
		}
		if x.polling == nil && x.polledAt.Before(pollBefore) {
			x.polledAt, x.polling = time.Now(), make(chan struct{})
			go enf.poll(id, x)
		}
		if x.polling != nil && x.reportedAt.Before(since) && !x.unresponsive {
			waits = append(waits, x.polling)
		}
	}
	return waits
}

// poll requests a node's report and stores it in x.
func (enf *Enforcer) poll(id control.NodeID, x *nodeSpace) {
	ctx, cancel := context.WithTimeout(enf.Background.Context(), pollTimeout)
	defer cancel()
	report, err := member.Call[spaceReport](ctx, enf.Cluster, string(id), member.MethodSpace, nil)
	enf.space.mu.Lock()
	defer enf.space.mu.Unlock()
	if x.unresponsive = err != nil; !x.unresponsive {
		x.Disks, x.Reserved, x.reportedAt = cmp.Or(report.Disks, x.Disks), report.Reserved, x.polledAt
	}
	close(x.polling)
	x.polling = nil
}

// reports returns each node's last report. Disk usage never expires, but reservations do.
func (c *spaceCache) reports() map[control.NodeID]spaceReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[control.NodeID]spaceReport, len(c.nodes))
	for id, x := range c.nodes {
		if time.Since(x.reportedAt) > reservationLease {
			x.Reserved = nil
		}
		all[id] = x.spaceReport
	}
	return all
}

// HandleCalls registers the handler for space requests from other nodes.
func (enf *Enforcer) HandleCalls() {
	enf.Cluster.Net.HandleCall(member.MethodSpace, enf.serveSpace)
}
