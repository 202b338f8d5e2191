package delegations

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// MaxWait bounds how long a renewal waits for a recall.
	MaxWait = time.Second
	// recallGrace is how long a holder gets leases without acknowledging a recall.
	recallGrace = 2 * time.Second
	// maxRecalls bounds the recalls in one response.
	maxRecalls = 4096
)

// Lease allows a holder to use the delegations that it was granted in a term of a partition.
type Lease struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	Term      uint64             `cbor:"2,keyasint"`
	For       time.Duration      `cbor:"3,keyasint"` // from the arrival of the request
}

// Renewal is a holder's poll of one node.
type Renewal struct {
	Holder namespace.HolderID `cbor:"1,keyasint"`
	Epoch  uint64             `cbor:"2,keyasint"`
	Seq    uint64             `cbor:"3,keyasint"`
	// Acked acknowledges the recalls up to this number.
	Acked uint64 `cbor:"4,keyasint,omitempty"`
	// Returned are directories that the holder gives up by itself.
	Returned []object.InodeID `cbor:"5,keyasint,omitempty"`
	// Wait is how long to wait for a recall.
	Wait time.Duration `cbor:"6,keyasint,omitempty"`
	// Idle gives up the leases, and End the delegations too.
	Idle bool `cbor:"7,keyasint,omitempty"`
	End  bool `cbor:"8,keyasint,omitempty"`
	// Revoke ends the delegations without the holder's consent, so its leases run out.
	Revoke bool `cbor:"9,keyasint,omitempty"`
}

// Renewed is the response to a Renewal.
type Renewed struct {
	// Ended means that the holder has no delegations of this epoch.
	Ended bool `cbor:"1,keyasint,omitempty"`
	// Recalls are the directories to return, and Last is the number that acknowledges them.
	Recalls []object.InodeID `cbor:"2,keyasint,omitempty"`
	Last    uint64           `cbor:"3,keyasint,omitempty"`
	Leases  []Lease          `cbor:"4,keyasint,omitempty"`
	Scope   *Scope           `cbor:"5,keyasint,omitempty"`
}

// extend makes the lease last for left.
func (s *share) extend(now time.Time, left time.Duration, arrived time.Time) Lease {
	if until := now.Add(left); until.After(s.until) {
		s.until = until
	}
	return Lease{Partition: s.partition, Term: s.term, For: now.Sub(arrived) + left}
}

// renew serves a renewal. state returns the adopted control state.
func (t *table) renew(ctx context.Context, req *Renewal, state func() *control.State) (*Renewed, error) {
	arrived := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.holders[req.Holder]
	if h == nil || h.epoch != req.Epoch {
		return &Renewed{Ended: true}, nil
	}
	t.takeReturns(h, req, arrived)
	if req.Idle || req.End {
		return &Renewed{Ended: h.ended}, nil
	}
	if len(h.recalls) == 0 && req.Wait > 0 && !h.ended {
		if h.wake == nil {
			h.wake = make(chan struct{})
		}
		if err := t.await(ctx, h.wake, min(req.Wait, MaxWait)); err != nil {
			return nil, err
		}
	}
	now := time.Now()
	if !h.ended && (req.Revoke || !h.settings.holdIn(state())) {
		t.end(h, now)
	}
	if h.ended {
		return &Renewed{Ended: true}, nil
	}
	resp := &Renewed{Scope: h.scope}
	if h.deliverRecalls(resp, now) && req.Seq > h.idleSeq {
		t.extendLeases(h, resp, now, arrived)
	}
	return resp, nil
}

// takeReturns drops what a renewal gives up. A late one must not undo a newer grant or lease.
func (t *table) takeReturns(h *holder, req *Renewal, now time.Time) {
	for len(h.recalls) > 0 && h.recalls[0].recall <= req.Acked {
		t.drop(h.recalls[0])
		h.recalls[0], h.recalls = nil, h.recalls[1:]
	}
	for _, dir := range req.Returned {
		for _, s := range h.shares { // the others may have its branches
			if d := s.byInode[dir]; d != nil && d.dir == dir && d.seq < req.Seq {
				t.drop(d)
			}
		}
	}
	if (req.Idle || req.End) && req.Seq > h.seq {
		h.idleSeq = req.Seq
		for _, s := range h.shares {
			s.until = time.Time{}
		}
		if t.notify(); req.End {
			t.end(h, now)
		}
	}
	h.seq, h.lastSeen = max(h.seq, req.Seq), now
}

// deliverRecalls adds the unacknowledged recalls to resp, and reports whether leases may follow.
func (h *holder) deliverRecalls(resp *Renewed, now time.Time) bool {
	for _, d := range h.recalls[:min(len(h.recalls), maxRecalls)] {
		if d.deliveredAt.IsZero() {
			d.deliveredAt = now
		}
		resp.Recalls, resp.Last = append(resp.Recalls, d.dir), d.recall
	}
	return len(h.recalls) == 0 || len(h.recalls) <= maxRecalls && now.Sub(h.recalls[0].deliveredAt) < recallGrace
}

func (t *table) extendLeases(h *holder, resp *Renewed, now, arrived time.Time) {
	for id, s := range h.shares {
		switch term, left := t.lend(id); {
		case left > 0 && term == s.term:
			resp.Leases = append(resp.Leases, s.extend(now, left, arrived))
		case left > 0 && !s.until.After(now):
			t.dropShare(s)
		}
	}
}
