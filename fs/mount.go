package fs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/notify"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Server is one mount. It is safe for concurrent use.
type Server struct {
	fs         *filesystem
	dir        string
	connection uint32
	mark       *os.File                // of procfs.MarkServing; may be nil
	replayer   *notify.Replayer        // nil unless the mount replays changes
	failure    atomic.Pointer[failure] // not nil once the mount fails every call

	patient atomic.Bool // the last flush outlasts an outage; see AwaitStored

	ending sync.Mutex    // held during an attempt to unmount or retire, and during the last flush
	done   chan struct{} // closed when the mount is gone and everything is flushed
	err    error         // of the last flush; valid after done
}

// Mount mounts the filesystem and returns once it is usable. ctx bounds only this call; Unmount or
// umount(8) ends the mount.
//
// Start no program while this process has files of its own mount open. The child flushes them, and on
// some kernels a garbage collection at that moment deadlocks the process.
func Mount(ctx context.Context, o Options) (s *Server, err error) {
	if o, err = o.complete(); err == nil && o.Keeper.IsSuccessor() {
		s, err = takeOver(ctx, o)
	} else if err == nil {
		s, err = mountFirst(ctx, o)
	}
	return s, object.WithOp(err, "mount", o.Bucket, o.Prefix)
}

func mountFirst(ctx context.Context, o Options) (*Server, error) {
	target, err := client.Find(ctx, o.Backend, o.Bucket, o.Prefix, o.OpTimeout)
	if err != nil {
		return nil, err
	}
	if err := o.adjustTo(target); err != nil {
		return nil, err
	}
	if err := checkMountPoint(ctx, o); err != nil {
		return nil, err
	}
	keepRoot(ctx, o, target)
	disk, err := o.openDisk()
	if err != nil {
		return nil, err
	}
	s, err := connect(o, target, disk)
	if err != nil {
		return nil, err
	}
	if s.start(); !o.Dedicated {
		err = device.DisablePolling(s.dir)
	}
	if err == nil && s.replayer != nil {
		err = startNotify(ctx, s.replayer, s.fs.client.Events)
	}
	if err != nil {
		return nil, errors.Join(err, s.Unmount())
	}
	s.fs.raiseReadAhead(s.dir)
	s.fs.kernel.LogMissing()
	o.Logger.Info("mounted", "dir", o.Dir, "bucket", o.Bucket, "prefix", o.Prefix)
	return s, nil
}

// keepRoot asks the cluster to keep the mounted directory. The mount works without that, as it must with a
// node of 0.5.0, the target of a mirror, or a user who may only read.
func keepRoot(ctx context.Context, o Options, t client.Target) {
	ctx, cancel := context.WithTimeout(ctx, o.OpTimeout)
	defer cancel()
	switch err := t.Keep(ctx); {
	case object.IsKind(err, object.KindPermission):
		o.Logger.Debug("the user may only read, so the mount does not keep its directory", "dir", o.Dir)
	case err != nil:
		o.Logger.Warn("the mounted directory vanishes if its last object is deleted, and must then be mounted again", "dir", o.Dir, "error", err)
	}
}

// connect mounts a new connection, and gives it to the keeper if there is one. It closes disk if it fails.
func connect(o Options, t client.Target, disk *diskcache.Cache) (s *Server, err error) {
	var files keeper.Files
	if o.Dir, err = filepath.Abs(o.Dir); err == nil {
		files, err = newFiles(o)
	}
	if err == nil {
		files[keeper.DeviceFile], err = device.Mount(o.Dir, mountOptions(o))
	}
	if err != nil {
		if disk != nil {
			_ = disk.Close() // nothing was written
		}
		return nil, &object.Error{Err: fmt.Errorf("cannot mount on %s: %s (%v)", o.Dir, mountAdvice(o), err)}
	}
	origin := newOrigin(o, t)
	var unknown error
	origin.Connection, unknown = connectionOf(o.Dir)
	if s, err = newServer(o, t, disk, origin, files); err != nil {
		return nil, errors.Join(err, device.Unmount(o.Dir))
	}
	if s.mark, err = procfs.MarkServing(origin.Connection); err != nil || unknown != nil {
		o.Logger.Warn("if this mount is killed, the next one may need 'umount -f' first", "dir", o.Dir, "error", errors.Join(err, unknown))
	} else {
		files[markFile] = int(s.mark.Fd())
	}
	if o.Keeper == nil {
		return s, nil
	}
	origin.Init, origin.Capabilities = string(s.fs.conn.Init), s.fs.conn.Capabilities
	return s, o.Keeper.Mounted(origin.Connection, journal.Encode(origin), files)
}

// newServer returns the server of a connection, which may be new. Call start.
func newServer(o Options, t client.Target, disk *diskcache.Cache, origin *journal.Origin, files keeper.Files) (_ *Server, err error) {
	var j *journal.Journal
	if o.Keeper != nil {
		if j, err = journal.Open(files[journalFile], o.Logger); err != nil {
			return nil, err
		}
	}
	if b, ok := o.Backend.(pinnedBackend); ok {
		pinCluster(b, j)
	}
	s := &Server{dir: o.Dir, connection: origin.Connection, done: make(chan struct{})}
	f := newFilesystem(o, t, disk, origin, j, s.fail)
	s.fs, f.journalFile = f, files[journalFile]
	d := device.Options{Device: files[keeper.DeviceFile], Slots: files[slotsFile], Mount: mountOptions(o), Refuse: f.formerReplayers.inherit(j), Log: o.Logger}
	d.Handler, s.replayer = withNotify(f, readOnlyGuard{withSnapshots(f, withVersions(f)), t.Snapshot != nil, o.ReadOnly && o.Export})
	if d.Mount.EnableSymlinkCaching = origin.CachesLinks; origin.Init != "" {
		d.Init, d.Mount.DisabledCapabilities = []byte(origin.Init), ^origin.Capabilities
	} else if origin.TracksPages && !o.Export { // an export's reads must not wait for an event
		d.Mount.DisabledCapabilities |= fuse.CAP_AUTO_INVAL_DATA
	}
	if j != nil {
		d.Replied = func(unique uint64) { f.client.Calls.End(calls.ID(unique)) }
		f.progress.f, f.progress.threads = f, map[uint32]*threadProgress{}
		d.Observer, f.grants.added = &f.progress, f.progress.noteGrant
	}
	if f.conn, err = device.Open(d); err != nil {
		f.client.Stop()
		return nil, err
	}
	if f.kernel.Attach(f.conn, o.masked); o.Keeper != nil {
		if err := f.inherit(); err != nil {
			return nil, err
		}
		f.client.Metrics.Crashes.Add(float64(o.Keeper.Crashes))
		o.Keeper.OnRetire(s.retire)
	}
	return s, nil
}

func (s *Server) start() {
	s.fs.kernel.Start()
	s.fs.client.Start()
	s.fs.conn.Start()
	go s.serve()
}

func (s *Server) serve() {
	var background sync.WaitGroup
	background.Go(s.fs.trim)
	background.Go(s.fs.watchExport)
	s.fs.conn.Wait()
	s.mark.Close()
	if s.replayer != nil {
		s.replayer.Stop()
	}
	s.ending.Lock()
	defer s.ending.Unlock()
	if s.isDone() { // it has retired
		return
	}
	if s.patient.Load() && s.loss() == nil {
		s.fs.client.DeliverAll()
	}
	if s.loss() == nil {
		s.err = s.fs.client.SyncAll(context.Background())
	}
	if s.loss() != nil { // the last flush may have found that
		s.endFailed()
		return
	}
	s.fs.client.Stop()
	s.fs.kernel.Stop()
	background.Wait()
	close(s.done)
}

func (s *Server) isDone() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// Wait blocks until the mount is gone, and returns the error of the final flush.
func (s *Server) Wait() error {
	<-s.done
	return s.err
}

// Sync makes everything written so far durable, and reports changes that were lost since the last
// call.
func (s *Server) Sync(ctx context.Context) error {
	if loss := s.loss(); loss != nil {
		return loss
	}
	if err := s.fs.awaitLatePages(ctx, false); err != nil {
		return err
	}
	return s.fs.client.SyncAll(ctx)
}

// AwaitStored returns once the cluster has stored or refused everything written so far, or the mount is
// gone. Unlike Sync and Unmount it outlasts an outage. It leaves the report of a refusal to those. The end
// of the mount then waits in the same way, for what programs write until the unmount.
func (s *Server) AwaitStored() {
	if s.loss() == nil {
		s.patient.Store(true)
		s.fs.client.DeliverAll()
	}
}

// Unmount flushes everything, unmounts, and reports what could not be flushed. If the mount is in
// use it fails with KindBusy and stays mounted.
func (s *Server) Unmount() error {
	if err := s.flushAndUnmount(); err != nil {
		return err
	}
	return s.Wait()
}

func (s *Server) flushAndUnmount() error {
	s.ending.Lock()
	defer s.ending.Unlock()
	if s.isDone() {
		return nil
	}
	ferr := s.loss()
	if ferr == nil {
		_ = s.fs.awaitLatePages(s.fs.client.Ops.Context, true) // it fails only if the mount has ended
		// Losses are reported only once, so they are left for the last flush: this attempt may fail.
		ferr = s.fs.client.Writer.FlushAll(s.fs.client.Ops.Context)
	}
	if s.replayer != nil {
		defer s.replayer.Pause()()
	}
	if err := s.unmount(); err != nil {
		busy := object.Errorf(object.KindBusy, "%s is in use; close the programs that use it (fuser -vm %s lists them) and try again: %w", s.dir, s.dir, err)
		return errors.Join(object.WithOp(busy, "unmount", "", ""), ferr)
	}
	return nil
}

// unmount unmounts this mount, and never a guard beneath it or a later one. It tries for a moment, since
// a file may still count as open after its close.
func (s *Server) unmount() (err error) {
	pauses := wait.Doubling(5*time.Millisecond, 100*time.Millisecond, 0)
	for pause := pauses.NextBackOff(); pause < pauses.MaxInterval; pause = pauses.NextBackOff() {
		if top, _ := connectionOf(s.dir); top == s.connection {
			err = device.Unmount(s.dir)
		} else if err = nil; !s.fs.opts.Guarded && !s.fs.conn.HasEnded() {
			err = errors.New("it is detached, or covered by another mount")
		}
		if err == nil {
			break
		}
		time.Sleep(pause)
	}
	return err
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
		MaxBackground:     int(min(max(o.MemoryBytes/4/maxRequest, 8), 64)),
		DirectMount:       os.Geteuid() == 0,
		DirectMountStrict: o.Guarded,
		EnableAcl:         true,
		// It takes the caller's IDs out of most requests, and only other users need it.
		IDMappedMount: o.AllowOther && !o.Export,
		EnableLocks:   !o.LocalLocks,
		Debug:         o.Debug,
		Logger:        slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		// procfs.CurrentWrite relies on the absence of CAP_ASYNC_DIO.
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
