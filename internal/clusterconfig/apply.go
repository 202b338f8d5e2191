package clusterconfig

import (
	"context"
	"errors"
	"fmt"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A plan is carried out in two halves. The first takes access away, and the second does the rest: what
// neither takes nor gives, and then what gives. So an interrupted run leaves nobody more than either
// the old or the new configuration gives.

// Check has the cluster validate the changes, and makes none.
func (p *Plan) Check(ctx context.Context, client *api.Client) error {
	if p.check == nil {
		return nil
	}
	return client.CheckConfiguration(ctx, *p.check)
}

// Apply makes the changes, and gives no access after one has failed. It returns nil only if all were
// made. After an error, a new plan has the rest.
func (p *Plan) Apply(ctx context.Context, client *api.Client) error {
	r := &application{Plan: p, client: client, failed: map[string]bool{}, unmade: map[int]bool{}}
	r.take(ctx, true)
	r.finish(ctx)
	return r.result()
}

// TakeAway is the first half of Apply.
func (p *Plan) TakeAway(ctx context.Context, client *api.Client) error {
	r := &application{Plan: p, client: client, unmade: map[int]bool{}}
	r.take(ctx, false)
	return r.result()
}

// Finish is the second half of Apply, after TakeAway has succeeded.
func (p *Plan) Finish(ctx context.Context, client *api.Client) error {
	r := &application{Plan: p, client: client, failed: map[string]bool{}, unmade: map[int]bool{}}
	r.finish(ctx)
	return r.result()
}

// application is the state of one run of a plan.
type application struct {
	*Plan
	client *api.Client
	errs   []error
	unmade map[int]bool    // by index in Changes
	failed map[string]bool // the subjects of vital changes
	made   *Change         // which take has made as a whole
	// closed means that nothing more is given, and away that nothing more is tried.
	closed, away bool
}

// try makes a request of the ith change, and reports whether it has succeeded.
func (r *application) try(ctx context.Context, i int, do request) bool {
	if r.away {
		r.unmade[i] = true
		return false
	}
	err := do(ctx, r.client)
	if err != nil {
		r.unmade[i], r.errs = true, append(r.errs, fmt.Errorf("%s: %w", r.Changes[i].name(), err))
		_, unreachable := r.client.ClusterSettings(ctx)
		r.away = unreachable != nil || r.Changes[i].prepares
	}
	return err == nil
}

// take runs the first half. With mayGive, the last setting that both takes and gives changes in one step,
// so that its users see no gap.
func (r *application) take(ctx context.Context, mayGive bool) {
	last := -1
	for i, c := range r.Changes {
		if c.take != nil && c.run != nil && c.whole && mayGive {
			last = i
		}
	}
	for i, c := range r.Changes {
		if c.take != nil && i != last && !r.try(ctx, i, c.take) {
			r.closed = true
		}
	}
	switch {
	case last < 0:
	case r.closed:
		r.try(ctx, last, r.Changes[last].take)
	default:
		r.made = &r.Changes[last]
		if !r.try(ctx, last, r.made.run) {
			r.closed = true
			r.try(ctx, last, r.made.take)
		}
	}
}

func (r *application) finish(ctx context.Context) {
	for _, giving := range []bool{false, true} {
		for i := range r.Changes {
			switch c := &r.Changes[i]; {
			case c.run == nil || c.gives != giving || c == r.made:
			case r.unmade[i] || c.gives && r.closed || r.failed[c.Subject] || r.failed[c.needs]:
				r.unmade[i] = true
			case !r.try(ctx, i, c.run):
				r.failed[c.Subject] = c.vital
				r.closed = r.closed || !r.resilient
			}
		}
	}
}

func (r *application) result() error {
	for i := range r.unmade {
		r.Plan.unmade = append(r.Plan.unmade, r.Changes[i].Subject)
	}
	if r.errs == nil {
		return nil
	}
	return fmt.Errorf("%d of %d changes were not made: %w", len(r.unmade), len(r.Changes), errors.Join(r.errs...))
}
