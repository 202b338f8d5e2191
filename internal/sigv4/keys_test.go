package sigv4

import (
	"bytes"
	"strings"
	"testing"
)

func TestCachedKeysEqualDerivedOnes(t *testing.T) {
	keys := NewKeyCache()
	for range 2 {
		for _, in := range []keyInput{
			{"secret", "20300101", "eu", "s3"},
			{"rotated", "20300101", "eu", "s3"},
			{"secret", "20300102", "eu", "s3"},
			{"secret", "20300101", "us", "s3"},
			{"secret", "20300101", "eu", "sts"},
			{"secret", "20300101", strings.Repeat("r", maxCachedScope), "s3"},
		} {
			c := claim{date: in.date, region: in.region, service: in.service}
			if got, want := keys.derive(in.secret, c), (*KeyCache)(nil).derive(in.secret, c); !bytes.Equal(got, want) {
				t.Errorf("%v has the key %x, want %x", in, got, want)
			}
			if cached := keys.keys.Contains(in); cached != (len(in.region) < maxCachedScope) {
				t.Errorf("%v is cached: %t", in, cached)
			}
		}
	}
}
