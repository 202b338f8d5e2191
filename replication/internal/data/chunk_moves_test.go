package data_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestChunksMove: what a node wrote alone, and what is written while others join, ends at
// all three holders; then any one of them may be lost.
func TestChunksMove(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		first := JoinNode(t, nil, "n1")
		if _, err := first.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		wrote := ObjectSet{}
		for i := range 20 {
			wrote.Put(t, first, fmt.Sprintf("alone/%d", i), 150_000)
		}
		nodes := []*Node{first}
		for _, id := range []string{"n2", "n3"} {
			nodes = append(nodes, JoinNode(t, first, id))
			for i := range 10 {
				wrote.Put(t, nodes[i%len(nodes)], fmt.Sprintf("while %s joins/%d", id, i), 150_000)
			}
		}
		AwaitPlacement(t, first, 3, nodes...)
		for i := range 10 {
			wrote.Put(t, nodes[i%3], fmt.Sprintf("after/%d", i), 150_000)
		}
		list := AwaitCopies(t, nodes)
		for _, n := range nodes {
			for _, c := range list {
				if ok, err := n.Parts.Chunks.Has(c.ID); err != nil || !ok {
					t.Fatalf("%v is not at %s: %v", c.ID, n.Config.NodeID, err)
				}
			}
			wrote.Check(t, n)
		}
		AwaitThreeReplicas(t, first)
		// The founder had all of it alone; now it goes.
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes[1:] {
			wrote.Check(t, n)
		}
		wrote.Put(t, nodes[2], "without the founder", 150_000)
		wrote.Check(t, nodes[1])
	})
}

// TestFourthNode joins under load: no operation fails, what moves is what has to move,
// and who holds a chunk no more drops it.
func TestFourthNode(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		trio := ThreeNodesWith(t, wrote, need.Size(120, 400)) // enough for chance to spread them evenly
		still, total := map[object.ChunkID]bool{}, int64(0)
		for _, c := range LiveChunks(t, trio[0]) {
			still[c.ID] = true
			total += c.Length
		}
		before := fetched(trio)
		ctx, stop := context.WithCancel(t.Context())
		load, lctx := errgroup.WithContext(ctx)
		added := make([]ObjectSet, len(trio))
		for w, n := range trio {
			added[w] = ObjectSet{}
			load.Go(func() error {
				for i := 0; wait.Sleep(ctx, time.Second) == nil; i++ {
					key, b := fmt.Sprintf("load/%d/%d", w, i), strings.Repeat(fmt.Sprint(w, i), 20_000)
					if _, err := n.Put(lctx, "box", key, strings.NewReader(b), replication.PutOptions{Size: int64(len(b))}); err != nil {
						if ctx.Err() != nil {
							return nil
						}
						return fmt.Errorf("put %s: %w", key, err)
					}
					added[w][key] = b
					if err := readBack(lctx, trio[(w+1)%3], key, b); err != nil && ctx.Err() == nil {
						return fmt.Errorf("get %s: %w", key, err)
					}
				}
				return nil
			})
		}
		fourth := JoinNode(t, trio[0], "n4")
		nodes := append(slices.Clone(trio), fourth) // the load reads the other
		AwaitPlacement(t, nodes[0], 3, nodes...)
		stop()
		if err := load.Wait(); err != nil {
			t.Fatal(err)
		}
		list := AwaitCopies(t, nodes)
		moved := fetched(nodes) - before
		var mine, others int64
		for _, c := range list {
			site, err := fourth.Parts.Repair.Placement.Locate(c.ID, copies.SchemeOf(c.Scheme))
			switch {
			case err != nil:
				t.Fatal(err)
			case site.Shard("n4") < 0:
			case still[c.ID]:
				mine += c.Length
			default:
				others += c.Length
			}
		}
		// The least that has to move is the fourth's share of three copies of what lies still, and what is written meanwhile.
		fair := float64(total) * 3 / 4
		t.Logf("%d chunks, %d bytes moved; the fourth has %d of what lies still, where %.0f are its share, and %d of the load", len(list), moved, mine, fair, others)
		if got := float64(mine) / fair; got < 1/1.2 || got > 1.2 || float64(moved) > 1.2*(fair+float64(others)) || float64(moved) > 1.2*float64(mine+others) {
			t.Fatalf("%d bytes moved, the fourth node has %.2f of its share", moved, got)
		}
		Eventually(t, "nobody to keep what is not his", func() error {
			for _, n := range nodes {
				if left, err := n.Parts.Repair.DropMoved(t.Context()); left || err != nil {
					return fmt.Errorf("%s keeps some: %v", n.Config.NodeID, err)
				}
			}
			for _, c := range list {
				have := 0
				for _, n := range nodes {
					if ok, err := n.Parts.Chunks.Has(c.ID); err != nil {
						return err
					} else if ok {
						have++
					}
				}
				if have != 3 {
					return fmt.Errorf("chunk %v is at %d nodes", c.ID, have)
				}
			}
			return nil
		})
		checkDrop(t, nodes, list[0])
		settledOn(t, fourth)
		checkRanges(t, nodes)
		for _, more := range append(added, wrote) {
			more.Check(t, fourth)
		}
	})
}

// checkDrop: a copy that is at no holder of its chunk stays until a quorum of the
// holders has good ones.
func checkDrop(t *testing.T, nodes []*Node, c namespace.ChunkRef) {
	t.Helper()
	var in []*Node
	var out *Node
	for _, n := range nodes {
		if n.Parts.Repair.StoresNow(placement.NodeID(n.Config.NodeID), c) {
			in = append(in, n)
		} else {
			out = n
		}
	}
	data, err := in[0].Parts.Chunks.ReadAll(t.Context(), c.ID, [32]byte(c.SHA256))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := out.Parts.Chunks.Put(t.Context(), c.ID, data); err != nil {
		t.Fatal(err)
	}
	if err := in[0].Parts.Chunks.Delete(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	damageChunk(t, in[1], c.ID) // one of three is good now
	if _, err := out.Parts.Repair.DropMoved(t.Context()); err != nil {
		t.Fatal(err)
	}
	if ok, err := out.Parts.Chunks.Has(c.ID); err != nil || !ok {
		t.Fatalf("a copy was dropped of which one holder has another: %v", err)
	}
	if left, err := in[0].Parts.Repair.CompareOnce(t.Context()); left || err != nil {
		t.Fatalf("left %v, %v", left, err)
	}
	Eventually(t, "the drop, now that two have it", func() error {
		left, err := out.Parts.Repair.DropMoved(t.Context())
		if ok, _ := out.Parts.Chunks.Has(c.ID); ok || left || err != nil {
			return fmt.Errorf("there %v, left %v: %v", ok, left, err)
		}
		return nil
	})
	Eventually(t, "the damaged copy whole again", func() error { return MissingAt([]namespace.ChunkRef{c}, out.Parts.Repair.Placement, nodes) })
	checkPush(t, in, out, c, data)
}

// checkPush: the last good copy of a chunk is at a node that holds it no longer, and comes back
// to those that do before it goes there.
func checkPush(t *testing.T, in []*Node, out *Node, c namespace.ChunkRef, data []byte) {
	t.Helper()
	if _, err := out.Parts.Chunks.Put(t.Context(), c.ID, data); err != nil {
		t.Fatal(err)
	}
	for _, n := range in {
		if err := n.Parts.Chunks.Delete(t.Context(), c.ID); err != nil {
			t.Fatal(err)
		}
	}
	Eventually(t, "the drop, after the chunk was brought to its holders", func() error {
		left, err := out.Parts.Repair.DropMoved(t.Context())
		if ok, _ := out.Parts.Chunks.Has(c.ID); ok || left || err != nil {
			return fmt.Errorf("there %v, left %v: %v", ok, left, err)
		}
		return nil
	})
	good := 0
	for _, n := range in {
		if got, err := n.Parts.Chunks.ReadAll(t.Context(), c.ID, [32]byte(c.SHA256)); err == nil && bytes.Equal(got, data) {
			good++
		}
	}
	if good < 2 {
		t.Errorf("%d of %d holders have it", good, len(in))
	}
}

// settledOn waits until every partition is where the plan has it.
func settledOn(t testing.TB, n *Node) {
	t.Helper()
	Eventually(t, "the partitions at their places", func() error {
		s, err := n.Control(t.Context())
		if err != nil {
			return err
		}
		for _, p := range s.Partitions {
			for _, r := range p.Replicas {
				if r.State != control.InForce || !slices.Contains(s.Target.Of(p.ID), r.ID.Node) {
					return fmt.Errorf("partition %d: %v", p.ID, p.Replicas)
				}
			}
		}
		return nil
	})
}

// fetched is how much the nodes got from others to mend and to move chunks.
func fetched(nodes []*Node) (total int64) {
	for _, n := range nodes {
		total += n.ChunkStatus().RepairedBytes
	}
	return total
}

// readBack compares an object with what it has to be.
func readBack(ctx context.Context, n *Node, key, want string) error {
	r, err := n.OpenObject(ctx, "box", key)
	if err != nil {
		return err
	}
	defer r.Close()
	var b bytes.Buffer
	if err := r.WriteRange(ctx, &b, 0, r.Inode().Size); err != nil {
		return err
	}
	if b.String() != want {
		return fmt.Errorf("%d bytes of %d, or others", b.Len(), len(want))
	}
	return nil
}

// TestGoneNodeReplaced: a node that is gone longer than GoneAfter is replaced by an
// empty one, and the chunks are three times there again.
func TestGoneNodeReplaced(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		nodes := ThreeNodesWith(t, wrote, need.Size(30, 300))
		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		wrote.Put(t, nodes[0], "while one is away", 150_000)
		s, err := nodes[0].Control(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		set := s.Settings
		set.GoneAfter = 3 * time.Second
		if r, err := nodes[0].Parts.Coord.ProposeControl(t.Context(), &control.Command{Configure: &set}); err != nil || r.Err() != nil {
			t.Fatal(err, r.Err())
		}
		nodes[2] = JoinNode(t, nodes[0], "n4")
		Eventually(t, "the groups without the node that is gone", func() error {
			s := AwaitPlacement(t, nodes[0], 3, nodes...)
			for _, l := range s.Layouts {
				for i, g := range l.Groups {
					if chunks.HasSlot(g, "n3") {
						return fmt.Errorf("group %d is on %q", i, g.Holders)
					}
				}
			}
			return nil
		})
		AwaitCopies(t, nodes)
		wrote.Check(t, nodes[2])
		// As long as it is on record it counts for the control group's majority.
		Eventually(t, "the removal of the node that is gone", func() error {
			r, err := nodes[0].Parts.Coord.ProposeControl(t.Context(), &control.Command{Remove: &control.Remove{Node: "n3"}})
			if err != nil {
				return err
			}
			return r.Err()
		})
		Eventually(t, "the partitions on the three that are left", func() error {
			s, err := nodes[0].Control(t.Context())
			if err != nil {
				return err
			}
			for _, p := range s.Partitions {
				good := 0
				for _, r := range p.Replicas {
					if r.State == control.InForce && r.ID.Node != "n3" {
						good++
					}
				}
				if good != 3 || len(p.Replicas) != 3 {
					return fmt.Errorf("partition %d: %v", p.ID, p.Replicas)
				}
			}
			return nil
		})
		if err := nodes[1].Close(); err != nil { // the new one is as good as any
			t.Fatal(err)
		}
		wrote.Check(t, nodes[2])
	})
}

// TestCorruptFilesRepaired damages chunk files of one node at random places: the
// scrub finds every one, and they come back whole from the others.
func TestCorruptFilesRepaired(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		nodes := ThreeNodesWith(t, wrote, need.Size(40, 700))
		list := LiveChunks(t, nodes[0])
		testrand.New(t).Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		list = list[:min(len(list), need.Size(60, 1000))]
		for _, c := range list {
			damageChunk(t, nodes[1], c.ID)
		}
		// A read would miss damage in the header of a chunk that is open, and return the right bytes.
		assert.Kind(t, nodes[1].Parts.Chunks.Verify(t.Context(), list[0].ID), object.KindCorrupt)
		untilChunks(t, nodes[1], "the end of the scrub that the first damage began", func(st replication.ChunkStatus) bool { return st.Scrubbed != 0 && st.Corrupt >= int64(len(list)) })
		Eventually(t, "the damaged chunks whole again", func() error { return MissingAt(list, nodes[1].Parts.Repair.Placement, nodes) })
		untilChunks(t, nodes[1], "every repair to be counted", func(st replication.ChunkStatus) bool { return st.Repaired >= int64(len(list)) })
		wrote.Check(t, nodes[1])
	})
}

// damageChunk flips a bit somewhere in a chunk.
func damageChunk(t testing.TB, n *Node, id object.ChunkID) {
	t.Helper()
	c, err := chunktest.Find(n.Config.StoragePaths[0], id)
	if err == nil {
		err = c.Flip(rand.Int64N(c.Size), 1<<rand.IntN(8))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestMissingFilesFound: the comparison fetches what was removed behind the node's back.
func TestMissingFilesFound(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		nodes := ThreeNodesWith(t, wrote, need.Size(20, 200))
		list := LiveChunks(t, nodes[0])
		for i, c := range list {
			if i%2 == 0 {
				if err := nodes[2].Parts.Chunks.Delete(t.Context(), c.ID); err != nil {
					t.Fatal(err)
				}
			}
		}
		if left, err := nodes[2].Parts.Repair.CompareOnce(t.Context()); left || err != nil {
			t.Fatalf("left %v, %v", left, err)
		}
		if err := MissingAt(list, nodes[2].Parts.Repair.Placement, nodes); err != nil {
			t.Fatal(err)
		}
		if st := nodes[2].ChunkStatus(); st.UnderReplicated != 0 || st.Compared == 0 || st.Repaired < int64(len(list)/2) {
			t.Fatalf("%+v", st)
		}
	})
}

// TestMoverStopped: a node that is stopped while chunks come to it goes on where it was.
func TestMoverStopped(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		first := JoinNode(t, nil, "n1")
		if _, err := first.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		for i := range 40 {
			wrote.Put(t, first, fmt.Sprintf("first/%d", i), 150_000)
		}
		cfg := MemberConfig(t, "n2")
		cfg.Join, cfg.RepairRate = []string{first.Config.Peer}, 512<<10 // 6 MB take a dozen seconds
		second := OpenMember(t, cfg)
		list := LiveChunks(t, first)
		have := func() (n int) {
			for _, c := range list {
				if ok, err := second.Parts.Chunks.Has(c.ID); err == nil && ok {
					n++
				}
			}
			return n
		}
		Eventually(t, "some chunks at the second node", func() error {
			if n := have(); n < 10 {
				return fmt.Errorf("%d", n)
			}
			return nil
		})
		if err := second.Close(); err != nil {
			t.Fatal(err)
		}
		cfg.RepairRate, cfg.Join = 0, nil
		second = OpenMember(t, cfg)
		nodes := []*Node{first, second}
		AwaitPlacement(t, first, 2, nodes...)
		AwaitCopies(t, nodes)
		var all int64
		for _, c := range list {
			all += c.Length
		}
		if again := second.ChunkStatus().RepairedBytes; again >= all {
			t.Fatalf("%d bytes came after the stop, of %d in all: it began anew", again, all)
		}
		wrote.Check(t, second)
	})
}

// TestMoverMemory: a mover has a page of ids in memory at a time, however many chunks move,
// and what it takes over that way is all there is.
func TestMoverMemory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		wrote := ObjectSet{}
		first := JoinNode(t, nil, "n1")
		if _, err := first.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		for i := range 60 {
			wrote.Put(t, first, fmt.Sprintf("d%d/%d", i%7, i), 150_000)
		}
		list := LiveChunks(t, first)
		const page = 8
		cfg := MemberConfig(t, "n2")
		cfg.Join, cfg.MovePage = []string{first.Config.Peer}, page
		second := OpenMember(t, cfg)
		nodes := []*Node{first, second}
		AwaitPlacement(t, first, 2, nodes...)
		if err := MissingAt(list, first.Parts.Repair.Placement, nodes); err != nil {
			t.Fatal(err) // the move had ended
		}
		wrote.Check(t, second)
		most, pages := second.Parts.Repair.Moves.MaxPageIDs.Load(), second.Parts.Repair.Moves.Pages.Load()
		if most == 0 || most > page || pages < int64(len(list)/page) {
			t.Fatalf("%d chunks moved in %d pages, up to %d at a time; pages have %d", len(list), pages, most, page)
		}
	})
}

// TestUploadAcrossMove: a chunk of an upload that is under way while its group moves is
// waited for, and comes along; one of an upload that nobody drives any more is not.
func TestUploadAcrossMove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first := JoinNode(t, nil, "n1")
		if _, err := first.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		orphan := object.ChunkID{Owner: 1, Upload: types.RandomID()} // of a process that is no more
		if _, err := first.Parts.Copies.PutPieces(t.Context(), orphan, copies.Copies(3), [][]byte{[]byte("left behind")}, func() {}); err != nil {
			t.Fatal(err)
		}
		body, r := strings.Repeat("slow", 50_000), make(chan string)
		done := make(chan error, 1)
		go func() {
			_, err := first.Put(t.Context(), "box", "slow", &parts{from: r}, replication.PutOptions{Size: int64(len(body))})
			done <- err
		}()
		r <- body[:150_000] // two chunks, and some
		onDisk := func() (ids []object.ChunkID) {
			owners, err := first.Parts.Chunks.Partitions()
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range owners {
				if err := first.Parts.Chunks.Each(t.Context(), p, object.ChunkID{}, func(id object.ChunkID) error {
					if id != orphan {
						ids = append(ids, id)
					}
					return nil
				}); err != nil {
					t.Fatal(err)
				}
			}
			return ids
		}
		Eventually(t, "two chunks on disk", func() error {
			if n := len(onDisk()); n < 2 {
				return fmt.Errorf("%d", n)
			}
			return nil
		})
		waiting := map[int]bool{}
		l := first.Parts.Repair.Placement.ByWidth[3].Load()
		for _, id := range onDisk() {
			waiting[l.Group(id)] = true
		}
		second := JoinNode(t, first, "n2")
		Eventually(t, "the groups without the upload", func() error {
			s, err := first.Control(t.Context())
			if err != nil {
				return err
			}
			for i, g := range s.Layout(3).Groups {
				if moved := g.Next == nil && slices.Contains(g.Holders, "n2"); moved == waiting[i] {
					return fmt.Errorf("group %d is on %q, going to %q; of the upload: %v", i, g.Holders, g.Next, waiting[i])
				}
			}
			return nil
		})
		r <- body[150_000:]
		close(r)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		nodes := []*Node{first, second}
		AwaitPlacement(t, first, 2, nodes...)
		AwaitCopies(t, nodes)
		ObjectSet{"slow": body}.Check(t, second)
	})
}

// parts is a body that comes in parts.
type parts struct {
	from chan string
	rest string
}

func (p *parts) Read(b []byte) (int, error) {
	if p.rest == "" {
		more, ok := <-p.from
		if !ok {
			return 0, io.EOF
		}
		p.rest = more
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
