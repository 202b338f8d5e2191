package namespace

import (
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// PendingRetention returns, by snapshot ID, what CutInfo.Bytes will gain when the garbage is reclaimed.
// That can take any time, because a reader may pin the data, and the job may be paused.
func (v *View) PendingRetention(bucket object.InodeID) (map[uint64]int64, error) {
	p := pendingRetention{view: v, bytes: map[uint64]int64{}}
	err := eachRecord(v.snap, bucketPrefix(keyCut, bucket), func(k []byte, rec *cutRec) bool {
		p.cuts = append(p.cuts, cutRef{refOfKey(k).ID, rec.Index})
		return true
	})
	if err != nil || len(p.cuts) == 0 {
		return nil, err
	}
	type item struct {
		garbageRec
		at uint64
	}
	const pageSize = 256
	for from := garbageKey(p.cuts[0].Index, 0); ; {
		var page []item
		err := v.snap.Ascend(from, []byte{keyGarbage + 1}, func(k, b []byte) (bool, error) {
			g := item{at: binary.BigEndian.Uint64(k[1:])}
			err := codec.dec.Unmarshal(b, &g.garbageRec)
			if slices.Contains(g.Buckets, bucket) && p.cutWith(g.Inode.Born(), g.at) != 0 {
				page, from = append(page, g), after(k)
			}
			return len(page) < pageSize, err
		})
		for i := 0; err == nil && i < len(page); i++ {
			err = p.addGarbage(page[i].garbageRec, page[i].at)
		}
		if err != nil || len(page) < pageSize {
			return p.bytes, err
		}
	}
}

// pendingRetention counts garbage as reclaimOne and preserve will.
type pendingRetention struct {
	view  *View
	cuts  []cutRef // the oldest first
	bytes map[uint64]int64
}

// cutWith returns the ID of the latest cut at an index in [from, until), or 0.
func (p *pendingRetention) cutWith(from, until uint64) uint64 {
	for _, cut := range slices.Backward(p.cuts) {
		if cut.Index < until {
			return valueIf(cut.sees(from), cut.ID)
		}
	}
	return 0
}

func (p *pendingRetention) add(bytes int64, from, until uint64) {
	if id := p.cutWith(from, until); id != 0 {
		p.bytes[id] += bytes
	}
}

func (p *pendingRetention) addGarbage(g garbageRec, at uint64) error {
	if g.What == garbageInode {
		var r inodeRec
		found, err := p.view.load(inodeKey(g.Inode), &r)
		if err != nil || r.I.Nlink > 0 {
			return err
		}
		if found {
			g.Content = r.I.Content
		}
		if r.I.Inline {
			p.add(r.I.Blocks, max(r.InlineSince, r.I.ID.Born()), at)
		}
	}
	if g.Content.IsZero() {
		return nil
	}
	prefix := append([]byte{keyExtent}, g.Content[:]...)
	if g.What == garbageSplice {
		prefix = be64(retiredPrefix(g.Content), at)
	}
	return eachRecord(p.view.snap, prefix, func(_ []byte, e *retiredRec) bool {
		p.add(e.Length-e.Remaining, writtenAt(&e.Extent), at)
		return true
	})
}
