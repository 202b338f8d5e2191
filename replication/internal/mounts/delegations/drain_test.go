package delegations

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestWhichBatchesAreLate(t *testing.T) {
	covered, uncovered := []object.InodeID{testFile}, []object.InodeID{testBucket}
	spanned := object.NewInodeID(1, 9, 0)
	for name, c := range map[string]struct {
		change
		unknown, newTerm, recalled bool
		late                       bool
	}{
		"a covered file":                       {change: change{footprint: covered}},
		"a covered file of an earlier term":    {change: change{footprint: covered}, newTerm: true, late: true},
		"a file that nothing covers":           {change: change{footprint: uncovered}, late: true},
		"a file of a span":                     {change: change{footprint: []object.InodeID{spanned}}},
		"no change here":                       {},
		"no change here, in a later term":      {newTerm: true, late: true},
		"no change here, by an unknown holder": {unknown: true, late: true},
		"an announcement":                      {change: change{announces: true}, late: true},
		"an announcement during a recall":      {change: change{announces: true}, recalled: true},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				b.mustAcquire()
				dir := b.holders[mount].shares[1].byInode[testDir]
				b.partition(1).extendSpan(dir, spanned)
				c.holder = mount
				if c.unknown {
					c.holder = namespace.HolderID{2}
				}
				if c.newTerm {
					b.term++
				}
				if c.recalled {
					b.recall(dir)
				}
				b.noteBatch(1, b.term, c.change)
				if late := !b.lastLateBatch(1).IsZero(); late != c.late {
					b.Errorf("late is %t, want %t", late, c.late)
				}
			})
		})
	}
}
