package ordered

import (
	"cmp"
	"testing"
)

func TestCopyFindsItsOwnNeighborsWithoutAllocating(t *testing.T) {
	original := NewSet(cmp.Less[int], 2)
	original.Set(10)
	original.Set(20)
	s := original.Copy()
	original.Set(15)
	for key, want := range map[int][3]int{5: {10, 0, 0}, 10: {10, 10, 0}, 15: {20, 10, 10}, 20: {20, 20, 10}, 25: {0, 20, 20}} {
		for i, find := range []func(int) (int, bool){s.Ceiling, s.Floor, s.Lower} {
			if got, ok := find(key); got != want[i] || ok != (got != 0) {
				t.Errorf("neighbor %d of %d is %d (%t), want %d", i, key, got, ok, want[i])
			}
			if allocations := testing.AllocsPerRun(10, func() { find(key) }); allocations > 0 {
				t.Errorf("neighbor %d takes %v allocations", i, allocations)
			}
		}
	}
}
