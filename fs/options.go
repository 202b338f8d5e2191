package fs

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Defaults of Options.
const (
	DefaultCacheTTL       = time.Second
	DefaultOpTimeout      = 30 * time.Second
	DefaultMemoryBytes    = 256 << 20
	DefaultWritebackDelay = 5 * time.Second
	DefaultOverwriteDelay = 30 * time.Second
	DefaultHoldRenew      = 10 * time.Second
	DefaultCacheBytes     = 10 << 30

	// Forever, as Options.OpTimeout, waits for the cluster until a signal arrives.
	Forever = 100 * 365 * 24 * time.Hour

	fuseName          = "bucketdb"       // the subtype in mount tables
	maxOverwriteDelay = 30 * time.Minute // half of the time that the cluster keeps an idle draft
	minMemoryBytes    = 16 << 20
	maxRequest        = 1 << 20 // bytes of one FUSE read or write
)

// Options configure a mount. Backend and Dir are required.
type Options struct {
	// Backend is the cluster. See NewBackend.
	Backend Backend
	// Bucket is the bucket to mount; "" mounts all of them as directories.
	Bucket string
	// Prefix is the directory of Bucket to mount; "" is the bucket itself. One below
	// .snapshots/NAME is read-only.
	Prefix string
	// Dir is the mount point: an existing directory.
	Dir string

	ReadOnly   bool
	NoExec     bool  // forbid executing files
	AllowOther bool  // admit users other than the one who mounts
	UIDs, GIDs IDMap // map local to stored IDs; empty is the identity
	// AllowSuid honors setuid and setgid bits, and AllowDev device nodes. Both need root, and both
	// let anyone who can write to the bucket become root on this machine.
	AllowSuid, AllowDev bool
	// NoAtime disables access time updates, and NoDirAtime those of directories. The default is
	// relatime.
	NoAtime, NoDirAtime bool
	// StrictAtime updates the access time on every read that reaches the mount, and overrides
	// NoAtime. To that end the kernel keeps no pages from one open to the next.
	StrictAtime bool
	// Sync makes every write durable before it returns. NoSymfollow keeps the kernel from following
	// symbolic links on the mount (Linux 5.10).
	Sync, NoSymfollow bool
	// Owner and Group, if not nil, are shown for every file in place of the stored ids, and the
	// kernel checks permissions against them. New files are still stored with their creator's ids.
	Owner, Group *uint32
	// Dedicated promises that this process never accesses the mount. Otherwise Mount sends it a
	// request that keeps Go's poller from blocking on it, and a process killed during that request
	// hangs until umount -f.
	Dedicated bool
	// Guarded keeps a dead mount beneath this one. Once this one has died or was unmounted, and
	// while the next replaces it, Dir fails with ENOTCONN instead of showing the local directory.
	// The guard stays until it is unmounted too, even if Mount fails. It needs root and Dedicated.
	Guarded bool
	// Force replaces a failed mount on Dir even if processes still use it. They then find files that lack
	// their latest changes, which can corrupt a database.
	Force bool
	// LocalLocks leaves flock and fcntl locks to the kernel. They then apply to this machine only,
	// and cost no requests.
	LocalLocks bool
	// DirectIO makes read(2) and write(2) bypass the page cache, as O_DIRECT does. Repeated reads
	// are fetched again unless CacheDir has them. Before Linux 6.6, shared mappings then fail with
	// ENODEV.
	DirectIO bool

	// NoDelegations makes the mount ask the cluster about everything that CacheTTL does not cover.
	// SyncCreate asks for the default: that each create is committed before it returns.
	NoDelegations, SyncCreate bool
	// Writeback lets calls in exclusively delegated directories, close among them, return before
	// their commit. They are sent in order, normally within a second. A crash can lose the last
	// ones, and the unmount and an fsync of the file or its directory report a failure. Server.Sync
	// waits for them. Writeback excludes the options Sync, SyncCreate and NoDelegations.
	Writeback bool

	// Export prepares the mount for the kernel's NFS server and for Samba. It implies AllowOther,
	// caches names and attributes only under delegations, and commits each change of the NFS server
	// before it returns. As root, it breaks the kernel's leases on the files that other clients change.
	// It excludes Writeback and a positive CacheTTL. See also ExportWarnings.
	Export bool

	// Versions adds an unlisted, read-only .versions to every directory, with the noncurrent
	// versions of its files.
	Versions bool
	// Notify makes inotify report the changes of other clients. A thread of this process replays them
	// as system calls on Dir that change nothing. It needs Linux 5.6, and excludes ReadOnly.
	Notify bool

	// CacheTTL is how long names and attributes are cached; a negative value disables caching. File
	// content is revalidated at each open, and so is its path unless this is above one second.
	CacheTTL time.Duration
	// MemoryBytes bounds unflushed writes and prefetched reads together; see also
	// Server.MemoryNeed.
	MemoryBytes int64
	// CacheDir is a local directory that caches file content, readable only by this user. It
	// outlives the mount, and mounts can share it. "" disables it. CacheBytes bounds its size.
	CacheDir   string
	CacheBytes int64
	// OpTimeout bounds each request to the cluster. A timeout is EIO.
	OpTimeout time.Duration
	// WritebackDelay is how long data added to an open file may stay unflushed. OverwriteDelay is
	// the same for overwrites and truncations; until then a crash leaves the previous version. Both
	// restart while megabytes are being written.
	WritebackDelay, OverwriteDelay time.Duration
	// HoldRenew is how often the references that keep open, unlinked files alive are renewed. It
	// must be well below the cluster's lease period.
	HoldRenew time.Duration

	Logger *slog.Logger
	// Debug logs every FUSE request.
	Debug bool

	// Keeper is for BucketDB's own command, whose mounts outlive their process.
	Keeper *keeper.Worker

	// exitTimeout is how long an exiting process waits for a cluster that accepts no data.
	exitTimeout time.Duration
	// masked has the features that the mount does without, as if the kernel lacked them.
	masked kernel.Features
	// responseWait and tokenLife are those of client.Options.
	responseWait, tokenLife time.Duration
}

// complete fills in defaults and validates the options.
func (o Options) complete() (Options, error) {
	orElse := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	if o.Export {
		o.AllowOther = true
	} else {
		orElse(&o.CacheTTL, DefaultCacheTTL)
	}
	orElse(&o.OpTimeout, DefaultOpTimeout)
	orElse(&o.WritebackDelay, DefaultWritebackDelay)
	orElse(&o.OverwriteDelay, DefaultOverwriteDelay)
	orElse(&o.exitTimeout, DefaultOpTimeout)
	orElse(&o.HoldRenew, DefaultHoldRenew)
	o.CacheTTL = max(o.CacheTTL, 0)
	o.NoAtime = o.NoAtime && !o.StrictAtime
	if o.MemoryBytes == 0 {
		o.MemoryBytes = DefaultMemoryBytes
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	switch {
	case o.Backend == nil:
		return o, object.Errorf(object.KindInvalid, "no cluster to mount; give its endpoint")
	case o.Dir == "":
		return o, object.Errorf(object.KindInvalid, "no mount point given; name an existing, empty directory")
	case o.Prefix != "" && o.Bucket == "":
		return o, object.Errorf(object.KindInvalid, "prefix %q needs a bucket; use BUCKET/%s", o.Prefix, o.Prefix)
	case (o.AllowSuid || o.AllowDev) && os.Geteuid() != 0:
		return o, object.Errorf(object.KindPermission, "only root can allow setuid programs and devices; mount as root or omit the option")
	case o.Guarded && (os.Geteuid() != 0 || !o.Dedicated):
		return o, object.Errorf(object.KindInvalid, "a guarded mount needs root, and a process of its own")
	case o.Writeback && (o.Sync || o.SyncCreate || o.NoDelegations):
		return o, object.Errorf(object.KindInvalid, "writeback cannot be combined with sync, sync-create or no-delegations; omit one of them")
	case o.Export && o.Writeback:
		return o, object.Errorf(object.KindInvalid, "export cannot be combined with writeback, which could lose what an NFS server has acknowledged; omit writeback")
	case o.Export && o.CacheTTL > 0:
		return o, object.Errorf(object.KindInvalid, "export cannot be combined with a cache-ttl, which could hide another gateway's changes; omit cache-ttl")
	case o.MemoryBytes < minMemoryBytes:
		return o, object.Errorf(object.KindInvalid, "a memory limit of %d bytes is too small; the minimum is %d", o.MemoryBytes, minMemoryBytes)
	case o.OverwriteDelay > maxOverwriteDelay:
		return o, object.Errorf(object.KindInvalid, "an overwrite delay of %v is too long; the maximum is %v", o.OverwriteDelay, maxOverwriteDelay)
	case o.OpTimeout < 0 || o.OverwriteDelay < 0 || o.WritebackDelay < 0 || o.HoldRenew < 0:
		return o, object.Errorf(object.KindInvalid, "a timeout is negative; omit it to use the default")
	}
	return o, errors.Join(o.UIDs.validate("uid"), o.GIDs.validate("gid"))
}

// adjustTo completes the options for what is mounted.
func (o *Options) adjustTo(t client.Target) error {
	if o.ReadOnly = o.ReadOnly || t.Snapshot != nil; o.Notify && o.ReadOnly {
		return object.Errorf(object.KindInvalid, "notify needs a writable mount, because the kernel refuses its calls on any other; omit it, or use 'bucketdb watch'")
	}
	return nil
}
