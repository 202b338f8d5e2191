package types

// MetadataState says whether a node's metadata store can be trusted. The zero value means that it
// can.
type MetadataState string

const (
	// MetadataDamaged means that the node has found damage, and still has its replicas in that store.
	// None of them counts as working.
	MetadataDamaged MetadataState = "damaged"
	// MetadataRebuilding means that the node has a new store, which its peers are filling.
	MetadataRebuilding MetadataState = "rebuilding"
)

// MetadataStatus describes a node's metadata store.
type MetadataStatus struct {
	State MetadataState `json:"state,omitempty"`
	// Problem names the damage, and what the node or an operator does next. It is empty if there is
	// nothing to report.
	Problem string `json:"problem,omitempty"`
	// Stuck means that the node cannot heal by itself.
	Stuck bool `json:"stuck,omitempty"`
	// Rebuilds counts the recent rebuilds on this disk.
	Rebuilds int `json:"rebuilds,omitempty"`
}
