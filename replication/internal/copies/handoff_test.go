package copies

import (
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestShardIsSupersededOnlyByASoundSuccessor(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, scheme := start(t, 4, 3), Scheme{2, 1}
		for _, test := range []struct {
			name    string
			has     []int // by holder; the departing node has shard 1
			arrived bool
			harm    func(successor *node, ch Chunk)
			want    bool
		}{
			{name: "it has arrived", has: []int{0, 1, 2}, arrived: true, want: true},
			{name: "it is read", has: []int{0, 1, 2}, want: true},
			{name: "it is read and damaged", has: []int{0, 1, 2}, harm: func(n *node, ch Chunk) { n.damage(t, ch.ID) }},
			{name: "it has another shard", has: []int{0, 0, 2}, arrived: true},
			{name: "it has none", has: []int{0, -1, 2}, arrived: true},
			{name: "another holder has none", has: []int{-1, 1, 2}, arrived: true},
			{name: "its disk has died", has: []int{0, 1, 2}, arrived: true,
				harm: func(n *node, _ Chunk) { n.disk.Set(vfs.ReadOp(chunk.OpRead), vfs.Rule{Err: syscall.EIO}) }},
		} {
			data := someData(300_000)
			ch, holders := c.misplace(scheme, data, test.has)
			_, others := c.holders(ch.ID, scheme)
			shard := trailer{scheme: scheme, shard: 1, length: ch.Length, whole: ch.SHA256}.append(data[len(data)/2:])
			_, err := others[0].local.Put(t.Context(), ch.ID, shard)
			must(t, err)
			for _, n := range holders {
				n.store.o.Arrived = func(Chunk, int) bool { return test.arrived }
			}
			if test.harm != nil {
				test.harm(holders[1], ch)
			}
			if got := others[0].store.Superseded(t.Context(), ch); got != test.want {
				t.Errorf("the successor: %s; the shard is superseded: %t", test.name, got)
			}
		}
	})
}
