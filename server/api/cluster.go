package api

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Cluster is the answer to GET /cluster: the node that answers, and a summary of
// the cluster.
type Cluster struct {
	Node       string      `json:"node"`
	Version    string      `json:"version"`
	Started    time.Time   `json:"started"`
	Ready      bool        `json:"ready"`
	Usage      Usage       `json:"usage"`
	Partitions []Partition `json:"partitions"` // those that this node carries

	// Faults are the nodes that half work and the links that fail, as this node sees them.
	Faults []Fault `json:"faults,omitempty"`
	// FailingSchedules are the first 100 snapshot schedules whose latest attempt failed.
	FailingSchedules []ScheduleFailure `json:"failing_schedules,omitempty"`
	// Mirrors are those of all buckets.
	Mirrors []Mirror `json:"mirrors,omitempty"`
	// Labels is set while the cluster verifies which buckets its files are in.
	Labels *LabelProgress `json:"labels,omitempty"`
	// Upgrade is absent from nodes before 0.4.0, and from one that has no map yet.
	Upgrade *Upgrade `json:"upgrade,omitempty"`

	Cluster  string        `json:"cluster"` // its id
	Epoch    uint64        `json:"epoch"`   // of the cluster's map
	Old      bool          `json:"old"`     // the control group did not answer: this is what the node last heard
	Settings Settings      `json:"settings"`
	Nodes    []ClusterNode `json:"nodes"`
	Progress Progress      `json:"progress"`

	Tolerance *Tolerance `json:"tolerance,omitempty"` // absent from older releases
	Disks     []Disk     `json:"disks,omitempty"`     // of the nodes that responded
	// QuotaEvaders counts the users and providers that can create buckets without a quota, although
	// some bucket has one. Administrators do not count.
	QuotaEvaders int `json:"quota_evaders,omitempty"`
}

// Fault is a node that half works, or a link between two nodes that both work.
type Fault struct {
	Node    string `json:"node"`
	Peer    string `json:"peer,omitempty"` // the other end of a link
	Message string `json:"message"`        // names them, and says what to check
}

// Tolerance says how many more nodes may fail now, whichever they are.
type Tolerance struct {
	Failures int `json:"failures"` // while all data stays readable
	Losses   int `json:"losses"`   // for good, while a copy of all data remains; beyond failures, that takes a recovery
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

// Nodes is the answer to GET /cluster/nodes.
type Nodes struct {
	Epoch uint64        `json:"epoch"`
	Old   bool          `json:"old"`
	Nodes []ClusterNode `json:"nodes"` // by id
}

// ClusterNode is one node of the cluster: what is on record of it, and what it told
// just now.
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
	PlannedReplicas int    `json:"planned_replicas"` // that it shall have
	Groups          int    `json:"groups"`           // chunk groups that name it
	PlannedGroups   int    `json:"planned_groups"`
	Empty           bool   `json:"empty"`          // it can be removed
	Note            string `json:"note,omitempty"` // what stands in the way of what was asked for

	Reachable bool      `json:"reachable"`
	Error     string    `json:"error,omitempty"` // why it is not
	Ready     bool      `json:"ready"`
	Full      bool      `json:"full"` // its disk is down to the reserve
	Version   string    `json:"version,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Usage     Usage     `json:"usage"`
	Stored    Stored    `json:"stored,omitzero"`
	Leads     int       `json:"leads"` // partitions
	Chunks    Chunks    `json:"chunks"`

	FailedDisks int `json:"failed_disks,omitempty"` // data disks that have failed or are missing
}

// Stored is the disk space that a node's own files take, whereas Usage describes its whole disks.
// It is zero if unknown: the node is still measuring after its start, or runs an older release.
type Stored struct {
	ChunkBytes    int64 `json:"chunk_bytes"`    // its copies and shards
	MetadataBytes int64 `json:"metadata_bytes"` // its metadata store and WAL, which hold small files too
}

// Chunks is what a node knows of the chunks that it has to hold; counts are since it
// started.
type Chunks struct {
	UnderReplicated int64 `json:"under_replicated"` // live chunks that it lacked when it last compared, less those fetched since
	Corrupt         int64 `json:"corrupt"`          // copies and shards found damaged
	Repaired        int64 `json:"repaired"`         // fetched from others, also of groups that moved here
	RepairedBytes   int64 `json:"repaired_bytes"`
	Failed          int64 `json:"failed"`        // repairs that came to nothing several times; the comparisons go on with them
	Lost            int64 `json:"lost"`          // live chunks of which no holder has a good copy
	Dropped         int64 `json:"dropped"`       // files of chunks that moved away
	Waiting         int   `json:"waiting"`       // copies known to be missing or bad, here or at nodes that do not answer, and not dealt with yet
	BytesToGo       int64 `json:"bytes_to_go"`   // that it lacks, and an estimate of those that are to move to it
	MovingGroups    int   `json:"moving_groups"` // chunk groups of the cluster that are on their way
	MovesLeft       int   `json:"moves_left"`    // slots of groups that are not where they are planned
	Compared        int64 `json:"compared"`      // when its files were last compared with the owners' lists, Unix seconds; 0: not yet
	Scrubbed        int64 `json:"scrubbed"`      // when all its chunk files had last been read and checked, Unix seconds; 0: never
	Scrubbing       int64 `json:"scrubbing"`     // how far the scrub that is under way is, 1 to 99 percent; 0: none is
	Rate            int64 `json:"rate"`          // bytes per second that repairs, and moves, may take now
	Speed           int64 `json:"speed"`         // bytes per second that they have lately fetched
}

// Placement is the answer to GET /cluster/partitions.
type Placement struct {
	Epoch      uint64            `json:"epoch"`
	Old        bool              `json:"old"`
	Partitions []PlacedPartition `json:"partitions"` // by number; 0 is the control group
	Groups     []GroupsOfWidth   `json:"groups"`
}

// PlacedPartition is where a partition's replicas are, and shall be.
type PlacedPartition struct {
	ID       object.PartitionID `json:"id"`
	Leader   string             `json:"leader,omitempty"`
	Term     uint64             `json:"term"`
	Applied  uint64             `json:"applied"` // at the leader
	Since    uint64             `json:"since"`   // epoch at which its replicas last changed
	Replicas []Replica          `json:"replicas"`
	Planned  []string           `json:"planned"` // nodes, the preferred leader first
	Good     int                `json:"good"`    // replicas in force on nodes that answer
	Wanted   int                `json:"wanted"`
	Settled  bool               `json:"settled"` // all is as planned
}

// Replica is one replica of a partition.
type Replica struct {
	ID    string `json:"id"`
	Node  string `json:"node"`
	State string `json:"state"` // joining, created, learner, promoting, in force, demoting, leaving, removed
	Lost  bool   `json:"lost"`
}

// GroupsOfWidth counts the chunk groups whose chunks have so many holders.
type GroupsOfWidth struct {
	Width   int `json:"width"`
	Groups  int `json:"groups"`
	Stable  int `json:"stable"`
	Joint   int `json:"joint"`   // written at old and new holders
	Copying int `json:"copying"` // joint, and the new holders are being filled
	Behind  int `json:"behind"`  // not as planned
	Short   int `json:"short"`   // a holder is missing or gone
}

// Progress is what is left to do until everything is where it shall be.
type Progress struct {
	Done            bool `json:"done"`
	Planned         bool `json:"planned"` // false: the plan is about to be made anew
	Partitions      int  `json:"partitions"`
	PartitionsLeft  int  `json:"partitions_left"`
	UnderReplicated int  `json:"under_replicated"` // partitions
	Leaderless      int  `json:"leaderless"`
	Groups          int  `json:"groups"`
	GroupsLeft      int  `json:"groups_left"`
	ShortGroups     int  `json:"short_groups"`
	Adding          int  `json:"adding,omitempty"`               // partitions that take no data yet
	Suggested       int  `json:"suggested_partitions,omitempty"` // set if the nodes have outgrown the data partitions

	BytesToGo   int64 `json:"bytes_to_go"`            // of chunks, at the nodes that answered
	ShortChunks int64 `json:"short_chunks"`           // that a holder lacks
	LostChunks  int64 `json:"lost_chunks"`            // that nobody has whole, once for each holder
	ReportsToGo int64 `json:"reports_to_go"`          // of missing or bad copies
	Speed       int64 `json:"speed,omitempty"`        // bytes per second that repairs and moves have lately fetched
	SecondsLeft int64 `json:"seconds_left,omitempty"` // an estimate for BytesToGo; 0: unknown

	// Recount is set from a recovery until all counts have been raised. Nothing is reclaimed meanwhile.
	Recount *Recount `json:"recount,omitempty"`
}

// Recount describes the pass that raises the link counts and chunk references which a recovery has
// left too low.
type Recount struct {
	Raised int64 `json:"raised"` // counts so far
	// WaitsForUpgrade means that the remaining counts can be raised only once the upgrade is finished.
	WaitsForUpgrade bool `json:"waits_for_upgrade"`
	// DirectoriesUnchecked means that the nodes serve although a directory may still have two names.
	DirectoriesUnchecked bool `json:"directories_unchecked,omitempty"`
}

// Settings are the cluster's.
type Settings struct {
	RF            int    `json:"rf"`              // replicas of each partition
	Voters        int    `json:"voters"`          // of the control group
	GoneAfter     string `json:"gone_after"`      // silence after which others take over, such as "10m0s"
	Moves         int    `json:"moves"`           // partitions that move at once
	MovesPerNode  int    `json:"moves_per_node"`  // of them, those that touch one node
	GroupMoves    int    `json:"group_moves"`     // chunk groups that move at once
	GroupsPerNode int    `json:"groups_per_node"` // of them, those that touch one node
	Hold          bool   `json:"hold"`            // no chunk's data is dropped; set by a recovery
	// Of each node, in bytes a second; 0: its own, which for repairs follows the clients' load.
	RepairRate  int64 `json:"repair_rate"`  // of mending chunks, and as much again of moving them
	RewriteRate int64 `json:"rewrite_rate"` // of rewriting what is of a bucket whose storage has changed
}

// SettingsChange is the body of PATCH /cluster/settings; nil leaves a setting as it is.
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
}

// NodeChange is the body of PATCH /cluster/nodes/NODE; nil leaves a field as it is.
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
	Node string `json:"node,omitempty"` // that is to lead; "": any other that can
	Keep string `json:"keep,omitempty"` // how long before it goes back to the preferred node, as "10m"; "": ten minutes
}

// Leadership is the answer to it: who leads now.
type Leadership struct {
	Partition object.PartitionID `json:"partition"`
	Leader    string             `json:"leader"`
}

// Cluster tells of the node that answers, and of the cluster.
func (c *Client) Cluster(ctx context.Context) (s Cluster, err error) {
	return s, c.doJSON(ctx, &call{op: "cluster", method: "GET", path: "/cluster"}, &s)
}

// ClusterNodes lists the nodes, removed ones among them.
func (c *Client) ClusterNodes(ctx context.Context) (n Nodes, err error) {
	return n, c.doJSON(ctx, &call{op: "nodes", method: "GET", path: "/cluster/nodes"}, &n)
}

// ClusterPartitions tells where every partition's replicas are.
func (c *Client) ClusterPartitions(ctx context.Context) (p Placement, err error) {
	return p, c.doJSON(ctx, &call{op: "partitions", method: "GET", path: "/cluster/partitions"}, &p)
}

// Drain begins to empty a node, or (undo) takes that back. It returns when that is
// on record; ClusterNodes shows when the node is empty.
func (c *Client) Drain(ctx context.Context, node string, undo bool) error {
	method := "POST"
	if undo {
		method = "DELETE"
	}
	return c.doJSON(ctx, &call{op: "drain", method: method, path: nodePath(node) + "/drain"}, nil)
}

// RemoveNode ends a node's membership for ever; KindBusy says what to wait for.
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

// Grow raises the number of data partitions. It returns when that is on record; they take data once
// Progress.Adding is 0. To repeat it is harmless.
func (c *Client) Grow(ctx context.Context, partitions int) error {
	k, err := (&call{op: "add partitions", method: "POST", path: "/cluster/partitions"}).withJSON(Growth{partitions})
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// TransferLeadership has another node lead a partition for a while, and returns which.
// KindBusy, KindInvalid and KindNotFound say why that node cannot; to repeat it is harmless.
func (c *Client) TransferLeadership(ctx context.Context, partition object.PartitionID, to LeadershipTransfer) (l Leadership, err error) {
	k, err := (&call{op: "transfer leadership", method: "POST", path: fmt.Sprintf("/cluster/partitions/%d/transfer", partition)}).withJSON(to)
	if err != nil {
		return l, err
	}
	return l, c.doJSON(ctx, k, &l)
}

// Diagnosis opens what a node knows of itself, a tar archive without secrets. The caller closes it.
func (c *Client) Diagnosis(ctx context.Context) (io.ReadCloser, error) {
	resp, err := c.do(ctx, &call{op: "diagnose", method: "GET", path: "/diagnosis", anyState: true})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// ClusterSettings are the cluster's settings.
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
