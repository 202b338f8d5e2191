// Package health derives a cluster's health from its status. The command line, the dashboard and the
// metrics all show this one verdict.
package health

import (
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

// minChunkSpace is the free space that a node needs for one more chunk of the default size.
const minChunkSpace = chunk.DefaultReserve + replication.DefaultChunkSize

// Of returns the health of a cluster.
func Of(s api.Cluster) api.ClusterHealth {
	severe := outages(s)
	all := slices.Concat(severe, ofNodes(s), shortages(s))
	if s.Old && len(severe) == 0 {
		all.add("the control group is not responding to %s", s.Node)
	}
	for _, n := range s.Nodes {
		if len(all) == 0 && len(s.Nodes) > 1 && n.Reachable && n.Groups > 0 && n.Chunks.Compared == 0 {
			all.add("unknown until %s has checked that it has its chunks", n.ID)
		}
	}
	switch {
	case len(severe) > 0:
		return api.ClusterHealth{State: api.HealthUnavailable, Problems: all}
	case len(all) > 0:
		return api.ClusterHealth{State: api.HealthDegraded, Problems: all}
	}
	return api.ClusterHealth{State: api.HealthGood}
}

type problems []string

func (p *problems) add(format string, args ...any) { *p = append(*p, fmt.Sprintf(format, args...)) }

func (p *problems) count(n int64, what string) {
	if n > 0 {
		p.add("%d %s", n, what)
	}
}

// outages lists what makes requests fail.
func outages(s api.Cluster) (list problems) {
	list.count(s.Progress.LostChunks, "copies of chunks LOST: no node has an intact one "+
		"(bring back a gone node, use 'bucketdb disk add' for a disk that 'bucketdb disk list' lacks, "+
		"or restore or delete the files that 'bucketdb cluster check' names)")
	noMajority := "partitions have no working replica"
	if slices.ContainsFunc(s.Nodes, func(n api.ClusterNode) bool { return n.ID != s.Node && n.State != "removed" }) {
		noMajority = "partitions have NO MAJORITY (bring their nodes back, or solve their problems; if those are lost for good, the last resort is 'bucketdb cluster recover')"
	}
	list.count(int64(s.Outage.NoMajority), noMajority)
	if s.Progress.Leaderless > s.Outage.NoMajority {
		list.count(int64(s.Progress.Leaderless), "partitions without a leader")
	}
	list.count(int64(s.Outage.FullPartitions), "partitions have too few nodes with free space for writing")
	list.count(int64(s.Outage.UnreadableGroups), "chunk groups have too few nodes for reading")
	list.count(int64(s.Outage.UnwritableGroups), "chunk groups have too few nodes for writing")
	return list
}

// ofNodes lists what is wrong with nodes and links.
func ofNodes(s api.Cluster) (list problems) {
	for _, n := range s.Nodes {
		needed := n.Replicas > 0 || n.Groups > 0
		switch {
		case !n.Reachable:
			if needed && n.State != "removed" {
				list.add("%s is not responding", n.ID)
			}
		case n.Metadata.Stuck:
			list.add("the metadata of %s is DAMAGED and needs an operator", n.ID)
		case n.Metadata.State == api.MetadataRebuilding:
			list.add("the metadata of %s is being rebuilt", n.ID)
		case n.Metadata.State != "":
			list.add("the metadata of %s is damaged", n.ID)
		case slices.ContainsFunc(s.Faults, func(f api.Fault) bool { return f.Node == n.ID && f.Peer == "" }):
			list.add("%s is faulty", n.ID)
		case needed && !n.Ready:
			list.add("%s is not ready", n.ID)
		case n.StalledReplicas > 0:
			list.add("%d replicas on %s are closed or behind", n.StalledReplicas, n.ID)
		}
		if n.FailedDisks == 1 {
			list.add("1 disk of %s failed or missing", n.ID)
		} else {
			list.count(int64(n.FailedDisks), "disks of "+n.ID+" failed or missing")
		}
		if n.Full || n.Usage.TotalBytes > 0 && n.Usage.FreeBytes < minChunkSpace {
			list.add("%s is full and refuses new data", n.ID)
		}
	}
	for _, d := range s.Disks {
		if d.State == "ok" && d.Problem != "" { // such as a lack of inodes
			list.add("disk %s of %s needs attention (%s)", d.ID, d.Node, d.Problem)
		}
	}
	for _, f := range s.Faults {
		if f.Peer != "" {
			list.add("the link between %s and %s is faulty", f.Node, f.Peer)
		}
	}
	return list
}

// shortages lists what has too few copies.
func shortages(s api.Cluster) (list problems) {
	p, lack := s.Progress, "partitions lack replicas"
	explains := func(n api.ClusterNode) bool { return n.State != "removed" && (!n.Reachable || n.StalledReplicas > 0) }
	if p.Done && !slices.ContainsFunc(s.Nodes, explains) {
		lack += " (add a node, or lower rf with 'bucketdb cluster settings')"
	}
	list.count(int64(p.UnderReplicated), lack)
	list.count(int64(p.ShortGroups), "chunk groups lack replica nodes")
	list.count(p.ShortChunks, "chunks lack copies")
	list.count(p.ReportsToGo, "copies are being repaired")
	if p.Recount != nil {
		list = append(list, recountText(*p.Recount))
	}
	return list
}

func recountText(r api.Recount) string {
	if r.DirectoriesUnchecked {
		return "a directory that was moved shortly before the recovery may have two names for the same files (remove neither: the setting hold refuses all removals meanwhile)"
	}
	return fmt.Sprintf("references are being recounted after a recovery (%d raised so far) and no space is freed until then", r.Raised)
}
