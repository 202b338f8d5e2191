package namespace

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A page of a large directory must cost about as much as its own entries, in whichever order the
// files were created.
func TestScansOfAPageSkipFewRecords(t *testing.T) {
	t.Parallel()
	const files, page = 100_000, 1000
	for name, perEntry := range map[string]int{"one file for each log entry": 1, "reserved ranges": object.MaxBirths - 1} {
		cost := func(indexes []int) (scans, records int) {
			slices.Sort(indexes)
			var entries []wantedInode
			for _, i := range indexes {
				id := object.NewInodeID(1, uint64(1+i/perEntry), uint8(i%perEntry))
				entries = append(entries, wantedInode{id: id})
			}
			for ; len(entries) > 0; scans++ {
				n := firstRun(entries)
				records += indexes[n-1] - indexes[0] + 1
				entries, indexes = entries[n:], indexes[n:]
			}
			return scans, records
		}
		rnd := rand.New(rand.NewPCG(1, 2))
		if _, records := cost(rnd.Perm(files)[:page]); records > maxScanGap*page {
			t.Errorf("%s: %d scattered files take %d records", name, page, records)
		}
		if scans, _ := cost(rnd.Perm(page)); scans > 1+page/(object.MaxBirths-1) {
			t.Errorf("%s: %d consecutive files take %d scans", name, page, scans)
		}
	}
}
