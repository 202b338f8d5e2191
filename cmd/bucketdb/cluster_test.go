package main

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/health"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// A node whose chunk disk was wiped reports nothing missing until it has counted.
func TestHealthIsNotGoodBeforeNodesHaveCheckedTheirChunks(t *testing.T) {
	t.Parallel()
	nodes := []api.ClusterNode{
		{ID: "n1", Reachable: true, Ready: true, Groups: 8, Chunks: api.Chunks{Compared: 1}},
		{ID: "n2", Reachable: true, Ready: true, Groups: 8},
	}
	if got := evaluatedHealth(api.Cluster{Nodes: nodes}); got != "unknown until n2 has checked that it has its chunks" {
		t.Errorf("before the check: %s", got)
	}
	nodes[1].Chunks.Compared = 1
	if got := evaluatedHealth(api.Cluster{Nodes: nodes}); got != "good" {
		t.Errorf("after the check: %s", got)
	}
}

func TestHealthNamesARecountAndAFullNode(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]api.Cluster{
		"being recounted after a recovery (3 raised": {Progress: api.Progress{Recount: &api.Recount{Raised: 3}}},
		"remove neither":               {Progress: api.Progress{Recount: &api.Recount{DirectoriesUnchecked: true}}},
		"disk d of n1 needs attention": {Disks: []api.Disk{{ID: "d", Node: "n1", State: "ok", Problem: "it is out of inodes"}}},
		"n1 is full":                   {Nodes: []api.ClusterNode{{ID: "n1", Full: true}}},
		"n2 is full":                   {Nodes: []api.ClusterNode{{ID: "n2", Usage: api.Usage{TotalBytes: 1 << 30, FreeBytes: 1 << 20}}}},
	} {
		if got := evaluatedHealth(s); !strings.Contains(got, want) {
			t.Errorf("the health is %q, want %q in it", got, want)
		}
	}
}

func TestHealthNamesWhatDoesNotWorkOnANode(t *testing.T) {
	t.Parallel()
	for want, n := range map[string]api.ClusterNode{
		"the metadata of n1 is damaged":                       {Metadata: api.MetadataStatus{State: api.MetadataDamaged}},
		"the metadata of n1 is DAMAGED and needs an operator": {Metadata: api.MetadataStatus{State: api.MetadataDamaged, Stuck: true}},
		"the metadata of n1 is being rebuilt":                 {Ready: true, Metadata: api.MetadataStatus{State: api.MetadataRebuilding}},
		"n1 is not ready":                                     {Replicas: 2},
		"2 replicas on n1 are closed or behind":               {Ready: true, StalledReplicas: 2},
		"good":                                                {Ready: true, Metadata: api.MetadataStatus{Rebuilds: 1}},
	} {
		n.ID, n.Reachable = "n1", true
		if got := evaluatedHealth(api.Cluster{Nodes: []api.ClusterNode{n}}); got != want {
			t.Errorf("the health is %q, want %q", got, want)
		}
	}
}

func TestSurvivesBeginsWithTheLowerNumber(t *testing.T) {
	t.Parallel()
	for want, tolerance := range map[string]api.Tolerance{
		"1 node failure for reading, 1 for writing; limited by a":                           {Failures: 1, WriteFailures: 1, ReadLimit: "a", WriteLimit: "a"},
		"0 node failures for writing, 1 for reading; writing is limited by b; reading by a": {Failures: 1, ReadLimit: "a", WriteLimit: "b"},
		"0 node failures for reading, 1 for writing; reading is limited by a; writing by b": {WriteFailures: 1, ReadLimit: "a", WriteLimit: "b"},
	} {
		if got := toleranceText(tolerance); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestSurvivesCountsZones(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		zones     []string
		tolerance api.Tolerance
		want      string
	}{
		{[]string{"a"}, api.Tolerance{Zones: 1}, ""},
		{[]string{"a", "b", "c"}, api.Tolerance{}, ""},
		{[]string{"a", "a", "a"}, api.Tolerance{Zones: 1}, `0 zone failures: all nodes are in zone "a"`},
		{[]string{"", "", ""}, api.Tolerance{Zones: 1}, "an unknown number of zone failures: 'bucketdb cluster zone' names the machine or rack of each node"},
		{[]string{"a", "b", "c"}, api.Tolerance{Zones: 3, ZoneFailures: 1, ZoneWriteFailures: 1, ZoneLimit: "x"}, "1 zone failure for reading, 1 for writing; limited by x"},
		{[]string{"a", "b", "c"}, api.Tolerance{Zones: 3, ZoneFailures: 1, ZoneLimit: "x"}, "0 zone failures for writing, 1 for reading; limited by x"},
	} {
		s := api.Cluster{Tolerance: &c.tolerance, Nodes: []api.ClusterNode{{State: "removed", Zone: "old"}}}
		for _, zone := range c.zones {
			s.Nodes = append(s.Nodes, api.ClusterNode{State: "up", Zone: zone})
		}
		if got := zoneToleranceText(s); got != c.want || !strings.Contains(goodHealthText(s), c.want) {
			t.Errorf("%q and %q, want %q", got, goodHealthText(s), c.want)
		}
	}
}

// evaluatedHealth is the text for a status to which a node has added its health.
func evaluatedHealth(s api.Cluster) string {
	s.Health = health.Of(s)
	return healthText(s)
}
