// Package replication is one storage node. It runs the
// partitions' Raft groups, stores chunks, and offers the namespace as one linearizable whole, by
// key (objects) and by inode ID (files).
//
// The package itself only configures a node, wires its subsystems (wire.go) and forwards calls to
// them (node_*.go). The subsystems are the packages under internal, which DESIGN.md maps.
package replication

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/secrets"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/vitals"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/internal/testhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is one storage node. It is safe for concurrent use.
//
// Most of its methods forward to a method in an internal package, whose comment has
// the full contract and the kinds of errors.
type Node struct {
	cfg     Config
	log     *slog.Logger
	started time.Time

	certificate atomic.Pointer[func() CertificateExpiry] // see ShareCertificateExpiry

	// The stores.
	dir     *datadir.Dir
	secrets *secrets.Keyring
	keys    *sse.File
	meta    *meta.Stores
	wal     *wal.Log
	chunks  *chunk.Store  // the chunks of this node
	diskSet *disks.Set    // the disks that they are on
	copies  *copies.Store // chunks at all their replica nodes
	pins    *pins.Table

	subsystems

	// Membership.
	peerAddress string // where other nodes reach this one
	book        *steward.Book
	steward     *steward.Steward
	adopting    wait.Mutex // held while a map is adopted; guards looping
	looping     int        // the partitions whose tasks were started

	ready, closing atomic.Bool
	outdated       atomic.Bool // see setOutdated
	vitals         vitals.Watcher
	followsPeers   atomic.Bool  // see followPeersState
	leaderless     atomic.Int64 // consecutive checks that found no leader of the control group
}

// Open starts a node on its directories, creating what is missing, and returns when every partition
// responds. It changes nothing and fails with KindBusy if another process uses the directories, with
// KindVersion if a newer BucketDB wrote them, and with KindInvalid if they belong to another store
// or node.
func Open(ctx context.Context, cfg Config) (_ *Node, err error) {
	hooks := testhook.From[*Node, Config](ctx)
	cfg.hooks = hooks.Options
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, log: cfg.Logger, started: time.Now(), dir: cfg.dir()}
	n.background = background.New(n.log)
	n.jobs = &jobs.Runner{Log: n.log, Go: n.background.Go, Boost: func() int64 { return n.repair.Boost() }}
	defer func() {
		if errors.Is(err, meta.ErrDamaged) && n.host != nil && n.cluster.Alone() { // a restart would not help
			err = datadir.LoneDamage(n.meta.Damage())
		}
		if err != nil {
			n.shutdown()
		}
	}()
	if n.keys, err = sse.OpenFile(cfg.EncryptionKeyFile, n.log); err != nil {
		return nil, err
	}
	n.reportWaiting("the node is reading its log and its metadata", nil)
	quarantined, err := n.openStores(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.wire(); err != nil {
		return nil, err
	}
	n.wal.SetGuard(n.guardLog)
	if quarantined {
		n.repair.ScrubSoon()
	}
	n.disks.CheckNearlyFull() // before other nodes ask
	if err := n.openCluster(ctx); err != nil {
		return nil, err
	}
	n.dir.RecordMembership()
	n.startClock()
	controlIndex, err := n.initControl(ctx)
	if err != nil {
		return nil, err
	}
	_ = n.disks.CheckReserve() // the job disks tries again
	if hooks.Starting != nil {
		hooks.Starting(n, cfg, n.parts())
	}
	n.startMembership()
	if err := n.awaitBaseline(ctx); err != nil {
		return nil, err
	}
	n.startLoops()
	if err := n.awaitDirectories(ctx, controlIndex); err != nil {
		return nil, err
	}
	n.background.LogFailure("deleting the unfinished tables of a crash", n.meta.DropUnlisted())
	n.startServing()
	n.warnOfLoneDisks()
	if cfg.Env.Inspect != nil {
		cfg.Env.Inspect(stores{n})
	}
	return n, nil
}

// openStores opens what is on the disks, and reports whether it had to quarantine the WAL.
func (n *Node) openStores(ctx context.Context) (quarantined bool, err error) {
	compression, err := chunk.ParseCompression(n.cfg.Compression)
	if err != nil {
		return false, err
	}
	disks.RepairIdentities(ctx, n.dir)
	if err := n.dir.LoadRejoin(); err != nil {
		return false, err
	}
	n.cfg.Join = n.dir.Join
	// Refuse directories that must not be written to before Badger touches anything.
	if _, err := n.dir.Validate(); err != nil {
		return false, cmp.Or(n.dir.CheckUnused(), err) // a running node is the likelier cause
	}
	if err := disks.CheckInventory(n.dir); err != nil {
		return false, err
	}
	n.secrets = &secrets.Keyring{
		Log: n.log, RequiresAuth: n.cfg.Closed, FS: n.cfg.FS,
		Join: n.cfg.Join, MetadataPath: n.cfg.MetadataPath, NodeID: n.cfg.NodeID,
		Peer: n.cfg.Peer, Secret: n.cfg.Secret, SecretFile: n.cfg.SecretFile,
		Use: n.useSecrets,
	}
	if err := n.secrets.Load(); err != nil {
		return false, err
	}
	if n.meta, err = n.dir.OpenMetadata(); err != nil {
		return false, err
	}
	if err := n.dir.Claim(); err != nil {
		return false, err
	}
	if err := n.secrets.Save(); err != nil {
		return false, err
	}
	n.chunks, err = chunk.New(chunk.Options{
		FS: n.cfg.FS, Compression: compression, Logger: n.log,
		OnCorrupt:     func(id object.ChunkID, err error) { n.repair.OnCorrupt(id, err) },
		OnPackRemoved: func() { n.repair.OnLoss() },
	})
	if err != nil {
		return false, err
	}
	if formats.Baseline.In(n.dir.SealedFor()) {
		n.enableChunkCache()
	}
	if n.diskSet, err = disks.Open(ctx, n.dir, n.chunks); err != nil {
		return false, err
	}
	n.wal, quarantined, err = n.dir.OpenWAL(ctx, &n.meta)
	return quarantined, err
}

func (n *Node) useSecrets(list []transport.Secret) error {
	if err := n.cluster.Net.SetSecrets(list...); err != nil {
		return err
	}
	return n.steward.SetSecrets(list)
}

// JoinToken returns the cluster's secret if this start created it, to be shown once; otherwise "".
func (n *Node) JoinToken() string { return n.secrets.JoinToken }

// Close stops the node cleanly. Requests in progress should have ended.
func (n *Node) Close() error {
	if n.closing.Swap(true) {
		return nil
	}
	return n.shutdown()
}

// shutdown closes as much as Open has opened.
func (n *Node) shutdown() error {
	n.background.Stop()
	var errs []error
	if n.host != nil {
		n.diskSet.StopEvacuations()
		n.upgrade.Close()
		_ = n.cluster.Clock.Save() // an older record only looks like more downtime
		n.outbox.Close()
		n.events.Close()
		errs = append(errs, n.leaveCluster())
		n.host.AwaitOpenings()
	}
	if n.copies != nil {
		n.copies.Close()
		n.repair.SaveWatermarks()
	}
	if n.chunks != nil {
		errs = append(errs, n.chunks.Close())
	}
	// The metadata closes before the WAL: it marks itself clean only when everything is in its
	// tables, and until then the WAL must still have the rest.
	if n.ready.Load() && len(n.cluster.Others()) == 0 && errors.Join(errs...) == nil {
		n.dir.MarkStopped(n.meta)
	}
	if n.meta != nil {
		errs = append(errs, n.meta.Close())
	}
	if n.wal != nil {
		errs = append(errs, n.wal.Close())
	}
	if n.diskSet != nil {
		errs = append(errs, n.diskSet.Close())
	}
	return errors.Join(errs...)
}
