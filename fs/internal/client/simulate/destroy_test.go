package simulate

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// become makes the further calls those of a local user.
func (l *laptop) become(uid uint32) { l.ctx = op.WithUser(l.t.Context(), op.UserWithID(uid)) }

// destructions are the ways to destroy the digits in a file.
func destructions() map[string]func(l *laptop, name string) error {
	through := func(flags uint32, change func(*laptop, *client.Handle) error) func(*laptop, string) error {
		return func(l *laptop, name string) error {
			h, err := l.tryOpen(l.ctx, name, flags)
			if err != nil {
				return err
			}
			defer l.core.Release(h)
			if err := change(l, h); err != nil {
				return err
			}
			return l.close(h)
		}
	}
	return map[string]func(*laptop, string) error{
		"unlink": func(l *laptop, name string) error { return l.core.Unlink(l.ctx, l.at(name)) },
		"rename": func(l *laptop, name string) error {
			l.core.Release(l.createOpen(l.t, l.at(name+".new")))
			return l.core.Rename(l.ctx, l.at(name+".new"), l.at(name), api.RenameFlags{})
		},
		"truncate": func(l *laptop, name string) error {
			return errorOf(l.core.SetAttr(l.ctx, l.program, l.lookup(l.at(name)), client.AttrChange{SetAttr: api.SetAttr{Size: new(int64(0))}}))
		},
		"O_TRUNC":   through(syscall.O_WRONLY|syscall.O_TRUNC, ownPut(0, "new")),
		"ftruncate": through(syscall.O_WRONLY, ownSet(api.SetAttr{Size: new(int64(0))})),
		"overwrite": through(syscall.O_WRONLY, ownPut(0, "new")),
		"punch": through(syscall.O_WRONLY, func(l *laptop, h *client.Handle) error {
			return l.core.Allocate(l.ctx, l.program, h, content.Allocation{Length: 2, Zero: true, KeepSize: true})
		}),
	}
}

// store stores the digits under some names.
func (l *laptop) store(names ...string) {
	for _, name := range names {
		l.core.Release(l.opened(name))
	}
}

// lose has the mount drop an append to a new file. Only close reports that.
func (l *laptop) lose(name string) {
	h := l.opened(name)
	defer l.core.Release(h)
	chmod := api.SetAttr{Mode: new(uint32(0o600))}
	must(l.t, errors.Join(l.put(h, -1, "own"), l.set(h, chmod), otherSet(chmod)(l, h.File.ID)))
	l.slept.Add(int64(time.Minute))
	if l.close(h) == nil {
		l.t.Fatal("the write is stored")
	}
}

func TestLossStopsDestructionByItsUserOnly(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		l.become(1000)
		for name := range destructions() {
			l.store(name, name+" by another", name+" afterwards")
		}
		l.lose("lost")
		for name, destroy := range destructions() {
			l.become(1000)
			if err := destroy(l, name); !errors.Is(err, queue.ErrAfterRefusal) || l.stored(name) != digits {
				t.Errorf("%s returns %v, and leaves %q", name, err, l.stored(name))
			}
			l.become(1001)
			if err := destroy(l, name+" by another"); err != nil || l.stored(name+" by another") == digits {
				t.Errorf("%s by another user returns %v, or does nothing", name, err)
			}
		}
		l.become(1001)
		_ = l.syncRoot()
		l.become(1000)
		if l.core.Unlink(l.ctx, l.at("unlink")) == nil {
			t.Error("another user's sync counts as the report")
		}
		log := l.reopen(l.ctx, "overwrite", syscall.O_WRONLY)
		must(t, errors.Join(l.put(log, -1, "more"), l.core.Sync(l.ctx, l.program, log), l.core.Rename(l.ctx, l.at("overwrite"), l.at("rotated"), api.RenameFlags{})))
		if l.core.Release(log); l.syncRoot() == nil {
			t.Fatal("the sync hides the loss")
		}
		for name, destroy := range destructions() {
			if err := destroy(l, name+" afterwards"); err != nil {
				t.Errorf("%s after the report: %v", name, err)
			}
		}
		must(t, l.syncRoot())
	})
}

// syncRoot is sync of the mount point.
func (l *laptop) syncRoot() error {
	d := l.core.OpenDir(l.root)
	defer l.core.ReleaseDir(d)
	return l.core.SyncRoot(l.ctx, d, nil)
}

func TestLossOfAReplacedFileIsReportedByItsName(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		for name, report := range reports(t) {
			l.store(name + " source")
			h := l.opened(name)
			must(t, errors.Join(l.put(h, -1, "own"), l.admin.Hold(t.Context(), []object.InodeID{h.File.ID})))
			must(t, errorOf(l.admin.Put(t.Context(), bucket, name, strings.NewReader("other"), api.PutOptions{})))
			l.slept.Add(int64(time.Minute))
			closed := l.close(h)
			if l.core.Release(h); closed == nil || l.core.Unlink(l.ctx, l.at(name+" source")) == nil {
				t.Fatalf("%s: the close returns %v, or the source is removed", name, closed)
			}
			if err := errors.Join(report(l, name), l.core.Unlink(l.ctx, l.at(name+" source"))); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
	})
}

func TestMappedPagesAreStoredBehindALoss(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		h := l.opened("mapped")
		l.lose("lost")
		must(t, errorOf(l.core.Write(l.ctx, h, content.Write{Data: []byte("new"), Mapped: true})))
		if l.core.Release(h); l.core.SyncAll(l.ctx) == nil || l.stored("mapped") != "new3456789" {
			t.Errorf("the file has %q, or the other's loss is not reported", l.stored("mapped"))
		}
	})
}

func TestDroppedSharedMemoryIsNoLoss(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		l.store("source")
		h := l.opened("db-shm")
		must(t, errors.Join(errorOf(l.core.Write(l.ctx, h, content.Write{Data: []byte("own"), Mapped: true})), l.otherPuts(h.File.ID, 0, "other")))
		l.slept.Add(int64(time.Minute))
		l.core.Release(h)
		if got, _ := l.read(l.at("db-shm")); got != "other56789" {
			t.Errorf("the file reads as %q: %v", got, l.failure)
		}
		must(t, errors.Join(l.core.Unlink(l.ctx, l.at("source")), l.core.SyncAll(l.ctx)))
	})
}

// reports are the ways to report the loss of one file.
func reports(t *testing.T) map[string]func(l *laptop, name string) error {
	ways := destructions()
	delete(ways, "overwrite")
	delete(ways, "punch")
	ways["fsync"] = func(l *laptop, name string) error {
		h := l.reopen(l.ctx, name, syscall.O_RDONLY)
		defer l.core.Release(h)
		if l.core.Sync(l.ctx, l.program, h) == nil {
			t.Error("fsync hides the loss")
		}
		return nil
	}
	return ways
}

func TestEndOfTheLostFileCountsAsTheReport(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		for name, report := range reports(t) {
			source := name + " source"
			l.store(source)
			l.lose(name + " 1")
			l.lose(name + " 2")
			if err := report(l, name+" 2"); err != nil {
				t.Errorf("%s beside another loss: %v", name, err)
			}
			if l.core.Unlink(l.ctx, l.at(source)) == nil {
				t.Errorf("%s has reported both losses", name)
			}
			if err := errors.Join(report(l, name+" 1"), l.core.Unlink(l.ctx, l.at(source))); err != nil {
				t.Errorf("%s of the last lost file: %v", name, err)
			}
		}
	})
}

// Only the requests for content fail, so that a removal or a truncation would get through.
func TestDestructionWaitsForDataWhoseCloseHasFailed(t *testing.T) {
	onLaptopWith(t, false, func(t *testing.T, l *laptop) {
		for _, name := range []string{"unlink", "rename", "truncate", "ftruncate"} {
			l.store(name)
			h := l.opened(name + " copy")
			must(t, l.put(h, -1, "new"))
			l.refusing.Store(true)
			interrupted, stop := context.WithTimeout(l.ctx, time.Second)
			if l.core.Close(interrupted, l.program, h, owner) == nil {
				t.Fatal("the close has succeeded")
			}
			stop()
			destroyed := background(func() error { return destructions()[name](l, name) })
			if time.Sleep(5 * time.Second); l.stored(name) != digits {
				t.Errorf("%s has not waited", name)
			}
			l.refusing.Store(false)
			if err := <-destroyed; err != nil || l.stored(name+" copy") != digits+"new" {
				t.Errorf("%s returns %v while the copy has %q", name, err, l.stored(name+" copy"))
			}
			l.core.Release(h)
		}
	})
}

func TestOverdueOverwritesDoNotWaitForEachOther(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		files := []*client.Handle{l.opened("a"), l.opened("b")}
		must(t, errors.Join(l.put(files[0], 0, "new"), l.put(files[1], 0, "new")))
		l.unplug()
		for _, h := range files {
			if l.core.Sync(l.ctx, l.program, h) == nil {
				t.Fatal("fsync has succeeded without the cluster")
			}
		}
		l.plug()
		must(t, l.core.SyncAll(l.ctx))
		if a, b := l.stored("a"), l.stored("b"); a != "new3456789" || b != a {
			t.Errorf("the files have %q and %q", a, b)
		}
		for _, h := range files {
			l.core.Release(h)
		}
	})
}

func TestRefusedStepUndoesOnlyItsUsersRemovals(t *testing.T) {
	onLaptopWith(t, true, func(t *testing.T, l *laptop) {
		l.store("own", "foreign")
		l.queueUnheard(func() {
			l.become(1000)
			l.create(l.at("copy"), func(d descriptor) { d.write(digits, false) })
			l.unlink(l.at("own"))
			l.become(1001)
			l.unlink(l.at("foreign"))
		}, func() {
			_, _, err := l.admin.Make(t.Context(), l.root, "copy", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
			must(t, err)
		})
		must(t, errors.Join(l.failure, l.core.Pipeline.Drain(l.ctx)))
		if own, foreign := l.stored("own"), l.stored("foreign"); own != digits || foreign != "gone" {
			t.Errorf("the source has %q, and the other user's file %q", own, foreign)
		}
	})
}
