// Package mirror keeps a bucket of another cluster equal to snapshots of a bucket of this one, and is
// that other side too. DESIGN.md has the protocol.
package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/pace"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/users"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Jobs       *jobs.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Peers      *peers.Tracker
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Encryption *encryption.Policy
	Dentries   *dentries.Editor
	Rename     *rename.Service
	Buckets    *buckets.Service
	Files      *files.Service
	Versions   *versions.Store
	Snapshots  *snapshots.Service
	Users      *users.Service
	Log        *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	codec   *codec
	changed wait.Signal
	failing atomic.Int64 // mirrors, when Run last looked

	// The sources in the mirror of all buckets share these. They bound the snapshots that a node takes at
	// once, its requests and so their memory, and its rate.
	cutting, sending *semaphore.Weighted
	sitePacer        *pace.Pacer
}

// New returns a service. Its owner runs Run.
func New(d Deps) *Service {
	return &Service{Deps: d, codec: newCodec(), changed: wait.NewSignal(),
		cutting: semaphore.NewWeighted(4), sending: semaphore.NewWeighted(2 * inFlight), sitePacer: pace.New(minRate, 0)}
}

// share takes a turn at a limit, if a record is a part of the mirror of all buckets.
func share(ctx context.Context, ofSite bool, limit *semaphore.Weighted) (release func(), _ error) {
	if !ofSite {
		return func() {}, nil
	}
	return func() { limit.Release(1) }, limit.Acquire(ctx, 1)
}

// Wake makes the Task look at the records again. It never blocks.
func (svc *Service) Wake() { svc.changed.Notify() }

// record is a bucket's state in a mirror. It is zero, but for the bucket, if there is none.
type record = namespace.Mirror

func (svc *Service) now() int64 { return svc.Cluster.Clock.Read().Best.UnixNano() }

func (svc *Service) since(at int64) time.Duration { return max(0, time.Duration(svc.now()-at)) }

// open returns the record of a bucket.
func (svc *Service) open(ctx context.Context, bucket string) (*record, error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return nil, err
	}
	m := &record{Bucket: root, Name: bucket}
	return m, svc.reload(ctx, m)
}

// records returns the records of all buckets.
func (svc *Service) records(ctx context.Context) (list []record, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		list, err = v.Mirrors()
		return err
	})
	return list, err
}

// readAll is records with the site's record.
func (svc *Service) readAll(ctx context.Context) (site namespace.Site, list []record, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		site, list, err = readAll(v)
		return err
	})
	return site, list, err
}

func readAll(v *namespace.View) (site namespace.Site, list []record, err error) {
	if site, err = v.Site(); err == nil {
		list, err = v.Mirrors()
	}
	return site, list, err
}

// readLocally reads this node's replica of the control group, which may be behind.
func (svc *Service) readLocally(ctx context.Context, read func(*namespace.View) error) {
	if r := svc.Coord.Partitions()[object.Control].Local(); r != nil {
		svc.Background.LogFailure("reading the mirrors", txn.InLocalView(ctx, r, read))
	}
}

func (svc *Service) reload(ctx context.Context, m *record) error {
	return svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		now, err := v.Mirror(m.Bucket)
		if err == nil {
			now.Bucket, now.Name = m.Bucket, cmp.Or(now.Name, m.Name) // a target can be renamed
			*m = now
		}
		return err
	})
}

// update applies change to the current record, stores the result, and leaves it in m. change must refuse
// a record that it does not expect.
func (svc *Service) update(ctx context.Context, m *record, change func(*record) error) error {
	return svc.store(ctx, m, namespace.Command{Mirror: &namespace.MirrorOp{}}, change)
}

// updateFenced is update under a new generation, which it then records in every partition.
func (svc *Service) updateFenced(ctx context.Context, m *record, change func(*record) error) error {
	if err := svc.store(ctx, m, namespace.Command{Mirror: &namespace.MirrorOp{NewGeneration: true}}, change); err != nil {
		return err
	}
	_, err := svc.fence(ctx, m)
	return err
}

// store commits the changed record with what else a command has.
func (svc *Service) store(ctx context.Context, m *record, with namespace.Command, change func(*record) error) error {
	return svc.Coord.Retry(ctx, func() error {
		next := *m
		if err := svc.reload(ctx, &next); err != nil {
			return err
		}
		if err := change(&next); err != nil {
			return err
		}
		op := *with.Mirror
		op.Put = &next
		r, err := svc.commit(ctx, txn.Mutation{}, &namespace.Command{Mirror: &op, Epoch: with.Epoch,
			Named: &namespace.Named{Dir: object.RootInode, Name: next.Name + "/", Inode: m.Bucket}})
		if object.IsKind(err, object.KindPrecondition) {
			return txn.Again(err)
		} else if err != nil {
			return err
		}
		next.Revision, next.Name = r.Index, cmp.Or(op.NewName, next.Name)
		if op.NewGeneration {
			next.Generation = r.Index
		}
		*m = next
		return nil
	})
}

func (svc *Service) commit(ctx context.Context, mut txn.Mutation, cmd *namespace.Command) (*namespace.Result, error) {
	return svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, object.Control, cmd)
	})
}

// fence records the generation of a record in every partition, and returns the log indexes of those
// entries, by partition.
func (svc *Service) fence(ctx context.Context, m *record) (indexes []uint64, _ error) {
	f := m.Fence()
	var mu sync.Mutex // guards indexes
	err := svc.Coord.InEvery(ctx, 64, func(ctx context.Context, id object.PartitionID) error {
		if id == object.Control {
			return nil
		}
		r, err := svc.Coord.Apply(ctx, id, &namespace.Command{Mirror: &namespace.MirrorOp{Fence: &f}})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		indexes = append(indexes, make([]uint64, max(0, int(id)+1-len(indexes)))...)
		indexes[id] = r.Index
		return nil
	})
	return indexes, err
}

// announce returns once no node that responds takes a read-only bucket for an ordinary one.
func (svc *Service) announce(ctx context.Context, m *record) error {
	err := svc.Cluster.AwaitState(ctx, func(s *control.State) bool { return s.IsReadOnly(m.Bucket) })
	if err == nil {
		err = svc.Coord.AnnounceSettings(ctx)
	}
	if err == nil {
		err = svc.Peers.AwaitSettings(ctx)
	}
	return err
}

// whileIn returns a change that applies only as long as a record has the state and the generation of m.
func whileIn(m *record, change func(*record)) func(*record) error {
	state, generation, since := m.State, m.Generation, m.Since
	return func(now *record) error {
		if now.State != state || now.Generation != generation || now.Since != since {
			return namespace.Superseded().Err()
		}
		change(now)
		return nil
	}
}

// base returns the snapshot of a record's base, or nil if it has none.
func (svc *Service) base(m *record) *snapshots.Tree {
	if m.Base.Snapshot == "" {
		return nil
	}
	return svc.Snapshots.OpenPoint(m, m.Base)
}
