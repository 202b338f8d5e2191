package icache

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestMissingNamesEndWithAnyDoubt(t *testing.T) {
	t.Parallel()
	const dir = object.InodeID(42)
	for doubt, raise := range map[string]func(*Table, *Cache){
		"a local create": func(_ *Table, c *Cache) { c.NoteName(dir, "name") },
		"an event":       func(_ *Table, c *Cache) { c.InvalidateDir(dir) },
		"a lock":         func(_ *Table, c *Cache) { c.Invalidate(Missing) },
		"lost events":    func(_ *Table, c *Cache) { c.InvalidateAll() },
		"no stream":      func(_ *Table, c *Cache) { c.StreamOpen.Store(false) },
		"a forget":       func(t *Table, _ *Cache) { t.Forget(dir, 1); t.Remember(dir) },
		"too many names": func(_ *Table, c *Cache) {
			for i := range maxNames + 1 {
				c.NoteName(dir, fmt.Sprint(i))
			}
		},
	} {
		table := New()
		c := NewCache(table, nil, time.Hour)
		c.StreamOpen.Store(true)
		c.StreamCurrent.Store(true)
		table.Remember(dir)
		c.NoteNewDir(dir, c.Stamp())
		c.NoteName(dir, "other")
		c.Invalidate(Listings, FileAttrs, DirAttrs)
		if n, _, ok := c.find(dir, "name"); n != nil || !ok {
			t.Fatal("a name in a new directory is not cached as missing")
		}
		raise(table, c)
		if _, _, ok := c.find(dir, "name"); ok {
			t.Errorf("the name is still missing after %s", doubt)
		}
		if table.Forget(dir, 1); table.dirNames != 0 {
			t.Errorf("after %s, an empty cache counts %d names", doubt, table.dirNames)
		}
	}
}
