package mounts_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/events"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lacking are the partitions of which a node has no replica.
func lacking(n *Node) (list []object.PartitionID) {
	for _, p := range n.Parts.Coord.Partitions() {
		if p.Local() == nil {
			list = append(list, p.ID)
		}
	}
	return list
}

// TestEventsOfPartitionsElsewhere: who subscribes at any node hears of changes made
// anywhere, also of partitions that the node has no replica of, when it comes back to its
// positions, and when the node that told it is gone.
func TestEventsOfPartitionsElsewhere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		began := time.Now()
		nodes := TwoNodes(t, func(_ int, cfg *Config) { cfg.ReplicationFactor, cfg.Partitions, cfg.Logger = 1, 4, nil })
		WaitFor(t, "partitions at one node each", func() bool {
			return !slices.ContainsFunc(nodes, func(n *Node) bool { return len(lacking(n)) < 2 })
		})
		t.Log(time.Since(began), "until the replicas are in place")
		round := 0
		put := func(n *Node) (names []string) {
			t.Helper()
			round++
			for i := range 8 {
				name := fmt.Sprintf("%d-%d", round, i)
				MustPut(t, n, fmt.Sprintf("d%d/%s", i, name), []byte("x"))
				names = append(names, name)
			}
			return names
		}
		for i := range 64 { // directories in all partitions: one without an entry has nothing to tell, not even a gap
			MustPut(t, nodes[0], fmt.Sprintf("d%d/first", i), []byte("x"))
		}
		for i, n := range nodes {
			l := Subscribe(t, n, nil)
			miss := lacking(n)
			l.Until("the beginning of streams from elsewhere", func() bool {
				return !slices.ContainsFunc(miss, func(p object.PartitionID) bool { return l.Gaps[p] == 0 })
			})
			names := put(nodes[(i+1)%2])
			l.Until("events at "+n.Config.NodeID, l.Has(names))
			l.Sub.Close()
			names = put(nodes[i])
			again := Subscribe(t, n, l.At)
			again.Until("events since the last position at "+n.Config.NodeID, again.Has(names))
			for _, name := range names {
				if again.Names[name] > 1 {
					t.Errorf("%s was told %d times", name, again.Names[name])
				}
			}
			again.Sub.Close()
		}
		// The node that tells of it starts again, and remembers nothing.
		l := Subscribe(t, nodes[1], nil)
		miss := lacking(nodes[1])
		l.Until("the beginning", func() bool {
			return !slices.ContainsFunc(miss, func(p object.PartitionID) bool { return l.Gaps[p] == 0 })
		})
		if err := nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "the other one to say that it is behind", nodes[1].Behind)
		again, err := Open(t.Context(), nodes[0].Config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = again.Close() })
		l.Until("events after the node came back", l.Has(put(again)))
		l.Sub.Close()
		WaitFor(t, "the end of feeds", func() bool {
			return events.Subscribers(nodes[1].Parts.Events) == 0
		})
	})
}

// TestFeedFallsBack: a position that a node has not kept, or an index that it lacks the
// events of, is told as a gap; nothing is told twice, whoever tells it.
func TestFeedFallsBack(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		_, dir, err := n.Parts.Paths.Root(t.Context(), "box")
		if err != nil {
			t.Fatal(err)
		}
		root := dir.Partition()
		seen := n.Parts.Coord.Partitions()[root].Local().Machine.Applied()
		MustPut(t, n, "a", []byte("x"))
		a, _ := n.Parts.Events.ReadFeed(&events.FeedRequest{Parts: []events.FeedPart{{ID: uint16(root), Now: true}, {ID: 60000, Index: 3}}})
		if len(a.Absent) != 1 || a.Absent[0] != 60000 || len(a.Gaps) != 1 || a.Gaps[0].Index <= seen || len(a.Events) != 0 {
			t.Errorf("from now on: %+v", a)
		}
		a, _ = n.Parts.Events.ReadFeed(&events.FeedRequest{Parts: []events.FeedPart{{ID: uint16(root), Index: seen}}})
		if len(a.Gaps) != 0 || len(a.Events) == 0 || a.Events[0].Index <= seen {
			t.Errorf("behind a position: %+v", a)
		}
		n.Parts.Events.Gap(root, seen+1) // as when the replica is restored from a snapshot
		b, _ := n.Parts.Events.ReadFeed(&events.FeedRequest{Parts: []events.FeedPart{{ID: uint16(root), Index: seen}}})
		if len(b.Gaps) != 1 || b.Gaps[0].Index != seen+1 {
			t.Errorf("behind a position that is lost: %+v", b)
		}
	})
}
