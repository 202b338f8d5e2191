package labels

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxCounted bounds the queued directories that are counted in one partition.
	maxCounted      = 1000
	progressTimeout = 2 * time.Second
)

// Progress says what remains to be verified.
type Progress struct {
	// All means that every bucket is marked, and Moving counts those between which directories moved.
	All    bool
	Moving int
	// Partitions have yet to verify what they stored before the upgrade, or did not respond. Names is
	// how many entries they have behind them.
	Partitions int
	Names      uint64
	// Directories is about how many are queued.
	Directories int
}

// Progress returns nil if no bucket is marked.
func (svc *Service) Progress(ctx context.Context) *Progress {
	marks := svc.LocalMarks()
	if !marks.Any() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, progressTimeout)
	defer cancel()
	p := &Progress{All: marks.All || !marks.Started, Moving: len(marks.Buckets)}
	var mu sync.Mutex
	_ = svc.inPartitions(ctx, maxPartitions, func(ctx context.Context, id object.PartitionID) error {
		var own namespace.Marks
		var queue []namespace.Relabeling
		err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			if own, err = v.Marks(); err == nil {
				queue, err = v.Relabelings(maxCounted)
			}
			return err
		})
		mu.Lock()
		defer mu.Unlock()
		if len(queue) > 0 && queue[0].Dir == 0 {
			p.Partitions, p.Names, queue = p.Partitions+1, p.Names+queue[0].Seen, queue[1:]
		} else if err != nil || !own.Started {
			p.Partitions++
		}
		p.Directories += len(queue)
		return nil
	})
	return p
}
