package procfs

import (
	"os"
	"testing"
)

func TestMarkShowsWhoServesAConnection(t *testing.T) {
	const connection = 1<<20 - 2 // of no mount, so the kernel does not show it
	self, owner := uint32(os.Getpid()), uint32(os.Geteuid())
	mark, err := MarkServing(connection)
	if err != nil {
		t.Fatal(err)
	}
	switch {
	case !serves(self, connection, owner):
		t.Error("the mark is not found")
	case serves(self, connection/10, owner):
		t.Error("it counts for another connection")
	case serves(self, connection, owner+1):
		t.Error("it counts for another user's mount")
	case ServedByKilled(connection, owner):
		t.Error("a live process counts as killed")
	}
	if mark.Close(); serves(self, connection, owner) {
		t.Error("the mark stays after it is closed")
	}
}
