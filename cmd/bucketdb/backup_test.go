package main

import (
	"strings"
	"testing"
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
