package data_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// diskBytes is what the chunks of nodes take.
func diskBytes(t testing.TB, nodes []*Node) (sum int64) {
	t.Helper()
	for _, n := range nodes {
		for _, dir := range n.Config.StoragePaths {
			bytes, err := chunktest.Bytes(dir)
			sum += bytes
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return sum
}

// TestFourPlusTwo: six nodes keep a bucket as 4+2, at 1.5 times its size; any two of
// them may be lost, and what cannot be kept on six nodes is refused.
func TestFourPlusTwo(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 6, 5, need.Size(2, 4))
		ctx := t.Context()
		coded := MustScheme(t, "rs:4+2")
		for _, text := range []string{"rs:5+2", "replicated:7"} {
			_, err := nodes[3].MakeBucket(ctx, "big", replication.BucketOptions{Scheme: MustScheme(t, text)})
			assert.Kind(t, err, object.KindInvalid)
			if m := err.Error(); !strings.Contains(m, "7 nodes") || !strings.Contains(m, "the cluster has 6") {
				t.Fatal(m)
			}
		}
		// The layout of width 3 is older than five of the nodes.
		s, err := nodes[0].Control(ctx)
		if err != nil {
			t.Fatal(err)
		}
		short := buckets.CheckPlacementComplete(s, MustScheme(t, "rs:2+1")) != nil
		_, err = nodes[3].MakeBucket(ctx, "narrow", replication.BucketOptions{Scheme: MustScheme(t, "rs:2+1")})
		switch {
		case short && err == nil: // the groups must have got their holders in between
			s, err = nodes[0].Control(ctx)
			Must(t, err)
			Must(t, buckets.CheckPlacementComplete(s, MustScheme(t, "rs:2+1")))
		case short:
			assert.Kind(t, err, object.KindUnavailable)
		case err != nil:
			t.Fatal(err)
		}
		// A bucket of a new width is used at once, from other nodes than the one that made it.
		BucketWithScheme(t, nodes[4], "box", coded)
		objects := need.Size(6, 12)
		size := int(need.Size(1<<20, 32<<20))
		body := func(i int) []byte { return RandomBytes(int64(i), size+i*1000) }
		key := func(i int) string { return fmt.Sprintf("dir%d/%d", i%4, i) }
		var g errgroup.Group
		g.SetLimit(3)
		for i := range objects {
			g.Go(func() error {
				return PutResent(t, nodes[i%6], "box", key(i), body(i))
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		var logical int64
		for i := range objects {
			logical += int64(len(body(i)))
			o, err := nodes[(i+1)%6].Stat(ctx, "box", key(i))
			if err != nil || !OnlyScheme(t, nodes[(i+1)%6], o.Inode.ID, coded) {
				t.Fatal(key(i), "is kept otherwise", err)
			}
		}
		overhead := func() float64 { return float64(diskBytes(t, nodes)) / float64(logical) }
		WaitFor(t, "all shards, which are 1.5 times the data, and nothing else", func() bool {
			o := overhead()
			for _, n := range nodes {
				if o > 1.53 { // a put was tried again: what the first try left goes with the next audit
					if err := n.Parts.Orphans.AuditOnce(ctx); err != nil {
						t.Log(err)
					}
				}
			}
			return o >= 1.5 && o <= 1.53
		})
		t.Logf("%.1f MB take %.4f times their size", float64(logical)/1e6, overhead())

		pairs := [][2]int{{0, 1}}
		if need.Full() {
			pairs = nil
			for a := range 6 {
				for b := range a {
					pairs = append(pairs, [2]int{b, a})
				}
			}
		}
		for round, pair := range pairs {
			var left []*Node
			for i, n := range nodes {
				if !slices.Contains(pair[:], i) {
					left = append(left, n)
				}
			}
			for _, i := range pair {
				if err := nodes[i].Close(); err != nil {
					t.Fatal(err)
				}
			}
			for i := range objects {
				want := body(i)
				n := left[i%len(left)]
				WaitFor(t, "a read with two nodes lost", func() bool {
					r, err := n.OpenObject(ctx, "box", key(i))
					if object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout) {
						return false // leaders are elected
					}
					if err != nil {
						t.Fatal(key(i), err)
					}
					defer r.Close()
					var b bytes.Buffer
					err = r.WriteRange(ctx, &b, 0, r.Inode().Size)
					if err != nil || !bytes.Equal(b.Bytes(), want) {
						t.Fatalf("round %d: %s has %d of %d bytes, or others: %v", round, key(i), b.Len(), len(want), err)
					}
					return true
				})
			}
			// Five shards are needed for a write, and four nodes are left.
			b := body(0)
			_, err := left[0].Put(ctx, "box", "more", bytes.NewReader(b), replication.PutOptions{Size: int64(len(b))})
			assert.Kind(t, err, object.KindUnavailable)
			if round == len(pairs)-1 {
				break
			}
			for _, i := range pair {
				cfg := nodes[i].Config
				n, err := Open(ctx, cfg)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = n.Close() })
				nodes[i] = n
			}
		}
	})
}

// TestReplicasBecomeShards: data of three copies gets into shards on six nodes while it
// is written, and while nodes that rewrite it stop and come back; the copies go.
func TestReplicasBecomeShards(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 6, 3, need.Size(2, 4))
		ctx, coded := t.Context(), MustScheme(t, "rs:4+2")
		BucketWithScheme(t, nodes[1], "box", object.DefaultScheme)
		objects, size := need.Size(8, 16), need.Size(1<<20, 3<<20)
		key := func(i int) string { return fmt.Sprintf("dir%d/%d", i%4, i) }
		bodies := make([][]byte, objects)
		var logical int64
		put := func(i, round int) {
			bodies[i] = RandomBytes(int64(i+1000*round), size+i*1000)
			n := nodes[(i+round)%5] // the sixth is away now and then
			if err := PutResent(t, n, "box", key(i), bodies[i]); err != nil {
				t.Fatal(err)
			}
		}
		for i := range objects {
			put(i, 0)
			logical += int64(len(bodies[i]))
		}
		b, err := nodes[4].SetScheme(ctx, "box", coded)
		if err != nil || b.Scheme != coded {
			t.Fatal(b, err)
		}
		for i := range objects / 4 {
			put(i*4, 1)
			if i == 1 {
				if err := nodes[5].Close(); err != nil {
					t.Fatal(err)
				}
			}
		}
		n, err := Open(ctx, nodes[5].Config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		nodes[5] = n
		WaitFor(t, "the rewriting", func() bool {
			r, err := nodes[0].Rewriting(ctx, b)
			if err != nil && !object.IsKind(err, object.KindUnavailable) {
				t.Fatal(err)
			}
			return err == nil && r == nil
		})
		for i := range objects {
			o, err := nodes[5].Stat(ctx, "box", key(i))
			if err != nil || !OnlyScheme(t, nodes[5], o.Inode.ID, coded) {
				t.Fatal(key(i), "is kept otherwise", err)
			}
			if !bytes.Equal(MustGet(t, nodes[i%6], key(i)), bodies[i]) {
				t.Fatal(key(i), "is not what was put")
			}
		}
		// What the sixth missed comes with the comparison of lists, which is another's work.
		WaitFor(t, "the copies to go", func() bool {
			over := float64(diskBytes(t, nodes)) / float64(logical)
			return over < 1.53
		})
	})
}
