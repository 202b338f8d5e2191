package replication

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// arrivals prepare the ways in which the free key h gets a file with the content "late".
var arrivals = map[string]func(arrangement) (arrive func()){
	"put": func(p arrangement) func() {
		return func() { mustPut(p.T, p.n, p.prefix+"h", []byte("late")) }
	},
	"copy": func(p arrangement) func() {
		mustPut(p.T, p.n, "source", []byte("late"))
		return func() {
			_, err := p.n.Copy(p.Context(), "box", "source", "box", p.prefix+"h", CopyOptions{})
			must(p, err)
		}
	},
	"create": func(p arrangement) func() {
		return func() { newFile(p.T, p.n, p.dir, "h", "late") }
	},
	"rename": func(p arrangement) func() {
		newFile(p.T, p.n, p.dir, "temporary", "late")
		return func() { must(p, p.n.Rename(p.Context(), p.dir, "temporary", p.dir, "h", RenameFlags{})) }
	},
	"rename from afar": func(p arrangement) func() {
		from := p.elsewhere("from")
		newFile(p.T, p.n, from, "temporary", "late")
		return func() { must(p, p.n.Rename(p.Context(), from, "temporary", p.dir, "h", RenameFlags{})) }
	},
	"queued create": func(p arrangement) func() {
		if attrOf(p.T, p.n, p.dir).Split != nil {
			q := newSplitQueue(p.T, p.n, p.dir, p.dir)
			return func() { q.send(q.inPart(q.file("h", "late"))...) }
		}
		q := newQueue(p.T, p.n, p.dir)
		return func() { q.send(q.file("h", "late")) }
	},
}

// departures are the ways in which h loses its file.
var departures = map[string]func(arrangement) error{
	"unlink": func(p arrangement) error { return p.n.Unlink(p.Context(), p.dir, "h") },
	"rename": func(p arrangement) error { return p.n.Rename(p.Context(), p.dir, "h", p.dir, "away", RenameFlags{}) },
	"queued unlink": func(p arrangement) error {
		part := p.dir
		if attrOf(p.T, p.n, p.dir).Split == nil {
			part = 0
		}
		file, err := p.n.Lookup(p.Context(), p.dir, "h")
		must(p, err)
		_, err = p.n.ApplyBatch(newHolder(p.T, p.n).own(), DelegatedBatch{Calls: []DelegatedCall{
			{Op: DelegatedUnlink, Dir: p.dir, Part: part, Name: "h", Inode: file.ID, SeenChange: file.Change, SeenCtime: file.Ctime}}})
		return err
	},
	"rename afar": func(p arrangement) error {
		return p.n.Rename(p.Context(), p.dir, "h", p.elsewhere("to"), "away", RenameFlags{})
	},
}

// elsewhere returns a new directory in a third partition.
func (p arrangement) elsewhere(name string) object.InodeID {
	return dirIn(p.T, p.n, boxRoot(p.T, p.n), name+" "+strings.TrimSuffix(p.prefix, "/"), 3)
}

// overtake lets h have two objects and lose them, between the plan of an arrival and its first entry.
func (p arrangement) overtake(arrive func(), depart func(arrangement) error) {
	beforeEntry(p.n, changesName, func() {
		time.Sleep(time.Millisecond)
		mustPut(p.T, p.n, p.prefix+"h", []byte("1"))
		mustPut(p.T, p.n, p.prefix+"h", []byte("2"))
		must(p, depart(p))
	})
	arrive()
	p.n.coord.Hooks.Propose.Store(nil)
}

func (p arrangement) wantLatest(prepare func(arrangement) func(), depart func(arrangement) error) {
	p.overtake(prepare(p), depart)
	mustPut(p.T, p.n, p.prefix+"h", []byte("last"))
	p.prefix += "h"
	p.want(" last,  late, !,  2,  1")
}

func TestOvertakenArrivalIsTheLatestVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for name, prepare := range arrivals {
			arrange(t, n, how, name).wantLatest(prepare, departures["unlink"])
		}
		for name, depart := range departures {
			arrange(t, n, how, "by "+name).wantLatest(arrivals["put"], depart)
		}
	})
}

func TestOvertakenArrivalIsLatestInANewVersionDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		for name, prepare := range arrivals {
			arrangement{T: t, n: n, prefix: name + "/", dir: dirIn(t, n, boxRoot(t, n), name, 1)}.wantLatest(prepare, departures["unlink"])
		}
	})
}

func TestRemovalOfAnotherKeyRepeatsNoArrival(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		p, puts := arrange(t, n, "together", "d"), 0
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Put != nil {
				if puts++; puts == 1 {
					p.mark()
				}
			}
			return propose()
		})
		mustPut(t, n, "d/h", []byte("h"))
		mustPut(t, n, "d/f", []byte("again"))
		must(t, n.Unlink(t.Context(), p.dir, "f"))
		if newFile(t, n, p.dir, "f", "created"); puts != 3 {
			t.Errorf("three files took %d entries", puts)
		}
	})
}

func TestDeletedNullVersionRevealsNoOther(t *testing.T) {
	eachProtocol(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		for name, between := range map[string]int{"next": 0, "distant": 4} {
			p := arrangement{T: t, n: n, prefix: name + "/", dir: dirIn(t, n, boxRoot(t, n), name, 1)}
			must(t, n.SetVersioning(ctx, "box", false))
			mustPut(t, n, name+"/f", []byte("hidden"))
			must(t, n.SetVersioning(ctx, "box", true))
			for range between {
				mustPut(t, n, name+"/f", []byte("numbered"))
			}
			p.mark()
			must(t, n.SetVersioning(ctx, "box", false))
			newFile(t, n, p.dir, "f", "new")
			must(t, p.purge(ctx, "null"))
			p.want("f!" + strings.Repeat(", f numbered", between))
			if _, err := n.StatVersion(ctx, "box", name+"/f", "null"); !object.IsKind(err, object.KindNotFound) {
				t.Errorf("%s: the deleted version: %v", name, err)
			}
		}
	})
}

func TestLinkLeavesTheIDOfAFileThatIsSavedMeanwhile(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		version := currentVersion(p.T, p.n, "d/f")
		err := p.linkAgain(func() { beforeEntry(p.n, func(c *namespace.Command) bool { return c.SetAttr != nil }, p.mark) })
		assert.Kind(p.T, err, object.KindStale)
		must(p, p.purge(p.Context(), p.versionID(0)))
		if now := currentVersion(p.T, p.n, "d/f"); now != version {
			p.Errorf("the version %s has returned as %s", version, now)
		}
	})
}

// useOvertakenArrivals has each condition of an arrival refused once.
func useOvertakenArrivals(t *testing.T, n *Node) {
	_, err := n.SetQuota(t.Context(), "box", Quota{}) // or a queue would need a grant
	must(t, err)
	for _, how := range []string{"together", "split"} {
		for _, name := range []string{"put", "create", "rename", "queued create"} {
			arrange(t, n, how, how+" overtaken "+name).wantLatest(arrivals[name], departures["unlink"])
		}
		for _, name := range []string{"rename", "queued unlink"} {
			arrange(t, n, how, how+" left by "+name).wantLatest(arrivals["put"], departures[name])
		}
	}
	p := arrange(t, n, "together", "linked late")
	assert.Kind(t, p.linkAgain(func() { beforeEntry(n, func(c *namespace.Command) bool { return c.SetAttr != nil }, p.mark) }), object.KindStale)
	n.coord.Hooks.Propose.Store(nil)
}
