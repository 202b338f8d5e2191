package search

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/client/clienttest"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// heir is a program that keeps a locked file without a name open while its mount's worker is replaced.
type heir struct {
	*job
	process
	handle *client.Handle
	// written has all that it has appended, of which a prefix is synced.
	written string
	synced  int
}

// handOver upgrades and crashes a mount under a program. The arena stays as it is.
func (j *job) handOver() bool {
	start, h := time.Now(), &heir{job: j}
	if h.process.mount = j.site.mountWith(defaultMounts, j.rng, true); h.process.mount == nil {
		return false
	}
	defer h.unmount()
	var err error
	h.handle, _, err = h.core.Tmpfile(j.ctx, object.InodeID(j.arena.dirs[0]), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600}, syscall.O_RDWR)
	if err != nil || h.core.Lock(j.ctx, h.handle, lockOfByte(0), nil) != nil {
		return false
	}
	for range 6 {
		if err = h.round(); err != nil {
			break
		}
	}
	tl := &j.timeline
	if err != nil && err != errCrashed && !j.isRefusal(err) && !tl.isUnsettled(start) && !tl.excuse(start).Failure && !j.has(shortLeases) && j.ctx.Err() == nil {
		j.failf(ruleFailedCall, "after a handover of %s: %v", h.Name, err)
	}
	return true
}

func lockOfByte(at int64) object.Lock {
	return object.Lock{Class: object.LockPOSIX, Owner: owner, Exclusive: true, First: at, Last: at}
}

// round replaces the worker once. It returns errCrashed if the mount has failed, since its journal was damaged.
func (h *heir) round() error {
	ctx, core, handle, rng := h.job.ctx, h.core, h.handle, h.rng
	if !oneIn(rng, 4) {
		record := fmt.Sprint(len(h.written), strings.Repeat(" ", pick(rng, 1, 1, 40_000)))
		if _, err := core.Write(ctx, handle, content.Write{Data: []byte(record), Append: true}); err != nil {
			return err
		}
		h.written += record
	}
	if oneIn(rng, 2) {
		if err := core.Upgrade(ctx, pick(rng, client.HandOver, client.FlushFirst)); err != nil {
			return err
		}
		return h.check()
	}
	damages := oneIn(rng, 6)
	if damages {
		core.Tamper = clienttest.Damage
	}
	calls := make(chan error) // it is killed during a flush, or a request for another lock
	go func() { calls <- errors.Join(core.Flush(ctx, handle), core.Lock(ctx, handle, lockOfByte(9), nil)) }()
	h.sleep(time.Microsecond + upTo(rng, pick(rng, time.Millisecond, 10*time.Millisecond, 200*time.Millisecond)))
	core.Kill()
	loss, err := core.Loss(), <-calls
	switch {
	case loss == nil && damages:
		h.failf("a mount serves from a damaged journal", "%s", h.Name)
	case loss == nil && err != nil:
		return err
	case loss == nil:
		return h.check()
	case !damages && !strings.Contains(loss.Error(), "lost its locks"):
		h.failf("a mount has failed although its journal was whole", "%s: %v", h.Name, loss)
	}
	h.checkStored(handle.File.ID)
	h.checkFreed(handle.File.ID)
	return errCrashed
}

// checkFreed follows a mount's failure. Its lock must be free well before its lease would end.
func (h *heir) checkFreed(ino object.InodeID) {
	start := time.Now()
	h.sleep(10 * time.Second)
	if held, err := h.admin.TestLock(h.job.ctx, ino, lockOfByte(0)); err == nil && held != nil && !h.timeline.isUnsettled(start) && !h.timeline.excuse(start).Failure {
		h.failf("a failed mount keeps its lock", "%s on %s has %v", ino, h.Name, held)
	}
}

func (h *heir) checkStored(ino object.InodeID) {
	stored := make([]byte, 2*len(h.written)+1)
	if n, failed := h.admin.ReadRange(h.job.ctx, ino, 0, stored, 0); failed == nil && (n < h.synced || !strings.HasPrefix(h.written, string(stored[:n]))) {
		h.failf("a handover has lost or repeated a write", "%s on %s has %d bytes, of %d written and %d synced", ino, h.Name, n, len(h.written), h.synced)
	}
}

// check compares the cluster with what a successor that serves tells the program.
func (h *heir) check() error {
	ctx, ino := h.job.ctx, h.handle.File.ID
	h.checkStored(ino)
	if err := h.core.Sync(ctx, h, h.handle); err != nil {
		return err
	}
	h.synced = len(h.written)
	h.checkStored(ino)
	if err := h.core.Unlock(ctx, h.handle, lockOfByte(9)); err != nil {
		return err
	}
	held, err1 := h.admin.TestLock(ctx, ino, lockOfByte(0))
	left, err2 := h.admin.TestLock(ctx, ino, lockOfByte(9))
	_, err := h.core.Read(ctx, h.handle, client.Reading{}, make([]byte, 1)) // which confirms the lock
	if errors.Join(err, err1, err2) == nil && (held == nil || left != nil) {
		h.failf("a handover has changed a file's locks", "%s on %s has %v, and %v that was released", ino, h.Name, held, left)
	}
	return err
}
