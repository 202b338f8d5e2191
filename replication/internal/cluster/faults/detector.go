// Package faults finds the nodes that half work and the links that fail, and moves leaderships away
// from them. See DESIGN.md.
package faults

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// round is the interval of probes, and the time in which a probe or a sync must end. It is that
	// of an idle group's heartbeats, so that an idle process wakes once for both.
	round = 600 * time.Millisecond
	// probeTimeout bounds a probe. A late response is a miss, but its report counts.
	probeTimeout = 3 * time.Second
	// reportTTL is how long a report is evidence.
	reportTTL = 5 * time.Second
)

// Detector probes the other nodes and watches this node's log. It is safe for concurrent use.
type Detector struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Log        *slog.Logger
	WAL        *wal.Log
	// Turns is the scheduler of this node's clients, once it has any.
	Turns atomic.Pointer[fair.Scheduler]

	own      atomic.Pointer[types.Fault] // this node's, if it is Faulty
	isolated atomic.Bool
	syncing  atomic.Bool
	yielding sync.Map // the IDs of the partitions whose leadership is being given up
	acting   bool     // the last round had faults; only Run uses it

	mu       sync.Mutex // guards the fields below
	peers    map[string]*peer
	disk     window
	syncs    [8]time.Duration // the slowest of each recent round
	quickest [8]time.Duration
	ranks    ranks
}

// peer is what this node knows of another.
type peer struct {
	link     window
	probing  bool
	missed   bool // the last probe failed or was late
	report   report
	reported time.Time
}

// HandleCalls registers the handler for the probes of other nodes.
func (d *Detector) HandleCalls() { d.Cluster.Net.HandleCall(member.MethodProbe, d.serveProbe) }

// Run runs a round at each multiple of the interval, until the node closes.
func (d *Detector) Run() {
	for skipped := 0; ; {
		members := d.members()
		if len(members) > 1 {
			d.sample(members, skipped)
		}
		d.judge(members)
		d.giveWay()
		pause := round - time.Duration(time.Now().UnixNano())%round
		if pause < round/4 { // too soon for a response
			pause += round
		}
		due := time.Now().Add(pause)
		if !d.Background.Sleep(pause) {
			return
		}
		skipped = int(time.Since(due) / round)
	}
}

// members lists this node, and the others that are neither removed nor marked as gone.
func (d *Detector) members() (ids []string) {
	s := d.Cluster.State()
	if s == nil {
		return nil
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; string(n.ID) == d.Cluster.NodeID || n.Life != control.NodeRemoved && !n.Gone {
			ids = append(ids, string(n.ID))
		}
	}
	return ids
}

// sample records the outcomes of the last round, and sends the next probes. The rounds that this
// process has skipped count as misses, because nobody could use its links then.
func (d *Detector) sample(members []string, skipped int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.peers, func(id string, _ *peer) bool { return !slices.Contains(members, id) })
	for _, id := range members {
		if id == d.Cluster.NodeID {
			continue
		}
		p := d.peer(id)
		for range min(skipped, linkMisses) {
			p.link.add(true, linkMisses)
		}
		p.link.add(p.probing || p.missed || d.Cluster.Net.Stalls(id), linkMisses)
		if !p.probing {
			p.probing = true
			d.Background.Go(func() { d.probe(id, p) })
		}
	}
	copy(d.syncs[1:], d.syncs[:])
	copy(d.quickest[1:], d.quickest[:])
	d.syncs[0], d.quickest[0] = d.WAL.SlowestSync(), d.WAL.QuickestSync()
	d.disk.add(d.syncs[0] >= round, diskStalls)
	// A node that leads nothing may have nothing to sync, and would not see how its disk does.
	if (d.disk.failures != 0 || d.usualSync() >= laggingSync) && d.syncing.CompareAndSwap(false, true) {
		d.Background.Go(func() {
			defer d.syncing.Store(false)
			_ = d.WAL.Sync() // a failure stops the log, which reports it
		})
	}
}

// peer finds or adds a peer. The caller holds d.mu.
func (d *Detector) peer(id string) *peer {
	if d.peers == nil {
		d.peers = map[string]*peer{}
	}
	if d.peers[id] == nil {
		d.peers[id] = &peer{}
	}
	return d.peers[id]
}

// probe exchanges reports with a node.
func (d *Detector) probe(id string, p *peer) {
	ctx, cancel := context.WithTimeout(d.Background.Context(), probeTimeout)
	defer cancel()
	d.mu.Lock()
	own := d.ownReport()
	d.mu.Unlock()
	began := time.Now()
	r, err := member.Call[report](ctx, d.Cluster, id, member.MethodProbe, own)
	d.mu.Lock()
	defer d.mu.Unlock()
	older := object.IsKind(err, object.KindNotSupported) // it responds, but has no report
	p.probing, p.missed = false, err != nil && !older || time.Since(began) >= round
	if err == nil {
		d.record(id, r)
	}
}

// serveProbe serves MethodProbe.
func (d *Detector) serveProbe(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	var r report
	if err := cbor.Unmarshal(request, &r); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode the probe of node %s: %w", from.Node, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.record(from.Node, r)
	return cbor.Marshal(d.ownReport())
}

// record stores a node's report. A new process starts without the faults of the one before. The
// caller holds d.mu.
func (d *Detector) record(id string, r report) {
	p := d.peer(id)
	if p.report.Incarnation != r.Incarnation {
		p.link, p.missed = window{}, false
		d.ranks.pardon(id)
	}
	p.report, p.reported = r, time.Now()
	if turns := d.Turns.Load(); turns != nil {
		turns.SetPeer(id, r.Users)
	}
}

// usualSync returns report.UsualSync. The caller holds d.mu.
func (d *Detector) usualSync() time.Duration {
	sorted := d.quickest
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}

// ownReport returns this node's report. The caller holds d.mu.
func (d *Detector) ownReport() report {
	r := report{Incarnation: d.Cluster.Incarnation, SlowDisk: d.disk.bad, SlowestSync: slices.Max(d.syncs[:]), UsualSync: d.usualSync()}
	for id, p := range d.peers {
		if p.link.bad {
			r.BadLinks = append(r.BadLinks, id)
		}
	}
	if turns := d.Turns.Load(); turns != nil {
		r.Users = turns.Report()
	}
	return r
}

// judge ranks the members by the recent reports, and logs what has changed.
func (d *Detector) judge(members []string) {
	self, now := d.Cluster.NodeID, time.Now()
	d.mu.Lock()
	e := evidence{self: d.ownReport()}
	for _, id := range members {
		if p := d.peers[id]; p != nil && now.Sub(p.reported) < reportTTL {
			e[id] = p.report
		}
	}
	before := d.ranks.faults
	d.ranks.update(e.judge(members), now)
	after := d.ranks.faults
	d.mu.Unlock()

	d.isolated.Store(len(members) > 1 && 2*len(e[self].BadLinks) >= len(members))
	var own *types.Fault
	if d.Isolated() && len(after) == 0 { // its links are too bad even for the reports
		own = d.Own()
	}
	for _, f := range after {
		if f.Node == self && f.Peer == "" {
			own = &f
		}
		if !slices.Contains(before, f) {
			d.Log.Warn("leaderships are kept away from a fault", "fault", f.String())
		}
	}
	d.own.Store(own)
	for _, f := range before {
		if !slices.Contains(after, f) {
			d.Log.Info("a fault is no longer seen", "fault", f.String())
		}
	}
}

// Faults returns the faults that this node knows of. Callers must not modify them.
func (d *Detector) Faults() []types.Fault {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ranks.faults
}

// Own returns this node's fault, or nil unless it is Faulty. It does not block.
func (d *Detector) Own() *types.Fault { return d.own.Load() }

// IsFaulty reports whether a node is Faulty now.
func (d *Detector) IsFaulty(node string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ranks.current(node) == Faulty
}

// Isolated reports whether the members that respond to this node are too few for a majority.
func (d *Detector) Isolated() bool { return d.isolated.Load() }

// Rank returns how badly a node would lead. Another node's includes its probation. This node's does
// not, or two nodes that disagree on it would pass a leadership back and forth.
func (d *Detector) Rank(node string) Rank {
	d.mu.Lock()
	defer d.mu.Unlock()
	if node == d.Cluster.NodeID {
		return d.ranks.current(node)
	}
	return d.ranks.lasting(node, time.Now())
}
