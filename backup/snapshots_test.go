package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// savedRun describes a run: its name, the day that its clock showed, and what it read.
type savedRun struct {
	name     string
	day      int
	snapshot uint64 // 0: it read the live bucket
	chosen   bool
	released bool // by 0.4.0
	root     api.ID
}

func TestSnapshotsAreOrderedByTheirStates(t *testing.T) {
	for want, runs := range map[string][]savedRun{
		"ahead right behind": {{name: "ahead", day: 900, snapshot: 1}, {name: "right", day: 5, snapshot: 2}, {name: "behind", day: 1, snapshot: 3}},
		"a chosen b":         {{name: "a", day: 1, snapshot: 1}, {name: "b", day: 2, snapshot: 9}, {name: "chosen", day: 3, snapshot: 5, chosen: true}},
		"a chosen":           {{name: "a", day: 1, snapshot: 1}, {name: "chosen", day: 2, snapshot: 5, chosen: true}},
		"chosen live":        {{name: "live", day: 1}, {name: "chosen", day: 2, snapshot: 7, chosen: true}},
		"live later":         {{name: "live", day: 1}, {name: "later", day: 2, snapshot: 8, chosen: true}},
		"before recovered":   {{name: "before", day: 1, snapshot: 50}, {name: "recovered", day: 2, snapshot: 3}},
		"old recreated":      {{name: "old", day: 9, snapshot: 50}, {name: "recreated", day: 2, snapshot: 3, chosen: true, root: 2}},
		"past future new":    {{name: "past", day: 1, released: true}, {name: "future", day: 900, released: true}, {name: "new", day: 2, snapshot: 1}},
		"new returned":       {{name: "new", day: 1, snapshot: 1}, {name: "returned", day: 2, released: true}},
		"chosen released":    {{name: "released", day: 20, released: true}, {name: "chosen", day: 21, snapshot: 5, chosen: true}},
	} {
		var all []described
		for _, r := range runs {
			h := Header{Started: time.Date(2020, 1, r.day, 0, 0, 0, 0, time.UTC), Bucket: api.Bucket{Root: r.root}, Chosen: r.chosen}
			if r.snapshot != 0 {
				h.Source = &api.Snapshot{ID: r.snapshot, Created: time.Date(2020, 1, int(r.snapshot), 0, 0, 0, 0, time.UTC)}
			}
			if !r.released {
				h.place(all, []api.Snapshot{{ID: 7}})
			}
			all = append(all, described{Snapshot: Snapshot{Name: r.name}, Header: h})
		}
		var got []string
		for _, s := range byState(all) {
			got = append(got, s.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}
