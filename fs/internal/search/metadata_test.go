package search

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
)

const damagedMetadata feature = "damaged-metadata"

// maxMetadataDamages is how often a node heals without an operator.
const maxMetadataDamages = 3

// damageMetadata damages a node's metadata store, while it is stopped or while it runs. The next faults
// strike while it heals.
func damageMetadata(n *nemesis, _ *site, node *simcluster.Node) (undo func()) {
	if n.metadataDamages == maxMetadataDamages {
		return func() {}
	}
	n.metadataDamages++
	n.stop(node) // which writes a table
	if oneIn(n.rng, 2) {
		n.note("FAULT damage", "what", node.Disk.DamageMetadata(n.rng))
		return node.Start
	}
	node.Start()
	return func() {
		if store := node.Store(); store != nil {
			n.note("FAULT damage", "removed", node.Disk.RemoveTable(n.rng))
			n.attempt(func(ctx context.Context) error {
				_, err := store.RunJob(ctx, "metadata-scrub", node.Name)
				return err
			})
		}
	}
}
