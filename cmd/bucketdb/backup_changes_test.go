package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (s session) bytesIn(dir string) (sum int64) {
	s.Check(filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			sum += info.Size()
		}
		return err
	}))
	return sum
}

// runCost is what one backup has asked of the cluster, and added to its directory.
type runCost struct{ requests, received, written int64 }

func (s session) costOfBackup(dir string, flags ...string) runCost {
	s.Helper()
	var requests, received atomic.Int64
	counting := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		requests.Add(1)
		received.Add(int64(response.Body.Len()))
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Bytes())
	})
	before := s.bytesIn(dir)
	counting.ok(append([]string{"backup", "create", dir, "box"}, flags...)...)
	return runCost{requests.Load(), received.Load(), s.bytesIn(dir) - before}
}

func (s session) wantSnapshotCount(want int) {
	s.Helper()
	if list, err := s.Client.Snapshots(s.Context(), "box", false); err != nil || len(list) != want {
		s.Errorf("the bucket has the snapshots %v, want %d: %v", list, want, err)
	}
}

func TestBackupCostsWhatHasChanged(t *testing.T) {
	const files = 3000
	s, dir := newSession(t), t.TempDir()
	var g errgroup.Group
	g.SetLimit(32)
	for i := range files {
		g.Go(func() error {
			_, err := s.Client.Put(t.Context(), "box", fmt.Sprintf("%d/%04d", i%10, i), strings.NewReader(fmt.Sprint(i)), api.PutOptions{})
			return err
		})
	}
	s.Check(g.Wait())
	within := func(what string, got, limit runCost) {
		t.Helper()
		t.Logf("%s: %+v", what, got)
		if got.requests > limit.requests || got.received > limit.received || got.written > limit.written {
			t.Errorf("%s costs %+v, more than %+v", what, got, limit)
		}
	}
	within("the first run", s.costOfBackup(dir), runCost{files + 30, 2000 * files, 700 * files})
	within("no change", s.costOfBackup(dir), runCost{12, 15_000, 2000})
	s.write("box", "5/1505", "changed")
	within("one change", s.costOfBackup(dir), runCost{13, 20_000, 80_000})
	s.Check(s.Client.RenameObject(t.Context(), "box", "3/", api.Target{Key: "moved/"}))
	within("a renamed directory", s.costOfBackup(dir), runCost{15, 100 * files, 120 * files})
	s.wantSnapshotCount(1)
	s.ok("backup", "create", dir, "box", "--keep-no-snapshot")
	s.wantSnapshotCount(0)
	within("no change, without a snapshot", s.costOfBackup(dir), runCost{20, 700 * files, 2000})
}

// savedEntries returns the newest snapshot of "box" as text.
func (s session) savedEntries(path string) string {
	s.Helper()
	dir, err := backup.Open(path)
	s.Check(err)
	defer dir.Close()
	list, err := dir.Snapshots("box")
	s.Check(err)
	var out strings.Builder
	for e, err := range dir.Entries(s.Context(), list[len(list)-1], "") {
		s.Check(err)
		if n := e.Node.Inode; !e.Marker { // no restore sets these, so their changes need not be saved
			n.Ctime, n.Change, n.Nlink, n.VersionLinks = 0, 0, min(n.Nlink-n.VersionLinks, 2), 0
		}
		e.Edited = false // a version under another key sets it too, which a restore has no use for
		s.Check(json.NewEncoder(&out).Encode(e))
	}
	return out.String()
}

func TestBackupOfChangesEqualsOneOfEverything(t *testing.T) {
	s, dir, random := newSession(t), t.TempDir(), testrand.New(t)
	ctx, c := t.Context(), s.Client
	anyDir := func() string { return []string{"", "d/", "d/e/", "f/"}[random.IntN(4)] }
	anyKey := func() string { return anyDir() + string(rune('a'+random.IntN(4))) }
	changes := []func(){ // many fail, for want of their key
		func() { s.write("box", anyKey(), fmt.Sprint(random.Int())) },
		func() { s.write("box", anyKey(), fmt.Sprint(random.Int())) },
		func() { _ = c.Delete(ctx, "box", anyKey(), api.Conditions{}) },
		func() { _ = c.RenameObject(ctx, "box", anyKey(), api.Target{Key: api.Name(anyKey())}) },
		func() { _ = c.RenameObject(ctx, "box", anyDir(), api.Target{Key: api.Name(anyDir())}) },
		func() { _ = c.LinkObject(ctx, "box", anyKey(), api.Target{Key: api.Name(anyKey())}) },
		func() { _, _ = c.SetAttributes(ctx, "box", anyKey(), api.SetAttr{UID: new(random.Uint32N(9))}) },
		func() {
			if n, err := c.Attributes(ctx, "box", anyKey()); err == nil && !n.IsDir() {
				_, _, _ = c.Write(ctx, n.ID, 2, strings.NewReader("new"), api.WriteOptions{Size: 3})
			}
		},
		func() {
			page, err := c.History(ctx, "box", api.HistoryOptions{})
			s.Check(err)
			if e := page.Entries[random.IntN(len(page.Entries))]; e.ID != "" && random.IntN(2) == 0 {
				s.Check(c.DeleteVersion(ctx, "box", string(e.Key), e.ID))
			} else {
				_ = c.ChangeVersion(ctx, "box", api.VersionChange{Key: e.Key, ID: e.ID, Tags: new(fmt.Sprint("n=", random.Int()))})
			}
		},
	}
	for round := range 16 {
		if round%5 == 4 {
			s.must(c.SetVersioning(ctx, "box", round != 9))
		}
		for range 10 {
			changes[random.IntN(len(changes))]()
		}
		whole := t.TempDir()
		s.ok("backup", "create", dir, "box")
		s.ok("backup", "create", whole, "box", "--keep-no-snapshot")
		if got, want := s.savedEntries(dir), s.savedEntries(whole); got != want {
			t.Fatalf("after round %d, only the changes give\n%s\nand only everything gives\n%s", round, linesOnlyIn(got, want), linesOnlyIn(want, got))
		}
		if bucket := fmt.Sprint("back-", round); round%4 == 3 {
			s.ok("backup", "restore", dir, "box", "--as", bucket)
			s.wantHistory(bucket, s.history("box"))
		}
	}
}

func TestBackupRepairsWhatWasMovedAway(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	for i := range 150 {
		s.Put("box", fmt.Sprintf("dir/%03d", i))
	}
	s.ok("backup", "create", dir, "box")
	for i, lost := range []string{`^dir/070$`, `"path":"dir/070"`} { // a file's content, and a segment of the list
		s.Check(os.Remove(filepath.Join(dir, strings.TrimSpace(s.Shell(dir, "grep -rl '"+lost+"' data")))))
		s.fails(exitFailure, "no such file", "backup", "check", dir)
		bucket := fmt.Sprint("part-", i)
		s.fails(exitFailure, "no such file", "backup", "restore", dir, "box", "--as", bucket)
		if keys := s.Keys(bucket); strings.Contains(keys, "070") || !strings.Contains(keys, "dir/000") || !strings.Contains(keys, "dir/149") {
			t.Errorf("the rest was restored as %s", keys)
		}
		s.ok("backup", "create", dir, "box")
		s.ok("backup", "check", dir)
		s.ok("backup", "restore", dir, "box", "--as", bucket+"-whole")
		s.ok("backup", "restore", dir, "box", "--as", bucket, "--at", strings.Fields(s.ok("backup", "list", dir))[2*i])
		if s.Keys(bucket) != s.Keys("box") {
			t.Errorf("after the repair, the restore goes on to %s", s.Keys(bucket))
		}
	}
	s.wantSnapshotCount(1)
}

func TestBackupStaysConsistentUnderAQuotaForSnapshots(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.must(s.Client.SetQuota(t.Context(), "box", api.Quota{SnapshotBytes: 1000}))
	for i := range 3 {
		s.write("box", "large", strings.Repeat(fmt.Sprint(i), 100_000))
		if code, _, said := s.run("backup", "create", dir, "box", "-q"); code != exitOK || said != "" {
			t.Fatalf("run %d exits with %d: %s", i, code, said)
		}
	}
	s.wantSnapshotCount(1)
	s.ok("backup", "restore", dir, "box", "--as", "back")
	s.wantHistory("back", s.history("box"))
}

func TestBackupOfAMirrorsTargetFollowsItsPoints(t *testing.T) {
	source, dir := newSession(t), t.TempDir()
	empty, _ := testnode.Start(t, "", server.Options{})
	target := session{empty}
	source.Put("box", "unchanged")
	target.ok("mb", "box")
	source.Check(source.Client.SetRemote(t.Context(), "dr", api.NewRemote{Endpoints: []string{"http://" + target.Addr}}))
	source.ok("mirror", "add", "box", "dr/box", "--every", "1s")
	for _, key := range []string{"one", "two", "three"} {
		source.Put("box", key)
		target.awaitMirror(func(m api.Mirror) bool {
			_, err := target.Client.Head(t.Context(), "box", api.SnapshotsDir+"/"+m.Snapshot+"/"+key, api.Conditions{})
			return err == nil
		})
		for range 2 { // mostly of one point
			if code, _, said := target.run("backup", "create", dir, "box", "-q"); code != exitOK || said != "" {
				t.Fatalf("the backup exits with %d: %s", code, said)
			}
		}
	}
	target.ok("backup", "restore", dir, "box", "--as", "back")
	if got := target.Keys("back"); got != source.Keys("box") {
		t.Errorf("the backup has %s", got)
	}
	target.Put("back", "it is writable")
}

func TestNewestBackupHasTheNewestState(t *testing.T) {
	s := newSession(t)
	s.write("box", "text", "old")
	s.ok("snapshot", "create", "box", "last-year")
	s.write("box", "text", "new")
	for _, format := range []string{"1", "2"} {
		dir := t.TempDir()
		s.ok("backup", "create", dir, "box")
		s.toFormat(dir, format)
		s.ok("backup", "create", dir, "box", "--from-snapshot", "last-year")
		list := strings.Fields(s.ok("backup", "list", dir))
		if list[0] <= list[2] {
			t.Errorf("the later run is not listed first: %q", list)
		}
		wantOutput(t, s.ok("backup", "forget", dir, "--keep-last", "1"), "remove  "+list[0])
		s.ok("backup", "restore", dir, "box", "--as", "back"+format)
		if got := s.ok("cat", "back"+format+"/text"); got != "new" {
			t.Errorf("format %s restores %q", format, got)
		}
	}
}
