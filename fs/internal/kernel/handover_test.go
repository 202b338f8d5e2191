package kernel

import (
	"log/slog"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestSuccessorsInheritAQueuedInvalidation(t *testing.T) {
	fd, err := shm.Create("test")
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	next := func() *Kernel {
		j, err := journal.Open(fd, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		k := New()
		k.Core = Core{Root: 7, Inodes: inodes.New()}
		k.Inherit(j)
		return k
	}
	next().InvalidateName(object.Spot{Dir: 7, Name: "former"}, 0)
	for range 2 {
		if queue := next().queue; len(queue) != 1 || queue[invalidation{ino: 7, name: "former"}] == 0 {
			t.Fatalf("a successor has queued %v", queue)
		}
	}
}
