// Package pins protects data in use from reclamation. Each
// coordinator tracks the versions that its readers pin and the files that sessions have open, and a
// partition's leader queries all coordinators before it reclaims anything. See DESIGN.md.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package pins

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The methods of calls between nodes.
const (
	MethodLease uint16 = 0x5001 // a coordinator asks leaders for leases
	MethodPins  uint16 = 0x5002 // a leader asks what a coordinator needs
)

// Options of a Table.
type Options struct {
	// Node is this node's id.
	Node string
	// Period is how long a lease and a hold last without a sign of life.
	Period time.Duration
	// Partitions is how many there are at first, partition 0 counted. See Grow.
	Partitions int

	// Call asks a node, this one included, as transport.Node.Call does. Nil: this
	// node is alone, nothing is ever sent, and Leader and Leads are not used.
	Call func(ctx context.Context, node string, method uint16, request []byte) ([]byte, error)
	// Leader is the node that leads a partition, as far as this one knows.
	Leader func(object.PartitionID) (node string, ok bool)
	// Find looks for the leader anew, after the one that Leader names gave no lease: a node without a replica
	// hears of no election. It may be nil.
	Find func(context.Context, object.PartitionID) error
	// Leads returns the term in which this node leads a partition, once it is
	// certain that no later leader had been elected when the call began.
	Leads func(context.Context, object.PartitionID) (term uint64, err error)

	// Clock counts from any moment, and never jumps; nil: Clock().
	Clock func() time.Duration
	// Awake is a clock that stands while this node cannot hear from others. It times how long the node
	// waits for them, and Clock how long it relies on its own leases; nil: Clock.
	Awake func() time.Duration
	// KeepsLapsed reports whether holds outlast their period, until Forget; nil: never.
	KeepsLapsed func() bool
	Logger      *slog.Logger

	serial bool // one message after another, each once, for tests
}

func (o *Options) complete() error {
	switch {
	case o.Node == "" || o.Period <= 0 || o.Partitions < 1 || o.Partitions > object.MaxPartitions:
		return object.Errorf(object.KindInvalid, "pins need a node id, a lease period and 1 to %d partitions", object.MaxPartitions)
	case o.Call != nil && (o.Leader == nil || o.Leads == nil):
		return object.Errorf(object.KindInvalid, "pins in a cluster need a way to find the leader")
	}
	if o.Clock == nil {
		o.Clock = Clock()
	}
	if o.Awake == nil {
		o.Awake = o.Clock
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Logger = o.Logger.With("component", "pins")
	return nil
}

// Clock is a clock that goes on while the machine sleeps, which Go's own
// monotonic clock does not: a lease must not outlive its period by a nap.
func Clock() func() time.Duration { return sinceBoot }

// Table is one node's pins and holds of all partitions, and as a leader its
// view of the other nodes'. Safe for concurrent use.
type Table struct {
	o     Options
	start time.Duration // of this process, by Options.Awake

	growing sync.Mutex
	parts   atomic.Pointer[[]*Partition]
}

// New makes a Table. Serve lets others reach it, Run keeps its leases.
func New(o Options) (*Table, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	t := &Table{o: o, start: o.Awake()}
	t.parts.Store(new([]*Partition))
	t.Grow(o.Partitions)
	return t, nil
}

// Grow adds partitions until there are at least so many, partition 0 counted.
func (t *Table) Grow(partitions int) {
	t.growing.Lock()
	defer t.growing.Unlock()
	parts := *t.parts.Load()
	for len(parts) < partitions {
		parts = append(parts, newPartition(t, object.PartitionID(len(parts))))
	}
	t.parts.Store(&parts)
}

// Partition is the part of one partition. It panics for one that is not there.
func (t *Table) Partition(id object.PartitionID) *Partition { return (*t.parts.Load())[id] }

func (t *Table) partition(id uint16) (*Partition, error) {
	parts := *t.parts.Load()
	if int(id) >= len(parts) {
		return nil, object.Errorf(object.KindInvalid, "there is no partition %d", id)
	}
	return parts[id], nil
}

// each calls fn for 0 to n-1, several at once, and waits for all.
func (t *Table) each(n int, fn func(i int)) {
	if n == 1 || t.o.serial {
		for i := range n {
			fn(i)
		}
		return
	}
	var g errgroup.Group
	g.SetLimit(atOnce)
	for i := range n {
		g.Go(func() error { fn(i); return nil })
	}
	_ = g.Wait() // fn tells no errors
}

func (t *Table) alone() bool { return t.o.Call == nil }

// Serve answers the calls of other nodes.
func (t *Table) Serve(n *transport.Node) {
	n.HandleCall(MethodLease, t.HandleLease)
	n.HandleCall(MethodPins, t.HandlePins)
}
