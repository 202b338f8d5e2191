package namespace

import (
	"fmt"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// cutAudit compares a partition's cuts with what they keep, during a Walk. It relies on the order of
// the key letters: dropped cuts, cuts, history, kept records.
type cutAudit struct {
	bytes    map[SnapshotRef]int64 // recorded minus listed; dropped cuts are missing
	dropped  map[SnapshotRef]bool
	unlisted map[object.InodeID]int // records in a bucket's history, minus those that cuts list
	strays   int                    // kept records without a cut
}

func newCutAudit() *cutAudit {
	return &cutAudit{bytes: map[SnapshotRef]int64{}, dropped: map[SnapshotRef]bool{}, unlisted: map[object.InodeID]int{}}
}

// visit reads one record of any kind, and shows the visitor the extents in the history.
func (a *cutAudit) visit(to Visitor, k, b []byte) error {
	switch k[0] {
	case keyDropped:
		a.dropped[refOfKey(k)] = true
	case keyCut:
		var rec cutRec
		err := codec.dec.Unmarshal(b, &rec)
		a.bytes[refOfKey(k)] = rec.Bytes
		return wrapUnreadable(k, err)
	case keyHistory:
		a.unlisted[refOfKey(k).Bucket]++
		var h historyRec
		var e object.Extent
		if err := codec.dec.Unmarshal(b, &h); err != nil || k[bucketPrefixSize] != keyExtent {
			return wrapUnreadable(k, err)
		}
		if err := codec.dec.Unmarshal(h.Value, &e); err != nil {
			return errUnreadable(k, err)
		}
		to.Extent(e)
	case keyKept:
		var kept keptRec
		if err := codec.dec.Unmarshal(b, &kept); err != nil {
			return errUnreadable(k, err)
		}
		a.listed(refOfKey(k), kept)
	}
	return nil
}

func (a *cutAudit) listed(ref SnapshotRef, kept keptRec) {
	if !kept.NoRecord {
		a.unlisted[ref.Bucket]--
	}
	if _, live := a.bytes[ref]; live {
		a.bytes[ref] -= kept.Bytes
	} else if !a.dropped[ref] {
		a.strays++
	}
}

func (a *cutAudit) report(to Visitor) {
	for range a.dropped {
		to.Garbage()
	}
	if to.SnapshotFault == nil {
		return
	}
	for ref, off := range a.bytes {
		if off != 0 {
			to.SnapshotFault(fmt.Sprintf("the size of snapshot %d of the bucket with root %s is off by %d bytes", ref.ID, ref.Bucket, off))
		}
	}
	for bucket, off := range a.unlisted {
		if off < 0 {
			to.SnapshotFault(fmt.Sprintf("the snapshots of the bucket with root %s have lost %d records", bucket, -off))
		}
		a.strays += max(off, 0)
	}
	if a.strays > 0 {
		to.SnapshotFault(fmt.Sprintf("%d preserved records belong to no snapshot", a.strays))
	}
}
