package control

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// growable is a cluster of one with two partitions, at formats.Growth.
func growable(t *testing.T) memory {
	m, first := memory{}, bootstrapOf("n1", 2, 2)
	first.Bootstrap.Node.Versions.Max = formats.Growth.Protocol()
	must(t, m, first)
	mustFail(t, m, object.KindVersion, &Command{Grow: &Grow{3, StageForming}})
	must(t, m, &Command{RaiseFloor: &Floor{formats.Growth.Protocol()}})
	return m
}

func TestStagesOfANewPartition(t *testing.T) {
	t.Parallel()
	m := growable(t)
	seen := NodeSeen{Up: true, Replicas: map[ReplicaKey]Held{}}
	// next wants one action, and applies its command.
	next := func(verb Verb, is func(*Command) bool) Action {
		t.Helper()
		list, err := Next(loaded(t, m), &Observed{Nodes: map[NodeID]NodeSeen{"n1": seen}})
		i := slices.IndexFunc(list, func(a Action) bool { return a.Verb == verb && (is == nil || is(a.Command)) })
		if err != nil || i < 0 {
			t.Fatalf("no %s among %+v: %v", verb, list, err)
		}
		if list[i].Command != nil {
			must(t, m, list[i].Command)
		}
		return list[i]
	}
	found := func(held Held) {
		t.Helper()
		next(Propose, func(c *Command) bool { return c.Place != nil })
		seen.Replicas[ReplicaKey{3, next(Found, nil).Replica.Generation}] = held
	}
	must(t, m, &Command{Grow: &Grow{3, StageForming}})
	mustFail(t, m, object.KindInvalid, &Command{Grow: &Grow{2, StageForming}})
	mustFail(t, m, object.KindConflict, &Command{Grow: &Grow{3, StageAnnounced}})
	mustFail(t, m, object.KindInvalid, &Command{Grow: &Grow{3, StageOpen}})
	next(Propose, func(c *Command) bool { return c.Plan != nil })

	found(HeldLost)
	next(Propose, func(c *Command) bool { return c.Refound != nil })
	mustFail(t, m, object.KindConflict, &Command{Place: &Place{3, "n1", loaded(t, m).Epoch}})
	seen.Replicas[ReplicaKey{3, next(Destroy, nil).Replica.Generation}] = HeldDestroyed
	next(Propose, func(c *Command) bool { return c.Step != nil && c.Step.To == Destroyed })

	found(HeldLive)
	next(Propose, func(c *Command) bool { return c.Step != nil && c.Step.To == InForce })
	next(Inherit, func(c *Command) bool { return c.Grow.To == StageAnnounced })
	mustFail(t, m, object.KindConflict, &Command{Refound: &Refound{3, loaded(t, m).Epoch}})
	if list, _ := Next(loaded(t, m), &Observed{Nodes: map[NodeID]NodeSeen{"n1": seen}}); len(list) > 0 {
		t.Fatalf("before the node has adopted the announcement: %+v", list)
	}
	seen.Epoch = loaded(t, m).Announced
	next(Inherit, func(c *Command) bool { return c.Grow.To == StageOpen })
	if s := loaded(t, m); s.OpenPartitions() != 3 {
		t.Fatalf("%+v", s.Header)
	}
}

func TestUseEndsARetirement(t *testing.T) {
	t.Parallel()
	m := growable(t)
	use := func() {
		c, err := NewWidth(loaded(t, m), 2, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		must(t, m, c)
	}
	mustFail(t, m, object.KindInvalid, &Command{Retire: &Retire{Width: 3}})
	use()
	first := must(t, m, &Command{Retire: &Retire{Width: 2}}).Epoch
	use()
	second := must(t, m, &Command{Retire: &Retire{Width: 2}}).Epoch
	mustFail(t, m, object.KindConflict, &Command{Retire: &Retire{2, first}})
	must(t, m, &Command{Retire: &Retire{2, second}})
	must(t, m, &Command{Retire: &Retire{2, second}})
	if loaded(t, m).Layout(2) != nil {
		t.Fatal("the layout is still there")
	}
}
