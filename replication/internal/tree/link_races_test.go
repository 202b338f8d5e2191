package tree_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests let a link meet the removal of its file's last name.

// The link is delayed before its decision. Once a reader has found neither name, it must fail.
func TestLinkDoesNotOutlastTheLastName(t *testing.T) {
	for _, test := range []struct {
		name     string
		from, to int // directories; the file's inode is in the partition of the first
		replace  bool
	}{
		{"unlink beside the inode", 0, 1, false},
		{"rename over a name beside the inode", 0, 1, true},
		{"unlink beside the new name", 1, 1, false},
		{"link beside the inode", 1, 0, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				a, b := DirsApart(t, n)
				dirs := []object.InodeID{a, b}
				from, to, f := dirs[test.from], dirs[test.to], NewFile(t, n, a, "new", "content")
				Must(t, n.Rename(ctx, a, "new", from, "f", replication.RenameFlags{}))
				NewFile(t, n, from, "other", "other")
				removed := false
				BeforeEntry(n, func(c *namespace.Command) bool { return c.Decide != nil || c.LinkHere != nil }, func() {
					if test.replace {
						Must(t, n.Rename(ctx, from, "other", from, "f", replication.RenameFlags{}))
					} else {
						Must(t, n.Unlink(ctx, from, "f"))
					}
					_, err := n.Lookup(ctx, to, "g")
					removed = object.IsKind(err, object.KindNotFound)
				})
				_, err := n.Link(ctx, f.ID, to, "g")
				if assert.Kind(t, err, object.KindStale); !removed {
					t.Error("the file has had a name all the time")
				}
				ResolveAll(t, n)
				WantSound(t, n)
			})
		})
	}
}

// A name in another partition than its inode goes before the link count falls.
func TestLinkDoesNotReviveAFileWhoseCountIsYetToFall(t *testing.T) {
	for name, test := range map[string]struct{ conditional, besideInode bool }{
		"deferred": {false, false}, "deferred, beside the inode": {false, true},
		"conditional": {true, false}, "conditional, beside the inode": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				a, b := DirsApart(t, n)
				at, err := n.Parts.Paths.LocateName(ctx, b, "f", func(object.InodeID) bool { return true })
				Must(t, err)
				f, to := NewFile(t, n, a, "f", "content"), b
				if Must(t, n.Rename(ctx, a, "f", b, "f", replication.RenameFlags{})); test.besideInode {
					to = a
				}
				linked := make(chan error, 1)
				BeforeEntry(n, func(c *namespace.Command) bool { return c.Finish != nil || c.Decide != nil && c.Decide.Lower != nil }, func() {
					_, err := n.Lookup(ctx, b, "f")
					assert.Kind(t, err, object.KindNotFound)
					go func() {
						_, err := n.Link(ctx, f.ID, to, "g")
						linked <- err
					}()
					time.Sleep(time.Second)
				})
				var cond replication.Conditions
				if test.conditional {
					cond.IfMatch = []string{f.ETag()}
				}
				Must(t, n.Delete(ctx, "box", at.Key, cond))
				assert.Kind(t, <-linked, object.KindStale)
				ResolveAll(t, n)
				WantSound(t, n)
			})
		})
	}
}

func TestLinkFindsAnotherWitnessAfterARename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		f := NewFile(t, n, a, "f", "content")
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Prepare != nil }, func() {
			Must(t, n.Rename(ctx, a, "f", a, "h", replication.RenameFlags{}))
		})
		linked, err := n.Link(ctx, f.ID, b, "g")
		if Must(t, err); linked.ID != f.ID || linked.Nlink != 2 {
			t.Errorf("the link returns %+v", linked)
		}
	})
}

func TestRetryOfALinkSucceedsAfterItsFileIsGone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		f, token := NewFile(t, n, a, "f", "content"), replication.Token{Session: object.ClientID{1}, Seq: 1}
		_, err := n.Link(replication.WithToken(ctx, token), f.ID, b, "g")
		Must(t, err)
		Must(t, n.Unlink(ctx, a, "f"))
		Must(t, n.Unlink(ctx, b, "g"))
		WaitFor(t, "the inode to go", func() bool {
			_, err := n.GetAttr(ctx, f.ID)
			return object.IsKind(err, object.KindStale)
		})
		token.Retry = true
		linked, err := n.Link(replication.WithToken(ctx, token), f.ID, b, "g")
		if Must(t, err); linked.ID != f.ID {
			t.Errorf("the retry returns %+v", linked)
		}
	})
}

// The link has found a witness beside the inode, and needs only one entry.
func TestLinkInOneEntryChecksItsWitness(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		f := NewFile(t, n, a, "first", "content")
		for _, at := range []object.Spot{{Dir: b, Name: "apart"}, {Dir: a, Name: "last"}} {
			_, err := n.Link(ctx, f.ID, at.Dir, at.Name)
			Must(t, err)
		}
		ResolveAll(t, n)
		unlinked := make(chan error, 1)
		BeforeEntry(n, func(c *namespace.Command) bool { return c.LinkHere != nil }, func() {
			Must(t, errors.Join(n.Unlink(ctx, a, "first"), n.Unlink(ctx, a, "last")))
			nameless := make(chan struct{})
			BeforeEntry(n, func(c *namespace.Command) bool { return c.Decide != nil && c.Decide.Lower != nil }, func() {
				close(nameless)
				time.Sleep(time.Second)
			})
			go func() { unlinked <- n.Unlink(ctx, b, "apart") }()
			<-nameless
		})
		_, err := n.Link(ctx, f.ID, a, "late")
		assert.Kind(t, err, object.KindStale)
		Must(t, <-unlinked)
		ResolveAll(t, n)
		WantSound(t, n)
	})
}
