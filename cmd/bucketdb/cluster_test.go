package main

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A node whose chunk disk was wiped reports nothing missing until it has counted.
func TestHealthIsNotGoodBeforeNodesHaveCheckedTheirChunks(t *testing.T) {
	t.Parallel()
	nodes := []api.ClusterNode{
		{ID: "n1", Reachable: true, Groups: 8, Chunks: api.Chunks{Compared: 1}},
		{ID: "n2", Reachable: true, Groups: 8},
	}
	if got := healthText(api.Progress{}, nodes); got != "unknown until n2 has checked that it has its chunks" {
		t.Errorf("before the check: %s", got)
	}
	nodes[1].Chunks.Compared = 1
	if got := healthText(api.Progress{}, nodes); got != "good" {
		t.Errorf("after the check: %s", got)
	}
}
