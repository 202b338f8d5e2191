package faults

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

func complains(of ...string) report { return report{BadLinks: of} }

func TestVerdicts(t *testing.T) {
	slow, busy := report{SlowDisk: true, SlowestSync: 3 * time.Second}, report{SlowestSync: time.Second}
	syncs := func(usual time.Duration) report { return report{SlowestSync: usual, UsualSync: usual} }
	lagging, quick := syncs(200*time.Millisecond), syncs(time.Millisecond)
	for name, c := range map[string]struct {
		members string
		reports evidence
		want    []string // nodes, and the two ends of links
	}{
		"all well":             {"abc", evidence{"a": {}, "b": {}, "c": {}}, nil},
		"dead":                 {"abc", evidence{"a": complains("c"), "b": complains("c")}, []string{"c"}},
		"closed port":          {"abc", evidence{"a": complains("c"), "b": complains("c"), "c": {}}, []string{"c"}},
		"cannot dial":          {"abc", evidence{"a": {}, "b": {}, "c": complains("a", "b")}, []string{"c"}},
		"one link":             {"abc", evidence{"a": complains("c"), "b": {}}, []string{"ac"}},
		"seen from outside":    {"abc", evidence{"c": complains("a", "b")}, nil},
		"all links":            {"abc", evidence{"a": complains("b", "c"), "b": complains("c"), "c": {}}, nil},
		"one of two":           {"ab", evidence{"a": complains("b"), "b": {}}, nil},
		"two dead of five":     {"abcde", evidence{"a": complains("d", "e"), "b": complains("d", "e"), "c": complains("d", "e")}, []string{"d", "e"}},
		"slow disk":            {"abc", evidence{"a": slow, "b": {}, "c": {}}, []string{"a"}},
		"all disks slow":       {"abc", evidence{"a": slow, "b": slow, "c": slow}, nil},
		"slowest of the busy":  {"abc", evidence{"a": slow, "b": busy, "c": busy}, nil},
		"lagging disk":         {"abc", evidence{"a": lagging, "b": quick, "c": quick}, []string{"a"}},
		"lagging, others busy": {"abc", evidence{"a": lagging, "b": syncs(30 * time.Millisecond), "c": quick}, nil},
		"lagging, others idle": {"abc", evidence{"a": lagging, "b": {}, "c": {}}, nil},
		"one slow sync":        {"abc", evidence{"a": busy, "b": quick, "c": quick}, nil},
		"slow, and one dead":   {"abc", evidence{"a": {SlowDisk: true, SlowestSync: time.Minute, BadLinks: []string{"c"}}, "b": complains("c")}, nil},
		"a node and some link": {"abcde", evidence{"a": complains("b", "e"), "b": complains("e"), "c": complains("e"), "d": complains("e")}, []string{"e", "ab"}},
	} {
		var got []string
		for _, f := range c.reports.judge(strings.Split(c.members, "")) {
			got = append(got, f.Node+f.Peer)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the faults are %q, want %q", name, got, c.want)
		}
	}
}

func TestLinkStaysBadUntilEightRoundsPass(t *testing.T) {
	const misses, want = "x..x.....x.x.x.......x........x", ".............bbbbbbbbbbbbbbbb.."
	var w window
	got := ""
	for _, miss := range misses {
		w.add(miss == 'x', linkMisses)
		got += map[bool]string{true: "b", false: "."}[w.bad]
	}
	if got != want {
		t.Errorf("after %s\nit was %s\n  want %s", misses, got, want)
	}
}

func TestProbationDoublesWithEachRelapse(t *testing.T) {
	var r ranks
	now, found := time.Now(), []types.Fault{{Node: "a"}}
	suffer := func() (probation time.Duration) {
		if r.update(found, now); r.current("a") != Well {
			t.Fatal("the finding of one round counts")
		}
		if r.update(found, now); r.current("a") != Faulty || r.shunned() != nil {
			t.Fatalf("the rank is %d, and %v are shunned", r.current("a"), r.shunned())
		}
		if r.update(found, now); len(r.shunned()) != 1 {
			t.Fatal("the node is not shunned after its round to give way")
		}
		for r.update(nil, now); r.lasting("a", now) == Faulty; now = now.Add(time.Second) {
			probation += time.Second
		}
		return probation
	}
	for _, want := range []time.Duration{15, 30, 60, 120, 240, 480, 600, 600} {
		if got := suffer(); got != want*time.Second {
			t.Errorf("the probation took %v, want %d s", got, want)
		}
	}
	now = now.Add(maxProbation + time.Second)
	if got := suffer(); got != minProbation {
		t.Errorf("after a long time without a fault, the probation took %v", got)
	}
	r.update(found, now)
	r.update(found, now)
	if r.pardon("a"); r.lasting("a", now) != Well {
		t.Error("a new process has the rank of the old one")
	}
}
