package replication

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/labels"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/admin"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/faults"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/growth"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/load"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/users"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/rewrite"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/clients"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/delegations"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/events"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/locks"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/openfiles"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/queued"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/admission"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/heal"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/replicas"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/check"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/mirror"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/recount"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/history"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/multipart"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/split"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// subsystems are the parts of a node. Each uses only parts that are listed before it.
type subsystems struct {
	background  *background.Runner
	jobs        *jobs.Runner
	cluster     *member.Member
	coord       *txn.Coordinator
	host        *replicas.Host
	healer      *heal.Healer
	disks       *disks.Monitor
	load        *load.Service
	usage       *quota.Reporter
	events      *events.Service
	users       *users.Service
	openFiles   *openfiles.Service
	locks       *locks.Manager
	faults      *faults.Detector
	peers       *peers.Tracker
	admission   *admission.Control
	upgrade     *upgrade.Service
	recount     *recount.Service
	admin       *admin.Service
	orphans     *orphans.Auditor
	repair      *chunks.Manager
	checker     *check.Service
	gc          *reclaim.Collector
	content     *content.Store
	paths       *paths.Resolver
	listing     *listing.Service
	labels      *labels.Service
	growth      *growth.Service
	quota       *quota.Enforcer
	encryption  *encryption.Policy
	notices     *webhooks.Notifier
	dentries    *dentries.Editor
	versions    *versions.Store
	pipeline    *pipeline.Pipeline
	rename      *rename.Service
	objects     *objects.Service
	multipart   *multipart.Service
	history     *history.Service
	buckets     *buckets.Service
	files       *files.Service
	snapshots   *snapshots.Service
	mirrors     *mirror.Service
	delegations *delegations.Service
	queued      *queued.Service
	splitter    *split.Service
	clients     *clients.Service
	outbox      *webhooks.Dispatcher
	rewriter    *rewrite.Rewriter
	vacuum      *reclaim.Vacuum
	cursors     *cursors.Store
}

// wire builds the subsystems on the open stores. It starts nothing.
func (n *Node) wire() error {
	if err := n.wireCoordinator(); err != nil {
		return err
	}
	if err := n.wireChunks(); err != nil {
		return err
	}
	n.wireServices()
	n.wireTree()
	n.host = replicas.New(replicas.Deps{
		Dir: n.dir, Cluster: n.cluster, Coord: n.coord, Log: n.log, Meta: n.meta, WAL: n.wal,
		FS:         n.cfg.FS,
		NewMachine: n.newMachine, OnLeader: n.onLeader, OnRestore: n.onRestore, Opened: n.cfg.hooks.Opened,
		OnMembers: func() { n.steward.Wake() },
		Leases:    n.usesLeases, BeforeTransfer: n.delegations.RecallPartition, Faulty: n.Faulty,
		ReplaceStore: func() error { return n.healer.ReplaceStore() },
	})
	n.wireHealer()
	return nil
}

func (n *Node) wireCoordinator() error {
	n.cluster = &member.Member{
		NodeID: n.cfg.NodeID, Incarnation: types.RandomID(), Standalone: n.cfg.Peer == "",
		Env: n.cfg.Env, Changed: wait.NewSignal(),
	}
	n.cluster.Clock = clock.Open(clock.Options{System: n.cfg.Env.WallClock, Uptime: n.cluster.Uptime,
		FS: n.cfg.FS, Dir: n.cfg.MetadataPath, Log: n.log})
	n.cluster.Awake = member.NewAwakeClock(n.cluster.Uptime, n.cfg.LeasePeriod)
	if err := n.openPins(); err != nil {
		return err
	}
	n.coord = txn.New(txn.Deps{
		Background: n.background, Cluster: n.cluster, Log: n.log,
		Pins:          n.pins,
		ControlFailed: func(err error) error { return n.host.ControlFailed(err) },
	})
	n.cursors = &cursors.Store{Background: n.background, Coord: n.coord, Interval: cursors.DefaultInterval}
	return nil
}

// wireChunks builds what looks after this node's chunks.
func (n *Node) wireChunks() (err error) {
	n.orphans = &orphans.Auditor{
		Cluster: n.cluster, Coord: n.coord, Cursors: n.cursors, Log: n.log,
		Store: n.chunks,
		Wake:  wait.NewSignal(),
		DeleteLocal: func(ctx context.Context, ids []object.ChunkID) error {
			return n.copies.DeleteHere(ctx, ids)
		},
	}
	n.repair, err = chunks.Open(chunks.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Orphans: n.orphans,
		Log: n.log, Store: n.chunks, BufferMemory: n.cfg.BufferMemory, FS: n.cfg.FS,
		Join: n.cfg.Join, MetadataPath: n.cfg.MetadataPath, RepairRate: n.cfg.RepairRate,
		StoreID: n.dir.Identity.Store, Net: n.cfg.hooks.Net, MovePage: n.cfg.hooks.MovePage, CompareRest: n.cfg.hooks.CompareRest,
		Adaptive: n.cfg.adaptiveRepair, Survey: func() (float64, int64) { return n.peers.Survey() },
		NearlyFull: func() bool { return n.disks.NearlyFull.Load() }, DiskID: n.diskID,
	})
	if err != nil {
		return err
	}
	n.copies = n.repair.Copies
	n.checker = &check.Service{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Orphans: n.orphans, Copies: n.copies,
		Store:     n.chunks,
		Placement: n.repair.Placement,
		Jobs:      n.jobs, Log: n.log, FS: n.cfg.FS, MetadataPath: n.cfg.MetadataPath, Ready: n.ready.Load,
	}
	n.checker.Load()
	return nil
}

// wireServices builds what needs no names.
func (n *Node) wireServices() {
	n.disks = &disks.Monitor{
		Log: n.log, Store: n.chunks, FS: n.cfg.FS,
		MetadataPath: n.cfg.MetadataPath, MetadataReserve: n.cfg.MetadataReserve,
		MetadataSize: n.dir.MetadataSize, Remeasure: wait.NewSignal(),
	}
	n.load = &load.Service{Cluster: n.cluster, Started: n.started}
	n.events = events.New(events.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord,
	})
	n.users = users.New(users.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord,
	})
	n.openFiles = openfiles.New(openfiles.Deps{Background: n.background, Cluster: n.cluster, Coord: n.coord, LeasePeriod: n.cfg.LeasePeriod})
	n.locks = locks.New(locks.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Log: n.log,
		LeasePeriod: n.cfg.LeasePeriod,
	})
	n.faults = &faults.Detector{Background: n.background, Cluster: n.cluster, Coord: n.coord, Log: n.log, WAL: n.wal}
	n.peers = &peers.Tracker{
		Background: n.background, Cluster: n.cluster, Disks: n.disks, Keys: n.keys, Log: n.log,
		Describe: n.describe, Busy: n.load.Busy, Faulty: n.faults.IsFaulty,
		HasOutdatedMounts: func() bool { return n.delegations.HasOutdatedHolders() },
	}
	n.admission = &admission.Control{
		Cluster: n.cluster, Coord: n.coord, Disks: n.disks, Peers: n.peers,
		MetadataPath: n.cfg.MetadataPath, MetadataReserve: n.cfg.MetadataReserve,
		MayUseReserve: func(ctx context.Context, generation uint64) bool { return n.mirrors.MayUseReserve(ctx, generation) },
	}
	n.upgrade = &upgrade.Service{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Peers: n.peers, Dir: n.dir,
		Log: n.log, Hold: n.cfg.HoldUpgrade,
	}
	n.recount = &recount.Service{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Log: n.log,
		Responds: n.peers.Responds, OnEnd: func() { n.resumeReclaiming(false) }, Rows: n.cfg.hooks.RecountRows,
	}
	n.admin = &admin.Service{
		Background: n.background, Jobs: n.jobs, Cluster: n.cluster, Coord: n.coord, Disks: n.disks,
		Peers: n.peers, Admission: n.admission, Upgrade: n.upgrade, Recount: n.recount, Log: n.log,
		Faults:       n.Faults,
		UnusedWidths: func(ctx context.Context) ([]int, error) { return n.growth.UnusedWidths(ctx) },
		IdleSchemes:  func(ctx context.Context, s *control.State) []object.Scheme { return n.growth.IdleSchemes(ctx, s) },
		CheckScheme:  func(ctx context.Context, s object.Scheme) error { return n.buckets.CheckScheme(ctx, s) },
		KeepLead:     func(id object.PartitionID, d time.Duration) { n.steward.KeepLead(id, d) },
	}
	n.gc = &reclaim.Collector{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Disks: n.disks,
		Peers: n.peers, Copies: n.copies, Log: n.log, Meta: n.meta, WAL: n.wal, FS: n.cfg.FS,
		LeasePeriod: n.cfg.LeasePeriod, MemTable: n.cfg.Env.MemTable,
		MetadataPath: n.cfg.MetadataPath, ReclaimInterval: n.cfg.reclaimEvery,
	}
	n.content = content.New(content.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Orphans: n.orphans,
		Copies: n.copies, Keys: n.keys, Log: n.log, ChunkSize: n.cfg.ChunkSize,
		EnsurePlacement: func(ctx context.Context, s object.Scheme) error { return n.buckets.EnsurePlacement(ctx, s) },
	}, n.cfg.BufferMemory)
	n.coord.Restager, n.coord.CheckRemoval = n.content, n.recount.CheckRemoval
}

// wireTree builds the operations on the namespace, and the workers that walk it.
func (n *Node) wireTree() {
	n.paths = paths.New(paths.Deps{Cluster: n.cluster, Coord: n.coord, Content: n.content})
	n.usage = quota.NewReporter(quota.ReporterDeps{Background: n.background, Cluster: n.cluster, Coord: n.coord, Paths: n.paths})
	n.load.Catalog, n.checker.DescribeFile = n.usage, n.paths.DescribeFile
	n.listing = &listing.Service{Coord: n.coord, Paths: n.paths}
	n.labels = labels.New(labels.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord,
		ResolveRename: func(ctx context.Context, rec *namespace.DirRename) error { return n.rename.Resolve(ctx, rec) },
	})
	n.growth = &growth.Service{Cluster: n.cluster, Coord: n.coord, Cursors: n.cursors, Labels: n.labels, Orphans: n.orphans}
	n.quota = quota.New(quota.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Disks: n.disks,
		Content: n.content, Paths: n.paths, OpenFiles: n.openFiles,
	})
	n.encryption = &encryption.Policy{
		Cluster: n.cluster, Coord: n.coord, Peers: n.peers, Content: n.content, Paths: n.paths,
		Keys: n.keys,
	}
	n.notices = &webhooks.Notifier{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Paths: n.paths,
	}
	n.dentries = &dentries.Editor{
		Coord: n.coord, Paths: n.paths, Quota: n.quota,
	}
	n.versions = &versions.Store{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Content: n.content,
		Paths: n.paths, Quota: n.quota, Dentries: n.dentries,
	}
	n.pipeline = &pipeline.Pipeline{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Content: n.content, Paths: n.paths,
		Quota: n.quota, Encryption: n.encryption, Notices: n.notices, Dentries: n.dentries, Versions: n.versions,
		VersionDirs: pipeline.NewVersionDirCache(),
	}
	n.coord.DetachVersion = n.pipeline.DetachVersion
	n.rename = rename.New(rename.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Paths: n.paths,
		Dentries: n.dentries, Pipeline: n.pipeline, Log: n.log,
	})
	n.recount.Labels, n.recount.Renames = n.labels, n.rename
	n.objects = &objects.Service{
		Cluster: n.cluster, Coord: n.coord, Content: n.content, Paths: n.paths, Pipeline: n.pipeline,
		Encryption: n.encryption, Versions: n.versions, MaxObjectSize: n.cfg.MaxObjectSize,
	}
	n.multipart = &multipart.Service{
		Background: n.background, Coord: n.coord, Content: n.content, Paths: n.paths,
		Quota: n.quota, Encryption: n.encryption, Objects: n.objects,
		Log: n.log, MaxObjectSize: n.cfg.MaxObjectSize,
	}
	n.history = &history.Service{
		Current: n, Shown: n.shownVersions,
		Cluster: n.cluster, Coord: n.coord, Paths: n.paths, Listing: n.listing,
		Versions: n.versions, Pipeline: n.pipeline, Objects: n.objects,
	}
	n.buckets = &buckets.Service{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Peers: n.peers,
		Content: n.content, Paths: n.paths, Listing: n.listing, Encryption: n.encryption,
		Dentries: n.dentries, Labels: n.labels, Keys: n.keys, PrepareRenames: n.rename.Prepare, Rmdir: n.pipeline.Rmdir,
		Quota: n.quota, AbortUploads: n.multipart.AbortAllOf,
		RecallBriefly: func(ctx context.Context, root object.InodeID) error { return n.snapshots.RecallBriefly(ctx, root) },
	}
	n.files = &files.Service{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, OpenFiles: n.openFiles,
		Content: n.content, Paths: n.paths, Quota: n.quota, Encryption: n.encryption,
		Notices: n.notices, Dentries: n.dentries, Versions: n.versions, Buckets: n.buckets,
		Pipeline: n.pipeline, ChunkSize: n.cfg.ChunkSize,
	}
	n.snapshots = snapshots.New(snapshots.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Content: n.content, Paths: n.paths,
		Objects: n.objects, Buckets: n.buckets, Quota: n.quota, Encryption: n.encryption,
		Peers: n.peers, Cursors: n.cursors, Interval: reclaim.JanitorInterval,
	})
	n.mirrors = mirror.New(mirror.Deps{
		Background: n.background, Jobs: n.jobs, Cluster: n.cluster, Coord: n.coord, Peers: n.peers, Content: n.content, Paths: n.paths,
		Quota: n.quota, Encryption: n.encryption, Dentries: n.dentries, Rename: n.rename, Buckets: n.buckets, Files: n.files,
		Versions: n.versions, Snapshots: n.snapshots, Users: n.users, Log: n.log,
	})
	n.delegations = delegations.New(delegations.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Paths: n.paths, Files: n.files,
		Pipeline: n.pipeline, Labels: n.labels, Rename: n.rename, FS: n.cfg.FS, MetadataPath: n.cfg.MetadataPath,
	})
	n.queued = &queued.Service{
		Cluster: n.cluster, Coord: n.coord, Content: n.content, Paths: n.paths, Files: n.files, Pipeline: n.pipeline, Rename: n.rename,
		Announce: n.delegations.AnnounceCall,
	}
	n.splitter = split.New(split.Deps{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Cursors: n.cursors,
		IsDelegated: n.delegations.IsDelegated, Large: n.cfg.Env.LargeDirectory,
		AnyNodeFull: func() bool { return n.disks.AtReserve.Load() || n.peers.AnyPeerFull() },
	})
	n.clients = &clients.Service{
		OpenFiles: n.openFiles, Cluster: n.cluster, Coord: n.coord, Delegations: n.delegations, Locks: n.locks,
	}
	n.outbox = webhooks.New(webhooks.Deps{
		Background: n.background, Jobs: n.jobs, Cluster: n.cluster, Coord: n.coord, Paths: n.paths,
		Notices: n.notices, Versions: n.versions, Log: n.log,
	})
	n.vacuum = &reclaim.Vacuum{Cluster: n.cluster, Coord: n.coord, Paths: n.paths, Cursors: n.cursors}
	n.rewriter = &rewrite.Rewriter{
		Cluster: n.cluster, Coord: n.coord, Cursors: n.cursors, Peers: n.peers,
		Content: n.content, Listing: n.listing, Log: n.log, ReclaimInterval: n.cfg.reclaimEvery,
	}
}

// handleCalls makes the subsystems answer other nodes.
func (n *Node) handleCalls() {
	n.events.HandleCalls()
	n.locks.HandleCalls()
	n.peers.HandleCalls()
	n.admin.HandleCalls()
	n.orphans.HandleCalls()
	n.repair.HandleCalls()
	n.paths.HandleCalls()
	n.quota.HandleCalls()
	n.openFiles.HandleCalls()
	n.delegations.HandleCalls()
	n.clients.HandleCalls()
	n.load.HandleCalls()
	n.growth.HandleCalls()
	n.upgrade.HandleCalls()
	n.checker.HandleCalls()
	n.checker.HandleWork()
	n.recount.HandleCalls()
	n.faults.HandleCalls()
}

// openPins creates the table of what readers and open files need. A standalone node calls no peer.
func (n *Node) openPins() (err error) {
	o := pins.Options{Node: n.cfg.NodeID, Period: n.cfg.LeasePeriod, Partitions: 1,
		Clock: n.cfg.Env.BootClock, Awake: n.cluster.Awake.Now, Logger: n.log,
		KeepsLapsed: func() bool { return absence.IsAllowed(n.cluster) }}
	if !n.cluster.Standalone {
		o.Call = n.callPins
		o.Leader = func(id object.PartitionID) (string, bool) { return n.coord.Access.Leader(id) }
		o.Leads = func(ctx context.Context, id object.PartitionID) (uint64, error) {
			return n.coord.ConfirmLeadership(ctx, id)
		}
		o.Find = func(ctx context.Context, id object.PartitionID) error { return n.coord.Access.FindLeader(ctx, id) }
	}
	n.pins, err = pins.New(o)
	return err
}

// callPins calls a node, which may be this one.
func (n *Node) callPins(ctx context.Context, node string, method uint16, request []byte) ([]byte, error) {
	switch {
	case node != n.cfg.NodeID:
		return n.cluster.Net.Call(ctx, node, method, request)
	case method == pins.MethodLease:
		return n.pins.HandleLease(ctx, transport.Peer{Node: node}, request)
	}
	return n.pins.HandlePins(ctx, transport.Peer{Node: node}, request)
}
