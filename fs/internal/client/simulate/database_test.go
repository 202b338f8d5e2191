package simulate

import (
	"errors"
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

var (
	readLock  = object.Lock{Class: object.LockPOSIX, Owner: posixOwner}
	writeLock = object.Lock{Class: object.LockPOSIX, Owner: posixOwner, Exclusive: true}
)

// openByOther opens a file on the other mount, by its name.
func (r *rivals) openByOther(name string) *client.Handle {
	r.t.Helper()
	entry, err := r.other.core.Lookup(r.t.Context(), r.at(name))
	must(r.t, err)
	o, err := r.other.core.BeginOpen(r.t.Context(), entry.Inode.ID, syscall.O_RDWR)
	must(r.t, err)
	h, err := r.other.core.Open(r.t.Context(), o, nil)
	must(r.t, err)
	return h
}

// expectRefused wants the other mount's requests to fail at once, whether they would wait or not.
func (r *rivals) expectRefused(files ...*client.Handle) {
	r.t.Helper()
	core, ctx, began := r.other.core, r.t.Context(), time.Now()
	for _, h := range files {
		for _, err := range []error{core.Lock(ctx, h, readLock, nil), core.Lock(ctx, h, readLock, ctx)} {
			if !object.IsKind(err, object.KindNoLocks) {
				r.t.Fatalf("a lock of the second mount returns %v", err)
			}
		}
		if o, err := core.TestLock(ctx, h, readLock); err != nil || o == nil || !o.Exclusive {
			r.t.Fatalf("its test finds %+v, %v", o, err)
		}
	}
	if took := time.Since(began); took > 5*time.Second {
		r.t.Errorf("the refusals took %v", took)
	}
}

func TestDatabaseIsOnOneMountAtATime(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		for shared, guarded := range map[string][]string{"db-shm": {"db", "db-wal"}, "lock.mdb": {"data.mdb"}, "env-lock": {"env"}} {
			var mine, theirs []*client.Handle
			for _, name := range guarded {
				mine = append(mine, r.create(name))
				must(t, errors.Join(r.write(mine[len(mine)-1], 0, "old"), core.SyncAll(ctx)))
				theirs = append(theirs, r.openByOther(name))
			}
			memory := r.create(shared)
			must(t, r.other.core.Lock(ctx, theirs[0], readLock, nil)) // as SQLite does first
			second := readLock
			second.Owner++
			must(t, errors.Join(core.Lock(ctx, memory, readLock, nil), core.Lock(ctx, memory, second, nil), core.Lock(ctx, mine[0], readLock, nil)))
			theirMemory := r.openByOther(shared)
			r.expectRefused(theirMemory, theirs[0])
			must(t, errors.Join(r.other.core.Lock(ctx, theirMemory, wholeLock, nil), r.other.core.Unlock(ctx, theirMemory, wholeLock)))

			must(t, core.Unlock(ctx, memory, second))
			r.expectRefused(theirMemory, theirs[0])
			for _, h := range mine {
				must(t, r.write(h, 0, "new and longer"))
			}
			must(t, core.Close(ctx, r.holder, memory, posixOwner))
			must(t, r.other.core.Lock(ctx, theirMemory, writeLock, nil))
			for i, h := range theirs {
				if size := h.File.State().Stored.Size; size != int64(len("new and longer")) {
					t.Errorf("the next mount finds %d bytes in %s", size, guarded[i])
				}
			}
			if err := core.Lock(ctx, mine[0], readLock, nil); !object.IsKind(err, object.KindNoLocks) {
				t.Errorf("a lock of the first mount returns %v", err)
			}
		}
		if !strings.Contains(string(r.scenario.log.Bytes()), "another mount is using this database") {
			t.Error("the log does not explain the refusals")
		}
	})
}

// LMDB creates its database under a write lock, which it then downgrades.
func TestNewDatabaseRefusesTheMountThatWaitsForIt(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		memory := r.create("env-lock")
		must(t, core.Lock(ctx, memory, writeLock, nil))
		theirs := r.openByOther("env-lock")
		if err := r.other.core.Lock(ctx, theirs, writeLock, nil); !errors.Is(err, syscall.EAGAIN) {
			t.Fatalf("without a database, the lock returns %v", err)
		}
		waiting := background(func() error { return r.other.core.Lock(ctx, theirs, readLock, ctx) })
		time.Sleep(time.Second)
		r.create("env")
		r.expectNoDatabaseLock(theirs)
		must(t, core.Lock(ctx, memory, readLock, nil))
		if err := <-waiting; !object.IsKind(err, object.KindNoLocks) {
			t.Fatalf("the wait ends with %v", err)
		}
	})
}

func TestLockFileOfLMDBIsOnOneMountBeforeItsDatabaseExists(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		memory := r.create("lock.mdb")
		must(t, core.Lock(ctx, memory, readLock, nil))
		theirs := r.openByOther("lock.mdb")
		r.expectRefused(theirs)
		must(t, core.Unlock(ctx, memory, readLock))

		must(t, core.Lock(ctx, memory, writeLock, nil))
		r.create("data.mdb")
		must(t, errors.Join(core.Lock(ctx, memory, readLock, nil), core.SyncAll(ctx)))
		r.expectRefused(theirs, r.openByOther("data.mdb"))
		must(t, core.Unlock(ctx, memory, readLock))
		must(t, r.other.core.Lock(ctx, theirs, writeLock, nil))
	})
}

// The creator dies before its downgrade.
func TestMountThatHasWaitedTakesTheNewDatabase(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		memory := r.create("env-lock")
		must(t, core.Lock(ctx, memory, writeLock, nil))
		theirs := r.openByOther("env-lock")
		waiting := background(func() error { return r.other.core.Lock(ctx, theirs, readLock, ctx) })
		time.Sleep(time.Second)
		database := r.create("env")
		must(t, errors.Join(core.SyncAll(ctx), core.Close(ctx, r.holder, memory, posixOwner), <-waiting))
		if err := core.Lock(ctx, database, readLock, nil); !object.IsKind(err, object.KindNoLocks) {
			t.Errorf("beside the mount that has waited, a lock returns %v", err)
		}
	})
}

func TestRefusedChangesKeepTheirDatabaseWhileItIsOpen(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		for name, want := range map[string]string{"stored": "new", "closed": "old"} {
			database, memory := r.create(name), r.create(name+"-shm")
			must(t, errors.Join(r.write(database, 0, "old"), core.SyncAll(ctx)))
			theirDatabase, theirMemory := r.openByOther(name), r.openByOther(name+"-shm")
			must(t, errors.Join(core.Lock(ctx, memory, readLock, nil), r.write(database, 0, "new")))
			r.holder.garbling.Store(true)
			must(t, core.Unlock(ctx, memory, readLock))
			r.expectRefused(theirMemory, theirDatabase)
			core.Release(memory)
			time.Sleep(time.Minute)
			r.expectRefused(theirMemory, theirDatabase)
			if name == "closed" {
				core.Release(database)
				if core.SyncAll(ctx) == nil {
					t.Error("the loss is not reported")
				}
			}
			r.holder.garbling.Store(false)
			simcluster.Eventually(t, "the other mount's lock", func() error { return r.other.core.Lock(ctx, theirMemory, writeLock, nil) })
			r.expectContent(map[string]string{name: want})
		}
	})
}

// expectNoDatabaseLock wants another program of the other mount to be refused, even for a free range.
func (r *rivals) expectNoDatabaseLock(memory *client.Handle) {
	r.t.Helper()
	must(r.t, r.holder.core.SyncAll(r.t.Context()))
	free := object.Lock{Class: object.LockPOSIX, Owner: posixOwner + 1, First: 9, Last: 9}
	if err := r.other.core.Lock(r.t.Context(), memory, free, nil); !object.IsKind(err, object.KindNoLocks) {
		r.t.Fatalf("beside the first mount's lock, the second one's returns %v", err)
	}
}

func TestDatabaseOfASilentMountIsTakenOver(t *testing.T) {
	for name, waits := range map[string]bool{"at once": false, "waiting": true} {
		t.Run(name, func(t *testing.T) {
			withRivals(t, func(t *testing.T, r *rivals) {
				core, ctx := r.holder.core, t.Context()
				database, memory := r.create("data.mdb"), r.create("lock.mdb")
				must(t, errors.Join(core.Lock(ctx, memory, readLock, nil), core.SyncAll(ctx)))
				theirDatabase, theirMemory := r.openByOther("data.mdb"), r.openByOther("lock.mdb")
				r.cutHolderOff()
				time.Sleep(10 * time.Second)
				r.expectRefused(theirMemory, theirDatabase)
				time.Sleep(30 * time.Second)
				if waits {
					must(t, r.other.core.Lock(ctx, theirDatabase, readLock, ctx))
				}
				must(t, r.other.core.Lock(ctx, theirMemory, writeLock, nil))
				sim.Net(t).Heal()
				simcluster.Eventually(t, "the first mount's writes to fail", func() error {
					if _, err := core.Write(ctx, database, content.Write{}); err == nil {
						return errors.New("it can still write to the database")
					}
					return nil
				})
			})
		})
	}
}

// The worker is killed at each change of its journal in turn, while it takes and while it releases the database.
func TestDatabaseLocksSurviveTheirWorker(t *testing.T) {
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		t, ctx := p.scenario.t, p.scenario.t.Context()
		r := &rivals{scenario: p.scenario}
		r.other = r.newProgram(r.mount("other", false, r.users[1]))
		defer r.other.unmount()
		create := func(name string) *client.Handle {
			h, _, err := p.kept.Create(ctx, r.at(name), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600}, syscall.O_RDWR)
			must(t, err)
			return h
		}
		database, memory := create("db"), create("db-shm")
		theirDatabase, theirMemory := r.openByOther("db"), r.openByOther("db-shm")
		for step := 1; step <= 8; step++ {
			p.kept.KillAfter(step)
			must(t, p.kept.Lock(ctx, memory, readLock, nil))
			p.kept.KillAfter(0)
			p.kept.Kill()
			r.expectRefused(theirMemory, theirDatabase)

			_, err := p.kept.Write(ctx, database, content.Write{Append: true, Data: []byte("x")})
			p.kept.KillAfter(step)
			must(t, errors.Join(err, p.kept.Unlock(ctx, memory, readLock)))
			p.kept.KillAfter(0)
			simcluster.Eventually(t, "the other mount's lock", func() error { return r.other.core.Lock(ctx, theirMemory, writeLock, nil) })
			if size := theirDatabase.File.State().Stored.Size; size != int64(step) {
				t.Fatalf("step %d: the other mount finds %d bytes", step, size)
			}
			must(t, r.other.core.Unlock(ctx, theirMemory, writeLock))
		}
		if kills := p.kept.Kills(); kills < 16 {
			t.Errorf("the worker was killed only %d times", kills)
		}
	})
}
