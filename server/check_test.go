package server

import (
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// checked asks for a check, held against the contract.
func checked(f *fixture) (r api.CheckResult) {
	f.t.Helper()
	a := f.want(200, "GET", "/cluster/check", "")
	if err := json.Unmarshal([]byte(a.body), &r); err != nil {
		f.t.Fatal(err)
	}
	return r
}

// chunkFiles lists the node's chunk files.
func chunkFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(dir, "chunks"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestCheck(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		f := newFixture(t, Options{}, realFilesIn(dir), func(c *replication.Config) { c.ChunkSize = 2 << 20 }) // too large for packs
		f.want(201, "PUT", "/objects/assets/dir/large", strings.Repeat("0123456789abcdef", 8<<20/16))
		f.want(201, "PUT", "/objects/assets/small", "inline")
		r := checked(f)
		if !r.OK || len(r.Findings) != 0 || r.Inodes < 3 || r.Dentries < 3 || r.Chunks != 4 || r.Extents != 4 || r.Node == "" || r.Truncated {
			t.Fatalf("a sound store: %+v", r)
		}
		if r.AllHeaders || r.NamesOnly != 4 {
			t.Errorf("a single node compares only names: %+v", r)
		}
		if a := f.want(200, "GET", "/cluster/check?headers=true", ""); !strings.Contains(a.body, `"all_headers":true`) {
			t.Errorf("with all headers: %s", a.body)
		}
		if s, err := f.client.RunCheck(t.Context(), api.CheckOptions{Headers: true}); err != nil || !s.Headers || !s.Result.AllHeaders || s.Result.NamesOnly != 0 {
			t.Errorf("with all headers: %+v, %v", s, err)
		}
		files := chunkFiles(t, dir)
		if len(files) != 4 {
			t.Fatalf("%d chunk files", len(files))
		}
		lost, stray := files[0], files[1][:len(files[1])-1]+"9"
		if err := os.Link(files[1], stray); err != nil {
			t.Fatal(err)
		}
		if r = checked(f); !r.OK || len(r.Findings) != 1 {
			t.Fatalf("an orphan alone is listed, and is no inconsistency: %+v", r)
		}
		if err := os.Remove(lost); err != nil {
			t.Fatal(err)
		}
		if r = checked(f); r.OK || r.Problems() != 2 || len(r.Findings) != 2 {
			t.Fatalf("a chunk lost and one strayed in: %+v", r)
		}
		for i, want := range []struct {
			kind api.FindingKind
			file string
		}{{api.FindingMissing, lost}, {api.FindingStray, stray}} {
			got := r.Findings[i]
			if got.Kind != want.kind || got.Meaning == "" || got.Advice == "" || !strings.Contains(got.Problems[0], filepath.Base(want.file)) {
				t.Errorf("%s of %s: %+v", want.kind, want.file, got)
			}
		}
		if got, err := f.client.Check(context.Background()); err != nil || got.Problems() != 2 {
			t.Errorf("%+v, %v", got, err)
		}
	})
}

func TestCheckCanBeFollowedAndReadAgain(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(404, "GET", "/cluster/checks/last", "")
		f.want(404, "GET", "/cluster/checks/0123.nonmember", "")
		var started api.CheckStatus
		check(t, json.Unmarshal([]byte(f.want(202, "POST", "/cluster/checks", "").body), &started))
		if started.Result != nil || !started.Ended.IsZero() || started.Total == 0 {
			t.Errorf("at its start: %+v", started)
		}
		f.want(200, "GET", "/cluster/checks/"+started.ID, "")
		if last, err := f.client.LastCheck(t.Context()); err != nil || last.ID != started.ID || last.Ended.IsZero() || !last.Result.OK {
			t.Errorf("the last check: %+v, %v", last, err)
		}
		f.want(404, "DELETE", "/cluster/checks", "")
		f.want(200, "PUT", "/cluster/jobs/check/pause", "")
		f.want(409, "POST", "/cluster/checks", "")
		f.want(409, "GET", "/cluster/check", "")
		f.want(200, "GET", "/cluster/checks/last", "")
	})
}
