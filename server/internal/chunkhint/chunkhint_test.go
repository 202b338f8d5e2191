package chunkhint

import (
	"reflect"
	"slices"
	"testing"
)

func TestLargestHintSurvives(t *testing.T) {
	tags := []string{Tag("a"), Tag("b"), Tag("c"), Tag("d")}
	got := Parse(Format(slices.Repeat([]Run{{Window - 1, Window, tags}}, MaxRuns+1)))
	if want := slices.Repeat([]Run{{Window - 1, Window, tags[:maxTags]}}, MaxRuns); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzParse(f *testing.F) {
	for _, header := range []string{"", "0-10=a.b,10-4000000=c", "5-5=a", "0-4000001=a", "-1-2=a", "0-1=", "0-1=a,"} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		runs := Parse(header)
		if slices.ContainsFunc(runs, func(r Run) bool { return r.From < 0 || r.From >= r.To || r.To > Window }) ||
			!reflect.DeepEqual(Parse(Format(runs)), runs) {
			t.Errorf("%q was read as %v", header, runs)
		}
	})
}
