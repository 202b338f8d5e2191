package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server"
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
	prints(source, "every 1h", "mirror", "add", "box", "dr/copy", "--every", "1h", "--rate", "1M")
	for deadline := time.Now().Add(time.Minute); strings.Contains(source.ok("mirror", "status", "box"), "never"); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal(source.ok("mirror", "status"))
		}
	}
	prints(source, "0 noncurrent versions and 0 SSE-C objects", "mirror", "status")
	prints(source, `"rate":1048576`, "mirror", "status", "--json")
	prints(source, "mirror", "snapshot", "ls", "box")
	prints(source, "0 differences", "mirror", "verify", "box")
	prints(target, "copy: receiving; lag", "cluster", "status")
	source.fails(exitFailure, "mirror rm", "remote", "rm", "dr")
	source.fails(exitFailure, "promote the target", "mirror", "promote", "box")
	target.fails(exitFailure, "mirror promote", "rm", "copy/d/a")

	prints(target, "copy is writable", "mirror", "promote", "copy")
	source.Put("box", "unsent")
	prints(source, "has its unsent changes", "mirror", "demote", "box")
	if got := source.Keys("box"); strings.Contains(got, "unsent") || got != target.Keys("copy") {
		t.Errorf("the demoted source has %s", got)
	}
	prints(source, "is writable", "mirror", "rm", "box")
	source.ok("remote", "rm", "dr")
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
