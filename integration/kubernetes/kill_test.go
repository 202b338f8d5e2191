//go:build kubernetes

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// processes returns those whose command lines match. The machine has process IDs of its own, so it
// sees no others.
func processes(pattern string) (pids []int) {
	matches := regexp.MustCompile(pattern).MatchString
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if line, _ := os.ReadFile(file); matches(strings.ReplaceAll(string(line), "\x00", " ")) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// mounts matches the keepers of the release's mounts.
func (r *release) mounts() string { return `^/bucketdb mount --endpoint=\w+://` + r.name }

// kill sends SIGKILL to the processes that match, once there are any, and returns them.
func kill(t *testing.T, pattern string) (pids []int) {
	t.Helper()
	eventually(t, func() error {
		if pids = processes(pattern); pids == nil {
			return fmt.Errorf("no process matches %s", pattern)
		}
		return nil
	})
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != syscall.ESRCH {
			check(t, err)
		}
	}
	return pids
}

// killAndAwait kills the processes that match, and waits until as many others do.
func killAndAwait(t *testing.T, pattern string) {
	t.Helper()
	killed := kill(t, pattern)
	eventually(t, func() error {
		now := slices.DeleteFunc(processes(pattern), func(pid int) bool { return slices.Contains(killed, pid) })
		if len(now) < len(killed) {
			return fmt.Errorf("%d of %d are back: %s", len(now), len(killed), pattern)
		}
		return nil
	})
}

// No acknowledged write is lost, whichever part is killed. Only the end of their mounts fails the
// writers, or an outage of all nodes that outlasts a mount's timeout.
func TestKillingAComponentLosesNoWrite(t *testing.T) {
	r := commonRelease(t)
	for _, c := range []struct {
		name, pattern string
		times         int
		mayFail       bool
	}{
		{"node", `^/bucketdb server --id=common-0 `, 1, false},
		{"all nodes", `^/bucketdb server --id=common-`, 1, true},
		{"controller", `^/bucketdb csi --socket=\S+ --driver-name=common --endpoint`, 1, false},
		{"sidecars", `^/main `, 1, false},
		{"driver", `^/bucketdb csi .* --driver-name=common --node-id`, 1, false},
		{"kubelet", `^kubelet `, 1, false},
		{"containerd", `^containerd `, 1, false},
		{"mounts", r.mounts(), 5, true}, // the containers' restarts race with the new mounts
		{"mounter", `^/bucketdb csi mounter .*//common`, 2, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newApp(t, r)
			a.claim("data", "")
			a.startWriters()
			for range c.times {
				killAndAwait(t, c.pattern)
				a.awaitWrites()
			}
			// The part does its work again.
			a.claim("later", "")
			a.start(pod{name: "later", claim: "later"})
			r.awaitAll(t)
			a.awaitWrites()
			a.stopPods()
			if !c.mayFail {
				a.wantNoFailure()
			}
			a.wantAllStored()
		})
	}
}

// A frozen node keeps its connections open, as one does whose machine has vanished.
func TestFrozenNodeFailsNoWrite(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.startWriters()
	nodes := processes(`^/bucketdb server --id=common-`)
	if len(nodes) != 3 {
		t.Fatalf("%d nodes run", len(nodes))
	}
	for _, pid := range nodes {
		func() {
			check(t, syscall.Kill(pid, syscall.SIGSTOP))
			defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // the kubelet may have killed it
			a.awaitWrites()
		}()
		a.awaitAll(t)
		a.awaitWrites()
	}
	a.stopPods()
	a.wantNoFailure()
	a.wantAllStored()
}

// With a long cache-ttl the kubelet cannot tell that a mount is dead, and starts containers on it.
func TestKillingCachedMountsLosesNoWrite(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	kubectl(t, "patch", "pv", a.volume("data"), `--patch={"spec": {"mountOptions": ["cache-ttl=1h"]}}`)
	a.startWriters()
	for range 5 {
		killAndAwait(t, a.mounts()+".*cache-ttl=1h")
		a.awaitWrites()
	}
	a.stopPods()
	a.wantAllStored()
}

// A container that was never restarted keeps its working directory and its descriptor.
func TestMountsOutliveTheirWorkersAndTheirMounter(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.start(pod{name: "holder", claim: "data", command: `[sh, -c, "cd /v; echo kept >kept; exec sleep 3600 <kept"]`})
	a.startWriters()
	mounters := func() string { return a.kubectl(t, "get", "pods", mounterSelector, "--output=name") }
	for _, step := range []func(){
		func() { check(t, a.upgrade("csi.mounterResources.requests.cpu=101m")) },
		func() { run(t, "helm", "rollback", a.name, "--namespace="+a.name) },
	} {
		before := mounters()
		step()
		eventually(t, func() error {
			if now := mounters(); strings.Contains(now, before) {
				return fmt.Errorf("the mounters are %q", now)
			}
			return nil
		})
		a.awaitAll(t)
		a.awaitWrites()
	}
	a.wantNoFailure()
	for range 3 {
		killAndAwait(t, `^/bucketdb mount --worker`)
		a.awaitWrites()
	}
	a.in("holder", "cat /proc/1/cwd/kept /proc/1/fd/0", "kept\nkept")
	if restarts := a.do("get", "pod", "holder", "--output=jsonpath={.status.containerStatuses[0].restartCount}"); restarts != "0" {
		t.Errorf("the container was restarted %s times", restarts)
	}
	a.do("delete", "pod", "holder", "--grace-period=1")
	a.stopPods()
	a.wantAllStored()
}
