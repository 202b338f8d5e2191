package apigate

import (
	"context"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// fusermount is the helper through which an unprivileged process gets its FUSE device.
const fusermount = "fusermount3"

const nobody = 65534

// startMount runs "bucketdb mount" against a fake kernel, and returns the URL of its metrics server.
// Nothing is mounted: the test binary stands in for fusermount3, and a socket for /dev/fuse.
func startMount(t *testing.T, program, endpoint string) (url string, stop func()) {
	dir, err := os.MkdirTemp("", "apigate-mount-") // other users cannot enter t.TempDir
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	check(t, os.Chmod(dir, 0o755))
	install(t, program, filepath.Join(dir, "bucketdb"))
	install(t, must(t, os.Executable), filepath.Join(dir, fusermount))
	mountPoint := filepath.Join(dir, "mnt")
	check(t, os.Mkdir(mountPoint, 0o755))

	address := must(t, harness.FreeAddress)
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "bucketdb"), "mount", "--endpoint", endpoint, "--log-level", "error",
		"--metrics", address, "--cache-dir", filepath.Join(dir, "cache"), mountPoint)
	cmd.Env, cmd.Stdin, cmd.Stderr = []string{"PATH=" + dir}, fakeDevice(t), t.Output()
	if os.Geteuid() == 0 { // root would call mount(2) and not the helper
		check(t, os.Chown(dir, nobody, nobody))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	check(t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // it is killed, or has printed its error
		cancel()
		close(exited)
	}()
	stop = func() { cancel(); <-exited }
	t.Cleanup(stop)

	url = "http://" + address
	if err := harness.Poll(ctx, startTimeout, func() error { _, err := get(url + "/metrics"); return err }); err != nil {
		t.Fatalf("the mount does not serve GET /metrics: %v", err)
	}
	return url, stop
}

// install copies a program. It uses a child process because a parallel fork would inherit a
// descriptor that this process had open for writing, and make the copy fail with ETXTBSY.
func install(t *testing.T, from, to string) {
	if out, err := exec.CommandContext(t.Context(), "install", "-m", "755", from, to).CombinedOutput(); err != nil {
		t.Fatalf("install %s: %v\n%s", from, err, out)
	}
}

// fakeDevice returns a socket that delivers one FUSE_INIT request, as laid out in fuse(4), and then stays silent.
func fakeDevice(t *testing.T) *os.File {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0)
	check(t, err)
	kernel, device := os.NewFile(uintptr(fds[0]), "kernel"), os.NewFile(uintptr(fds[1]), "device")
	t.Cleanup(func() { kernel.Close(); device.Close() })
	request := struct {
		Length, Opcode uint32
		Unique         uint64
		_              [24]byte
		Major, Minor   uint32
		_              [56]byte
	}{Opcode: 26, Unique: 1, Major: 7, Minor: 36}
	request.Length = uint32(binary.Size(request))
	check(t, binary.Write(kernel, binary.NativeEndian, request))
	return device
}

// fakeFusermount passes its standard input, inherited from the mount, back to it as the FUSE device.
func fakeFusermount() error {
	const commFD = 3 // go-fuse's _FUSE_COMMFD
	return syscall.Sendmsg(commFD, []byte{0}, syscall.UnixRights(syscall.Stdin), nil, 0)
}
