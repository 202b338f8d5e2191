package disks

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

const (
	// metadataInterval is how often the metadata is measured.
	metadataInterval = 30 * time.Second
	// The chunk store reads its directories to find files that were removed or restored behind its
	// back. It waits for timePerSeek for each seek of that, which is a five-hundredth of what a hard
	// disk can do, within these bounds.
	timePerSeek                          = 4 * time.Second
	minChunksInterval, maxChunksInterval = time.Hour, 24 * time.Hour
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

func (mon *Monitor) measureChunks(ctx context.Context) (next time.Duration, _ error) {
	if err := mon.Store.Measure(ctx); err != nil {
		return 0, err
	}
	return min(max(time.Duration(mon.Store.SeeksToMeasure())*timePerSeek, minChunksInterval), maxChunksInterval), nil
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
