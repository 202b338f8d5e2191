package control

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
)

// recordedStep is a command of protocol 24, with the record of width 3 that it leaves. A join may also
// have its node's record.
type recordedStep struct {
	Command, Layout []byte
	Node            []byte `json:",omitempty"`
}

// The log fixtures come from a lone node, which never fails over. With BUCKETDB_RECORD_FIXTURE=1 the test
// records a missing fixture first.
func TestRecordedFailoversReplayToTheSameRecords(t *testing.T) {
	for name, history := range map[string]func(*testing.T) *world{
		"removal24":     removeFromUnusedWidth,
		"failover24":    loseTwoNodes,
		"readmission24": func(t *testing.T) *world { w, _ := rejoinDuringRebuild(t, true); return w },
		"replacement24": func(t *testing.T) *world { w, _ := rejoinDuringRebuild(t, false); return w },
	} {
		t.Run(name, func(t *testing.T) {
			path := "testdata/" + name + ".json"
			if _, err := os.Stat(path); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
				recordSteps(t, history(t), path)
			}
			replaySteps(t, path)
		})
	}
}

func replaySteps(t *testing.T, path string) {
	var steps []recordedStep
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &steps)
	}
	if err != nil {
		t.Fatal(err)
	}
	state := memory{}
	for i, step := range steps {
		c, err := DecodeCommand(step.Command)
		if err != nil {
			t.Fatal(err)
		}
		must(t, state, c)
		if got := state[string(layoutKey(3))]; !bytes.Equal(got, step.Layout) {
			t.Fatalf("command %d (%s) leaves %x, want %x", i, kind(c), got, step.Layout)
		}
		if step.Node != nil && !bytes.Equal(state[string(nodeKey(c.Join.Node))], step.Node) {
			t.Fatalf("command %d leaves another record of node %s", i, c.Join.Node)
		}
	}
}

func loseTwoNodes(t *testing.T) *world {
	w := fiveNodes(t, 1, true)
	for range 40 {
		w.write()
	}
	w.giveUp(w.nodes["n1"])
	w.giveUp(w.nodes["n2"])
	w.finish()
	w.nodes["n2"].dead = true
	w.settle()
	return w
}

func removeFromUnusedWidth(t *testing.T) *world {
	w := fiveNodes(t, 1, true)
	s, err := Load(w.state, nil)
	if err != nil {
		t.Fatal(err)
	}
	add, err := NewWidth(s, 5, 3, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.propose(add)
	w.giveUp(w.nodes["n1"])
	w.giveUp(w.nodes["n2"])
	w.finish()
	remove := &Command{RemoveGone: &RemoveGone{"n1", []int{5}}}
	if !w.propose(remove).Failed || w.propose(&Command{Retire: &Retire{Width: 5}}).Failed || w.propose(remove).Failed {
		t.Fatal("the node must be removable once the width is retiring, and only then")
	}
	return w
}

func recordSteps(t *testing.T, w *world, path string) {
	var steps []recordedStep
	state := memory{}
	for _, c := range w.applied {
		must(t, state, c)
		b, err := encode(c)
		if err != nil {
			t.Fatal(err)
		}
		step := recordedStep{Command: b, Layout: state[string(layoutKey(3))]}
		if c.Join != nil {
			step.Node = state[string(nodeKey(c.Join.Node))]
		}
		steps = append(steps, step)
	}
	text, err := json.MarshalIndent(steps, "", " ")
	if err == nil {
		err = os.WriteFile(path, append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
