package placement

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestSlotsDecodeAsTheLibraryDecodesThem(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b, err := codec.enc.Marshal(rapid.SliceOfN(rapid.SliceOfN(rapid.Uint16(), 1, 30), 1, 300).Draw(t, "slots"))
		if _, usual := decodeUsualSlots(b); err != nil || !usual {
			t.Fatalf("%x is left to the library: %v", b, err)
		}
		at := rapid.IntRange(0, len(b)-1).Draw(t, "at")
		changed := slices.Clone(b)
		changed[at] = rapid.Byte().Draw(t, "byte")
		for _, b := range [][]byte{b, b[:at], changed} {
			var got packedSlots
			var want [][]uint16
			err, wantErr := got.UnmarshalCBOR(b), codec.dec.Unmarshal(b, &want)
			if (err == nil) != (wantErr == nil) || err == nil && !slices.EqualFunc(got, want, slices.Equal) {
				t.Fatalf("%x: got %v, %v; want %v, %v", b, got, err, want, wantErr)
			}
		}
	})
}

func BenchmarkDecodeLayout(b *testing.B) {
	l := Layout{Width: 3, Groups: slices.Repeat([]Group{{Holders: []NodeID{"a", "b", "c"}}}, 1024)}
	stored, err := l.Encode()
	for b.Loop() && err == nil {
		_, err = DecodeLayout(stored)
	}
	if err != nil {
		b.Fatal(err)
	}
}
