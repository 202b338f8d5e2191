package coord

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestOwnTokensAreReusedOnlyAfterAKnownOutcome(t *testing.T) {
	t.Parallel()
	var own ownTokens
	a, b := own.take(), own.take()
	own.done(a, nil)
	if again := own.take(); a.Session == b.Session || again.Session != a.Session || again.Seq != 2 || again.Ack != 1 {
		t.Errorf("%+v, then %+v", a, again)
	}
	own.done(b, object.Errorf(object.KindTimeout, "who knows"))
	if len(own.free) != 0 {
		t.Error("a token is used again whose entry may come yet")
	}
}

func TestStoredResultEndsIndeterminacy(t *testing.T) {
	t.Parallel()
	// Where a kept answer followed, the late entry does nothing: the doubt is over.
	d := &doubts{}
	cmd := &namespace.Command{Token: &namespace.Token{Session: types.RandomID(), Seq: 1}}
	certain := object.Errorf(object.KindConflict, "no")
	d.note(3, cmd, &namespace.Result{Again: true, Doubtful: true})
	assert.Kind(t, d.unless(certain), object.KindTimeout)
	d.note(4, cmd, &namespace.Result{})
	assert.Kind(t, d.unless(certain), object.KindTimeout)
	d.note(3, cmd, &namespace.Result{Failed: true, Kind: object.KindConflict})
	assert.Kind(t, d.unless(certain), object.KindConflict)
}
