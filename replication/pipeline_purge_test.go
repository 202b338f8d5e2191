package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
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
	{"marker", 1, 0, arranged},
	{"upper marker", 2, 0, "f!, " + arranged},
	{"lower marker", 2, 1, "f!, " + arranged},
}

func (c purge) prepare(p arrangement) (id string) {
	for range c.deletions {
		p.mark()
	}
	return p.versionID(c.index)
}

func (p arrangement) mark() {
	_, err := p.n.DeleteMarked(p.Context(), "box", p.prefix+"f", Conditions{})
	must(p, err)
}

func (p arrangement) versionID(index int) string {
	page, err := p.n.Versions(p.Context(), "box", VersionOptions{Prefix: p.prefix + "f"})
	must(p, err)
	return page.Versions[index].ID
}

func (p arrangement) purge(ctx context.Context, id string) error {
	_, err := p.n.DeleteVersion(WithBypass(ctx), "box", p.prefix+"f", id)
	return err
}

func eachProtocol(t *testing.T, test func(*testing.T, *Node)) {
	for _, protocol := range []uint64{formats.AutomaticProtocol, formats.Protocol} {
		t.Run(fmt.Sprint(protocol), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				cfg := testConfig(t)
				cfg.Env.Protocol = protocol
				n := openNode(t, cfg)
				_, err := n.CreateBucket(t.Context(), "box", "me")
				must(t, errors.Join(err, n.SetVersioning(t.Context(), "box", true)))
				test(t, n)
				settleAll(t, n)
				wantSound(t, n)
			})
		})
	}
}

func TestPurgeIsOneCommit(t *testing.T) {
	eachProtocol(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		must(t, n.SetLocks(ctx, "box", Retention{}))
		for _, how := range arrangements {
			for _, c := range purges {
				for entries, crashed := 0, true; crashed; entries++ {
					p, token := arrange(t, n, how, fmt.Sprint(how, c.name, entries)), newToken()
					must(t, n.Snap(ctx, p.f, p.dir, "f"))
					must(t, n.Relock(ctx, p.f, &object.Retention{Mode: object.Governance, Until: time.Now().Add(time.Hour).UnixNano()}, nil))
					id := c.prepare(p)
					want := p.history()
					crashed = crashAfter(n, entries, func() {
						if p.purge(WithToken(ctx, token), id) == nil {
							want = c.after
						}
					})
					p.want(want)
					token.Retry = true
					must(t, p.purge(WithToken(ctx, token), id))
					p.want(c.after)
					if o, err := n.Stat(ctx, "box", p.prefix+"f"); err == nil && o.Inode.Names() != 1 {
						t.Errorf("%sf has %d names", p.prefix, o.Inode.Names())
					}
				}
			}
		}
	})
}

func TestRetriedPurgeIsReplayed(t *testing.T) {
	eachProtocol(t, func(t *testing.T, n *Node) {
		ctx, token := t.Context(), newToken()
		mustPut(t, n, "k", []byte("numbered"))
		must(t, n.SetVersioning(ctx, "box", false))
		for _, token.Retry = range []bool{false, true} {
			mustPut(t, n, "k", []byte("null"))
			_, err := n.DeleteVersion(WithToken(ctx, token), "box", "k", "null")
			must(t, err)
		}
		wantVersions(t, n, "k null", "k numbered")
		token.Seq++
		_, err := n.DeleteVersion(WithToken(ctx, token), "box", "missing", "null")
		assert.Kind(t, err, object.KindNotFound)
	})
}

func TestMarkerOfAMissingKeyIsOneCommit(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for key, after := range map[string]string{"f": "f!, f!, " + arranged, "h": "f!, " + arranged + ", h!", "no/g": "f!, " + arranged + ", no/g!"} {
			for entries, crashed := 0, true; crashed; entries++ {
				p, token := arrange(t, n, how, fmt.Sprint(key[:1], entries)), newToken()
				p.mark()
				crashed = crashAfter(n, entries, func() { _, _ = n.DeleteMarked(WithToken(t.Context(), token), "box", p.prefix+key, Conditions{}) })
				token.Retry = true
				marker, err := n.DeleteMarked(WithToken(t.Context(), token), "box", p.prefix+key, Conditions{})
				if p.want(after); err != nil || marker != n.LatestMarker(t.Context(), "box", p.prefix+key) {
					t.Errorf("the marker of %s is %q: %v", key, marker, err)
				}
			}
		}
	})
}

// Each pair of requests has the same outcome in either order.
func TestPurgesAreSerializable(t *testing.T) {
	purgeOf := func(p arrangement, index int) func() {
		id := p.versionID(index)
		return func() { must(p, p.purge(p.Context(), id)) }
	}
	put := func(p arrangement) { mustPut(p.T, p.n, p.prefix+"f", []byte("new")) }
	races := []struct {
		after string
		pair  func(arrangement) [2]func()
	}{
		{arranged, func(p arrangement) [2]func() { put(p); return [2]func(){purgeOf(p, 0), purgeOf(p, 1)} }},
		{arranged, func(p arrangement) [2]func() { p.mark(); return [2]func(){purgeOf(p, 0), purgeOf(p, 1)} }},
		{"f 0, g g, g 0", func(p arrangement) [2]func() { return [2]func(){purgeOf(p, 0), purgeOf(p, 1)} }},
		{"f!, " + arranged, func(p arrangement) [2]func() { return [2]func(){purgeOf(p, 0), p.mark} }},
		{"f!, f new, " + arranged, func(p arrangement) [2]func() { return [2]func(){purgeOf(p, 0), func() { put(p); p.mark() }} }},
	}
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for i, race := range races {
			for first := range 2 {
				for entry, met := int64(1), true; met; entry++ {
					p := arrange(t, n, how, fmt.Sprint(i, first, entry))
					p.mark()
					pair := race.pair(p)
					if met = interleave(n, entry, pair[first], pair[1-first]); met {
						p.want(race.after)
					}
				}
			}
		}
	})
}

// The deletion is planned before the purge has any intent, and commits right before its decision.
func TestPurgeOfAMarkerUndoesNoLaterDeletion(t *testing.T) {
	for name, prepare := range map[string]func(arrangement) (deletion func()){
		"object": func(p arrangement) func() {
			mustPut(p.T, p.n, "d/f", []byte("new"))
			return p.mark
		},
		"batch": func(p arrangement) func() {
			q := newQueue(p.T, p.n, p.dir)
			return func() { q.send(q.file("f", "new"), q.unlink("f")) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := versionedNode(t)
				p := arrange(t, n, "together", "d")
				p.mark()
				var began, delays, decided atomic.Bool
				var deletion sync.WaitGroup
				planned, deciding := make(chan struct{}), make(chan struct{})
				watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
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
				must(t, p.purge(t.Context(), p.versionID(0)))
				p.want("f!, f new, " + arranged)
			})
		})
	}
}

// interleave starts second before an entry of first, and reports whether that has so many.
func interleave(n *Node, entry int64, first, second func()) bool {
	var entries atomic.Int64
	var other sync.WaitGroup
	beforeEntry(n, func(c *namespace.Command) bool {
		return (changesName(c) || c.Decide != nil) && entries.Add(1) == entry
	}, func() {
		other.Go(second)
		time.Sleep(time.Second)
	})
	first()
	other.Wait()
	n.coord.Hooks.Propose.Store(nil)
	return entries.Load() >= entry
}

func TestOneOfTwoClientsPurgesAVersionWhileANodeFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx := newCrew(t), t.Context()
		must(t, errors.Join(c.nodes[0].SetVersioning(ctx, "box", true), c.nodes[0].SetLocks(ctx, "box", Retention{})))
		failing, closed := c.nodes[0], make(chan struct{})
		var cases sync.WaitGroup
		for _, pc := range purges[:3] {
			for entries, crashed := 0, true; crashed; entries++ {
				p := arrange(t, failing, "versions apart", fmt.Sprint(pc.name, entries))
				id, tokens := pc.prepare(p), []Token{newToken(), newToken()}
				crashed = crashAfter(failing, entries, func() { _ = p.purge(WithToken(ctx, tokens[0]), id) })
				tokens[0].Retry, p.n = true, c.nodes[1]
				cases.Go(func() {
					<-closed
					errs := make(chan error)
					for i, token := range tokens {
						client := p
						client.n = c.nodes[1+i]
						go func() { errs <- resend(ctx, token, func(ctx context.Context) error { return client.purge(ctx, id) }) }()
					}
					if a, b := <-errs, <-errs; (a == nil) == (b == nil) || !object.IsKind(cmp.Or(a, b), object.KindNotFound) {
						t.Errorf("the clients of %s got %v and %v", p.prefix, a, b)
					}
					p.want(pc.after)
				})
			}
		}
		failing.coord.Hooks.BeforePropose.Store(new(func(object.PartitionID) error { return errCrash }))
		close(closed)
		must(t, failing.Close())
		cases.Wait()
		c.settle()
		c.reopen()
		c.check()
	})
}

func TestPurgeSparesAPredecessorThatIsALinkOfTheFile(t *testing.T) {
	eachProtocol(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		mustPut(t, n, "k", []byte("1"))
		first := currentVersion(t, n, "k")
		must(t, errors.Join(n.LinkObject(ctx, "box", "k", "box", "other"), n.Unlink(ctx, boxRoot(t, n), "k"),
			n.RenameObject(ctx, "box", "other", "box", "k", RenameFlags{})))
		second := currentVersion(t, n, "k")
		marker, err := n.DeleteVersion(ctx, "box", "k", second)
		if must(t, err); marker || first == second {
			t.Fatalf("%s, which followed %s, was a marker: %v", second, first, marker)
		}
		_, err = n.StatVersion(ctx, "box", "k", first)
		must(t, err)
		_, err = n.StatVersion(ctx, "box", "k", second)
		assert.Kind(t, err, object.KindNotFound)
	})
}

func TestImpliedMarkerOutlastsTheVersionBelowIt(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p := arrange(t, n, how, "d")
		mustPut(t, n, "d/f", nil)
		must(t, n.RenameObject(t.Context(), "box", "d/", "box", "e/", RenameFlags{}))
		marker := p.versionID(0)
		must(t, errors.Join(p.purge(t.Context(), p.versionID(1)), p.purge(t.Context(), marker)))
		p.want("f 0, g!, g 0")
	})
}

// usePurges deletes each kind of version in a bucket with a webhook.
func usePurges(t *testing.T, n *Node) {
	ctx, r := t.Context(), newReceiver(t)
	b, err := n.CreateBucket(ctx, "purged", "me")
	must(t, errors.Join(err, n.SetVersioning(ctx, b.Name, true)))
	var ids []string
	for _, body := range []string{"1", "22", "333"} {
		o, err := n.Put(ctx, b.Name, "k", strings.NewReader(body), PutOptions{Size: -1})
		must(t, err)
		ids = append(ids, n.VersionOf(ctx, b.Name, o.Inode))
	}
	r.tell(t, n, b.Name, func(*Webhook) {})
	for _, key := range []string{"k", "k", "no/k"} {
		marker, err := n.DeleteMarked(ctx, b.Name, key, Conditions{})
		must(t, err)
		r.wait(t, "ObjectRemoved:DeleteMarkerCreated "+key)
		ids = append(ids, marker)
	}
	purge := func(index int, restored ...string) {
		_, err := n.DeleteVersion(ctx, b.Name, "k", ids[index])
		must(t, err)
		r.wait(t, append([]string{"ObjectRemoved:Delete k"}, restored...)...)
	}
	purge(1)
	purge(3)
	purge(4, "ObjectCreated:Copy k 3")
	purge(2, "ObjectCreated:Copy k 1")
	purge(0)
}

func TestPurgeNeedsNoFreeSpace(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for _, c := range purges {
			p := arrange(t, n, how, c.name)
			id := c.prepare(p)
			beforeEntry(n, (*namespace.Command).Grows, func() { t.Errorf("a full disk would refuse to delete the %s version", c.name) })
			must(t, p.purge(t.Context(), id))
			n.coord.Hooks.Propose.Store(nil)
		}
	})
}
