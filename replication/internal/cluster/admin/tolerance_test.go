package admin

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// soundCluster has one partition and one chunk group, each on all of its nodes.
func soundCluster(nodes int, schemes []int) (*control.State, map[string]peers.Response) {
	s, reports := &control.State{Partitions: make([]control.Partition, 1)}, map[string]peers.Response{}
	var g placement.Group
	for i := range nodes {
		id := control.NodeID(fmt.Sprint("n", i+1))
		g.Holders = append(g.Holders, id)
		s.Partitions[0].Replicas = append(s.Partitions[0].Replicas, control.Replica{ID: control.ReplicaID{Node: id}, State: control.InForce})
		reports[string(id)] = peers.Response{Info: peers.Info{Ready: true, Chunks: types.ChunkStatus{Compared: 1},
			Replicas: &types.ReplicaReport{Running: map[object.PartitionID]types.RunningReplica{0: {Applied: 20, Due: 10}}}}}
	}
	s.Layouts = []*control.Layout{{Layout: &placement.Layout{Width: nodes, Groups: []placement.Group{g}}, Schemes: append([]int{0}, schemes...)}}
	return s, reports
}

func TestToleranceCountsOnlyWhatWorks(t *testing.T) {
	t.Parallel()
	type harms []func(*peers.Response) // of n1, n2 and so on
	replica := func(at types.RunningReplica) harms {
		return harms{func(r *peers.Response) { r.Replicas.Running[0] = at }}
	}
	down := func(r *peers.Response) { *r = peers.Response{Err: errors.New("down")} }
	stopped := func(r *peers.Response) { clear(r.Replicas.Running) }
	full := func(r *peers.Response) { r.Full = true }
	lacking := func(nodes ...string) func(*peers.Response) {
		return func(r *peers.Response) { r.Chunks.Waiting, r.Lacking = 1, nodes }
	}
	const withoutN1 = "control group, which needs 2 of 3 nodes and cannot count on n1"
	for name, c := range map[string]struct {
		nodes         int
		shards        []int
		harms         harms
		faults        []types.Fault
		change        func(*control.State)
		reads, writes int
		limit         string
		outage        Outage
	}{
		"three nodes":         {nodes: 3, reads: 1, writes: 1},
		"five nodes":          {nodes: 5, reads: 2, writes: 2},
		"lone node":           {nodes: 1, limit: "one copy"},
		"rs:2+1":              {nodes: 3, shards: []int{2}, reads: 1, limit: "rs:2+1, which needs 3 of 3 nodes"},
		"rs:3+2":              {nodes: 5, shards: []int{2, 3}, reads: 2, writes: 1, limit: "rs:3+2"},
		"rs:2+1 without one":  {nodes: 3, shards: []int{2}, harms: harms{down}, outage: Outage{UnwritableGroups: 1}},
		"retiring width":      {nodes: 3, shards: []int{2}, change: func(s *control.State) { s.Layouts[0].Retiring = 1 }, reads: 1, writes: 1},
		"stopped replica":     {nodes: 3, harms: harms{stopped}, limit: withoutN1},
		"stuck replica":       {nodes: 3, harms: replica(types.RunningReplica{Applied: 9}), limit: withoutN1},
		"briefly behind":      {nodes: 3, harms: replica(types.RunningReplica{Applied: 10}), reads: 1, writes: 1},
		"another generation":  {nodes: 3, harms: replica(types.RunningReplica{Applied: 20, Generation: 4}), limit: withoutN1},
		"faulty node":         {nodes: 3, faults: []types.Fault{{Node: "n1"}}, limit: withoutN1},
		"faulty link":         {nodes: 3, faults: []types.Fault{{Node: "n1", Peer: "n2"}}, limit: withoutN1},
		"full metadata disk":  {nodes: 3, harms: harms{full}, reads: 1, limit: withoutN1},
		"two full":            {nodes: 3, harms: harms{full, full}, reads: 1, outage: Outage{FullPartitions: 1}},
		"full data disks":     {nodes: 3, harms: harms{func(r *peers.Response) { r.DataFull = true }}, reads: 1, limit: "replicated:3"},
		"only disk failed":    {nodes: 3, harms: harms{func(r *peers.Response) { r.Disks = []types.Disk{{State: types.DiskFailed}} }}, reads: 1},
		"missing shards":      {nodes: 5, shards: []int{3}, harms: harms{func(r *peers.Response) { r.Chunks.UnderReplicated = 1 }}, reads: 1, writes: 1},
		"shards not compared": {nodes: 5, shards: []int{3}, harms: harms{func(r *peers.Response) { r.Chunks.Compared = 0 }}, reads: 1, writes: 1},
		"repairs wait":        {nodes: 5, shards: []int{3}, harms: harms{func(r *peers.Response) { r.Chunks.Waiting = 1 }}, reads: 1, writes: 1},
		"a live node lacks":   {nodes: 5, shards: []int{3}, harms: harms{down, lacking("n1", "n3")}},
		"a dead node lacks":   {nodes: 5, shards: []int{3}, harms: harms{down, lacking("n1")}, reads: 1},
		"any node may lack":   {nodes: 5, shards: []int{3}, harms: harms{down, lacking()}},
		"lost chunks":         {nodes: 3, harms: harms{func(r *peers.Response) { r.Chunks.Lost = 1 }}, writes: 1, limit: "already lost"},
		"no majority":         {nodes: 3, harms: harms{down, stopped}, outage: Outage{NoMajority: 1}},
		"too few shards":      {nodes: 5, shards: []int{4}, harms: harms{down, down}, outage: Outage{UnreadableGroups: 1, UnwritableGroups: 1}},
		"promotion":           {nodes: 2, change: func(s *control.State) { s.Partitions[0].Replicas[1].State = control.Promoting }},
		"move to a dead node": {nodes: 3, change: func(s *control.State) { s.Layouts[0].Groups[0].Next = []control.NodeID{"n1", "n2", "n4"} }, reads: 1, limit: "n4"},
	} {
		s, reports := soundCluster(c.nodes, c.shards)
		for i, harm := range c.harms {
			id := fmt.Sprint("n", i+1)
			r := reports[id]
			harm(&r)
			reports[id] = r
		}
		if c.change != nil {
			c.change(s)
		}
		got, outage := assess(s, newEvidence(reports, c.faults))
		if got.Failures != c.reads || got.WriteFailures != c.writes || outage != c.outage || !strings.Contains(got.ReadLimit+got.WriteLimit, c.limit) {
			t.Errorf("%s: %+v, %+v", name, got, outage)
		}
	}
}

func TestToleranceCountsZones(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		zones                []string
		shards               []int
		down                 string
		count, reads, writes int
		limit                string
	}{
		"one machine":        {zones: []string{"a", "a", "a"}, count: 1, limit: `control group, which needs 2 of 3 nodes, with 3 in zone "a"`},
		"no zones":           {zones: []string{"", "", ""}, count: 1, limit: "with 3 that name no zone"},
		"two machines":       {zones: []string{"b", "a", "a"}, count: 2, limit: `with 2 in zone "a"`},
		"three machines":     {zones: []string{"a", "b", "c"}, count: 3, reads: 1, writes: 1},
		"one of them down":   {zones: []string{"a", "b", "c"}, down: "n2", count: 3, limit: "cannot count on n2"},
		"five machines":      {zones: []string{"a", "b", "c", "d", "e"}, count: 5, reads: 2, writes: 2},
		"a majority in one":  {zones: []string{"b", "c", "a", "a", "a"}, count: 3, limit: `with 3 in zone "a"`},
		"the largest fails":  {zones: []string{"b", "c", "d", "a", "a"}, count: 4, reads: 1, writes: 1},
		"two shards in each": {zones: []string{"a", "a", "b", "b", "c", "c"}, shards: []int{4}, count: 3, reads: 1, limit: "rs:4+2, which needs 5 of 6"},
	} {
		s, reports := soundCluster(len(c.zones), c.shards)
		for i, zone := range c.zones {
			s.Nodes = append(s.Nodes, control.Node{ID: control.NodeID(fmt.Sprint("n", i+1)), Zone: zone, Life: control.NodeUp})
		}
		s.Nodes = append(s.Nodes, control.Node{ID: "old", Zone: "z", Life: control.NodeRemoved})
		if c.down != "" {
			reports[c.down] = peers.Response{Err: errors.New("down")}
		}
		got, _ := assess(s, newEvidence(reports, nil))
		if got.Zones != c.count || got.ZoneFailures != c.reads || got.ZoneWriteFailures != c.writes || !strings.Contains(got.ZoneLimit, c.limit) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
