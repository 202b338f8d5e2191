package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestAuditLogIsCreatedAgainAfterARotation(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	a, err := openAuditFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write := func(line string) error { _, err := io.WriteString(a, line); return err }
	if err := errors.Join(write("old\n"), os.Rename(path, path+".1"), write("new\n"), write("newer\n"), a.Close()); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{path + ".1": "old\n", path: "new\nnewer\n"} {
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s has %q, want %q: %v", name, got, want, err)
		}
	}
}
