package chunks

import (
	"slices"
	"testing"
)

func TestRepairQueueHandsOutTheLeastMarginFirst(t *testing.T) {
	q := newRepairQueue()
	q.add(1, map[int]bool{1: true})
	q.add(2, map[int]bool{0: true, 1: true})
	q.add(3, nil)
	q.add(4, map[int]bool{0: true})
	q.close()
	var got []repairPart
	for part, ok := q.take(); ok; part, ok = q.take() {
		got = append(got, part)
	}
	if want := []repairPart{{2, 0, false}, {4, 0, true}, {1, 1, true}, {2, 1, true}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
