package integration

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// The only node stands still: a read ends in EIO, programs that wait for it can be killed, df and ls / answer; and all goes on with the node.
func TestMountOfAStoppedServer(t *testing.T) {
	t.Parallel() // it waits most of the time
	n, patient := mounted(t)
	content := make([]byte, 1<<20)
	_, _ = rand.Read(content)
	check(t, os.WriteFile(patient.Dir+"/file", content, 0o600))
	hasty, hard := mount(t, n, "box", "--op-timeout", "8s"), mount(t, n, "box", "--hard")
	read := opened(t, hasty.Dir+"/file")
	// They open their files themselves: each process that this one starts would close its copies, and wait for that.
	waiting := map[*exec.Cmd]io.Closer{}
	for _, script := range []string{`exec 3<file; echo; read go; exec cat <&3`, `exec 3>written; echo; read go; echo x >&3; exec 3>&-`} {
		cmd := exec.Command("sh", "-c", script)
		cmd.Dir = hard.Dir
		hold, err := cmd.StdinPipe()
		check(t, err)
		out, err := cmd.StdoutPipe()
		check(t, errors.Join(err, cmd.Start()))
		_, err = out.Read(make([]byte, 1))
		check(t, err)
		waiting[cmd] = hold
	}
	check(t, n.Pause())
	defer n.Resume() // where the test ends early
	check(t, harness.Poll(t.Context(), time.Minute, n.Paused))

	if _, err := read.Read(make([]byte, 4096)); !errors.Is(err, syscall.EIO) {
		t.Errorf("a read: %v", err)
	}
	for cmd, hold := range waiting {
		check(t, hold.Close())
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			if at, _ := os.ReadFile(fmt.Sprintf("/proc/%d/wchan", cmd.Process.Pid)); !strings.Contains(string(at), "fuse") && !strings.Contains(string(at), "request") {
				return fmt.Errorf("%v is in %q", cmd.Args, at)
			}
			return nil
		}))
	}
	sh(t, "/", `for m; do timeout -s KILL 20 df "$m"; timeout -s KILL 20 ls -l "$(dirname "$m")"; done; timeout -s KILL 20 ls -l /`, patient.Dir, hard.Dir)
	for cmd := range waiting {
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		check(t, cmd.Process.Kill())
		select {
		case err := <-ended:
			if err == nil || !strings.Contains(err.Error(), "killed") {
				t.Errorf("%v did not wait: %v", cmd.Args, err)
			}
		case <-time.After(time.Minute):
			t.Errorf("%v outlives SIGKILL", cmd.Args)
		}
	}
	check(t, n.Resume())
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		got := make([]byte, len(content))
		if _, err := read.ReadAt(got, 0); err != nil || !bytes.Equal(got, content) {
			return fmt.Errorf("other bytes, or: %v", err)
		}
		return nil
	}))
}

// Calls that may take long, as a copy or the end of a large change, go to another node when theirs stands still.
func TestLongCallsBesideAStoppedNode(t *testing.T) {
	need.Long(t)
	t.Parallel() // it waits most of the time
	need.FUSE(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	cli(t, c.Nodes[0], "mb", "box")
	m := mountAnywhere(t, c.Endpoints(2), "--op-timeout", "100s")
	content := make([]byte, 1<<20)
	_, _ = rand.Read(content)
	from, to := opened(t, m.Dir+"/from"), opened(t, m.Dir+"/to")
	_, err := from.Write(content)
	check(t, errors.Join(err, from.Sync(), c.Nodes[2].Pause()))
	defer c.Nodes[2].Resume() // it is killed next
	check(t, harness.Poll(t.Context(), time.Minute, c.Nodes[2].Paused))
	if n, err := unix.CopyFileRange(int(from.Fd()), new(int64), int(to.Fd()), new(int64), len(content), 0); n != len(content) || err != nil {
		t.Fatalf("%d bytes were copied: %v", n, err)
	}
	if got, err := os.ReadFile(to.Name()); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the copy differs, or: %v", err)
	}
}
