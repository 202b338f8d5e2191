package replication

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/testhook"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Defaults of a Config.
const (
	DefaultPartitions    = 64
	DefaultChunkSize     = 4 << 20
	DefaultMaxObjectSize = 5 << 30
	DefaultLeasePeriod   = 30 * time.Second
	DefaultBufferMemory  = 96 << 20
	// DefaultMetadataReserve leaves space for Badger's memtables. Their files are sparse and
	// mapped, so a full disk would end the process rather than fail a write.
	DefaultMetadataReserve = 512 << 20
	DefaultRepairRate      = 64 << 20
	// MaxReplicationFactor is the largest replication factor of a cluster.
	MaxReplicationFactor = placement.MaxReplicas
)

const (
	// chunkGroups is the number of chunk groups, the unit in which chunks move between nodes. It is
	// fixed when a cluster is founded.
	chunkGroups = 1024
	// defaultWeight lets other nodes have smaller shares.
	defaultWeight = 100
	// reclaimEvery is the default of Config.reclaimEvery.
	reclaimEvery = 10 * time.Second
)

// Config configures a Node. Zero fields take the defaults.
type Config struct {
	NodeID string // default "node1"
	// API is the host:port at which clients reach this node, if any.
	API string
	// Peer is the host:port at which this node listens for other nodes. Without it, the node stays
	// alone.
	Peer string
	// Advertise is the host or host:port at which other nodes reach this one. The default is Peer,
	// or this machine's only address.
	Advertise string
	// Join lists nodes, as host:port, whose cluster a new store joins. Without any it founds one.
	Join []string
	// MemberFiles are paths outside the node's directories, which it creates once it is in a cluster.
	// While one of them exists, a new store founds no cluster.
	MemberFiles []string
	// StateFile takes their place if none can be written, but only once the cluster has other nodes.
	StateFile string
	// Secret is the cluster's secret; during a rotation one per line, the current one first.
	// SecretFile is a file with the same text, which the node watches. Without either, the node
	// uses the stored secret or creates one.
	Secret, SecretFile string
	// EncryptionKeyFile has the master keys of server-side encryption, in the format of package
	// sse. The node watches it.
	EncryptionKeyFile string
	// Closed means that clients need credentials. A cluster that this node founds then gets a
	// secret even on loopback, because any local program could otherwise come in through Peer.
	Closed bool
	// ReplicationFactor is the initial setting of a cluster that this node founds; default 3.
	ReplicationFactor int
	// Zone is this node's failure domain, and Weight its share of the data; default 100. Both apply
	// when the node founds or joins a cluster. Later, use SetZone and SetWeight.
	Zone          string
	Weight        uint32
	MetadataPath  string   // for Badger, the WAL and the secrets
	StoragePaths  []string // for chunks, one directory per disk
	Partitions    int      // data partitions of a cluster that this node founds
	ChunkSize     int64    // in bytes
	MaxObjectSize int64    // in bytes, of one request body
	Compression   string   // "none", "snappy" or "zstd"
	// LeasePeriod is how long pins and locks last without renewal, and how long a new leader waits
	// before it reclaims garbage.
	LeasePeriod time.Duration
	// BufferMemory bounds the memory of request bodies in flight, in bytes.
	BufferMemory int64
	// MetadataReserve is the free space, in bytes, on the disk of MetadataPath below which only
	// changes that free space are accepted. A negative value means no reserve.
	MetadataReserve int64
	// RepairRate limits, in bytes per second, what this node fetches to repair chunks, and
	// separately what it fetches to take over chunks. A cluster setting overrides it. With 0 the rate
	// follows the load that BeginRequest and RecordRequest report, from DefaultRepairRate upward.
	RepairRate int64
	// NoLeaderLeases makes every read that this node serves as a leader ask a majority first. Set it
	// on all nodes if a machine's clock may stop while the others run, as in a paused VM.
	NoLeaderLeases bool
	// HoldUpgrade keeps an upgrade from finishing by itself while this node runs. FinishUpgrade
	// still finishes it.
	HoldUpgrade bool
	// Waiting, if set, receives a sentence on what Open is waiting for whenever that changes. It
	// must not block, and may be called from several goroutines.
	Waiting func(what string)
	FS      vfs.FS // default vfs.OS()
	Logger  *slog.Logger

	// Only BucketDB's own tests set the next two fields.

	Env   inject.Env
	hooks testhook.Options

	// complete derives the fields below.

	adaptiveRepair bool          // RepairRate was not given
	reclaimEvery   time.Duration // the shortest pause between two searches for dead space
	versions       [2]uint64     // the oldest and the newest node protocol
}

// complete fills in the defaults, and validates the result.
func (c *Config) complete() error {
	def := func(v *int64, d int64) {
		if *v == 0 {
			*v = d
		}
	}
	def(&c.ChunkSize, DefaultChunkSize)
	def(&c.MaxObjectSize, DefaultMaxObjectSize)
	def(&c.BufferMemory, DefaultBufferMemory)
	def(&c.MetadataReserve, DefaultMetadataReserve)
	c.adaptiveRepair = c.adaptiveRepair || c.hooks.AdaptiveRepair || c.RepairRate == 0
	def(&c.RepairRate, DefaultRepairRate)
	newest := cmp.Or(c.Env.Protocol, transport.MaxVersion)
	c.versions = cmp.Or(c.hooks.Versions, [2]uint64{min(transport.MinVersion, newest), newest})
	if c.Env.ChunkGroups == 0 {
		c.Env.ChunkGroups = chunkGroups
	}
	if c.Partitions == 0 {
		c.Partitions = DefaultPartitions
	}
	if c.NodeID == "" {
		c.NodeID = "node1"
	}
	if c.LeasePeriod == 0 {
		c.LeasePeriod = DefaultLeasePeriod
	}
	c.reclaimEvery = cmp.Or(c.hooks.ReclaimEvery, reclaimEvery)
	c.defaultEnvironment()
	if id, err := control.ParseReplicaID(c.NodeID); err != nil || id.Generation != 0 {
		return object.Errorf(object.KindInvalid, "NodeID is %q: give 1 to 64 of A-Z a-z 0-9 . _ -", c.NodeID)
	}
	switch {
	case c.MetadataPath == "":
		return object.Errorf(object.KindInvalid, "MetadataPath is empty: give a directory for the metadata")
	case len(c.StoragePaths) == 0:
		return object.Errorf(object.KindInvalid, "StoragePaths is empty: give at least one directory for the data")
	case c.Partitions < 1 || c.Partitions >= object.MaxPartitions:
		return object.Errorf(object.KindInvalid, "Partitions is %d: give 1 to %d", c.Partitions, object.MaxPartitions-1)
	case c.ChunkSize < 64<<10 || c.ChunkSize > namespace.MaxExtentLength:
		return object.Errorf(object.KindInvalid, "ChunkSize is %d: give 64 KiB to 64 MiB", c.ChunkSize)
	case c.RepairRate < 1<<10:
		return object.Errorf(object.KindInvalid, "RepairRate is %d: give at least 1024 bytes per second, or repairs take too long", c.RepairRate)
	case c.Weight > MaxWeight:
		return object.Errorf(object.KindInvalid, "Weight is %d: give 1 to %d", c.Weight, MaxWeight)
	case c.ReplicationFactor < 0 || c.ReplicationFactor > placement.MaxReplicas:
		return object.Errorf(object.KindInvalid, "ReplicationFactor is %d: give 1 to %d", c.ReplicationFactor, placement.MaxReplicas)
	case c.Peer == "" && len(c.Join) > 0:
		return object.Errorf(object.KindInvalid, "a node that joins a cluster needs a peer address: set one with --http")
	case c.BufferMemory < 2*c.ChunkSize:
		return object.Errorf(object.KindInvalid, "BufferMemory is %d: give at least two chunks (%d)", c.BufferMemory, 2*c.ChunkSize)
	}
	return nil
}

func (c *Config) defaultEnvironment() {
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// dir returns the directories that c names.
func (c Config) dir() *datadir.Dir {
	c.defaultEnvironment()
	return &datadir.Dir{
		FS: c.FS, Log: c.Logger, MetadataPath: c.MetadataPath, StoragePaths: c.StoragePaths,
		NodeID: c.NodeID, Partitions: c.Partitions, Join: c.Join, MemberFiles: c.MemberFiles, StateFile: c.StateFile, Protocol: c.versions[1],
		MemTable: c.Env.MemTable, WALSegment: c.Env.WALSegment,
	}
}
