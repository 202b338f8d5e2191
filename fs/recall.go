package fs

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount may believe what it was told for longer than a second only while events say what has changed: DESIGN.md, "Gaps".

// unheardTTL is for how long anything is believed of which no event would tell, and how long the stream may be silent.
const unheardTTL = time.Second

// maxRecallDelay bounds the time between two looks at a name that may be stale, and that for one.
const maxRecallDelay = 8 * time.Second

// lasting reports whether the kernel is told to believe things for longer than unheardTTL, and has to be told when events were lost.
// Who has some buckets only gets none, and has asked for his CacheTTL without them.
func (f *filesystem) lasting() bool { return f.o.CacheTTL > unheardTTL && !f.nodes.guided }

// ttl is for how long what is asked for now may be believed.
func (f *filesystem) ttl() time.Duration {
	if f.lasting() && !f.notes.prompt.Load() {
		return unheardTTL
	}
	return f.o.CacheTTL
}

// named notes a name that the kernel is told, where that is needed, and returns for how long it may believe it.
func (f *filesystem) named(n *object.Inode, at spot) time.Duration {
	recallable := f.lasting() && (n.IsDir() || n.Nlink == 1) // one name of each is kept
	if recallable || n.Keeps || f.nodes.guided && !n.IsDir() {
		if before := f.nodes.called(n.ID, at, n.Keeps); before != nil && f.lasting() && !n.IsDir() { // of a directory the kernel has one name, too
			f.notes.tell(note{ino: before.dir, name: before.name}, always)
		}
	}
	if f.lasting() && !recallable {
		return unheardTTL
	}
	return f.ttl()
}

// hush is called when events cease to come in time.
func (t *notifier) hush() {
	if t.prompt.Swap(false) && t.f.lasting() {
		t.doubt()
	}
}

// doubt ends what the mount believes itself, and has recall see to what the kernel does.
func (t *notifier) doubt() {
	t.f.epoch.Add(1)
	t.f.nodes.doubt()
	t.recallSoon()
}

func (t *notifier) recallSoon() {
	if !t.begun.Load() {
		return // nothing was told for long yet
	}
	select {
	case t.doubted <- struct{}{}:
	default:
	}
}

// recall takes back what the kernel was told for long, whenever events were lost. What it is told from then on lasts for unheardTTL
// until they come again.
func (t *notifier) recall() {
	var used []object.InodeID
	var again <-chan time.Time
	for delay := unheardTTL; t.f.lasting(); {
		select {
		case <-t.f.ctx.Done():
			return
		case <-t.doubted:
			used, delay = t.dropUnused(), unheardTTL/2
		case <-again:
			delay = min(2*delay, maxRecallDelay)
		}
		// A name that was right is believed on, so it is looked at again while no event would tell of it.
		if failed := t.verifyAll(used); t.prompt.Load() {
			used = failed
		}
		if again = nil; len(used) > 0 {
			again = time.After(delay)
		}
	}
}

// dropUnused has the kernel drop all attributes and names, but for the names that somebody may be using, which it returns: who works
// in a directory would lose its getcwd, and an open file would be "(deleted)" in /proc.
func (t *notifier) dropUnused() (used []object.InodeID) {
	for _, ino := range t.f.nodes.all() {
		for t.backlog() > maxNotes/2 {
			if !pause(t.f.ctx, time.Millisecond) {
				return nil
			}
		}
		t.tell(note{ino: ino}, always)
		if at, inUse := t.f.nodes.nameOf(ino); inUse {
			used = append(used, ino)
		} else if at != nil {
			t.tell(note{ino: at.dir, name: at.name}, always)
		}
	}
	return used
}

// verifyAll returns those of which the cluster did not tell. It gives way to another recall.
func (t *notifier) verifyAll(inos []object.InodeID) (failed []object.InodeID) {
	var mu sync.Mutex // guards failed
	_ = sideBySide(inos, func(ino object.InodeID) error {
		if len(t.doubted) > 0 || t.verify(ino) != nil {
			mu.Lock()
			defer mu.Unlock()
			failed = append(failed, ino)
		}
		return t.f.ctx.Err()
	})
	return failed
}

// verify has the kernel drop the name of an inode unless it still leads there.
func (t *notifier) verify(ino object.InodeID) error {
	at, _ := t.f.nodes.nameOf(ino)
	if at == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(t.f.ctx, maxRecallDelay)
	defer cancel()
	n, err := t.f.b.Lookup(ctx, at.dir, at.name)
	if err != nil && !gone(err) && !object.IsKind(err, object.KindBucketNotFound) {
		return err
	}
	if now, _ := t.f.nodes.nameOf(ino); (err != nil || n.ID != ino) && now == at { // else it was moved from here meanwhile
		t.tell(note{ino: at.dir, name: at.name}, always)
	}
	return nil
}

// backlog is how many notes wait for the kernel.
func (t *notifier) backlog() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queue)
}
