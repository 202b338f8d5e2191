package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has a bucket's ledger: the grants of its quota, kept in the partition of its root
// directory. grant_share.go has the partitions' side, and ../internal/bucket/quota/DESIGN.md the protocol.
// Since formats.Tenants.

// GrantID identifies a client's grant in a bucket. The zero ID is the grant that all nodes share.
type GrantID = object.ClientID

// MaxGrants bounds the clients' grants in one bucket.
const MaxGrants = 1024

// Ledger is the grants of a bucket.
type Ledger struct {
	// Born is the entry that opened the ledger, or 0 if it is not open.
	Born uint64 `cbor:"1,keyasint"`
	// Issued sums all that was ever added to the grants. It may wrap around.
	Issued Usage `cbor:"2,keyasint"`
	// Recall, unless 0, is the entry since which clients get no more than they need.
	Recall uint64 `cbor:"3,keyasint,omitempty"`

	Bucket object.InodeID `cbor:"-"`
	Grants []Grant        `cbor:"-"` // by ID
}

// Grant is a part of a quota that is set aside for a client, or for the nodes.
type Grant struct {
	ID GrantID `cbor:"-"`
	// Pool is the part that is in no share. The nodes' grant has none.
	Pool   Usage                        `cbor:"1,keyasint"`
	Shares map[object.PartitionID]Share `cbor:"2,keyasint,omitempty"`
	// Spare is how much more the client got than it needed, in the entry Renewed.
	Spare   Usage  `cbor:"3,keyasint"`
	Renewed uint64 `cbor:"4,keyasint,omitempty"`
	// Lapsed means that the pool no longer counts against the quota, but can still be spent.
	Lapsed bool `cbor:"5,keyasint,omitempty"`
	// Brief means that the pool is forfeited when the grant lapses.
	Brief bool `cbor:"6,keyasint,omitempty"`
	// Session and Seq are of the request that last renewed it.
	Session object.ClientID `cbor:"7,keyasint,omitzero"`
	Seq     uint64          `cbor:"8,keyasint,omitempty"`
}

// Share is the part of a grant that the entries of one partition may spend.
type Share struct {
	ID   uint64 `cbor:"1,keyasint"` // the ledger's entry that began it
	Size Usage  `cbor:"2,keyasint"` // including what is spent; it only grows
}

// Grant returns the grant with an ID, which is empty if the ledger has none.
func (l *Ledger) Grant(id GrantID) (_ Grant, found bool) {
	if i := slices.IndexFunc(l.Grants, func(g Grant) bool { return g.ID == id }); i >= 0 {
		return l.Grants[i], true
	}
	return Grant{ID: id}, false
}

// Headroom is the part of a quota that was neither used nor granted when a ledger had issued so much.
type Headroom struct {
	Born   uint64 `cbor:"1,keyasint"`
	Issued Usage  `cbor:"2,keyasint"`
	Free   Usage  `cbor:"3,keyasint"`
}

// In returns how much of it is certainly still free. That may be negative.
func (h Headroom) In(l *Ledger) Usage {
	if h.Born != l.Born {
		return Usage{}
	}
	issued := l.Issued.Minus(h.Issued)
	// The quota that was issued may be that of files which have become nameless since.
	return h.Free.Minus(issued).Minus(issued.AsUnfinished())
}

// LedgerOp changes a bucket's ledger. It has at most one operation; without any it opens the ledger.
// An operation whose premise no longer holds fails with KindConflict.
type LedgerOp struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Grant  GrantID        `cbor:"2,keyasint,omitzero"`
	// Issue is taken from Headroom, for Renew or Allot.
	Issue    Usage    `cbor:"3,keyasint,omitzero"`
	Headroom Headroom `cbor:"4,keyasint,omitzero"`

	Renew *RenewGrant `cbor:"10,keyasint,omitempty"`
	Allot *AllotShare `cbor:"11,keyasint,omitempty"`
	// Return gives what is left of closed shares back to their grants.
	Return []ClosedShare `cbor:"12,keyasint,omitempty"`
	Lapse  *LapseGrant   `cbor:"13,keyasint,omitempty"`
	// Recall begins a recall, and EndRecall ends the one of that index.
	Recall    bool   `cbor:"14,keyasint,omitempty"`
	EndRecall uint64 `cbor:"15,keyasint,omitempty"`
	// Close deletes the ledger if it has no grants.
	Close bool `cbor:"16,keyasint,omitempty"`
}

// RenewGrant takes Trim from a client's pool, and then adds the issue to it.
type RenewGrant struct {
	Was    uint64 `cbor:"1,keyasint,omitempty"` // Grant.Renewed
	Lapsed bool   `cbor:"2,keyasint,omitempty"` // Grant.Lapsed
	// Revive replaces the pool of a lapsed grant with the issue, and ends the lapse.
	Revive  bool            `cbor:"3,keyasint,omitempty"`
	Trim    Usage           `cbor:"4,keyasint,omitzero"`
	Spare   Usage           `cbor:"5,keyasint,omitzero"`
	Brief   bool            `cbor:"6,keyasint,omitempty"`
	Session object.ClientID `cbor:"7,keyasint,omitzero"`
	Seq     uint64          `cbor:"8,keyasint,omitempty"`
}

// AllotShare adds the issue, and FromPool of the grant's pool, to its share in a partition. The
// result has the share.
type AllotShare struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	FromPool  Usage              `cbor:"2,keyasint,omitzero"`
}

// ClosedShare is the final state of a share.
type ClosedShare struct {
	Grant     GrantID            `cbor:"1,keyasint,omitzero"`
	Partition object.PartitionID `cbor:"2,keyasint"`
	ID        uint64             `cbor:"3,keyasint"`
	Spent     Usage              `cbor:"4,keyasint,omitzero"`
}

// LapseGrant lets a grant without shares lapse. Together the lapsed grants keep at most Limit. They
// lose their spare first, and are then forfeited, the least recently renewed first.
type LapseGrant struct {
	Was     uint64 `cbor:"1,keyasint"` // Grant.Renewed
	Limit   Usage  `cbor:"2,keyasint"`
	Forfeit bool   `cbor:"3,keyasint,omitempty"` // this one in any case
}

func ledgerKey(bucket object.InodeID) []byte { return be64([]byte{keyLedger}, uint64(bucket)) }

func grantKey(bucket object.InodeID, id GrantID) []byte { return append(ledgerKey(bucket), id[:]...) }

// ledgerKeySize is the length of a ledgerKey.
const ledgerKeySize = 1 + 8

func ledgerChanged() *Result {
	return failf(object.KindConflict, "the grants of the bucket's quota changed concurrently")
}

func (s *state) changeLedger(c *LedgerOp) *Result {
	if c.Bucket.Partition() != s.part {
		return failf(object.KindInvalid, "the ledger of bucket %s is in another partition", c.Bucket)
	}
	l := Ledger{Bucket: c.Bucket, Born: s.index}
	s.load(ledgerKey(c.Bucket), &l)
	if !c.Issue.Fits(c.Headroom.In(&l)) {
		return ledgerChanged()
	}
	r := &Result{}
	switch {
	case c.Renew != nil:
		r = s.renewGrant(c)
	case c.Allot != nil:
		r = s.allotShare(&l, c)
	case c.Return != nil:
		s.returnShares(c.Bucket, c.Return)
	case c.Lapse != nil:
		r = s.lapseGrant(c)
	case c.Recall:
		l.Recall = s.index
	case c.EndRecall != 0 && c.EndRecall == l.Recall:
		l.Recall = 0
	case c.Close && len(s.grants(c.Bucket)) == 0:
		s.drop(ledgerKey(c.Bucket))
		return r
	}
	if !r.Failed {
		l.Issued = l.Issued.Plus(c.Issue)
		s.store(ledgerKey(c.Bucket), &l)
	}
	return r
}

func (s *state) grant(bucket object.InodeID, id GrantID) (_ *Grant, found bool) {
	g := &Grant{ID: id}
	return g, s.load(grantKey(bucket, id), g)
}

func (s *state) grants(bucket object.InodeID) (list []*Grant) {
	s.scan(grantKey(bucket, GrantID{}), after(ledgerKey(bucket)), func(k, b []byte) bool {
		g := &Grant{ID: GrantID(k[ledgerKeySize:])}
		list = append(list, g)
		return s.decode(k, b, g)
	})
	return list
}

// storeGrant stores a grant, or deletes it if nothing is left of it.
func (s *state) storeGrant(bucket object.InodeID, g *Grant) {
	if g.ID.IsZero() || g.Lapsed && g.Brief {
		g.Pool = Usage{}
	}
	if g.Pool == (Usage{}) && len(g.Shares) == 0 {
		s.drop(grantKey(bucket, g.ID))
	} else {
		s.store(grantKey(bucket, g.ID), g)
	}
}

func (s *state) renewGrant(op *LedgerOp) *Result {
	c := op.Renew
	g, found := s.grant(op.Bucket, op.Grant)
	if g.Renewed != c.Was || g.Lapsed != c.Lapsed {
		return ledgerChanged()
	}
	if !found && !s.admitGrant(op.Bucket, c.Brief) {
		return failf(object.KindBusy, "%d clients already hold grants of this bucket's quota: write without one", MaxGrants)
	}
	if c.Revive {
		g.Pool, g.Lapsed = Usage{}, false
	}
	if !g.Lapsed {
		g.Brief = c.Brief
	}
	g.Pool = g.Pool.Over(c.Trim).Plus(op.Issue)
	g.Spare, g.Renewed, g.Session, g.Seq = c.Spare, s.index, c.Session, c.Seq
	s.storeGrant(op.Bucket, g)
	return &Result{}
}

// admitGrant reports whether a bucket can have another grant. It may forfeit a lapsed one for that.
func (s *state) admitGrant(bucket object.InodeID, brief bool) bool {
	all := s.grants(bucket)
	if s.countsUnfinished() { // clients and the nodes' own changes do not crowd each other out
		all = slices.DeleteFunc(all, func(g *Grant) bool { return g.ID.IsZero() || (g.Brief && !g.Lapsed) != brief })
	}
	if len(all) < MaxGrants {
		return true
	}
	for _, g := range lapsedByAge(all) {
		if len(g.Shares) == 0 {
			s.drop(grantKey(bucket, g.ID))
			return true
		}
	}
	return false
}

// lapsedByAge returns the lapsed grants, the least recently renewed first. It reuses the list.
func lapsedByAge(list []*Grant) []*Grant {
	list = slices.DeleteFunc(list, func(g *Grant) bool { return !g.Lapsed })
	slices.SortStableFunc(list, func(a, b *Grant) int { return cmp.Compare(a.Renewed, b.Renewed) })
	return list
}

func (s *state) allotShare(l *Ledger, op *LedgerOp) *Result {
	c := op.Allot
	g, found := s.grant(op.Bucket, op.Grant)
	if !found && !g.ID.IsZero() || !c.FromPool.Fits(g.Pool) {
		return ledgerChanged()
	}
	if g.Lapsed { // a share always counts
		l.Issued = l.Issued.Plus(c.FromPool)
	}
	share := g.Shares[c.Partition]
	share = Share{ID: cmp.Or(share.ID, s.index), Size: share.Size.Plus(c.FromPool).Plus(op.Issue)}
	if g.Shares == nil {
		g.Shares = map[object.PartitionID]Share{}
	}
	g.Pool, g.Shares[c.Partition] = g.Pool.Minus(c.FromPool), share
	s.storeGrant(op.Bucket, g)
	return &Result{Share: &ShareState{Share: share}}
}

func (s *state) returnShares(bucket object.InodeID, list []ClosedShare) {
	for _, closed := range list {
		g, _ := s.grant(bucket, closed.Grant)
		if share, ok := g.Shares[closed.Partition]; ok && share.ID == closed.ID {
			g.Pool = g.Pool.Plus(share.Size.Over(closed.Spent))
			delete(g.Shares, closed.Partition)
			s.storeGrant(bucket, g)
		}
	}
}

func (s *state) lapseGrant(op *LedgerOp) *Result {
	c := op.Lapse
	g, found := s.grant(op.Bucket, op.Grant)
	if !found || g.Renewed != c.Was || len(g.Shares) > 0 {
		return ledgerChanged()
	}
	g.trimSpare(g.Pool.Over(c.Limit))
	g.Lapsed, g.Brief, g.Pool = true, g.Brief || c.Forfeit, g.Pool.Min(c.Limit)
	s.storeGrant(op.Bucket, g)
	s.limitLapsed(op.Bucket, c.Limit)
	return &Result{}
}

// pooledSpare returns the part of the pool that the client did not need at its last renewal.
func (g *Grant) pooledSpare() Usage { return g.Spare.Min(g.Pool) }

// trimSpare takes up to most of the spare from the pool.
func (g *Grant) trimSpare(most Usage) {
	trim := g.pooledSpare().Min(most)
	g.Pool, g.Spare = g.Pool.Minus(trim), g.pooledSpare().Minus(trim)
}

// limitLapsed reduces a bucket's lapsed grants to a total of limit.
func (s *state) limitLapsed(bucket object.InodeID, limit Usage) {
	var kept []*Grant
	var spare Usage
	for _, g := range slices.Backward(lapsedByAge(s.grants(bucket))) {
		need := g.Pool.Minus(g.pooledSpare())
		for _, share := range g.Shares {
			need = need.Plus(share.Size)
		}
		if need.Fits(limit) {
			limit, spare, kept = limit.Minus(need), spare.Plus(g.pooledSpare()), append(kept, g)
		} else {
			g.Brief = true
			s.storeGrant(bucket, g)
		}
	}
	// A client may have accepted data against its spare since, so each keeps a part of what is left.
	for i, g := range kept {
		if spare.Fits(limit) {
			return
		}
		spare = spare.Minus(g.pooledSpare())
		g.trimSpare(g.pooledSpare().Over(limit.Div(int64(len(kept) - i)).Max(limit.Minus(spare))))
		limit = limit.Minus(g.Spare)
		s.storeGrant(bucket, g)
	}
}

// Ledger returns a bucket's ledger, from the partition of its root directory.
func (v *View) Ledger(bucket object.InodeID) (*Ledger, error) {
	list, err := v.ledgers(ledgerKey(bucket))
	if len(list) == 0 {
		return &Ledger{Bucket: bucket}, err
	}
	return list[0], err
}

// Ledgers returns all open ledgers of the partition.
func (v *View) Ledgers() ([]*Ledger, error) { return v.ledgers([]byte{keyLedger}) }

func (v *View) ledgers(prefix []byte) (list []*Ledger, err error) {
	err = v.snap.Ascend(prefix, after(prefix), func(k, b []byte) (bool, error) {
		var into any
		if len(k) == ledgerKeySize { // its grants follow it
			list = append(list, &Ledger{Bucket: bucketOfKey(k)})
			into = list[len(list)-1]
		} else if len(list) > 0 {
			l := list[len(list)-1]
			l.Grants = append(l.Grants, Grant{ID: GrantID(k[ledgerKeySize:])})
			into = &l.Grants[len(l.Grants)-1]
		}
		if err := codec.dec.Unmarshal(b, into); err != nil {
			return false, errUnreadable(k, err)
		}
		return true, nil
	})
	return list, err
}

// HasGrant reports whether a bucket's ledger has a grant.
func (v *View) HasGrant(bucket object.InodeID, id GrantID) (bool, error) {
	_, found, err := v.snap.Get(grantKey(bucket, id))
	return found, err
}
