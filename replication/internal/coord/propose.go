package coord

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrAgain asks the caller to resolve its path anew and try again.
var ErrAgain = errors.New("resolve again")

// again is an errAgain that says why.
type againError struct{ why error }

// Again wraps the reason why an operation has to resolve its path again and retry.
func Again(why error) error { return againError{why} }

func (a againError) Error() string { return a.why.Error() }

func (a againError) Unwrap() error { return a.why }

func (a againError) Is(target error) bool { return target == ErrAgain }

// proposeTimeout bounds the wait for one entry, or for a partition to be
// readable, whoever asks: a disk that hangs fails its callers, it does not hold
// them. KindTimeout then: whether the entry is applied is not known.
const proposeTimeout = 20 * time.Second

// Propose applies one command; the result's own error is not looked at.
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

// Apply applies a command, waits out or settles what is in its way, and drives
// what it began. errAgain means: resolve anew. A result comes with most errors.
func (co *Coordinator) Apply(ctx context.Context, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	return co.apply(ctx, id, cmd, nil, nil)
}

// Commit is do for the entry that commits a mutation, which carries its token and its notices.
func (co *Coordinator) Commit(ctx context.Context, mut Mutation, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	return co.apply(ctx, id, mut.stamp(cmd), nil, mut.doubts)
}

// apply is do on behalf of a transaction (mine), which gives way to an older one.
func (co *Coordinator) apply(ctx context.Context, id object.PartitionID, cmd *namespace.Command, mine *namespace.TxID, d *doubts) (r *namespace.Result, err error) {
	defer func() { co.Restager.FinishRestaged(id, cmd, r, err) }()
	for attempt, scattered := 0, 0; ; attempt++ {
		r, err = co.Propose(ctx, id, cmd)
		if err == nil {
			d.note(id, cmd, r)
		}
		switch {
		case err != nil:
			return nil, err
		case r.Meet != nil:
			if err := co.AwaitTx(ctx, *r.Meet, id, attempt, mine); err != nil {
				return r, err
			}
		case r.Scattered && scattered < maxScattered:
			if err := co.Restager.Consolidate(ctx, id, cmd, r, scattered); err != nil {
				return r, err
			}
			scattered++
		case r.Again && r.Kind == object.KindStale && cmd.Epoch == 0:
			return r, r.Err() // the directory was named by number: there is nothing to resolve
		case r.Again:
			return r, Again(r.Err())
		default:
			co.drive(r.Drive)
			return r, r.Err()
		}
	}
}

// Retry runs op until it ends with something else than errAgain.
func (co *Coordinator) Retry(ctx context.Context, op func() error) error {
	for attempt := 0; ; attempt++ {
		err := op()
		if !errors.Is(err, ErrAgain) {
			return err
		}
		if attempt >= 100 {
			return object.Errorf(object.KindConflict, "too many concurrent changes of the same names: try again (%w)", errors.Unwrap(err))
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
}

// Timeout bounds the wait for one entry, or for a partition to become readable.
func (co *Coordinator) Timeout() time.Duration { return time.Duration(co.Hooks.Timeout.Load()) }

// A change that would replace more extents than one entry may: where they lie
// one behind another, the file is compacted first. Where holes are between them
// that does not help; then what the change leaves of the content is staged as a new one in
// bounded entries, sharing chunks, and the change itself exchanges the contents.

// maxScattered bounds how often a file that is changed all the time is tried.
const maxScattered = 8
