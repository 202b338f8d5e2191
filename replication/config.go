package replication

import (
	"log/slog"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/datadir"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// reclaimEvery is the default of Config.reclaimEvery.
const reclaimEvery = 10 * time.Second

// Defaults of a Config.
const (
	DefaultPartitions    = 64
	DefaultChunkSize     = 4 << 20
	DefaultMaxObjectSize = 5 << 30
	DefaultLeasePeriod   = 30 * time.Second
	DefaultBufferMemory  = 96 << 20
	// DefaultMetadataReserve is room for Badger's memtables, whose files are
	// mapped sparsely: a full disk would end the process, not fail a write.
	DefaultMetadataReserve = 512 << 20
	DefaultRepairRate      = 64 << 20
	// MaxReplicationFactor is the largest of a cluster.
	MaxReplicationFactor = placement.MaxReplicas
)

// Config of a Node. Zero fields take the defaults.
type Config struct {
	NodeID    string   // default "node1"
	API       string   // where clients reach this node, host:port; "" nowhere
	Peer      string   // where this node listens for others, host:port; "": nowhere, it stays alone
	Advertise string   // where others reach this node, a host or host:port; "": at Peer, or at this machine's only address
	Join      []string // a new store joins the cluster of one of these, host:port; none: it is a cluster of its own
	// Secret of the cluster, one a line while they are changed, the current one first;
	// or SecretFile, which is followed. Both "": what the store keeps, or a new one.
	Secret, SecretFile string
	// EncryptionKeyFile has the master keys of server-side encryption, as package sse reads them; it is followed. "": nothing is encrypted.
	EncryptionKeyFile string
	// Closed: clients are asked for credentials, so that a cluster that this node founds on loopback has a secret, too. Without
	// one every program of the machine comes in through Peer.
	Closed bool
	// ReplicationFactor is that of a cluster that this node founds; 0: 3. It is a setting of the cluster afterwards.
	ReplicationFactor int
	// Zone names what fails together with this node, and Weight its share of the data beside others of
	// 100, which 0 stands for. They count when it founds or joins a cluster; then SetZone and SetWeight do.
	Zone          string
	Weight        uint32
	MetadataPath  string   // Badger, the WAL, secrets
	StoragePaths  []string // one directory a disk, for chunks
	Partitions    int      // data partitions; fixed when the store is made
	ChunkSize     int64    // bytes
	MaxObjectSize int64    // bytes of one body
	Compression   string   // "none", "snappy", "zstd"
	// LeasePeriod is how long what a reader or an open file needs is kept
	// without a sign of life, and how long a new leader reclaims nothing.
	LeasePeriod time.Duration
	// BufferMemory bounds the memory of bodies in flight, in bytes.
	BufferMemory int64
	// MetadataReserve is the free space, in bytes, on the disk of MetadataPath
	// below which nothing is taken that grows; deleting goes on. Negative: none.
	MetadataReserve int64
	// RepairRate bounds, in bytes a second, what this node fetches to mend chunks, and as
	// much again to take over those that move to it, unless the cluster's settings do.
	RepairRate int64
	// Waiting is told what Open waits for, in words for people, whenever that changes; it must not
	// block, and may be called from several goroutines. nil: nobody asks.
	Waiting func(what string)
	FS      vfs.FS // default vfs.OS()
	Logger  *slog.Logger

	// walSegment is the length of a log segment; in tests, to have many. memTable is
	// the size of the metadata's memtables: large ones take the race detector long.
	walSegment, memTable int64
	movePage             int // pageChunks; in tests, to have many pages
	// rewriteRate bounds the rewriting of data whose bucket's scheme changed, in bytes a second.
	rewriteRate int64
	// reclaimEvery is the shortest pause between two searches for dead space.
	reclaimEvery time.Duration
	// clock, in tests, is this node's, which may be wrong.
	clock func() time.Time
	// opened, in tests, gets each replica that was opened.
	opened func(*coord.Replica)
	// net is how chunks get to other nodes; nil: there are none.
	net *chunks.Network
	// groups is the number of chunk groups, in tests less than chunkGroups.
	groups int
	// versions of the protocol between nodes, in tests others than this program's.
	versions [2]uint64
}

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
	def(&c.RepairRate, DefaultRepairRate)
	if c.versions == [2]uint64{} {
		c.versions = [2]uint64{transport.MinVersion, transport.MaxVersion}
	}
	if c.groups == 0 {
		c.groups = chunkGroups
	}
	def(&c.rewriteRate, rewriteRate)
	if c.Partitions == 0 {
		c.Partitions = DefaultPartitions
	}
	if c.NodeID == "" {
		c.NodeID = "node1"
	}
	if c.LeasePeriod == 0 {
		c.LeasePeriod = DefaultLeasePeriod
	}
	if c.reclaimEvery == 0 {
		c.reclaimEvery = reclaimEvery
	}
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
	case c.ChunkSize < 64<<10 || c.ChunkSize > 64<<20:
		return object.Errorf(object.KindInvalid, "ChunkSize is %d: give 64 KiB to 64 MiB", c.ChunkSize)
	case c.RepairRate < 1<<10:
		return object.Errorf(object.KindInvalid, "RepairRate is %d: give at least 1024 bytes a second, or damage is mended too late", c.RepairRate)
	case c.Weight > MaxWeight:
		return object.Errorf(object.KindInvalid, "Weight is %d: give 1 to %d", c.Weight, MaxWeight)
	case c.ReplicationFactor < 0 || c.ReplicationFactor > placement.MaxReplicas:
		return object.Errorf(object.KindInvalid, "ReplicationFactor is %d: give 1 to %d", c.ReplicationFactor, placement.MaxReplicas)
	case c.Peer == "" && len(c.Join) > 0:
		return object.Errorf(object.KindInvalid, "a node that joins others must be reached by them: give the address of its port for other nodes (-http)")
	case c.BufferMemory < 2*c.ChunkSize:
		return object.Errorf(object.KindInvalid, "BufferMemory is %d: give at least two chunks (%d)", c.BufferMemory, 2*c.ChunkSize)
	}
	return nil
}

// rewriteRate is Config.rewriteRate, for each node.
const rewriteRate = 32 << 20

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
		NodeID: c.NodeID, Partitions: c.Partitions, Join: c.Join,
		MemTable: c.memTable, WALSegment: c.walSegment,
	}
}
