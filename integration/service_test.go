package integration

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestEcosystemService: the service manager hears when a node answers and when it stops, and it understands the units
// that come with BucketDB.
func TestEcosystemService(t *testing.T) {
	notes, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"})
	check(t, err)
	defer notes.Close()
	want := func(state string) {
		t.Helper()
		check(t, notes.SetReadDeadline(time.Now().Add(2*time.Minute)))
		b := make([]byte, 100)
		n, err := notes.Read(b)
		if err != nil || string(b[:n]) != state {
			t.Fatalf("%q, %v, want %s", b[:n], err, state)
		}
	}
	n := newNode(t)
	cmd := n.Command()
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+notes.LocalAddr().String())
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	want("READY=1")
	cli(t, n, "mb", "box")
	check(t, cmd.Process.Signal(syscall.SIGTERM))
	want("STOPPING=1")
	check(t, cmd.Wait())

	need.Command(t, "systemd-analyze")
	unit, err := os.ReadFile("../cmd/bucketdb/internal/service/units/bucketdb.service")
	check(t, err)
	mountUnit, err := filepath.Abs("../cmd/bucketdb/internal/service/units/mnt-photos.mount")
	check(t, err)
	file := filepath.Join(t.TempDir(), "bucketdb.service")
	check(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(unit), "/usr/local/bin/bucketdb", bin(t))), 0o600))
	if out := sh(t, t.TempDir(), `cp "$2" . && systemd-analyze verify "$1" "$PWD"/mnt-photos.mount 2>&1`, file, mountUnit); out != "" {
		t.Error(out)
	}
}
