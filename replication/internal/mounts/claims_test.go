package mounts_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type ids = []object.InodeID

// claimant is a holder that takes links, and makes whole claims.
type claimant struct {
	*Holder
	t      *testing.T
	epochs map[string]uint64 // by node
}

func newClaimant(t *testing.T, n *Node) *claimant {
	return &claimant{NewHolder(t, n), t, map[string]uint64{}}
}

// page asks once for a directory.
func (h *claimant) page(dir object.InodeID) (*replication.DelegationPage, error) {
	h.Seq++
	return h.Node.Delegate(h.t.Context(), replication.DelegationRequest{Holder: h.ID, Seq: h.Seq, Dir: dir, Limit: 100, TakesParts: true, TakesLinks: true})
}

// cache asks until a directory is delegated with all its files, and returns the request that claims those.
func (h *claimant) cache(dir object.InodeID) (w replication.WantedClaim) {
	h.t.Helper()
	Eventually(h.t, "a delegation of all files", func() error {
		page, err := h.page(dir)
		if err != nil {
			return err
		}
		w = replication.WantedClaim{Dir: dir}
		grants := page.Branches
		for _, p := range page.Parts {
			w.Parts, grants = append(w.Parts, p.ID), append(grants, p.Grant)
		}
		if len(page.Parts) == 0 {
			grants = append(grants, page.Grant)
		}
		for _, g := range grants {
			if g == nil {
				return fmt.Errorf("it is not delegated: %+v", page)
			}
			h.epochs[g.Node] = g.Epoch
		}
		for _, e := range page.Entries {
			if !e.Attr.IsDir() && !e.Covered {
				return fmt.Errorf("%q is not covered", e.Name)
			} else if e.Covered && !slices.Contains(w.Files, e.Attr.ID) {
				w.Files = append(w.Files, e.Attr.ID)
			}
		}
		return nil
	})
	return w
}

func (h *claimant) claim(w replication.WantedClaim) replication.GrantedClaim {
	h.t.Helper()
	granted, err := h.Node.Claim(h.Own(), []replication.WantedClaim{w})
	Must(h.t, err)
	return granted[0]
}

// hold caches and claims a directory with all its files.
func (h *claimant) hold(dir object.InodeID) replication.GrantedClaim {
	h.t.Helper()
	g := h.claim(h.cache(dir))
	if !g.Held || len(g.Refused) > 0 {
		h.t.Fatalf("the claim of %s: %+v", dir, g)
	}
	return g
}

// poll renews at every node, and returns the recalls. Before it acknowledges any, it calls drain.
func (h *claimant) poll(drain func()) (recalls ids) {
	for node, epoch := range h.epochs {
		h.Seq++
		req := replication.DelegationRenewal{Holder: h.ID, Epoch: epoch, Seq: h.Seq}
		resp, err := h.Node.RenewDelegations(h.t.Context(), node, req)
		if Must(h.t, err); len(resp.Recalls) > 0 {
			drain()
			req.Acked, recalls = resp.Last, append(recalls, resp.Recalls...)
			_, err = h.Node.RenewDelegations(h.t.Context(), node, req)
			Must(h.t, err)
		}
	}
	return recalls
}

// during serves recalls while another client acts, and returns them. queued, which may be nil, is committed
// before the first is acknowledged.
func (h *claimant) during(queued, other func()) (recalls ids) {
	drain := func() {
		if queued != nil {
			queued()
		}
		queued = nil
	}
	h.poll(drain)
	done := make(chan struct{})
	go func() {
		defer close(done)
		other()
	}()
	for ended := false; !ended; recalls = append(recalls, h.poll(drain)...) {
		select {
		case <-done:
			ended = true
		case <-time.After(20 * time.Millisecond): // simulated
		}
	}
	slices.Sort(recalls)
	return slices.Compact(recalls)
}

func claimOver(t *testing.T, n *Node, ino object.InodeID) (claim namespace.Claim) {
	Must(t, n.Parts.Coord.InView(t.Context(), ino.Partition(), func(v *namespace.View) (err error) {
		claim, err = v.ClaimOver(ino)
		return err
	}))
	return claim
}

func link(t *testing.T, n *Node, file, dir object.InodeID, name string) {
	t.Helper()
	_, err := n.Link(t.Context(), file, dir, name)
	Must(t, err)
}

// threeDirs makes the directories "a" and "b" in one partition, and "c" in another.
func threeDirs(t *testing.T, n *Node) (a, b, c object.InodeID) {
	root := BoxRoot(t, n)
	return DirIn(t, n, root, "a", 1), DirIn(t, n, root, "b", 1), DirIn(t, n, root, "c", 2)
}

func TestClaimTakesOneEntryInEachPartitionAndChangesNoAttribute(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		h := newClaimant(t, n)
		a, b, c := threeDirs(t, n)
		near, far := NewFile(t, n, a, "near", "x").ID, NewFile(t, n, c, "far", "x").ID
		link(t, n, far, a, "far")
		wanted := []replication.WantedClaim{h.cache(a), h.cache(b)}
		AwaitNoTransactions(t, n)
		state := func() (s string) {
			for _, id := range (ids{a, b, near, far}) {
				attr, err := n.GetAttr(h.Own(), id)
				Must(t, err)
				s += fmt.Sprint(attr.Change, attr.Ctime, " ")
			}
			return s
		}
		before, logs := state(), [...]uint64{1: n.Parts.Meta.Partition(1).Applied(), 2: n.Parts.Meta.Partition(2).Applied()}
		granted, err := n.Claim(h.Own(), wanted)
		Must(t, err)
		want := []namespace.ClaimRef{{Dir: a, Index: logs[1] + 1}, {Dir: far, Index: logs[2] + 1}}
		got := granted[0].Claims
		if !granted[0].Held || !granted[1].Held || len(got) != 2 || !slices.Contains(got, want[0]) || !slices.Contains(got, want[1]) ||
			!slices.Equal(granted[1].Claims, []namespace.ClaimRef{{Dir: b, Index: logs[1] + 1}}) {
			t.Fatalf("granted %+v, want the claims %v for the first", granted, want)
		}
		if after := state(); after != before || len(h.poll(func() {})) > 0 {
			t.Errorf("the claim changed %q to %q, or recalled its own holder", before, after)
		}

		// Neither a late return nor a claim of the older kind may end or weaken the second claim.
		again := h.claim(wanted[0])
		Must(t, n.Unclaim(h.Own(), got))
		for _, id := range (ids{a, near, far}) {
			if claim := claimOver(t, n, id); !claim.Whole || claim.Holder != h.ID {
				t.Errorf("the claim over %s is %+v", id, claim)
			}
		}
		Must(t, n.Unclaim(h.Own(), again.Claims))
		for _, id := range (ids{a, near, far}) {
			if claim := claimOver(t, n, id); claim.Index != 0 {
				t.Errorf("after its return, the claim over %s is %+v", id, claim)
			}
		}
		_, _, err = h.Create(replication.DelegatedCreation{Dir: b, Name: "f"}, "")
		h.ClaimNames(b)
		if Must(t, err); !claimOver(t, n, b).Whole {
			t.Error("a create has weakened the claim")
		}
		CheckWholeAtRest(t, n)
	})
}

func TestClaimRefusesWhatTheHolderCannotHold(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		h := newClaimant(t, n)
		a, b, c := threeDirs(t, n)
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		gone, shared, foreign := NewFile(t, n, a, "gone", "").ID, NewFile(t, n, a, "shared", "").ID, NewFile(t, n, other.Root, "foreign", "").ID
		anchored, own, free := NewFile(t, n, b, "anchored", "").ID, NewFile(t, n, c, "own", "").ID, NewFile(t, n, a, "free", "").ID
		link(t, n, shared, other.Root, "shared")
		link(t, n, own, b, "own")
		Must(t, n.Unlink(ctx, a, "gone"))
		h.hold(b)
		refused := ids{gone, shared, foreign, c, object.RootInode, object.NewInodeID(99, 1, 0)}
		g := h.claim(replication.WantedClaim{Dir: a, Files: append(ids{free}, refused...)})
		if slices.Sort(refused); !g.Held || !slices.Equal(slices.Sorted(slices.Values(g.Refused)), refused) || !claimOver(t, n, free).Whole {
			t.Errorf("got %+v, want the refusal of %v", g, refused)
		}

		// Another holder takes both kinds of file over, and so recalls the first.
		second := newClaimant(t, n)
		recalls := h.during(nil, func() { g = second.claim(replication.WantedClaim{Dir: c, Files: ids{anchored, own}}) })
		if !g.Held || len(g.Refused) > 0 || !slices.Equal(recalls, ids{b}) || claimOver(t, n, anchored).Holder != second.ID || claimOver(t, n, own).Holder != second.ID {
			t.Errorf("the second holder got %+v, and recalled %v", g, recalls)
		}

		split := SplitWithFiles(t, n, "split", []object.PartitionID{1, 2})
		parts := h.cache(split.ID).Parts
		for name, w := range map[string]replication.WantedClaim{
			"a file":               {Dir: free},
			"the root":             {Dir: object.RootInode},
			"a fragment":           {Dir: parts[1]},
			"no parts":             {Dir: split.ID},
			"too few parts":        {Dir: split.ID, Parts: parts[:2]},
			"a foreign part":       {Dir: split.ID, Parts: ids{parts[0], parts[1], a}},
			"parts of a plain one": {Dir: a, Parts: ids{a}},
		} {
			if g := h.claim(w); g.Held || len(g.Claims) > 0 {
				t.Errorf("%s: %+v", name, g)
			}
		}
		if g := h.hold(split.ID); len(g.Claims) != len(parts) {
			t.Errorf("the split directory has the claims %v", g.Claims)
		}
		h.during(nil, func() { MarkBucket(t, n, "other") })
		if g := h.claim(replication.WantedClaim{Dir: other.Root}); g.Held {
			t.Error("a directory of a marked bucket is claimed")
		}
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1 << 20})
		if g := h.claim(replication.WantedClaim{Dir: a}); g.Held {
			t.Error("a holder without a grant has a claim under a quota")
		}
	})
}

// A mount that has forgotten a file finds it again by another name. Either request may be the late one.
func TestFileIsClaimedWithASecondDirectory(t *testing.T) {
	for _, goesBack := range []bool{false, true} {
		sim.RunSerial(t, func(t *testing.T) {
			n, _ := NodeOf(t, 2)
			h := newClaimant(t, n)
			a, b, c := threeDirs(t, n)
			near, far := NewFile(t, n, a, "near", "").ID, NewFile(t, n, c, "far", "").ID
			link(t, n, far, a, "far")
			link(t, n, far, b, "far")
			link(t, n, near, b, "near")
			first := h.hold(a)
			second := h.hold(b)
			if goesBack {
				first, second = second, h.hold(a)
			}
			Must(t, n.Unclaim(h.Own(), first.Claims))
			for _, id := range (ids{near, far}) {
				if claim := claimOver(t, n, id); !claim.Whole || claim.Holder != h.ID {
					t.Errorf("after the return of the earlier claim, that over %s is %+v", id, claim)
				}
			}
			Must(t, n.Unclaim(h.Own(), second.Claims))
			for _, id := range (ids{near, far}) {
				if claim := claimOver(t, n, id); claim.Index != 0 {
					t.Errorf("after both returns, the claim over %s is %+v", id, claim)
				}
			}
		})
	}
}

// No mount has the key, so each of its steps would be refused.
func TestClaimRefusesAFileWithACustomerKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		h, dir := newClaimant(t, n), Mkdirs(t, n, "d")
		secret := PutWith(t, n, "d/secret", "text", replication.PutOptions{Encryption: &replication.Encryption{Key: RandomBytes(1, 32)}}).ID
		NewFile(t, n, dir, "plain", "text")
		if g := h.claim(h.cache(dir)); !g.Held || !slices.Equal(g.Refused, ids{secret}) {
			t.Errorf("held: %v, without %v; want all but %s", g.Held, g.Refused, secret)
		}
	})
}

func TestLargeClaimTakesSeveralEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		h, dir := newClaimant(t, n), Mkdirs(t, n, "d")
		w := replication.WantedClaim{Dir: dir}
		for i := range 2 * namespace.MaxClaimedInodes {
			w.Files = append(w.Files, object.NewInodeID(dir.Partition(), uint64(1<<20+i), 0))
		}
		last := NewFile(t, n, dir, "last", "").ID
		w.Files = append(w.Files, last)
		g := h.claim(w)
		if claim := claimOver(t, n, last); !g.Held || len(g.Refused) != len(w.Files)-1 || !slices.Equal(g.Claims, []namespace.ClaimRef{{Dir: dir, Index: claim.Index}}) {
			t.Errorf("held: %v, with %v and %d refusals; the claim is %+v", g.Held, g.Claims, len(g.Refused), claim)
		}
	})
}

func TestSnapshotIncludesWhatIsQueuedUnderAWholeClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		h, dir := newClaimant(t, n), Mkdirs(t, n, "d")
		file := NewFile(t, n, dir, "f", "old").ID
		h.hold(dir)
		var err error
		h.during(func() { h.write(file) }, func() { _, err = n.CreateSnapshot(ctx, "box", "s") })
		if Must(t, err); string(ReadSnapshot(t, n, "s", "d/f")) != newContent {
			t.Error("the snapshot lacks the queued write")
		}
	})
}

// A change of settings gives a lagging node up once its leases can have ended.
func TestLeaderThatLacksAnAnnouncedSettingExtendsNoLease(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		h, root := newClaimant(t, n), BoxRoot(t, n)
		h.hold(root)
		leases := func() int {
			h.Seq++
			resp, err := n.RenewDelegations(ctx, n.Parts.Cluster.NodeID, replication.DelegationRenewal{Holder: h.ID, Epoch: h.epochs[n.Parts.Cluster.NodeID], Seq: h.Seq})
			Must(t, err)
			return len(resp.Leases)
		}
		if leases() == 0 {
			t.Fatal("the holder has no lease")
		}
		n.Parts.Adopting.Lock()
		defer n.Parts.Adopting.Unlock()
		enable := &control.SetVersioning{Bucket: root, Enabled: true, Now: time.Now().UnixNano()}
		Must(t, n.Parts.Coord.Administer(ctx, txn.Mutation{}, "test", &control.Command{SetVersioning: enable}))
		Must(t, n.Parts.Coord.AnnounceSettings(ctx))
		if leases() > 0 {
			t.Error("a lease was extended under the old setting")
		}
	})
}
