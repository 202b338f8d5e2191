package types

// Usage is the capacity of a node's disks, or of the cluster.
type Usage struct {
	TotalBytes, FreeBytes   uint64
	TotalInodes, FreeInodes uint64
	Quota                   bool `json:",omitempty"` // of a bucket whose quota leaves less than the disks have
}

// ChunkStatus is what a node knows of the chunks that it has to hold. Counts are of
// this process.
type ChunkStatus struct {
	UnderReplicated int64 `json:"under_replicated"` // live chunks that this node lacked when it last compared, less what it has fetched
	Corrupt         int64 `json:"corrupt"`          // copies and shards here that were found damaged
	Repaired        int64 `json:"repaired"`         // fetched from other holders, also of groups that moved here
	RepairedBytes   int64 `json:"repaired_bytes"`   // bytes that came over the network for them
	Failed          int64 `json:"failed"`           // repairs that came to nothing several times; the comparisons go on with them
	Lost            int64 `json:"lost"`             // live chunks of which no holder has a good copy
	Dropped         int64 `json:"dropped"`          // files of chunks that moved away
	Waiting         int   `json:"waiting"`          // copies known to be missing or bad, here or at nodes that do not answer, and not dealt with yet
	BytesToGo       int64 `json:"bytes_to_go"`      // that it lacks, and an estimate of those that are to move to it
	MovingGroups    int   `json:"moving_groups"`    // chunk groups of the cluster that are on their way
	MovesLeft       int   `json:"moves_left"`       // slots of groups that are not where the plan has them
	Compared        int64 `json:"compared"`         // when this node last compared all owners' lists with its files, Unix seconds; 0: not yet
	Scrubbed        int64 `json:"scrubbed"`         // when all its chunk files had last been read and checked, Unix seconds; 0: never
	Scrubbing       int64 `json:"scrubbing"`        // how far the scrub that is under way is, 1 to 99 percent; 0: none is
}
