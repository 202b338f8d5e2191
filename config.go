package bucketdb

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net"
	"path/filepath"
	"regexp"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Defaults of Config.
const (
	DefaultNodeID        = "n1"
	DefaultChunkSize     = 4 << 20
	DefaultStoragePath   = "./chunks"
	DefaultMetadataPath  = "./metadata"
	DefaultMaxObjectSize = 5 << 30
	DefaultCompression   = "snappy"
	DefaultPartitions    = 64
	// DefaultMetadataReserve is free space, in bytes; see Config.MetadataReserve.
	DefaultMetadataReserve = replication.DefaultMetadataReserve
)

// Limits of Config.
const (
	MinChunkSize  = 64 << 10 // one frame
	MaxChunkSize  = 64 << 20
	MaxPartitions = object.MaxPartitions - 1 // partition 0 is the control group
)

// Config describes where and how a BucketDB stores its data. Sizes are in bytes, and a zero field
// takes its default.
type Config struct {
	// ChunkSize is the size of the chunks into which objects are split.
	ChunkSize int64
	// StoragePath is the directory of the chunks.
	StoragePath string
	// ExtraStoragePaths are more directories for chunks, usually one for each disk.
	ExtraStoragePaths []string
	// MetadataPath is the directory of the metadata and the write-ahead log.
	MetadataPath string
	// MetadataReserve is the free space on the disk of MetadataPath below which writes fail with
	// KindNoSpace. Reads and deletions still work. 0 means DefaultMetadataReserve. A negative value
	// disables the reserve, and a full disk then ends the process.
	MetadataReserve int64
	// MaxObjectSize is the largest body of one write. Multipart uploads, and files that take
	// several writes, may be larger.
	MaxObjectSize int64
	// CompressionType is "none", "snappy" or "zstd". Chunks that do not shrink are stored
	// uncompressed.
	CompressionType string
	// Partitions is the number of Raft groups of a new store. It is ignored if the store exists or
	// joins a cluster.
	Partitions int
	// BufferMemory bounds the memory for the content of all reads and writes together, and is
	// raised to two chunks if it is less. 0 means replication.DefaultBufferMemory.
	BufferMemory int64
	// EncryptionKeyFile names the file with the master keys for server-side encryption. It has one
	// line ID:BASE64 for each key, the current key first, and must be the same on every node. The
	// node reloads it when it changes. Without it, the node can neither write nor read encrypted
	// data.
	EncryptionKeyFile string
	// LifecycleExpiry makes this node delete the objects, versions and uploads that have expired by
	// their buckets' lifecycle rules. Set it on every node: each applies the rules of the buckets
	// that it leads. Without it the node logs a warning for each such bucket.
	LifecycleExpiry bool
	// HoldUpgrade keeps an upgrade from finishing by itself while this node runs, so that the program
	// can return to the previous release. Otherwise it finishes once every node has run this version
	// for seven days. BucketDB.FinishUpgrade overrides it, and a new store has nothing to hold.
	HoldUpgrade bool
	// Cluster makes the node part of a cluster. The zero value is a standalone node.
	Cluster ClusterConfig
	// Logger receives the node's log. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// ClusterConfig describes a node's place in a cluster. Without HTTPAddr, the node is standalone and
// opens no port.
type ClusterConfig struct {
	NodeID    string // unique in the cluster; "" means DefaultNodeID
	APIAddr   string // the host:port that the cluster advertises to clients for this node, or ""
	Bootstrap bool   // founds a new cluster; implied if the node joins none
	// HTTPAddr is the host:port on which this node listens for other nodes. Unless it is a loopback
	// address, the cluster has a secret, and traffic between nodes is encrypted. Without a secret, the
	// node talks only to processes of its own user and of root, which it can tell only on Linux.
	HTTPAddr string
	// Advertise is the host or host:port at which other nodes reach this one. The default is
	// HTTPAddr or, if that is a wildcard, this machine's only address.
	Advertise string
	// Join lists the HTTPAddr of members of the cluster that a new store joins. A store that is
	// already a member does not need it.
	Join []string
	// Secret is the cluster's secret, as BucketDB.JoinToken returns it on the first node.
	// SecretFile names a file that has it instead, and that the node reloads when it changes.
	// During a rotation the file has one secret on each line, the current one first. If both are
	// empty, the node uses the secret in its store. A node that founds a cluster on a non-loopback
	// address generates one.
	Secret, SecretFile string
	// SettingsDir names a directory of the program's settings, on another disk than the store. A node
	// with an HTTPAddr records there, and beside SecretFile, that it belongs to a cluster. If it later
	// finds its store empty and has no Join, Open fails instead of founding a second cluster.
	SettingsDir string
	// StateDir takes that record if neither place can, once the cluster has other nodes. Open creates it.
	StateDir string
	// Closed gives a new cluster a secret even on loopback. Set it if the nodes require credentials
	// from clients.
	Closed bool
	// ReplicationFactor is the number of replicas of each partition. It applies only when this node
	// founds a cluster. The default is 3.
	ReplicationFactor int
	// Zone names the node's failure domain, such as a rack or a site. Copies are placed in
	// different zones, and reads prefer the node's own. Weight sets the node's share of the data,
	// relative to the default of 100. Both apply when the node founds or joins a cluster, which
	// stores them.
	Zone   string
	Weight int
	// Waiting, if not nil, is called with a description of what Open is waiting for, such as other
	// nodes or a quorum, whenever that changes. It must not block, and may be called from several
	// goroutines.
	Waiting func(what string)
	// NoLeaderLeases makes a leader confirm its leadership with a quorum before every read. Set it
	// on all nodes if a machine's clock may stop while the others run, as in a paused virtual
	// machine.
	NoLeaderLeases bool
}

// DefaultConfig returns the configuration of a standalone node that stores its data under the
// working directory.
func DefaultConfig() *Config {
	return &Config{
		ChunkSize:       DefaultChunkSize,
		StoragePath:     DefaultStoragePath,
		MetadataPath:    DefaultMetadataPath,
		MaxObjectSize:   DefaultMaxObjectSize,
		MetadataReserve: DefaultMetadataReserve,
		CompressionType: DefaultCompression,
		Partitions:      DefaultPartitions,
	}
}

// withDefaults is a copy in which zero fields have their defaults.
func (c *Config) withDefaults() *Config {
	out := *c
	out.ChunkSize = cmp.Or(c.ChunkSize, DefaultChunkSize)
	out.StoragePath = cmp.Or(c.StoragePath, DefaultStoragePath)
	out.MetadataPath = cmp.Or(c.MetadataPath, DefaultMetadataPath)
	out.MaxObjectSize = cmp.Or(c.MaxObjectSize, DefaultMaxObjectSize)
	out.CompressionType = cmp.Or(c.CompressionType, DefaultCompression)
	out.Partitions = cmp.Or(c.Partitions, DefaultPartitions)
	return &out
}

// Validate returns a KindInvalid error that names the first wrong field and its valid values. Zero
// fields are valid.
func (c *Config) Validate() error {
	c = c.withDefaults()
	switch {
	case c.ChunkSize < MinChunkSize || c.ChunkSize > MaxChunkSize:
		return invalid("ChunkSize", c.ChunkSize, "from %d (64 KiB) to %d (64 MiB)", MinChunkSize, MaxChunkSize)
	case c.MaxObjectSize < 1 || c.MaxObjectSize > object.MaxFileSize:
		return invalid("MaxObjectSize", c.MaxObjectSize, "from 1 to %d", int64(object.MaxFileSize))
	case c.Partitions < 1 || c.Partitions > MaxPartitions:
		return invalid("Partitions", c.Partitions, "from 1 to %d", MaxPartitions)
	case c.CompressionType != "none" && c.CompressionType != "snappy" && c.CompressionType != "zstd":
		return invalid("CompressionType", fmt.Sprintf("%q", c.CompressionType), `"none", "snappy" or "zstd"`)
	}
	if err := c.validatePaths(); err != nil {
		return err
	}
	return c.Cluster.validate()
}

// validatePaths refuses directories that lie in each other: a disk that is
// replaced must not take another one's data, or the names, with it.
func (c *Config) validatePaths() error {
	type field struct{ name, path string }
	fields := []field{{"MetadataPath", c.MetadataPath}, {"StoragePath", c.StoragePath}}
	for i, p := range c.ExtraStoragePaths {
		fields = append(fields, field{fmt.Sprintf("ExtraStoragePaths[%d]", i), p})
	}
	for i, f := range fields {
		if f.path == "" {
			return invalid(f.name, `""`, "a directory, such as %q", DefaultStoragePath)
		}
		abs, err := filepath.Abs(f.path)
		if err != nil {
			return object.Errorf(object.KindInvalid, "%s: %v", f.name, err)
		}
		fields[i].path = abs
		for _, g := range fields[:i] {
			if within(abs, g.path) || within(g.path, abs) {
				return object.Errorf(object.KindInvalid, "%s (%s) and %s (%s) overlap: give each its own directory",
					g.name, g.path, f.name, abs)
			}
		}
	}
	return nil
}

// within reports whether path is dir or lies below it; both are absolute.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

var nodeID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

func (c *ClusterConfig) validate() error {
	addresses := append([]string{c.HTTPAddr}, c.Join...)
	for i, a := range addresses {
		if host, port, err := net.SplitHostPort(a); a != "" && (err != nil || port == "" || i > 0 && host == "") || a == "" && i > 0 {
			return invalid([]string{"Cluster.HTTPAddr", "Cluster.Join"}[min(i, 1)], fmt.Sprintf("%q", a), "host:port, such as 10.0.0.1:8080")
		}
	}
	switch {
	case c.NodeID != "" && !nodeID.MatchString(c.NodeID):
		return invalid("Cluster.NodeID", fmt.Sprintf("%q", c.NodeID), "1 to 64 characters from A-Z a-z 0-9 . _ -")
	case c.Bootstrap && len(c.Join) > 0:
		return object.Errorf(object.KindInvalid, "Cluster.Bootstrap starts a new cluster and Cluster.Join joins one: give one of them")
	case c.HTTPAddr == "" && len(c.Join) > 0:
		return invalid("Cluster.HTTPAddr", `""`, "the address at which other nodes reach this one, because it joins a cluster")
	case c.Weight < 0 || c.Weight > replication.MaxWeight:
		return invalid("Cluster.Weight", c.Weight, "from 1 to %d, or 0 for 100", replication.MaxWeight)
	case len(c.Zone) > replication.MaxZone:
		return invalid("Cluster.Zone", c.Zone, "at most %d bytes long", replication.MaxZone)
	case c.ReplicationFactor < 0 || c.ReplicationFactor > replication.MaxReplicationFactor:
		return invalid("Cluster.ReplicationFactor", c.ReplicationFactor, "from 1 to %d, or 0 for 3", replication.MaxReplicationFactor)
	case c.Secret != "" && c.SecretFile != "":
		return object.Errorf(object.KindInvalid, "Cluster.Secret and Cluster.SecretFile are both given: give one of them")
	}
	return nil
}

// memberFiles returns where a node records that it belongs to a cluster. The name has the port, because
// the nodes of two clusters may share their ID and their settings' directory.
func (c *ClusterConfig) memberFiles(id string) (paths []string) {
	_, port, err := net.SplitHostPort(c.HTTPAddr)
	if err != nil { // a standalone node
		return nil
	}
	name := id + "-" + port + ".member"
	if c.SecretFile != "" {
		paths = append(paths, filepath.Join(filepath.Dir(c.SecretFile), name))
	}
	if c.SettingsDir != "" {
		paths = append(paths, filepath.Join(c.SettingsDir, name))
	}
	return paths
}

// stateFile returns the path in StateDir, or "". All nodes of a user share that directory, so the name depends
// on the metadata path.
func (c *Config) stateFile(id string) string {
	store, err := filepath.Abs(c.MetadataPath)
	if c.Cluster.StateDir == "" || c.Cluster.HTTPAddr == "" || err != nil {
		return ""
	}
	return filepath.Join(c.Cluster.StateDir, fmt.Sprintf("%s-%08x.member", id, crc32.ChecksumIEEE([]byte(store))))
}

func invalid(field string, got any, want string, args ...any) error {
	return object.Errorf(object.KindInvalid, "%s is %v; it must be %s", field, got, fmt.Sprintf(want, args...))
}

// node is the same in the engine's terms.
func (c *Config) node() replication.Config {
	id, logger := c.Cluster.NodeID, c.Logger
	if id == "" {
		id = DefaultNodeID
	}
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return replication.Config{
		NodeID:            id,
		API:               c.Cluster.APIAddr,
		Peer:              c.Cluster.HTTPAddr,
		Advertise:         c.Cluster.Advertise,
		Join:              c.Cluster.Join,
		MemberFiles:       c.Cluster.memberFiles(id),
		StateFile:         c.stateFile(id),
		Waiting:           c.Cluster.Waiting,
		Secret:            c.Cluster.Secret,
		SecretFile:        c.Cluster.SecretFile,
		Closed:            c.Cluster.Closed,
		NoLeaderLeases:    c.Cluster.NoLeaderLeases,
		MetadataPath:      c.MetadataPath,
		StoragePaths:      append([]string{c.StoragePath}, c.ExtraStoragePaths...),
		MetadataReserve:   c.MetadataReserve,
		EncryptionKeyFile: c.EncryptionKeyFile,
		Partitions:        c.Partitions,
		ChunkSize:         c.ChunkSize,
		MaxObjectSize:     c.MaxObjectSize,
		Compression:       c.CompressionType,
		BufferMemory:      max(cmp.Or(c.BufferMemory, replication.DefaultBufferMemory), 2*c.ChunkSize),
		HoldUpgrade:       c.HoldUpgrade,
		Logger:            logger,

		ReplicationFactor: c.Cluster.ReplicationFactor,
		Zone:              c.Cluster.Zone,
		Weight:            uint32(c.Cluster.Weight),
	}
}
