package replication

import (
	"context"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renaming a directory puts other content under all keys below it, without touching their inodes. The
// directory records the time instead, and reads by key report no earlier Last-Modified than that.

// moveTimes caches Inode.Moved of directories for one rename epoch. Safe for concurrent use.
type moveTimes struct {
	mu    sync.RWMutex
	epoch uint64
	times map[object.InodeID]int64
}

// maxMoveTimes bounds the cache.
const maxMoveTimes = 1 << 16

func (m *moveTimes) get(epoch uint64, dir object.InodeID) (int64, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	at, ok := m.times[dir]
	return at, ok && m.epoch == epoch
}

func (m *moveTimes) set(epoch uint64, dir object.InodeID, at int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.epoch != epoch || m.times == nil || len(m.times) >= maxMoveTimes {
		m.epoch, m.times = epoch, map[object.InodeID]int64{}
	}
	m.times[dir] = at
}

// fenceMove records that directories are being renamed, and then raises the epoch. In that order, a
// time that is read under the new epoch is final.
func (n *Node) fenceMove(ctx context.Context, epoch uint64, moving ...*namespace.Entry) error {
	for _, e := range moving {
		if e.Type != object.TypeDirectory || !n.Upgraded(ctx) {
			continue
		}
		cmd := &namespace.Command{SetAttr: &namespace.SetAttr{Inode: e.Inode, Moving: true}}
		if _, err := n.propose(ctx, e.Inode.Partition(), cmd); err != nil {
			return err
		}
	}
	return n.raiseEpochs(ctx, epoch)
}

// lastMove is when a directory above a place was last renamed, or 0.
func (n *Node) lastMove(ctx context.Context, p *place) (last int64, err error) {
	if p.epoch <= 1 { // no directory ever was
		return 0, nil
	}
	for dir, c := p.dir, p.chain; c != nil; dir, c = c.Parent, c.Up {
		at, ok := n.moveTimes.get(p.epoch, dir)
		if !ok {
			i, err := n.GetAttr(ctx, dir)
			if object.IsKind(err, object.KindStale) {
				return 0, again{err}
			} else if err != nil {
				return 0, err
			}
			at = i.Moved
			n.moveTimes.set(p.epoch, dir, at)
		}
		last = max(last, at)
	}
	return last, nil
}

// movedAt advances the Last-Modified of the caller's copy of a record to a rename above it.
func movedAt(i *object.Inode, at int64) {
	if at != 0 {
		i.Modified = max(i.Modified, at)
	}
}
