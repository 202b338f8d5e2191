package peeruser

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listen(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// connect returns both ends of a connection.
func connect(t testing.TB, d *net.Dialer, l net.Listener) (client, server *net.TCPConn) {
	t.Helper()
	dialed, err := d.Dial("tcp", l.Addr().String())
	must(t, err)
	accepted, err := l.Accept()
	must(t, err)
	t.Cleanup(func() { dialed.Close(); accepted.Close() })
	return dialed.(*net.TCPConn), accepted.(*net.TCPConn)
}

// giveTo makes a socket another user's, as if that user had opened it.
func giveTo(t *testing.T, c *net.TCPConn, uid int) {
	t.Helper()
	raw, err := c.SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) { must(t, unix.Fchown(int(fd), uid, -1)) }))
}

func TestCheckAdmitsTheOwnUserAndNoOther(t *testing.T) {
	multipath := new(net.Dialer)
	multipath.SetMultipathTCP(true)
	onDevice := &net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { must(t, unix.BindToDevice(int(fd), "lo")) })
	}}
	for name, c := range map[string]struct {
		address string
		dialer  *net.Dialer
	}{
		"IPv4":               {"127.0.0.1:0", new(net.Dialer)},
		"another of 127/8":   {"127.0.0.9:0", new(net.Dialer)},
		"IPv6":               {"[::1]:0", new(net.Dialer)},
		"bound to interface": {"127.0.0.1:0", onDevice},
		"multipath":          {"127.0.0.1:0", multipath},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "IPv6" {
				needIPv6(t)
			}
			client, server := connect(t, c.dialer, listen(t, c.address))
			must(t, Check(server))
			must(t, CheckDialed(t.Context(), client))
			if os.Geteuid() != 0 || c.dialer == multipath { // a subflow keeps the user who opened it
				return
			}
			giveTo(t, client, 1234)
			if err := Check(server); err == nil || !strings.Contains(err.Error(), "user 1234") {
				t.Errorf("another user's client: %v", err)
			}
			giveTo(t, server, 4321)
			if err := CheckDialed(t.Context(), client); err == nil || !strings.Contains(err.Error(), "user 4321") {
				t.Errorf("another user's server: %v", err)
			}
		})
	}
}

func needIPv6(t *testing.T) {
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		need.Skip(t, "loopback has no IPv6: %v", err)
	}
	l.Close()
}

func TestCheckFindsSocketsWithMappedAddresses(t *testing.T) {
	needIPv6(t)
	l := listen(t, "127.0.0.1:0")
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(fd)
	to := l.Addr().(*net.TCPAddr)
	must(t, unix.Connect(fd, &unix.SockaddrInet6{Port: to.Port, Addr: [16]byte(to.IP.To16())}))
	server, err := l.Accept()
	must(t, err)
	defer server.Close()
	must(t, Check(server))
	mapped := func(a net.Addr) string { return fmt.Sprintf("[::ffff:127.0.0.1]:%d", a.(*net.TCPAddr).Port) }
	must(t, CheckAddresses(mapped(server.LocalAddr()), mapped(server.RemoteAddr())))
}

// The kernel reports the remains of a closed socket as root's.
func TestCheckRefusesAClosedSocket(t *testing.T) {
	client, server := connect(t, new(net.Dialer), listen(t, "127.0.0.1:0"))
	must(t, client.Close())
	if err := Check(server); !errors.Is(err, ErrNoSocket) {
		t.Errorf("got %v", err)
	}
}

func TestCheckIgnoresTheNextSocketOnAPort(t *testing.T) {
	l := listen(t, "127.0.0.1:0")
	client, server := connect(t, new(net.Dialer), l)
	must(t, client.SetLinger(0))
	must(t, client.Close())
	_, _ = server.Read(make([]byte, 1)) // until the reset has arrived

	successor := listen(t, client.LocalAddr().String())
	if err := CheckAddresses(server.LocalAddr().String(), server.RemoteAddr().String()); !errors.Is(err, ErrNoSocket) {
		t.Errorf("with a listener on the client's port: %v", err)
	}
	must(t, successor.Close())
	_, next := connect(t, &net.Dialer{LocalAddr: client.LocalAddr()}, l)
	must(t, Check(next))
	if err := Check(server); !errors.Is(err, ErrNoSocket) {
		t.Errorf("with another connection from the client's port: %v", err)
	}
}

func TestCheckDialedWaitsUntilTheServerAccepts(t *testing.T) {
	l := listen(t, "127.0.0.1:0")
	client, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	defer client.Close()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := CheckDialed(ended, client); !errors.Is(err, context.Canceled) {
		t.Errorf("before the server has accepted: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	checked := make(chan error)
	go func() { checked <- CheckDialed(ctx, client) }()
	server, err := l.Accept()
	must(t, err)
	defer server.Close()
	must(t, <-checked)
}

func TestCheckReportsALackOfDescriptorsAsBusy(t *testing.T) {
	_, server := connect(t, new(net.Dialer), listen(t, "127.0.0.1:0"))
	var limit unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}))
	err := Check(server)
	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit))
	if !errors.Is(err, ErrBusy) {
		t.Errorf("got %v", err)
	}
	must(t, Check(server))
}

// The test runs itself in a user namespace that maps only one ID, and passes that a connection.
func TestCheckRefusesUsersOutsideItsNamespace(t *testing.T) {
	const inside = "BUCKETDB_TEST_IN_NAMESPACE"
	if os.Getenv(inside) != "" {
		server, err := net.FileConn(os.NewFile(3, "connection"))
		must(t, err)
		fmt.Println("result:", Check(server))
		return
	}
	need.Root(t)
	for _, c := range []struct {
		mappedAs, client int
		want             string
	}{
		{1000, 0, "result: <nil>"},
		{1000, 1234, "outside this user namespace"},
		{65534, 1234, "outside this user namespace"}, // which is also the process's own ID
	} {
		client, server := connect(t, new(net.Dialer), listen(t, "127.0.0.1:0"))
		giveTo(t, client, c.client)
		file, err := server.File()
		must(t, err)
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
		cmd.Env, cmd.ExtraFiles = append(os.Environ(), inside+"=1"), []*os.File{file}
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: []syscall.SysProcIDMap{{ContainerID: c.mappedAs, Size: 1}}}
		out, err := cmd.CombinedOutput()
		must(t, file.Close())
		if cmd.Process == nil {
			need.Skip(t, "cannot create a user namespace: %v", err)
		}
		if err != nil || !strings.Contains(string(out), c.want) {
			t.Errorf("%+v: %v, %s", c, err, out)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	_, server := connect(b, new(net.Dialer), listen(b, "127.0.0.1:0"))
	for b.Loop() {
		must(b, Check(server))
	}
}
