package calls

import (
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// An inherited call can time out while its request is being repeated. No further End follows.
func TestAbandonAfterTheReplyLeavesNoRecord(t *testing.T) {
	table := New(nil)
	table.Sending(1, journal.Token{Seq: 1}, "{}")
	table.End(1)
	table.Abandon(&Inherited{Call: journal.Call{ID: 1}, known: make(chan struct{})}, errors.New("the locks are lost"))
	if n := table.count.Load(); n != 0 {
		t.Errorf("%d records are left", n)
	}
}
