package queue

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// Inherit restores the lost calls in the journal. It must precede all other calls.
func (l *Losses) Inherit() {
	for record, v := range journal.Inherited[journal.Losses](l.Journal) {
		l.record, l.overflow = record, v.Overflow
	}
	for record, v := range journal.Inherited[journal.LostCall](l.Journal) {
		l.calls = append(l.calls, lostCall{v, record})
		l.count.Store(max(l.Count(), v.Number))
	}
	slices.SortFunc(l.calls, func(a, b lostCall) int { return cmp.Compare(a.Number, b.Number) })
}
