package simcluster

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

// LeaveSpace fills the node's disk until it offers about so many bytes to writers. Disk.LeaveFree(0)
// undoes that. The node notices either within a second.
func (n *Node) LeaveSpace(bytes int64) {
	const withheld = chunk.DefaultReserve + 4<<20 // for deletions, and for the overhead of chunks
	n.Disk.LeaveFree(uint64(bytes + withheld + max(0, cmp.Or(n.config.MetadataReserve, replication.DefaultMetadataReserve))))
}
