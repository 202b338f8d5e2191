package access

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file limits the use of a replica whose store is damaged. See "Damaged replicas" in DESIGN.md.

type intactKey struct{}

// intactFlag carries RequireIntact in the round of a view request. Release 0.4.0 takes it for a late
// round.
const intactFlag = 0x80

// RequireIntact returns a context whose views are never opened on a store that is known to be damaged.
// It is for callers that delete or pass on data because of what they do not find.
func RequireIntact(ctx context.Context) context.Context {
	return context.WithValue(ctx, intactKey{}, true)
}

func requiresIntact(ctx context.Context) bool { return ctx.Value(intactKey{}) != nil }

// Damage returns that of the machine's store, or nil.
func (m *Machine) Damage() error { return m.store.Damage() }

// CheckIntact returns the store's damage if ctx comes from RequireIntact.
func (m *Machine) CheckIntact(ctx context.Context) error {
	if err := m.Damage(); err != nil && requiresIntact(ctx) {
		return err
	}
	return nil
}

// Image is group.Imager's. A damaged store is not passed on.
func (m *Machine) Image() (*group.Image, error) {
	if err := m.Damage(); err != nil {
		return nil, err
	}
	return m.Machine.Image()
}

// refuseView returns the damage for which a view must be opened elsewhere. A damaged replica keeps
// its leadership only while no intact one can lead, so as the leader it is the best there is.
func (l *local) refuseView(ctx context.Context, pt *partition) error {
	err := l.Machine.Damage()
	if err != nil && !requiresIntact(ctx) && (l.leads() || !pt.replicated.Load()) {
		return l.Machine.store.Unreadable()
	}
	return err
}

// refuseChange is the outcome of a proposal at a damaged leader. An entry that it could not apply
// would end its reads too.
func (p *Partitions) refuseChange(l *local, damage error) outcome {
	const format = "partition %d takes no changes on node %s (see 'bucketdb cluster status'): %w"
	id := l.Group.ID()
	if len(l.Group.Members()) > 1 {
		return outcome{state: stateRefused, err: object.Errorf(object.KindUnavailable, format, id, p.cfg.Self, damage)}
	}
	return outcome{state: stateFinal, err: object.Errorf(object.KindReadOnly, format, id, p.cfg.Self, damage)}
}
