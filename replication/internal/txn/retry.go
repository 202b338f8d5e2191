package txn

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrAgain tells the caller to resolve its path again and retry. See Coordinator.Retry.
var ErrAgain = errors.New("resolve again")

// Again returns an ErrAgain that wraps cause.
func Again(cause error) error { return againError{cause} }

// againError is an ErrAgain with a cause.
type againError struct{ cause error }

func (a againError) Error() string { return a.cause.Error() }

func (a againError) Unwrap() error { return a.cause }

func (a againError) Is(target error) bool { return target == ErrAgain }

// Retry calls op until it returns anything but ErrAgain. It gives up with KindConflict.
func (co *Coordinator) Retry(ctx context.Context, op func() error) error {
	for attempt := 0; ; attempt++ {
		err := op()
		if !errors.Is(err, ErrAgain) {
			return err
		}
		if attempt >= 100 {
			return object.Errorf(object.KindConflict, "too many concurrent changes to the same names: try again (%w)",
				errors.Unwrap(err))
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
}
