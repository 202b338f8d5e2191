package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func freeAddress(t *testing.T) string {
	t.Helper()
	addr, err := harness.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// A downloaded file is as private as the umask wants it.
func TestDownloadKeepsToTheUmask(t *testing.T) {
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "secret") }))
	defer srv.Close()
	defer syscall.Umask(syscall.Umask(0o027))
	path := filepath.Join(t.TempDir(), "file")
	var errs bytes.Buffer
	code := run(t.Context(), []string{"cp", "bd://box/file", path, "--endpoint", srv.URL}, streams{in: strings.NewReader(""), out: io.Discard, err: &errs}, noEnv)
	if code != exitOK {
		t.Fatal(errs.String())
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o640 || info.Size() != 6 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
}

// terminal opens a pseudo-terminal. Output written to tty is read from screen.
func terminal(t *testing.T) (tty, screen *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { screen.Close() })
	fd := int(screen.Fd())
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	err = errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0), unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 25, Col: 120}))
	if err != nil {
		t.Fatal(err)
	}
	if tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	return tty, screen
}

func TestDrainShowsProgressOnTerminal(t *testing.T) {
	var d drainServer
	srv := newFakeNode(&d)
	defer srv.Close()
	busy := func(replicas, groups int) api.ClusterNode {
		return api.ClusterNode{ID: "n3", State: "draining", Replicas: replicas, Groups: groups}
	}
	d.script(busy(4, 9))
	tty, screen := terminal(t)
	var out bytes.Buffer
	code := make(chan int, 1)
	go func() {
		code <- run(t.Context(), []string{"cluster", "drain", "n3", "-endpoint", srv.URL, "-timeout", "1m"}, streams{in: strings.NewReader(""), out: &out, err: tty}, noEnv)
		tty.Close()
	}()
	text, b := "", make([]byte, 4096)
	for _, step := range []struct {
		shown string
		next  api.ClusterNode
	}{
		{"draining n3 0 / 13 moves", busy(2, 4)},
		{"draining n3 7 / 13 moves", api.ClusterNode{ID: "n3", State: "draining", Empty: true}},
		{"draining n3 13 / 13 moves", api.ClusterNode{}},
		{"100 %", api.ClusterNode{}},
	} {
		for !strings.Contains(text, step.shown) {
			n, err := screen.Read(b) // fails once the terminal is closed
			if text += string(b[:n]); err != nil {
				t.Fatalf("%q is not shown: %q", step.shown, text)
			}
		}
		if step.next.ID != "" {
			d.script(step.next)
		}
	}
	go func() { _, _ = io.Copy(io.Discard, screen) }()
	if c := <-code; c != 0 || !strings.Contains(out.String(), "n3 is empty") {
		t.Errorf("exit code %d, %s", c, out.String())
	}
}

func TestBackgroundErrorKeepsItsLines(t *testing.T) {
	t.Parallel()
	const ofChild = "bucketdb: a\nb\n  Advice.\n"
	if got := cli.Format(failedInBackground(nil, ofChild)); got != ofChild {
		t.Errorf("the error of a mount in the background became %q", got)
	}
}

func TestWarmupDoesNotCountFilesThatAreGone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plan := warmupPlan{files: []warmupFile{{dir + "/empty", 0}, {dir + "/gone", 2 * warmupRange}}, bytes: 2 * warmupRange}
	got, err := plan.run(t.Context(), 2, cli.NewProgress(io.Discard, "warmup", true))
	if err != nil || got != (warmupResult{Files: 1}) {
		t.Errorf("%+v, %v", got, err)
	}
}
