package integration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/posix"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// handoverLoad has programs that use a mount while its worker is replaced again and again.
type handoverLoad struct {
	keptMount
	other              *harness.Mount
	crashes, writeback bool

	writing sync.RWMutex // read-locked during each step that changes files
	mayLose atomic.Bool  // crashes meet such steps, so programs may get errors
	synced  atomic.Bool  // all was stored since the log's last step

	programs []*loadProgram
}

// loadProgram repeats a step. Wrong data fails the test, and an error is returned.
type loadProgram struct {
	name         string
	step         func() error
	verify       func() // at the end; may be nil
	done, failed atomic.Int64
	paused       atomic.Pointer[chan struct{}] // it takes no further step until that is closed
}

// addWriter adds a program that changes files.
func (l *handoverLoad) addWriter(name string, step func() error, verify func()) {
	l.add(name, func() error {
		l.writing.RLock()
		defer l.writing.RUnlock()
		return step()
	}, verify)
}

// hasFailed reports whether a crash has failed the mount, and was allowed to.
func (l *handoverLoad) hasFailed() bool { return l.mayLose.Load() && keeper.HasFailed(l.Dir) }

func (l *handoverLoad) add(name string, step func() error, verify func()) {
	l.programs = append(l.programs, &loadProgram{name: name, step: step, verify: verify})
}

func TestProgramsRunThroughUpgrades(t *testing.T) { runThroughHandovers(t, false) }
func TestProgramsRunThroughCrashes(t *testing.T)  { runThroughHandovers(t, true) }

// quickPrograms is how many of the first programs have short steps.
const quickPrograms = 4

func runThroughHandovers(t *testing.T, crashes bool) {
	need.Long(t)
	need.Command(t, "git", "sqlite3")
	rounds, _ := strconv.Atoi(os.Getenv("BUCKETDB_HANDOVERS"))
	n := startNode(t)
	for name, flag := range map[string]string{"default": "--sync-create", "writeback": "--writeback"} {
		t.Run(name, func(t *testing.T) {
			bucket := ownBucket(t, n)
			l := &handoverLoad{keptMount: keep(t, mount(t, n, bucket, flag, "--max-restarts=1000")), other: mount(t, n, bucket), crashes: crashes,
				writeback: flag == "--writeback"}
			t.Cleanup(func() { // once the programs' files are closed
				if l.hasFailed() {
					check(t, syscall.Kill(l.Pid(), syscall.SIGTERM))
					wantFailure(t, "the failed mount's process", l.Wait(), "exit status 1")
				}
			})
			for _, add := range []func(){l.addLog, l.addLocks, l.addMapping, l.addSQLite, l.addGit, l.addBlocks, l.addFsx, l.addIdleFiles} {
				add()
			}
			check(t, l.syncAll())
			l.replaceWorkers(cmp.Or(rounds, need.Size(8, 50)))
			if err := l.syncAll(); !l.hasFailed() {
				check(t, err)
			}
			for _, p := range l.programs {
				if t.Logf("%s: %d steps, %d errors", p.name, p.done.Load(), p.failed.Load()); p.verify != nil {
					p.verify()
				}
			}
		})
	}
}

// syncAll stores everything, as an attempt to unmount does.
func (l *handoverLoad) syncAll() error {
	root, err := os.OpenFile(l.Dir, fs.OpenToUnmount, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.Sync()
}

func (l *handoverLoad) replaceWorkers(rounds int) {
	ctx, stop := context.WithCancel(l.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	emulated := os.Getenv("BUCKETDB_TEST_KERNEL") != ""
	if emulated {
		l.favorNewWorkers()
	}
	for _, p := range l.programs {
		running.Go(func() {
			for ctx.Err() == nil && !l.t.Failed() {
				if resumed := p.paused.Load(); resumed != nil {
					<-*resumed
				}
				if err := p.step(); err == nil {
					p.done.Add(1)
				} else if p.failed.Add(1); !l.mayLose.Load() {
					l.t.Errorf("%s: %v", p.name, err)
				} else if l.hasFailed() {
					return
				}
			}
		})
	}
	awaitStep := func(p *loadProgram) {
		if emulated {
			l.awaitStepAlone(p)
			p = l.programs[rand.IntN(quickPrograms)] // during whose step the others get anywhere
		}
		l.awaitStep(p)
	}
	var slowest time.Duration
	for round := 0; round < rounds && !l.t.Failed(); round++ {
		if awaitStep(l.programs[round%len(l.programs)]); !l.crashes { // the others are anywhere
			l.upgrade()
			continue
		}
		slowest = max(slowest, l.crashBetweenWrites())
	}
	for _, p := range l.programs {
		awaitStep(p)
	}
	if !l.crashes {
		return
	}
	l.t.Logf("the longest time from a kill to a committed change is %v", slowest)
	l.mayLose.Store(true)
	for round := 0; round < rounds && l.kill(); round++ { // at any moment, which soon fails the mount
		awaitStep(l.programs[round%len(l.programs)])
	}
}

// crashBetweenWrites kills a worker that only reads and locks, and returns how long changes had to wait.
func (l *handoverLoad) crashBetweenWrites() time.Duration {
	l.writing.Lock()
	defer l.writing.Unlock()
	check(l.t, l.syncAll())
	l.synced.Store(true)
	start := time.Now()
	l.crash()
	check(l.t, os.Chtimes(l.Dir+"/idle/0", start, start))
	return time.Since(start)
}

func (l *handoverLoad) awaitStep(p *loadProgram) {
	before := p.done.Load()
	soon(l.t, "a step of "+p.name, func() bool { return p.done.Load() > before || l.t.Failed() })
}

// awaitStepAlone pauses the other programs meanwhile, which would leave p a tenth of an emulated processor.
func (l *handoverLoad) awaitStepAlone(p *loadProgram) {
	resumed := make(chan struct{})
	defer close(resumed)
	for _, other := range l.programs {
		if other != p {
			other.paused.Store(&resumed)
		}
	}
	l.awaitStep(p)
}

// favorNewWorkers raises the priority of the shell that upgrades, and of the keeper. Their children inherit it.
func (l *handoverLoad) favorNewWorkers() {
	_, err := l.run(`renice -n -15 -p $$ $(ls /proc/%d/task)`, l.Pid())
	check(l.t, err)
}

// told checks that an error is the one that a crash may cause.
func (l *handoverLoad) told(err error) error {
	if err != nil && !errors.Is(err, syscall.EIO) {
		l.t.Errorf("an error other than EIO: %v", err)
	}
	return err
}

func (l *handoverLoad) addSQLite() {
	run, row := console(l.t), 0
	sh(l.t, l.Dir, `mkdir db; sqlite3 db/db 'create table t(id, data)'`)
	var committed []string
	l.addWriter("SQLite", func() error {
		row++
		_, err := run(`sqlite3 %s/db/db '.timeout 60000' 'pragma synchronous=extra; insert into t values(%d, randomblob(9000))'`, l.Dir, row)
		if err == nil {
			committed = append(committed, fmt.Sprint(row))
		}
		return err
	}, func() {
		got, err := run(`sqlite3 %s/db/db '.timeout 60000' 'pragma integrity_check; select count(*) - count(distinct id) from t; select count(*) from t where id in (%s)'`,
			l.other.Dir, strings.Join(committed, ","))
		if want := fmt.Sprintf("ok\n0\n%d\n", len(committed)); got != want {
			l.t.Errorf("SQLite prints %q, want %q: %v", got, want, err)
		}
	})
}

// addGit commits, and begins another repository after an error. Only a sync acknowledges a queued call.
func (l *handoverLoad) addGit() {
	run, repository, heads := console(l.t), 0, map[int]string{}
	l.addWriter("git", func() error {
		head, err := run(`r=%s/git%d; { [ -d $r ] || git init -q --template= $r; } && cd $r && echo $RANDOM$RANDOM >f$((RANDOM %% 5)) && git -c core.fsync=all add . &&`+
			` git -c core.fsync=all -c maintenance.auto=false commit -qm more && sync .git .git/refs .git/refs/heads && git rev-parse HEAD`, l.Dir, repository)
		if words := strings.Fields(head); err == nil {
			heads[repository] = words[len(words)-1]
		} else {
			repository++
		}
		return err
	}, func() {
		for repository, head := range heads {
			_, err := run(`cd %s/git%d && git log -p %s && git merge-base --is-ancestor %[3]s HEAD`, l.other.Dir, repository, head)
			check(l.t, err)
		}
	})
}

// addBlocks goes on with one file after errors. A block has the number of a write since its last fsync.
func (l *handoverLoad) addBlocks() {
	const blocks, size = 32, 5000
	check(l.t, os.WriteFile(l.Dir+"/blocks", make([]byte, blocks*size), 0o644))
	rng := rand.New(rand.NewPCG(seed(l.t, 1), 0))
	var synced, written [blocks]uint64
	var known [blocks]bool // to have what was last written
	var f *os.File
	read := func(f *os.File, i int) error {
		block := make([]byte, size)
		_, err := f.ReadAt(block, int64(i*size))
		for word := range slices.Chunk(block, 8) {
			if got := binary.BigEndian.Uint64(word); err == nil && (got < synced[i] || got > written[i] || known[i] && got != written[i]) {
				l.t.Errorf("block %d has write %d, of which %d is synced and %d the last", i, got, synced[i], written[i])
				break
			}
		}
		return err
	}
	l.addWriter("blocks", func() (err error) {
		if f == nil {
			f, err = os.OpenFile(l.Dir+"/blocks", os.O_RDWR, 0)
		}
		for range 8 {
			if i := rng.IntN(blocks); err == nil {
				written[i], known[i] = written[i]+1, true
				if _, err = f.WriteAt(bytes.Repeat(binary.BigEndian.AppendUint64(nil, written[i]), size/8), int64(i*size)); err == nil {
					err = read(f, rng.IntN(blocks))
				}
			}
		}
		if err == nil {
			err = f.Sync()
		}
		if err != nil {
			f.Close()
			f, known = nil, [blocks]bool{}
		}
		for i := range blocks {
			if known[i] {
				synced[i] = written[i]
			}
		}
		return l.told(err)
	}, func() {
		f.Close()
		stored := openUntilEnd(l.t, l.other.Dir+"/blocks", 0)
		for i := range blocks {
			check(l.t, read(stored, i))
		}
	})
}

// addLog appends, which would show a call that takes effect twice.
func (l *handoverLoad) addLog() {
	check(l.t, os.WriteFile(l.Dir+"/log", []byte("\n"), 0o644))
	var acknowledged []bool
	stored := 0 // the records that a sync has covered
	l.addWriter("log", func() error {
		if l.synced.Swap(false) {
			stored = len(acknowledged)
		}
		f, err := os.OpenFile(l.Dir+"/log", os.O_WRONLY|os.O_APPEND, 0)
		if err == nil {
			_, err = fmt.Fprintln(f, len(acknowledged))
			err = errors.Join(err, f.Close())
		}
		acknowledged = append(acknowledged, err == nil)
		return l.told(err)
	}, func() {
		text, err := os.ReadFile(l.other.Dir + "/log")
		check(l.t, err)
		counts := map[string]int{}
		for record := range strings.FieldsSeq(string(text)) {
			counts[record]++
		}
		if l.writeback && l.hasFailed() { // the crash has left a prefix of the queued appends
			for len(acknowledged) > stored && counts[fmt.Sprint(len(acknowledged)-1)] == 0 {
				acknowledged = acknowledged[:len(acknowledged)-1]
			}
		}
		for record, acknowledged := range acknowledged {
			if count := counts[fmt.Sprint(record)]; count > 1 || count == 0 && acknowledged {
				l.t.Errorf("the log has record %d %d times", record, count)
			}
		}
	})
}

// addLocks holds one lock throughout, and has both mounts compete for another. None of that may fail
// while the mount serves.
func (l *handoverLoad) addLocks() {
	check(l.t, lockByte(openUntilEnd(l.t, l.Dir+"/lock", os.O_CREATE|os.O_RDWR), unix.F_OFD_SETLK, unix.F_WRLCK, 0))
	var inside atomic.Int32
	for name, dir := range map[string]string{"locks": l.Dir, "the rival's locks": l.other.Dir} {
		f := openUntilEnd(l.t, dir+"/lock", os.O_RDWR)
		l.add(name, func() error {
			locking := lockByte(f, unix.F_OFD_SETLKW, unix.F_WRLCK, 1)
			owners, held := inside.Add(1), lockByte(f, unix.F_OFD_SETLK, unix.F_RDLCK, 0)
			inside.Add(-1)
			if err := errors.Join(locking, lockByte(f, unix.F_OFD_SETLK, unix.F_UNLCK, 1)); err != nil || owners > 1 || held != unix.EAGAIN {
				if l.hasFailed() {
					return unix.EIO
				}
				l.t.Errorf("%s: a lock has %d owners, and a request for the held one returns %v: %v", name, owners, held, err)
			}
			return nil
		}, nil)
	}
}

// addMapping reads a mapping whose pages it keeps dropping. That fails only with the mount.
func (l *handoverLoad) addMapping() {
	want := testrand.Bytes(1, 1<<20)
	check(l.t, os.WriteFile(l.Dir+"/mapped", want, 0o644))
	fd := int(openUntilEnd(l.t, l.Dir+"/mapped", 0).Fd())
	mapping, err := unix.Mmap(fd, 0, len(want), unix.PROT_READ, unix.MAP_SHARED)
	check(l.t, err)
	l.t.Cleanup(func() { check(l.t, unix.Munmap(mapping)) })
	l.add("mapping", func() error {
		equal := false
		if faulted := getsSIGBUS(func() { equal = bytes.Equal(mapping, want) }); faulted && l.hasFailed() {
			return unix.EIO
		} else if !equal {
			l.t.Errorf("the mapping has other bytes, or has faulted (%v)", faulted)
		}
		return errors.Join(unix.Madvise(mapping, unix.MADV_DONTNEED), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
	}, nil)
}

// quietTB drops the logs of a test's part.
type quietTB struct{ testing.TB }

func (quietTB) Logf(string, ...any) {}

func (l *handoverLoad) addFsx() {
	check(l.t, os.Mkdir(l.Dir+"/fsx", 0o755))
	e := posix.Exercise{Seed: seed(l.t, 1), Ops: 40, NoZeroRange: kernelLacks(l.Mount, "ZERO_RANGE")}
	l.addWriter("fsx", func() error {
		e.Seed++
		e.Control, e.Dirs = l.t.TempDir(), []string{fmt.Sprint(l.Dir, "/fsx/", e.Seed)}
		parent, err := os.Open(l.Dir + "/fsx")
		if err != nil {
			return l.told(err)
		}
		defer parent.Close()
		if err = os.Mkdir(e.Dirs[0], 0o755); !l.crashes {
			e.File(quietTB{l.t})
			return err
		}
		if err := cmp.Or(err, parent.Sync()); err != nil {
			return l.told(err)
		}
		return e.FileUntilTold(quietTB{l.t})
	}, nil)
}

// addIdleFiles keeps many files open, and measures the pause by calls that always reach the mount.
func (l *handoverLoad) addIdleFiles() {
	check(l.t, os.Mkdir(l.Dir+"/idle", 0o755))
	var files []*os.File
	for i := range need.Size(20, 10_000) {
		files = append(files, openUntilEnd(l.t, fmt.Sprint(l.Dir, "/idle/", i), os.O_CREATE|os.O_RDWR))
	}
	var longest time.Duration
	l.add("idle files", func() error {
		start := time.Now()
		fd := int(files[rand.IntN(len(files))].Fd())
		err := errors.Join(unix.Fstatfs(fd, new(unix.Statfs_t)), errorOf(unix.Pread(fd, make([]byte, 1), 0)))
		if longest = max(longest, time.Since(start)); err != nil && !l.hasFailed() {
			l.t.Errorf("fstatfs: %v", err)
		}
		return l.told(err)
	}, func() {
		l.t.Logf("with %d open files, the longest fstatfs took %v", len(files), longest)
		for _, f := range files {
			if l.hasFailed() {
				wantErrno(l.t, "close", f.Close(), unix.EIO)
				continue
			}
			wantText(l.t, f, "")
			check(l.t, f.Close())
		}
	})
}
