//go:build guest

package integration

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A mount logs once the features that the table does not mark "yes" for its kernel, and no others.
func TestManualListsWhatTheKernelLacks(t *testing.T) {
	n, series := hostNode(t), os.Getenv("BUCKETDB_TEST_KERNEL")
	manual, err := os.ReadFile("../docs/use/mount.md")
	check(t, err)
	_, section, _ := strings.Cut(string(manual), "\n## Kernels\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := regexp.MustCompile(`(?m)^\| .*`).FindAllString(section, -1)
	if len(rows) < 3 {
		t.Fatalf("the section Kernels has no table: %q", section)
	}
	column := slices.Index(strings.Split(rows[0], " | "), series)
	if column < 0 {
		t.Fatalf("the table has no column for %s", series)
	}
	var want []string
	for _, row := range rows[2:] {
		if cells := strings.Split(row, " | "); cells[column] != "yes" {
			want = append(want, regexp.MustCompile(`\w+`).FindAllString(cells[0], -1)...)
		}
	}

	cli(t, n, "mb", "box")
	log := mount(t, n, "box").Log(1 << 20)
	lines := regexp.MustCompile(`lacks=(\S+)`).FindAllStringSubmatch(log, -1)
	if len(lines) != 1 || lines[0][1] != strings.Join(want, ",") {
		t.Errorf("by the manual Linux %s lacks %v, but the mount logs:\n%s", series, want, log)
	}
}

// The mounter's cgroup is set up as a kubelet does. Only a guest is sure to have cgroups v2.
func TestCSIMountSurvivesALackOfMemory(t *testing.T) {
	m := newCSIMachine(t)
	m.start(m.node.URL()).mounter.kill()
	cgroup, err := os.MkdirTemp("/sys/fs/cgroup", "mounter")
	check(t, err)
	sh(t, cgroup, `echo +memory >../cgroup.subtree_control; echo 1 >memory.oom.group
mkdir -p "$1"/sys/fs/cgroup; mount --bind .. "$1"/sys/fs/cgroup`, m.mounter.root)
	m.mounter.cgroup, m.mounter.args = int(openUntilEnd(t, cgroup, 0).Fd()), append(m.mounter.args, "--single-process-oom-kill")
	m.mounter.start()
	check(t, m.create("pvc-1", 1<<30, nil))
	check(t, m.publish(m.request("pvc-1", "a", "memory=2G")))
	check(t, os.WriteFile(m.path("a/kept"), []byte("kept"), 0o644))
	kept := openUntilEnd(t, m.path("a/kept"), 0)

	// The worker buffers what is written, until it reaches the limit.
	sh(t, cgroup, `echo $(($(cat memory.current) + (24 << 20))) >memory.max`)
	for i := 0; i < 100 && !strings.Contains(m.mounter.log(), "has crashed"); i++ {
		if f, err := os.Create(m.path(fmt.Sprint("a/", i))); err == nil {
			defer f.Close()
			_, _ = f.Write(make([]byte, 3<<20)) // the last one fails
		}
	}
	sh(t, cgroup, `echo max >memory.max; grep '^oom_kill [1-9]' memory.events; grep 0 memory.oom.group`)
	wantText(t, kept, "kept")
	check(t, os.WriteFile(m.path("a/later"), []byte("later"), 0o644))
	// Whether the kernel looks for a second victim is a race.
	if got := sh(t, cgroup, `for pid in $(sort -n cgroup.procs); do cat /proc/$pid/oom_score_adj; done`); got != "-1000\n-1000\n0\n" {
		t.Errorf("the mounter, the keeper and the worker have the scores %q", got)
	}
}
