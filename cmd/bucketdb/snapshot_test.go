package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestSnapshotCommands(t *testing.T) {
	s, file := newSession(t), filepath.Join(t.TempDir(), "file")
	put := func(key, text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s.ok("cp", file, "bd://box/"+key)
	}
	prints := func(want string, args ...string) {
		t.Helper()
		if got := s.ok(args...); !strings.Contains(got, want) {
			t.Errorf("%q prints %q, want %q", args, got, want)
		}
	}
	put("d/a", "old")
	prints("one\n", "snapshot", "create", "box", "one")
	put("d/a", "new")
	put("d/b\nc", "new")
	prints("KEEPS", "snapshot", "ls", "box")
	prints(`"name":"one"`, "snapshot", "ls", "box", "--json")
	prints("modified  d/a\nadded     $'d/b\\nc'\n", "snapshot", "diff", "box", "one")
	var offered bytes.Buffer
	run(t.Context(), []string{"__complete", "snapshot", "rm", "--endpoint", s.Addr, "box", ""}, streams{out: &offered, err: io.Discard}, noEnv)
	if !strings.HasPrefix(offered.String(), "one\n") {
		t.Errorf("completion offers %q", &offered)
	}

	s.fails(exitFailure, "has snapshots", "rb", "box")
	s.fails(exitFailure, "has snapshots", "rb", "--force", "box")
	s.fails(exitUsage, "empty", "snapshot", "restore", "box", "one", "")
	s.fails(exitUsage, "--as", "snapshot", "restore", "box", "one", "--as", "")
	prints("new", "cat", "box/d/a")

	dir := t.TempDir()
	s.ok("cp", "-r", "bd://box/.snapshots/one/", dir)
	if got, err := os.ReadFile(filepath.Join(dir, "one", "d", "a")); string(got) != "old" {
		t.Errorf("cp from the snapshot: %q, %v", got, err)
	}
	s.ok("snapshot", "restore", "box", "one", "--as", "clone")
	prints("old", "cat", "clone/d/a")
	prints("1 restored, 0 deleted", "snapshot", "restore", "box", "one", "d", "--keep-new")
	prints("removed   $'d/b\\nc'\n0 restored, 1 deleted", "snapshot", "restore", "box", "one", "--dry-run")
	_, undo, _ := strings.Cut(s.ok("snapshot", "restore", "box", "one"), "To undo:\n  bucketdb ")
	prints("1 restored, 0 deleted", strings.Fields(undo)...)
	prints("restore, expires", "snapshot", "ls", "box")
	prints(`"deleted":1,"unchanged":2,"failed":0}`, "snapshot", "restore", "box", "one", "--no-undo", "--json")

	s.ok("snapshot", "schedule", "clone", "--daily", "7")
	prints(`{"hourly":2,"daily":7,"weekly":0}`, "snapshot", "schedule", "clone", "--hourly", "2", "--json")
	s.fails(exitUsage, "--off alone", "snapshot", "schedule", "clone", "--off", "--daily", "1")
	s.ok("snapshot", "schedule", "clone", "--off")
	prints(`{"hourly":0,"daily":0,"weekly":0}`, "snapshot", "schedule", "clone", "--json")

	s.ok("snapshot", "rm", "box", "one")
	s.fails(exitFailure, "snapshot ls box", "snapshot", "rm", "box", "one")
	s.ok("rb", "--force", "box")
}

func TestFailingScheduleIsReportedUntilItEnds(t *testing.T) {
	s := newSession(t)
	for _, at := range []time.Time{time.Now(), time.Now().Add(time.Hour)} { // the names that the schedule needs
		s.ok("snapshot", "create", "box", at.UTC().Format("auto-20060102T15Z"))
	}
	await := func(failing int) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			resp, err := http.Get("http://" + s.Addr + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			metrics, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			status, schedule := s.ok("cluster", "status"), s.ok("snapshot", "schedule", "box")
			if strings.Count(status, "schedule of box is FAILING") == failing && strings.Count(schedule, "already has a snapshot") == failing &&
				strings.Contains(string(metrics), fmt.Sprintf("\nbucketdb_snapshot_schedules_failing %d\n", failing)) {
				return
			}
			if err != nil || time.Now().After(deadline) {
				t.Fatalf("want %d failing schedules: %v\n%s%s", failing, err, status, schedule)
			}
		}
	}
	s.ok("snapshot", "schedule", "box", "--hourly", "1")
	await(1)
	s.ok("snapshot", "schedule", "box", "--off")
	await(0)
}
