// Package cluster serves the status and administration of the cluster.
package cluster

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/health"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	AwaitCheck(ctx context.Context, id string) (replication.CheckStatus, error)
	CancelCheck(ctx context.Context) (replication.CheckStatus, error)
	Clients(ctx context.Context) (replication.ClientListing, error)
	Configure(ctx context.Context, change func(*replication.Settings)) (replication.Settings, error)
	ConfirmClock(now time.Time) error
	Drain(ctx context.Context, node string, undo bool) error
	EvictClient(ctx context.Context, session object.ClientID) (replication.ClientEviction, error)
	FinishUpgrade(ctx context.Context) error
	Grow(ctx context.Context, total int) error
	HoldUpgrade(ctx context.Context, hold bool) error
	Jobs(ctx context.Context) api.Jobs
	LabelProgress(ctx context.Context) *replication.LabelProgress
	LastCheck(ctx context.Context) (replication.CheckStatus, error)
	LoadHistory(ctx context.Context) replication.LoadHistory
	PauseJob(ctx context.Context, name string, pause bool) (api.Jobs, error)
	QuotaEvaders() []string
	Remove(ctx context.Context, node string) error
	RunCheck(ctx context.Context, o replication.CheckOptions) (replication.CheckStatus, error)
	RunJob(ctx context.Context, name, node string) (api.Jobs, error)
	SetWeight(ctx context.Context, node string, weight uint32) error
	SetZone(ctx context.Context, node, zone string) error
	Settings(ctx context.Context) (replication.Settings, error)
	StartCheck(ctx context.Context, o replication.CheckOptions) (replication.CheckStatus, error)
	Status(ctx context.Context) (replication.Status, error)
	TransferLeadership(ctx context.Context, partition object.PartitionID, to string, keep time.Duration) (leader string, err error)
	Upgrade(ctx context.Context) (*replication.UpgradeStatus, error)
	View(ctx context.Context) (*replication.Overview, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Closing context.Context // ends when the shutdown begins
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/cluster", rest.Counted, rest.Read, s.cluster)
	handle("GET", "/cluster/check", rest.Counted, rest.Own, rest.With(checkOptions, s.check))
	handle("POST", "/cluster/checks", rest.Counted, rest.Own, rest.With(checkOptions, s.startCheck))
	handle("DELETE", "/cluster/checks", rest.Counted, rest.Own, s.cancelCheck)
	handle("GET", "/cluster/checks/:check", rest.Counted, rest.Own, rest.With(checkParam, s.awaitCheck))
	handle("GET", "/cluster/clients", rest.Counted, rest.Own, s.listClients)
	handle("DELETE", "/cluster/clients/:session", rest.Counted, rest.Own, rest.With(rest.Session, s.evictClient))
	handle("POST", "/cluster/clock/confirm", rest.Counted, rest.Own, s.confirmClock)
	handle("GET", "/cluster/jobs", rest.Counted, rest.Own, s.jobs)
	handle("PUT", "/cluster/jobs/:job/pause", rest.Counted, rest.Own, rest.With(jobParam, s.pauseJob))
	handle("DELETE", "/cluster/jobs/:job/pause", rest.Counted, rest.Own, rest.With(jobParam, s.pauseJob))
	handle("POST", "/cluster/jobs/:job/run", rest.Counted, rest.Own, rest.With(jobParam, s.runJob))
	handle("GET", "/cluster/load", rest.Counted, rest.Read, s.load)
	handle("GET", "/cluster/nodes", rest.Counted, rest.Read, s.clusterNodes)
	handle("PATCH", "/cluster/nodes/:node", rest.Counted, rest.Own, rest.With(nodeParam, s.changeNode))
	handle("DELETE", "/cluster/nodes/:node", rest.Counted, rest.Own, rest.With(nodeParam, s.removeNode))
	handle("POST", "/cluster/nodes/:node/drain", rest.Counted, rest.Own, rest.With(nodeParam, s.drain))
	handle("DELETE", "/cluster/nodes/:node/drain", rest.Counted, rest.Own, rest.With(nodeParam, s.drain))
	handle("GET", "/cluster/partitions", rest.Counted, rest.Read, s.clusterPartitions)
	handle("POST", "/cluster/partitions", rest.Counted, rest.Own, s.grow)
	handle("POST", "/cluster/partitions/:partition/transfer", rest.Counted, rest.Own, s.transfer)
	handle("GET", "/cluster/settings", rest.Counted, rest.Read, s.settings)
	handle("PATCH", "/cluster/settings", rest.Counted, rest.Own, s.configure)
	handle("GET", "/cluster/upgrade", rest.Counted, rest.Read, s.upgrade)
	handle("POST", "/cluster/upgrade/finish", rest.Counted, rest.Own, s.finishUpgrade)
	handle("PUT", "/cluster/upgrade/hold", rest.Counted, rest.Own, s.holdUpgrade)
	handle("DELETE", "/cluster/upgrade/hold", rest.Counted, rest.Own, s.holdUpgrade)
}

// cluster is GET /cluster. A node that has no map yet reports its own status.
func (s *Service) cluster(c *gin.Context) error {
	ctx := c.Request.Context()
	st, err := s.Node.Status(ctx)
	if err != nil {
		return object.WithOp(err, "cluster", "", "")
	}
	out := Summarize(ctx, st, s.Node.View)
	out.Version, out.Started, out.Ready, out.Usage = st.Version, st.Started, st.Ready, wire.Usage(st.Usage)
	out.Partitions = make([]api.Partition, len(st.Partitions))
	for i, p := range st.Partitions {
		out.Partitions[i] = api.Partition{ID: p.ID, Leader: p.Leader, Term: p.Term, Applied: p.Applied, Durable: p.Durable}
	}
	out.Mirrors, out.Unmirrored, out.Outbound, out.Budget = st.Mirrors, st.Unmirrored, st.Outbound, st.Budget
	out.ClockWarnings = st.ClockWarnings
	if st.Clock.Doubt == "" {
		out.Time = st.Clock.Best.UTC()
	}
	out.QuotaEvaders = len(s.Node.QuotaEvaders())
	out.Labels = (*api.LabelProgress)(s.Node.LabelProgress(ctx))
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// Summarize returns the part of a node's status that describes the whole cluster, with its health.
// If view fails, the node has no map, and promises nothing.
func Summarize(ctx context.Context, st replication.Status, view func(context.Context) (*replication.Overview, error)) api.Cluster {
	out := api.Cluster{Node: st.Node}
	v, err := view(ctx)
	if err != nil {
		v = &replication.Overview{Old: true}
	} else {
		out.Upgrade = upgradeOf(&v.Upgrade)
	}
	for _, f := range st.Faults {
		out.Faults = append(out.Faults, api.Fault{Node: f.Node, Peer: f.Peer, Message: f.String()})
	}
	for _, f := range v.FailingSchedules {
		out.FailingSchedules = append(out.FailingSchedules, api.ScheduleFailure(f))
	}
	for _, d := range v.Disks {
		out.Disks = append(out.Disks, api.Disk(d))
	}
	out.DiskWarning = v.DiskWarning
	out.FailingJobs, out.PausedJobs = v.FailingJobs, v.PausedJobs
	out.Cluster, out.Epoch, out.Old = v.Cluster, v.Epoch, v.Old
	out.Nodes, out.Progress, out.Settings = nodesOf(v.Nodes), progressOf(v.Progress), settingsOf(v.Settings)
	out.Tolerance, out.Outage = (*api.Tolerance)(&v.Tolerance), api.Outage(v.Outage)
	out.Health = health.Of(out)
	return out
}

// confirmClock is POST /cluster/clock/confirm.
func (s *Service) confirmClock(c *gin.Context) error {
	if _, err := rest.Unconditional(c); err != nil {
		return err
	}
	now, err := time.Parse(time.RFC3339, rest.Query(c).Get("now"))
	if err != nil {
		return object.Errorf(object.KindInvalid, "the parameter now must be the current time, such as 2030-01-31T12:00:00Z")
	}
	return s.IO.NoContent(c, s.Node.ConfirmClock(now))
}

// clusterNodes is GET /cluster/nodes.
func (s *Service) clusterNodes(c *gin.Context) error {
	v, err := s.Node.View(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Nodes{Epoch: v.Epoch, Old: v.Old, Nodes: nodesOf(v.Nodes)})
}

// clusterPartitions is GET /cluster/partitions.
func (s *Service) clusterPartitions(c *gin.Context) error {
	v, err := s.Node.View(c.Request.Context())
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
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

func nodesOf(list []replication.NodeStatus) []api.ClusterNode {
	out := make([]api.ClusterNode, len(list))
	for i, n := range list {
		out[i] = api.ClusterNode{ID: n.ID, State: n.State, API: n.API, Peer: n.Peer, Zone: n.Zone, Weight: n.Weight, Incarnation: n.Incarnation,
			MinProtocol: n.MinProtocol, MaxProtocol: n.MaxProtocol, Replicas: n.Replicas, PlannedReplicas: n.PlannedReplicas,
			Groups: n.Groups, PlannedGroups: n.PlannedGroups, Empty: n.Empty, Note: n.Note, Reachable: n.Reachable, Error: n.Error,
			Ready: n.Ready, Full: n.Full, Version: n.Version, Started: n.Started, Usage: wire.Usage(n.Usage), Leads: n.Leads,
			Stored: api.Stored(n.Stored), Chunks: api.Chunks(n.Chunks), FailedDisks: n.FailedDisks, Certificate: api.CertificateExpiry(n.Certificate),
			StalledReplicas: n.StalledReplicas, Problem: n.Problem,
			Metadata: api.MetadataStatus{State: string(n.Metadata.State), Problem: n.Metadata.Problem, Stuck: n.Metadata.Stuck, Rebuilds: n.Metadata.Rebuilds}}
	}
	return out
}

func progressOf(p replication.Progress) api.Progress {
	var recount *api.Recount
	if r := p.Recount; r != nil {
		recount = &api.Recount{Raised: r.Raised, DirectoriesUnchecked: r.DirectoriesUnchecked}
	}
	return api.Progress{Done: p.Done(), Planned: p.Planned, Partitions: p.Partitions, PartitionsLeft: p.PartitionsLeft, UnderReplicated: p.UnderReplicated,
		Leaderless: p.Leaderless, Groups: p.Groups, GroupsLeft: p.GroupsLeft, ShortGroups: p.ShortGroups,
		BytesToGo: p.BytesToGo, ShortChunks: p.ShortChunks, LostChunks: p.LostChunks, ReportsToGo: p.ReportsToGo,
		Adding: p.Adding, Suggested: p.Suggested, Speed: p.Speed, SecondsLeft: int64(p.TimeLeft / time.Second),
		Recount: recount}
}

func settingsOf(s replication.Settings) api.Settings {
	return api.Settings{RF: s.RF, Voters: s.Voters, GoneAfter: s.GoneAfter.String(), Moves: s.Moves, MovesPerNode: s.MovesPerNode,
		GroupMoves: s.GroupMoves, GroupsPerNode: s.GroupsPerNode, Hold: s.Hold, RepairRate: s.RepairRate, RewriteRate: s.RewriteRate,
		Scheme: s.Scheme.String()}
}

// settings is GET /cluster/settings.
func (s *Service) settings(c *gin.Context) error {
	now, err := s.Node.Settings(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, settingsOf(now))
}

// configure is PATCH /cluster/settings.
func (s *Service) configure(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.SettingsChange](c, s.IO)
	if err != nil {
		return err
	}
	var gone time.Duration
	if in.GoneAfter != nil {
		if gone, err = time.ParseDuration(*in.GoneAfter); err != nil {
			return object.Errorf(object.KindInvalid, "gone_after is %q: give a duration such as 10m or 90s", *in.GoneAfter)
		}
	}
	var scheme object.Scheme
	if in.Scheme != nil {
		if scheme, err = object.ParseScheme(*in.Scheme); err != nil {
			return err
		}
	}
	now, err := s.Node.Configure(ctx, func(to *replication.Settings) {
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
		if in.Scheme != nil {
			to.Scheme = scheme
		}
	})
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, settingsOf(now))
}

// changeNode is PATCH /cluster/nodes/:node.
func (s *Service) changeNode(c *gin.Context, node string) error {
	ctx, in, err := rest.JSONMutation[api.NodeChange](c, s.IO)
	if err != nil {
		return err
	}
	if in.Weight == nil && in.Zone == nil {
		return object.Errorf(object.KindInvalid, "nothing to change: give weight, zone or both")
	}
	if in.Weight != nil {
		if err := s.Node.SetWeight(ctx, node, *in.Weight); err != nil {
			return err
		}
	}
	if in.Zone != nil {
		if err := s.Node.SetZone(ctx, node, *in.Zone); err != nil {
			return err
		}
	}
	return s.IO.NoContent(c, nil)
}

// drain is POST /cluster/nodes/:node/drain, and the DELETE that undoes it.
func (s *Service) drain(c *gin.Context, node string) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.Drain(ctx, node, c.Request.Method == http.MethodDelete)
	}
	return s.IO.NoContent(c, err)
}

// removeNode is DELETE /cluster/nodes/:node.
func (s *Service) removeNode(c *gin.Context, node string) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.Remove(ctx, node)
	}
	return s.IO.NoContent(c, err)
}

// grow is POST /cluster/partitions.
func (s *Service) grow(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.Growth](c, s.IO)
	if err != nil {
		return err
	}
	return s.IO.NoContent(c, s.Node.Grow(ctx, in.Partitions))
}

// transfer is POST /cluster/partitions/:partition/transfer.
func (s *Service) transfer(c *gin.Context) error {
	id, err := strconv.ParseUint(c.Param("partition"), 10, 16)
	if err != nil {
		return object.Errorf(object.KindInvalid, "the partition is %q: give its number, as shown by GET /cluster/partitions", c.Param("partition"))
	}
	ctx, in, err := rest.JSONMutation[api.LeadershipTransfer](c, s.IO)
	if err != nil {
		return err
	}
	var keep time.Duration
	if in.Keep != "" {
		if keep, err = time.ParseDuration(in.Keep); err != nil || keep <= 0 {
			return object.Errorf(object.KindInvalid, "keep is %q: give a duration such as 10m or 90s", in.Keep)
		}
	}
	leader, err := s.Node.TransferLeadership(ctx, object.PartitionID(id), in.Node, keep)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Leadership{Partition: object.PartitionID(id), Leader: leader})
}

func nodeParam(c *gin.Context) (string, error) { return httpx.DecodeName("node's id", c.Param("node")) }

// listClients is GET /cluster/clients.
func (s *Service) listClients(c *gin.Context) error {
	list, err := s.Node.Clients(c.Request.Context())
	if err != nil {
		return object.WithOp(err, "list clients", "", "")
	}
	out := api.ClusterClients{Clients: make([]api.ClusterClient, len(list.Clients)), Problems: list.Problems}
	for i, client := range list.Clients {
		out.Clients[i] = api.ClusterClient{
			ID: client.Session.String(), User: client.User, Address: client.Address,
			Directories: client.Directories, Active: client.Active,
			Lease: leaseStateText(client.Lease, client.Lapsed), LockedFiles: client.LockedFiles, KeptFiles: client.KeptFiles,
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

func leaseStateText(state namespace.LeaseState, lapsed bool) string {
	switch {
	case state == 0:
		return "none"
	case state == namespace.LeaseActive && lapsed:
		return "lapsed"
	case state == namespace.LeaseActive:
		return "active"
	}
	return "ending"
}

// evictClient is DELETE /cluster/clients/:session.
func (s *Service) evictClient(c *gin.Context, session object.ClientID) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	e, err := s.Node.EvictClient(ctx, session)
	if err != nil {
		return object.WithOp(err, "evict client", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Eviction(e))
}

// loadPoint is one point of loadHistory.
type loadPoint struct {
	Time     time.Time `json:"time"`
	Requests float64   `json:"requests"`
	Failed   float64   `json:"failed"`
	Sent     float64   `json:"sent"`
	Received float64   `json:"received"`
	P50      float64   `json:"p50,omitempty"`
	P99      float64   `json:"p99,omitempty"`
}

// loadHistory is the response to GET /cluster/load.
type loadHistory struct {
	Points   []loadPoint `json:"points"`
	Problems []string    `json:"problems,omitempty"`
}

// load is GET /cluster/load.
func (s *Service) load(c *gin.Context) error {
	history := s.Node.LoadHistory(c.Request.Context())
	out := loadHistory{Points: make([]loadPoint, len(history.Points)), Problems: history.Problems}
	for i, p := range history.Points {
		out.Points[i] = loadPoint(p)
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}
