package kernel

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxRecallDelay bounds both the interval between checks of a name and the duration of one check.
const maxRecallDelay = 8 * time.Second

func (k *Kernel) recallSoon() {
	if !k.NoRecalls.Load() {
		k.recallNeeded.Notify()
	}
}

// runRecalls invalidates the kernel's cache whenever events were lost. Replies then carry
// metacache.ShortTTL until events resume.
func (k *Kernel) runRecalls() {
	var unverified []object.InodeID
	var again <-chan time.Time
	for delays := wait.Doubling(metacache.ShortTTL/2, maxRecallDelay, 0); k.Cache.LongTTL(); {
		select {
		case <-k.ctx.Done():
			return
		case <-k.recallNeeded:
			unverified = k.expireAll()
			delays.Reset()
		case <-again:
		}
		// A verified name keeps its long TTL, so recheck it until events resume.
		if failed := k.verifyAll(unverified); k.Cache.StreamCurrent.Load() {
			unverified = failed
		}
		if again = nil; len(unverified) > 0 {
			again = time.After(delays.NextBackOff())
		}
	}
}

// expireAll invalidates all attributes and names. If the kernel cannot expire names, it returns their
// inodes instead, for verifyAll.
func (k *Kernel) expireAll() (unverified []object.InodeID) {
	for _, ino := range k.Inodes.All() {
		for k.backlog() > maxQueued/2 {
			if wait.Sleep(k.ctx, time.Millisecond) != nil {
				return nil
			}
		}
		k.enqueue(invalidation{ino: ino}, events.Always)
		if at := k.Inodes.NameOf(ino); at != nil && !k.CanExpire() {
			unverified = append(unverified, ino)
		} else if at != nil {
			k.enqueue(invalidation{ino: at.Dir, name: at.Name}, events.Always)
		}
	}
	return unverified
}

// verifyAll verifies names and returns the inodes that could not be checked. It yields to a newer
// recall.
func (k *Kernel) verifyAll(inos []object.InodeID) (failed []object.InodeID) {
	var mu sync.Mutex // guards failed
	_ = op.Parallel(maxChecks, inos, func(ino object.InodeID) error {
		if len(k.recallNeeded) > 0 || k.verify(ino) != nil {
			mu.Lock()
			defer mu.Unlock()
			failed = append(failed, ino)
		}
		return k.ctx.Err()
	})
	return failed
}

// verify invalidates an inode's name unless it still leads to that inode.
func (k *Kernel) verify(ino object.InodeID) error {
	at := k.Inodes.NameOf(ino)
	if at == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(k.ctx, maxRecallDelay)
	defer cancel()
	found, err := k.Resolve(ctx, *at)
	if err != nil {
		return err
	}
	// Otherwise this mount has renamed it meanwhile.
	if now := k.Inodes.NameOf(ino); found != ino && now == at {
		k.enqueue(invalidation{ino: at.Dir, name: at.Name}, events.Always)
	}
	return nil
}

// backlog returns the length of the queue.
func (k *Kernel) backlog() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.queue)
}
