package simulate

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var wholeLock = object.Lock{Class: object.LockFlock, Owner: owner, Exclusive: true, Last: object.LastByte}

// rivals are two mounts that want the lock of one file. The holder has it, and has two more files open.
type rivals struct {
	*scenario
	holder, other   *program
	lock, data, log *client.Handle // the holder's
	wanted          *client.Handle // the other's
}

// withRivals runs a test in both modes.
func withRivals(t *testing.T, run func(t *testing.T, r *rivals)) {
	for name, writeback := range map[string]bool{"default": false, "writeback": true} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				r := &rivals{scenario: &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}}
				r.startCluster()
				start := func(name string) *program { return r.newProgram(r.mount(name, writeback, r.users[0])) }
				r.holder, r.other = start("holder"), start("other")
				defer r.holder.unmount()
				defer r.other.unmount()
				r.lock, r.data, r.log = r.create("lock"), r.create("data"), r.create("log")
				must(t, r.write(r.lock, 0, "locked"))
				must(t, r.holder.core.Lock(t.Context(), r.lock, wholeLock, nil))
				o, err := r.other.core.BeginOpen(t.Context(), r.lock.File.ID, syscall.O_RDWR)
				must(t, err)
				r.wanted, err = r.other.core.Open(t.Context(), o, nil)
				must(t, err)
				run(t, r)
			})
		})
	}
}

func (r *rivals) at(name string) object.Spot { return object.Spot{Dir: r.root, Name: name} }

func (r *rivals) create(name string) *client.Handle { return r.holder.createOpen(r.t, r.at(name)) }

// write appends if off is negative.
func (r *rivals) write(h *client.Handle, off int64, data string) error {
	_, err := r.holder.core.Write(r.t.Context(), h, content.Write{Off: max(off, 0), Append: off < 0, Data: []byte(data)})
	return err
}

func (r *rivals) read(h *client.Handle) (string, error) {
	return descriptor{r.holder, h}.readAll()
}

// closeFiles makes some files, the last of which a mount with Writeback has only queued.
func (r *rivals) closeFiles() (last string) {
	r.holder.list(r.root)
	for i := range 8 {
		last = fmt.Sprint("closed", i)
		r.holder.create(r.at(last), func(d descriptor) { d.write("closed", false) })
	}
	_, free := r.holder.core.Pipeline.Queued(0)
	if _, underQuota := r.holder.core.Pipeline.Queued(r.root); r.holder.writeback && free+underQuota == 0 {
		r.t.Fatal("nothing is queued")
	}
	return last
}

func (r *rivals) expectContent(want map[string]string) {
	r.t.Helper()
	for name, data := range want {
		if got, ok := r.other.read(r.at(name)); !ok || got != data {
			r.t.Errorf("%s has %q (readable: %v), want %q", name, got, ok, data)
		}
	}
}

func (r *rivals) expectLocked() {
	r.t.Helper()
	simcluster.Eventually(r.t, "the lock to be refused", func() error {
		switch err := r.other.core.Lock(r.t.Context(), r.wanted, wholeLock, nil); {
		case err == nil:
			r.t.Fatal("both mounts have the lock")
		case !errors.Is(err, syscall.EAGAIN):
			return err
		}
		return nil
	})
}

func background(do func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- do() }()
	return result
}

// All nodes are down for longer than a lease and an operation's timeout.
func TestOutageCostsNoLockAndNoData(t *testing.T) {
	need.Long(t)
	withRivals(t, func(t *testing.T, r *rivals) {
		unlinked := r.create("unlinked")
		must(t, r.write(unlinked, 0, "nameless"))
		must(t, r.holder.core.Sync(t.Context(), r.holder, unlinked))
		r.holder.unlink(r.at("unlinked"))
		closed, session := r.closeFiles(), r.holder.api.Session()
		for _, n := range r.cluster.Nodes {
			n.Kill()
		}
		for i := range int64(5) {
			must(t, errors.Join(r.write(r.data, i, fmt.Sprint(i)), r.write(r.log, -1, fmt.Sprint(i))))
			time.Sleep(9 * time.Second)
		}
		for _, n := range r.cluster.Nodes {
			n.Start()
		}
		r.expectLocked()
		time.Sleep(75 * time.Second) // new leaders reclaim, and would have ended a silent session
		r.expectLocked()
		must(t, r.holder.core.SyncAll(t.Context()))
		r.expectContent(map[string]string{"data": "01234", "log": "01234", closed: "closed"})
		if _, err := r.admin.GetAttr(t.Context(), unlinked.File.ID); err != nil || r.holder.api.Session() != session {
			t.Errorf("the unlinked file: %v; the session was %s and is %s", err, session, r.holder.api.Session())
		}
		must(t, r.holder.core.Unlock(t.Context(), r.lock, wholeLock))
		must(t, r.other.core.Lock(t.Context(), r.wanted, wholeLock, nil))
	})
}

// Only the renewals fail, so everything else would get through.
func TestUnsureMountSendsNothing(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		cached := r.create("cached")
		cycle := func() error {
			return errors.Join(core.Lock(ctx, cached, wholeLock, nil), core.Unlock(ctx, cached, wholeLock))
		}
		must(t, core.SyncAll(ctx))
		r.holder.unheard.Store(true)
		var cycles atomic.Int64
		var enough atomic.Bool
		cycling := background(func() (err error) {
			for ; !enough.Load() && err == nil; cycles.Add(1) {
				time.Sleep(100 * time.Millisecond)
				err = cycle()
			}
			return err
		})
		time.Sleep(14 * time.Second)
		retried := r.retriedWrite()
		time.Sleep(8 * time.Second)
		changes, cyclesBefore := r.holder.changes.Load(), cycles.Load()
		r.holder.refusing.Store(false)
		must(t, r.write(r.data, 0, "data"))
		waiting := map[string]<-chan error{
			"a retry": retried,
			"fsync":   background(func() error { return core.Sync(ctx, r.holder, r.data) }),
			"rename":  background(func() error { return core.Rename(ctx, r.at("log"), r.at("moved"), api.RenameFlags{}) }),
			"read":    background(func() error { _, err := r.read(r.lock); return err }),
		}
		time.Sleep(time.Second)
		if got, err := r.read(r.data); got != "data" || err != nil {
			t.Errorf("a file without locks reads as %q, %v", got, err)
		}
		if sent := r.holder.changes.Load() - changes; sent > 0 || cycles.Load() != cyclesBefore {
			t.Errorf("an unsure mount has sent %d changes, and granted %d cached locks", sent, cycles.Load()-cyclesBefore)
		}
		for name, result := range waiting {
			if len(result) > 0 {
				t.Fatalf("%s has returned %v", name, <-result)
			}
		}
		r.holder.unheard.Store(false)
		enough.Store(true)
		waiting["a cached lock"] = cycling
		for name, result := range waiting {
			if err := <-result; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		r.expectContent(map[string]string{"data": "data", "moved": "retried"})
		r.expectLocked()
	})
}

// retriedWrite starts a flush that is retried until the mount stops refusing.
func (r *rivals) retriedWrite() <-chan error {
	r.holder.refusing.Store(true)
	must(r.t, r.write(r.log, -1, "retried"))
	return background(func() error { return r.holder.core.Sync(r.t.Context(), r.holder, r.log) })
}

func (r *rivals) cutHolderOff() {
	for _, n := range r.cluster.Nodes {
		sim.Net(r.t).Cut(n.Host, r.holder.host)
	}
}

// The holder is cut off until the other mount has the lock.
func TestEndedSessionSendsNothingAndStopsWriters(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		closed := r.closeFiles()
		r.cutHolderOff()
		must(t, r.write(r.data, 0, "stale"))
		must(t, r.other.core.Lock(ctx, r.wanted, wholeLock, ctx))
		r.other.open(r.at("data"), syscall.O_WRONLY, func(d descriptor) { d.write("newer", true) })
		removal := background(func() error { return core.Unlink(ctx, r.at("data")) })
		time.Sleep(time.Second)
		sim.Net(t).Heal()
		if <-removal == nil {
			t.Error("an unlink that has waited for the session has succeeded")
		}
		_, read := r.read(r.lock)
		if write := r.write(r.data, 5, "more"); write == nil || read == nil {
			t.Errorf("a write behind lost data returns %v, and a read of the locked file %v", write, read)
		}
		if core.SyncAll(ctx) == nil {
			t.Error("the loss is not reported")
		}
		must(t, r.write(r.log, -1, "unaffected"))
		must(t, core.Sync(ctx, r.holder, r.log))
		r.expectContent(map[string]string{"data": "newer", "log": "unaffected"})
		if stored := r.other.find(r.at(closed)) != 0; stored == r.holder.writeback {
			t.Errorf("the last closed file is stored: %v", stored)
		}
	})
}

// The log arrives, but its response does not, and then the other mount takes the lock.
func TestCallsThatWereCommittedUnheardAreNotReportedAsLost(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		must(t, r.holder.core.SyncAll(t.Context()))
		closed := r.closeFiles()
		for _, n := range r.cluster.Nodes {
			sim.Net(t).CutOneWay(n.Host, r.holder.host)
		}
		background(func() error { return r.holder.core.Pipeline.Drain(t.Context()) })
		time.Sleep(time.Second)
		r.cutHolderOff()
		must(t, r.other.core.Lock(t.Context(), r.wanted, wholeLock, t.Context()))
		r.expectContent(map[string]string{closed: "closed"})
		sim.Net(t).Heal()
		simcluster.Eventually(t, "the end of the session", func() error {
			if _, err := r.read(r.lock); !errors.Is(err, session.ErrLocksLost) {
				return fmt.Errorf("a read returns %v", err)
			}
			return nil
		})
		simcluster.Eventually(t, "the end of the log", func() error { return r.holder.core.Pipeline.Drain(t.Context()) })
		must(t, r.holder.core.SyncAll(t.Context()))
	})
}

// A session that ends without locks costs nothing, even if a lock was asked for during the outage.
func TestSessionWithoutLocksEndsWithoutLoss(t *testing.T) {
	need.Long(t)
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		must(t, core.Unlock(ctx, r.lock, wholeLock))
		closed := r.closeFiles()
		r.cutHolderOff()
		must(t, r.write(r.log, -1, "appended"))
		if core.Lock(ctx, r.lock, wholeLock, nil) == nil {
			t.Fatal("a lock is granted without the cluster")
		}
		time.Sleep(10 * time.Second)
		sim.Net(t).Heal()
		simcluster.Eventually(t, "the flush", func() error { return core.Sync(ctx, r.holder, r.log) })
		must(t, core.SyncAll(ctx))
		r.expectContent(map[string]string{"log": "appended", closed: "closed"})
		if strings.Contains(string(r.scenario.log.Bytes()), "were dropped") {
			t.Error("the mount logs that it has dropped changes")
		}
	})
}

func TestCloseOfALockedFileDoesNotOutlastAnOutage(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		posix := wholeLock
		posix.Class = object.LockPOSIX
		must(t, r.holder.core.Lock(t.Context(), r.lock, posix, nil))
		must(t, r.holder.core.SyncAll(t.Context()))
		r.cutHolderOff()
		closed := background(func() error {
			defer r.holder.core.Release(r.lock)
			return r.holder.core.Close(t.Context(), r.holder, r.lock, owner)
		})
		if time.Sleep(2*opTimeout + time.Second); len(closed) == 0 {
			t.Error("close still waits")
		}
		sim.Net(t).Heal()
		must(t, <-closed)
	})
}

// posixOwner is the owner of POSIX locks. A flock has another.
const posixOwner = owner + 1

// closeInOutage closes a file as a program does, which gets an error.
func (r *rivals) closeInOutage(h *client.Handle) {
	r.t.Helper()
	if r.holder.core.Close(r.t.Context(), r.holder, h, posixOwner) == nil {
		r.t.Fatal("close has succeeded without the cluster")
	}
	r.holder.core.Release(h)
}

func TestFilesClosedInAnOutageAreDeliveredBeforeTheirLocksMove(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		posix := wholeLock
		posix.Class, posix.Owner = object.LockPOSIX, posixOwner
		must(t, errors.Join(core.Lock(ctx, r.data, posix, nil), r.write(r.data, 0, "old"), r.write(r.log, -1, "old"), core.SyncAll(ctx)))
		for _, n := range r.cluster.Nodes {
			n.Kill()
		}
		must(t, errors.Join(r.write(r.lock, 0, "LOCKED"), r.write(r.data, 0, "new"), r.write(r.log, -1, "new")))
		for _, h := range []*client.Handle{r.lock, r.data, r.log} {
			r.closeInOutage(h)
		}
		time.Sleep(2 * opTimeout)
		for _, n := range r.cluster.Nodes {
			n.Start()
		}
		simcluster.Eventually(t, "the lock", func() error { return r.other.core.Lock(ctx, r.wanted, wholeLock, nil) })
		r.expectContent(map[string]string{"lock": "LOCKED", "data": "new", "log": "oldnew"})
		must(t, core.SyncAll(ctx))
	})
}

// Only the file's content cannot be sent, so the release of a lock would get through.
func TestUnlockFollowsFilesWhoseCloseHasFailed(t *testing.T) {
	need.Long(t)
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		must(t, errors.Join(r.write(r.data, 0, "old"), core.SyncAll(ctx), r.write(r.data, 0, "new")))
		r.holder.refusing.Store(true)
		r.closeInOutage(r.data)
		if core.Unlock(ctx, r.lock, wholeLock) == nil {
			t.Error("the unlock has overtaken the data")
		}
		r.expectLocked()
		r.holder.refusing.Store(false)
		must(t, r.other.core.Lock(ctx, r.wanted, wholeLock, ctx))
		r.expectContent(map[string]string{"data": "new"})
	})
}

func TestClosedFileIsDroppedWithTheSession(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		must(t, errors.Join(r.write(r.data, 0, "old"), core.SyncAll(ctx), r.write(r.data, 0, "stale")))
		r.cutHolderOff()
		r.closeInOutage(r.data)
		must(t, r.other.core.Lock(ctx, r.wanted, wholeLock, ctx))
		r.other.open(r.at("data"), syscall.O_WRONLY, func(d descriptor) { d.write("newer", true) })
		sim.Net(t).Heal()
		simcluster.Eventually(t, "the release", func() error {
			if core.Files.Get(r.data.File.ID) != nil {
				return errors.New("the mount still has the file")
			}
			return nil
		})
		r.expectContent(map[string]string{"data": "newer"})
	})
}
