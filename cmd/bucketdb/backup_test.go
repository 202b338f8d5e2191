package main

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRestoreAcceptsOnlyTheBucketsThatItHasFinished(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "a", "implicit/b", "implicit/c")
	s.Put("box", "explicit/")
	root, err := s.Client.Resolve(t.Context(), "box", "")
	s.Check(err)
	file, err := s.Client.Resolve(t.Context(), "box", "a")
	s.Check(err)
	_, err = s.Client.Link(t.Context(), file.ID, root.ID, "link")
	s.Check(err)
	s.ok("backup", "create", dir, "box")
	s.fails(exitFailure, "--as", "backup", "restore", dir, "box")

	restore := []string{"backup", "restore", dir, "box", "--as", "back"}
	s.ok(restore...)
	s.Put("back", "added since")
	if code, out, errs := s.run(restore...); code != 0 || !strings.Contains(out+errs, "already restored") {
		t.Errorf("the second restore exits with %d: %s%s", code, out, errs)
	}
	s.Put("back", "implicit/b")
	s.fails(exitFailure, "never overwrites", restore...)

	restore[len(restore)-1] = "other"
	s.ok(restore...)
	s.ok("rm", "other/implicit/c")
	s.fails(exitFailure, "never overwrites", restore...)
}

func TestRestoreKeepsADirectoryBesideASymlink(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	root, err := s.Client.Resolve(t.Context(), "box", "")
	s.Check(err)
	_, _, err = s.Client.Make(t.Context(), root.ID, "pair", api.NewNode{Type: api.Type(object.TypeSymlink), Target: "elsewhere"})
	s.Check(err)
	_, err = s.Client.Put(api.WithPairs(t.Context()), "box", "pair/below", strings.NewReader("x"), api.PutOptions{})
	s.Check(err)
	s.ok("backup", "create", dir, "box")
	s.ok("backup", "restore", dir, "box", "--as", "back", "--jobs", "1")
	if got := s.Keys("back"); got != s.Keys("box") {
		t.Errorf("the restored bucket has %q", got)
	}
}
