package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Locking returns a request for a lock.
func (p *Pipeline) Locking(ino object.InodeID, l object.Lock) cluster.Locking {
	return orderedLocking{p.Backend.Locking(ino, l), p}
}

// orderedLocking commits the queued calls before it takes or releases a lock.
type orderedLocking struct {
	cluster.Locking
	pipeline *Pipeline
}

func (l orderedLocking) Try(ctx context.Context) (bool, *object.Lock, error) {
	if err := l.pipeline.AwaitTurn(ctx); err != nil {
		return false, nil, err
	}
	return l.Locking.Try(ctx)
}

func (l orderedLocking) Wait(ctx context.Context) (bool, error) {
	if err := l.pipeline.AwaitTurn(ctx); err != nil {
		return false, err
	}
	return l.Locking.Wait(ctx)
}

func (l orderedLocking) Unlock(ctx context.Context) error {
	if err := l.pipeline.Drain(ctx); err != nil {
		return err
	}
	if err := pass(ctx); err != nil {
		return err
	}
	return l.Locking.Unlock(ctx)
}
