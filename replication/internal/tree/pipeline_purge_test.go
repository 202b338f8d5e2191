package tree_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// purge deletes the version of f that is listed at an index, after some deletions of its key.
type purge struct {
	name             string
	deletions, index int
	after            string
}

var purges = []purge{
	{"current", 0, 0, "f 0, g g, g 0"},
	{"noncurrent", 0, 1, "f f, g g, g 0"},
	{"marker", 1, 0, Arranged},
	{"upper marker", 2, 0, "f!, " + Arranged},
	{"lower marker", 2, 1, "f!, " + Arranged},
}

func (c purge) prepare(p Arrangement) (id string) {
	for range c.deletions {
		p.Mark()
	}
	return p.VersionID(c.index)
}

// onVersionedNode runs a test on a node with a versioned bucket, and checks the store afterwards.
func onVersionedNode(t *testing.T, test func(*testing.T, *Node)) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, n.SetVersioning(ctx, "box", true))
		test(t, n)
		ResolveAll(t, n)
		WantSound(t, n)
	})
}

func TestPurgeIsOneCommit(t *testing.T) {
	onVersionedNode(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		Must(t, n.SetLocks(ctx, "box", replication.Retention{}))
		for _, how := range Arrangements {
			for _, c := range purges {
				for entries, crashed := 0, true; crashed; entries++ {
					p, token := Arrange(t, n, how, fmt.Sprint(how, c.name, entries)), NewToken()
					Must(t, n.Snap(ctx, p.F, p.Dir, "f"))
					Must(t, n.Relock(ctx, p.F, &object.Retention{Mode: object.Governance, Until: time.Now().Add(time.Hour).UnixNano()}, nil))
					id := c.prepare(p)
					want := p.History()
					crashed = CrashAfter(n, entries, func() {
						if p.Purge(replication.WithToken(ctx, token), id) == nil {
							want = c.after
						}
					})
					p.Want(want)
					token.Retry = true
					Must(t, p.Purge(replication.WithToken(ctx, token), id))
					p.Want(c.after)
					if o, err := n.Stat(ctx, "box", p.Prefix+"f"); err == nil && o.Inode.Names() != 1 {
						t.Errorf("%sf has %d names", p.Prefix, o.Inode.Names())
					}
				}
			}
		}
	})
}

func TestRetriedPurgeIsReplayed(t *testing.T) {
	onVersionedNode(t, func(t *testing.T, n *Node) {
		ctx, token := t.Context(), NewToken()
		MustPut(t, n, "k", []byte("numbered"))
		Must(t, n.SetVersioning(ctx, "box", false))
		for _, token.Retry = range []bool{false, true} {
			MustPut(t, n, "k", []byte("null"))
			_, err := n.DeleteVersion(replication.WithToken(ctx, token), "box", "k", "null")
			Must(t, err)
		}
		WantVersions(t, n, "k null", "k numbered")
		token.Seq++
		_, err := n.DeleteVersion(replication.WithToken(ctx, token), "box", "missing", "null")
		assert.Kind(t, err, object.KindNotFound)
	})
}

func TestMarkerOfAMissingKeyIsOneCommit(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for key, after := range map[string]string{"f": "f!, f!, " + Arranged, "h": "f!, " + Arranged + ", h!", "no/g": "f!, " + Arranged + ", no/g!"} {
			for entries, crashed := 0, true; crashed; entries++ {
				p, token := Arrange(t, n, how, fmt.Sprint(key[:1], entries)), NewToken()
				p.Mark()
				crashed = CrashAfter(n, entries, func() {
					_, _ = n.DeleteMarked(replication.WithToken(t.Context(), token), "box", p.Prefix+key, replication.Conditions{})
				})
				token.Retry = true
				marker, err := n.DeleteMarked(replication.WithToken(t.Context(), token), "box", p.Prefix+key, replication.Conditions{})
				if p.Want(after); err != nil || marker != n.LatestMarker(t.Context(), "box", p.Prefix+key) {
					t.Errorf("the marker of %s is %q: %v", key, marker, err)
				}
			}
		}
	})
}

// Each pair of requests has the same outcome in either order.
func TestPurgesAreSerializable(t *testing.T) {
	purgeOf := func(p Arrangement, index int) func() {
		id := p.VersionID(index)
		return func() { Must(p, p.Purge(p.Context(), id)) }
	}
	put := func(p Arrangement) { MustPut(p.T, p.Node, p.Prefix+"f", []byte("new")) }
	races := []struct {
		after string
		pair  func(Arrangement) [2]func()
	}{
		{Arranged, func(p Arrangement) [2]func() { put(p); return [2]func(){purgeOf(p, 0), purgeOf(p, 1)} }},
		{Arranged, func(p Arrangement) [2]func() { p.Mark(); return [2]func(){purgeOf(p, 0), purgeOf(p, 1)} }},
		{"f 0, g g, g 0", func(p Arrangement) [2]func() { return [2]func(){purgeOf(p, 0), purgeOf(p, 1)} }},
		{"f!, " + Arranged, func(p Arrangement) [2]func() { return [2]func(){purgeOf(p, 0), p.Mark} }},
		{"f!, f new, " + Arranged, func(p Arrangement) [2]func() { return [2]func(){purgeOf(p, 0), func() { put(p); p.Mark() }} }},
	}
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for i, race := range races {
			for first := range 2 {
				for entry, met := int64(1), true; met; entry++ {
					p := Arrange(t, n, how, fmt.Sprint(i, first, entry))
					p.Mark()
					pair := race.pair(p)
					if met = interleave(n, entry, pair[first], pair[1-first]); met {
						p.Want(race.after)
					}
				}
			}
		}
	})
}

// The deletion is planned before the purge has any intent, and commits right before its decision.
func TestPurgeOfAMarkerUndoesNoLaterDeletion(t *testing.T) {
	for name, prepare := range map[string]func(Arrangement) (deletion func()){
		"object": func(p Arrangement) func() {
			MustPut(p.T, p.Node, "d/f", []byte("new"))
			return p.Mark
		},
		"log": func(p Arrangement) func() {
			q := NewLogIn(p.T, p.Node, p.Dir)
			return func() { q.Send(q.File("f", "new"), q.Unlink("f")) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := VersionedNode(t)
				p := Arrange(t, n, "together", "d")
				p.Mark()
				var began, delays, decided atomic.Bool
				var deletion sync.WaitGroup
				planned, deciding := make(chan struct{}), make(chan struct{})
				WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
					switch {
					case c.Prepare != nil && !began.Swap(true):
						remove := prepare(p)
						delays.Store(true)
						deletion.Go(remove)
						<-planned
					case c.Batch != nil && delays.Swap(false):
						close(planned)
						<-deciding
					case c.Decide != nil && !decided.Swap(true):
						close(deciding)
						deletion.Wait()
					}
					return propose()
				})
				Must(t, p.Purge(t.Context(), p.VersionID(0)))
				p.Want("f!, f new, " + Arranged)
			})
		})
	}
}

// interleave starts second before an entry of first, and reports whether that has so many.
func interleave(n *Node, entry int64, first, second func()) bool {
	var entries atomic.Int64
	var other sync.WaitGroup
	BeforeEntry(n, func(c *namespace.Command) bool {
		return (ChangesName(c) || c.Decide != nil) && entries.Add(1) == entry
	}, func() {
		other.Go(second)
		time.Sleep(time.Second)
	})
	first()
	other.Wait()
	n.Parts.Coord.Hooks.Propose.Store(nil)
	return entries.Load() >= entry
}

func TestOneOfTwoClientsPurgesAVersionWhileANodeFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx := NewTrio(t), t.Context()
		Must(t, errors.Join(c.Nodes[0].SetVersioning(ctx, "box", true), c.Nodes[0].SetLocks(ctx, "box", replication.Retention{})))
		failing, closed := c.Nodes[0], make(chan struct{})
		var cases sync.WaitGroup
		for _, pc := range purges[:3] {
			for entries, crashed := 0, true; crashed; entries++ {
				p := Arrange(t, failing, "versions apart", fmt.Sprint(pc.name, entries))
				id, tokens := pc.prepare(p), []replication.Token{NewToken(), NewToken()}
				crashed = CrashAfter(failing, entries, func() { _ = p.Purge(replication.WithToken(ctx, tokens[0]), id) })
				tokens[0].Retry, p.Node = true, c.Nodes[1]
				cases.Go(func() {
					<-closed
					errs := make(chan error)
					for i, token := range tokens {
						client := p
						client.Node = c.Nodes[1+i]
						go func() { errs <- Resend(ctx, token, func(ctx context.Context) error { return client.Purge(ctx, id) }) }()
					}
					if a, b := <-errs, <-errs; (a == nil) == (b == nil) || !object.IsKind(cmp.Or(a, b), object.KindNotFound) {
						t.Errorf("the clients of %s got %v and %v", p.Prefix, a, b)
					}
					p.Want(pc.after)
				})
			}
		}
		failing.Parts.Coord.Hooks.BeforePropose.Store(new(func(object.PartitionID) error { return ErrCrash }))
		close(closed)
		Must(t, failing.Close())
		cases.Wait()
		c.Settle()
		c.Reopen()
		c.Check()
	})
}

func TestPurgeSparesAPredecessorThatIsALinkOfTheFile(t *testing.T) {
	onVersionedNode(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		MustPut(t, n, "k", []byte("1"))
		first := currentVersion(t, n, "k")
		Must(t, errors.Join(n.LinkObject(ctx, "box", "k", "box", "other"), n.Unlink(ctx, BoxRoot(t, n), "k"),
			n.RenameObject(ctx, "box", "other", "box", "k", replication.RenameFlags{})))
		second := currentVersion(t, n, "k")
		marker, err := n.DeleteVersion(ctx, "box", "k", second)
		if Must(t, err); marker || first == second {
			t.Fatalf("%s, which followed %s, was a marker: %v", second, first, marker)
		}
		_, err = n.StatVersion(ctx, "box", "k", first)
		Must(t, err)
		_, err = n.StatVersion(ctx, "box", "k", second)
		assert.Kind(t, err, object.KindNotFound)
	})
}

func TestImpliedMarkerOutlastsTheVersionBelowIt(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p := Arrange(t, n, how, "d")
		MustPut(t, n, "d/f", nil)
		Must(t, n.RenameObject(t.Context(), "box", "d/", "box", "e/", replication.RenameFlags{}))
		marker := p.VersionID(0)
		Must(t, errors.Join(p.Purge(t.Context(), p.VersionID(1)), p.Purge(t.Context(), marker)))
		p.Want("f 0, g!, g 0")
	})
}

func TestPurgeNeedsNoFreeSpace(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for _, c := range purges {
			p := Arrange(t, n, how, c.name)
			id := c.prepare(p)
			BeforeEntry(n, (*namespace.Command).Grows, func() { t.Errorf("a full disk would refuse to delete the %s version", c.name) })
			Must(t, p.Purge(t.Context(), id))
			n.Parts.Coord.Hooks.Propose.Store(nil)
		}
	})
}
