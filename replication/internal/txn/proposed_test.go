package txn

import (
	"context"
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

func TestCommandOfDecodesOnlyOtherEntries(t *testing.T) {
	own := &namespace.Command{Now: 1}
	entry, err := own.Encode()
	other, otherErr := (&namespace.Command{Now: 2}).Encode()
	if err := errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	ctx := context.WithValue(t.Context(), proposedKey{}, proposed{entry, own})
	if got, err := CommandOf(ctx, entry); got != own {
		t.Errorf("its own entry was decoded: %v", err)
	}
	if got, err := CommandOf(ctx, other); err != nil || got.Now != 2 {
		t.Errorf("another entry: %+v, %v", got, err)
	}
}
