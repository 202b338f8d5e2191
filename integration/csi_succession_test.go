package integration

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// nextMounter starts a mounter beside the running one, as a rollout does.
func (m *csiMachine) nextMounter(name, endpoint string) (_ *csiContainer, isReady func() bool) {
	address, err := harness.FreeAddress()
	check(m.t, errors.Join(err, os.Symlink("mounter.sock", filepath.Join(m.dir, "sockets", name+".sock"))))
	return m.container(name, "csi", "mounter", "--socket=/csi/mounter.sock", "--endpoint", endpoint, "--ready-address", address), func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}
}

func (c *csiContainer) stop() {
	check(c.t, errors.Join(c.cmd.Process.Signal(syscall.SIGTERM), c.cmd.Wait()))
}

func TestCSIMountsMoveToTheNextMounter(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	a := m.request("pvc-1", "a", "writeback")
	check(t, errors.Join(m.publish(a), m.publish(m.request("pvc-1", "b", "ro"))))
	f := openUntilEnd(t, m.path("a/f"), os.O_CREATE|os.O_RDWR)
	check(t, lockByte(f, unix.F_OFD_SETLK, unix.F_WRLCK, 0))

	// One that cannot serve them is never ready.
	broken, isReady := m.nextMounter("broken", startNode(t).URL())
	soon(t, "its attempt", func() bool { return strings.Contains(broken.log(), "cannot take a mount over") })
	var err error // the kubelet also repeats a call that meets another operation on its path
	soon(t, "the end of its attempt", func() bool { err = m.publish(a); return status.Code(err) != codes.Aborted })
	if check(t, err); isReady() {
		t.Error("it is ready without the mounts")
	}
	writeText(t, f, "one ")
	broken.stop()

	// One that is rolled back returns them.
	withdrawn, isReady := m.nextMounter("withdrawn", m.node.URL())
	soon(t, "it to be ready", isReady)
	writeText(t, f, "two ")
	withdrawn.stop()

	next, isReady := m.nextMounter("next", m.node.URL())
	soon(t, "it to be ready", isReady)
	writeText(t, f, "three ")
	m.mounter.kill()
	m.mounter = next
	check(t, errors.Join(f.Sync(), m.publish(a)))

	worker, _ := m.processOf("a", true)
	check(t, syscall.Kill(worker, syscall.SIGKILL))
	soon(t, "its restart", func() bool { return strings.Contains(next.log(), "has crashed") })
	writeText(t, f, "four")
	rival := openUntilEnd(t, m.path("b/f"), 0)
	if err := lockByte(rival, unix.F_OFD_SETLK, unix.F_RDLCK, 0); err != unix.EAGAIN {
		t.Errorf("another pod asks for the lock: %v", err)
	}
	check(t, errors.Join(f.Close(), rival.Close()))
	m.wantFile("b/f", []byte("one two three four"))
	check(t, errors.Join(m.unpublish("pvc-1", "a"), m.unpublish("pvc-1", "b")))
}
