package fs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/notify"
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
	// their commit. They are sent in order within a second, a crash loses a suffix of them, and the
	// unmount and an fsync of the file or its directory report a failure. It excludes Sync and the
	// two options above.
	Writeback bool

	// Export prepares the mount for the kernel's NFS server and for Samba. It implies AllowOther,
	// caches names and attributes only under delegations, and commits each change of the NFS server
	// before it returns. It excludes Writeback and a positive CacheTTL. See also ExportWarnings.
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
	// Debug logs every FUSE message. It is for development only, because sendfile and the like may
	// then miss remote appends.
	Debug bool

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

// Server is one mount. It is safe for concurrent use.
type Server struct {
	fs   *filesystem
	fuse *fuse.Server
	dir  string
	done chan struct{} // closed when the mount is gone and everything is flushed
	err  error         // of the last flush; valid after done

	mounted  unmounter
	replayer *notify.Replayer // nil without Options.Notify
}

// Mount mounts the filesystem and returns once it is usable. ctx bounds only this call; Unmount or
// umount(8) ends the mount.
func Mount(ctx context.Context, o Options) (*Server, error) {
	o, err := o.complete()
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	target, err := client.Find(ctx, o.Backend, o.Bucket, o.Prefix, o.OpTimeout)
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	o.ReadOnly = o.ReadOnly || target.Snapshot != nil
	if o.Notify && o.ReadOnly {
		return nil, object.WithOp(object.Errorf(object.KindInvalid, "notify needs a writable mount, because the kernel refuses its calls on any other; omit it, or use 'bucketdb watch'"), "mount", o.Bucket, o.Prefix)
	}
	if err := checkMountPoint(ctx, o); err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	disk, err := o.openDisk()
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	raw := newFilesystem(o, target, disk)
	options := mountOptions(o)
	options.EnableSymlinkCaching = raw.kernel.CachesLinks()
	if raw.kernel.TracksPages && !o.Export { // an export's reads must not wait for an event
		options.DisabledCapabilities |= fuse.CAP_AUTO_INVAL_DATA
	}
	handler, replayer := withNotify(raw, readOnlyGuard{withSnapshots(raw, withVersions(raw)), target.Snapshot != nil})
	srv, mounted, err := newFUSEServer(handler, o, options)
	if err != nil {
		raw.client.Stop()
		return nil, &object.Error{Op: "mount", Bucket: o.Bucket, Key: o.Prefix, Err: fmt.Errorf("cannot mount on %s: %s (%s)", o.Dir, mountAdvice(o), strings.TrimSpace(err.Error()))}
	}
	raw.kernel.Attach(srv, o.masked)
	s := &Server{fs: raw, fuse: srv, mounted: mounted, dir: o.Dir, replayer: replayer, done: make(chan struct{})}
	raw.kernel.Start()
	raw.client.Start()
	connected, disconnected := context.WithCancel(context.Background())
	go s.serve(disconnected)
	markServing(connected, o)
	if !o.Dedicated { // on Linux the mount exists once NewServer returns
		if err := srv.WaitMount(); err != nil {
			return nil, errors.Join(object.WithOp(err, "mount", o.Bucket, o.Prefix), s.Unmount())
		}
	}
	if replayer != nil {
		if err := startNotify(ctx, replayer, raw.client.Events); err != nil {
			return nil, errors.Join(object.WithOp(err, "mount", o.Bucket, o.Prefix), s.Unmount())
		}
	}
	raw.raiseReadAhead(o.Dir)
	raw.kernel.LogMissing()
	o.Logger.Info("mounted", "dir", o.Dir, "bucket", o.Bucket, "prefix", o.Prefix)
	return s, nil
}

func (s *Server) serve(disconnected func()) {
	var background sync.WaitGroup
	background.Go(func() { s.fs.trim(s.fuse) })
	background.Go(s.fs.watchExport)
	s.fuse.Serve()
	disconnected()
	if s.replayer != nil {
		s.replayer.Stop()
	}
	s.err = s.fs.client.SyncAll(context.Background())
	s.fs.client.Stop()
	s.fs.kernel.Stop()
	background.Wait()
	close(s.done)
}

// Wait blocks until the mount is gone, and returns the error of the final flush.
func (s *Server) Wait() error {
	<-s.done
	return s.err
}

// Sync makes everything written so far durable, and reports changes that were lost since the last
// call.
func (s *Server) Sync(ctx context.Context) error {
	if err := s.fs.awaitLatePages(ctx, false); err != nil {
		return err
	}
	return s.fs.client.SyncAll(ctx)
}

// Unmount flushes everything, unmounts, and reports what could not be flushed. If the mount is in
// use it fails with KindBusy and stays mounted.
func (s *Server) Unmount() error {
	select {
	case <-s.done:
		return s.err
	default:
	}
	_ = s.fs.awaitLatePages(s.fs.client.Ops.Context, true) // it fails only if the mount has ended
	// Losses are reported only once, so they are left for the last flush: this attempt may fail.
	ferr := s.fs.client.Writer.FlushAll(s.fs.client.Ops.Context)
	if s.replayer != nil {
		defer s.replayer.Pause()()
	}
	if err := s.mounted.Unmount(); err != nil {
		busy := object.Errorf(object.KindBusy, "%s is in use; close the programs that use it (fuser -vm %s lists them) and try again: %w", s.dir, s.dir, err)
		return errors.Join(object.WithOp(busy, "unmount", "", ""), ferr)
	}
	return s.Wait()
}

// Remount sets ReadOnly, Sync, NoExec, NoSymfollow, AllowSuid and AllowDev on the mount at o.Dir,
// whichever process serves it. Other options, including those for access times, do not change. It
// needs root. It fails with KindNotFound if no BucketDB mount is there, and with KindBusy if
// ReadOnly is set while a file is open for writing.
func Remount(o Options) error {
	top, err := MountedAt(o.Dir)
	if err != nil {
		return err
	}
	if top != "fuse."+fuseName {
		return object.Errorf(object.KindNotFound, "no BucketDB filesystem is mounted on %s; 'findmnt -t fuse.%s' lists the mounts", o.Dir, fuseName)
	}
	flags := uintptr(unix.MS_REMOUNT)
	for flag, wanted := range map[uintptr]bool{unix.MS_RDONLY: o.ReadOnly, unix.MS_NOEXEC: o.NoExec, unix.MS_NOSUID: !o.AllowSuid, unix.MS_NODEV: !o.AllowDev,
		unix.MS_SYNCHRONOUS: o.Sync, unix.MS_NOSYMFOLLOW: o.NoSymfollow} {
		if wanted {
			flags |= flag
		}
	}
	switch err := unix.Mount("", o.Dir, "", flags, ""); err {
	case unix.EBUSY:
		return object.Errorf(object.KindBusy, "files on %s are open for writing; close the programs (fuser -vm %s lists them) and try again", o.Dir, o.Dir)
	case unix.EPERM:
		return object.Errorf(object.KindPermission, "only root can change a mount; run as root, or unmount %s and mount it again", o.Dir)
	default:
		return os.NewSyscallError("remount", err)
	}
}

func mountOptions(o Options) *fuse.MountOptions {
	m := &fuse.MountOptions{
		AllowOther:   o.AllowOther,
		Options:      []string{"default_permissions"},
		FsName:       fsName(o),
		Name:         fuseName,
		MaxWrite:     maxRequest,
		MaxReadAhead: maxRequest,
		// Each may hold maxRequest bytes.
		MaxBackground: int(min(max(o.MemoryBytes/4/maxRequest, 8), 64)),
		DirectMount:   os.Geteuid() == 0,
		EnableAcl:     true,
		// It takes the caller's IDs out of most requests, and only other users need it.
		IDMappedMount: o.AllowOther && !o.Export,
		EnableLocks:   !o.LocalLocks,
		// For data in memory, splice costs three system calls and saves nothing.
		DisableSplice: true,
		Debug:         o.Debug,
		Logger:        slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		ExtraCapabilities: fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_DIRECT_IO_ALLOW_MMAP |
			fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT | fuse.CAP_EXPORT_SUPPORT,
		DisabledCapabilities: o.masked.Flags(),
	}
	m.PanicHandler = func(p any) fuse.Status {
		o.Logger.Error("panic in a FUSE handler", "panic", p, "stack", string(debug.Stack()))
		return fuse.EIO
	}
	if o.Sync {
		m.Options = append(m.Options, "sync")
	}
	if o.AllowSuid {
		m.Options = append(m.Options, "suid")
	}
	if o.AllowDev {
		m.Options = append(m.Options, "dev")
	}
	for _, restrict := range []struct {
		wanted bool
		flag   uintptr
		name   string
	}{{o.ReadOnly, syscall.MS_RDONLY, "ro"}, {o.NoExec, syscall.MS_NOEXEC, "noexec"}, {o.NoSymfollow, unix.MS_NOSYMFOLLOW, "nosymfollow"}} {
		switch {
		case restrict.wanted && m.DirectMount:
			// Strict, because the fallback, fusermount, would not see the flag.
			m.DirectMountStrict = true
			m.DirectMountFlags |= syscall.MS_NOSUID | syscall.MS_NODEV | restrict.flag
		case restrict.wanted:
			m.Options = append(m.Options, restrict.name)
		}
	}
	return m
}

// fsName returns the first column of df: BUCKET/PREFIX, without the characters that mount tables
// cannot hold.
func fsName(o Options) string {
	name := "bucketdb"
	if o.Bucket != "" {
		name += ":" + o.Bucket
	}
	if o.Prefix != "" {
		name += "/" + strings.Trim(o.Prefix, "/")
	}
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r == ',' || r == '\\' || r == 0x7f {
			return '_'
		}
		return r
	}, name)
}
