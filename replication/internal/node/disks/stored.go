package disks

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

const (
	// metadataInterval is how often the metadata is measured.
	metadataInterval = 30 * time.Second
	// chunksInterval is how often the chunk store reads its directories, to find files that were
	// removed or restored behind its back.
	chunksInterval = 24 * time.Hour
)

// Stored returns the space that this node's own files take, without reading a disk. It is zero
// until the first measurements have ended.
func (mon *Monitor) Stored() types.Stored {
	chunks, known := mon.Store.Size()
	metadata := mon.metadataBytes.Load()
	if !known || metadata == 0 {
		return types.Stored{}
	}
	return types.Stored{ChunkBytes: chunks, MetadataBytes: metadata}
}

func (mon *Monitor) measureMetadata(context.Context) error {
	if _, known := mon.Store.Size(); !known && mon.metadataBytes.Load() != 0 { // a catalog was damaged
		mon.Remeasure.Notify()
	}
	bytes, err := mon.MetadataSize()
	if err == nil {
		mon.metadataBytes.Store(bytes)
	}
	return err
}
