package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestRestoreKeepsETagsAndContentEncoding(t *testing.T) {
	t.Parallel()
	const attr, headers = "trusted.bucketdb.s3", `{"headers":{"Content-Encoding":"gzip"}`
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	node, ctx := startSingleNode(t), t.Context()
	c := clientOf(t, node)
	_, err := c.CreateBucket(ctx, "box", "")
	check(err)
	want := map[string]string{} // the record after the restore
	for _, key := range []string{"plain", "odd/..", "heavy", "sparse"} {
		_, err := c.Put(ctx, "box", key, strings.NewReader(key), api.PutOptions{ETag: "tag-2"})
		check(err)
		n, err := c.Attributes(ctx, "box", key)
		check(err)
		switch key {
		case "heavy":
			check(c.SetXattr(ctx, n.ID, "user.big", make([]byte, 10<<10), false, false))
		case "sparse":
			n, _, err = c.Write(ctx, n.ID, 2<<20, strings.NewReader("end"), api.WriteOptions{Size: 3})
			check(err)
		}
		want[key] = headers + `,"etag":"` + n.ETag() + `"}`
		check(c.SetXattr(ctx, n.ID, attr, []byte(want[key]), false, false))
	}
	dir := filepath.Join(t.TempDir(), "backup")
	for _, args := range [][]string{{"create", dir, "box"}, {"restore", dir, "box", "--as", "again"}} {
		var out strings.Builder
		if run(ctx, append(append([]string{"backup"}, args...), "--endpoint", node), streams{out: &out, err: &out}, envOf(nil)) != exitOK {
			t.Fatal(out.String())
		}
	}
	for key, record := range want {
		n, err := c.Attributes(ctx, "again", key)
		check(err)
		if key == "sparse" { // its ETag is new
			record = headers + `,"etag":"` + n.ETag() + `"}`
		}
		if string(n.Xattrs[attr]) != record || key != "sparse" && n.ETag() != "tag-2" {
			t.Errorf("%s has the ETag %s and the record %s", key, n.ETag(), n.Xattrs[attr])
		}
	}
}
