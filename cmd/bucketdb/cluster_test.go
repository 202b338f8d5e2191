package main

import (
	"strings"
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

func TestHealthNamesARecountAndAFullNode(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]api.Cluster{
		"being recounted after a recovery (3 raised": {Progress: api.Progress{Recount: &api.Recount{Raised: 3}}},
		"remove neither":                    {Progress: api.Progress{Recount: &api.Recount{DirectoriesUnchecked: true}}},
		"'bucketdb cluster upgrade finish'": {Progress: api.Progress{Recount: &api.Recount{WaitsForUpgrade: true}}},
		"n1 is full":                        {Nodes: []api.ClusterNode{{ID: "n1", Full: true}}},
		"n2 is full":                        {Nodes: []api.ClusterNode{{ID: "n2", Usage: api.Usage{TotalBytes: 1 << 30, FreeBytes: 1 << 20}}}},
	} {
		if got := healthText(s.Progress, s.Nodes); !strings.Contains(got, want) {
			t.Errorf("the health is %q, want %q in it", got, want)
		}
	}
}
