package control

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
)

// failoverFixture has commands of protocol 24, each with the record of width 3 that it leaves.
const failoverFixture = "testdata/failover24.json"

type recordedStep struct{ Command, Layout []byte }

// The log fixtures come from a lone node, which never fails over. With BUCKETDB_RECORD_FIXTURE=1 the test
// records a missing fixture first.
func TestRecordedFailoversReplayToTheSameRecords(t *testing.T) {
	if _, err := os.Stat(failoverFixture); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
		recordFailovers(t)
	}
	var steps []recordedStep
	text, err := os.ReadFile(failoverFixture)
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
	}
}

func recordFailovers(t *testing.T) {
	w := fiveNodes(t, 1, true)
	for range 40 {
		w.write()
	}
	w.giveUp(w.nodes["n1"])
	w.giveUp(w.nodes["n2"])
	w.finish()
	w.nodes["n2"].dead = true
	w.settle()
	var steps []recordedStep
	state := memory{}
	for _, c := range w.applied {
		must(t, state, c)
		b, err := encode(c)
		if err != nil {
			t.Fatal(err)
		}
		steps = append(steps, recordedStep{b, state[string(layoutKey(3))]})
	}
	text, err := json.MarshalIndent(steps, "", " ")
	if err == nil {
		err = os.WriteFile(failoverFixture, append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
