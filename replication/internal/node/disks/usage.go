package disks

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// usageTimeout bounds a measurement, because a disk that hangs in the kernel never responds.
const usageTimeout = 2 * time.Second

// Usage returns the capacity of the chunk disks. Concurrent calls share one measurement. It fails
// with KindTimeout if a disk does not respond.
func (mon *Monitor) Usage(ctx context.Context) (types.Usage, error) {
	u, err := mon.measureOnce(ctx)
	return u.Usage, err
}

// Writable returns Usage without the free bytes that are reserved.
func (mon *Monitor) Writable(ctx context.Context) (types.Usage, error) {
	u, err := mon.measureOnce(ctx)
	u.FreeBytes -= u.reserved
	return u.Usage, err
}

type measurement struct {
	types.Usage
	reserved uint64 // the part of FreeBytes that writes cannot use
}

func (mon *Monitor) measureOnce(ctx context.Context) (measurement, error) {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	select {
	case r := <-mon.inFlight.DoChan("usage", func() (any, error) { return mon.usage() }):
		if r.Err != nil {
			return measurement{}, r.Err
		}
		return r.Val.(measurement), nil
	case <-ctx.Done():
		return measurement{}, object.Errorf(object.KindTimeout,
			"a disk of the storage paths does not report its free space: check whether it hangs: %w", ctx.Err())
	}
}

// chunkOverhead is withheld from the writable space. Chunks have headers and fill whole blocks, and
// clients rely on the reported bytes fitting.
const chunkOverhead = 4 << 20

func (mon *Monitor) usage() (measurement, error) {
	disks, err := mon.Store.Usage()
	if err != nil {
		return measurement{}, err
	}
	meta, err := mon.FS.Usage(OpRead, mon.MetadataPath)
	if err != nil {
		return measurement{}, err
	}
	var u measurement
	for _, d := range pools(disks) {
		u.TotalBytes += d.TotalBytes
		u.FreeBytes += d.FreeBytes
		reserved := uint64(chunk.DefaultReserve + chunkOverhead)
		if d.Device == meta.Device {
			reserved += uint64(max(0, mon.MetadataReserve))
		}
		u.reserved += min(reserved, d.FreeBytes)
		u.TotalInodes += d.TotalInodes
		u.FreeInodes += d.FreeInodes
	}
	return u, nil
}
