package metacache

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fakeWriter has pending calls that it never sends.
type fakeWriter struct {
	Writer
	pending map[object.InodeID]int
	dropped []object.InodeID
}

func (w *fakeWriter) Pending() map[object.InodeID]int                   { return w.pending }
func (w *fakeWriter) Bytes() int64                                      { return 0 }
func (w *fakeWriter) IsClaimed(object.InodeID) bool                     { return false }
func (w *fakeWriter) HasInherited() bool                                { return false }
func (w *fakeWriter) DrainFor(context.Context, ...object.InodeID) error { return nil }
func (w *fakeWriter) Dropped(id object.InodeID, _ bool)                 { w.dropped = append(w.dropped, id) }
func (w *fakeWriter) LastRelying() uint64                               { return 0 }
func (w *fakeWriter) AwaitStep(uint64, time.Duration) bool              { return true }
func (w *fakeWriter) HolderEnding()                                     {}

// emptyDir returns a cache that has the delegation of an empty directory.
func emptyDir(t *testing.T) (*Cache, *fakeWriter) {
	c, _ := newTree(t, 1<<20, 0, nil)
	listAll(t, c, 0, pageSize, nil)
	return c, c.writer.(*fakeWriter)
}

func createStep(name api.Name, ordinal uint8, typ object.FileType) api.Step {
	return api.Step{Op: api.StepCreate, Dir: api.ID(dirID(0)), Name: name, Inode: api.ID(object.NewInodeID(1, 9, ordinal)),
		Node: &api.NewNode{Type: api.Type(typ), Mode: 0o700}}
}

func TestListingShowsQueuedSteps(t *testing.T) {
	c, _ := emptyDir(t)
	a, b, sub := createStep("a", 1, object.TypeRegular), createStep("b", 2, object.TypeRegular), createStep("d", 3, object.TypeDirectory)
	dir, five := a.Dir, []api.Range{{Length: 5}}
	for _, test := range []struct {
		step api.Step
		want string // the subdirectories, and each name with its mode, size and links
	}{
		{a, "0 a:700:0:1"},
		{api.Step{Op: api.StepWrite, Inode: a.Inode, Ranges: five}, "0 a:700:5:1"},
		{api.Step{Op: api.StepWrite, Inode: a.Inode, Ranges: five, Append: true}, "0 a:700:10:1"},
		{api.Step{Op: api.StepWrite, Inode: a.Inode, Ranges: five}, "0 a:700:10:1"},
		{api.Step{Op: api.StepWrite, Inode: a.Inode, Ranges: five, Truncate: true}, "0 a:700:5:1"},
		{api.Step{Op: api.StepSetAttr, Inode: a.Inode, Attr: api.SetAttr{Mode: new(uint32(0)), Size: new(int64(2))}}, "0 a:0:2:1"},
		{api.Step{Op: api.StepLink, Dir: dir, Inode: a.Inode, Name: "l"}, "0 a:0:2:2 l:0:2:2"},
		{b, "0 a:0:2:2 b:700:0:1 l:0:2:2"},
		{api.Step{Op: api.StepRename, Dir: dir, NewDir: dir, Inode: b.Inode, Name: "b", NewName: "a", Over: a.Inode}, "0 a:700:0:1 l:0:2:1"},
		{sub, "1 a:700:0:1 d:700:0:2 l:0:2:1"},
		{api.Step{Op: api.StepUnlink, Dir: dir, Inode: b.Inode, Name: "a"}, "1 d:700:0:2 l:0:2:1"},
		{api.Step{Op: api.StepRmdir, Dir: dir, Inode: sub.Inode, Name: "d"}, "0 l:0:2:1"},
	} {
		c.mu.Lock()
		View{c}.Apply(&test.step, 0)
		c.mu.Unlock()
		got := fmt.Sprint(c.DirAttr(dirID(0)).Nlink)
		listAll(t, c, 0, pageSize, func(e object.DirEntry) {
			got += fmt.Sprintf(" %s:%o:%d:%d", e.Name, e.Attr.Mode, e.Attr.Size, e.Attr.Nlink)
		})
		if got != test.want {
			t.Fatalf("after the %s: %q, want %q", test.step.Op, got, test.want)
		}
	}
}

func TestPageLeavesAProvisionalFile(t *testing.T) {
	stored := &object.Inode{ID: object.NewInodeID(1, 9, 1), Type: object.TypeRegular, Nlink: 2, Change: 9}
	c, _ := newTree(t, 1<<20, 1, func(int, int) (string, *object.Inode) { return "a", stored })
	listAll(t, c, 0, pageSize, func(object.DirEntry) {})
	c.mu.Lock()
	View{c}.Apply(&api.Step{Op: api.StepSetAttr, Inode: api.ID(stored.ID), Attr: api.SetAttr{UID: new(uint32(7))}}, 0)
	c.writer.Pending()[stored.ID]++
	c.mu.Unlock()
	listAll(t, c, 1, pageSize, func(object.DirEntry) {})
	if n, _ := c.Lookup(t.Context(), dirID(1), "a"); n == nil || n.UID != 7 {
		t.Errorf("the file's other name shows %+v", n)
	}
}

func TestLinkedFileEndsWithItsCoverOrItsLastName(t *testing.T) {
	file := &object.Inode{ID: object.NewInodeID(1, 9, 1), Type: object.TypeRegular, Nlink: 2}
	for name, ends := range map[string]func(c *Cache){
		"its cover is recalled": func(c *Cache) { c.drop(c.dirs[dirID(0)]) },
		"it has moved to a directory that is recalled": func(c *Cache) {
			c.forget(c.dirs[dirID(0)], "a")
			c.drop(c.dirs[dirID(1)])
		},
		"it has left its cover, which is recalled": func(c *Cache) {
			c.forget(c.dirs[dirID(0)], "a")
			c.drop(c.dirs[dirID(0)])
		},
	} {
		c, _ := newTree(t, 1<<20, 1, func(int, int) (string, *object.Inode) { return "a", file })
		for dir := range 2 {
			listAll(t, c, dir, pageSize, func(object.DirEntry) {})
		}
		c.mu.Lock()
		before := View{c}.Attr(file.ID)
		ends(c)
		if after := (View{c}).Attr(file.ID); before == nil || after != nil {
			t.Errorf("%s: the cache has %v, and then %v", name, before, after)
		}
		if c.reset(); c.bytes != 0 {
			t.Errorf("%s: %d bytes are left", name, c.bytes)
		}
		c.mu.Unlock()
	}
}

func TestIndeterminateChangeEndsTheHolder(t *testing.T) {
	c, w := emptyDir(t)
	c.mu.Lock()
	defer c.mu.Unlock()
	view := View{c}
	change := view.Begin(0, object.Spot{Dir: dirID(0), Name: "a"})
	change.End(&object.Error{Kind: object.KindTimeout})
	if view.Holder() == change.Holder.ID || !slices.Contains(w.dropped, dirID(0)) {
		t.Errorf("holder %s continues as %s, and has dropped %v", change.Holder.ID, view.Holder(), w.dropped)
	}
}
