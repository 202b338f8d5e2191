package api

// The states of a cluster's health.
const (
	HealthGood        = "good"        // everything works, with all its copies
	HealthDegraded    = "degraded"    // something does not work, and the rest makes up for it
	HealthUnavailable = "unavailable" // some data cannot be read, or cannot be written
)

// ClusterHealth says whether a cluster's nodes, metadata and chunks work.
type ClusterHealth struct {
	State    string   `json:"state"`
	Problems []string `json:"problems,omitempty"` // the worst first; none if the state is good
}

// Outage counts what cannot serve now.
type Outage struct {
	NoMajority       int `json:"no_majority"`       // partitions of whose voters no majority runs
	FullPartitions   int `json:"full_partitions"`   // other partitions, of whose voters no majority has free space
	UnreadableGroups int `json:"unreadable_groups"` // chunk groups with fewer responding nodes than a read needs
	UnwritableGroups int `json:"unwritable_groups"` // chunk groups that cannot form a write quorum
}

// The states of a metadata store that is not sound.
const (
	MetadataDamaged    = "damaged"    // none of the node's replicas counts as working
	MetadataRebuilding = "rebuilding" // the node has a new store, which its peers are filling
)

// MetadataStatus describes a node's metadata store. It is zero if there is nothing to report.
type MetadataStatus struct {
	State    string `json:"state,omitempty"`    // empty if the store is sound
	Problem  string `json:"problem,omitempty"`  // the damage, and what the node or an operator does next
	Stuck    bool   `json:"stuck,omitempty"`    // the node cannot heal by itself
	Rebuilds int    `json:"rebuilds,omitempty"` // recent ones on this disk
}
