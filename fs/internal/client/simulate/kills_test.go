package simulate

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/client/clienttest"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keptProgram makes calls that must all succeed, on a mount whose worker is killed.
type keptProgram struct {
	*program
	*scenario
	kept *clienttest.Kept
	// killAfter, if not 0, has the worker killed at that change of the journal after the start of each call.
	killAfter int
}

func (s *scenario) keptProgram(writeback bool) *keptProgram {
	m, connect, o := s.prepareMount("kept", writeback, s.users[1])
	first := connect(m.process)
	defer first.Close()
	target, err := client.Find(s.t.Context(), cluster.REST{Client: first}, bucket, "", opTimeout)
	must(s.t, err)
	return &keptProgram{program: s.newProgram(m), scenario: s, kept: clienttest.Start(func(j *journal.Journal, onLoss func(error), _ func() bool) clienttest.Process {
		process := m.host.NewProcess()
		rest := connect(process)
		target.Backend, o.Journal, o.OnLoss = cluster.REST{Client: rest}, j, onLoss
		return clienttest.Process{Client: client.New(target, o), Kill: process.Kill, Close: rest.Close}
	}, true)}
}

func withKeptProgram(t *testing.T, s *scenario, writeback bool, run func(p *keptProgram)) {
	sim.RunSerial(t, func(t *testing.T) {
		s.t, s.rng = t, rand.New(rand.NewPCG(3, 0))
		s.startCluster()
		p := s.keptProgram(writeback)
		defer func() { p.kept.Stop() }() // a test may replace it
		run(p)
	})
}

// next returns the context of the next call.
func (p *keptProgram) next() context.Context {
	if p.killAfter != 0 {
		p.kept.KillAfter(p.killAfter)
	}
	return p.ctx
}

func (p *keptProgram) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatalf("with a kill after %d changes: %v", p.killAfter, err)
	}
}

func (p *keptProgram) named(e client.Entry, err error) object.InodeID {
	p.t.Helper()
	p.check(err)
	p.noteName(e.Inode.ID, e.At)
	return e.Inode.ID
}

func (p *keptProgram) newDir(at object.Spot) object.InodeID {
	p.t.Helper()
	return p.named(p.kept.Make(p.next(), at, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755}))
}

func (p *keptProgram) newFile(at object.Spot, text string) *client.Handle {
	p.t.Helper()
	h, e, err := p.kept.Create(p.next(), at, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}, syscall.O_RDWR|syscall.O_EXCL)
	p.named(e, err)
	p.put(h, 0, text)
	return h
}

func (p *keptProgram) reopen(ino object.InodeID, flags uint32) *client.Handle {
	p.t.Helper()
	h, _, err := p.kept.Open(p.next(), ino, flags)
	p.check(err)
	return h
}

// put writes at an offset, or appends if that is negative.
func (p *keptProgram) put(h *client.Handle, off int64, text string) {
	p.t.Helper()
	p.check(errorOf(p.kept.Write(p.next(), h, content.Write{Off: max(off, 0), Data: []byte(text), Append: off < 0})))
}

func (p *keptProgram) expect(h *client.Handle, want string) {
	p.t.Helper()
	buf := make([]byte, len(want)+1)
	n, err := p.kept.Read(p.next(), h, client.Reading{Direct: true, Provisional: true}, buf)
	if p.check(err); string(buf[:n]) != want {
		p.t.Fatalf("with a kill after %d changes, the file has %q, want %q", p.killAfter, buf[:n], want)
	}
}

func (p *keptProgram) closeFile(h *client.Handle) object.InodeID {
	p.t.Helper()
	p.check(p.kept.Close(p.next(), p, h, owner))
	p.next()
	p.kept.Release(h)
	return h.File.ID
}

// changeNames makes each call that fails, or undoes itself, if it takes effect twice.
func (p *keptProgram) changeNames(dir object.InodeID) {
	k, at := p.kept, func(name string) object.Spot { return object.Spot{Dir: dir, Name: name} }
	first := p.closeFile(p.newFile(at("first"), "1"))
	p.closeFile(p.newFile(at("caf\xe9"), "2"))
	p.closeFile(p.newFile(at("victim"), "3"))
	p.named(k.Link(p.next(), first, at("link")))
	p.named(k.Make(p.next(), at("symlink"), api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: "\xff"}))
	p.named(k.Make(p.next(), at("fifo"), api.NewNode{Type: api.Type(object.TypeFIFO), Mode: 0o600}))
	p.check(k.Rename(p.next(), at("link"), at("moved"), api.RenameFlags{NoReplace: true}))
	p.check(k.Rename(p.next(), at("first"), at("caf\xe9"), api.RenameFlags{Exchange: true}))
	p.check(k.Rename(p.next(), at("first"), at("victim"), api.RenameFlags{}))
	p.check(k.Unlink(p.next(), at("fifo")))
	p.newDir(at("sub"))
	p.check(k.Rename(p.next(), at("sub"), at("sub2"), api.RenameFlags{}))
	p.newDir(at("sub"))
	p.check(k.Rmdir(p.next(), at("sub")))
	for _, name := range []string{"user.kept", "user.\xe9"} {
		p.check(errorOf(k.SetXattr(p.next(), first, client.Xattr{Name: name, Value: []byte(name), Create: true})))
	}
	p.check(errorOf(k.RemoveXattr(p.next(), first, "user.\xe9")))
	p.check(errorOf(k.SetAttr(p.next(), p, first, client.AttrChange{SetAttr: api.SetAttr{Mode: new(uint32(0o640))}})))
}

// changeContent takes each way by which a layer reaches the cluster.
func (p *keptProgram) changeContent(dir object.InodeID) {
	k, at := p.kept, func(name string) object.Spot { return object.Spot{Dir: dir, Name: name} }
	log := p.newFile(at("log"), "0;")
	for _, record := range []string{"1;", "2;", "3;"} {
		p.put(log, -1, record)
		p.put(log, -1, strings.Repeat(record, 100))
		p.check(k.Flush(p.next(), log))
	}
	p.check(k.Sync(p.next(), p, log))
	p.check(errorOf(k.SetAttr(p.next(), p, p.closeFile(log), client.AttrChange{SetAttr: api.SetAttr{Size: new(int64(600))}})))

	table := p.reopen(p.closeFile(p.newFile(at("table"), "abcdefghijklmnop")), syscall.O_RDWR)
	p.check(k.Allocate(p.next(), p, table, content.Allocation{Off: 1, Length: 2, Zero: true, KeepSize: true}))
	p.put(table, 4, "EF")
	p.put(table, 5, "ff")
	p.put(table, 9, "J")
	p.expect(table, "a\x00\x00dEffhiJklmnop")
	p.check(k.Flush(p.next(), table))
	p.put(table, 0, "A")
	k.Spill(p.next())
	p.check(errorOf(k.SetAttr(p.next(), p, table.File.ID, client.AttrChange{SetAttr: api.SetAttr{Size: new(int64(8))}, Handle: table})))
	p.put(table, 10, "K")
	k.Spill(p.next())
	p.expect(table, "A\x00\x00dEffh\x00\x00K")
	p.put(table, -1, "end")
	p.expect(table, "A\x00\x00dEffh\x00\x00Kend")
	p.check(k.Sync(p.next(), p, table))

	replaced := p.reopen(p.closeFile(p.newFile(at("replaced"), "the old text")), syscall.O_WRONLY|syscall.O_TRUNC)
	p.check(errorOf(k.Copy(p.next(), p, table, client.Reading{}, replaced, 0, 5)))
	p.put(replaced, 5, "new")
	p.closeFile(replaced)
	p.closeFile(table)
}

// stored describes what the cluster has in a directory.
func (p *keptProgram) stored(dir object.InodeID) map[string]string {
	entries, _, err := p.admin.ReadDir(p.ctx, dir, "", 100, false)
	p.check(err)
	files := map[string]string{}
	for _, e := range entries {
		n, err := p.admin.GetAttr(p.ctx, e.Inode)
		p.check(err)
		files[e.Name] = fmt.Sprintf("%v %o, %d links, %q %q %q", n.Type, n.Mode, n.Nlink, n.Target, slices.Sorted(maps.Keys(n.Xattrs)), p.storedText(n))
	}
	return files
}

func (p *keptProgram) storedText(n *object.Inode) string {
	text := make([]byte, n.Size)
	if n.Type == object.TypeRegular && n.Size > 0 {
		p.check(errorOf(p.admin.ReadRange(p.ctx, n.ID, 0, text, 0)))
	}
	return string(text)
}

// Between two changes of the journal, a kill leaves the same records. So this covers every instruction.
func TestKillAtEachChangeOfTheJournalChangesNothing(t *testing.T) {
	t.Parallel()
	for name, writeback := range map[string]bool{"default": false, "writeback": true} {
		t.Run(name, func(t *testing.T) {
			withKeptProgram(t, &scenario{quota: writeback}, writeback, func(p *keptProgram) {
				p.check(errorOf(p.admin.SetVersioning(p.ctx, bucket, true)))
				run := func() (files map[string]string, kills int) {
					dir, before := p.newDir(object.Spot{Dir: p.root, Name: fmt.Sprint(p.killAfter)}), p.kept.Kills()
					p.changeNames(dir)
					p.changeContent(dir)
					p.check(p.kept.SyncAll(p.next()))
					p.kept.KillAfter(0)
					files = p.stored(dir)
					versions, _, err := p.admin.EarlierVersions(p.ctx, dir, "replaced", "", 100)
					p.check(err)
					files["versions"] = fmt.Sprint(len(versions))
					return files, p.kept.Kills() - before
				}
				want, _ := run()
				p.killAfter = 1
				for kills := 1; kills > 0; p.killAfter++ {
					var got map[string]string
					if got, kills = run(); !maps.Equal(got, want) {
						t.Fatalf("%d kills after %d changes leave\n%q, want\n%q", kills, p.killAfter, got, want)
					}
				}
				if t.Logf("%d kills, up to change %d of a call", p.kept.Kills(), p.killAfter); p.kept.Kills() < 200 {
					t.Error("that is too few")
				}
			})
		})
	}
}

func (p *keptProgram) cutOff() (heal func()) {
	for _, n := range p.cluster.Nodes {
		sim.Net(p.t).Cut(n.Host, p.host)
	}
	return func() {
		for _, n := range p.cluster.Nodes {
			sim.Net(p.t).HealBetween(p.host, n.Host)
		}
	}
}

// queueFiles leaves the creates of some files in the queue, with their names as their text, and cuts the mount off.
func (p *keptProgram) queueFiles(names ...string) (dir object.InodeID, heal func()) {
	dir = p.newDir(object.Spot{Dir: p.root, Name: "dir"})
	p.closeFile(p.newFile(object.Spot{Dir: dir, Name: "source"}, "source"))
	p.check(p.kept.SyncAll(p.ctx))
	heal = p.cutOff()
	for _, name := range names {
		p.closeFile(p.newFile(object.Spot{Dir: dir, Name: name}, "text of "+name))
	}
	p.check(p.kept.Unlink(p.ctx, object.Spot{Dir: dir, Name: "source"}))
	return dir, heal
}

func (p *keptProgram) wantNames(dir object.InodeID, want ...string) {
	p.t.Helper()
	if got := slices.Sorted(maps.Keys(p.stored(dir))); !slices.Equal(got, want) {
		p.t.Errorf("the cluster has %q, want %q", got, want)
	}
}

// The worker is away for longer than its lease, while another client wants one of its names.
func TestClaimsOutlastARestart(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, true, func(p *keptProgram) {
		dir, heal := p.queueFiles("a", "b")
		p.kept.Kill()
		rival := background(func() error {
			_, _, err := p.admin.Make(p.ctx, dir, "b", api.NewNode{Type: api.Type(object.TypeRegular)})
			return err
		})
		time.Sleep(3 * time.Second)
		p.kept.Kill()
		heal()
		if err := <-rival; !object.IsKind(err, object.KindExists) {
			t.Errorf("the other client's create returns %v", err)
		}
		p.check(p.kept.SyncAll(p.ctx))
		p.wantNames(dir, "a", "b")
	})
}

func TestSuccessorWaitsForNoClaimOfItsPredecessor(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, true, func(p *keptProgram) {
		dir, heal := p.queueFiles("a")
		heal()
		start := time.Now()
		p.kept.Kill()
		p.closeFile(p.newFile(object.Spot{Dir: dir, Name: "b"}, "text"))
		p.check(p.kept.SyncAll(p.ctx))
		if p.wantNames(dir, "a", "b"); time.Since(start) > 700*time.Millisecond { // of simulated time, and less than a lease
			t.Errorf("that has taken %v", time.Since(start))
		}
	})
}

func TestRefusedStepFailsTheMountAfterTheEarlierOnes(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, true, func(p *keptProgram) {
		dir, heal := p.queueFiles("a", "b")
		p.kept.Kill()
		_, _, err := p.admin.Make(p.ctx, dir, "b", api.NewNode{Type: api.Type(object.TypeRegular)})
		p.check(err)
		heal()
		if _, err := p.kept.Lookup(p.ctx, object.Spot{Dir: dir, Name: "a"}); err == nil || !strings.Contains(err.Error(), "could not be committed") {
			t.Errorf("a lookup returns %v", err)
		}
		time.Sleep(5 * time.Second)
		p.wantNames(dir, "a", "b", "source")
	})
}

func TestDamagedStepFailsTheMountAfterTheEarlierOnes(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{"its record": "second", "its content": "text of second"} {
		t.Run(name, func(t *testing.T) {
			withKeptProgram(t, &scenario{}, true, func(p *keptProgram) {
				dir, heal := p.queueFiles("first", "second", "third")
				p.kept.Tamper = clienttest.Overwriting(text)
				p.kept.Kill()
				if loss := p.kept.Loss(); loss == nil || !strings.Contains(loss.Error(), "damaged") {
					t.Errorf("the loss is %v", loss)
				}
				heal()
				time.Sleep(15 * time.Second)
				p.wantNames(dir, "first", "source")
			})
		})
	}
}

func TestFileNeverGoesBackInAnOutage(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		h := p.reopen(p.closeFile(p.newFile(object.Spot{Dir: p.root, Name: "f"}, "old")), syscall.O_RDWR)
		p.put(h, 0, "new")
		heal := p.cutOff()
		p.kept.Kill()
		buf := make([]byte, 3)
		if _, err := p.kept.Read(p.ctx, h, client.Reading{}, buf); err == nil && string(buf) != "new" {
			t.Errorf("a read returns %q", buf)
		}
		p.kept.Kill()
		heal()
		p.expect(h, "new")
		p.closeFile(h)
		if got := p.stored(p.root)["f"]; !strings.Contains(got, "new") {
			t.Errorf("the cluster has %s", got)
		}
	})
}

// A crash frees the memory and an upgrade need not, but neither shows a file that is being replaced.
func TestSuccessorPublishesNoHalfWrittenFile(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{quota: true}, false, func(p *keptProgram) {
		h := p.reopen(p.closeFile(p.newFile(object.Spot{Dir: p.root, Name: "f"}, "the old text")), syscall.O_RDWR|syscall.O_TRUNC)
		want := func(text string, buffered bool) {
			t.Helper()
			time.Sleep(time.Second)
			used, _ := p.kept.Worker().Files.Memory()
			if got := p.stored(p.root)["f"]; !strings.HasSuffix(got, fmt.Sprintf("%q", text)) || used > 0 != buffered {
				t.Errorf("the cluster has %s, and %d bytes are buffered", got, used)
			}
		}
		p.put(h, 0, "one ")
		p.check(p.kept.Upgrade(p.ctx, client.HandOver))
		want("the old text", true)
		p.kept.Kill()
		want("the old text", false)
		p.put(h, 4, "two")
		p.expect(h, "one two")
		p.check(p.kept.Upgrade(p.ctx, client.FlushFirst))
		want("one two", false)
		p.put(h, -1, " three")
		p.kept.Kill()
		want("one two", true)
	})
}

// The worker is killed while the cluster has yet to say that its locks are gone, and again once it has.
func TestSuccessorSendsNothingUnderLostLocks(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		for commits := 1; commits <= 8; commits++ {
			name := fmt.Sprint("f", commits)
			lock, h := p.newFile(object.Spot{Dir: p.root, Name: "lock" + name}, ""), p.reopen(p.closeFile(p.newFile(object.Spot{Dir: p.root, Name: name}, "old")), syscall.O_RDWR)
			p.check(p.kept.Lock(p.ctx, lock, wholeLock, p.ctx))
			p.put(h, 0, "new")
			heal := p.cutOff()
			p.kept.Kill()
			time.Sleep(45 * time.Second)
			p.askFor(lock)
			p.kept.KillAfter(commits)
			heal()
			time.Sleep(15 * time.Second)
			if err := p.kept.Sync(p.ctx, p, h); err == nil || !strings.Contains(p.stored(p.root)[name], "old") {
				t.Fatalf("with a kill after %d changes, the cluster has %s, and fsync returns %v", commits, p.stored(p.root)[name], err)
			}
			p.kept.Stop()
			*p = *p.keptProgram(false)
		}
	})
}

// askFor has another client want the lock of a file, which ends the mount's lapsed session.
func (p *keptProgram) askFor(h *client.Handle) {
	if conflict, err := p.admin.TestLock(p.ctx, h.File.ID, wholeLock); conflict != nil || err != nil {
		p.t.Fatalf("the silent mount keeps its lock: %+v, %v", conflict, err)
	}
}

// The kill meets an unlock that waits for the calls which its lock has guarded, and the session then ends.
func TestSuccessorSendsNothingUnderALockThatWasBeingReleased(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, true, func(p *keptProgram) {
		lock := p.newFile(object.Spot{Dir: p.root, Name: "lock"}, "")
		p.check(p.kept.Lock(p.ctx, lock, wholeLock, p.ctx))
		dir, heal := p.queueFiles("guarded")
		released := background(func() error { p.kept.Release(lock); return nil })
		time.Sleep(time.Second)
		p.kept.Kill()
		time.Sleep(45 * time.Second)
		p.askFor(lock)
		heal()
		<-released
		time.Sleep(15 * time.Second)
		p.wantNames(dir, "source")
	})
}

// A kill must neither swallow the report of a loss, nor bring an old one back.
func TestFsyncReportsALossOnceThroughKills(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, true, func(p *keptProgram) {
		for commits := 1; commits <= 4; commits++ {
			dir := p.newDir(object.Spot{Dir: p.root, Name: fmt.Sprint(commits)})
			p.closeFile(p.newFile(object.Spot{Dir: dir, Name: "first"}, ""))
			p.check(p.kept.SyncAll(p.ctx))
			heal := p.cutOff()
			p.closeFile(p.newFile(object.Spot{Dir: dir, Name: "taken"}, "text"))
			_, _, err := p.admin.Make(p.ctx, dir, "taken", api.NewNode{Type: api.Type(object.TypeRegular)})
			p.check(err)
			heal()
			time.Sleep(15 * time.Second)

			before := p.kept.Kills()
			p.kept.KillAfter(commits)
			if err := p.kept.SyncAll(p.ctx); err == nil || commits == 1 && p.kept.Kills() == before {
				t.Fatalf("with a kill after %d changes, the sync returns %v", commits, err)
			}
			p.kept.KillAfter(0)
			h := p.newFile(object.Spot{Dir: dir, Name: "later"}, "text")
			p.kept.KillAfter(commits)
			p.check(p.kept.Sync(p.ctx, p, h))
			p.closeFile(h)
		}
	})
}

// No further call asks for the flush, and the timer would wait for the overwrite delay.
func TestSuccessorResumesAPublication(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		h := p.reopen(p.closeFile(p.newFile(object.Spot{Dir: p.root, Name: "f"}, "the old text")), syscall.O_RDWR)
		p.put(h, 4, "new")
		p.kept.Spill(p.ctx)
		heal := p.cutOff()
		brief, cancel := context.WithTimeout(p.ctx, time.Second)
		defer cancel()
		if p.kept.Flush(brief, h) == nil {
			t.Fatal("the flush succeeds in an outage")
		}
		p.kept.Kill()
		heal()
		time.Sleep(3 * time.Second)
		if got := p.stored(p.root)["f"]; !strings.Contains(got, "the new text") {
			t.Errorf("the cluster has %s", got)
		}
	})
}

func TestShortLivedWorkersKeepTheirLocks(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		h := p.newFile(object.Spot{Dir: p.root, Name: "f"}, "")
		p.check(p.kept.Lock(p.ctx, h, wholeLock, p.ctx))
		for range 90 {
			time.Sleep(500 * time.Millisecond)
			p.kept.Kill()
		}
		p.put(h, 0, "text")
		p.check(p.kept.Sync(p.ctx, p, h))
	})
}

// The cluster has a flush, the worker dies before it learns that, and another client overwrites the same bytes.
func TestSuccessorRepeatsNoFlushOverALaterWrite(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*keptProgram, *client.Handle){
		"a write": func(p *keptProgram, h *client.Handle) { p.put(h, 1, "mine") },
		"ranges":  func(p *keptProgram, h *client.Handle) { p.put(h, 1, "m"); p.put(h, 4, "e") },
		"a hole": func(p *keptProgram, h *client.Handle) {
			p.check(p.kept.Allocate(p.ctx, p, h, content.Allocation{Off: 1, Length: 4, Zero: true, KeepSize: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
				h := p.newFile(object.Spot{Dir: p.root, Name: "f"}, "......")
				p.check(p.kept.Sync(p.ctx, p, h))
				stored := func() string {
					n, err := p.admin.GetAttr(p.ctx, h.File.ID)
					p.check(err)
					return p.storedText(n)
				}
				change(p, h)
				p.delayResponses(300 * time.Millisecond)
				flushed := background(func() error { return p.kept.Sync(p.ctx, p, h) })
				for stored() == "......" {
					time.Sleep(time.Millisecond)
				}
				heal := p.cutOff()
				p.kept.Kill()
				_, _, err := p.admin.Write(p.ctx, h.File.ID, 0, strings.NewReader("theirs"), api.WriteOptions{})
				p.check(err)
				heal()
				if p.check(<-flushed); stored() != "theirs" {
					p.t.Errorf("the file has %q", stored())
				}
			})
		})
	}
}

func (p *keptProgram) delayResponses(d time.Duration) {
	for _, n := range p.cluster.Nodes {
		sim.Net(p.t).Delay(n.Host, p.host, d)
	}
}
