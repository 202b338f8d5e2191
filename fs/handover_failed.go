package fs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount fails if a crash of its worker has lost changes that it had accepted. See "A failed mount" in
// internal/keeper/DESIGN.md.

// windDownWait bounds how long a probe, and the exit, wait for a failed mount's last requests.
const windDownWait = content.NextMountWait

// failure is the state of a failed mount.
type failure struct {
	loss      error
	woundDown chan struct{}
}

func (f *failure) awaitWindDown() {
	select {
	case <-f.woundDown:
	case <-time.After(windDownWait):
	}
}

// loss returns why the mount fails every call, or nil.
func (s *Server) loss() error {
	if f := s.failure.Load(); f != nil {
		return f.loss
	}
	return nil
}

// startFailed replaces start after a loss.
func (s *Server) startFailed(loss error) {
	s.replayer = nil
	s.fail(loss)
	s.fs.conn.Start()
	go func() {
		s.fs.conn.Wait()
		s.mark.Close()
		s.endFailed()
	}()
}

// fail has every call fail, and ends the client.
func (s *Server) fail(loss error) {
	f, failed := s.fs, &failure{fmt.Errorf("%w: %w", keeper.ErrMountFailed, loss), make(chan struct{})}
	s.failure.Store(failed)
	f.conn.Fail(&device.Failure{Probe: keeper.FailureProbe, BeforeProbe: failed.awaitWindDown,
		DroppedPages: func(node uint64) { f.client.LogDroppedPages(f.inodeID(node)) }})
	f.opts.Keeper.NoteFailure()
	go func() {
		defer close(failed.woundDown)
		// The kernel needs a directory's attributes to walk through it, so that its names are out of
		// reach too. The pages go before the locks, under which programs could still read them.
		for _, node := range f.cachedNodes() {
			_ = f.conn.InvalidateInode(node, 0, 0) // the kernel may have forgotten it
		}
		f.opts.Logger.Error("the mount has failed, and returns EIO so that no program sees outdated files; stop its programs, and mount it again", "dir", s.dir)
		f.client.WindDown()
	}()
}

// endFailed follows the end of a failed mount's connection.
func (s *Server) endFailed() {
	s.failure.Load().awaitWindDown()
	s.fs.client.LogUnsentSteps()
	s.err = s.loss()
	close(s.done)
}

// cachedNodes returns all nodes that the kernel may have, first the root and the open files.
func (f *filesystem) cachedNodes() []uint64 {
	nodes := []uint64{fuse.FUSE_ROOT_ID}
	for _, fl := range f.client.Files.All() {
		nodes = append(nodes, f.kernel.NodeID(fl.ID))
	}
	for _, ino := range f.client.Inodes.All() {
		nodes = append(nodes, f.kernel.NodeID(ino))
	}
	return slices.Concat(nodes, f.snapshotNodes.all(), f.versionNodes.all())
}

// removeFailed unmounts the failed mount on o.Dir. A program that still uses it would find older files
// under the same paths on the next mount, so that takes o.Force.
func removeFailed(ctx context.Context, o Options) (err error) {
	users := keeper.UsersOf(o.Dir)
	if o.Force {
		o.Logger.Warn("replacing a failed mount by force; restart the programs that have used it", "dir", o.Dir, "processes", users.String())
		return unmountDead(ctx, o.Dir)
	}
	if len(users) > 0 {
		return object.Errorf(object.KindBusy, "the mount on %s has failed, and these processes still use it: %s; stop them, since they would find outdated files on a new mount, or use --force", o.Dir, users)
	}
	// A call that is just failing keeps the mount busy for a moment.
	pauses := wait.Doubling(5*time.Millisecond, time.Second, 0)
	for pause := pauses.NextBackOff(); pause < pauses.MaxInterval && ctx.Err() == nil; pause = pauses.NextBackOff() {
		if err = device.Unmount(o.Dir); err == nil {
			o.Logger.Warn("removed a mount that had failed; its log names the changes that may be lost", "dir", o.Dir)
			return nil
		}
		_ = wait.Sleep(ctx, pause) // the loop checks ctx
	}
	return object.Errorf(object.KindBusy, "the mount on %s has failed, and is still used by a process that this user cannot see, an export or a mount below it; end that, or use --force: %w", o.Dir, err)
}
