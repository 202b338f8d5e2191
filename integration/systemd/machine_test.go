//go:build systemd

package systemd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/cache"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

const (
	suite         = "trixie"
	extraPackages = "systemd,systemd-sysv,dbus,fuse3,procps,needrestart,rpm"
	// timeout bounds each script and each boot.
	timeout = 3 * time.Minute
)

// prelude begins each script. "fails" stands for "!", which set -e ignores.
const prelude = `set -euxo pipefail
fails() { if "$@"; then return 1; fi; }
pid() { systemctl show --property=MainPID --value "$1"; }
worker() { pgrep -nf '^[^ ]* mount --worker'; }
`

// machine is a container that runs systemd.
type machine struct {
	t      *testing.T
	cgroup string
	alive  context.Context // ends when the container does
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host runs a program on the host.
func host(program string, args ...string) error {
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}

// boot starts a fresh Debian that has the release in /dist, and ends it with the test.
func boot(t *testing.T, dist string) *machine {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "systemd-nspawn", "/usr/sbin/debootstrap", "nsenter", "unshare")
	debian, err := cache.Dir("systemd/"+suite+"-"+strings.ReplaceAll(extraPackages, ",", "+"), func(dir string) error {
		mirror := cmp.Or(os.Getenv("BUCKETDB_DEBIAN_MIRROR"), "http://deb.debian.org/debian")
		// debootstrap mounts /proc in the tree, which must not outlive it.
		return host("unshare", "--mount", "--pid", "--fork", "/usr/sbin/debootstrap", "--variant=minbase", "--include="+extraPackages, suite, dir, mirror)
	})
	check(t, err)
	state := t.TempDir()
	console, err := os.Create(state + "/console")
	check(t, err)
	defer console.Close()

	alive, ended := context.WithCancel(context.Background())
	m := &machine{t: t, cgroup: newCgroup(t), alive: alive}
	cmd := exec.Command("./boot.sh", debian, dist, state, m.cgroup)
	cmd.Stdout, cmd.Stderr = console, console
	check(t, cmd.Start())
	go func() {
		_ = cmd.Wait() // the console says why
		ended()
	}()
	t.Cleanup(func() {
		if t.Failed() {
			printed, _ := os.ReadFile(console.Name())
			journal, _ := m.try(`journalctl --lines=100 --no-hostname; tail -n 20 /root/.cache/bucketdb/*.log`)
			t.Logf("the console ends with:\n%s\nthe logs:\n%s", printed[max(0, len(printed)-2000):], journal)
		}
		check(t, os.WriteFile(m.cgroup+"/cgroup.kill", []byte("1"), 0))
		<-alive.Done()
	})
	m.awaitBoot()
	return m
}

// newCgroup makes a control group of version 2 below the test's own, and removes it with the test.
func newCgroup(t *testing.T) string {
	find := func(file, pattern string) string {
		text, err := os.ReadFile(file)
		check(t, err)
		match := regexp.MustCompile(pattern).FindSubmatch(text)
		if match == nil {
			need.Skip(t, "%s shows no control groups of version 2", file)
		}
		return string(match[1])
	}
	own := filepath.Join(find("/proc/self/mounts", `(?m)^\S+ (\S+) cgroup2 `), find("/proc/self/cgroup", `(?m)^0::(.*)$`))
	dir, err := os.MkdirTemp(own, "bucketdb-systemd-")
	check(t, err)
	check(t, os.Chmod(dir, 0o755))
	t.Cleanup(func() {
		check(t, harness.Poll(context.Background(), timeout, func() error { return host("find", dir, "-depth", "-type", "d", "-delete") }))
	})
	return dir
}

// systemd returns the ID that the machine's first process has on the host, or "".
func (m *machine) systemd() string {
	processes, _ := os.ReadFile(m.cgroup + "/payload/init.scope/cgroup.procs") // missing between boots
	for pid := range strings.FieldsSeq(string(processes)) {
		status, _ := os.ReadFile("/proc/" + pid + "/status")
		if regexp.MustCompile(`(?m)^NSpid:.*\t1$`).Match(status) {
			return pid
		}
	}
	return ""
}

// try runs a script as the machine's root, and returns its output. The error has its trace.
func (m *machine) try(script string) (string, error) {
	first := m.systemd()
	if first == "" {
		return "", errors.New("systemd is not running")
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", first, "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--root", "--wd",
		"/bin/bash", "-c", prelude+"cd\n"+script)
	cmd.Env = []string{"HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"}
	var trace strings.Builder
	cmd.Stderr, cmd.WaitDelay = &trace, 10*time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s\nthe output:\n%s", err, &trace, out)
	}
	return string(out), err
}

// run fails the test unless a script succeeds and prints each of want. It returns the output.
func (m *machine) run(script string, want ...string) string {
	m.t.Helper()
	out, err := m.try(script)
	check(m.t, err)
	for _, text := range want {
		if !strings.Contains(out, text) {
			m.t.Fatalf("%s\ndid not print %q:\n%s", script, text, out)
		}
	}
	return out
}

// await repeats a script until it succeeds.
func (m *machine) await(script string) {
	m.t.Helper()
	check(m.t, harness.Poll(m.alive, timeout, func() error {
		_, err := m.try(script)
		return err
	}))
}

// awaitBoot waits until systemd has finished the jobs of a boot.
func (m *machine) awaitBoot() {
	m.t.Helper()
	m.await(`[[ $(systemctl is-system-running) =~ running|degraded ]]`)
}

// reboot runs no script while the machine goes down: its last signals would stop nsenter for good.
func (m *machine) reboot() {
	m.t.Helper()
	previous := m.systemd()
	m.run(`systemd-run --quiet bash -c "tail --pid=$$ -f /dev/null; systemctl reboot"`)
	check(m.t, harness.Poll(m.alive, timeout, func() error {
		if pid := m.systemd(); pid == "" || pid == previous {
			return errors.New("the machine has not rebooted")
		}
		return nil
	}))
	m.awaitBoot()
}
