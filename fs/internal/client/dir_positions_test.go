package client

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sortedDir is a directory of the cluster. A directory's key ends in a slash, and a key that begins
// with "alias" is listed under an alias.
type sortedDir struct {
	stub
	keys     []string
	requests int
	delay    time.Duration // of each request
}

func newSortedDir(n int, format string) *sortedDir {
	d := &sortedDir{}
	for i := range n {
		d.keys = append(d.keys, fmt.Sprintf(format, i))
	}
	return d
}

func shownName(key string) string {
	if strings.HasPrefix(key, "alias") {
		return escape.Alias(key, false)
	}
	return strings.TrimSuffix(key, "/")
}

func (d *sortedDir) names() (names []string) {
	for _, key := range d.keys {
		names = append(names, shownName(key))
	}
	return names
}

func (d *sortedDir) Lookup(context.Context, object.InodeID, string) (*object.Inode, error) {
	return &object.Inode{Type: object.TypeRegular}, nil
}

func (d *sortedDir) ReadDir(ctx context.Context, _ object.InodeID, cursor string, limit int, _ bool) (page []object.DirEntry, next string, _ error) {
	d.requests++
	if err := wait.Sleep(ctx, d.delay); err != nil {
		return nil, "", err
	}
	keys := d.keys[sort.Search(len(d.keys), func(i int) bool { return d.keys[i] > cursor }):]
	if len(keys) > limit {
		keys, next = keys[:limit], keys[limit-1]
	}
	for _, key := range keys {
		e := object.Dentry{Name: shownName(key), Type: object.TypeRegular}
		if strings.HasSuffix(key, "/") {
			e.Type = object.TypeDirectory
		}
		page = append(page, object.DirEntry{Dentry: e})
	}
	return page, next, nil
}

// readOnce opens the root, and lists up to most names from a position, as an NFS server does.
func readOnce(t testing.TB, c *Client, from uint64, most int) (names []string, next uint64) {
	t.Helper()
	d := c.OpenDir(c.Root.ID)
	defer c.ReleaseDir(d)
	err := c.ReadDir(t.Context(), d, Listing{From: from}, func(l Listed) bool {
		if len(names) == most {
			return false
		}
		if next = l.Next; next >= firstEntry {
			names = append(names, l.Name)
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return names, next
}

// age makes the pages that a client has listed too old to be used again.
func age(c *Client) {
	for _, l := range c.dirs.positions.all {
		l.sent = l.sent.Add(-time.Hour)
	}
}

func TestListingContinuesInAnotherOpen(t *testing.T) {
	mixed := &sortedDir{keys: []string{"a-b", "a.txt", "a/", "a0", "alias1", "alias1-", "alias2", "b", "b.c/", "c/"}}
	for name, between := range map[string]func(*Client, *sortedDir) *Client{
		"at once":   func(c *Client, _ *sortedDir) *Client { return c },
		"later":     func(c *Client, _ *sortedDir) *Client { age(c); return c },
		"restarted": func(_ *Client, d *sortedDir) *Client { return newClient(t, d) },
	} {
		for step, d := range map[int]*sortedDir{1: mixed, 333: newSortedDir(2500, "f%04d")} {
			c, got := newClient(t, d), []string(nil)
			for names, at := readOnce(t, c, 0, step); len(names) > 0 && len(got) <= len(d.keys); names, at = readOnce(t, c, at, step) {
				got, c = append(got, names...), between(c, d)
			}
			if !slices.Equal(got, d.names()) {
				t.Errorf("%s: %d of %d names were listed: %.20q", name, len(got), len(d.keys), got[:min(len(got), 12)])
			}
		}
	}
}

func TestListingContinuesAtAPositionOf32Bits(t *testing.T) {
	d := newSortedDir(2500, "f%04d")
	c := newClient(t, d)
	for listed, at := 0, uint64(0); listed < 2400; {
		_, at = readOnce(t, c, at, 100)
		listed += 100
		for name, c := range map[string]*Client{"known": c, "unknown": newClient(t, d)} {
			if names, _ := readOnce(t, c, uint64(int32(at)), 1); !slices.Equal(names, d.keys[listed:listed+1]) {
				t.Fatalf("the %s position before %s is followed by %q", name, d.keys[listed], names)
			}
		}
	}
}

func TestSeekMayTakeLongerThanTheTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newSortedDir(5000, "f%04d")
		c := newClient(t, d)
		d.delay = c.opts.OpTimeout * 2 / 3
		at := withPositions([]object.DirEntry{{Dentry: object.Dentry{Name: "f4998"}}})[0].pos
		if names, _ := readOnce(t, c, at, 10); !slices.Equal(names, d.keys[4999:]) {
			t.Errorf("the position is followed by %q", names)
		}
	})
}

func TestListingContinuesAfterARemovedName(t *testing.T) {
	for _, format := range []string{"f%04d", "d%04d/", "alias%04d"} {
		for _, forgets := range []bool{false, true} {
			d := newSortedDir(2500, format)
			c, want, got := newClient(t, d), d.names(), []string(nil)
			for names, at := readOnce(t, c, 0, 333); len(names) > 0; names, at = readOnce(t, c, at, 333) {
				got, d.keys = append(got, names...), d.keys[len(names):]
				if age(c); forgets {
					c = newClient(t, d)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, forgets=%v: %d of %d names were listed while they were removed", format, forgets, len(got), len(want))
			}
		}
	}
}

// Only the table knows where a removed name was.
func TestUnknownPositionOfARemovedNameRestarts(t *testing.T) {
	d := newSortedDir(10, "f%d")
	c := newClient(t, d)
	_, at := readOnce(t, c, 0, 5)
	d.keys = slices.Delete(d.keys, 4, 5)
	age(c)
	if names, _ := readOnce(t, c, at, 10); !slices.Equal(names, d.keys[4:]) {
		t.Errorf("a known position is followed by %q", names)
	}
	if names, _ := readOnce(t, newClient(t, d), at, 10); !slices.Equal(names, d.keys) {
		t.Errorf("an unknown position is followed by %q", names)
	}
}

func TestListingHasTheNamesFromBeforeItsStart(t *testing.T) {
	d := newSortedDir(10, "f%d")
	c := newClient(t, d)
	readOnce(t, c, 0, 5)
	d.keys = append(d.keys, "new")
	_, at := readOnce(t, c, 0, 5)
	if names, _ := readOnce(t, c, at, 10); !slices.Equal(names, d.keys[5:]) {
		t.Errorf("the second listing ends with %q", names)
	}
}

func TestPositionsAreBounded(t *testing.T) {
	d := newSortedDir(100_000, "f%06d")
	c, listed := newClient(t, d), 0
	table := c.dirs.positions
	for names, at := readOnce(t, c, 0, 100); len(names) > 0; names, at = readOnce(t, c, at, 100) {
		if listed += len(names); table.used > table.limit || table.cache > table.limit {
			t.Fatalf("the table has %d and %d bytes, over its limit of %d", table.used, table.cache, table.limit)
		}
	}
	if listed != len(d.keys) || len(table.all) >= 100 || len(table.byDir[c.Root.ID]) != len(table.all) {
		t.Errorf("%d names were listed, and the table has %d pages", listed, len(table.all))
	}
	if d.requests > 200 { // one for each page, and more only if this process stalls for a second
		t.Errorf("1,000 opens have sent %d requests", d.requests)
	}
}

func TestNamesWithOneHashGetDifferentPositions(t *testing.T) {
	same := object.DirEntry{Dentry: object.Dentry{Name: "a"}}
	e := withPositions([]object.DirEntry{same, same, same})
	const hashOfA = 0xd24ec4f1a98c6e5b &^ (1<<63 | 1<<31)
	if e[0].pos != hashOfA || e[1].pos != hashOfA+1 || e[2].pos != hashOfA+2 {
		t.Errorf("the positions are %#x, %#x and %#x", e[0].pos, e[1].pos, e[2].pos)
	}
}
