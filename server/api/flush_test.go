package api

import (
	"reflect"
	"testing"
)

func FuzzParseFlush(f *testing.F) {
	for _, text := range []string{"seen=5", "seen=1&ranges=0-9,20-20&permissions", "", "seen=-1", "seen=1&ranges=", "seen=1&ranges=9-0", "%"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseFlush(text)
		if err != nil {
			return
		}
		if again, err := ParseFlush(parsed.String()); err != nil || !reflect.DeepEqual(again, parsed) {
			t.Errorf("%q gives %+v, and then %+v, %v", text, parsed, again, err)
		}
	})
}
