package api

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Cluster is the response to GET /cluster. It describes the responding node and summarizes the
// cluster.
type Cluster struct {
	Node       string      `json:"node"`
	Version    string      `json:"version"`
	Started    time.Time   `json:"started"`
	Ready      bool        `json:"ready"`
	Usage      Usage       `json:"usage"`
	Partitions []Partition `json:"partitions"` // those of which this node has a replica

	// Time is the node's trusted time. It is absent while the node doubts the date.
	Time time.Time `json:"time,omitzero"`
	// ClockWarnings describe that doubt, and the nodes whose clocks are off.
	ClockWarnings []string `json:"clock_warnings,omitempty"`
	// Faults are the degraded nodes and failing links, as this node sees them.
	Faults []Fault `json:"faults,omitempty"`
	// FailingSchedules are the first 100 snapshot schedules whose latest attempt failed.
	FailingSchedules []ScheduleFailure `json:"failing_schedules,omitempty"`
	// FailingJobs names the background jobs that keep failing on some node, and PausedJobs the paused ones.
	FailingJobs []string `json:"failing_jobs,omitempty"`
	PausedJobs  []string `json:"paused_jobs,omitempty"`
	// Mirrors are those of all buckets.
	Mirrors []Mirror `json:"mirrors,omitempty"`
	// Unmirrored are the buckets whose changes reach no other site, if the cluster has a remote.
	Unmirrored []UnmirroredBucket `json:"unmirrored,omitempty"`
	// Outbound is the mirror of all buckets from this cluster, if it has one.
	Outbound *SiteOutbound `json:"outbound,omitempty"`
	// Budget is that of the site which this cluster accepts, if there is one.
	Budget *SiteBudget `json:"budget,omitempty"`
	// Labels is set while the cluster verifies which buckets its files are in.
	Labels *LabelProgress `json:"labels,omitempty"`
	// Upgrade is absent from a node that has no map yet.
	Upgrade *Upgrade `json:"upgrade,omitempty"`

	Cluster  string        `json:"cluster"` // its ID
	Epoch    uint64        `json:"epoch"`   // of the cluster's map
	Old      bool          `json:"old"`     // the control group did not respond, so this is the node's last known state
	Settings Settings      `json:"settings"`
	Nodes    []ClusterNode `json:"nodes"`
	Progress Progress      `json:"progress"`

	Health    ClusterHealth `json:"health,omitzero"`
	Outage    Outage        `json:"outage,omitzero"`
	Tolerance *Tolerance    `json:"tolerance,omitempty"`
	Disks     []Disk        `json:"disks,omitempty"` // of the nodes that responded
	// DiskWarning is set for a lone node with several disks. It names the risk, and says what to do.
	DiskWarning string `json:"disk_warning,omitempty"`
	// QuotaEvaders counts the users and providers that can create buckets without a quota, although
	// some bucket has one. Administrators do not count.
	QuotaEvaders int `json:"quota_evaders,omitempty"`
}

// Fault is a degraded node, or a failing link between two healthy nodes.
type Fault struct {
	Node    string `json:"node"`
	Peer    string `json:"peer,omitempty"` // the other end of a link
	Message string `json:"message"`        // names them, and says what to check
}

// Tolerance says how many more nodes, and how many zones, may fail now, whichever they are.
type Tolerance struct {
	Failures int `json:"failures"` // while all data stays readable
	Losses   int `json:"losses"`   // permanently, while a copy of all data remains; more than Failures need a recovery

	WriteFailures int `json:"write_failures"` // while all buckets stay writable
	// ReadLimit and WriteLimit name the partition or the scheme that limits Failures and WriteFailures.
	ReadLimit  string `json:"read_limit,omitempty"`
	WriteLimit string `json:"write_limit,omitempty"`

	// Zones counts the zones of the nodes; those that name none are one zone.
	Zones int `json:"zones,omitempty"`
	// ZoneFailures and ZoneWriteFailures are Failures and WriteFailures for whole zones.
	ZoneFailures      int `json:"zone_failures"`
	ZoneWriteFailures int `json:"zone_write_failures"`
	// ZoneLimit names the partition or the scheme that limits the lower of those two.
	ZoneLimit string `json:"zone_limit,omitempty"`
}

// Disk is one data disk of a node.
type Disk struct {
	Node       string `json:"node,omitempty"`
	ID         string `json:"id"`
	Path       string `json:"path"`
	State      string `json:"state"`             // ok, draining, failed, missing, unused, removed
	Problem    string `json:"problem,omitempty"` // what is wrong, and what to do
	TotalBytes uint64 `json:"total_bytes"`       // 0 if unknown
	FreeBytes  uint64 `json:"free_bytes"`
}

// Nodes is the response to GET /cluster/nodes.
type Nodes struct {
	Epoch uint64        `json:"epoch"`
	Old   bool          `json:"old"`
	Nodes []ClusterNode `json:"nodes"` // sorted by ID
}

// ClusterNode describes a node: its entry in the cluster's map, and its current status.
type ClusterNode struct {
	ID          string `json:"id"`
	State       string `json:"state"`          // joining, up, draining, gone, removed
	API         string `json:"api,omitempty"`  // host:port, for clients
	Peer        string `json:"peer,omitempty"` // host:port, for other nodes
	Zone        string `json:"zone,omitempty"`
	Weight      uint32 `json:"weight"`
	Incarnation string `json:"incarnation,omitempty"` // of its process
	MinProtocol uint64 `json:"min_protocol"`          // between nodes
	MaxProtocol uint64 `json:"max_protocol"`

	Replicas        int    `json:"replicas"`         // of partitions
	PlannedReplicas int    `json:"planned_replicas"` // that the plan gives it
	Groups          int    `json:"groups"`           // chunk groups that include it
	PlannedGroups   int    `json:"planned_groups"`
	Empty           bool   `json:"empty"`          // it can be removed
	Note            string `json:"note,omitempty"` // what delays a requested change

	Reachable bool      `json:"reachable"`
	Error     string    `json:"error,omitempty"` // why it is unreachable
	Ready     bool      `json:"ready"`
	Full      bool      `json:"full"` // its disk is down to the reserve
	Version   string    `json:"version,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Usage     Usage     `json:"usage"`
	Stored    Stored    `json:"stored,omitzero"`
	Leads     int       `json:"leads"` // partitions
	Chunks    Chunks    `json:"chunks"`

	FailedDisks int `json:"failed_disks,omitempty"` // data disks that have failed or are missing

	Metadata MetadataStatus `json:"metadata,omitzero"`
	// StalledReplicas counts its replicas in force that are closed, have stopped or stay behind.
	StalledReplicas int `json:"stalled_replicas,omitempty"`
	// Problem says what is wrong with its metadata store, its log or a replica, and what to do.
	Problem string `json:"problem,omitempty"`

	Certificate CertificateExpiry `json:"certificate,omitzero"`
}

// Stored is the disk space that a node's own files take, whereas Usage describes its whole disks.
// It is zero if unknown: the node is still measuring after its start.
type Stored struct {
	ChunkBytes    int64 `json:"chunk_bytes"`    // its copies and shards
	MetadataBytes int64 `json:"metadata_bytes"` // its metadata store and WAL, which hold small files too
}

// Chunks reports the health of the chunks that a node must store. Its counters start with the
// node's process.
type Chunks struct {
	UnderReplicated int64 `json:"under_replicated"` // live chunks that it lacked at the last comparison, less those fetched since
	Corrupt         int64 `json:"corrupt"`          // copies and shards found damaged
	Repaired        int64 `json:"repaired"`         // fetched from others, also of groups that moved here
	RepairedBytes   int64 `json:"repaired_bytes"`
	Failed          int64 `json:"failed"`         // repairs that failed repeatedly; later comparisons retry them
	Lost            int64 `json:"lost"`           // live chunks of which no node has a good copy
	Dropped         int64 `json:"dropped"`        // files of chunks that moved away
	Waiting         int   `json:"waiting"`        // known missing or bad copies, here or on unreachable nodes, that await repair
	BytesToGo       int64 `json:"bytes_to_go"`    // that it lacks, and an estimate of those that are to move to it
	MovingGroups    int   `json:"moving_groups"`  // chunk groups of the cluster that are moving
	MovesLeft       int   `json:"moves_left"`     // slots of groups that are not where they are planned
	Compared        int64 `json:"compared"`       // when its files were last compared with the metadata, in Unix seconds; 0 if never
	Scrubbed        int64 `json:"scrubbed"`       // when the last scrub of all its chunks ended, in Unix seconds; 0 if never
	Scrubbing       int64 `json:"scrubbing"`      // the progress of the running scrub, from 1 to 99 percent; 0 if none runs
	Rate            int64 `json:"rate"`           // the current limit for repairs, and for moves, in bytes per second
	Speed           int64 `json:"speed"`          // their recent throughput, in bytes per second
	VerifiedSince   int64 `json:"verified_since"` // every chunk was verified or written after this time, in Unix seconds; 0 if unknown
}

// Placement is the response to GET /cluster/partitions.
type Placement struct {
	Epoch      uint64            `json:"epoch"`
	Old        bool              `json:"old"`
	Partitions []PlacedPartition `json:"partitions"` // by number; 0 is the control group
	Groups     []GroupsOfWidth   `json:"groups"`
}

// PlacedPartition lists the current and the planned replicas of a partition.
type PlacedPartition struct {
	ID       object.PartitionID `json:"id"`
	Leader   string             `json:"leader,omitempty"`
	Term     uint64             `json:"term"`
	Applied  uint64             `json:"applied"` // at the leader
	Since    uint64             `json:"since"`   // epoch at which its replicas last changed
	Replicas []Replica          `json:"replicas"`
	Planned  []string           `json:"planned"` // nodes, the preferred leader first
	Good     int                `json:"good"`    // replicas in force that run and keep up
	Wanted   int                `json:"wanted"`
	Settled  bool               `json:"settled"` // the replicas match the plan
}

// Replica is one replica of a partition.
type Replica struct {
	ID    string `json:"id"`
	Node  string `json:"node"`
	State string `json:"state"` // joining, created, learner, promoting, in force, demoting, leaving, removed
	Lost  bool   `json:"lost"`
}

// GroupsOfWidth counts the chunk groups that place each chunk on the same number of nodes.
type GroupsOfWidth struct {
	Width   int `json:"width"`
	Groups  int `json:"groups"`
	Stable  int `json:"stable"`
	Joint   int `json:"joint"`   // written to both their old and their new nodes
	Copying int `json:"copying"` // joint, and being copied to the new nodes
	Behind  int `json:"behind"`  // not yet as planned
	Short   int `json:"short"`   // with a node that is missing or gone
}

// Progress is the work that remains until the placement matches the plan.
type Progress struct {
	Done            bool `json:"done"`
	Planned         bool `json:"planned"` // false if the plan is about to be recomputed
	Partitions      int  `json:"partitions"`
	PartitionsLeft  int  `json:"partitions_left"`
	UnderReplicated int  `json:"under_replicated"` // partitions
	Leaderless      int  `json:"leaderless"`
	Groups          int  `json:"groups"`
	GroupsLeft      int  `json:"groups_left"`
	ShortGroups     int  `json:"short_groups"`
	Adding          int  `json:"adding,omitempty"`               // partitions that take no data yet
	Suggested       int  `json:"suggested_partitions,omitempty"` // set if the nodes have outgrown the data partitions

	BytesToGo   int64 `json:"bytes_to_go"`            // of chunks, on the nodes that responded
	ShortChunks int64 `json:"short_chunks"`           // that one of their nodes lacks
	LostChunks  int64 `json:"lost_chunks"`            // that no node has intact, counted once for each of their nodes
	ReportsToGo int64 `json:"reports_to_go"`          // of missing or bad copies
	Speed       int64 `json:"speed,omitempty"`        // the recent throughput of repairs and moves, in bytes per second
	SecondsLeft int64 `json:"seconds_left,omitempty"` // an estimate for BytesToGo; 0 if unknown

	// Recount is set from a recovery until all counts have been raised. Nothing is reclaimed meanwhile.
	Recount *Recount `json:"recount,omitempty"`
}

// Recount describes the pass that raises the link counts and chunk references which a recovery has
// left too low.
type Recount struct {
	Raised int64 `json:"raised"` // counts so far
	// WaitsForUpgrade is always false.
	WaitsForUpgrade bool `json:"waits_for_upgrade"`
	// DirectoriesUnchecked means that the nodes serve although a directory may still have two names.
	DirectoriesUnchecked bool `json:"directories_unchecked,omitempty"`
}

// Settings are the settings of a cluster.
type Settings struct {
	RF            int    `json:"rf"`              // replicas of each partition
	Voters        int    `json:"voters"`          // of the control group
	GoneAfter     string `json:"gone_after"`      // how long a node may be silent before it is replaced, such as "10m0s"
	Moves         int    `json:"moves"`           // partitions that move at once
	MovesPerNode  int    `json:"moves_per_node"`  // those of them that involve one node
	GroupMoves    int    `json:"group_moves"`     // chunk groups that move at once
	GroupsPerNode int    `json:"groups_per_node"` // those of them that involve one node
	Hold          bool   `json:"hold"`            // no chunk's data is dropped; set by a recovery
	// These limit each node, in bytes per second. With 0 a node chooses, and adapts repairs to the
	// clients' load.
	RepairRate  int64 `json:"repair_rate"`  // for repairs, and separately for moves
	RewriteRate int64 `json:"rewrite_rate"` // for rewriting a bucket whose storage scheme has changed
	// Scheme is the storage scheme of new buckets, such as "rs:4+2".
	Scheme string `json:"scheme,omitempty"`
}

// SettingsChange is the body of PATCH /cluster/settings. A nil field leaves its setting unchanged.
type SettingsChange struct {
	RF            *int    `json:"rf,omitempty"`
	Voters        *int    `json:"voters,omitempty"`
	GoneAfter     *string `json:"gone_after,omitempty"`
	Moves         *int    `json:"moves,omitempty"`
	MovesPerNode  *int    `json:"moves_per_node,omitempty"`
	GroupMoves    *int    `json:"group_moves,omitempty"`
	GroupsPerNode *int    `json:"groups_per_node,omitempty"`
	Hold          *bool   `json:"hold,omitempty"`
	RepairRate    *int64  `json:"repair_rate,omitempty"`
	RewriteRate   *int64  `json:"rewrite_rate,omitempty"`
	Scheme        *string `json:"scheme,omitempty"`
}

// NodeChange is the body of PATCH /cluster/nodes/NODE. A nil field is left unchanged.
type NodeChange struct {
	Weight *uint32 `json:"weight,omitempty"`
	Zone   *string `json:"zone,omitempty"`
}

// Growth is the body of POST /cluster/partitions.
type Growth struct {
	Partitions int `json:"partitions"` // the new number of data partitions
}

// LeadershipTransfer is the body of POST /cluster/partitions/PARTITION/transfer.
type LeadershipTransfer struct {
	Node string `json:"node,omitempty"` // the new leader; "" means any other eligible node
	Keep string `json:"keep,omitempty"` // the time until the preferred node leads again, such as "10m", which is the default
}

// Leadership is the response to a LeadershipTransfer. It names the current leader.
type Leadership struct {
	Partition object.PartitionID `json:"partition"`
	Leader    string             `json:"leader"`
}

// Cluster describes the responding node and the cluster.
func (c *Client) Cluster(ctx context.Context) (s Cluster, err error) {
	return s, c.doJSON(ctx, &call{op: "cluster", method: "GET", path: "/cluster"}, &s)
}

// ClusterNodes lists the nodes, including removed ones.
func (c *Client) ClusterNodes(ctx context.Context) (n Nodes, err error) {
	return n, c.doJSON(ctx, &call{op: "nodes", method: "GET", path: "/cluster/nodes"}, &n)
}

// ClusterPartitions returns the placement of every partition's replicas.
func (c *Client) ClusterPartitions(ctx context.Context) (p Placement, err error) {
	return p, c.doJSON(ctx, &call{op: "partitions", method: "GET", path: "/cluster/partitions"}, &p)
}

// Drain begins to move all data off a node, or cancels that if undo is set. It returns once the
// request is stored; ClusterNodes shows when the node is empty.
func (c *Client) Drain(ctx context.Context, node string, undo bool) error {
	method := "POST"
	if undo {
		method = "DELETE"
	}
	return c.doJSON(ctx, &call{op: "drain", method: method, path: nodePath(node) + "/drain"}, nil)
}

// RemoveNode removes a node from the cluster permanently. A KindBusy error says what to wait for.
func (c *Client) RemoveNode(ctx context.Context, node string) error {
	// The answer takes over five seconds when the node is silent.
	return c.doJSON(ctx, &call{op: "remove", method: "DELETE", path: nodePath(node), slow: true}, nil)
}

// ChangeNode changes a node's weight or zone.
func (c *Client) ChangeNode(ctx context.Context, node string, change NodeChange) error {
	k, err := (&call{op: "change node", method: "PATCH", path: nodePath(node)}).withJSON(change)
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// Grow raises the number of data partitions. It returns once the request is stored; the new
// partitions take data when Progress.Adding is 0. It is safe to repeat.
func (c *Client) Grow(ctx context.Context, partitions int) error {
	k, err := (&call{op: "add partitions", method: "POST", path: "/cluster/partitions"}).withJSON(Growth{partitions})
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// TransferLeadership makes another node the leader of a partition for a limited time, and returns
// that node. It fails with KindBusy, KindInvalid or KindNotFound if the node cannot lead. It is
// safe to repeat.
func (c *Client) TransferLeadership(ctx context.Context, partition object.PartitionID, to LeadershipTransfer) (l Leadership, err error) {
	k, err := (&call{op: "transfer leadership", method: "POST", path: fmt.Sprintf("/cluster/partitions/%d/transfer", partition)}).withJSON(to)
	if err != nil {
		return l, err
	}
	return l, c.doJSON(ctx, k, &l)
}

// Diagnosis returns a tar archive of a node's diagnostic data, without secrets. The caller must
// close it.
func (c *Client) Diagnosis(ctx context.Context) (io.ReadCloser, error) {
	resp, err := c.do(ctx, &call{op: "diagnose", method: "GET", path: "/diagnosis", anyState: true})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// ClusterSettings returns the cluster's settings.
func (c *Client) ClusterSettings(ctx context.Context) (s Settings, err error) {
	return s, c.doJSON(ctx, &call{op: "settings", method: "GET", path: "/cluster/settings"}, &s)
}

// Configure changes settings and returns all of them.
func (c *Client) Configure(ctx context.Context, change SettingsChange) (s Settings, err error) {
	k, err := (&call{op: "settings", method: "PATCH", path: "/cluster/settings"}).withJSON(change)
	if err != nil {
		return s, err
	}
	return s, c.doJSON(ctx, k, &s)
}

func nodePath(node string) string { return "/cluster/nodes/" + EscapeKey(node) }

// LabelProgress says what remains of verifying which buckets files are in.
type LabelProgress struct {
	// All means that every bucket is being verified after an upgrade. Moving counts the buckets
	// between which directories have moved.
	All    bool `json:"all"`
	Moving int  `json:"moving"`
	// Partitions have yet to finish after an upgrade, and have verified so many Names.
	Partitions int    `json:"partitions"`
	Names      uint64 `json:"names"`
	// Directories is about how many wait to be relabeled.
	Directories int `json:"directories"`
}
