package released

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
)

func TestReleasesMatchTheFormatTable(t *testing.T) {
	if all := All(); all[len(all)-1] != Latest || Latest.Name() != formats.PreviousRelease {
		t.Errorf("the latest of %v is %s, but this build follows %s", all, Latest.Name(), formats.PreviousRelease)
	}
	known := map[string]bool{formats.Release: true}
	for _, r := range All() {
		known[r.Name()] = true
	}
	for _, f := range formats.Features() {
		if !known[f.Release()] {
			t.Errorf("%s came with release %s, which no gate tests", f, f.Release())
		}
	}
}
