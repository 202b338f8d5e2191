package integration

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// console returns a function that runs a line in a shell, which has the program as $1. A child that the
// test itself started would flush the test's open files.
func console(t *testing.T) func(format string, args ...any) (string, error) {
	cmd := shell(t.Context(), "/", `while read -r line; do (eval "$line") 2>&1 </dev/null && printf '0\0' || printf '1\0'; done`, bin(t))
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	check(t, errors.Join(err1, err2, cmd.Start()))
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	results := bufio.NewReader(out)
	return func(format string, args ...any) (string, error) {
		fmt.Fprintf(in, format+"\n", args...)
		text, err := results.ReadString(0)
		if text, ok := strings.CutSuffix(text, "0\x00"); ok || err != nil {
			return text, err
		}
		return "", fmt.Errorf("%s: %s", fmt.Sprintf(format, args...), text[:len(text)-2])
	}
}

// keptMount is a mount whose worker the test replaces.
type keptMount struct {
	*harness.Mount
	t   *testing.T
	run func(format string, args ...any) (string, error)
}

func keep(t *testing.T, m *harness.Mount) keptMount { return keptMount{m, t, console(t)} }

func (m keptMount) tryUpgrade(flags string) error {
	_, err := m.run(`"$1" mount --upgrade %q %s`, m.Dir, flags)
	return err
}

func (m keptMount) upgrade() {
	m.t.Helper()
	before := m.Worker()
	if check(m.t, m.tryUpgrade("")); m.Worker() == before {
		m.t.Fatal("the same process serves after the upgrade")
	}
}

// kill kills the worker, waits for its successor, and reports whether that serves.
func (m keptMount) kill() (serves bool) {
	m.t.Helper()
	before := len(m.Log(math.MaxInt))
	check(m.t, syscall.Kill(m.Worker(), syscall.SIGKILL))
	soon(m.t, "a successor", func() bool {
		log := m.Log(math.MaxInt)[before:]
		serves = strings.Contains(log, "took the mount over")
		return serves || strings.Contains(log, failureMessage)
	})
	return serves
}

// failureMessage is what a failed mount logs once it has dropped the kernel's caches.
const failureMessage = "the mount has failed, and returns EIO"

// crash kills the worker, and wants its successor to serve.
func (m keptMount) crash() {
	m.t.Helper()
	if !m.kill() {
		m.t.Fatal("the mount has failed, although nothing was damaged")
	}
}

// sharedFile opens the file with a worker's slots or journal.
func sharedFile(t *testing.T, worker int, name string) *os.File {
	t.Helper()
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", worker))
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, "/memfd:bucketdb-"+name) {
			f, err := os.OpenFile(link, os.O_RDWR, 0)
			check(t, err)
			return f
		}
	}
	t.Fatalf("process %d has no %s", worker, name)
	return nil
}

// damageJournal changes a text that occurs in the journal of a stopped worker, as a bug might.
func damageJournal(t *testing.T, worker int, text string) {
	t.Helper()
	f := sharedFile(t, worker, "journal")
	defer f.Close()
	data, err := io.ReadAll(f)
	check(t, err)
	for _, at := range regexp.MustCompile(regexp.QuoteMeta(text)).FindAllIndex(data, -1) {
		check(t, errorOf(f.WriteAt([]byte{'#'}, int64(at[0]))))
	}
}

// crashWithDamage kills a worker whose unsent data has a text, after damaging that.
func (m keptMount) crashWithDamage(text string) {
	m.t.Helper()
	check(m.t, m.Pause())
	damageJournal(m.t, m.Worker(), text)
	m.crashWithLoss()
}

// crashWithLoss kills the worker, and wants its successor to fail the mount.
func (m keptMount) crashWithLoss() {
	m.t.Helper()
	if m.kill() {
		m.t.Fatal("the successor serves, although a change was lost")
	}
}

// unmountFailed ends a failed mount. Both the command and the mount's process must report the loss.
func (m keptMount) unmountFailed() {
	m.t.Helper()
	_, err := m.run(`"$1" umount %s`, m.Dir)
	wantFailure(m.t, "the unmount", err, "is unmounted, but not all of its data is stored")
	wantFailure(m.t, "the mount's process", m.Wait(), "exit status 1")
}

// soon is eventually with short pauses.
func soon(t *testing.T, what string, holds func() bool) {
	t.Helper()
	check(t, harness.Poll(t.Context(), 3*time.Minute, func() error {
		if !holds() {
			return errors.New("waiting for " + what)
		}
		return nil
	}))
}

// eitherWay runs a test with each way to replace a worker.
func eitherWay(t *testing.T, test func(t *testing.T, replace func(keptMount))) {
	t.Run("upgrade", func(t *testing.T) { test(t, keptMount.upgrade) })
	t.Run("crash", func(t *testing.T) { test(t, keptMount.crash) })
}

// ownBucket makes a bucket for one subtest, since those may share a node.
func ownBucket(t *testing.T, n *harness.Node) string {
	name := fmt.Sprint("box-", time.Now().UnixNano())
	cli(t, n, "mb", name)
	return name
}

func openUntilEnd(t *testing.T, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flags, 0o644)
	check(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func writeText(t *testing.T, f *os.File, text string) {
	t.Helper()
	_, err := f.WriteString(text)
	check(t, err)
}

func wantText(t *testing.T, f *os.File, want string) {
	t.Helper()
	if got, err := io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64)); err != nil || string(got) != want {
		t.Errorf("%s has %.40q, want %.40q: %v", f.Name(), got, want, err)
	}
}

func wantFailure(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(text)) {
		t.Errorf("%s: got %v, want an error with %q", what, err, text)
	}
}
