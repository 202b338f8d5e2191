package client

import (
	"context"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fakeDir is a directory whose file i has the name i and the inode 100+i.
type fakeDir struct {
	stub
	change   [10]uint64
	requests string
}

func (d *fakeDir) entry(i int) *object.Inode {
	return &object.Inode{ID: object.InodeID(100 + i), Nlink: 1, Change: d.change[i]}
}

func (d *fakeDir) Lookup(_ context.Context, _ object.InodeID, name string) (*object.Inode, error) {
	d.requests += " " + name
	return d.entry(int(name[0] - '0')), nil
}

func (d *fakeDir) ReadDir(_ context.Context, _ object.InodeID, cursor string, _ int, _ bool) (all []object.DirEntry, more string, err error) {
	for i := range d.change {
		if name := fmt.Sprint(i); name > cursor {
			all = append(all, object.DirEntry{Dentry: object.Dentry{Name: name}, Attr: d.entry(i), Plain: i != 7})
		}
	}
	d.requests += " " + all[0].Name + "-"
	return all, "", nil
}

// Prefetched entries are not served after any change, or while the event stream is closed.
func TestLookaheadIsInvalidatedByChanges(t *testing.T) {
	d := &fakeDir{}
	c := newClient(t, d)
	c.Inodes.Remember(42)
	c.Cache.StreamOpen.Store(true)
	look := func(i int, asks string) {
		t.Helper()
		d.requests = ""
		if n, _, err := c.Cache.LookupRecent(t.Context(), object.Spot{Dir: 42, Name: fmt.Sprint(i)}, d); err != nil || n.ID != object.InodeID(100+i) || n.Change != d.change[i] {
			t.Errorf("%d: %+v, %v", i, n, err)
		}
		if d.requests != asks {
			t.Errorf("%d asks for%s, want%s", i, d.requests, asks)
		}
	}
	look(0, " 0")
	look(1, " 1-")
	look(3, "")
	look(2, "")
	d.change[4] = 9
	c.Events.Handle(api.Event{Kind: api.EventInode, Partition: object.InodeID(104).Partition(), Index: 9, Inode: 104})
	look(4, " 4") // the frontend does not have it, so no other entry is invalidated
	look(5, "")
	look(7, " 7") // listings omit its extended attributes
	c.Events.NoteOwn(&object.Inode{ID: 42, Change: 10})
	look(6, " 6-")
	c.Cache.StreamOpen.Store(false)
	look(8, " 8")
	c.Cache.StreamOpen.Store(true)
	c.Cache.MaxTTL = 0
	look(9, " 9")
}
