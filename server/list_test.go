package server

import (
	"fmt"
	"math"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestListPagesPastLastPossiblePrefix(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		for _, key := range []string{"a", "\xfe", "\xffa", "\xffb", "\xff\xff"} {
			if _, err := f.node.Put(t.Context(), "assets", key, strings.NewReader("x"), replication.PutOptions{Size: 1, RawKey: true}); err != nil {
				t.Fatal(err)
			}
		}
		want := []api.Name{"a", "\xfe", "\xff"}
		for limit := 1; limit <= 5; limit++ {
			var got []api.Name
			for o := (api.ListOptions{Delimiter: "\xff", Limit: limit}); len(got) <= len(want); {
				page, err := f.client.List(t.Context(), "assets", o)
				if err != nil {
					t.Fatal(err)
				}
				for _, obj := range page.Objects {
					got = append(got, obj.Key)
				}
				if got, o.Cursor = append(got, page.Prefixes...), page.Cursor; o.Cursor == "" {
					break
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("pages of %d: got %q, want %q", limit, got, want)
			}
		}
		page, err := f.client.List(t.Context(), "assets", api.ListOptions{Delimiter: "\xff", After: "\xff"})
		if err != nil || len(page.Objects)+len(page.Prefixes) > 0 {
			t.Errorf("after the last prefix: %+v, %v", page, err)
		}
	})
}

func TestUploadsOfOneKeySpanPages(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		var want []string
		for _, key := range []string{"a", "b", "b", "b", "b", "b", "b0"} {
			u, err := f.client.CreateUpload(t.Context(), "assets", key, api.PutOptions{})
			if err != nil {
				t.Fatal(err)
			}
			want = append(want, key+" "+u.ID)
		}
		slices.Sort(want)
		for limit := 1; limit <= 3; limit++ {
			var got []string
			for cursor := ""; len(got) <= len(want); {
				page, err := f.client.Uploads(t.Context(), "assets", "", cursor, limit)
				if err != nil {
					t.Fatal(err)
				}
				for _, u := range page.Uploads {
					got = append(got, string(u.Key)+" "+u.ID)
				}
				if cursor = page.Cursor; cursor == "" {
					break
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("pages of %d:\n got %q\nwant %q", limit, got, want)
			}
		}
	})
}

// TestListAllocations is not parallel, because it counts the allocations of the whole process.
func TestListAllocations(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		const keys, maxPerKey = 200, 10
		f := newFixture(t, Options{})
		for i := range keys {
			if _, err := f.node.Put(t.Context(), "assets", fmt.Sprint("key-", i), strings.NewReader("x"), replication.PutOptions{Size: 1}); err != nil {
				t.Fatal(err)
			}
		}
		fewest := math.Inf(1) // background work only adds
		for range 10 {
			fewest = min(fewest, testing.AllocsPerRun(1, func() {
				w := httptest.NewRecorder()
				f.s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/buckets/assets/objects", nil))
				if got := strings.Count(w.Body.String(), `"key"`); got != keys {
					t.Fatalf("%d keys in %s", got, w.Body)
				}
			}))
		}
		t.Logf("%.1f allocations for each key", fewest/keys)
		if fewest > keys*maxPerKey {
			t.Errorf("want at most %d", maxPerKey)
		}
	})
}
