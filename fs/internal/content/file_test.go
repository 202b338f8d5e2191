package content

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// dirtyFile returns the only handle of a file with an unsent chmod.
func dirtyFile() (*Writer, *Handle) {
	w := &Writer{WriterOptions: WriterOptions{Files: NewTable(inodes.New(), session.NewReferences(nil, nil), arena.New(nil), calls.New(nil), new(queue.Losses), 1<<20)}}
	h := w.Files.open(&object.Inode{ID: 42, Version: 1, Change: 1, Size: 100}, true, func(*File) *readahead.Reader { return nil })
	h.File.dirty.SetAttr(api.SetAttr{Mode: new(uint32(0o640))}, 1)
	return w, h
}

// Attributes for a file whose last handle was just closed are left to the caller, who sends them.
func TestSetAttrAfterLastCloseIsNotBuffered(t *testing.T) {
	w, h := dirtyFile()
	h.File.handles = nil // as if closed after SetAttr found the file dirty
	if n, err := w.SetAttr(t.Context(), h.File, api.SetAttr{Mode: new(uint32(0o600))}, false); n != nil || err != nil {
		t.Fatalf("%+v, %v", n, err)
	}
}

// A change that comes between Release's flush and the close is flushed too.
func TestCloseRefusesUnsentChanges(t *testing.T) {
	w, h := dirtyFile()
	if _, closed := w.Files.close(h, nil); closed {
		t.Fatal("closed over an unsent chmod")
	}
	if lost, closed := w.Files.close(h, op.ErrStopped); !closed || lost == nil || lost.Attr.Mode == nil {
		t.Fatalf("giving up: closed %v, lost %+v", closed, lost)
	}
}
