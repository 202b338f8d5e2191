package integration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/posix"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// handoverLoad has programs that use a mount while its worker is replaced again and again.
type handoverLoad struct {
	keptMount
	other   *harness.Mount
	crashes bool
	busy    sync.RWMutex // read-locked during each step
	idle    *os.File

	programs []*loadProgram
}

// loadProgram repeats a step. Wrong data and any error fail the test.
type loadProgram struct {
	name   string
	step   func() error
	verify func() // at the end; may be nil
	done   atomic.Int64
	paused atomic.Pointer[chan struct{}] // it takes no further step until that is closed
}

func (l *handoverLoad) add(name string, step func() error, verify func()) {
	l.programs = append(l.programs, &loadProgram{name: name, step: step, verify: verify})
}

func TestProgramsRunThroughUpgrades(t *testing.T) { runThroughHandovers(t, false) }
func TestProgramsRunThroughCrashes(t *testing.T)  { runThroughHandovers(t, true) }

// quickPrograms is how many of the first programs have short steps.
const quickPrograms = 4

func runThroughHandovers(t *testing.T, crashes bool) {
	need.Long(t)
	need.Root(t)
	need.Command(t, "git", "sqlite3", "dash")
	rounds, _ := strconv.Atoi(os.Getenv("BUCKETDB_HANDOVERS"))
	n := startNode(t)
	for name, flag := range map[string]string{"default": "--sync-create", "writeback": "--writeback"} {
		t.Run(name, func(t *testing.T) {
			bucket := ownBucket(t, n)
			l := &handoverLoad{keptMount: keep(t, mount(t, n, bucket, flag, "--max-restarts=1000", "--allow-other")), other: mount(t, n, bucket), crashes: crashes}
			for _, add := range []func(){l.addLog, l.addLocks, l.addMapping, l.addSQLite, l.addGit, l.addBlocks, l.addFsx, l.addIdleFiles,
				l.addWAL, l.addMove, l.addPipeline, l.addPostgreSQL} {
				add()
			}
			check(t, l.syncAll())
			l.replaceWorkers(cmp.Or(rounds, need.Size(12, map[bool]int{false: 50, true: 200}[crashes])))
			check(t, l.syncAll())
			for _, p := range l.programs {
				if t.Logf("%s: %d steps", p.name, p.done.Load()); p.verify != nil {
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
				l.busy.RLock()
				err := p.step()
				if l.busy.RUnlock(); err != nil {
					l.t.Errorf("%s: %v", p.name, err)
				}
				p.done.Add(1)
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
		slowest = max(slowest, l.crashAnyhow(round))
	}
	for _, p := range l.programs {
		awaitStep(p)
	}
	if l.crashes {
		l.t.Logf("the longest time from a kill to a committed change is %v", slowest)
	}
}

// crashAnyhow kills a worker that is busy, one that is idle, or one that has just taken over. It returns how long
// changes had to wait.
func (l *handoverLoad) crashAnyhow(round int) time.Duration {
	switch round % 6 {
	case 4:
		l.busy.Lock()
		defer l.busy.Unlock()
	case 5:
		l.crash()
	}
	start := time.Now()
	l.crash()
	check(l.t, l.idle.Truncate(0))
	check(l.t, l.idle.Sync())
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

func (l *handoverLoad) addSQLite() {
	run, row := console(l.t), 0
	sh(l.t, l.Dir, `mkdir db; sqlite3 db/db 'create table t(id, data)'`)
	var committed []string
	l.add("SQLite", func() error {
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

func (l *handoverLoad) addGit() {
	run, head := console(l.t), ""
	l.add("git", func() (err error) {
		head, err = run(`r=%s/git; { [ -d $r ] || git init -q --template= $r; } && cd $r && echo $RANDOM$RANDOM >f$((RANDOM %% 5)) && git add . &&`+
			` git -c maintenance.auto=false commit -qm more && git rev-parse HEAD`, l.Dir)
		return err
	}, func() {
		check(l.t, errorOf(run(`cd %s/git && git fsck --strict && git diff --exit-code HEAD && test $(git rev-parse HEAD) = %s`, l.other.Dir, strings.TrimSpace(head))))
	})
}

// addBlocks overwrites one file, and seldom syncs it. A block has the number of its last write.
func (l *handoverLoad) addBlocks() {
	const blocks, size = 32, 5000
	check(l.t, os.WriteFile(l.Dir+"/blocks", make([]byte, blocks*size), 0o644))
	rng, f := rand.New(rand.NewPCG(seed(l.t, 1), 0)), openUntilEnd(l.t, l.Dir+"/blocks", os.O_RDWR)
	var written [blocks]uint64
	blockOf := func(i int) []byte { return bytes.Repeat(binary.BigEndian.AppendUint64(nil, written[i]), size/8) }
	read := func(f *os.File, i int) error {
		block := make([]byte, size)
		_, err := f.ReadAt(block, int64(i*size))
		if err == nil && !bytes.Equal(block, blockOf(i)) {
			err = fmt.Errorf("block %d lacks some of write %d", i, written[i])
		}
		return err
	}
	l.add("blocks", func() error {
		i := rng.IntN(blocks)
		written[i]++
		err := errors.Join(errorOf(f.WriteAt(blockOf(i), int64(i*size))), read(f, rng.IntN(blocks)))
		if rng.IntN(50) == 0 {
			return errors.Join(err, f.Sync())
		}
		return err
	}, func() {
		stored := openUntilEnd(l.t, l.other.Dir+"/blocks", 0)
		for i := range blocks {
			check(l.t, read(stored, i))
		}
	})
}

// addLog appends, which would show a call that takes effect twice.
func (l *handoverLoad) addLog() {
	check(l.t, os.WriteFile(l.Dir+"/log", []byte("\n"), 0o644))
	want := bytes.NewBufferString("\n")
	l.add("log", func() error {
		f, err := os.OpenFile(l.Dir+"/log", os.O_WRONLY|os.O_APPEND, 0)
		for range 5 {
			err = errors.Join(err, errorOf(fmt.Fprintln(io.MultiWriter(f, want), want.Len())))
		}
		return errors.Join(err, f.Close())
	}, func() {
		if got, err := os.ReadFile(l.other.Dir + "/log"); !bytes.Equal(got, want.Bytes()) {
			l.t.Errorf("the log has %d bytes, and differs from the %d that were written: %v", len(got), want.Len(), err)
		}
	})
}

// addLocks holds one lock throughout, and has both mounts compete for another.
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
				l.t.Errorf("%s: a lock has %d owners, and a request for the held one returns %v: %v", name, owners, held, err)
			}
			return nil
		}, nil)
	}
}

// addMapping reads a mapping whose pages it keeps dropping.
func (l *handoverLoad) addMapping() {
	want := testrand.Bytes(1, 1<<20)
	check(l.t, os.WriteFile(l.Dir+"/mapped", want, 0o644))
	fd := int(openUntilEnd(l.t, l.Dir+"/mapped", 0).Fd())
	mapping, err := unix.Mmap(fd, 0, len(want), unix.PROT_READ, unix.MAP_SHARED)
	check(l.t, err)
	l.t.Cleanup(func() { check(l.t, unix.Munmap(mapping)) })
	l.add("mapping", func() error {
		equal := false
		if faulted := getsSIGBUS(func() { equal = bytes.Equal(mapping, want) }); !equal {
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
	l.add("fsx", func() error {
		e.Seed++
		e.Control, e.Dirs = l.t.TempDir(), []string{fmt.Sprint(l.Dir, "/fsx/", e.Seed)}
		err := os.Mkdir(e.Dirs[0], 0o755)
		e.File(quietTB{l.t})
		return err
	}, nil)
}

// addIdleFiles keeps many files open, and measures the pause by calls that always reach the mount.
func (l *handoverLoad) addIdleFiles() {
	check(l.t, os.Mkdir(l.Dir+"/idle", 0o755))
	var files []*os.File
	for i := range need.Size(20, 10_000) {
		files = append(files, openUntilEnd(l.t, fmt.Sprint(l.Dir, "/idle/", i), os.O_CREATE|os.O_RDWR))
	}
	l.idle = files[0]
	var longest time.Duration
	l.add("idle files", func() error {
		start := time.Now()
		fd := int(files[rand.IntN(len(files))].Fd())
		err := errors.Join(unix.Fstatfs(fd, new(unix.Statfs_t)), errorOf(unix.Pread(fd, make([]byte, 1), 0)))
		longest = max(longest, time.Since(start))
		return err
	}, func() {
		l.t.Logf("with %d open files, the longest fstatfs took %v", len(files), longest)
		for _, f := range files {
			wantText(l.t, f, "")
			check(l.t, f.Close())
		}
	})
}
