package model

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// fate says when a call takes effect.
type fate int

const (
	atOnce  fate = iota // between its start and its end
	queued              // in its mount's order, before the next fsync ends; if there is none, perhaps never
	unknown             // at any time after its start, or never
	void                // never, and its result shows nothing about the cluster
)

const forever = math.MaxInt64

// part says how much of a call a step is. A copy reads and then writes, and a Replace that is split
// truncates and then writes. Other clients' calls can come between the two. For a scan, see withScanWindows.
type part int

const (
	wholeCall part = iota
	firstPart
	secondPart
	sighting // see withOpens
)

// step is a call as the model takes it.
type step struct {
	*Call
	Excuse
	*hints
	part      part
	fate      fate
	deadline  int64
	entries   []*entry // its own in its mount's log
	position  int      // how many queued calls of its mount come before it
	optional  bool     // it may have had no effect
	lost      bool     // one of its entries is lost
	spoiled   bool     // it is lost, or content of its file is
	afterLoss bool     // it follows a lost call that no fsync has reported
	open      *Call    // see withOpens
	// stamp is its start if a conditional call that had returned by then may still take effect, and otherwise 0.
	stamp     int64
	isBuiltOn bool  // see Call.After
	nextAudit *Tree // see noteAudits
	lateLink  bool  // see RuleLateLink
}

// Violation is a contradiction between a history and the manual.
type Violation struct {
	Rule   string // the same for all violations of a kind
	Detail string
}

func (v *Violation) Error() string { return v.Rule + ": " + v.Detail }

func violation(rule string, details ...fmt.Stringer) *Violation {
	return &Violation{rule, fmt.Sprint(details)}
}

// ErrUndecided is the result of a check that has run out of time.
var ErrUndecided = errors.New("the history has too many possible orders")

// Check returns nil, a *Violation, or ErrUndecided after a limit on the real clock.
func (h *History) Check(limit time.Duration) error {
	h.sortCalls()
	byClient := map[*Client][]*step{}
	for _, c := range h.calls {
		byClient[c.Client] = append(byClient[c.Client], h.stepsOf(c)...)
	}
	var all, withVoid []*step
	for client, steps := range byClient {
		log := slices.DeleteFunc(slices.Clone(h.log), func(e *entry) bool { return e.Client != client })
		delay(steps, log)
		if v := h.checkLosses(client, steps, log); v != nil {
			return v
		}
		if v := checkFailures(steps); v != nil {
			return v
		}
		h.demandOverdue(client, steps)
		mergeRenames(steps)
		all, withVoid = append(all, numberQueued(withOpens(steps))...), append(withVoid, steps...)
	}
	if v := h.checkConflicts(withVoid); v != nil {
		return v
	}
	slices.SortStableFunc(all, func(a, b *step) int { return cmp.Compare(a.Start, b.Start) })
	known := h.hints(all)
	for _, s := range all {
		s.hints = known
		if slices.ContainsFunc(all, func(q *step) bool { return q.isConditional() && q.End < s.Start && s.Start < q.deadline }) {
			s.stamp = s.Start
		}
	}
	noteAudits(all)
	err := h.linearize(all, limit)
	if _, strictlyWrong := errors.AsType[*Violation](err); strictlyWrong { // that demands more of listings than is promised
		err = h.linearize(withScanWindows(all), limit)
	}
	if v, ok := errors.AsType[*Violation](err); ok {
		return cmp.Or(h.diagnose(all, v, limit), v)
	}
	return err
}

// RuleAppliedButGone is that of a history which would fit if one change had taken effect despite its error.
const RuleAppliedButGone = "a change that has taken effect has reported that its file is gone"

// RuleLateLink is that of a history which would fit if a link could name a file that has lost its last name
// during that call.
const RuleLateLink = "a file has had no name until a link that was in progress has ended"

// diagnose returns a more precise violation if the steps fit without one of the model's demands, or nil.
func (h *History) diagnose(steps []*step, v *Violation, limit time.Duration) *Violation {
	for _, s := range steps {
		if s.fate != atOnce || s.Result != Gone || !s.Op.IsChange() || s.End == s.Start+1 { // it overlaps no other
			continue
		}
		s.fate = unknown
		err := h.linearize(steps, limit/10)
		if s.fate = atOnce; err == nil {
			return violation(RuleAppliedButGone, s.Call)
		}
	}
	for _, s := range steps {
		s.nextAudit = nil
	}
	if h.linearize(steps, limit) == nil {
		return &Violation{"what a call has replaced is not among the versions", v.Detail}
	}
	noteAudits(steps)
	for _, s := range steps {
		s.lateLink = true
	}
	if h.linearize(steps, limit) == nil {
		return &Violation{RuleLateLink, v.Detail}
	}
	return nil
}

func (h *History) stepsOf(c *Call) []*step {
	s := &step{Call: c, Excuse: h.excuseAt(c.Client, c.Start), deadline: c.End}
	s.isBuiltOn = c.Op == Append && slices.ContainsFunc(h.calls, func(later *Call) bool { return later.After == c })
	switch r := c.Result; {
	case c.Op == Reset && c.Tree == nil, c.Op.IsSync(), c.Op == Edit, c.Op == Unlock, r == Blocked, r == Refused, r.IsUnknown() && c.Op.IsRead(), c.isOutdated(), h.overlapsReset(c):
		s.fate = void
	case r.IsUnknown():
		s.fate, s.deadline = unknown, forever
	}
	if c.Op == Replace && s.Split && c.Data != "" || c.Op == Copy && c.Result != Gone {
		first := *s
		first.part, s.part = firstPart, secondPart
		return []*step{&first, s}
	}
	return []*step{s}
}

// isOutdated reports whether a call may have met an implicit directory that had vanished.
func (c *Call) isOutdated() bool {
	concerns := slices.ContainsFunc(c.implicit, func(n Number) bool { return n == c.At.Dir && c.Op != Open || n == c.To.Dir || n == c.Inode })
	return concerns && (c.Result == Gone || c.Op == List && len(c.Entries) == 0)
}

// overlapsReset reports whether an Audit may show work that the model does not follow. The first Reset
// builds its tree from nothing, so a tree that has all its paths does not show that.
func (h *History) overlapsReset(c *Call) bool {
	first := true
	for _, r := range h.calls {
		if c.Op != Audit || r.Op != Reset {
			continue
		}
		if r.Start < c.End && c.Start < r.End && (!first || r.Tree == nil || !c.Tree.hasPathsOf(r.Tree)) {
			return true
		}
		first = false
	}
	return false
}

// checkFailures looks for a call that has failed without an excuse.
func checkFailures(steps []*step) *Violation {
	for _, s := range steps {
		switch {
		case s.Result == LostLocks && !s.LostLocks && !s.spoiled: // a write to a lost file gets the same error
			return violation("a mount has lost its locks although it was not cut off", s.Call)
		case s.Result == Reverted && !s.LostLocks && !s.Delay && !s.Failure:
			return violation("a mount has dropped accepted changes although the faults allow no loss", s.Call)
		case s.Op == Edit && s.Result == Gone && !s.LostLocks:
			return violation("an open file without a name is gone although its mount was not cut off", s.Call)
		case s.Result == Failed && s.Op != SyncAll && !s.Failure && !s.spoiled:
			return violation("a call has failed although the faults allow none to", s.Call)
		}
	}
	return nil
}

// numberQueued returns the steps that are not void.
func numberQueued(steps []*step) (rest []*step) {
	slices.SortStableFunc(steps, func(a, b *step) int { return cmp.Compare(a.begins(), b.begins()) })
	position := 0
	for _, s := range steps {
		if s.position = position; s.fate == queued {
			position++
		}
		if s.fate != void {
			rest = append(rest, s)
		}
	}
	return rest
}

// next returns the states that a step can lead to. The step without a call ends the history.
func (t state) next(s *step) (states []any) {
	if s.Call == nil || t.over {
		return []any{state{over: true}}
	}
	if s.part == sighting {
		if i, ok := t.find(s.Inode); ok {
			t.held = with(t.held, s.Call, t.nodes[i].Data)
		}
		return []any{t.digested()}
	}
	if s.optional {
		states = append(states, t)
	}
	switch applied := t.applied[s.Client]; {
	case s.fate == queued && applied != s.position, s.Op.IsChange() && applied < s.position: // no change overtakes the log
		return states
	case s.fate != queued && s.Delay && s.Op.IsRead() && t.unboundNumber(s) != 0:
		return []any{t}
	}
	for _, before := range t.guessNumber(s) {
		after := before
		switch got := after.apply(s); {
		case got == Succeeded && (s.fate == unknown || s.Result == Succeeded):
			if s.fate == queued {
				after.applied = with(after.applied, s.Client, s.position+1)
			}
			after.noteKeys()
			states = append(states, after.digested())
		case s.fate == atOnce && got == s.Result:
			states = append(states, before.digested())
		}
	}
	return states
}

// linearize looks for an order of the steps that the model accepts.
func (h *History) linearize(steps []*step, limit time.Duration) error {
	var operations []porcupine.Operation
	for _, s := range steps {
		operations = append(operations, porcupine.Operation{Input: s, Call: s.Start, Return: s.deadline})
	}
	end := h.Clock.Tick()
	operations = append(operations, porcupine.Operation{Input: &step{}, Call: end, Return: end})
	filesystem := porcupine.NondeterministicModel{
		Init:  func() []any { return []any{state{}} },
		Step:  func(t, s, _ any) []any { return t.(state).next(s.(*step)) },
		Equal: func(a, b any) bool { return a.(state).equal(b.(state)) },
	}
	switch result, info := porcupine.CheckOperationsVerbose(filesystem.ToModel(), operations, limit); result {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return ErrUndecided
	default:
		return explain(steps, slices.MaxFunc(append(info.PartialLinearizations()[0], nil), func(a, b []int) int { return len(a) - len(b) }))
	}
}

// explain names the call that the longest order lacks, and the state that it does not fit.
func explain(steps []*step, longest []int) *Violation {
	states, rest := []any{state{}}, slices.Clone(steps)
	for _, i := range longest {
		var next []any
		for _, t := range states {
			next = append(next, t.(state).next(steps[i])...)
		}
		states, rest[i] = next, nil
	}
	rest = slices.DeleteFunc(rest, func(s *step) bool { return s == nil })
	stuck, last := slices.MinFunc(rest, func(a, b *step) int { return cmp.Compare(a.deadline, b.deadline) }), states[0].(state)
	if stuck.Op == Audit {
		return &Violation{"no order of the calls leaves the tree that was found", fmt.Sprintf("%v: %s", stuck.Call, last.audit(stuck.Tree))}
	}
	paths := last.paths()
	tree := last.tree(paths)
	for key, i := range paths {
		tree.Files[key] = last.nodes[i].File
	}
	return &Violation{"no order of the calls fits the model", fmt.Sprintf("the longest lacks %v\nand ends with\n%v", stuck.Call, tree)}
}
