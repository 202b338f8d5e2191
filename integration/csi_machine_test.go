package integration

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// csiMachine stands in for a machine of Kubernetes, beside a node that requires credentials.
type csiMachine struct {
	t       *testing.T
	dir     string // the kubelet's; its subdirectory pods is a shared mount
	binary  string // of new containers
	node    *harness.Node
	admin   *api.Client
	secrets map[string]string

	driver, mounter *csiContainer
	csi.ControllerClient
	csi.NodeClient
}

func newCSIMachine(t *testing.T) *csiMachine {
	need.Root(t)
	need.FUSE(t)
	root := api.NewCredentials()
	m := &csiMachine{t: t, dir: t.TempDir(), binary: bin(t), node: newNode(t, "-partitions", "2"),
		secrets: map[string]string{"access_key": root.AccessKey, "secret_key": root.SecretKey + "\n"}}
	m.node.Env = []string{"BUCKETDB_ROOT_USER=" + root.AccessKey, "BUCKETDB_ROOT_PASSWORD=" + root.SecretKey}
	check(t, m.node.Start(t.Context()))
	m.admin = client(t, m.node, api.ClientOptions{Authorize: root.Authorize()})
	check(t, unix.Mount("tmpfs", m.dir, "tmpfs", 0, ""))
	t.Cleanup(func() { check(t, unix.Unmount(m.dir, unix.MNT_DETACH)) })
	sh(t, m.dir, `mount --make-private .; mkdir pods sockets; mount --bind --make-shared pods pods`)
	return m
}

// start runs a driver and a mounter whose cluster is at endpoint.
func (m *csiMachine) start(endpoint string) *csiMachine {
	m.mounter = m.container("mounter", "csi", "mounter", "--socket=/csi/mounter.sock", "--endpoint", endpoint, "--log-level=debug")
	m.driver = m.container("csi", "csi", "--socket=/csi/csi.sock", "--endpoint", endpoint, "--log-level=debug",
		"--node-id=machine", "--mounter-socket=/csi/mounter.sock")
	m.connect()
	return m
}

func (m *csiMachine) connect() {
	conn, err := grpc.NewClient("unix:"+m.driver.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(m.t, err)
	m.t.Cleanup(func() { conn.Close() })
	m.ControllerClient, m.NodeClient = csi.NewControllerClient(conn), csi.NewNodeClient(conn)
}

// csiContainer is a process group whose root directory has only what the image and the pod give it.
type csiContainer struct {
	t            *testing.T
	root, socket string
	args         []string
	cgroup       int // the descriptor of its cgroup, or 0
	cmd          *exec.Cmd
}

// container runs bucketdb, and waits until it listens on /csi/NAME.sock.
func (m *csiMachine) container(name string, args ...string) *csiContainer {
	c := &csiContainer{t: m.t, root: filepath.Join(m.dir, name), socket: filepath.Join(m.dir, "sockets", name+".sock"), args: args}
	sh(m.t, m.dir, `mkdir -p "$1"/{proc,dev,csi} "$1$PWD"/pods; touch "$1"/bucketdb
mount --bind "$2" "$1"/bucketdb; mount --bind sockets "$1"/csi; mount --rbind pods "$1$PWD"/pods
mount -t proc proc "$1"/proc; cp -a /dev/{fuse,null} "$1"/dev
for library in $(ldd "$2" 2>/dev/null | grep -o '/[^ ]*'); do cp -L --parents "$library" "$1"; done # with -race`, c.root, m.binary)
	m.t.Cleanup(func() {
		c.kill()
		if log := c.log(); m.t.Failed() || strings.Contains(log, "DATA RACE") || strings.Contains(log, strings.TrimSpace(m.secrets["secret_key"])) {
			m.t.Errorf("the log of %s, which must show no race or secret:\n%s", name, tail(log, 8<<10))
		}
	})
	c.start()
	return c
}

func (c *csiContainer) start() {
	log, err := os.OpenFile(c.root+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	check(c.t, err)
	defer log.Close()
	c.cmd = &exec.Cmd{Path: "/bucketdb", Args: append([]string{"bucketdb"}, c.args...), Dir: "/", Stderr: log,
		Env:         []string{"GORACE=atexit_sleep_ms=0", "BUCKETDB_READ_ONLY=true"}, // no mount may inherit a setting
		SysProcAttr: &syscall.SysProcAttr{Chroot: c.root, Setpgid: true, Pdeathsig: syscall.SIGKILL, UseCgroupFD: c.cgroup != 0, CgroupFD: c.cgroup}}
	// Pdeathsig follows the starting thread, which another test could otherwise lock and end.
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- c.cmd.Start()
		<-c.t.Context().Done()
	}()
	check(c.t, <-started)
	check(c.t, harness.Poll(c.t.Context(), time.Minute, func() error {
		conn, err := net.Dial("unix", c.socket)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
}

// kill ends all processes of the container, as its restart does.
func (c *csiContainer) kill() {
	if c.cmd == nil || c.cmd.Process == nil || c.cmd.ProcessState != nil {
		return
	}
	check(c.t, syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL))
	if err := c.cmd.Wait(); !errors.As(err, new(*exec.ExitError)) {
		c.t.Errorf("a killed process ended with %v", err)
	}
}

// replace restarts the container with another build.
func (c *csiContainer) replace(binary string) {
	c.kill()
	sh(c.t, c.root, `mount --bind "$1" bucketdb
for library in $(ldd "$1" 2>/dev/null | grep -o '/[^ ]*'); do cp -nL --parents "$library" .; done`, binary)
	c.start()
}

func (c *csiContainer) log() string {
	text, _ := os.ReadFile(c.root + ".log") // there is none if it did not start
	return string(text)
}
