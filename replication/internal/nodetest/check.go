package nodetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/check"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckWholeAtRest waits until no transaction is open and no garbage is left, and wants a check in
// one pass to find no problem.
func CheckWholeAtRest(t testing.TB, n *Node) *replication.CheckReport {
	t.Helper()
	var r *replication.CheckReport
	WaitFor(t, "the store to come to rest", func() bool {
		var err error
		if r, err = n.Parts.Checker.CheckWithin(t.Context(), WholeCheck); types.IsTransient(err) {
			return false
		}
		Must(t, err)
		return r.Open == 0 && r.Garbage == 0
	})
	if len(r.Problems) > 0 {
		t.Fatalf("%d problems, such as: %v", len(r.Problems), r.Problems[:min(10, len(r.Problems))])
	}
	return r
}

// CheckAtRest waits until nothing is under way and wants no broken invariant,
// with memory enough for one closer look at all of it, and with hardly any. (The race
// detector takes long over the half a million sums of Check, most of them nobody's.)
func CheckAtRest(t testing.TB, n *Node) *replication.CheckReport {
	t.Helper()
	r := CheckWholeAtRest(t, n)
	WaitFor(t, "the store to come to rest", func() bool {
		sliced, err := n.Parts.Checker.CheckWithin(t.Context(), SmallCheck)
		if types.IsTransient(err) {
			return false
		}
		Must(t, err)
		rest := sliced.Open == 0 && sliced.Garbage == 0
		if rest && len(sliced.Problems) > 0 {
			t.Fatalf("in slices %d problems, such as: %v", len(sliced.Problems), sliced.Problems[:min(10, len(sliced.Problems))])
		}
		return rest
	})
	return r
}

// ResolveAll does what a start does.
func ResolveAll(t testing.TB, n *Node) {
	t.Helper()
	WaitFor(t, "open transactions to be settled", func() bool {
		if err := n.Parts.Coord.SweepTransactions(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		r, err := n.Parts.Checker.CheckWithin(t.Context(), WholeCheck)
		if err != nil {
			t.Fatal(err)
		}
		return r.Open == 0
	})
	// What the crashed coordinator staged is nobody's now.
	if err := n.Parts.GC.DropStaged(t.Context(), Nobody); err != nil {
		t.Fatal(err)
	}
}

// Nobody stages contents: they are all given up.
func Nobody() (map[object.UploadID]bool, error) { return nil, nil }

var (
	// WholeCheck has more memory than any test's store needs.
	WholeCheck = check.Limits{MaxViewIdle: time.Hour, Sums: 1 << 12, Rows: 1 << 20}
	// SmallCheck has less, and compares every id in detail.
	SmallCheck = check.Limits{Sums: 16, Rows: 40, All: true}
)

// WantSound waits until a check of the cluster finds no problem.
func WantSound(t *testing.T, n *Node) {
	t.Helper()
	Eventually(t, "a check without findings", func() error {
		report, err := n.Check(t.Context())
		if err == nil && len(report.Problems) > 0 {
			err = fmt.Errorf("%+v", report.Problems)
		}
		return err
	})
}
