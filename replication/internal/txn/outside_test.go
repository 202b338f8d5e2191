package txn

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// An attempt may send its plan again after a refusal, as when the inode that it replaces has gone.
func TestRefutedAssumptionGuardsTheRestOfItsAttempt(t *testing.T) {
	mut := Mutation{assumed: &assumption{}}
	mut.assumed.epoch.Store(7)
	mut.assumed.refute()
	if epoch := mut.stamp(&namespace.Command{}).Epoch; epoch != 7 {
		t.Errorf("an entry of the same attempt has the epoch %d", epoch)
	}
	mut.assumed = mut.assumed.next()
	if epoch := mut.stamp(&namespace.Command{}).Epoch; epoch != 0 || mut.assumed.isUsable() {
		t.Errorf("the next attempt has the epoch %d, or may assume again", epoch)
	}
}
