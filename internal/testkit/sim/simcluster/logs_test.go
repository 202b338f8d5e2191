package simcluster

import (
	"regexp"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestHealthyJoinLogsNoProblem(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var log sim.Log
		c := Start(t, Options{Nodes: 1, Log: &log})
		for range 2 {
			n := c.NewNode()
			n.Disk.SetSyncLatency(50 * time.Millisecond) // the others know of it before it has stored that it has joined
			n.Start()
			c.must(n.AwaitStart())
		}
		c.AwaitPlan()
		time.Sleep(10 * time.Second)
		for _, line := range regexp.MustCompile(`.*(level=WARN|level=ERROR| err(or)?=).*`).FindAll(log.Bytes(), 10) {
			t.Errorf("%s", line)
		}
	})
}

func TestNodeThatStaysAwayIsLogged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var log sim.Log
		c := Start(t, Options{Log: &log})
		c.Nodes[2].Kill()
		time.Sleep(15 * time.Second)
		for _, message := range []string{"a node cannot be reached", "a node is not responding"} {
			if !regexp.MustCompile(`level=WARN msg="` + message + `".* node=n3`).Match(log.Bytes()) {
				t.Errorf("no node has logged %q", message)
			}
		}
	})
}
