package main

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestMirrorCommands(t *testing.T) {
	source := newSession(t)
	far, _ := testnode.Start(t, "", server.Options{})
	target := session{far}
	prints := func(s session, want string, args ...string) {
		t.Helper()
		if got := s.ok(args...); !strings.Contains(got, want) {
			t.Errorf("%q prints %q, want %q", args, got, want)
		}
	}
	// The configuration names this cluster and its credentials, neither of which may become the remote's.
	dir := t.TempDir()
	config := filepath.Join(dir, "config.yaml")
	source.Check(os.WriteFile(config, []byte("endpoint: "+source.Addr+"\n"), 0o600))
	addRemote := func(want int, says string, flags ...string) {
		t.Helper()
		var errs bytes.Buffer
		args := append([]string{"remote", "add", "dr", "--config", config}, flags...)
		if code := run(t.Context(), args, streams{out: io.Discard, err: &errs}, noEnv); code != want || !strings.Contains(errs.String(), says) {
			t.Fatalf("%q: exit code %d: %s", args, code, &errs)
		}
	}
	addRemote(exitUsage, "--endpoint")
	addRemote(exitFailure, "no such file", "--endpoint", "http://"+target.Addr, "--credentials-file", filepath.Join(dir, "missing"))
	addRemote(exitOK, "", "--endpoint", "http://"+target.Addr)
	prints(source, "dr    http://"+target.Addr, "remote", "ls")
	prints(target, `{"remotes":[]}`, "remote", "ls", "--json")

	source.Put("box", "d/a")
	source.fails(exitUsage, "REMOTE/BUCKET", "mirror", "add", "box", "dr")
	source.fails(exitFailure, "one second", "mirror", "add", "box", "dr/copy", "--every", "1ms")
	source.fails(exitFailure, "copy", "mirror", "add", "box", "dr/copy")
	prints(source, "No bucket has a mirror", "mirror", "status")
	target.ok("mb", "copy")
	prints(source, "every 1h", "mirror", "add", "box", "dr/copy", "--every", "1h", "--rate", "1M", "--history=false")
	awaitStatus := func(says string) {
		for deadline := time.Now().Add(time.Minute); !strings.Contains(source.ok("mirror", "status", "box"), says); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal(source.ok("mirror", "status"))
			}
		}
	}
	awaitStatus("NOT CARRIED: ")
	prints(source, "every 2h0m0s, at up to 1", "mirror", "add", "box", "dr/copy", "--every", "2h")
	prints(source, "every 2h0m0s, at up to 1", "mirror", "add", "box", "dr/copy", "--allow-unencrypted")
	prints(source, "/s, with --allow-unencrypted", "mirror", "add", "box", "dr/copy", "--every", "1h")
	prints(source, "0 noncurrent versions and 0 SSE-C objects", "mirror", "status")
	source.ok("mirror", "add", "box", "dr/copy", "--history")
	awaitStatus("history       carried\n")
	source.fails(exitFailure, "history", "mirror", "add", "box", "dr/copy", "--history=false")
	target.fails(exitUsage, "90d or 30y", "mirror", "limit", "copy", "--max-retention", "90")
	prints(target, "for up to 731 days", "mirror", "limit", "copy", "--max-retention", "2y")
	prints(target, "retention of up to 731 days", "mirror", "status")
	prints(source, `"rate":1048576`, "mirror", "status", "--json")
	prints(source, "mirror", "snapshot", "ls", "box")
	prints(source, "0 differences", "mirror", "verify", "box")
	prints(target, "copy: receiving; lag", "cluster", "status")
	source.fails(exitFailure, "mirror rm", "remote", "rm", "dr")
	source.fails(exitFailure, "promote the target", "mirror", "promote", "box")
	target.fails(exitFailure, "mirror promote", "rm", "copy/d/a")
	prints(target, "target already", "mirror", "demote", "copy")

	prints(target, "copy is writable", "mirror", "promote", "copy")
	source.Put("box", "unsent")
	if code, out, errs := source.run("mirror", "demote", "box"); code != exitOK || !strings.Contains(out, "has its unsent changes") ||
		!strings.Contains(errs, "warning: the target has been promoted") {
		t.Errorf("demote exits with %d, and prints %q and %q", code, out, errs)
	}
	if got := source.Keys("box"); strings.Contains(got, "unsent") || got != target.Keys("copy") {
		t.Errorf("the demoted source has %s", got)
	}
	prints(source, "is writable", "mirror", "rm", "box")
	source.ok("remote", "rm", "dr")
}

// mirrored returns a session whose bucket "box" has sent a point to its bucket "copy".
func mirrored(t *testing.T, every string) session {
	s := newSession(t)
	s.Put("box", "old")
	s.ok("mb", "copy")
	s.Check(s.Client.SetRemote(t.Context(), "here", api.NewRemote{Endpoints: []string{"http://" + s.Addr}}))
	s.ok("mirror", "add", "box", "here/copy", "--every", every)
	s.awaitMirror(func(m api.Mirror) bool { return m.Snapshot != "" })
	return s
}

func (s session) awaitMirror(reached func(api.Mirror) bool) {
	s.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(10 * time.Millisecond) {
		m, err := s.Client.Mirror(s.Context(), "box")
		if err == nil && reached(m) {
			return
		}
		if time.Now().After(deadline) {
			s.Fatalf("the mirror is %+v: %v", m, err)
		}
	}
}

func TestFailingMirrorFailsVerifyAndShowsInHealth(t *testing.T) {
	s := mirrored(t, "1s")
	s.ok("bucket", "quota", "copy", "--files", "1")
	s.Put("box", "one-too-many")
	s.awaitMirror(func(m api.Mirror) bool { return m.Failing && strings.Contains(m.LastError, "the target is full") })
	if code, out, errs := s.run("mirror", "verify", "box"); code != exitFailure || !strings.Contains(out, "0 differences") ||
		!strings.Contains(errs, "the mirror is failing") {
		t.Errorf("verify exits with %d, and prints %q and %q", code, out, errs)
	}
	s.fails(exitFailure, "the mirror is failing", "mirror", "verify", "*")
	if got := s.ok("cluster", "status"); !regexp.MustCompile(`health .*mirrors? FAILING`).MatchString(got) {
		t.Errorf("the status is %s", got)
	}
	for _, args := range [][]string{{"health"}, {"health", "--nodes", "1", "--wait", "1m"}} {
		if got := s.ok(args...); !regexp.MustCompile(`mirrors? FAILING`).MatchString(got) {
			t.Errorf("%s prints %s", args, got)
		}
	}
}

func TestPausedMirrorFailsVerify(t *testing.T) {
	s := mirrored(t, "1h")
	s.ok("cluster", "jobs", "pause", "mirrors")
	s.awaitMirror(func(m api.Mirror) bool { return m.Failing })
	s.fails(exitFailure, "the mirror is failing", "mirror", "verify", "box")
	s.ok("cluster", "jobs", "resume", "mirrors")
	s.awaitMirror(func(m api.Mirror) bool { return !m.Failing })
	s.ok("mirror", "verify", "box")
}

// After a recovery, the source may lack the point that the target has.
func TestDemotionOfAPromotedTargetClaimsNothingOfTheSource(t *testing.T) {
	s := mirrored(t, "1h")
	s.ok("mirror", "promote", "copy")
	wantOutput(t, s.ok("mirror", "demote", "copy"), "has not changed since its promotion")
}

func TestSnapshotDiffShowsRenamesAndRanges(t *testing.T) {
	s := newSession(t)
	s.Put("box", "old/a", "old/b")
	s.ok("snapshot", "create", "box", "one")
	s.Put("box", "old/c")
	s.ok("mv", "box/old/", "box/new/")
	if got, want := s.ok("snapshot", "diff", "box", "one", "--ranges"), "renamed   old/ -> new/old/\nadded     new/old/c\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := s.ok("snapshot", "diff", "box", "one", "--no-renames"); !strings.HasSuffix(got, "removed   old/a\nremoved   old/b\n") {
		t.Errorf("without renames: %q", got)
	}
}

func TestVerifySaysWhereToContinue(t *testing.T) {
	s := mirrored(t, "1h")
	cut := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/verify") {
			whole := httptest.NewRecorder()
			node.ServeHTTP(whole, r)
			maps.Copy(w.Header(), whole.Header())
			w.Header().Del("Content-Length")
			_, _ = w.Write([]byte(`{"files":7,"next":"old"}`))
			return
		}
		node.ServeHTTP(w, r)
	})
	if code, _, errs := cut.run("mirror", "verify", "box"); code == exitOK || !strings.Contains(errs, "--from: old\n") {
		t.Errorf("verify exits with %d, and prints %q", code, errs)
	}
	if got := s.ok("mirror", "verify", "box", "--from", "old"); !strings.Contains(got, "Compared 1 ") || !strings.Contains(got, "from old on") {
		t.Errorf("verify prints %q", got)
	}
	if code, _, errs := s.run("mirror", "verify", "box", "--from", "zzz"); code == exitOK || !strings.Contains(errs, "nothing was compared") {
		t.Errorf("verify exits with %d, and prints %q", code, errs)
	}
	if code, _, errs := s.run("mirror", "verify", "*", "--from", "old"); code == exitOK || !strings.Contains(errs, "one bucket") {
		t.Errorf("verify exits with %d, and prints %q", code, errs)
	}
}
