package transport

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPeerBelowTheFloorGetsNoRaftTraffic(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		secrets, bk := []Secret{NewSecret()}, &book{}
		a := open(t, bk, Options{Node: "a", Secrets: secrets})
		old := open(t, bk, Options{Node: "old", Secrets: secrets, Versions: [2]uint64{MinVersion, MaxVersion - 1}})
		groups := map[string]*Group{}
		for _, n := range []*Node{a, old} {
			g, err := n.Group(1)
			must(t, err)
			go answerAll(g, nil)
			groups[n.opt.Node] = g
		}
		send := func(from, to string) error {
			request := probeRequest(from, 5)
			request.Entries = []*raft.Log{{Index: 1, Term: 5, Data: []byte("x")}}
			return groups[from].AppendEntries(raft.ServerID(to), raft.ServerAddress(to), request, &raft.AppendEntriesResponse{})
		}
		a.SetFloor(MaxVersion - 1)
		must(t, send("a", "old"))
		must(t, send("old", "a"))

		a.SetFloor(MaxVersion) // the connections are open
		for from, to := range map[*Node]string{a: "old", old: "a"} {
			p, err := from.peer(to)
			must(t, err)
			for _, l := range []*lane{p.bulk, p.urgent} {
				eventually(t, "the refusal of "+l.role.String()+" to "+to, func() bool {
					_, err := l.get(t.Context(), false)
					return object.IsKind(err, object.KindVersion)
				})
			}
		}
		must(t, echo(t, old, "a", "calls pass"))
	})
}

func TestPeerOfAnotherRevisionIsRefusedOnceItsProtocolIsUsed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		secrets, bk := []Secret{NewSecret()}, &book{}
		a := open(t, bk, Options{Node: "a", Secrets: secrets})
		same := open(t, bk, Options{Node: "same", Secrets: secrets})
		other := open(t, bk, Options{Node: "other", Secrets: secrets, revision: formats.Revision + 1})
		a.SetFloor(MaxVersion - 1)
		must(t, echo(t, other, "a", "the upgrade is open"))
		must(t, echo(t, a, "other", "the upgrade is open"))
		previous := [2]uint64{MinVersion, MaxVersion - 1}
		must(t, echo(t, open(t, bk, Options{Node: "released", Secrets: secrets, Versions: previous}), "a", "the upgrade is open"))
		unreleased := open(t, bk, Options{Node: "unreleased", Secrets: secrets, Versions: previous, revision: 1})
		if err := echo(t, unreleased, "a", "the upgrade is open"); !object.IsKind(err, object.KindVersion) {
			t.Errorf("a build from before the previous release gets %v", err)
		}

		a.SetFloor(MaxVersion)
		for from, to := range map[*Node]string{a: "other", other: "a"} {
			eventually(t, "the refusal of calls to "+to, func() bool {
				err := echo(t, from, to, "it is finished")
				return object.IsKind(err, object.KindVersion) && strings.Contains(err.Error(), "revision")
			})
		}
		must(t, echo(t, same, "a", "it is finished"))
	})
}
