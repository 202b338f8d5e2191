package api

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func FuzzParseRanges(f *testing.F) {
	for _, seed := range []string{"0-0", "0-4095,8192-12287", "", "1-0", "-1-2", "0-9223372036854775807", "1-2,"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ranges, err := ParseRanges(text)
		if err != nil {
			return
		}
		for _, r := range ranges {
			if r.Offset < 0 || r.Length <= 0 || r.Length > object.MaxFileSize-r.Offset {
				t.Fatalf("%q gives %+v", text, r)
			}
		}
		if again, err := ParseRanges(formatRanges(ranges)); err != nil || !slices.Equal(again, ranges) {
			t.Fatalf("%q gives %v, and then %v, %v", text, ranges, again, err)
		}
	})
}
