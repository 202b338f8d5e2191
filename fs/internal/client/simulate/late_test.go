package simulate

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const digits = "0123456789"

// laptop is the mount of a user of one bucket, beside another client, who is the administrator.
type laptop struct {
	*scenario
	*program
}

// onLaptop runs a test in both modes.
func onLaptop(t *testing.T, run func(t *testing.T, l *laptop)) {
	t.Run("default", func(t *testing.T) { onLaptopWith(t, false, run) })
	t.Run("writeback", func(t *testing.T) { onLaptopWith(t, true, run) })
}

func onLaptopWith(t *testing.T, writeback bool, run func(t *testing.T, l *laptop)) {
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, quota: true, rng: rand.New(rand.NewPCG(3, 0))}
		s.startCluster()
		l := &laptop{s, s.newProgram(s.mount("laptop", writeback, s.users[1]))}
		defer l.unmount()
		l.list(s.root)
		run(t, l)
	})
}

func (l *laptop) at(name string) object.Spot { return object.Spot{Dir: l.root, Name: name} }

// opened stores a file with the digits, and returns a handle of it.
func (l *laptop) opened(name string) *client.Handle {
	l.create(l.at(name), func(d descriptor) { d.write(digits, true) })
	must(l.t, l.failure)
	return l.reopen(l.ctx, name, syscall.O_RDWR)
}

func (l *laptop) reopen(ctx context.Context, name string, flags uint32) *client.Handle {
	l.t.Helper()
	h, err := l.tryOpen(ctx, name, flags)
	must(l.t, err)
	return h
}

func (l *laptop) tryOpen(ctx context.Context, name string, flags uint32) (*client.Handle, error) {
	o, err := l.core.BeginOpen(ctx, l.lookup(l.at(name)), flags)
	if err != nil {
		return nil, err
	}
	return l.core.Open(ctx, o, nil)
}

// put appends if off is negative.
func (l *laptop) put(h *client.Handle, off int64, data string) error {
	return errorOf(l.core.Write(l.ctx, h, content.Write{Off: max(off, 0), Append: off < 0, Data: []byte(data)}))
}

func (l *laptop) set(h *client.Handle, a api.SetAttr) error {
	return errorOf(l.core.SetAttr(l.ctx, l.program, h.File.ID, client.AttrChange{SetAttr: a, Handle: h}))
}

func (l *laptop) close(h *client.Handle) error { return l.core.Close(l.ctx, l.program, h, owner) }

func (l *laptop) unplug() {
	for _, n := range l.cluster.Nodes {
		sim.Net(l.t).Cut(n.Host, l.host)
	}
}

func (l *laptop) plug() {
	sim.Net(l.t).Heal()
	simcluster.Eventually(l.t, "contact", func() error { return errorOf(l.api.GetAttr(l.ctx, l.root)) })
}

// otherPuts is put for the other client.
func (l *laptop) otherPuts(ino object.InodeID, off int64, data string) error {
	_, _, err := l.admin.Write(l.t.Context(), ino, max(off, 0), strings.NewReader(data), api.WriteOptions{Size: int64(len(data)), Append: off < 0})
	return err
}

// stored returns the content of a name at the cluster, or "gone".
func (l *laptop) stored(name string) string {
	l.t.Helper()
	n, err := l.admin.Lookup(l.t.Context(), l.root, name)
	if object.IsKind(err, object.KindNotFound) {
		return "gone"
	}
	must(l.t, err)
	buf := make([]byte, min(n.Size, 64))
	if len(buf) > 0 {
		must(l.t, errorOf(l.admin.ReadRange(l.t.Context(), n.ID, 0, buf, 0)))
	}
	return string(buf)
}

// race is a change by the laptop, and a later one by the other client.
type race struct {
	name  string
	own   func(l *laptop, h *client.Handle) error
	other func(l *laptop, ino object.InodeID) error
	// late and inContact are the contents that remain, and lost says that the first lacks the laptop's change.
	late, inContact string
	lost            bool
}

func ownPut(off int64, data string) func(*laptop, *client.Handle) error {
	return func(l *laptop, h *client.Handle) error { return l.put(h, off, data) }
}

func otherPut(off int64, data string) func(*laptop, object.InodeID) error {
	return func(l *laptop, ino object.InodeID) error { return l.otherPuts(ino, off, data) }
}

func otherSet(a api.SetAttr) func(*laptop, object.InodeID) error {
	return func(l *laptop, ino object.InodeID) error { return errorOf(l.admin.SetAttr(l.t.Context(), ino, a)) }
}

func then(first, second func(*laptop, *client.Handle) error) func(*laptop, *client.Handle) error {
	return func(l *laptop, h *client.Handle) error { must(l.t, first(l, h)); return second(l, h) }
}

func ownSet(a api.SetAttr) func(*laptop, *client.Handle) error {
	return func(l *laptop, h *client.Handle) error { return l.set(h, a) }
}

func races() []race {
	chmod := func(mode uint32) api.SetAttr { return api.SetAttr{Mode: &mode} }
	truncate := func(size int64) api.SetAttr { return api.SetAttr{Size: &size} }
	large := strings.Repeat("L", 9<<20)
	return []race{
		{"same bytes", ownPut(0, "aa"), otherPut(1, "BB"), "0BB3456789", "aaB3456789", true},
		{"other bytes", ownPut(0, "aa"), otherPut(2, "BB"), "aaBB456789", "aaBB456789", false},
		{"between ranges", then(ownPut(0, "a"), ownPut(9, "a")), otherPut(4, "B"), "a123B5678a", "a123B5678a", false},
		{"second range", then(ownPut(0, "a"), ownPut(9, "a")), otherPut(9, "B"), "012345678B", "a12345678a", true},
		{"append to an overwritten file", ownPut(0, "aa"), otherPut(-1, "BB"), "aa23456789BB", "aa23456789BB", false},
		{"two appends", ownPut(-1, "aa"), otherPut(-1, "BB"), digits + "BBaa", digits + "BBaa", false},
		{"append to a truncated file", ownPut(-1, "aa"), otherSet(truncate(1)), "0aa", "0aa", false},
		{"save", then(ownSet(truncate(0)), ownPut(0, "aa")), otherPut(-1, "BB"), digits + "BB", "aa", true},
		{"truncation", ownSet(truncate(5)), otherPut(7, "B"), "0123456B89", "01234", true},
		{"draft", func(l *laptop, h *client.Handle) error {
			for off := 0; off < len(large); off += 1 << 20 {
				must(l.t, l.put(h, int64(off), large[:1<<20]))
			}
			time.Sleep(time.Second) // for the spill
			return nil
		}, otherPut(0, "B"), "B123456789", large[:64], true},
		{"two modes", then(ownPut(-1, "aa"), ownSet(chmod(0o666))), otherSet(chmod(0o600)), digits, digits + "aa", true},
		{"mode of the other", ownPut(0, "aa"), otherSet(chmod(0o600)), "aa23456789", "aa23456789", false},
		{"own mode", then(ownPut(0, "aa"), ownSet(chmod(0o666))), otherPut(5, "B"), "aa234B6789", "aa234B6789", false},
		{"removal", ownPut(-1, "aa"), func(l *laptop, ino object.InodeID) error {
			must(l.t, l.admin.Hold(l.t.Context(), []object.InodeID{ino}))
			return errorOf(l.admin.Remove(l.t.Context(), l.root, "removal"))
		}, "gone", "gone", true},
	}
}

// runRace makes the laptop's change, calls meanwhile, and releases the file. It returns whether a sync reports a loss.
func (l *laptop) runRace(r race, meanwhile func(h *client.Handle, other func())) (lost bool) {
	h := l.opened(r.name)
	must(l.t, r.own(l, h))
	meanwhile(h, func() { must(l.t, r.other(l, h.File.ID)) })
	l.core.Release(h)
	lost = l.core.SyncAll(l.ctx) != nil
	must(l.t, l.core.SyncAll(l.ctx))
	return lost
}

func TestLateWriteAppliesOnlyToTheStateThatItSaw(t *testing.T) {
	for name, meanwhile := range map[string]func(l *laptop, h *client.Handle, other func()){
		"after a failed fsync": func(l *laptop, h *client.Handle, other func()) {
			l.unplug()
			waiting, giveUp := context.WithTimeout(l.ctx, 3*time.Second)
			defer giveUp()
			if l.core.Sync(waiting, l.program, h) == nil {
				l.t.Fatal("fsync has succeeded without the cluster")
			}
			other()
			l.plug()
		},
		"after a sleep": func(l *laptop, h *client.Handle, other func()) {
			other()
			l.slept.Add(int64(45 * time.Second))
			_ = l.close(h) // shells ignore the result
		},
	} {
		t.Run(name, func(t *testing.T) {
			onLaptop(t, func(t *testing.T, l *laptop) {
				for _, r := range races() {
					lost := l.runRace(r, func(h *client.Handle, other func()) { meanwhile(l, h, other) })
					if got := l.stored(r.name); got != r.late || lost != r.lost {
						t.Errorf("%s: the file has %q, want %q; a loss is reported: %t", r.name, got, r.late, lost)
					}
				}
			})
		})
	}
}

// The removal leaves the file as a noncurrent version.
func TestLateWriteConflictsInAVersionedBucket(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		must(t, errorOf(l.admin.SetVersioning(t.Context(), bucket, true)))
		for _, r := range races() {
			lost := l.runRace(r, func(h *client.Handle, other func()) {
				other()
				l.slept.Add(int64(time.Minute))
				_ = l.close(h)
			})
			if got := l.stored(r.name); got != r.late || lost != r.lost {
				t.Errorf("%s: the file has %q, want %q; a loss is reported: %t", r.name, got, r.late, lost)
			}
		}
	})
}

// The request arrives, and its response is lost for longer than the mount waits.
func TestLateWriteLearnsTheOutcomeThatItHasMissed(t *testing.T) {
	for name, c := range map[string]struct {
		own           func(*laptop, *client.Handle) error
		before, after bool // the other client writes
		want          string
	}{
		"stored":  {own: ownPut(0, "aa"), after: true, want: "Ba23456789"},
		"refused": {own: then(ownSet(api.SetAttr{Size: new(int64(0))}), ownPut(0, "aa")), before: true, want: "B123456789"},
	} {
		t.Run(name, func(t *testing.T) {
			onLaptopWith(t, false, func(t *testing.T, l *laptop) {
				h := l.opened("doc")
				defer l.core.Release(h)
				if must(t, c.own(l, h)); c.before {
					must(t, l.otherPuts(h.File.ID, 0, "B"))
				}
				for _, n := range l.cluster.Nodes {
					sim.Net(t).CutOneWay(n.Host, l.host)
				}
				if l.close(h) == nil {
					t.Fatal("the close has succeeded")
				}
				if c.after {
					must(t, l.otherPuts(h.File.ID, 0, "B"))
				}
				l.plug()
				lost := l.core.SyncAll(l.ctx) != nil
				if err := l.core.SyncAll(l.ctx); err != nil || lost != c.before || l.stored("doc") != c.want {
					t.Errorf("the file has %q; a loss is reported: %t; the next sync returns %v", l.stored("doc"), lost, err)
				}
			})
		})
	}
}

func TestLastFlushWinsBetweenMountsInContact(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		for _, r := range races() {
			lost := l.runRace(r, func(h *client.Handle, other func()) {
				other()
				must(t, l.close(h))
			})
			if got := l.stored(r.name); got != r.inContact || lost {
				t.Errorf("%s: the file has %q, want %q; a loss is reported: %t", r.name, got, r.inContact, lost)
			}
		}
	})
}

// The mount sends nothing during the outage, so only its stream of events shows that.
func TestWriteIsLateAfterAnOutageThatNoCallHasMet(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		lost := l.runRace(races()[0], func(_ *client.Handle, other func()) {
			l.unplug()
			other()
			time.Sleep(time.Minute)
			l.plug()
		})
		if got := l.stored(races()[0].name); got != races()[0].late || !lost {
			t.Errorf("the file has %q; a loss is reported: %t", got, lost)
		}
	})
}

func TestLateWriteDoesNotConflictWithItsOwnMount(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		h := l.opened("doc")
		defer l.core.Release(h)
		must(t, l.put(h, 0, "aa"))
		flushed := background(func() error { return l.close(h) })
		time.Sleep(time.Microsecond)
		must(t, l.put(h, 1, "bb"))
		must(t, <-flushed)
		must(t, l.core.Unlink(l.ctx, l.at("doc")))
		l.slept.Add(int64(time.Minute))
		must(t, l.core.Sync(l.ctx, l.program, h))
		if got, err := (descriptor{l.program, h}).readAll(); got != "abb3456789" || err != nil {
			t.Errorf("the file has %q, %v", got, err)
		}
	})
}

// The other client writes so many records on both sides that the file's trail cannot keep them apart.
func TestLateWriteUnderARangeLockIsStored(t *testing.T) {
	onLaptop(t, func(t *testing.T, l *laptop) {
		h := l.opened("records")
		defer l.core.Release(h)
		must(t, l.core.Lock(l.ctx, h, object.Lock{Class: object.LockPOSIX, Owner: owner, Exclusive: true, First: 5, Last: 5}, nil))
		must(t, l.put(h, 5, "a"))
		for i := range int64(20) {
			must(t, l.otherPuts(h.File.ID, i%2*9, "B"))
		}
		l.slept.Add(int64(25 * time.Second))
		must(t, l.core.Sync(l.ctx, l.program, h))
		if got := l.stored("records"); got != "B1234a678B" {
			t.Errorf("the file has %q", got)
		}
	})
}

func TestWriteThatBuildsOnAMovedAppendIsRefused(t *testing.T) {
	const record, whole = "LEN=?;", digits + "BBLEN=?;"
	t.Run("buffered", func(t *testing.T) {
		onLaptop(t, func(t *testing.T, l *laptop) {
			h := l.opened("log")
			defer l.core.Release(h)
			must(t, l.put(h, -1, record))
			must(t, l.otherPuts(h.File.ID, -1, "BB"))
			l.slept.Add(int64(time.Minute))
			for range 2 {
				if l.put(h, 14, "6") == nil {
					t.Error("the write is accepted")
				}
				_, _, err := l.core.GetAttr(l.ctx, h.File.ID) // by another program
				must(t, err)
			}
			if must(t, l.core.Sync(l.ctx, l.program, h)); l.stored("log") != whole {
				t.Errorf("the file has %q", l.stored("log"))
			}
		})
	})
	for name, closes := range map[string]bool{"queued": true, "buffered behind the queue": false} {
		t.Run(name, func(t *testing.T) {
			onLaptopWith(t, true, func(t *testing.T, l *laptop) {
				h := l.opened("log")
				l.queueUnheard(func() {
					must(t, errors.Join(l.put(h, -1, record), l.close(h), l.put(h, 14, "6")))
					if closes {
						must(t, l.close(h))
					}
				}, func() { must(t, l.otherPuts(h.File.ID, -1, "BB")) })
				l.core.Release(h)
				if l.core.SyncAll(l.ctx) == nil || l.stored("log") != whole {
					t.Errorf("the file has %q, or no loss is reported", l.stored("log"))
				}
			})
		})
	}
}

// queueUnheard cuts the laptop off once it has queued some calls, and has the other client go ahead.
func (l *laptop) queueUnheard(queue, other func()) {
	queue()
	if l.unplug(); l.core.Pipeline.IsIdle() {
		l.t.Fatal("nothing is queued")
	}
	other()
	time.Sleep(30 * time.Second)
	l.plug()
}

func TestQueuedWriteUndoesNoLaterChmod(t *testing.T) {
	onLaptopWith(t, true, func(t *testing.T, l *laptop) {
		h := l.opened("doc")
		l.queueUnheard(func() {
			must(t, errors.Join(l.put(h, -1, "more"), l.set(h, api.SetAttr{Mode: new(uint32(0o666))}), l.close(h)))
		}, func() { must(t, otherSet(api.SetAttr{Mode: new(uint32(0o600))})(l, h.File.ID)) })
		l.core.Release(h)
		synced := l.core.SyncAll(l.ctx)
		if n, err := l.admin.GetAttr(t.Context(), h.File.ID); err != nil || n.Mode != 0o600 || synced == nil {
			t.Errorf("the file is %+v, %v, and the sync returns %v", n, err, synced)
		}
	})
}
