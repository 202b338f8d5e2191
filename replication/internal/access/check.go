package access

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/remote"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// catchUpRound gives a replica about a second to apply what is committed; see patience.
	catchUpRound = 8
	// checkWait bounds CheckReplica.
	checkWait = 2 * time.Second
)

// CheckReplica returns nil if another node's replica serves a linearizable read. That node then
// responds, reaches the leader, knows of no damage to its store, and has applied all that was committed
// before the call.
func (p *Partitions) CheckReplica(ctx context.Context, id object.PartitionID, node string) error {
	pt, err := p.partition(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(RequireIntact(ctx), checkWait)
	defer cancel()
	at := &away{p: p, pt: pt}
	r := remote.Open(ctx, func(ctx context.Context, request []byte) ([]byte, error) {
		return at.ask(ctx, node, catchUpRound, request)
	}, id)
	defer r.Close()
	if _, _, err := r.Get([]byte{0}); err != nil { // any key opens the view
		return object.Errorf(object.KindUnavailable, "node %s cannot serve it yet: %w", node, err)
	}
	return nil
}
