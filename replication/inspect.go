package replication

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stores implements inject.Stores.
type stores struct{ node *Node }

func (s stores) CountChunks(ctx context.Context) (count int, err error) {
	owners, err := s.node.chunks.Partitions()
	for _, p := range owners {
		err = errors.Join(err, s.node.chunks.Each(ctx, p, object.ChunkID{}, func(object.ChunkID) error {
			count++
			return nil
		}))
	}
	return count, err
}

func (s stores) EachKey(visit func(control bool, key []byte)) (err error) {
	for _, p := range s.node.coord.Partitions() {
		if p.Local() == nil {
			continue
		}
		records := s.node.meta.Partition(p.ID).View()
		err = errors.Join(err, records.Ascend(nil, nil, func(key, _ []byte) (bool, error) {
			visit(p.ID == object.Control, key)
			return true, nil
		}), records.Close())
	}
	return err
}

func (s stores) WatchProposals(see func(entry []byte)) { s.node.coord.Hooks.Watch.Store(&see) }
