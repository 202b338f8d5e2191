package namespace

import (
	"math"
	"testing"
)

func FuzzMetadataTime(f *testing.F) {
	for _, ns := range []int64{0, 1577934245e9, 1500e6, -1, -100e9, math.MinInt64} {
		f.Add(ns, "1577934245.5")
	}
	f.Fuzz(func(t *testing.T, ns int64, text string) {
		if got := parseTime(formatTime(ns)); got == nil || *got != ns {
			t.Errorf("%d is written as %q, which reads as %v", ns, formatTime(ns), got)
		}
		p := ParsePOSIXMetadata(map[string]string{"mode": text, "uid": text, "mtime": text}, ns%2 == 0)
		if p.Mode != nil && *p.Mode&^0o1777 != 0 {
			t.Errorf("%q gives the mode %o", text, *p.Mode)
		}
	})
}

func TestUnsharedRangesMergeAndStayBounded(t *testing.T) {
	t.Parallel()
	var u unshared
	for i := range int64(2 * maxUnshared) {
		u.add(10*i, 10*i+2)
	}
	if len(u.Ranges) != maxUnshared || u.bytes() != 4*maxUnshared {
		t.Errorf("%d ranges with %d bytes", len(u.Ranges), u.bytes())
	}
	if u.add(1, 20); u.Ranges[0] != [2]int64{0, 22} || u.Ranges[1] != [2]int64{30, 32} {
		t.Errorf("the ranges begin with %v", u.Ranges[:2])
	}
}
