package pipeline

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lineageOf has a version for each letter, newest first: c is the current file, h its hidden copy, l a link
// that an unfinished change has left, v another version and d a marker. target is an index, or -1.
func lineageOf(letters string, target int) *lineage {
	h := &lineage{Purge: &Purge{ID: "id"}, location: &paths.Location{Key: "k"},
		settings: settings{versioning: &control.Versioning{}, webhook: &control.Webhook{}}}
	for i, letter := range []byte(letters) {
		file, kind := &object.Inode{ID: object.InodeID(i + 1), Btime: int64(100 - i)}, byte(versions.KindNumbered)
		switch letter {
		case 'h':
			file.CopyOf = h.named
		case 'l':
			file = h.current.file
		case 'd':
			kind = versions.KindMarker
		}
		v := &storedVersion{file: file, at: paths.Location{Name: fmt.Sprint(i)},
			Noncurrent: versions.Noncurrent{Name: versions.FormatName(file.Btime, kind), Inode: file.ID, Btime: file.Btime, Kind: kind}}
		if letter == 'c' {
			h.current, h.named = v, file.ID
		} else {
			h.newest = cmp.Or(h.newest, v)
		}
		if i == target {
			h.target = v
		} else if i > target {
			h.older = append(h.older, v)
		}
	}
	return h
}

func TestPlanPurge(t *testing.T) {
	indexes := func(list ...*storedVersion) (s string) {
		for _, v := range list {
			if v != nil {
				s += v.at.Name
			}
		}
		return s
	}
	type outcome struct {
		unlinks, preliminary, marks bool
		dropped, restored, witness  string
	}
	for _, c := range []struct {
		letters string
		target  int
		want    outcome
	}{
		{"c", 0, outcome{unlinks: true}},
		{"chv", 0, outcome{unlinks: true, dropped: "1", restored: "2"}},
		{"cdv", 0, outcome{unlinks: true, witness: "1"}},
		{"clv", 0, outcome{preliminary: true, dropped: "1", witness: "0"}},
		{"cvv", 1, outcome{dropped: "1"}},
		{"cdv", 1, outcome{dropped: "1", witness: "0"}},
		{"dv", 0, outcome{dropped: "0", restored: "1"}},
		{"ddv", 0, outcome{dropped: "0", witness: "1"}},
		{"ddv", 1, outcome{dropped: "1", witness: "0"}},
		{"vv", -1, outcome{restored: "0"}},
		{"vv", 0, outcome{dropped: "0", marks: true}},
		{"v", 0, outcome{dropped: "0"}},
	} {
		pl, err := rules{}.planPurge(lineageOf(c.letters, c.target))
		if err != nil {
			t.Fatal(err)
		}
		if got := (outcome{pl.unlinks, pl.preliminary, pl.marker != "", indexes(pl.dropped...), indexes(pl.restored), indexes(pl.witness)}); got != c.want {
			t.Errorf("%s without %d: %+v, want %+v", c.letters, c.target, got, c.want)
		}
		if events := pl.events(); pl.preliminary == (len(events) > 0 && events[0].Version == "id") {
			t.Errorf("%s without %d has the events %+v", c.letters, c.target, events)
		}
	}
}
