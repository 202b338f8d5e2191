package chunks

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Network is how a node keeps chunks at others: the map that says where, and the
// way there. A node alone has the one that aloneNet makes.
type Network struct {
	Places *Placement
	Client func(node string) *http.Client
	newer  func(ctx context.Context, epoch uint64) error
}

// singleNode is of a cluster of one node: it holds every chunk, whatever the scheme,
// by layouts that have room for the nodes to come. They are of epoch 0, so that any
// of the control group's takes their place.
func singleNode(self string) (*Network, error) {
	p := &Placement{}
	for width := 1; width <= object.MaxWidth; width++ {
		l, err := placement.NewLayout([]placement.Node{{ID: placement.NodeID(self), Weight: 1}}, width, 1, 0)
		if err != nil {
			return nil, err
		}
		p.Adopt(l)
	}
	none := &http.Client{Transport: roundTripper(func(*http.Request) (*http.Response, error) {
		return nil, object.Errorf(object.KindUnavailable, "this node is the only one of its cluster")
	})}
	return &Network{Places: p, Client: func(string) *http.Client { return none }}, nil
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Placement is where chunks belong by the newest map that this node has adopted: one
// layout for each width. It is safe for concurrent use, and never blocks.
type Placement struct {
	// shut: what is here may be older than what this node adopted before it was
	// started, so nothing is located by it yet.
	shut    atomic.Bool
	ByWidth [object.MaxWidth + 1]atomic.Pointer[placement.Layout]
}

// Adopt takes a layout in place of that of its width, unless it is older.
func (p *Placement) Adopt(l *placement.Layout) {
	for at := &p.ByWidth[l.Width]; ; {
		old := at.Load()
		if old != nil && old.Epoch >= l.Epoch || at.CompareAndSwap(old, l) {
			return
		}
	}
}

// epoch is that of the last change of a layout. Nodes that have the same agree on them all.
func (p *Placement) epoch() (epoch uint64) {
	for i := range p.ByWidth {
		if l := p.ByWidth[i].Load(); l != nil {
			epoch = max(epoch, l.Epoch)
		}
	}
	return epoch
}

// Locate is copies.Options.Locate.
func (p *Placement) Locate(id object.ChunkID, s copies.Scheme) (placement.Site, error) {
	if p.shut.Load() {
		return placement.Site{}, object.Errorf(object.KindUnavailable, "this node is starting, and has not heard of the newest map yet: try again")
	}
	l := p.ByWidth[s.Width()].Load()
	if l == nil {
		return placement.Site{}, object.Errorf(object.KindUnavailable, "this node's map does not say where chunks kept as %v are: try again", s)
	}
	return l.Locate(id), nil
}

func (mgr *Manager) openCopies() (err error) {
	net := mgr.Net
	if net == nil {
		if net, err = mgr.clusterNet(); err != nil {
			return err
		}
	}
	mgr.Places = net.Places
	mgr.Copies, err = copies.New(copies.Options{
		Self: mgr.Cluster.NodeID, Local: mgr.Store, Locate: net.Places.Locate, Client: net.Client, Newer: net.newer, Live: mgr.IsReferenced,
		Late: min(copies.DefaultLate, mgr.BufferMemory/2), RepairRate: mgr.RepairRate, Logger: mgr.Log,
		Compare: mgr.fellBehind, Known: mgr.Cluster.IsMember, Counts: mgr.Cluster.IsReplicaNode,
		Near: func(node string) bool {
			s := mgr.Cluster.State()
			return s != nil && mgr.Cluster.Distance(s, node) == 0
		},
	})
	return err
}

// clusterNet is how this node's cluster keeps chunks. Until the control state says
// where, a store that founds its cluster holds them all; one that joins knows nothing.
func (mgr *Manager) clusterNet() (*Network, error) {
	net := &Network{Places: &Placement{}}
	if len(mgr.Join) == 0 {
		var err error
		if net, err = singleNode(mgr.Cluster.NodeID); err != nil {
			return nil, err
		}
	}
	net.Client = func(node string) *http.Client { return mgr.Cluster.Net.HTTPClient(node) }
	net.newer = mgr.Cluster.AwaitEpoch
	net.Places.shut.Store(true)
	return net, nil
}

// IsReferenced asks the owner of a chunk whether anything references it.
func (mgr *Manager) IsReferenced(ctx context.Context, id object.ChunkID) (live bool, err error) {
	err = mgr.Coord.InView(ctx, id.Owner, func(v *namespace.View) error {
		_, live, err = v.Chunk(id)
		return err
	})
	return live, err
}

// maxDamaged bounds the chunks in quarantine whose owners were not asked yet. What
// does not fit is found by who reads it, or by the comparison with the owner's list.
const maxDamaged = 1024

// OnCorrupt notes a chunk of this node that went to quarantine. It does not block.
func (mgr *Manager) OnCorrupt(id object.ChunkID, _ error) {
	mgr.Moves.counts.corrupt.Add(1)
	mgr.suspect.Notify()
	mgr.repairLater(id)
}

// repairLater has the mender look at a chunk. It does not block.
func (mgr *Manager) repairLater(id object.ChunkID) {
	select {
	case mgr.damaged <- id:
	default:
	}
}

// RunRepair has what went to quarantine fetched from the other holders. Whoever met the
// damage may be gone: a read that another holder answered, the scrub.
func (mgr *Manager) RunRepair() {
	for {
		select {
		case <-mgr.Background.Context().Done():
			return
		case id := <-mgr.damaged:
			mgr.Background.LogFailure("damaged chunk", mgr.Coord.InView(mgr.Background.Context(), id.Owner, func(v *namespace.View) error {
				c, live, err := v.Chunk(id)
				if live {
					mgr.Copies.Report(FromRef(c))
				}
				return err
			}))
		}
	}
}

// FromRef is a chunk as its owner knows it, for those who keep it.
func FromRef(r namespace.ChunkRef) copies.Chunk {
	c := copies.Chunk{ID: r.ID, Length: r.Length, Scheme: copies.SchemeOf(r.Scheme)}
	copy(c.SHA256[:], r.SHA256)
	return c
}
