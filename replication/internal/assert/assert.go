// Package assert has the assertions that the tests of several subsystems share.
package assert

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Kind ends the test unless err is of kind k.
func Kind(t testing.TB, err error, k object.Kind) {
	t.Helper()
	if !object.IsKind(err, k) {
		t.Fatalf("got error %v, want %v", err, k)
	}
}
