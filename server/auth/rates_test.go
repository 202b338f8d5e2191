package auth

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestRates: a key that has had its share is refused, others are not, and without a limit nobody is.
func TestRates(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		busy, other := Identity{AccessKey: "busy"}, Identity{AccessKey: "other"}
		r := NewRates(3)
		wantShare := func(n int) {
			t.Helper()
			for i := range n {
				if err := r.Take(busy); err != nil {
					t.Fatalf("request %d of %d: %v", i+1, n, err)
				}
			}
			if err := r.Take(busy); !object.IsKind(err, object.KindOverload) {
				t.Errorf("after %d requests: %v", n, err)
			}
		}
		wantShare(3)
		time.Sleep(time.Second / 2)
		wantShare(1)
		time.Sleep(time.Minute)
		wantShare(3)
		if err := r.Take(other); err != nil {
			t.Error(err)
		}
		for range 100 {
			if err := NewRates(0).Take(busy); err != nil {
				t.Fatal(err)
			}
		}
	})
}
