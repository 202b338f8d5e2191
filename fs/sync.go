package fs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file makes the whole mount durable, and covers data that no close(2) will wait for.

// FsyncDir flushes the whole mount if it is called on the root, since sync(2) and syncfs(2) do not
// reach FUSE. Other directories need nothing: names are durable when their operation returns.
func (f *filesystem) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if in.NodeId != fuse.FUSE_ROOT_ID {
		return fuse.OK
	}
	ctx, stop := f.waiting(caller{cancel, in.Pid})
	defer stop()
	if err := f.collectMappedPages(ctx); err != nil {
		return status(err)
	}
	return statusOfInode(f.flushAll(ctx))
}

// collectMappedPages has the kernel send the dirty pages of shared mappings. Its only message for
// that is an invalidation, which writes dirty pages back before it drops them.
func (f *filesystem) collectMappedPages(ctx context.Context) error {
	seen := map[*file]bool{}
	for _, h := range f.handles.files() {
		if fl := h.f; h.mappable && !seen[fl] {
			seen[fl] = true
			if err := awaitKernel(ctx, fl, func() { f.notes.send(note{ino: fl.ino, pages: true}) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// flushAll sends the changes of all files. It also reports, once, changes that were dropped
// without any program getting an error.
func (f *filesystem) flushAll(ctx context.Context) error {
	err := f.eachFile(func(fl *file) error { return f.confirm(ctx, fl, &fl.told) })
	if ctx.Err() != nil {
		return err // the caller has left, so the next one gets the report
	}
	return errors.Join(err, f.dropped.take())
}

// eachFile flushes all open files, several at a time, and returns the first error.
func (f *filesystem) eachFile(flush func(*file) error) error {
	g := errgroup.Group{}
	g.SetLimit(maxSending)
	for _, fl := range f.nodes.files() {
		g.Go(func() error { return object.WithOp(flush(fl), "flush", "", fl.ino.String()) })
	}
	return g.Wait()
}

// flushAfterClose stores pages of a mapping that has outlived its descriptors. The kernel waits for
// this reply in munmap, exit and umount, but never for the RELEASE that follows.
//
// No signal ends that wait. So once the cluster has been silent for a while this stops waiting, for
// the file's later pages too, and leaves them to the flush at RELEASE.
func (f *filesystem) flushAfterClose(fl *file) fuse.Status {
	now := time.Now()
	fl.waitingSince.CompareAndSwap(nil, &now)
	since := &now
	if first := fl.waitingSince.Load(); first != nil {
		since = first
	}
	for {
		left := min(f.o.OpTimeout, f.o.exitPatience) - f.stalled(*since)
		if left <= 0 {
			return fuse.OK
		}
		ctx, cancel := context.WithTimeout(f.ctx, left)
		err := f.flush(ctx, fl)
		timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded)
		cancel()
		if err == nil {
			fl.waitingSince.Store(nil)
		}
		if err == nil || !timedOut {
			return statusOfInode(err)
		}
	}
}

// droppedFiles counts files whose changes were dropped although no close or fsync had reported an
// error for them. It is safe for concurrent use; its lock is taken last.
type droppedFiles struct {
	mu    sync.Mutex
	count int
	cause error // of the first
}

func (d *droppedFiles) add(cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count++; d.count == 1 {
		d.cause = cause
	}
}

// take returns an error for the files dropped since the last call, or nil.
func (d *droppedFiles) take() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count == 0 {
		return nil
	}
	err := fmt.Errorf("changes to %d closed file(s) could not be stored and are lost; the mount's log lists them: %w", d.count, d.cause)
	d.count, d.cause = 0, nil
	return err
}
