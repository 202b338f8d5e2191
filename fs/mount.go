// Package fs is the mount: it shows a BucketDB cluster as a filesystem through
// FUSE, over the REST client alone. DESIGN.md beside this file says what is
// cached and for how long, how writes go out, and what a crash leaves.
package fs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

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

	// Forever as Options.OpTimeout waits for the cluster until a signal ends the wait.
	Forever = 100 * 365 * 24 * time.Hour

	fuseName          = "bucketdb"       // the subtype in mount tables
	maxOverwriteDelay = 30 * time.Minute // half of the time for which a cluster keeps a draft
	minMemoryBytes    = 16 << 20
	maxRequest        = 1 << 20 // bytes of one FUSE read or write
)

// Options say what is mounted where. Backend and Dir are needed; the rest has
// good defaults.
type Options struct {
	// Backend is the cluster; NewBackend makes one of a client.
	Backend Backend
	// Bucket is the bucket to mount; "" mounts all of them as directories.
	Bucket string
	// Prefix is a directory of Bucket that becomes the mount's root; "" is the bucket itself.
	Prefix string
	// Dir is the mount point: an existing directory.
	Dir string

	ReadOnly   bool
	NoExec     bool  // nothing on it can be run
	AllowOther bool  // other users than the one that mounts may enter
	UIDs, GIDs IDMap // local ↔ stored ids; empty: the same
	// AllowSuid has setuid and setgid bits count when programs are run, AllowDev has device nodes open; both are for root only.
	// Whoever may write to the bucket, from anywhere, can then become root on this machine.
	AllowSuid, AllowDev bool
	// NoAtime leaves all times of access as they are, NoDirAtime those of directories; else they are kept as with relatime.
	NoAtime, NoDirAtime bool
	// StrictAtime updates the access time on every read that reaches the mount, and overrides
	// NoAtime. To that end the kernel keeps no pages from one open to the next.
	StrictAtime bool
	// Sync makes every write durable before it returns. NoSymfollow has the kernel follow no
	// symbolic links on the mount (Linux 5.10).
	Sync, NoSymfollow bool
	// Owner and Group, if not nil, are shown for every file in place of the stored ids, and the
	// kernel checks permissions against them. New files are still stored with their creator's ids.
	Owner, Group *uint32
	// Dedicated says that this process never uses the mount itself. Else Mount asks the mount a question that keeps Go's
	// poller from blocking on it, and a process that is killed in that moment waits for itself until umount -f.
	Dedicated bool
	// LocalLocks leaves flock and fcntl locks to the kernel: they hold among the
	// programs of this machine only, and cost nothing.
	LocalLocks bool
	// DirectIO has read(2) and write(2) go past the kernel's page cache, as with O_DIRECT: each is a request to the mount, and
	// what is read twice is fetched twice, unless CacheDir has it. Before Linux 6.6 no file can be mapped shared then (ENODEV).
	DirectIO bool

	// Versions shows the earlier versions of files, where their bucket keeps them, in a directory .versions of each
	// directory, which no listing has. They can only be read.
	Versions bool

	// CacheTTL is how long the kernel may believe names and attributes without
	// asking; negative: not at all. File content is revalidated at each open.
	CacheTTL time.Duration
	// MemoryBytes bounds unflushed writes and prefetched reads together; see also Server.MemoryNeed.
	MemoryBytes int64
	// CacheDir is a directory of this machine that keeps what was read, in files that only
	// this user may read, also for later mounts and for others at the same time; "": nothing
	// is kept. CacheBytes bounds it.
	CacheDir   string
	CacheBytes int64
	// OpTimeout bounds each request to the cluster; when it passes the program
	// sees EIO.
	OpTimeout time.Duration
	// WritebackDelay is after how long what was added to a file that stays open is
	// flushed, OverwriteDelay what goes over its bytes or cuts them off: until then
	// a crash leaves the version before. Both begin anew while megabytes are written.
	WritebackDelay, OverwriteDelay time.Duration
	// HoldRenew is how often open files are reported to the cluster, so that
	// they live on when their last name goes. It must be well under the
	// cluster's lease period.
	HoldRenew time.Duration

	Logger *slog.Logger
	Debug  bool // log every FUSE message at debug level; for development only: sendfile and the like may miss what others appended

	// exitPatience is how long a process that is ending waits for a cluster that takes nothing.
	exitPatience time.Duration
}

// complete fills in defaults and refuses what cannot work.
func (o Options) complete() (Options, error) {
	orElse := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	orElse(&o.CacheTTL, DefaultCacheTTL)
	orElse(&o.OpTimeout, DefaultOpTimeout)
	orElse(&o.WritebackDelay, DefaultWritebackDelay)
	orElse(&o.OverwriteDelay, DefaultOverwriteDelay)
	orElse(&o.exitPatience, DefaultOpTimeout)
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
		return o, object.Errorf(object.KindInvalid, "prefix %q without a bucket; write BUCKET/%s", o.Prefix, o.Prefix)
	case (o.AllowSuid || o.AllowDev) && os.Geteuid() != 0:
		return o, object.Errorf(object.KindPermission, "only root can allow setuid programs and devices; mount as root, or leave that out")
	case o.MemoryBytes < minMemoryBytes:
		return o, object.Errorf(object.KindInvalid, "%d bytes of memory are too few; give at least %d", o.MemoryBytes, minMemoryBytes)
	case o.OverwriteDelay > maxOverwriteDelay:
		return o, object.Errorf(object.KindInvalid, "an overwrite delay of %v is too long; give %v at most", o.OverwriteDelay, maxOverwriteDelay)
	case o.OpTimeout < 0 || o.OverwriteDelay < 0 || o.WritebackDelay < 0 || o.HoldRenew < 0:
		return o, object.Errorf(object.KindInvalid, "a timeout is negative; leave it out for the default")
	}
	return o, errors.Join(o.UIDs.validate("uid"), o.GIDs.validate("gid"))
}

// Server is one mount. It is safe for concurrent use.
type Server struct {
	fs   *filesystem
	fuse *fuse.Server
	dir  string
	done chan struct{} // closed when the mount is gone and everything is flushed
	err  error         // of the last flush; read it after done
}

// Mount mounts and returns when programs can use it. ctx bounds the mounting
// only; Unmount, or umount(8), ends it.
func Mount(ctx context.Context, o Options) (*Server, error) {
	o, err := o.complete()
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	root, err := findRoot(ctx, o)
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	who, err := whoAmI(ctx, o.Backend)
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	if err := checkMountPoint(ctx, o); err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	disk, err := o.openDisk()
	if err != nil {
		return nil, object.WithOp(err, "mount", o.Bucket, o.Prefix)
	}
	raw := newFilesystem(o, root.ID)
	raw.useDisk(disk)
	raw.limit(who)
	raw.lastRoot.Store(root)
	if u, err := o.Backend.StatFS(ctx, root.ID); err == nil { // else the first df has nothing to fall back on
		raw.lastUsage.Store(&u)
	}
	srv, err := fuse.NewServer(withVersions(raw), o.Dir, mountOptions(o))
	if err != nil {
		raw.stop()
		return nil, &object.Error{Op: "mount", Bucket: o.Bucket, Key: o.Prefix, Err: fmt.Errorf("cannot mount on %s: %s (%s)", o.Dir, mountNeeds(o), strings.TrimSpace(err.Error()))}
	}
	kernel := srv.KernelSettings()
	raw.mapsDirect = kernel.Flags64()&fuse.CAP_DIRECT_IO_ALLOW_MMAP != 0
	s := &Server{fs: raw, fuse: srv, dir: o.Dir, done: make(chan struct{})}
	go s.serve()
	if !o.Dedicated { // on Linux the mount is there when NewServer returns
		if err := srv.WaitMount(); err != nil {
			return nil, errors.Join(object.WithOp(err, "mount", o.Bucket, o.Prefix), s.Unmount())
		}
	}
	raw.raiseReadAhead(o.Dir)
	raw.start()
	raw.wg.Go(func() { raw.trim(srv) })
	o.Logger.Info("mounted", "dir", o.Dir, "bucket", o.Bucket, "prefix", o.Prefix)
	return s, nil
}

func (s *Server) serve() {
	s.fuse.Serve()
	s.err = s.fs.flushAll(context.Background())
	s.fs.stop()
	close(s.done)
}

// Wait returns when the mount is gone, with the error of what could not be
// flushed then.
func (s *Server) Wait() error {
	<-s.done
	return s.err
}

// Sync makes everything written so far durable, and reports changes that were lost since the last call.
func (s *Server) Sync(ctx context.Context) error { return s.fs.flushAll(ctx) }

// Unmount flushes everything, unmounts, and reports what could not be flushed.
// Where a program still uses the mount it fails with KindBusy, and the mount
// goes on.
func (s *Server) Unmount() error {
	select {
	case <-s.done:
		return s.err
	default:
	}
	// Losses are reported only once, so they are left for the last flush: this attempt may fail.
	ferr := s.fs.eachFile(func(fl *file) error { return s.fs.flush(context.Background(), fl) })
	if err := s.fuse.Unmount(); err != nil {
		busy := object.Errorf(object.KindBusy, "%s is in use; close the programs that use it (fuser -vm %s lists them) and try again: %w", s.dir, s.dir, err)
		return errors.Join(object.WithOp(busy, "unmount", "", ""), ferr)
	}
	return s.Wait()
}

// mountNeeds is what to do about a mount that the system refused.
func mountNeeds(o Options) string {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err == nil {
		device.Close()
	}
	switch {
	case errors.Is(err, os.ErrNotExist):
		return "there is no /dev/fuse; 'modprobe fuse' as root brings it, and a container gets it with --device /dev/fuse --cap-add SYS_ADMIN"
	case err != nil:
		return fmt.Sprintf("/dev/fuse does not open (%v); have root allow it: chmod 666 /dev/fuse", err)
	case os.Geteuid() == 0:
		return "root needs the right to mount, which a container gets with --cap-add SYS_ADMIN --security-opt apparmor=unconfined"
	case unix.Access(o.Dir, unix.W_OK) != nil:
		return "only who may write to a directory can mount there; choose one of your own"
	case o.AllowOther:
		return "only root may let others in, unless /etc/fuse.conf has the line user_allow_other; add it, or leave out --allow-other"
	}
	return "without fuse3 only root can mount; install it (apt-get install fuse3)"
}

// findRoot walks to the directory that is mounted.
func findRoot(ctx context.Context, o Options) (*object.Inode, error) {
	ctx, cancel := context.WithTimeout(ctx, o.OpTimeout)
	defer cancel()
	if o.Bucket == "" {
		return o.Backend.GetAttr(ctx, object.RootInode) // so that an unreachable cluster is an error now
	}
	dir := &object.Inode{ID: object.RootInode}
	for i, name := range append([]string{o.Bucket}, splitPath(o.Prefix)...) {
		n, err := o.Backend.Lookup(ctx, dir.ID, name)
		switch {
		case err != nil && (object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindBucketNotFound)) && i == 0:
			return nil, object.Errorf(object.KindBucketNotFound, "there is no bucket %q; make it with: bucketdb mb %s", name, name)
		case object.IsKind(err, object.KindNotFound):
			return nil, object.Errorf(object.KindNotFound, "there is no directory %q in bucket %q; mount the bucket and make it", o.Prefix, o.Bucket)
		case err != nil:
			return nil, err
		case !n.IsDir():
			return nil, object.Errorf(object.KindNotDirectory, "%q is not a directory", name)
		}
		dir = n
	}
	return dir, nil
}

func splitPath(p string) []string {
	return strings.FieldsFunc(p, func(r rune) bool { return r == '/' })
}

// checkMountPoint looks at the directory to mount on. What a mount of ours left there whose process died is
// taken away: it would answer ENOTCONN to everybody until somebody does.
func checkMountPoint(ctx context.Context, o Options) error {
	if err := abortWedged(o.Dir); err != nil {
		return err
	}
	info, err := os.Stat(o.Dir)
	// The kernel may still know what stat tells.
	if errors.Is(err, syscall.ENOTCONN) || errors.Is(syscall.Statfs(o.Dir, &syscall.Statfs_t{}), syscall.ENOTCONN) {
		if err := dropDead(ctx, o.Dir); err != nil {
			return object.Errorf(object.KindBusy, "%s holds a mount whose process died; remove it with: umount -l %s: %w", o.Dir, o.Dir, err)
		}
		o.Logger.Warn("took a mount away whose process had died", "dir", o.Dir)
		info, err = os.Stat(o.Dir)
	}
	switch {
	case errors.Is(err, os.ErrNotExist):
		return object.Errorf(object.KindNotFound, "there is no directory %s; make it with: mkdir -p %s", o.Dir, o.Dir)
	case err == nil && !info.IsDir():
		return object.Errorf(object.KindNotDirectory, "mount point %s is not a directory; name one", o.Dir)
	}
	// Of another user's mount nobody else may know more than this.
	if top, tableErr := MountedAt(o.Dir); tableErr == nil && top == "fuse."+fuseName {
		return object.Errorf(object.KindExists, "something is mounted on %s already; end that first: bucketdb umount %s", o.Dir, o.Dir)
	}
	return err
}

// Remount sets ReadOnly, Sync, NoExec, NoSymfollow, AllowSuid and AllowDev of the mount that is on o.Dir, whichever process serves it. Its other options stay,
// and so does whether it notes times of access. It takes root. KindNotFound: no mount of ours is there. KindBusy: it cannot be read-only
// while a file is open for writing.
func Remount(o Options) error {
	top, err := MountedAt(o.Dir)
	if err != nil {
		return err
	}
	if top != "fuse."+fuseName {
		return object.Errorf(object.KindNotFound, "nothing of BucketDB is mounted on %s; 'findmnt -t fuse.%s' lists the mounts", o.Dir, fuseName)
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
		return object.Errorf(object.KindPermission, "only root can change a mount; do it as root, or unmount %s and mount it anew", o.Dir)
	default:
		return os.NewSyscallError("remount", err)
	}
}

// MountedAt is the type of what was mounted on dir last, such as fuse.bucketdb; "": nothing is. It asks no
// filesystem that may hang or be dead.
func MountedAt(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if target, err := os.Readlink(dir); err == nil {
		dir = filepath.Join(filepath.Dir(dir), target)
		if filepath.IsAbs(target) {
			dir = target
		}
	}
	if parent, err := filepath.EvalSymlinks(filepath.Dir(dir)); err == nil { // the directory itself may be a dead mount
		dir = filepath.Join(parent, filepath.Base(dir))
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	top := ""
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 2 && unescape(f[1]) == dir {
			top = f[2]
		}
	}
	return top, err
}

// dropDead unmounts what a dead mount of ours left on dir.
func dropDead(ctx context.Context, dir string) error {
	top, err := MountedAt(dir)
	if err != nil {
		return err
	}
	if top != "fuse."+fuseName {
		return fmt.Errorf("it is of the type %q and not ours to take away", top)
	}
	if os.Geteuid() == 0 {
		return os.NewSyscallError("umount", syscall.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW))
	}
	out, err := exec.CommandContext(ctx, "fusermount3", "-u", "-z", "--", dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// unescape reads a path as mount tables write it: blanks and such in octal (proc_pid_mounts(5)).
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`, `\043`, "#").Replace(s)
}

func mountOptions(o Options) *fuse.MountOptions {
	m := &fuse.MountOptions{
		AllowOther:           o.AllowOther,
		Options:              []string{"default_permissions"},
		FsName:               fsName(o),
		Name:                 fuseName,
		MaxWrite:             maxRequest,
		MaxReadAhead:         maxRequest,
		MaxBackground:        int(min(max(o.MemoryBytes/4/maxRequest, 8), 64)), // each may have a request's worth of memory
		DirectMount:          os.Geteuid() == 0,
		EnableSymlinkCaching: true,
		EnableAcl:            true,
		EnableLocks:          !o.LocalLocks,
		DisableSplice:        true, // it is for files: for bytes in memory it costs three calls each and moves nothing
		Debug:                o.Debug,
		Logger:               slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		ExtraCapabilities: fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_DIRECT_IO_ALLOW_MMAP |
			fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT | fuse.CAP_EXPORT_SUPPORT,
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
			// Strict: the fallback, fusermount, would not see the flag.
			m.DirectMountStrict = true
			m.DirectMountFlags |= syscall.MS_NOSUID | syscall.MS_NODEV | restrict.flag
		case restrict.wanted:
			m.Options = append(m.Options, restrict.name)
		}
	}
	return m
}

// fsName is the first column of df: BUCKET/PREFIX, without what mount tables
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
