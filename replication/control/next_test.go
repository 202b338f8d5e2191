package control

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// three is a settled cluster of three nodes.
func three(t *testing.T) *world {
	w := newWorld(t, 5, 2, 2)
	w.join("n1")
	w.join("n2")
	w.settle()
	return w
}

// round has everybody do once what there is to do.
func (w *world) round() {
	w.heal()
	actions, err := Next(w.now(), w.observe())
	if err != nil {
		w.fatalf("no plan: %v", err)
	}
	for _, a := range actions {
		w.run(a)
	}
}

func has(actions []Action, ok func(Action) bool) bool { return slices.ContainsFunc(actions, ok) }

// TestLateWords: what the state has yet to learn is left alone; what it knows better than
// the world is put right.
func TestLateWords(t *testing.T) {
	w := three(t)
	s, o := w.now(), w.observe()
	next := func() []Action {
		actions, err := Next(s, o)
		if err != nil {
			t.Fatal(err)
		}
		return actions
	}
	n1 := s.Node("n1")
	old, future := ReplicaID{"n1", 0}, ReplicaID{"n1", n1.Next}

	o.Partitions[1].Members[future] = false
	o.Nodes["n1"].Replicas[ReplicaKey{1, future.Generation}] = HeldLive
	if actions := next(); len(actions) > 0 {
		t.Errorf("a lagging state does %+v", actions)
	}
	o.Partitions[1].Members[old] = false
	o.Nodes["n1"].Replicas[ReplicaKey{1, old.Generation}] = HeldLive
	actions := next()
	if !has(actions, func(a Action) bool {
		return a.Verb == RemoveMember && a.Replica == old && a.Config == o.Partitions[1].Config
	}) ||
		!has(actions, func(a Action) bool { return a.Verb == Destroy && a.Replica == old }) || len(actions) != 2 {
		t.Errorf("a stranger leads to %+v", actions)
	}

	newer := o.Partitions[1]
	newer.Current = s.Epoch + 1
	o.Partitions[1] = newer
	if has(next(), func(a Action) bool { return a.Verb == RemoveMember }) {
		t.Error("a state older than what was seen changes members")
	}

	o = w.observe()
	mine := s.Partitions[2].on("n1").ID
	delete(o.Partitions[2].Members, mine)
	if actions := next(); !has(actions, func(a Action) bool {
		return a.Command != nil && a.Command.Lost != nil && a.Command.Lost.Replica == mine
	}) {
		t.Errorf("a replica that raft does not know leads to %+v", actions)
	}
	seen := o.Partitions[2]
	seen.Epoch = s.Partitions[2].Since - 1
	o.Partitions[2] = seen
	if actions := next(); len(actions) > 0 {
		t.Errorf("old words lead to %+v", actions)
	}
}

func TestNearlyEmptyClusterAddsAllCopiesAtOnce(t *testing.T) {
	roundsToForm := func(nearlyEmpty bool) (rounds int) {
		w := newWorld(t, 5, 32, 512)
		w.nearlyEmpty = nearlyEmpty
		w.join("n1")
		w.join("n2")
		formed := func(s *State) bool {
			return len(s.Target.Voters) == 3 &&
				!slices.ContainsFunc(s.Partitions, func(p Partition) bool { return !filled(&p, &s.Target) }) &&
				!slices.ContainsFunc(s.Layouts[0].Groups, func(g placement.Group) bool { return slices.Contains(g.Holders, placement.None) })
		}
		for ; !formed(w.now()) && rounds < 1000; rounds++ {
			w.round()
		}
		return rounds
	}
	if quick, paced := roundsToForm(true), roundsToForm(false); quick > 30 || paced < 3*quick {
		t.Errorf("forming took %d rounds when nearly empty, and %d otherwise", quick, paced)
	}
}

// TestKeptLeader: a leadership that a person moved stays, but not with who leaves.
func TestKeptLeader(t *testing.T) {
	w := three(t)
	s, o := w.now(), w.observe()
	seen := o.Partitions[1]
	for _, r := range s.Partitions[1].Replicas {
		if r.ID.Node != s.Target.Of(1)[0] {
			seen.Leader = r.ID
		}
	}
	for _, kept := range []bool{false, true} {
		seen.Kept = kept
		o.Partitions[1] = seen
		actions, err := Next(s, o)
		if moved := has(actions, func(a Action) bool { return a.Verb == Transfer && a.Partition == 1 }); err != nil || moved == kept {
			t.Errorf("kept: %v, and it leads to %+v, %v", kept, actions, err)
		}
	}
	leader := s.Partitions[1].on(seen.Leader.Node)
	leader.State, leader.Was = Leaving, InForce
	actions, err := Next(s, o)
	if err != nil || !has(actions, func(a Action) bool { return a.Verb == Transfer && a.Partition == 1 }) {
		t.Errorf("a leader that leaves does %+v, %v", actions, err)
	}
}

// TestFullNodesLeadLast: the leadership goes to a node that has room, and stays there though a full one is preferred; where all are full it
// goes by the plan.
func TestFullNodesLeadLast(t *testing.T) {
	w := three(t)
	s := w.now()
	list := s.Replicas(1)
	for what, c := range map[string]struct {
		full        []int
		leader, get int
	}{"the preferred one is full": {[]int{0}, 0, 1}, "and leads no more": {[]int{0}, 1, 1}, "two are full": {[]int{0, 1}, 0, 2}, "all are": {[]int{0, 1, 2}, 2, 0}, "none is": {nil, 1, 0}} {
		o := w.observe()
		seen := o.Partitions[1]
		seen.Leader, seen.Full = list[c.leader].ID, map[ReplicaID]bool{}
		for _, i := range c.full {
			seen.Full[list[i].ID] = true
		}
		o.Partitions[1] = seen
		actions, err := Next(s, o)
		to := list[c.leader].ID
		for _, a := range actions {
			if a.Verb == Transfer && a.Partition == 1 {
				to = a.Replica
			}
		}
		if err != nil || to != list[c.get].ID {
			t.Errorf("%s: %v leads, want %v; %v", what, to, list[c.get].ID, err)
		}
	}
}

// TestFullNodesWait: a node whose disk is nearly full gets nothing from a new plan while others can take it, and
// what was planned for it before waits until it has room.
func TestFullNodesWait(t *testing.T) {
	w := three(t)
	w.join("n3")
	for id := range w.nodes {
		w.propose(&Command{SetZone: &SetZone{id, "a"}}) // or n3 may be the only one of a zone that a replica has to be in
	}
	gets := func(near bool) (planned, begins bool) {
		t.Helper()
		w.nodes["n3"].near = near
		actions, err := Next(w.now(), w.observe())
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range actions {
			switch c := a.Command; {
			case c == nil:
			case c.Plan != nil:
				target, err := decodeTarget(c.Plan.Target)
				if err != nil {
					t.Fatal(err)
				}
				for _, list := range target.Data.Partitions {
					planned = planned || slices.Contains(list, "n3")
				}
				for _, l := range c.Plan.Layouts {
					slots, err := decodeSlots(l.Width, l.Slots)
					planned = planned || err != nil || slices.ContainsFunc(slots, func(list []NodeID) bool { return slices.Contains(list, "n3") })
				}
			case c.Place != nil:
				begins = begins || c.Place.Node == "n3" && c.Place.Partition != object.Control
			case c.Begin != nil:
				begins = begins || slices.ContainsFunc(c.Begin.Moves, func(m SlotMove) bool { return m.To == "n3" })
			}
		}
		return planned, begins
	}
	for w.now().Node("n3").Life != NodeUp {
		w.round()
	}
	if planned, _ := gets(true); planned {
		t.Error("the plan gives a full node something")
	}
	if planned, _ := gets(false); !planned {
		t.Error("the plan gives the new node nothing")
	}
	plan, err := NewPlan(w.now(), nil)
	if err != nil {
		t.Fatal(err)
	}
	w.propose(&Command{Plan: plan})
	if _, begins := gets(true); begins {
		t.Error("something moves to a full node")
	}
	if _, begins := gets(false); !begins {
		t.Error("nothing moves to the new node")
	}
	w.settle()
}

// planned moves one partition's plan elsewhere, and everything else as NewPlan does.
func (w *world) planned(p object.PartitionID, on ...NodeID) {
	w.t.Helper()
	plan, err := NewPlan(w.now(), nil)
	if err != nil {
		w.fatalf("%v", err)
	}
	target, err := decodeTarget(plan.Target)
	if err != nil {
		w.fatalf("%v", err)
	}
	target.Data.Partitions[p-1] = on
	if plan.Target, err = target.encode(); err != nil {
		w.fatalf("%v", err)
	}
	must(w.t, w.state, &Command{Plan: plan})
	w.history = append(w.history, loaded(w.t, w.state))
}

// TestFullNodesHoldNobody: two of a partition's three replicas are planned elsewhere, and one of these nodes became nearly
// full since. It gets its replica where a node drains, or where the other move has begun; else neither begins.
func TestFullNodesHoldNobody(t *testing.T) {
	for what, c := range map[string]struct{ drains, begun, moves bool }{
		"balance": {}, "a node drains": {drains: true, moves: true}, "the other one has begun": {begun: true, moves: true},
	} {
		t.Run(what, func(t *testing.T) {
			w := newWorld(t, 5, 4, 4)
			for _, id := range []NodeID{"n1", "n2", "n3", "n4"} {
				w.join(id)
			}
			for id := range w.nodes {
				w.propose(&Command{SetZone: &SetZone{id, "a"}})
			}
			w.settle()
			old := slices.Clone(w.now().Target.Of(1))
			var others []NodeID
			for _, n := range w.now().Nodes {
				if !slices.Contains(old, n.ID) {
					others = append(others, n.ID)
				}
			}
			if c.drains {
				w.propose(&Command{Drain: &Drain{Node: old[2]}})
			}
			want := []NodeID{old[1], others[0], others[1]}
			w.planned(1, want...)
			if c.begun {
				must(t, w.state, &Command{Place: &Place{1, others[0], w.now().Epoch}})
				w.history = append(w.history, loaded(t, w.state))
			}
			w.nodes[others[1]].near = true
			w.finish()
			w.checkWaiting()
			if !c.moves {
				want = old
			}
			for _, id := range want {
				if r := w.now().Partitions[1].on(id); r == nil || r.State != InForce {
					t.Errorf("partition 1 is not on %s: %v", id, w.now().Partitions[1].Replicas)
				}
			}
		})
	}
}

// TestRoomAgain: a node that joined nearly full gets its share as soon as it has room, by one more plan.
func TestRoomAgain(t *testing.T) {
	w := three(t)
	w.join("n3")
	w.nodes["n3"].near = true
	for id := range w.nodes {
		w.propose(&Command{SetZone: &SetZone{id, "a"}})
	}
	w.finish()
	if w.now().gives("n3") {
		t.Fatal("a full node gets something")
	}
	plans := w.took["Plan"]
	for range 3 {
		w.nodes["n3"].near = false
		w.finish()
		if s := w.now(); !s.gives("n3") || s.Layouts[0].names("n3") == 0 {
			t.Errorf("the plan gives n3 something: %v; it holds %d chunk groups", s.gives("n3"), s.Layouts[0].names("n3"))
		}
		w.nodes["n3"].near = true
		w.finish()
	}
	if plans = w.took["Plan"] - plans; plans != 1 {
		t.Errorf("%d plans were made", plans)
	}
}

// TestNodesLeaveAWidthOneByOne: nodes that Reed-Solomon's groups need for their number alone cannot be drained, and can be
// stopped and removed, one after the other, as long as k holders are left of each group: fewer could lose what was acknowledged.
func TestNodesLeaveAWidthOneByOne(t *testing.T) {
	w := newWorld(t, 5, 2, 2)
	for _, id := range []NodeID{"n1", "n2", "n3", "n4"} {
		w.join(id)
	}
	w.settle()
	c, err := NewWidth(w.now(), 5, 3, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.propose(c)
	w.settle()
	w.propose(&Command{Drain: &Drain{Node: "n4"}})
	w.settle()
	if s := w.now(); s.Layout(5).names("n4") != 2 || slices.ContainsFunc(s.Partitions[1:], func(p Partition) bool { return p.on("n4") != nil }) {
		t.Error("the drained node keeps something else than its chunk groups")
	}
	for _, id := range []NodeID{"n4", "n3"} {
		w.nodes[id].up, w.nodes[id].dead = false, true
		w.settle() // it counts as gone and is removed there
		if s := w.now(); s.Node(id).Life != NodeRemoved || s.Layout(5).names(id) > 0 {
			t.Fatalf("node %s: %+v", id, s.Node(id))
		}
	}
	last := w.now().Node("n2")
	w.nodes["n2"].up = false
	w.propose(&Command{MarkGone: &Mark{"n2", last.Incarnation}})
	if r := w.propose(&Command{Remove: &Remove{"n2"}}); !object.IsKind(r.Err(), object.KindBusy) {
		t.Errorf("the third of five holders of 3+2 is removed: %v", r.Err())
	}
}

// TestNoLeadForTheLost: the leadership is not handed to a replica whose node says that it is
// lost, before the map says so too, nor to one whose node does not answer.
func TestNoLeadForTheLost(t *testing.T) {
	w := three(t)
	s := w.now()
	p := object.PartitionID(1)
	list := s.Replicas(p)
	first, second := list[0].ID, list[1].ID
	handed := func(change func(*Observed)) bool {
		t.Helper()
		o := w.observe()
		seen := o.Partitions[p]
		seen.Leader = second
		o.Partitions[p] = seen
		change(o)
		actions, err := Next(s, o)
		if err != nil {
			t.Fatal(err)
		}
		return has(actions, func(a Action) bool { return a.Verb == Transfer && a.Partition == p && a.Replica == first })
	}
	if !handed(func(*Observed) {}) {
		t.Fatal("the plan's first replica is not to lead")
	}
	for _, held := range []Held{HeldLost, HeldDestroyed} {
		if handed(func(o *Observed) { o.Nodes[first.Node].Replicas[ReplicaKey{p, first.Generation}] = held }) {
			t.Errorf("a replica that is %d at its node is to lead", held)
		}
	}
	if handed(func(o *Observed) { o.Nodes[first.Node] = NodeSeen{} }) {
		t.Error("a replica of a node that does not answer is to lead")
	}
}

// TestNeededVoter: a voter that is to leave stays while the others cannot elect without it.
func TestNeededVoter(t *testing.T) {
	w := three(t)
	set := w.now().Settings
	set.RF = 2
	w.propose(&Command{Configure: &set})
	plan, err := NewPlan(w.now(), nil)
	if err != nil {
		t.Fatal(err)
	}
	w.propose(&Command{Plan: plan})
	p := object.PartitionID(1)
	var leaver ReplicaID
	for _, r := range w.now().Partitions[p].Replicas {
		if !slices.Contains(w.now().Target.Of(p), r.ID.Node) {
			leaver = r.ID
		}
	}
	w.propose(&Command{Step: &Step{p, leaver, w.now().Epoch, Leaving}})
	other := w.now().Target.Of(p)[0]
	w.nodes[other].up = false
	w.nodes[leaver.Node].epoch = w.now().Epoch
	for _, n := range w.nodes {
		n.epoch = w.now().Epoch
	}
	actions, err := Next(w.now(), w.observe())
	if err != nil {
		t.Fatal(err)
	}
	if has(actions, func(a Action) bool { return a.Verb == RemoveMember && a.Partition == p }) ||
		!has(actions, func(a Action) bool {
			return a.Command != nil && a.Command.Step != nil && *a.Command.Step == Step{p, leaver, w.now().Epoch, InForce}
		}) {
		t.Errorf("%+v", actions)
	}
}

// TestRemoveKeeps: a gone node that may have what nobody else has is not removed.
func TestRemoveKeeps(t *testing.T) {
	w := newWorld(t, 5, 2, 2)
	w.lies = func(_ *world, a Action) bool { return a.Command != nil && a.Command.Begin != nil } // chunks never move
	w.join("n1")
	w.join("n2")
	for range 60 {
		w.round()
	}
	gone := func(id NodeID) { w.propose(&Command{MarkGone: &Mark{id, w.now().Node(id).Incarnation}}) }
	gone("n0")
	if r := w.propose(&Command{Remove: &Remove{"n0"}}); r.Kind != object.KindBusy || !strings.Contains(r.Message, "chunks in group 0") {
		t.Errorf("%+v", r)
	}
	w.lies = nil
	w.propose(&Command{MarkBack: &Mark{"n0", w.now().Node("n0").Incarnation}})
	w.settle()
	gone("n1")
	gone("n2")
	if r := w.propose(&Command{Remove: &Remove{"n2"}}); r.Kind != object.KindBusy || !strings.Contains(r.Message, "partition 0") {
		t.Errorf("%+v", r)
	}
	w.propose(&Command{MarkBack: &Mark{"n1", w.now().Node("n1").Incarnation}})
	if r := w.propose(&Command{Remove: &Remove{"n2"}}); r.Failed {
		t.Errorf("%v", r.Err())
	}
}

// TestGoneIsReplaced: the fourth takes over, and a gone one of three is waited for.
func TestGoneIsReplaced(t *testing.T) {
	w := three(t)
	gone := func() {
		w.nodes["n1"].up = false
		w.propose(&Command{MarkGone: &Mark{"n1", w.now().Node("n1").Incarnation}})
		for range 60 {
			w.round()
		}
	}
	gone()
	if x := w.now().Partitions[1].on("n1"); x == nil || x.State != InForce || w.now().Layout(3).names("n1") == 0 {
		t.Errorf("with nobody to take over, n1 has %+v", x)
	}
	w.start(w.nodes["n1"])
	w.join("n3")
	w.settle()
	gone()
	for _, p := range w.now().Partitions[1:] {
		if x := p.on("n1"); x != nil && x.State != Removed {
			t.Errorf("partition %d waits for n1: %+v", p.ID, p.Replicas)
		}
	}
	if count := w.now().Layout(3).names("n1"); count > 0 {
		t.Errorf("%d chunk groups wait for n1", count)
	}
	w.start(w.nodes["n1"])
	w.settle()
}

// TestKeptHolderLost: a joint group waits until enough have adopted its epoch, and turns
// back when a holder that was to stay is lost: that one has to be replaced first.
func TestKeptHolderLost(t *testing.T) {
	w := newWorld(t, 5, 1, 4)
	w.join("n1")
	w.settle()
	two, err := NewWidth(w.now(), 2, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.propose(two)
	w.lies = func(_ *world, a Action) bool { return a.Command != nil && a.Command.Advance != nil }
	w.join("n2")
	w.join("n3")
	var kept NodeID
	for range 60 {
		w.round()
	}
	for _, g := range w.now().Layout(2).Groups {
		for k, id := range g.Next {
			if id == g.Holders[k] {
				kept = id
			}
		}
	}
	copying := func(a Action) bool {
		return a.Command != nil && a.Command.Advance != nil && a.Command.Advance.To == Copying
	}
	o := w.observe()
	if actions, _ := Next(w.now(), o); !has(actions, copying) {
		t.Errorf("nothing is copied: %+v", actions)
	}
	for id, n := range o.Nodes {
		n.Epoch = 1
		o.Nodes[id] = n
	}
	if actions, _ := Next(w.now(), o); has(actions, copying) {
		t.Error("a group is copied that nobody has adopted")
	}
	if kept == "" || !w.bears(w.nodes[kept]) {
		t.Fatalf("no holder to lose: %s", w.describe())
	}
	w.nodes[kept].dead, w.nodes[kept].up = true, false
	w.lies = nil
	w.settle()
}

// BenchmarkLarge is one round of the planner, and one step, of 4096 partitions and 4096 groups on 12 nodes.
func BenchmarkLarge(b *testing.B) {
	state := memory{}
	c := bootstrapOf("n00", 4096, 4096)
	must(b, state, c)
	o := &Observed{Nodes: map[NodeID]NodeSeen{"n00": {Up: true}}}
	for i := 1; i < 12; i++ {
		id := NodeID(fmt.Sprintf("n%02d", i))
		replica := *must(b, state, &Command{Join: joinOf(id, byte(i+1))}).Replica
		for _, to := range []ReplicaState{Created, Learner} {
			must(b, state, &Command{Step: &Step{object.Control, replica, loaded(b, state).Epoch, to}})
		}
		must(b, state, &Command{Admit: &Admit{id, StoreID{byte(i + 1)}}})
		o.Nodes[id] = NodeSeen{Up: true}
	}
	plan, err := NewPlan(loaded(b, state), nil)
	if err != nil {
		b.Fatal(err)
	}
	must(b, state, &Command{Plan: plan})
	s := loaded(b, state)
	b.Run("Load", func(b *testing.B) {
		for b.Loop() {
			loaded(b, state)
		}
	})
	b.Run("Next", func(b *testing.B) {
		for b.Loop() {
			if _, err := Next(s, o); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("Place", func(b *testing.B) {
		for b.Loop() {
			must(b, maps.Clone(state), &Command{Place: &Place{1, s.Target.Of(1)[1], s.Epoch}})
		}
	})
}

// TestDrainedGivesUpItsVote: of five nodes that all vote in the control group, one that
// drains is a voter no more, though there is no sixth to take its place: the setting says
// how many voters there are at most.
func TestDrainedGivesUpItsVote(t *testing.T) {
	s := newStore(t)
	s.ok(bootstrapOf("n0", 1, 1))
	for i := 1; i < MaxVoters; i++ {
		s.joined(nodeName(i), byte(i+1))
	}
	s.ok(&Command{Drain: &Drain{Node: "n0"}})
	voters := func() []NodeID { return plannedVoters(t, s.load()) }
	if got := voters(); len(got) != MaxVoters-1 || slices.Contains(got, "n0") {
		t.Errorf("with n0 drained %v vote", got)
	}
	s.ok(&Command{Drain: &Drain{Node: "n0", Undo: true}})
	if got := voters(); len(got) != MaxVoters || !slices.Contains(got, "n0") {
		t.Errorf("with n0 back %v vote", got)
	}
}

func plannedVoters(t *testing.T, s *State) []NodeID {
	t.Helper()
	plan, err := NewPlan(s, nil)
	if err != nil {
		t.Fatal(err)
	}
	target, err := decodeTarget(plan.Target)
	if err != nil {
		t.Fatal(err)
	}
	return target.Voters
}

// TestVotersOfThoseThatAreLeft: gone nodes keep their votes only where the control group bears no
// more losses without them.
func TestVotersOfThoseThatAreLeft(t *testing.T) {
	for _, c := range []struct{ nodes, gone, want int }{
		{2, 1, 2}, {3, 0, 3}, {3, 1, 3}, {4, 0, 4}, {4, 1, 3}, {5, 1, 5}, {5, 2, 3}, {7, 2, 5}, {7, 3, 5}, {7, 4, 3},
	} {
		s := &State{Header: Header{Partitions: 1}, Settings: DefaultSettings(), Partitions: []Partition{{}, {ID: 1}}, Target: Target{Data: placement.NewMap(1)}}
		for i := range c.nodes {
			id := nodeName(i)
			s.Nodes = append(s.Nodes, Node{ID: id, Life: NodeUp, Weight: 1, Gone: i < c.gone})
			if i < MaxVoters {
				s.Partitions[0].Replicas = append(s.Partitions[0].Replicas, Replica{ID: ReplicaID{Node: id}, State: InForce})
			}
		}
		voters := plannedVoters(t, s)
		here := 0
		for _, id := range voters {
			if !s.Node(id).Gone {
				here++
			}
		}
		if len(voters) != c.want || here != min(c.want, c.nodes-c.gone) {
			t.Errorf("of %d nodes %d are gone, and %v vote", c.nodes, c.gone, voters)
		}
	}
}

func TestNoZoneGetsAMajorityOfVotersThatFewerWouldAvoid(t *testing.T) {
	for _, c := range []struct {
		zones    string // a letter for each node
		rf, want int
	}{
		{"aaaaa", 3, 5}, {"aaab", 3, 4}, {"aaabc", 3, 3}, {"aabc", 3, 3}, {"aabbc", 3, 5}, {"aaabcd", 3, 5}, {"abcd", 3, 4}, {"aaaaaabc", 5, 5},
	} {
		s := &State{Header: Header{Partitions: 1}, Settings: DefaultSettings(), Partitions: []Partition{{}, {ID: 1}}, Target: Target{Data: placement.NewMap(1)}}
		s.Settings.RF = c.rf
		for i, zone := range c.zones {
			s.Nodes = append(s.Nodes, Node{ID: nodeName(i), Life: NodeUp, Weight: 1, Zone: string(zone)})
		}
		if voters := plannedVoters(t, s); len(voters) != c.want {
			t.Errorf("in the zones %s, %v vote; want %d", c.zones, voters, c.want)
		}
	}
}

// TestLayoutsAreDecodedOnce: who loads the state again has the layouts that did not change.
func TestLayoutsAreDecodedOnce(t *testing.T) {
	state, known := memory{}, &Layouts{}
	must(t, state, bootstrapOf("n0", 1, 4))
	load := func() *State {
		t.Helper()
		s, err := Load(state, known)
		if err != nil || !reflect.DeepEqual(s, loaded(t, state)) {
			t.Fatalf("%+v, %v", s, err)
		}
		return s
	}
	before := load()
	if again := load(); again.Layout(3) != before.Layout(3) {
		t.Error("it was decoded again")
	}
	c, err := NewWidth(before, 2, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	must(t, state, c)
	if after := load(); after.Layout(2) == nil || after.Layout(3) != before.Layout(3) {
		t.Errorf("%+v", after)
	}
	key := layoutKey(2)
	state[string(key)] = state[string(layoutKey(3))]
	if after := load(); after.Layouts[0].Width != 3 {
		t.Error("the record changed, and what was decoded of it did not")
	}
}

// TestHangingReplicaIsNoneToRelyOn: a replica hangs on a node that answers. No voter is taken out of
// which the vote would be missed then, and the leadership does not go to the one that hangs.
func TestHangingReplicaIsNoneToRelyOn(t *testing.T) {
	w := three(t)
	s, o := w.now(), w.observe()
	p := object.PartitionID(1)
	on := func(node NodeID) ReplicaID { return s.Partitions[p].on(node).ID }
	s.Target.Data.Partitions[p-1] = []NodeID{"n0", "n2"} // n1 is one too many
	next := func(hanging NodeID, leader NodeID) (leaves, handed bool) {
		t.Helper()
		seen := o.Partitions[p]
		seen.Leader, seen.Hanging = on(leader), map[ReplicaID]bool{}
		if hanging != "" {
			seen.Hanging[on(hanging)] = true
		}
		o.Partitions[p] = seen
		actions, err := Next(s, o)
		if err != nil {
			t.Fatal(err)
		}
		return has(actions, func(a Action) bool {
				return a.Command != nil && a.Command.Step != nil && a.Command.Step.Replica == on("n1") && a.Command.Step.To == Leaving
			}), has(actions, func(a Action) bool {
				return a.Verb == Transfer && a.Partition == p && a.Replica == on("n0")
			})
	}
	if leaves, handed := next("", "n2"); !leaves || !handed {
		t.Fatalf("with all well: leaves %v, handed on %v", leaves, handed)
	}
	if leaves, _ := next("n2", "n0"); leaves {
		t.Error("a voter leaves of which the vote is needed")
	}
	if _, handed := next("n0", "n2"); handed {
		t.Error("the leadership goes to a replica that hangs")
	}
}
