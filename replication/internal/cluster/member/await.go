package member

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MapPoll is the polling interval while waiting for a newer map.
const MapPoll = 20 * time.Millisecond

// stateWait bounds the wait for the adopted state to catch up with a change, such as a bucket's
// scheme or quota.
const stateWait = 10 * time.Second

// AwaitState waits up to stateWait until the adopted state satisfies cond.
func (m *Member) AwaitState(ctx context.Context, cond func(*control.State) bool) error {
	satisfied := func() bool { s := m.State(); return s != nil && cond(s) }
	if satisfied() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stateWait)
	defer cancel()
	tick := time.NewTicker(MapPoll)
	defer tick.Stop()
	for !satisfied() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// AwaitEpoch waits until this node has adopted a map of at least that epoch.
func (m *Member) AwaitEpoch(ctx context.Context, epoch uint64) error {
	tick := time.NewTicker(MapPoll)
	defer tick.Stop()
	for {
		if s := m.State(); s != nil && s.Epoch >= epoch {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return object.Errorf(object.KindUnavailable,
				"this node has not received epoch %d of the cluster map yet: try again: %w", epoch, ctx.Err())
		}
	}
}

// AwaitScheme waits until the adopted map lists a storage scheme. A chunk placement of the right
// width is not enough, because chunk moves rely on its list of schemes.
func (m *Member) AwaitScheme(ctx context.Context, s object.Scheme) error {
	if s == object.DefaultScheme {
		return nil
	}
	if err := m.AwaitState(ctx, func(state *control.State) bool { return HasScheme(state, s) }); err != nil {
		return object.Errorf(object.KindUnavailable,
			"this node's cluster map has no placement for scheme %s yet: try again: %w", s, err)
	}
	return nil
}

// HasScheme reports whether s allows writing chunks with a scheme. s may be nil.
func HasScheme(s *control.State, scheme object.Scheme) bool {
	l := (*control.Layout)(nil)
	if s != nil {
		l = s.Layout(scheme.Width())
	}
	return l != nil && l.Retiring == 0 && slices.Contains(l.Schemes, DataShards(scheme))
}

// DataShards returns a scheme's data shards as the control state counts them: 0 for full copies.
func DataShards(s object.Scheme) int {
	if s.Copies() {
		return 0
	}
	data, _ := s.Split()
	return data
}
