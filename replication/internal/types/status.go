package types

// Usage is the capacity of a node's disks, or of the cluster. It crosses the wire as untagged JSON,
// so its field names are protocol.
type Usage struct {
	TotalBytes, FreeBytes   uint64
	TotalInodes, FreeInodes uint64
	Quota                   bool `json:",omitempty"` // a bucket's quota, not the disks, is the limit
}

// Stored is the disk space that a node's own files take. It is zero if unknown: the node is still
// measuring after its start, or runs an older release.
type Stored struct {
	ChunkBytes    int64 `json:"chunk_bytes"`    // its copies and shards
	MetadataBytes int64 `json:"metadata_bytes"` // its metadata store and WAL, which hold small files too
}

// ChunkStatus describes the chunks that a node must store. Counters start at zero with the process.
type ChunkStatus struct {
	UnderReplicated int64 `json:"under_replicated"` // live chunks missing at the last comparison and not yet fetched
	Corrupt         int64 `json:"corrupt"`          // local copies and shards found damaged
	Repaired        int64 `json:"repaired"`         // chunks fetched from other nodes, for repairs or moves
	RepairedBytes   int64 `json:"repaired_bytes"`   // bytes received for them
	Failed          int64 `json:"failed"`           // repairs that failed repeatedly; comparisons retry them
	Lost            int64 `json:"lost"`             // live chunks with no good copy on any node
	Dropped         int64 `json:"dropped"`          // chunk files deleted after a move
	Waiting         int   `json:"waiting"`          // pending repairs, here or on unreachable nodes
	BytesToGo       int64 `json:"bytes_to_go"`      // bytes missing, plus an estimate of those to move here
	MovingGroups    int   `json:"moving_groups"`    // chunk groups that are moving, cluster-wide
	MovesLeft       int   `json:"moves_left"`       // group slots not yet on their planned node
	Compared        int64 `json:"compared"`         // last full comparison with the owners' lists, Unix seconds; 0: never
	Scrubbed        int64 `json:"scrubbed"`         // last complete scrub, Unix seconds; 0: never
	Scrubbing       int64 `json:"scrubbing"`        // progress of the running scrub, 1 to 99 percent; 0: none
	Rate            int64 `json:"rate"`             // bytes per second that repairs, and moves, may take now
	Speed           int64 `json:"speed"`            // bytes per second that they have lately fetched
	VerifiedSince   int64 `json:"verified_since"`   // every chunk was verified or written after this, in Unix seconds; 0: unknown
}
