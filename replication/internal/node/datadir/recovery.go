package datadir

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	// RecoveryName is the file that holds the plan of a recovery in progress. While it exists, the
	// node does not start.
	RecoveryName = "RECOVERY.json"
	opRecovery   = vfs.Op("recovery.write")
)

// stoppedNode is a node's metadata, opened exclusively and without starting its Raft groups.
type stoppedNode struct {
	dir     *Dir
	log     *slog.Logger
	store   *Identity
	id      *steward.Identity
	records map[object.PartitionID]steward.Kept
	meta    *meta.Stores
	wal     *wal.Log
}

// openStopped is openMember, and opens the WAL too.
func openStopped(d *Dir) (*stoppedNode, error) {
	s, err := openMember(d)
	if err != nil {
		return nil, err
	}
	if s.wal, err = d.openWAL(); err != nil {
		if object.IsKind(err, object.KindCorrupt) && !hasOthers(s.id) {
			err = object.Errorf(object.KindCorrupt, "%w. For a node without peers, use `bucketdb cluster salvage`", err)
		}
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openMember opens the metadata of a cluster member. It fails with KindBusy if the node is running.
func openMember(d *Dir) (_ *stoppedNode, err error) {
	s := &stoppedNode{dir: d, log: d.Log}
	if err := d.CheckFormats(); err != nil {
		return nil, err
	}
	if s.store, err = ReadIdentity(d.FS, d.MetadataPath); err != nil {
		return nil, err
	}
	if s.id, err = steward.LoadIdentity(d.FS, d.MetadataPath); err != nil {
		return nil, err
	}
	if s.store == nil || s.id == nil || s.id.Founding {
		return nil, object.Errorf(object.KindInvalid,
			"%s is not the metadata path of a node that belongs to a cluster: give the one that the node was started with",
			d.MetadataPath)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	// No reserve protects a stopped node, so it needs the space of a flush.
	if s.meta, err = d.openMetadata(2 * cmp.Or(d.MemTable, meta.DefaultMemTableBytes)); err != nil {
		return nil, err
	}
	if err := s.meta.Damage(); err != nil { // a replay could fail half way
		return nil, err
	}
	s.records, err = steward.ReadRecords(d.FS, d.MetadataPath)
	return s, err
}

// close closes the metadata before the WAL, as a node's shutdown does, which flushes it to tables.
func (s *stoppedNode) close() error {
	var errs []error
	if s.meta != nil {
		errs = append(errs, s.meta.Close())
	}
	if s.wal != nil {
		errs = append(errs, s.wal.Close())
	}
	return errors.Join(errs...)
}

// group returns the configuration of a stopped replica whose state is in store.
func (s *stoppedNode) group(p object.PartitionID, replica string, store *meta.Partition, keys, bytes int) group.Config {
	return group.Config{
		ID: p, Node: replica, Log: s.wal.Group(p), FS: s.dir.FS, Dir: filepath.Join(s.dir.MetadataPath,
			replicasName), Logger: s.log,
		Machine: access.NewMachine(namespace.Options{Partition: p, Store: store, MaxKeys: keys, MaxBytes: bytes, Logger: s.log}),
	}
}

func (s *stoppedNode) replica(p object.PartitionID, replica string) group.Config {
	keys, bytes := s.meta.MaxTxn()
	return s.group(p, replica, s.meta.Partition(p), keys, bytes)
}

// partitions lists the partitions of a node without peers, including new ones that it has founded.
func (s *stoppedNode) partitions() (list []object.PartitionID) {
	for p := range object.PartitionID(object.MaxPartitions) {
		if int(p) <= s.store.Partitions || s.records[p].Live {
			list = append(list, p)
		}
	}
	return list
}

func (s *stoppedNode) name(p object.PartitionID) string {
	return control.ReplicaID{Node: s.id.Node, Generation: s.records[p].Generation}.String()
}

// Inspect reports what a stopped node has of its cluster, for a recovery. It changes nothing that
// the node's next start would not. It fails with KindBusy if the node is running, and with
// KindInvalid if the directory is not a cluster member's.
func Inspect(ctx context.Context, d *Dir) (r *recovery.Report, err error) {
	s, err := openStopped(d)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	return s.inspect(ctx)
}

func (s *stoppedNode) inspect(ctx context.Context) (*recovery.Report, error) {
	r := &recovery.Report{Cluster: hex.EncodeToString(s.id.Cluster[:]), Node: s.id.Node,
		Store: hex.EncodeToString(s.id.Store[:]), Taken: time.Now().UTC()}
	for _, p := range slices.Sorted(maps.Keys(s.records)) {
		rec := s.records[p]
		x := recovery.Replica{Partition: p, ID: s.name(p)}
		var err error
		if !rec.Live {
			x.Unusable = "its recorded state is " + rec.Life
		} else if x.Remains, err = group.Examine(s.replica(p, x.ID)); err != nil {
			x.Unusable = err.Error()
		}
		r.Replicas = append(r.Replicas, x)
		if p == object.Control && x.Unusable == "" {
			err := s.previewControl(ctx, x.ID, func(v *namespace.View, _ *meta.Partition) error {
				st, err := v.Control()
				if err == nil {
					r.State = recovery.StateOf(st)
				}
				return err
			})
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				return nil, err
			}
		}
	}
	return r, nil
}

// previewControl calls read with the control state after the whole log is applied. It works on a
// copy in memory, because the plan may choose another replica's log.
func (s *stoppedNode) previewControl(
	ctx context.Context, replica string, read func(*namespace.View, *meta.Partition) error,
) (err error) {
	db, err := meta.Open(meta.Options{InMemory: true, Logger: s.log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	keys, bytes := db.MaxTxn()
	cfg := s.group(object.Control, replica, db.Partition(object.Control), keys, bytes)
	machine, stored := cfg.Machine.(*access.Machine), s.replica(object.Control, replica).Machine.(*access.Machine)
	if stored.Applied() > 0 {
		img, err := stored.Image()
		if err != nil {
			return err
		}
		if err := errors.Join(machine.Restore(ctx, img.Data), img.Data.Close()); err != nil {
			return err
		}
	}
	if err := group.Replay(ctx, cfg); err != nil {
		return err
	}
	v, err := machine.Local()
	if err != nil {
		return err
	}
	defer v.Close()
	return read(v, db.Partition(object.Control))
}

// Recover carries out a plan on a stopped, surviving node. After an error or a crash, call it again
// with the same plan until it succeeds; the node does not start meanwhile.
//
// KindConflict means that the node has run since its report, or is in another recovery. KindInvalid
// means that the plan is for other nodes or another cluster.
func Recover(ctx context.Context, d *Dir, plan *recovery.Plan) (err error) {
	s, err := openStopped(d)
	if err != nil {
		return err
	}
	defer func() {
		if s != nil {
			err = errors.Join(err, s.close())
		}
	}()
	to, err := plan.Cluster()
	if err != nil {
		return err
	}
	begun, err := ReadPrefix(s.dir.FS, OpRead, s.recoveryPath(), maxPlan)
	if err != nil {
		return err
	}
	if begun == nil && s.id.Cluster == to {
		return nil // already recovered
	}
	if err := s.begin(ctx, plan, begun); err != nil {
		return err
	}
	if err := s.replay(ctx, plan); err != nil {
		return err
	}
	// Closing the metadata makes the applied entries durable.
	err, s = s.close(), nil
	if err != nil {
		return err
	}
	if s, err = openStopped(d); err != nil {
		return err
	}
	if err := s.renew(ctx, plan); err != nil {
		return err
	}
	return s.finish(plan, to)
}

// Recovering returns the plan of an unfinished recovery on a stopped node, or nil.
func Recovering(d *Dir) (*recovery.Plan, error) {
	b, err := ReadPrefix(d.FS, OpRead, filepath.Join(d.MetadataPath, RecoveryName), maxPlan)
	if err != nil || b == nil {
		return nil, err
	}
	return recovery.DecodePlan(b)
}

// maxPlan bounds the size of a stored plan, in bytes.
const maxPlan = 64 << 20

func (s *stoppedNode) recoveryPath() string { return filepath.Join(s.dir.MetadataPath, RecoveryName) }

// begin verifies that the plan matches the store's current state, and saves it. That is the point
// of no return.
func (s *stoppedNode) begin(ctx context.Context, plan *recovery.Plan, begun []byte) error {
	mine := plan.Of(s.id.Node)
	if mine == nil {
		return object.Errorf(object.KindInvalid, "the plan does not include node %s: it was made without its report", s.id.Node)
	}
	for p := len(plan.Partitions); begun == nil && p <= s.store.Partitions; p++ {
		if s.records[object.PartitionID(p)].Live {
			return object.Errorf(object.KindConflict, "node %s has partition %d, which may have data, but the plan's map is older "+
				"and would destroy it: take the reports again with a node that has the newer map, or give the partition up "+
				"by counting node %s as lost", s.id.Node, p, s.id.Node)
		}
	}
	b, err := plan.Encode()
	if err != nil {
		return err
	}
	if begun != nil {
		if old, err := recovery.DecodePlan(begun); err != nil || old.To != plan.To {
			return object.Errorf(object.KindConflict, "%s has begun another recovery (%s): finish that one first",
				s.dir.MetadataPath, RecoveryName)
		}
		return nil
	}
	now, err := s.inspect(ctx)
	if err != nil {
		return err
	}
	if now.Cluster != plan.From || now.Digest() != mine.Report {
		return object.Errorf(object.KindConflict, "node %s does not match the report that the plan was made from: "+
			"it has run since, or belongs to another cluster; take the reports again, with all nodes stopped", s.id.Node)
	}
	if err := s.dryRun(ctx, plan); err != nil {
		return err
	}
	return vfs.WriteBytes(s.dir.FS, opRecovery, s.recoveryPath(), 0o600, b)
}

// dryRun verifies that the control state accepts the plan, if the plan continues this node's
// control log.
func (s *stoppedNode) dryRun(ctx context.Context, plan *recovery.Plan) error {
	c, err := plan.Command()
	if err != nil || plan.Partitions[object.Control].Node != s.id.Node {
		return err
	}
	return s.previewControl(ctx, s.name(object.Control), func(_ *namespace.View, p *meta.Partition) error {
		txn := p.Begin()
		defer txn.Discard()
		r, err := control.Apply(txn, c)
		if err != nil {
			return err
		}
		return r.Err()
	})
}

// replay applies the local logs that the plan continues.
func (s *stoppedNode) replay(ctx context.Context, plan *recovery.Plan) error {
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		if p.Node != s.id.Node || p.Founded {
			continue
		}
		if at, _, _ := s.wal.Group(p.Partition).Snapshot(); at >= p.Index {
			continue // already renewed
		}
		if err := group.Replay(ctx, s.replica(p.Partition, p.Replica)); err != nil {
			return err
		}
	}
	return nil
}

// renew restarts the groups that the plan continues or founds on this node, and records the new
// replicas.
func (s *stoppedNode) renew(ctx context.Context, plan *recovery.Plan) error {
	made := map[object.PartitionID]uint64{}
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		if p.Node != s.id.Node {
			if err := s.yield(p); err != nil {
				return err
			}
			continue
		}
		r := group.Renewal{Index: p.Index, Term: p.Term, Members: p.Members, Time: plan.Made}
		if p.Partition == object.Control {
			c, err := plan.Command()
			if err != nil {
				return err
			}
			data, err := c.Encode()
			if err != nil {
				return err
			}
			if r.Command, err = (&namespace.Command{Now: plan.Made.UnixNano(), Control: data}).Encode(); err != nil {
				return err
			}
		}
		var err error
		if cfg := s.replica(p.Partition, p.Replica); p.Founded {
			err = group.Found(ctx, cfg, r, s.meta.Partition(p.Partition).DropAll)
		} else {
			err = group.Renew(cfg, r)
		}
		if err != nil {
			return err
		}
		if id, err := control.ParseReplicaID(p.Replica); err == nil && p.Founded {
			made[p.Partition] = id.Generation
		}
	}
	// The surviving map lacks partitions that were still forming. Their IDs will be given again.
	for p := range s.records {
		if int(p) >= len(plan.Partitions) {
			if err := group.Destroy(ctx, s.dir.FS, s.dir.ReplicaPath(), s.wal.Group(p), p, s.meta.Partition(p).DropAll); err != nil {
				return err
			}
		}
	}
	if err := steward.ForgetFrom(s.dir.FS, s.dir.MetadataPath, object.PartitionID(len(plan.Partitions))); err != nil {
		return err
	}
	return steward.KeepLive(s.dir.FS, s.dir.MetadataPath, made)
}

// yield makes the local replica of a partition wait for the replica whose log continues.
func (s *stoppedNode) yield(p *recovery.Partition) error {
	if !s.records[p.Partition].Live {
		return nil
	}
	err := group.Yield(s.replica(p.Partition, s.name(p.Partition)), group.Member{ID: p.Replica, Address: string(p.Node)})
	if object.IsKind(err, object.KindCorrupt) {
		return nil // reported as unusable: it never votes again
	}
	return err
}

// finish moves the store to the plan's new cluster, and lets the node start again.
func (s *stoppedNode) finish(plan *recovery.Plan, to control.ClusterID) error {
	if planned := len(plan.Partitions) - 1; s.store.Cluster != "" || s.store.Partitions > planned {
		s.store.Cluster, s.store.Partitions = "", min(s.store.Partitions, planned) // Cluster is one that it once founded
		if err := WriteIdentity(s.dir.FS, s.dir.MetadataPath, s.store); err != nil {
			return err
		}
	}
	if id := s.id; id.Cluster != to {
		id.Former = append(id.Former, id.Cluster)
		id.Cluster, id.Peers = to, map[control.NodeID]string{}
		for _, n := range plan.Left {
			id.Peers[n.Node] = n.Peer
		}
		if err := id.Save(s.dir.FS, s.dir.MetadataPath); err != nil {
			return err
		}
	}
	err := s.dir.FS.Remove(opRecovery, s.recoveryPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.dir.FS.SyncDir(opRecovery, s.dir.MetadataPath)
}
