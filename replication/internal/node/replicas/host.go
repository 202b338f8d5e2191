// Package replicas opens, closes and drops this node's Raft replicas for the reconciler (package
// steward), and decides what a replica that cannot be opened means for the node's start.
package replicas

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Deps is everything that a Host uses.
type Deps struct {
	Dir     *datadir.Dir
	Cluster *member.Member
	Coord   *txn.Coordinator
	Log     *slog.Logger
	Meta    *meta.Stores
	WAL     *wal.Log

	FS vfs.FS

	// NewMachine returns the state machine of a replica that is about to be opened.
	NewMachine func(*txn.Partition) *access.Machine
	// These are the callbacks of group.Config.
	OnLeader       func(p *txn.Partition, leads bool, term uint64)
	OnMembers      func()
	OnRestore      func(p *txn.Partition, applied uint64)
	Leases         func() bool
	BeforeTransfer func(ctx context.Context, id object.PartitionID) error
	Faulty         func() bool
	// ReplaceStore makes sure that the current store is intact, or returns why it cannot.
	ReplaceStore func() error
	// Opened, if set, is called with each replica that was opened.
	Opened func(*txn.Replica)
}

// Host implements steward.Host.
type Host struct {
	Deps
	opening sync.WaitGroup // counts attempts, including abandoned ones

	semaphoresMu sync.Mutex // guards semaphores
	semaphores   map[object.PartitionID]chan struct{}

	damagedMu  sync.Mutex // guards the next two
	witnesses  map[object.PartitionID]Damaged
	lastResort map[object.PartitionID]bool

	startErrMu  sync.Mutex // guards startErr
	startErr    error      // the first reason why the node cannot start
	cancelStart context.CancelFunc
}

// New returns a host with no open replica.
func New(d Deps) *Host {
	return &Host{Deps: d, semaphores: map[object.PartitionID]chan struct{}{},
		witnesses: map[object.PartitionID]Damaged{}, lastResort: map[object.PartitionID]bool{}}
}

// semaphore returns the semaphore that is held while a partition's stores are opened or dropped. An
// abandoned attempt keeps it until the disk responds.
func (h *Host) semaphore(id object.PartitionID) chan struct{} {
	h.semaphoresMu.Lock()
	defer h.semaphoresMu.Unlock()
	if h.semaphores[id] == nil {
		h.semaphores[id] = make(chan struct{}, 1)
	}
	return h.semaphores[id]
}

// Open implements steward.Host.
func (h *Host) Open(ctx context.Context, id object.PartitionID, name control.ReplicaID, how steward.Start) (steward.Group, error) {
	g, err := h.TryOpen(ctx, id, name, how)
	if err != nil {
		return nil, h.classifyOpenError(ctx, id, name, err)
	}
	return g, nil
}

// TryOpen opens a replica like Open, but returns a failure unclassified.
func (h *Host) TryOpen(
	ctx context.Context, id object.PartitionID, name control.ReplicaID, how steward.Start,
) (steward.Group, error) {
	p := h.Coord.Include(id)
	if h.WAL.Err() != nil {
		return nil, object.Errorf(object.KindUnavailable,
			"the write-ahead log failed: check the disk, then restart this node: %w", h.WAL.Err())
	}
	if store := h.Meta.Partition(id); store.Damage() == nil {
		g, err := h.openWithState(ctx, p, name, how)
		if errors.Is(err, group.ErrStateLost) && how == steward.Resume && !h.Cluster.Alone() {
			store.ReportDamage(fmt.Errorf("partition %d has gone back to entry %d", id, store.Applied()))
		}
		if err == nil || store.Damage() == nil {
			return g, err
		}
	}
	return h.openDamaged(ctx, p, name, how)
}

// openWithState opens a replica on its store, and makes it known to the rest of the node.
func (h *Host) openWithState(
	ctx context.Context, p *txn.Partition, name control.ReplicaID, how steward.Start,
) (_ steward.Group, err error) {
	id := p.ID
	if err := h.beginOpening(ctx, p); err != nil {
		return nil, err
	}
	r := &txn.Replica{ID: name, Machine: h.NewMachine(p)}
	r.Group, err = h.startGroup(ctx, p, name, how, r.Machine)
	if err != nil {
		return nil, err
	}
	defer func() { <-h.semaphore(p.ID) }()
	if err := h.Coord.Access.Attach(id, access.Replica{ID: name.String(), Group: r.Group, Machine: r.Machine}); err != nil {
		return nil, errors.Join(err, r.Group.Close())
	}
	p.SetLocal(r)
	if h.Opened != nil {
		h.Opened(r)
	}
	if id == object.Control {
		h.Cluster.NotifyChanged()
	}
	return r.Group, nil
}

// startGroup opens a replica's Raft group, as a witness if it has no machine. The caller holds the
// partition's semaphore, which a failure releases.
func (h *Host) startGroup(
	ctx context.Context, p *txn.Partition, name control.ReplicaID, how steward.Start, machine group.StateMachine,
) (*group.Group, error) {
	id := p.ID
	link, err := h.Cluster.Net.Group(id)
	if err != nil {
		<-h.semaphore(p.ID)
		return nil, err
	}
	return h.openGroup(ctx, group.Config{
		ID: id, Node: name.String(), Address: h.Cluster.NodeID, Log: h.WAL.Group(id), Machine: machine, Witness: machine == nil,
		Transport: link, Dir: h.Dir.ReplicaPath(), FS: h.FS,
		Bootstrap: how == steward.Bootstrap, Join: how == steward.Join, Logger: h.Log,
		OnLeader:       func(leads bool, term uint64) { h.OnLeader(p, leads, term) },
		Leases:         h.Leases,
		Clock:          h.Cluster.Env.BootClock,
		BeforeTransfer: func(ctx context.Context) error { return h.BeforeTransfer(ctx, id) },
		CanLead: func(ctx context.Context, m group.Member) error {
			return h.Coord.Access.CheckReplica(ctx, id, m.Address)
		},
		Faulty:    h.Faulty,
		OnMembers: func(uint64, []group.Member) { h.OnMembers() },
		OnRestore: func(applied uint64) { h.OnRestore(p, applied) },
	}, func() error { defer func() { <-h.semaphore(p.ID) }(); return link.Close() })
}

// Close implements steward.Host.
func (h *Host) Close(id object.PartitionID, name control.ReplicaID) error {
	p := h.Coord.Include(id)
	r := p.Local()
	if r == nil || r.ID != name {
		return h.closeWitness(id, name)
	}
	h.Coord.Access.Detach(id)
	p.SetLocal(nil)
	return r.Group.Close()
}

// Drop implements steward.Host.
func (h *Host) Drop(ctx context.Context, id object.PartitionID, _ control.ReplicaID) error {
	p := h.Coord.Include(id)
	if err := h.beginOpening(ctx, p); err != nil { // an abandoned attempt may still be reading
		return err
	}
	defer func() { <-h.semaphore(p.ID) }()
	if err := h.leaveDamagedStore(id); err != nil {
		return err
	}
	return group.Destroy(ctx, h.FS, h.Dir.ReplicaPath(), h.WAL.Group(id), id, h.Meta.Partition(id).DropAll)
}

// beginOpening acquires the partition's semaphore. An abandoned attempt may still be using the same
// files, and must end first.
func (h *Host) beginOpening(ctx context.Context, p *txn.Partition) error {
	select {
	case h.semaphore(p.ID) <- struct{}{}:
		return nil
	case <-ctx.Done():
		return object.Errorf(object.KindTimeout,
			"partition %d: an earlier attempt to open it is still running; check the disk: %w", p.ID, ctx.Err())
	case <-h.WAL.Failed():
		return object.Errorf(object.KindUnavailable,
			"partition %d did not start because the write-ahead log failed: check the disk, then restart: %w", p.ID, h.WAL.Err())
	}
}

// openGroup opens a Raft group, and abandons the attempt if ctx ends or the WAL fails: Raft blocks
// forever if it cannot store a term, and panics if it cannot read its log. On failure, cleanup is
// called once after the attempt has ended, which may be after openGroup returns.
func (h *Host) openGroup(ctx context.Context, cfg group.Config, cleanup func() error) (*group.Group, error) {
	type opened struct {
		g   *group.Group
		err error
	}
	done := make(chan opened, 1)
	h.opening.Go(func() {
		var o opened
		defer func() {
			if p := recover(); p != nil {
				o.err = object.Errorf(object.KindUnavailable,
					"partition %d cannot read its log (%v): check the disk, then restart", cfg.ID, p)
			}
			done <- o
		}()
		o.g, o.err = group.Open(cfg)
	})
	var err error
	select {
	case o := <-done:
		if o.err != nil {
			return nil, errors.Join(o.err, cleanup())
		}
		return o.g, nil
	case <-ctx.Done():
		err = object.Errorf(object.KindTimeout, "partition %d did not start: %w", cfg.ID, ctx.Err())
	case <-h.WAL.Failed():
		err = object.Errorf(object.KindUnavailable,
			"partition %d did not start because the write-ahead log failed: check the disk, then restart: %w", cfg.ID, h.WAL.Err())
	}
	h.opening.Go(func() {
		if o := <-done; o.g != nil { // opened after it was abandoned
			_ = o.g.Close()
		}
		_ = cleanup()
	})
	return nil, err
}

// abandonedOpenWait bounds AwaitOpenings, because an attempt on a hung disk never ends.
const abandonedOpenWait = 5 * time.Second

// AwaitOpenings waits for attempts to open a group, which would otherwise go on to use closed
// stores.
func (h *Host) AwaitOpenings() {
	done := make(chan struct{})
	go func() {
		h.opening.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(abandonedOpenWait):
	}
}
