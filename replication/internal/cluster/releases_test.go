package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// oldestRecord is the protocol version that every node record includes.
const oldestRecord = 1

// TestOtherReleases: a node of a release that shares no version of the protocol with the
// others is refused, whether it is the older or the newer one, whether it was a member or is
// new; it says who has to be upgraded, and the cluster goes on without it. What it has is
// still there when the right release is started on it. Releases that share a version mix.
func TestOtherReleases(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		nodes := ThreeNodesWith(t, wrote, 9)
		first := nodes[0]
		stopped := func(n *Node) Config {
			t.Helper()
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			return n.Config
		}
		record := func(id control.NodeID) *control.Node {
			t.Helper()
			s, err := first.Control(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return s.Node(id)
		}
		refused := func(what string, err error, words ...string) {
			t.Helper()
			for _, w := range words {
				if err == nil || !strings.Contains(err.Error(), w) {
					t.Fatalf("%s: %v", what, err)
				}
			}
			wrote.Put(t, nodes[1], "after "+what, 150_000)
			wrote.Check(t, first)
		}

		const old, now, next = transport.MinVersion, transport.MaxVersion, transport.MaxVersion + 1
		third := stopped(nodes[2])
		_, err := OpenSpeaking(t, third, next, next+1)
		refused("a newer release of a member", err, fmt.Sprintf("supports peer protocol versions %d to %d", next, next+1), fmt.Sprintf("%d to %d", old, now), "upgrade node n1")
		if r := record("n3"); r.Versions != (control.Versions{Min: oldestRecord, Max: now}) {
			t.Errorf("the one that was refused is on record: %+v", r)
		}
		stranger := MemberConfig(t, "n4")
		stranger.Join = []string{first.Config.Peer}
		_, err = OpenSpeaking(t, stranger, next, next+1)
		refused("a newer release that joins", err, "upgrade node n1")
		if record("n4") != nil {
			t.Error("a node that was refused is on record")
		}

		// A rolling upgrade: first releases that speak both, then one that has dropped the old.
		if nodes[2], err = OpenSpeaking(t, third, old, next); err != nil {
			t.Fatal(err)
		}
		if r := record("n3"); r.Versions != (control.Versions{Min: oldestRecord, Max: next}) {
			t.Errorf("after an upgrade the record says %+v", r)
		}
		wrote.Check(t, nodes[2])
		if first, err = OpenSpeaking(t, stopped(first), old, next); err != nil {
			t.Fatal(err)
		}
		nodes[0] = first
		second := stopped(nodes[1])
		if nodes[1], err = OpenSpeaking(t, second, next, next); err != nil {
			t.Fatal(err)
		}
		wrote.Check(t, nodes[1])

		// Back to the old release: the third could not speak to the second any more.
		third = stopped(nodes[2])
		_, err = OpenSpeaking(t, third, old, now)
		if !object.IsKind(err, object.KindVersion) {
			t.Errorf("an older release is refused with %v", err)
		}
		refused("an older release of a member", err, "upgrade")
		if nodes[2], err = OpenSpeaking(t, third, next, next); err != nil {
			t.Fatal(err)
		}
		AwaitCopies(t, nodes)
		wrote.Check(t, nodes[2])
	})
}
