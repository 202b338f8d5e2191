package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the shares of grants, as the partitions that spend them record them. Since
// formats.Tenants.

// ShareState is a share and how much of it is spent.
type ShareState struct {
	Share Share `cbor:"1,keyasint"`
	Spent Usage `cbor:"2,keyasint,omitzero"`
	// Closed means that no entry can spend it any more.
	Closed bool `cbor:"3,keyasint,omitempty"`
}

// Left returns what can still be spent.
func (st ShareState) Left() Usage {
	if st.Closed {
		return Usage{}
	}
	return st.Share.Size.Over(st.Spent)
}

// Spend makes an entry conditional on a grant's share in its partition having Need left. The share
// is debited with what the entry adds to the bucket's holdings, up to Need.
type Spend struct {
	Bucket    object.InodeID     `cbor:"1,keyasint"`
	Grant     GrantID            `cbor:"2,keyasint,omitzero"`
	Partition object.PartitionID `cbor:"3,keyasint"`
	Need      Usage              `cbor:"4,keyasint"`
	// Share, if set, is what the ledger has allotted to Partition. The partition learns of it this way.
	Share Share `cbor:"5,keyasint,omitzero"`
}

// debit returns what a change of the bucket's holdings costs. A replaced file is still stored, so it
// lowers nothing.
func (c *Spend) debit(change Usage) Usage {
	stored := change.Finished().Plus(change.Unfinished())
	ofQuota := stored.Max(change.Finished()).Max(Usage{}).Min(c.Need)
	return ofQuota.Plus(stored.Over(ofQuota).AsUnfinished().Min(c.Need))
}

// ShareRef names a share in the partition that spends it.
type ShareRef struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Grant  GrantID        `cbor:"2,keyasint,omitzero"`
	ID     uint64         `cbor:"3,keyasint"`
}

// CloseShare ends the spending of a share. The result has its final state.
type CloseShare struct {
	Share ShareRef `cbor:"1,keyasint"`
	// Forget also deletes its record. The ledger must no longer list it.
	Forget bool `cbor:"2,keyasint,omitempty"`
}

func shareKey(bucket object.InodeID, id GrantID) []byte {
	return append(be64([]byte{keyShare}, uint64(bucket)), id[:]...)
}

// shareKeySize is the length of a shareKey.
const shareKeySize = 1 + 8 + len(GrantID{})

// forgottenKey has the highest ID of a forgotten share, among the ledgers in a bucket's partition.
// A share up to that ID without a record counts as closed, so a late entry cannot bring it back.
func forgottenKey(bucket object.InodeID) []byte {
	return binary.BigEndian.AppendUint16([]byte{keyShare}, uint16(bucket.Partition()))
}

func bucketOfKey(key []byte) object.InodeID { return object.InodeID(binary.BigEndian.Uint64(key[1:])) }

// readShare returns the state of a share that the ledger has allotted, or of the grant's latest one
// if allotted is zero.
func readShare(load func(key []byte, into any) bool, bucket object.InodeID, grant GrantID, allotted Share) (st ShareState) {
	load(shareKey(bucket, grant), &st)
	switch {
	case allotted.ID == 0:
	case allotted.ID == st.Share.ID:
		st.Share.Size = st.Share.Size.Max(allotted.Size)
	case allotted.ID < st.Share.ID: // the ledger has taken it back
		st = ShareState{Share: allotted, Closed: true}
	default:
		var forgotten uint64
		load(forgottenKey(bucket), &forgotten)
		st = ShareState{Share: allotted, Closed: allotted.ID <= forgotten}
	}
	return st
}

// spending runs an entry's operation if its share covers it, and debits the share.
func (s *state) spending(c *Spend, operation func() *Result) *Result {
	if c == nil {
		return operation()
	}
	st := readShare(s.load, c.Bucket, c.Grant, c.Share)
	if c.Partition != s.part || !c.Need.Fits(st.Left()) {
		return &Result{Failed: true, Kind: object.KindUnavailable, Message: "the partition's share of the quota is used up: try again", Short: true}
	}
	before := s.usage[c.Bucket].total()
	r := operation()
	if debit := c.debit(s.usage[c.Bucket].total().Minus(before)); debit != (Usage{}) || c.Share.ID != 0 && !st.Closed {
		st.Spent = st.Spent.Plus(debit)
		s.store(shareKey(c.Bucket, c.Grant), &st)
	}
	return r
}

func (s *state) closeShare(c *CloseShare) *Result {
	ref, key := c.Share, shareKey(c.Share.Bucket, c.Share.Grant)
	var st ShareState
	if s.load(key, &st); st.Share.ID > ref.ID { // the ledger has taken it back
		return &Result{Share: &ShareState{Closed: true}}
	}
	if st.Share.ID < ref.ID {
		st = ShareState{Share: Share{ID: ref.ID}}
	}
	st.Closed = true
	if c.Forget {
		var forgotten uint64
		s.load(forgottenKey(ref.Bucket), &forgotten)
		s.store(forgottenKey(ref.Bucket), max(forgotten, ref.ID))
		s.drop(key)
	} else {
		s.store(key, &st)
	}
	return &Result{Share: &st}
}

// Share returns the state of a share that the ledger has allotted to this partition, or of the
// grant's latest one if allotted is zero.
func (v *View) Share(bucket object.InodeID, grant GrantID, allotted Share) (_ ShareState, failed error) {
	st := readShare(func(key []byte, into any) bool {
		found, err := v.load(key, into)
		if err != nil {
			failed = err
		}
		return found
	}, bucket, grant, allotted)
	return st, failed
}

// Shares returns the partition's records of a bucket's shares, or with 0 of all buckets'.
func (v *View) Shares(bucket object.InodeID) (map[ShareRef]ShareState, error) {
	prefix, all := []byte{keyShare}, map[ShareRef]ShareState{}
	if bucket != 0 {
		prefix = be64(prefix, uint64(bucket))
	}
	return all, v.snap.Ascend(prefix, after(prefix), func(k, b []byte) (bool, error) {
		if len(k) != shareKeySize {
			return true, nil
		}
		var st ShareState
		if err := codec.dec.Unmarshal(b, &st); err != nil {
			return false, errUnreadable(k, err)
		}
		all[ShareRef{Bucket: bucketOfKey(k), Grant: GrantID(k[ledgerKeySize:]), ID: st.Share.ID}] = st
		return true, nil
	})
}
