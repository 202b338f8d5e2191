package server

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// cluster is GET /cluster. A node that has no map yet shows what it knows of itself.
func (s adminAPI) cluster(c *gin.Context) error {
	ctx := c.Request.Context()
	st, err := s.clusterAdmin.Status(ctx)
	if err != nil {
		return object.WithOp(err, "cluster", "", "")
	}
	out := api.Cluster{Node: st.Node, Version: st.Version, Started: st.Started, Ready: st.Ready, Usage: usageOf(st.Usage),
		Partitions: make([]api.Partition, len(st.Partitions)), Cluster: st.Cluster, Epoch: st.Epoch, Old: true,
		Nodes: nodesOf(st.Nodes), Progress: progressOf(st.Progress), Settings: settingsOf(st.Settings)}
	tolerance := api.Tolerance(st.Tolerance)
	out.Tolerance = &tolerance
	for i, p := range st.Partitions {
		out.Partitions[i] = api.Partition{ID: p.ID, Leader: p.Leader, Term: p.Term, Applied: p.Applied, Durable: p.Durable}
	}
	out.Labels = (*api.LabelProgress)(s.labelStore.LabelProgress(ctx))
	if v, err := s.clusterAdmin.View(ctx); err == nil {
		for _, f := range v.FailingSchedules {
			out.FailingSchedules = append(out.FailingSchedules, api.ScheduleFailure(f))
		}
		out.Cluster, out.Epoch, out.Old = v.Cluster, v.Epoch, v.Old
		out.Nodes, out.Progress, out.Settings = nodesOf(v.Nodes), progressOf(v.Progress), settingsOf(v.Settings)
		tolerance = api.Tolerance(v.Tolerance)
		for _, d := range v.Disks {
			out.Disks = append(out.Disks, api.Disk(d))
		}
	}
	return s.writeJSON(c, http.StatusOK, out)
}

// clusterNodes is GET /cluster/nodes.
func (s adminAPI) clusterNodes(c *gin.Context) error {
	v, err := s.clusterAdmin.View(c.Request.Context())
	if err != nil {
		return err
	}
	return s.writeJSON(c, http.StatusOK, api.Nodes{Epoch: v.Epoch, Old: v.Old, Nodes: nodesOf(v.Nodes)})
}

// clusterPartitions is GET /cluster/partitions.
func (s adminAPI) clusterPartitions(c *gin.Context) error {
	v, err := s.clusterAdmin.View(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.Placement{Epoch: v.Epoch, Old: v.Old, Partitions: make([]api.PlacedPartition, len(v.Partitions)), Groups: make([]api.GroupsOfWidth, len(v.Groups))}
	for i, p := range v.Partitions {
		at := api.PlacedPartition{ID: p.ID, Leader: p.Leader, Term: p.Term, Applied: p.Applied, Since: p.Since,
			Replicas: make([]api.Replica, len(p.Replicas)), Planned: append([]string{}, p.Planned...), Good: p.Good, Wanted: p.Wanted, Settled: p.Settled}
		for k, r := range p.Replicas {
			at.Replicas[k] = api.Replica(r)
		}
		out.Partitions[i] = at
	}
	for i, g := range v.Groups {
		out.Groups[i] = api.GroupsOfWidth(g)
	}
	return s.writeJSON(c, http.StatusOK, out)
}

func nodesOf(list []replication.NodeStatus) []api.ClusterNode {
	out := make([]api.ClusterNode, len(list))
	for i, n := range list {
		out[i] = api.ClusterNode{ID: n.ID, State: n.State, API: n.API, Peer: n.Peer, Zone: n.Zone, Weight: n.Weight, Incarnation: n.Incarnation,
			MinProtocol: n.MinProtocol, MaxProtocol: n.MaxProtocol, Replicas: n.Replicas, PlannedReplicas: n.PlannedReplicas,
			Groups: n.Groups, PlannedGroups: n.PlannedGroups, Empty: n.Empty, Note: n.Note, Reachable: n.Reachable, Error: n.Error,
			Ready: n.Ready, Full: n.Full, Version: n.Version, Started: n.Started, Usage: usageOf(n.Usage), Leads: n.Leads,
			Stored: api.Stored(n.Stored), Chunks: api.Chunks(n.Chunks), FailedDisks: n.FailedDisks}
	}
	return out
}

func progressOf(p replication.Progress) api.Progress {
	return api.Progress{Done: p.Done(), Planned: p.Planned, Partitions: p.Partitions, PartitionsLeft: p.PartitionsLeft, UnderReplicated: p.UnderReplicated,
		Leaderless: p.Leaderless, Groups: p.Groups, GroupsLeft: p.GroupsLeft, ShortGroups: p.ShortGroups,
		BytesToGo: p.BytesToGo, ShortChunks: p.ShortChunks, LostChunks: p.LostChunks, ReportsToGo: p.ReportsToGo}
}

func settingsOf(s replication.Settings) api.Settings {
	return api.Settings{RF: s.RF, Voters: s.Voters, GoneAfter: s.GoneAfter.String(), Moves: s.Moves, MovesPerNode: s.MovesPerNode,
		GroupMoves: s.GroupMoves, GroupsPerNode: s.GroupsPerNode, Hold: s.Hold, RepairRate: s.RepairRate, RewriteRate: s.RewriteRate}
}

// settings is GET /cluster/settings.
func (s adminAPI) settings(c *gin.Context) error {
	now, err := s.clusterAdmin.Settings(c.Request.Context())
	if err != nil {
		return err
	}
	return s.writeJSON(c, http.StatusOK, settingsOf(now))
}

// configure is PATCH /cluster/settings.
func (s adminAPI) configure(c *gin.Context) error {
	ctx, in, err := request[api.SettingsChange](c, s.Server)
	if err != nil {
		return err
	}
	var gone time.Duration
	if in.GoneAfter != nil {
		if gone, err = time.ParseDuration(*in.GoneAfter); err != nil {
			return object.Errorf(object.KindInvalid, "gone_after is %q: give a duration such as 10m or 90s", *in.GoneAfter)
		}
	}
	now, err := s.clusterAdmin.Configure(ctx, func(to *replication.Settings) {
		for at, v := range map[*int]*int{&to.RF: in.RF, &to.Voters: in.Voters, &to.Moves: in.Moves, &to.MovesPerNode: in.MovesPerNode,
			&to.GroupMoves: in.GroupMoves, &to.GroupsPerNode: in.GroupsPerNode} {
			if v != nil {
				*at = *v
			}
		}
		for at, v := range map[*int64]*int64{&to.RepairRate: in.RepairRate, &to.RewriteRate: in.RewriteRate} {
			if v != nil {
				*at = *v
			}
		}
		if in.GoneAfter != nil {
			to.GoneAfter = gone
		}
		if in.Hold != nil {
			to.Hold = *in.Hold
		}
	})
	if err != nil {
		return err
	}
	return s.writeJSON(c, http.StatusOK, settingsOf(now))
}

// changeNode is PATCH /cluster/nodes/:node.
func (s adminAPI) changeNode(c *gin.Context) error {
	node, err := httpx.DecodeName("node's id", c.Param("node"))
	if err != nil {
		return err
	}
	ctx, in, err := request[api.NodeChange](c, s.Server)
	if err != nil {
		return err
	}
	if in.Weight == nil && in.Zone == nil {
		return object.Errorf(object.KindInvalid, "nothing to change: give weight, zone or both")
	}
	if in.Weight != nil {
		if err := s.clusterAdmin.SetWeight(ctx, node, *in.Weight); err != nil {
			return err
		}
	}
	if in.Zone != nil {
		if err := s.clusterAdmin.SetZone(ctx, node, *in.Zone); err != nil {
			return err
		}
	}
	return s.noContent(c)
}

// drain is POST /cluster/nodes/:node/drain, undrain the DELETE of it, and removeNode
// DELETE /cluster/nodes/:node.
func (s adminAPI) drain(c *gin.Context) error {
	return s.onNode(c, func(ctx context.Context, node string) error { return s.clusterAdmin.Drain(ctx, node, false) })
}

func (s adminAPI) undrain(c *gin.Context) error {
	return s.onNode(c, func(ctx context.Context, node string) error { return s.clusterAdmin.Drain(ctx, node, true) })
}

func (s adminAPI) removeNode(c *gin.Context) error { return s.onNode(c, s.clusterAdmin.Remove) }

// transfer is POST /cluster/partitions/:partition/transfer.
func (s adminAPI) transfer(c *gin.Context) error {
	id, err := strconv.ParseUint(c.Param("partition"), 10, 16)
	if err != nil {
		return object.Errorf(object.KindInvalid, "the partition is %q: give its number, as shown by GET /cluster/partitions", c.Param("partition"))
	}
	ctx, in, err := request[api.LeadershipTransfer](c, s.Server)
	if err != nil {
		return err
	}
	var keep time.Duration
	if in.Keep != "" {
		if keep, err = time.ParseDuration(in.Keep); err != nil || keep <= 0 {
			return object.Errorf(object.KindInvalid, "keep is %q: give a duration such as 10m or 90s", in.Keep)
		}
	}
	leader, err := s.clusterAdmin.TransferLeadership(ctx, object.PartitionID(id), in.Node, keep)
	if err != nil {
		return err
	}
	return s.writeJSON(c, http.StatusOK, api.Leadership{Partition: object.PartitionID(id), Leader: leader})
}

func (s adminAPI) onNode(c *gin.Context, do func(context.Context, string) error) error {
	node, err := httpx.DecodeName("node's id", c.Param("node"))
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	if err := do(ctx, node); err != nil {
		return err
	}
	return s.noContent(c)
}
