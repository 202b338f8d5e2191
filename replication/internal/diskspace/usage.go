package diskspace

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// usageFor bounds the question to the disks: one that hangs in the kernel never answers.
const usageFor = 2 * time.Second

// Usage is the capacity of the disks. KindTimeout: one does not answer. However many ask
// meanwhile, one question is under way.
func (mon *Monitor) Usage(ctx context.Context) (types.Usage, error) {
	u, err := mon.measureOnce(ctx)
	return u.Usage, err
}

// Writable is Usage without the free bytes that writes do not get.
func (mon *Monitor) Writable(ctx context.Context) (types.Usage, error) {
	u, err := mon.measureOnce(ctx)
	u.FreeBytes -= u.held
	return u.Usage, err
}

type measurement struct {
	types.Usage
	held uint64 // of FreeBytes, which writes do not get
}

func (mon *Monitor) measureOnce(ctx context.Context) (measurement, error) {
	ctx, cancel := context.WithTimeout(ctx, usageFor)
	defer cancel()
	select {
	case r := <-mon.asking.DoChan("usage", func() (any, error) { return mon.usage() }):
		if r.Err != nil {
			return measurement{}, r.Err
		}
		return r.Val.(measurement), nil
	case <-ctx.Done():
		return measurement{}, object.Errorf(object.KindTimeout, "a disk of the storage paths does not say how full it is: look whether it hangs: %w", ctx.Err())
	}
}

// chunkOverhead is not told as free: chunks have headers and take whole blocks, and who is told that bytes fit counts on it.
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
	seen := map[uint64]bool{}
	for _, d := range disks {
		if seen[d.Device] {
			continue // two paths on one disk
		}
		seen[d.Device] = true
		u.TotalBytes += d.TotalBytes
		u.FreeBytes += d.FreeBytes
		held := uint64(chunk.DefaultReserve + chunkOverhead)
		if d.Device == meta.Device {
			held += uint64(max(0, mon.MetadataReserve))
		}
		u.held += min(held, d.FreeBytes)
		u.TotalInodes += d.TotalInodes
		u.FreeInodes += d.FreeInodes
	}
	return u, nil
}
