package metacache

import (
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

func (w *fakeWriter) Pending() map[object.InodeID]int { return w.pending }
func (w *fakeWriter) Bytes() int64                    { return 0 }
func (w *fakeWriter) IsClaimed(object.InodeID) bool   { return false }
func (w *fakeWriter) Dropped(id object.InodeID)       { w.dropped = append(w.dropped, id) }
func (w *fakeWriter) AwaitDropped(time.Duration) bool { return true }
func (w *fakeWriter) HolderEnding()                   {}

// emptyDir returns a cache that has the delegation of an empty directory.
func emptyDir(t *testing.T) (*Cache, *fakeWriter) {
	c, _ := newTree(t, 1<<20, 0, nil)
	listAll(t, c, 0, pageSize, nil)
	return c, c.writer.(*fakeWriter)
}

func createCall(name api.Name, ordinal uint8, typ object.FileType) api.BatchCall {
	return api.BatchCall{Op: api.BatchCreate, Dir: api.ID(dirID(0)), Name: name, Inode: api.ID(object.NewInodeID(1, 9, ordinal)),
		Node: &api.NewNode{Type: api.Type(typ), Mode: 0o700}}
}

func TestListingShowsQueuedCalls(t *testing.T) {
	c, _ := emptyDir(t)
	file, sub := createCall("a", 1, object.TypeRegular), createCall("d", 2, object.TypeDirectory)
	for _, step := range []struct {
		call api.BatchCall
		want string // the subdirectories, and each name with its mode and size
	}{
		{file, "0 a:700:0"},
		{api.BatchCall{Op: api.BatchFill, Inode: file.Inode, Size: 5}, "0 a:700:5"},
		{api.BatchCall{Op: api.BatchSetAttr, Inode: file.Inode, Attr: api.SetAttr{Mode: new(uint32(0))}}, "0 a:0:5"},
		{api.BatchCall{Op: api.BatchRename, Dir: file.Dir, Inode: file.Inode, Name: "a", NewName: "b"}, "0 b:0:5"},
		{sub, "1 b:0:5 d:700:0"},
		{api.BatchCall{Op: api.BatchUnlink, Dir: file.Dir, Inode: file.Inode, Name: "b"}, "1 d:700:0"},
		{api.BatchCall{Op: api.BatchRmdir, Dir: sub.Dir, Inode: sub.Inode, Name: "d"}, "0"},
	} {
		c.mu.Lock()
		View{c}.Apply(step.call)
		c.mu.Unlock()
		got := fmt.Sprint(c.DirAttr(dirID(0)).Nlink)
		listAll(t, c, 0, pageSize, func(e object.DirEntry) { got += fmt.Sprintf(" %s:%o:%d", e.Name, e.Attr.Mode, e.Attr.Size) })
		if got != step.want {
			t.Fatalf("after the %s: %q, want %q", step.call.Op, got, step.want)
		}
	}
}

func TestProvisionalInodeStaysUntilItsLastCallCommits(t *testing.T) {
	c, w := emptyDir(t)
	c.mu.Lock()
	defer c.mu.Unlock()
	view := View{c}
	n := view.Apply(createCall("a", 1, object.TypeRegular))
	n.Change = 10
	for _, pending := range []int{1, 0} {
		w.pending[n.ID] = pending
		view.Confirm(n.Change, map[object.InodeID]bool{n.ID: true}, []*object.Inode{n})
		if got := view.Attr(n.ID).Change; (got == n.Change) != (pending == 0) {
			t.Errorf("with %d calls pending, the cache has change %d", pending, got)
		}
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
