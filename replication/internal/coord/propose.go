package coord

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrAgain tells the caller to resolve its path again and retry. See Coordinator.Retry.
var ErrAgain = errors.New("resolve again")

// againError is an ErrAgain with a cause.
type againError struct{ cause error }

// Again returns an ErrAgain that wraps cause.
func Again(cause error) error { return againError{cause} }

func (a againError) Error() string { return a.cause.Error() }

func (a againError) Unwrap() error { return a.cause }

func (a againError) Is(target error) bool { return target == ErrAgain }

// proposeTimeout is the default of Coordinator.Timeout. With it, a hung disk fails its callers
// instead of blocking them.
const proposeTimeout = 20 * time.Second

// Propose appends a command to a partition's log and returns the result of applying it. A refusal
// is in the result, not in the error. KindTimeout means that the outcome is indeterminate.
func (co *Coordinator) Propose(ctx context.Context, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	if _, err := co.Partition(id); err != nil {
		return nil, err
	}
	if f := co.Hooks.BeforePropose.Load(); f != nil {
		if err := (*f)(id); err != nil {
			return nil, err
		}
	}
	if err := cmd.Check(); err != nil {
		return nil, err
	}
	co.setProtocol(ctx, cmd)
	cmd.Now, cmd.Counts = co.Cluster.Now().UnixNano(), true
	data, err := cmd.Encode()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, co.Timeout())
	defer cancel()
	send := co.Access.Propose
	if cmd.Repeatable() {
		send = co.Access.ProposeRepeatable
	}
	if f := co.Hooks.Propose.Load(); f != nil {
		send = *f
	}
	r, err := send(ctx, id, data)
	if err != nil && cmd.Unstage != nil {
		co.DeferUnstage(id, cmd.Unstage.Content)
	}
	return r, err
}

// Apply proposes a command, waits for or resolves conflicting transactions, and completes those
// that the command starts. A refusal is returned as an error, usually with the result. After
// ErrAgain the caller must resolve its path again.
func (co *Coordinator) Apply(ctx context.Context, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	return co.apply(ctx, id, cmd, nil, nil)
}

// Commit applies the entry that decides mut, adding its token and webhook events. See Apply.
func (co *Coordinator) Commit(ctx context.Context, mut Mutation, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	return co.apply(ctx, id, mut.stamp(cmd), nil, mut.pending)
}

// apply implements Apply. If the command is part of the transaction ownTx, it yields to older ones.
func (co *Coordinator) apply(ctx context.Context, id object.PartitionID, cmd *namespace.Command, ownTx *namespace.TxID, pending *pendingEntries) (r *namespace.Result, err error) {
	defer func() { co.Restager.FinishRestaged(id, cmd, r, err) }()
	for attempt, consolidations := 0, 0; ; attempt++ {
		r, err = co.Propose(ctx, id, cmd)
		if err == nil {
			pending.observe(id, cmd, r)
		}
		switch {
		case err != nil:
			return nil, err
		case r.Meet != nil:
			if err := co.AwaitTx(ctx, *r.Meet, id, attempt, ownTx); err != nil {
				return r, err
			}
		case r.Scattered && consolidations < maxConsolidations:
			if err := co.Restager.Consolidate(ctx, id, cmd, r, consolidations); err != nil {
				return r, err
			}
			consolidations++
		case r.Again && r.Kind == object.KindStale && cmd.Epoch == 0:
			return r, r.Err() // the directory was given by ID: there is no path to resolve
		case r.Again:
			return r, Again(r.Err())
		default:
			co.resolveStarted(r.Drive)
			return r, r.Err()
		}
	}
}

// Retry calls op until it returns anything but ErrAgain. It gives up with KindConflict.
func (co *Coordinator) Retry(ctx context.Context, op func() error) error {
	for attempt := 0; ; attempt++ {
		err := op()
		if !errors.Is(err, ErrAgain) {
			return err
		}
		if attempt >= 100 {
			return object.Errorf(object.KindConflict, "too many concurrent changes to the same names: try again (%w)", errors.Unwrap(err))
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
}

// Timeout bounds the wait for one entry, or for a partition to become readable.
func (co *Coordinator) Timeout() time.Duration { return time.Duration(co.Hooks.Timeout.Load()) }

// maxConsolidations bounds the attempts to consolidate a file that keeps changing.
const maxConsolidations = 8
