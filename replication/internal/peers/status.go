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

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/diskspace"
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Tracker is safe for concurrent use.
type Tracker struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Disks      *diskspace.Monitor
	Keys       *sse.File
	Log        *slog.Logger

	// Describe returns this node's own info.
	Describe func(context.Context) Info

	known peers
}

// What nodes tell each other of themselves: that the disk of their metadata is down to its
// reserve, so that what grows goes on without them or, where too few are left, is refused; and what time it
// is. Nothing that is decided between nodes compares clocks, but times of files do.

const (
	// peersEvery is how often nodes tell each other what time it is. Full disks are told
	// every spaceEvery, and believed for fullFor without another word.
	peersEvery = time.Minute
	FullTTL    = 5 * diskspace.Interval
	// peerWait bounds one such exchange.
	peerWait = 2 * time.Second
	// MaxSkew is how far the clock of another node may be off before somebody is told.
	MaxSkew = 5 * time.Second
)

// peerNews is what a node says of itself.
type peerNews struct {
	Full bool  `cbor:"1,keyasint"` // its metadata's disk is at its reserve
	Now  int64 `cbor:"2,keyasint"` // ns since 1970
	// Keys are those of encryption (sse.File.Prints).
	Keys []string `cbor:"3,keyasint,omitempty"`
}

// peers is what other nodes said of themselves. Safe for concurrent use.
type peers struct {
	some atomic.Bool // full may not be empty

	mu     sync.Mutex           // guards what follows
	heard  map[string]time.Time // when they last answered, while this node's disk is full
	full   map[string]time.Time
	skew   map[string]time.Duration // how far their clocks are ahead of this node's
	warned map[string]bool
}

func (tr *Tracker) news() peerNews {
	return peerNews{Full: tr.Disks.AtReserve.Load(), Now: tr.Cluster.Now().UnixNano(), Keys: tr.Keys.Prints()}
}

// serveStatus hears what a node says of itself, and answers with the same.
func (tr *Tracker) serveStatus(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	said, err := decodeNews(request)
	if err != nil {
		return nil, err
	}
	tr.known.isFull(from.Node, said.Full)
	return cbor.Marshal(tr.news())
}

func decodeNews(b []byte) (p peerNews, err error) {
	if err = cbor.Unmarshal(b, &p); err != nil {
		return p, object.Errorf(object.KindInvalid, "what a node says of itself cannot be read: %w", err)
	}
	return p, nil
}

// Exchange exchanges news with every other node. Who does not answer hears it next time.
func (tr *Tracker) Exchange() {
	s := tr.Cluster.State()
	if s == nil || tr.Cluster.Standalone {
		return
	}
	tr.known.forget(s)
	var all sync.WaitGroup
	slots := make(chan struct{}, 32)
	for i := range s.Nodes {
		if id := string(s.Nodes[i].ID); id != tr.Cluster.NodeID && s.Nodes[i].Life != control.NodeRemoved {
			slots <- struct{}{}
			all.Go(func() {
				defer func() { <-slots }()
				tr.tellPeer(id)
			})
		}
	}
	all.Wait()
}

func (tr *Tracker) tellPeer(id string) {
	ctx, cancel := context.WithTimeout(tr.Background.Context(), peerWait)
	defer cancel()
	b, err := cbor.Marshal(tr.news())
	if err != nil {
		return
	}
	began, at := time.Now(), tr.Cluster.Now()
	if b, err = tr.Cluster.Net.Call(ctx, id, cluster.MethodStatus, b); err != nil {
		return // whoever needs the node says so
	}
	said, err := decodeNews(b)
	if err != nil {
		tr.Background.LogFailure("news of node "+id, err)
		return
	}
	took := time.Since(began)
	tr.known.answered(id)
	tr.known.isFull(id, said.Full)
	if mine := tr.Keys.Prints(); len(mine) > 0 && tr.Cluster.Encrypts(0) && !slices.Contains(said.Keys, mine[0]) {
		tr.Log.Error("what this node encrypts, another one could not read", "err", errOtherKeys(id, mine[0]))
	}
	// Its clock was read at some moment within the call.
	ahead := time.Unix(0, said.Now).Sub(at.Add(took / 2))
	switch off, news := tr.known.clock(id, ahead, took/2); {
	case off && news:
		tr.Log.Warn("the clock of another node, or of this one, is wrong: times of files and sessions will be; set them by NTP", "node", id, "ahead", ahead.Round(time.Millisecond))
	case news:
		tr.Log.Info("the clock of another node agrees with this one's again", "node", id)
	}
}

// answered notes that a node did.
func (p *peers) answered(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.heard == nil {
		p.heard = map[string]time.Time{}
	}
	p.heard[node] = time.Now()
}

// answers reports whether a node did of late. Who is full asks every spaceEvery.
func (p *peers) answers(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.heard[node]) < FullTTL
}

// isFull notes whether a node's disk is at its reserve.
func (p *peers) isFull(node string, full bool) {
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
	p.some.Store(len(p.full) > 0)
}

// fullAt reports whether a node said lately that its disk is at its reserve.
func (p *peers) fullAt(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	until, said := p.full[node]
	return said && time.Now().Before(until)
}

// clock notes how far a node's clock is ahead, known to within give. news: whether that
// is too far has changed since it was told.
func (p *peers) clock(node string, ahead, give time.Duration) (off, news bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.skew == nil {
		p.skew, p.warned = map[string]time.Duration{}, map[string]bool{}
	}
	p.skew[node] = ahead
	off = ahead.Abs() > MaxSkew+give
	news = off != p.warned[node]
	p.warned[node] = off
	return off, news
}

// worst is the greatest difference between this node's clock and another's.
func (p *peers) worst() (d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, ahead := range p.skew {
		d = max(d, ahead.Abs())
	}
	return d
}

// forget drops nodes that were removed.
func (p *peers) forget(s *control.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for node := range p.skew {
		if x := s.Node(control.NodeID(node)); x == nil || x.Life == control.NodeRemoved {
			delete(p.skew, node)
			delete(p.warned, node)
			delete(p.full, node)
			delete(p.heard, node)
		}
	}
}

// Run tells the others when this disk fills, again and again while it is full,
// and now and then what time it is.
func (tr *Tracker) Run() {
	told, at := false, time.Time{}
	tr.Background.Every(diskspace.Interval, func() {
		if full := tr.Disks.AtReserve.Load(); full || full != told || time.Since(at) >= peersEvery {
			told, at = full, time.Now()
			tr.Exchange()
		}
	})
}

// IsFull reports whether the disk with a node's metadata is at its reserve, as it said lately.
func (tr *Tracker) IsFull(node string) bool {
	if node == tr.Cluster.NodeID {
		return tr.Disks.AtReserve.Load()
	}
	return tr.known.some.Load() && tr.known.fullAt(node)
}

// HandleCalls makes this node answer the calls of other nodes.
func (tr *Tracker) HandleCalls() {
	tr.Cluster.Net.HandleCall(cluster.MethodStatus, tr.serveStatus)
	tr.Cluster.Net.HandleCall(cluster.MethodInfo, tr.serveInfo)
}

// AnyPeerFull reports whether some other node may have its metadata disk at the reserve.
func (tr *Tracker) AnyPeerFull() bool { return tr.known.some.Load() }

// Responds reports whether a node responded recently. It is meaningful while this node is full.
func (tr *Tracker) Responds(node string) bool { return tr.known.answers(node) }

// MaxClockSkew returns the largest difference between this node's clock and another node's.
func (tr *Tracker) MaxClockSkew() time.Duration { return tr.known.worst() }
