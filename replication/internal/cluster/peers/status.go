// Package peers tracks what other nodes report about themselves: full disks, clocks, encryption
// keys, and the node info that cluster status shows.
package peers

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// exchangeInterval is how often nodes normally exchange status. A full node does so every
	// disks.Interval, and peers trust its report for FullTTL.
	exchangeInterval = time.Minute
	FullTTL          = 5 * disks.Interval
	// exchangeTimeout bounds one exchange.
	exchangeTimeout = 2 * time.Second
	// MaxSkew is the clock difference above which a warning is logged.
	MaxSkew = clock.MaxSkew
)

// Tracker exchanges status with the other nodes. It is safe for concurrent use.
type Tracker struct {
	Background *background.Runner
	Cluster    *member.Member
	Disks      *disks.Monitor
	Keys       *sse.File
	Log        *slog.Logger

	// Describe returns this node's own info.
	Describe func(context.Context) Info
	// HasOutdatedMounts returns this node's Info.OutdatedMounts.
	HasOutdatedMounts func() bool
	// Busy returns how many requests of clients this node serves at a time.
	Busy func() float64
	// Faulty reports whether a node half works.
	Faulty func(node string) bool

	table peerTable
}

// HandleCalls registers the handlers for calls from other nodes.
func (tr *Tracker) HandleCalls() {
	tr.Cluster.Net.HandleCall(member.MethodStatus, tr.serveStatus)
	tr.Cluster.Net.HandleCall(member.MethodInfo, tr.serveInfo)
}

// Run exchanges status until the node closes: continually while the metadata disk is full, once
// when it recovers, the clock steps or the members change, often while the date is in doubt, and
// otherwise every exchangeInterval.
func (tr *Tracker) Run() {
	wasFull, at, others := false, time.Time{}, 0
	tr.Background.Every(disks.Interval, func() {
		unsure := tr.Cluster.Clock.Stepped() || tr.Cluster.WhyDateDoubted() != "" && time.Since(at) >= doubtInterval
		if full := tr.Disks.AtReserve.Load(); full || full != wasFull || unsure || others != len(tr.Cluster.Others()) || time.Since(at) >= exchangeInterval {
			wasFull, at, others = full, time.Now(), len(tr.Cluster.Others())
			tr.Exchange()
		}
	})
}

// IsFull reports whether a node's metadata disk is at its reserve, according to its recent status.
func (tr *Tracker) IsFull(node string) bool {
	if node == tr.Cluster.NodeID {
		return tr.Disks.AtReserve.Load()
	}
	return tr.table.anyFull.Load() && tr.table.isFull(node)
}

// AnyPeerFull reports whether some other node may have its metadata disk at the reserve.
func (tr *Tracker) AnyPeerFull() bool { return tr.table.anyFull.Load() }

// Responds reports whether a node responded recently. It is meaningful while this node is full.
func (tr *Tracker) Responds(node string) bool { return tr.table.seenRecently(node) }

// MaxClockSkew returns the largest difference between this node's clock and another node's.
func (tr *Tracker) MaxClockSkew() time.Duration { return tr.table.maxSkew() }

// status is the request and the response of MethodStatus.
type status struct {
	Full bool  `cbor:"1,keyasint"` // the metadata disk is at its reserve
	Now  int64 `cbor:"2,keyasint"` // the system clock, in Unix nanoseconds
	// Keys are the fingerprints of the encryption keys (sse.File.Prints).
	Keys []string `cbor:"3,keyasint,omitempty"`
	// Busy is Tracker.Busy, and Chunks the bytes of the node's chunk files. Older releases send neither.
	Busy   *float64 `cbor:"4,keyasint,omitempty"`
	Chunks int64    `cbor:"5,keyasint,omitempty"`
	// Correction is what the node adds to its system clock.
	Correction time.Duration `cbor:"6,keyasint,omitempty"`

	sample *clock.Sample // set by the receiver of a response
}

func (tr *Tracker) ownStatus() status {
	busy := tr.Busy()
	chunks, _ := tr.Disks.Store.Size()
	date := tr.Cluster.Clock.Read()
	system := clock.Bounded(date.System)
	return status{Full: tr.Disks.AtReserve.Load(), Now: system.UnixNano(), Correction: date.Best.Sub(system),
		Keys: tr.Keys.Prints(), Busy: &busy, Chunks: chunks}
}

func decodeStatus(b []byte) (p status, err error) {
	if err = cbor.Unmarshal(b, &p); err != nil {
		return p, object.Errorf(object.KindInvalid, "cannot decode a node's status: %w", err)
	}
	return p, nil
}

// serveStatus serves MethodStatus: it records the caller's status and returns this node's.
func (tr *Tracker) serveStatus(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	reported, err := decodeStatus(request)
	if err != nil {
		return nil, err
	}
	tr.table.setFull(from.Node, reported.Full)
	return cbor.Marshal(tr.ownStatus())
}

// Exchange exchanges status with every other node. It skips those that do not respond.
func (tr *Tracker) Exchange() { tr.Survey() }

// Survey is Exchange, and returns the clients' load on the busiest node that responds, this one
// included. perSlot is the mean size of the others' chunk groups in bytes.
func (tr *Tracker) Survey() (busy float64, perSlot int64) { return tr.survey(func() {}) }

func (tr *Tracker) survey(onTrusted func()) (busy float64, perSlot int64) {
	if tr.Cluster.Standalone {
		tr.Cluster.Clock.Compare(nil, 0)
	}
	s := tr.Cluster.State()
	if s == nil || tr.Cluster.Standalone {
		return tr.Busy(), 0
	}
	tr.table.forget(s)
	clocks := tr.newClockRound(s, onTrusted)
	var all sync.WaitGroup
	slots, reports := make(chan struct{}, 32), make([]*status, len(s.Nodes))
	for i := range s.Nodes {
		if id := string(s.Nodes[i].ID); id != tr.Cluster.NodeID && s.Nodes[i].Life != control.NodeRemoved {
			slots <- struct{}{}
			all.Go(func() {
				defer func() { <-slots }()
				reports[i] = tr.exchangeWith(id)
				clocks.add(&s.Nodes[i], reports[i])
			})
		}
	}
	all.Wait()
	tr.Cluster.Clock.Compare(clocks.samples, clocks.others)
	busy, held := tr.Busy(), slotsOf(s)
	var bytes, groups int64
	for i, r := range reports {
		switch {
		case r == nil:
		case r.Busy == nil:
			busy = max(busy, 1)
		default:
			busy, bytes, groups = max(busy, *r.Busy), bytes+r.Chunks, groups+held[s.Nodes[i].ID]
		}
	}
	return busy, bytes / max(groups, 1)
}

// slotsOf counts the chunk groups that each node stores.
func slotsOf(s *control.State) map[control.NodeID]int64 {
	held := map[control.NodeID]int64{}
	for _, l := range s.Layouts {
		for _, g := range l.Groups {
			for _, id := range g.Holders {
				held[id]++
			}
		}
	}
	return held
}

// exchangeWith returns a node's status, or nil if it does not respond.
func (tr *Tracker) exchangeWith(id string) *status {
	ctx, cancel := context.WithTimeout(tr.Background.Context(), exchangeTimeout)
	defer cancel()
	b, err := cbor.Marshal(tr.ownStatus())
	if err != nil {
		return nil
	}
	began, at := tr.Cluster.Uptime(), tr.Cluster.Clock.Read().System
	if b, err = tr.Cluster.Net.Call(ctx, id, member.MethodStatus, b); err != nil {
		return nil // operations that need the node report the failure
	}
	reported, err := decodeStatus(b)
	if err != nil {
		tr.Background.LogFailure("reading the status of node "+id, err)
		return nil
	}
	took := tr.Cluster.Uptime() - began
	reported.sample = sampleOf(id, reported, began, began+took)
	tr.table.markSeen(id)
	tr.table.setFull(id, reported.Full)
	if mine := tr.Keys.Prints(); len(mine) > 0 && tr.Cluster.Encrypts(0) && !slices.Contains(reported.Keys, mine[0]) {
		tr.Log.Error("another node cannot read what this node encrypts", "err", errMissingKey(id, mine[0]))
	}
	// The peer read its clock at some point during the call.
	ahead := time.Unix(0, reported.Now).Sub(at.Add(took / 2))
	switch skewed, changed := tr.table.recordSkew(id, ahead, took/2); {
	case skewed && changed:
		tr.Log.Warn("the clock of another node, or of this one, is wrong: synchronize them with NTP",
			"node", id, "ahead", ahead.Round(time.Millisecond))
	case changed:
		tr.Log.Info("the clock of another node agrees with this one's again", "node", id)
	}
	return &reported
}

// peerTable holds what other nodes have reported. It is safe for concurrent use.
type peerTable struct {
	anyFull atomic.Bool // whether full has entries

	mu       sync.Mutex           // guards what follows
	lastSeen map[string]time.Time // the last response; frequent only while this node is full
	full     map[string]time.Time
	skew     map[string]time.Duration // how far each clock is ahead of this node's
	warned   map[string]bool
}

// markSeen records that a node responded.
func (p *peerTable) markSeen(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastSeen == nil {
		p.lastSeen = map[string]time.Time{}
	}
	p.lastSeen[node] = time.Now()
}

// seenRecently reports whether a node responded within FullTTL.
func (p *peerTable) seenRecently(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.lastSeen[node]) < FullTTL
}

// setFull records whether a node's metadata disk is at its reserve.
func (p *peerTable) setFull(node string, full bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !full {
		delete(p.full, node)
	} else {
		if p.full == nil {
			p.full = map[string]time.Time{}
		}
		p.full[node] = time.Now().Add(FullTTL)
	}
	p.anyFull.Store(len(p.full) > 0)
}

// isFull reports whether a node said within FullTTL that it is full.
func (p *peerTable) isFull(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	until, reported := p.full[node]
	return reported && time.Now().Before(until)
}

// recordSkew records how far a node's clock is ahead, to within tolerance. It reports whether that
// exceeds MaxSkew, and whether that verdict has changed.
func (p *peerTable) recordSkew(node string, ahead, tolerance time.Duration) (skewed, changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.skew == nil {
		p.skew, p.warned = map[string]time.Duration{}, map[string]bool{}
	}
	p.skew[node] = ahead
	skewed = ahead.Abs() > MaxSkew+tolerance
	changed = skewed != p.warned[node]
	p.warned[node] = skewed
	return skewed, changed
}

// maxSkew returns the largest difference between this node's clock and another's.
func (p *peerTable) maxSkew() (d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, ahead := range p.skew {
		d = max(d, ahead.Abs())
	}
	return d
}

// forget drops nodes that were removed.
func (p *peerTable) forget(s *control.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for node := range p.skew {
		if x := s.Node(control.NodeID(node)); x == nil || x.Life == control.NodeRemoved {
			delete(p.skew, node)
			delete(p.warned, node)
			delete(p.full, node)
			delete(p.lastSeen, node)
		}
	}
}
