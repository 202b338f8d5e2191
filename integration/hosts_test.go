package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// host is a machine without systemd. It has a network, mounts, processes and a name of its own, and its
// own /etc, /var/lib, /run, /mnt and home directory. Everything on it ends with the test.
type host struct {
	t       *testing.T
	name    string
	address string
	pid     int    // of its first process
	dir     string // has its own directories
	work    string // where its commands run
}

// prepareHost runs with the host's directory, its name, and the directory of bucketdb.
const prepareHost = `mount -t proc proc /proc; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /mnt
hostname "$2"; ip link set lo up
mkdir -p "$1"/{etc,etc-work,lib,home}
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$1/etc-work" /etc; : >/etc/fstab
mount --bind "$1/lib" /var/lib; mount --bind "$3" /usr/local/sbin`

func newHost(t *testing.T, name, work string) *host {
	first := exec.Command("bash", "-c", "read -r") // it reaps orphans, and ends when this process does
	first.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS}
	input, err := first.StdinPipe()
	check(t, err)
	h := &host{t: t, name: name, dir: dataDir(t), work: work}
	check(t, first.Start())
	h.pid = first.Process.Pid
	t.Cleanup(func() {
		input.Close()
		_ = first.Wait() // the end of its input is a failure to it
		if log, _ := os.ReadFile(h.logFile()); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", name, tail(string(log), 2<<10))
		}
	})
	h.run(prepareHost, h.dir, name, filepath.Dir(bin(t)))
	return h
}

// newHosts returns hosts on one switch, at 10.0.0.1 and the next addresses. They share a working directory.
func newHosts(t *testing.T, names ...string) map[string]*host {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "nsenter", "ip", "hostname", "pgrep")
	work, hosts := t.TempDir(), map[string]*host{}
	bridge := newHost(t, "switch", work)
	bridge.run("ip link add br0 up type bridge")
	for i, name := range names {
		h := newHost(t, name, work)
		sh(t, work, fmt.Sprintf("ip link add port%d netns %d type veth peer name eth0 netns %d", i, bridge.pid, h.pid))
		bridge.run(fmt.Sprintf("ip link set port%d master br0 up", i))
		h.address = fmt.Sprintf("10.0.0.%d", i+1)
		h.run(`ip addr add "$1/24" dev eth0; ip link set eth0 up
for _ in $(seq 600); do if ip link show eth0 | grep -q 'state UP'; then break; fi; sleep 0.1; done`, h.address)
		hosts[name] = h
	}
	return hosts
}

func (h *host) logFile() string { return filepath.Join(h.dir, "log") }

// try runs a script as the host's root, and returns its output.
func (h *host) try(script string, args ...string) (string, error) {
	cmd := exec.CommandContext(h.t.Context(), "nsenter", append([]string{"--target", fmt.Sprint(h.pid), "--net", "--mount", "--uts", "--pid",
		"env", "-C", h.work, "bash", "-euo", "pipefail", "-c", script, "sh"}, args...)...)
	cmd.Env = []string{"PATH=/usr/local/sbin:" + os.Getenv("PATH"), "HOME=" + filepath.Join(h.dir, "home"), "LC_ALL=C",
		"BUCKETDB_PARTITIONS=4", "AWS_EC2_METADATA_DISABLED=true"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (h *host) run(script string, args ...string) string {
	h.t.Helper()
	out, err := h.try(script, args...)
	if err != nil {
		h.t.Fatalf("on %s: %s\n%v\n%s", h.name, script, err, tail(out, 4<<10))
	}
	return out
}

// refuses runs a script that must fail with some words.
func (h *host) refuses(script string, words ...string) {
	h.t.Helper()
	out, err := h.try(script)
	if err == nil {
		h.t.Fatalf("on %s, this succeeds: %s\n%s", h.name, script, out)
	}
	wantWords(h.t, strings.Join(strings.Fields(out), " "), words...)
}

// start runs a command that ends with & until the test ends, or until stop. Its output goes to the log.
func (h *host) start(command string) {
	h.t.Helper()
	h.run(`exec >>"$1" 2>&1 </dev/null; `+command+` echo $! >>/run/nodes`, h.logFile())
}

// stop ends what start has started, and waits for that.
func (h *host) stop() {
	h.t.Helper()
	h.run(stopNodes)
}

const stopNodes = `for pid in $(cat /run/nodes); do kill "$pid"; while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done; done; rm /run/nodes`

// printed returns the lines to copy in a command's output that match a pattern.
func printed(out, pattern string) (lines []string) {
	for _, match := range regexp.MustCompile(`(?m)^  (`+pattern+`)$`).FindAllStringSubmatch(out, -1) {
		lines = append(lines, match[1])
	}
	return lines
}

// setUp runs a script with 'bucketdb setup', and then the commands that it prints for want of systemd.
func (h *host) setUp(script string) string {
	h.t.Helper()
	out := h.run(script)
	commands := printed(out, `.* server --config .* &`)
	if len(commands) == 0 {
		h.t.Fatalf("setup printed no command to run:\n%s", out)
	}
	for _, command := range commands {
		h.start(command)
	}
	h.run("bucketdb health --wait 5m")
	return out
}
