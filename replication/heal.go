package replication

import "github.com/skshohagmiah/bucketdb/replication/internal/types"

// metadataStatus describes this node's metadata store.
func (n *Node) metadataStatus() types.MetadataStatus {
	if err := n.meta.Damage(); err != nil {
		return types.MetadataStatus{State: types.MetadataDamaged, Problem: err.Error(), Stuck: true}
	}
	return types.MetadataStatus{}
}
