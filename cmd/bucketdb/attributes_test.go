package main

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestFileAttributes follows modes, times and symlinks through the commands that copy and show them.
func TestFileAttributes(t *testing.T) {
	t.Parallel()
	node, ctx := startSingleNode(t), t.Context()
	client := clientOf(t, node)
	old := time.Date(2001, 6, 15, 12, 0, 0, 500_000_000, time.UTC)
	ok := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	attr := func(t *testing.T, bucket, key string) *object.Inode {
		t.Helper()
		n, err := client.Attributes(ctx, bucket, key)
		ok(t, err)
		return n
	}
	output := func(t *testing.T, args ...string) string {
		t.Helper()
		var out, errs strings.Builder
		if run(ctx, append(args, "--endpoint", node), streams{out: &out, err: &errs}, noEnv) != exitOK {
			t.Fatalf("%q: %s", args, &errs)
		}
		return strings.Join(strings.Fields(out.String()), " ")
	}
	output(t, "mb", "box")
	output(t, "bucket", "versioning", "box", "on")
	_, err := client.Put(ctx, "box", "old", strings.NewReader("x"), api.PutOptions{Mode: 0o600, Mtime: old})
	ok(t, err)

	t.Run("cp -p", func(t *testing.T) {
		_, err := client.Put(ctx, "box", "kept", strings.NewReader("replaced"), api.PutOptions{Mode: 0o666})
		ok(t, err)
		output(t, "cp", "-p", "bd://box/old", "bd://box/kept")
		if n := attr(t, "box", "kept"); n.Mtime != old.UnixNano() || n.Mode != 0o600 {
			t.Errorf("%+v", n)
		}
		output(t, "cp", "bd://box/old", "bd://box/plain")
		if attr(t, "box", "plain").Mtime == old.UnixNano() {
			t.Error("cp without -p kept the mtime")
		}
	})

	t.Run("stat and versions", func(t *testing.T) {
		written := time.Unix(0, attr(t, "box", "old").LastModified())
		want := "modified " + old.Local().Format(time.RFC3339Nano) + " last-modified " + written.Format(time.RFC3339)
		if got := output(t, "stat", "box/old"); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
		output(t, "rm", "box/old")
		if got := output(t, "versions", "box/old"); !strings.Contains(got, written.Format(time.DateTime)+" 1 ") || strings.Contains(got, "0001-") {
			t.Errorf("%q, but it was written at %v", got, written)
		}
	})

	t.Run("symlink", func(t *testing.T) {
		root, err := client.Resolve(ctx, "box", "")
		ok(t, err)
		_, _, err = client.Make(ctx, root.ID, "link", api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: "else/where"})
		ok(t, err)
		for command, want := range map[string]string{"ls": " SYMLINK link", "stat": " target else/where "} {
			if got := output(t, command, "box/link"); !strings.Contains(got, want) {
				t.Errorf("%s: %q lacks %q", command, got, want)
			}
		}
	})
}
