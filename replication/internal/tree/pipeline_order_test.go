package tree_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestOvertakenArrivalIsTheLatestVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for name, prepare := range Arrivals {
			Arrange(t, n, how, name).WantLatest(prepare, Departures["unlink"])
		}
		for name, depart := range Departures {
			Arrange(t, n, how, "by "+name).WantLatest(Arrivals["put"], depart)
		}
	})
}

func TestOvertakenArrivalIsLatestInANewVersionDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		for name, prepare := range Arrivals {
			Arrangement{T: t, Node: n, Prefix: name + "/", Dir: DirIn(t, n, BoxRoot(t, n), name, 1)}.WantLatest(prepare, Departures["unlink"])
		}
	})
}

func TestRemovalOfAnotherKeyRepeatsNoArrival(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		p, puts := Arrange(t, n, "together", "d"), 0
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Put != nil {
				if puts++; puts == 1 {
					p.Mark()
				}
			}
			return propose()
		})
		MustPut(t, n, "d/h", []byte("h"))
		MustPut(t, n, "d/f", []byte("again"))
		Must(t, n.Unlink(t.Context(), p.Dir, "f"))
		if NewFile(t, n, p.Dir, "f", "created"); puts != 3 {
			t.Errorf("three files took %d entries", puts)
		}
	})
}

func TestDeletedNullVersionRevealsNoOther(t *testing.T) {
	onVersionedNode(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		for name, between := range map[string]int{"next": 0, "distant": 4} {
			p := Arrangement{T: t, Node: n, Prefix: name + "/", Dir: DirIn(t, n, BoxRoot(t, n), name, 1)}
			Must(t, n.SetVersioning(ctx, "box", false))
			MustPut(t, n, name+"/f", []byte("hidden"))
			Must(t, n.SetVersioning(ctx, "box", true))
			for range between {
				MustPut(t, n, name+"/f", []byte("numbered"))
			}
			p.Mark()
			Must(t, n.SetVersioning(ctx, "box", false))
			NewFile(t, n, p.Dir, "f", "new")
			Must(t, p.Purge(ctx, "null"))
			p.Want("f!" + strings.Repeat(", f numbered", between))
			if _, err := n.StatVersion(ctx, "box", name+"/f", "null"); !object.IsKind(err, object.KindNotFound) {
				t.Errorf("%s: the deleted version: %v", name, err)
			}
		}
	})
}

func TestLinkLeavesTheIDOfAFileThatIsSavedMeanwhile(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		version := currentVersion(p.T, p.Node, "d/f")
		err := p.LinkAgain(func() { BeforeEntry(p.Node, func(c *namespace.Command) bool { return c.SetAttr != nil }, p.Mark) })
		assert.Kind(p.T, err, object.KindStale)
		Must(p, p.Purge(p.Context(), p.VersionID(0)))
		if now := currentVersion(p.T, p.Node, "d/f"); now != version {
			p.Errorf("the version %s has returned as %s", version, now)
		}
	})
}
