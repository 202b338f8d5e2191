package nodetest

import (
	"errors"
	"path"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Queue builds a holder's batches by path, below a directory whose partition they are in.
type Queue struct {
	*Holder
	IDs  map[string]object.InodeID
	Next object.InodeID
}

// NewQueue returns the queue of a new holder, with inode IDs reserved in dir's partition.
func NewQueue(t *testing.T, n *Node, dir object.InodeID) *Queue {
	Must(t, n.Parts.Coord.Require(t.Context(), formats.Tenants))
	q := &Queue{Holder: NewHolder(t, n), IDs: map[string]object.InodeID{".": dir}}
	applied, err := n.ApplyBatch(q.Own(), replication.DelegatedBatch{Reserve: true, Calls: []replication.DelegatedCall{{Op: replication.DelegatedClaim, Dir: dir}}})
	if Must(t, err); applied.Index == 0 {
		t.Fatal("the directory was not claimed")
	}
	q.Next = object.NewInodeID(dir.Partition(), applied.Index, 1)
	return q
}

// Call builds a call on a path. A creation takes the next reserved inode ID.
func (q *Queue) Call(op replication.DelegatedOp, name string) replication.DelegatedCall {
	if op == replication.DelegatedCreate {
		q.IDs[name] = q.Next
		q.Next++
	}
	return replication.DelegatedCall{Op: op, Dir: q.IDs[path.Dir(name)], Name: path.Base(name), Inode: q.IDs[name]}
}

// Mkdir builds the call that creates a directory.
func (q *Queue) Mkdir(name string) replication.DelegatedCall {
	c := q.Call(replication.DelegatedCreate, name)
	c.Node = replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}
	return c
}

// File builds the call that creates a file.
func (q *Queue) File(name, content string) replication.DelegatedCall {
	c := q.Call(replication.DelegatedCreate, name)
	c.Node, c.Content = replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, []byte(content)
	return c
}

// Unlink is conditional on the file's present state, if that is committed.
func (q *Queue) Unlink(name string) replication.DelegatedCall {
	c := q.Call(replication.DelegatedUnlink, name)
	if seen, err := q.Node.GetAttr(q.t.Context(), c.Inode); err == nil {
		c.SeenChange, c.SeenCtime = seen.Change, seen.Ctime
	}
	return c
}

// Rename builds a rename within one directory.
func (q *Queue) Rename(from, to string) replication.DelegatedCall {
	c := q.Call(replication.DelegatedRename, from)
	c.NewName, q.IDs[to] = path.Base(to), c.Inode
	return c
}

// Send applies all calls as a mount does, and returns the number of requests.
func (q *Queue) Send(calls ...replication.DelegatedCall) (requests int) {
	q.t.Helper()
	for ; len(calls) > 0; requests++ {
		applied, err := q.Node.ApplyBatch(q.Own(), replication.DelegatedBatch{Calls: calls})
		Must(q.t, err)
		calls = calls[applied.Calls:]
	}
	return requests
}

// WantCost sends the calls, and checks their requests and log entries.
func (q *Queue) WantCost(requests, entries int, calls ...replication.DelegatedCall) {
	q.t.Helper()
	sent := 0
	if got := EntriesOf(q.Node, func() { sent = q.Send(calls...) }); sent != requests || got != entries {
		q.t.Errorf("the calls took %d requests and %d entries, want %d and %d", sent, got, requests, entries)
	}
}

// UseVersionedBatches leaves versions in mirrors of each kind, in the versioned bucket "box".
func UseVersionedBatches(t *testing.T, n *Node) {
	root := BoxRoot(t, n)
	q := NewQueue(t, n, root)
	q.WantCost(1, 1, q.Mkdir("a"), q.Mkdir("a/b"), q.File("a/b/.f", "1"), q.Rename("a/b/.f", "a/b/f"), q.File("a/g", "2"))
	q.WantCost(1, 1, q.Unlink("a/b/f"), q.Unlink("a/g"), q.File("a/g", "3"), q.Unlink("a/g"), q.File("a/g", "4"))

	// The mirror of a directory in another partition takes one transaction, and those below it none.
	first := DirApartFrom(t, n, "far", root)
	q = NewQueue(t, n, first)
	q.WantCost(1, 1, q.Mkdir("sub"), q.File("sub/f", "5"), q.File("g", "6"))
	q.WantCost(1, 3, q.Unlink("sub/f"), q.Unlink("g"))
	Must(t, errors.Join(n.Rmdir(q.Own(), first, "sub"), n.Rmdir(q.Own(), root, "far")))

	// Its successor finds the mirrors elsewhere: one transaction links all files.
	q = NewQueue(t, n, DirApartFrom(t, n, "far", first))
	q.WantCost(1, 1, q.Mkdir("sub"), q.File("sub/f", "7"), q.File("g", "8"))
	q.WantCost(1, 3, q.Unlink("sub/f"), q.Unlink("g"))
	q.WantCost(2, 4, q.File("g", "9"), q.Unlink("g"))
}

// SendTwice returns the response to the retry of a batch whose first response was lost.
func (q *Queue) SendTwice(b replication.DelegatedBatch) replication.DelegatedApplied {
	q.t.Helper()
	ctx := q.Own()
	_, err := q.Node.ApplyBatch(ctx, b)
	Must(q.t, err)
	applied, err := q.Node.ApplyBatch(replication.WithToken(ctx, replication.Token{Session: q.Session, Seq: q.Seq, Retry: true}), b)
	Must(q.t, err)
	return applied
}
