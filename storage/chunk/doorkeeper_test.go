package chunk

import "testing"

func TestDoorkeeperAdmitsFewRangesOfAScan(t *testing.T) {
	t.Parallel()
	k, scanned, admitted := new(doorkeeper), id(1), 0
	const ranges = 4 * doorkeeperRanges
	for i := range int64(ranges) {
		if k.admits(scanned, i*minDirectRead) {
			admitted++
		}
	}
	if admitted > ranges/32 {
		t.Errorf("%d of %d ranges were admitted at their first read", admitted, ranges)
	}
	if k.admits(id(2), 0); !k.admits(id(2), pageSize) && !k.admits(id(2), 0) {
		t.Error("a range that is read again is not admitted")
	}
}
