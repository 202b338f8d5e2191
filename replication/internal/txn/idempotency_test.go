package txn

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPooledTokensAreReusedOnlyAfterAKnownOutcome(t *testing.T) {
	t.Parallel()
	var own tokenPool
	a, b := own.take(), own.take()
	own.release(a, nil)
	if again := own.take(); a.Session == b.Session || again.Session != a.Session || again.Seq != 2 || again.Ack != 1 {
		t.Errorf("%+v, then %+v", a, again)
	}
	own.release(b, object.Errorf(object.KindTimeout, "indeterminate"))
	if len(own.free) != 0 {
		t.Error("a token with an indeterminate outcome was reused")
	}
}

func TestStoredResultEndsIndeterminacy(t *testing.T) {
	t.Parallel()
	// Once a result is stored, the late entry has no effect.
	d := &pendingEntries{}
	cmd := &namespace.Command{Token: &namespace.Token{Session: types.RandomID(), Seq: 1}}
	certain := object.Errorf(object.KindConflict, "no")
	d.observe(3, cmd, &namespace.Result{Again: true, Doubtful: true})
	assert.Kind(t, d.qualify(certain), object.KindTimeout)
	d.observe(4, cmd, &namespace.Result{})
	assert.Kind(t, d.qualify(certain), object.KindTimeout)
	d.observe(3, cmd, &namespace.Result{Failed: true, Kind: object.KindConflict})
	assert.Kind(t, d.qualify(certain), object.KindConflict)
}
