package fragmenthint

import (
	"slices"
	"strings"
	"testing"
)

func TestParseTakesOnlyWhatFormatWrites(t *testing.T) {
	want := []Fragment{{0, 2, 7}, {1, 4, 1000}, {3, 4, 1}}
	if got := Parse(Format(want)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, header := range []string{"", "0/0=1", "2/2=1", "0/2=70000", "0/2=1,", "-1/2=1", strings.Repeat("0/2=1,", maxFragments) + "1/2=1"} {
		if got := Parse(header); got != nil {
			t.Errorf("%q gives %v", header, got)
		}
	}
}
