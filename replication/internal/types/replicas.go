package types

import "github.com/skshohagmiah/bucketdb/storage/object"

// ReplicaReport is what a node reports about its replicas.
type ReplicaReport struct {
	// Running has those that are open, have not stopped and do not hang.
	Running map[object.PartitionID]RunningReplica `json:"running"`
}

// RunningReplica describes the progress of a replica.
type RunningReplica struct {
	Generation uint64 `json:"g,omitempty"` // of its ID
	Applied    uint64 `json:"a"`
	// Due is an index that it applied so long ago that every working replica has it by now.
	Due uint64 `json:"d,omitempty"`
}
