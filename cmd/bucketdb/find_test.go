package main

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestBrowsingCommands(t *testing.T) {
	s := newSession(t)
	s.Put("box", "a/one.txt", "a/b/two.log", "empty/", "new\nline")
	old := api.PutOptions{Mtime: time.Now().Add(-72 * time.Hour)}
	if _, err := s.Client.Put(t.Context(), "box", "big.log", strings.NewReader(strings.Repeat("x", 1536)), old); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"find box --name *.log":                 "bd://box/a/b/two.log\nbd://box/big.log\n",
		"find s3://box --type d":                "bd://box/a/\nbd://box/a/b/\nbd://box/empty/\n",
		"find box/a --max-depth 1":              "bd://box/a/b/\nbd://box/a/one.txt\n",
		"find box --larger 1K":                  "bd://box/big.log\n",
		"find box --smaller 9":                  `$'bd://box/new\nline'` + "\n",
		"find box --smaller 9 --print0":         "bd://box/new\nline\x00",
		"find box --older-than 2d23h":           "bd://box/big.log\n",
		"find box --newer-than 2d --name *.log": "bd://box/a/b/two.log\n",
		"find box/a --type d --json":            `{"bucket":"box","key":"a/b/","type":"directory","size":0}` + "\n",
		"tree box/a":                            "bd://box/a/\n├── b/\n│   └── two.log\n└── one.txt\n",
		"tree box -L 1":                         "bd://box/\n├── a/\n├── big.log\n├── empty/\n└── $'new\\nline'\n",
		"du box/a box/a/one.txt s3://box/empty": "20\tbd://box/a\n9\tbd://box/a/one.txt\n0\tbd://box/empty\n",
		"du":                                    "1564\tbd://box/\n0\tbd://other/\n",
		"du -h box":                             "1.5 KiB\tbd://box/\n",
		"du --json box/a/":                      `{"bucket":"box","key":"a/","bytes":20}` + "\n",
	} {
		if got := s.ok(strings.Fields(args)...); got != want {
			t.Errorf("%s printed\n%swant\n%s", args, got, want)
		}
	}
	if got := s.ok("ls", "-h", "box/big.log"); !strings.Contains(got, " 1.5 KiB  big.log") {
		t.Errorf("ls -h printed %s", got)
	}
	if got := s.ok("ls", "-h"); !strings.Contains(got, "Usage:") {
		t.Errorf("ls -h without an argument printed %s", got)
	}
	s.fails(exitFailure, "no such", "du", "box/a/on")
	s.fails(exitFailure, "no such", "tree", "box/missing")
	s.fails(exitFailure, "not a directory", "find", "box/big.log")
	s.fails(exitUsage, "f, d or l", "find", "box", "--type", "x")
	s.fails(exitUsage, "pattern", "find", "box", "--name", "")
	s.fails(exitUsage, "duration", "find", "box", "--older-than", "7")
}

func TestDuWaitsForTheSizeOfABucket(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		b := api.Bucket{Name: "box"}
		if requests.Add(1) > 2 {
			b.Usage = &api.BucketUsage{Bytes: 7}
		}
		_ = json.NewEncoder(w).Encode(b)
	}))
	defer srv.Close()
	if code, out, errs := command(t, srv.URL, "du", "box"); code != exitOK || out != "7\tbd://box/\n" {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
}

func TestShare(t *testing.T) {
	s := newSession(t)
	s.Put("box", "dir/a file?")
	resp, err := http.Get(strings.TrimSpace(s.ok("share", "s3://box/dir/a file?", "--expires", "7d")))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "dir/a file?" {
		t.Errorf("the link returned %q, %v", body, err)
	}
	s.fails(exitUsage, "between 1s and 7d", "share", "box/dir/a file?", "--expires", "8d")
	s.fails(exitFailure, "is a directory", "share", "box/dir")
}

func FuzzAge(f *testing.F) {
	for _, text := range []string{"7d", "1d12h", "90m", "0d", "-1h", "d", "", "99999d9999999h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var parsed, again age
		if parsed.Set(text) == nil && (parsed <= 0 || again.Set(parsed.String()) != nil || again != parsed) {
			t.Errorf("%q is read as %v, and that as %v", text, &parsed, &again)
		}
	})
}
