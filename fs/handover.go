package fs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file passes a mount from one worker to the next. See internal/keeper/DESIGN.md.

// The names of the files that the keeper holds, beside the device.
const (
	slotsFile   = "slots"
	journalFile = "journal"
	markFile    = "mark"    // of procfs.MarkServing
	coveredFile = "covered" // the directory under the mount, if the cache is in that
)

// handoverTimeout bounds each step of an upgrade, whatever OpTimeout is.
const handoverTimeout = 30 * time.Second

// pinnedBackend is a Backend that stays with one cluster, as api.Client does.
type pinnedBackend interface {
	ClusterID() string
	ExpectCluster(id string, former ...string)
	OnClusterChange(record func(id string, former []string))
}

// pinCluster keeps all workers of a mount with one cluster. The origin has only the ID with which a worker
// began, and nodes that a recovery has given up still respond under that. So the journal overrides
// every ID that it knows. Another one is newer than the record.
func pinCluster(b pinnedBackend, j *journal.Journal) {
	var record journal.Record
	for r, v := range journal.Inherited[journal.Cluster](j) {
		record = r
		if id := b.ClusterID(); id == "" || id == v.ID || slices.Contains(v.Former, id) {
			b.ExpectCluster(v.ID, v.Former...)
		} else {
			b.ExpectCluster(id, append(v.Former, v.ID)...)
		}
	}
	b.OnClusterChange(func(id string, former []string) { j.Put(&record, &journal.Cluster{ID: id, Former: former}) })
}

// fixed returns the options that the kernel has been given, by their flags.
func (o Options) fixed() map[string]bool {
	return map[string]bool{"read-only": o.ReadOnly, "no-exec": o.NoExec, "allow-other": o.AllowOther, "allow-suid": o.AllowSuid,
		"allow-dev": o.AllowDev, "sync": o.Sync, "no-symfollow": o.NoSymfollow, "local-locks": o.LocalLocks, "export": o.Export}
}

// newOrigin returns what a new mount agrees with the kernel, without the results of mounting.
func newOrigin(o Options, t client.Target) *journal.Origin {
	v := &journal.Origin{Version: journal.Version, Generation: uint64(rand.Int32()) + 1,
		TracksPages: (o.CacheTTL >= metacache.ShortTTL || o.Export) && !o.DirectIO,
		CachesLinks: kernel.CachesLinks(o.CacheTTL), LongTTL: o.CacheTTL > metacache.ShortTTL,
		Bucket: o.Bucket, Prefix: o.Prefix, BucketRoot: t.BucketRoot, Root: *t.Root,
		User: t.User.User, Role: t.User.Role, Required: t.User.Required, Labels: t.User.Labels}
	for name, set := range o.fixed() {
		if set {
			v.Fixed = append(v.Fixed, name)
		}
	}
	if t.Snapshot != nil {
		v.Snapshot = t.Snapshot.Saved()
	}
	if b, ok := o.Backend.(pinnedBackend); ok {
		v.Cluster = b.ClusterID()
	}
	return v
}

// continueOrigin returns the origin of a successor, or why its options do not fit the kernel's.
func continueOrigin(old *journal.Origin, o Options, t client.Target) (*journal.Origin, error) {
	for _, name := range slices.Sorted(maps.Keys(o.fixed())) {
		if o.fixed()[name] != slices.Contains(old.Fixed, name) {
			return nil, object.Errorf(object.KindInvalid, "an upgrade cannot change %s, which the kernel has fixed; mount again, or use remount for a flag of mount(8)", name)
		}
	}
	v := newOrigin(o, t)
	switch {
	case v.Bucket != old.Bucket || v.Prefix != old.Prefix:
		return nil, object.Errorf(object.KindInvalid, "an upgrade cannot change what is mounted")
	case old.TracksPages && !v.TracksPages, old.CachesLinks && !v.CachesLinks, old.LongTTL && !v.LongTTL:
		return nil, object.Errorf(object.KindInvalid, "the kernel caches more than this cache-ttl, direct-io or user allows; mount again to change that")
	}
	v.Init, v.Capabilities, v.Connection, v.Generation = old.Init, old.Capabilities, old.Connection, old.Generation
	v.TracksPages, v.CachesLinks = old.TracksPages, old.CachesLinks
	return v, nil
}

// newFiles returns the files of a new mount, without the device. Call it before mounting.
func newFiles(o Options) (files keeper.Files, err error) {
	if files = (keeper.Files{slotsFile: shm.NoFile}); o.Keeper == nil {
		return files, nil
	}
	for _, name := range []string{slotsFile, journalFile} {
		if files[name], err = shm.Create("bucketdb-" + name); err != nil {
			return nil, err
		}
	}
	if _, covered := o.coveredCache(); covered {
		files[coveredFile], err = unix.Open(o.Dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	}
	return files, os.NewSyscallError("open", err)
}

// coveredCache returns the path of CacheDir below Dir, if it has one.
func (o Options) coveredCache() (string, bool) {
	below, err := filepath.Rel(o.Dir, o.CacheDir)
	return below, o.CacheDir != "" && err == nil && filepath.IsLocal(below)
}

// reopenDisk is openDisk for a successor, which must not enter the mount.
func (o Options) reopenDisk() (*diskcache.Cache, error) {
	if below, covered := o.coveredCache(); covered {
		fd, ok := o.Keeper.Files[coveredFile]
		if !ok {
			return nil, object.Errorf(object.KindInvalid, "the cache directory cannot move into the mount")
		}
		o.Dir = fmt.Sprint("/proc/self/fd/", fd)
		o.CacheDir = filepath.Join(o.Dir, below)
	}
	return o.openDisk()
}

// takeOver is Mount for a successor.
func takeOver(ctx context.Context, o Options) (*Server, error) {
	w, old := o.Keeper, new(journal.Origin)
	if journal.Decode(w.State, old); old.Version > journal.Version {
		return nil, object.Errorf(object.KindVersion, "the mount's state has version %d, but this program supports %d: use a newer BucketDB, or mount again", old.Version, journal.Version)
	}
	if b, ok := o.Backend.(pinnedBackend); ok { // until the journal may be read
		b.ExpectCluster(old.Cluster)
	}
	t := client.Target{Backend: o.Backend, Bucket: old.Bucket, Root: &old.Root, BucketRoot: old.BucketRoot,
		User: api.Login{User: old.User, Role: old.Role, Required: old.Required, Labels: old.Labels}}
	if old.Snapshot.Bucket != "" {
		t.Snapshot = history.Restorer(o.Backend.(history.Source))(old.Snapshot)
	}
	if w.Candidate {
		if err := journal.CheckWorker(w.Files[journalFile]); err != nil {
			return nil, err
		}
		limited, cancel := context.WithTimeout(ctx, min(o.OpTimeout, handoverTimeout))
		defer cancel()
		if err := t.Verify(limited); err != nil {
			return nil, err
		}
		keepRoot(limited, o, t) // a predecessor of 0.5.0 has not
	}
	if err := o.adjustTo(t); err != nil {
		return nil, err
	}
	origin, err := continueOrigin(old, o, t)
	if err != nil {
		return nil, err
	}
	disk, err := o.reopenDisk()
	if err != nil && w.Candidate {
		return nil, err
	} else if err != nil {
		o.Logger.Warn("the mount goes on without its cache directory, until it is upgraded", "error", err)
	}
	withdraw := offerToAdopt(w.Files[journalFile], o, t)
	err = w.Prepared(journal.Encode(origin))
	if withdraw(); err != nil {
		return nil, err
	}
	s, err := newServer(o, t, disk, origin, w.Files)
	if err != nil {
		return nil, err
	}
	if fd, ok := w.Files[markFile]; ok {
		s.mark = os.NewFile(uintptr(fd), markFile)
	}
	if loss := s.fs.client.Loss(); loss != nil {
		s.startFailed(loss)
		return s, nil
	}
	start := func() {
		if s.start(); s.replayer != nil {
			go s.restartNotify()
		}
		o.Logger.Info("took the mount over", "dir", o.Dir, "pid", os.Getpid(), "handles", s.fs.handles.len())
	}
	if w.Candidate {
		w.OnServing(start)
	} else {
		start()
	}
	return s, nil
}

func (s *Server) restartNotify() {
	if err := startNotify(s.fs.client.Ops.Context, s.replayer, s.fs.client.Events); err != nil && s.fs.client.Ops.Context.Err() == nil {
		s.fs.opts.Logger.Error("inotify no longer reports the changes of other clients", "error", err)
	}
	s.replayer.Observe(api.Event{Kind: api.EventGap}, false)
}

// retire leaves the mount to a successor, and ends the Server. After an error it goes on serving.
func (s *Server) retire() error {
	if loss := s.loss(); loss != nil {
		return loss
	}
	if !s.ending.TryLock() {
		return errors.New("it is being unmounted")
	}
	defer s.ending.Unlock()
	f := s.fs
	step := func(do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(f.client.Ops.Context, handoverTimeout)
		defer cancel()
		return do(ctx)
	}
	if err := step(func(ctx context.Context) error { return f.client.PrepareToRetire(ctx, f.unsentAtUpgrade()) }); err != nil {
		return err
	}
	resume := func() {}
	if s.replayer != nil {
		resume = s.replayer.Pause()
	}
	began := time.Now()
	if err := step(f.retire); err != nil {
		f.conn.Resume()
		resume()
		return err
	}
	f.opts.Keeper.Retired()
	f.opts.Logger.Info("handed the mount over", "dir", s.dir, "took", time.Since(began).Round(time.Millisecond))
	close(s.done)
	return nil
}

func (f *filesystem) retire(ctx context.Context) error {
	defer f.client.Ops.Credit.Hurry()() // all programs wait for the calls that pause for the user's rate
	if err := f.conn.Pause(ctx); err != nil {
		return fmt.Errorf("the calls in progress have not ended: %w", err)
	}
	undo := f.progress.merge()
	err := f.client.Retire(ctx, f.unsentAtUpgrade())
	if err != nil {
		undo()
	}
	return err
}
