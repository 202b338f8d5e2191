package simulate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkLimit bounds the real time that Porcupine may take for one history.
const checkLimit = 2 * time.Minute

// fate says when a call takes effect.
type fate int

const (
	atOnce  fate = iota // between its start and its end
	queued              // in its mount's order, before the next fsync ends; if there is none, perhaps never
	unknown             // at any time after its start, or never
	void                // never, and its result shows nothing about the cluster
)

const forever = math.MaxInt64

// part says how much of a call a step is. Without space for both versions of a file, a mount
// flushes an O_TRUNC before it writes, so other clients' calls can come between the two.
type part int

const (
	wholeCall part = iota
	truncation
	writeAfterTruncation
)

// step is a call as the model takes it.
type step struct {
	*call
	ino       object.InodeID // the call's, unless that is a create without a response
	part      part
	fate      fate
	deadline  int64
	position  int  // among the queued calls of its mount
	lost      bool // it is lost, or its file is
	afterLoss bool // it follows a lost call that no fsync has reported
}

// check returns what in the history contradicts docs/semantics.md.
func (h *history) check() error {
	byMount := map[*mount][]*step{}
	for _, c := range h.calls {
		s := &step{call: c, ino: c.ino, deadline: c.end}
		switch r := c.result(); {
		case c.op.isSync(), r == blocked, r == failed && c.op.isRead():
			s.fate = void
		case r == failed, r == reported:
			s.fate, s.deadline = unknown, forever
		}
		if c.op == opReplace && h.fault.name == fullDisks.name {
			first := *s
			first.part, s.part = truncation, writeAfterTruncation
			byMount[c.mount] = append(byMount[c.mount], &first)
			if c.result() == failed && h.isUnseen(c) {
				s.fate = void // trying it at every place can exhaust checkLimit
			}
		}
		byMount[c.mount] = append(byMount[c.mount], s)
	}
	var all []*step
	var errs []error
	for m, steps := range byMount {
		losses := slices.DeleteFunc(slices.Clone(h.losses), func(l loss) bool { return l.mount != m })
		if h.exposed[m] {
			delay(steps)
		} else if len(losses) > 0 {
			errs = append(errs, fmt.Errorf("this fault must refuse no queued call: %v", losses[0]))
		}
		errs = append(errs, checkLosses(steps, losses), h.checkFailures(steps))
		all = append(all, numberQueued(steps)...)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return h.linearize(all)
}

// isUnseen reports whether no other call has any of the repeated word that a long write consists of.
func (h *history) isUnseen(write *call) bool {
	word, _, _ := strings.Cut(write.data, " ")
	return len(write.data) > 1000 &&
		!slices.ContainsFunc(h.calls, func(c *call) bool { return c != write && strings.Contains(c.data, word+" ") })
}

// checkFailures returns an error for a call that has failed although the fault is no reason to.
func (h *history) checkFailures(steps []*step) error {
	for _, s := range steps {
		if s.result() == failed && s.op != opSyncAll && s.err != errCrashed && !h.fault.failsCalls && !s.lost {
			return fmt.Errorf("this fault must fail no call: %v", s.call)
		}
	}
	return nil
}

// numberQueued returns the steps that are not void.
func numberQueued(steps []*step) (rest []*step) {
	position := 0
	for _, s := range steps {
		if s.fate == queued {
			s.position = position
			position++
		}
		if s.fate != void {
			rest = append(rest, s)
		}
	}
	return rest
}

// state is the tree, and how many queued calls of each mount have taken effect in it.
type state struct {
	tree
	applied map[*mount]int
	over    bool // every call that must take effect has, so the others never do
}

func (st state) equal(other state) bool {
	return st.over == other.over && maps.Equal(st.applied, other.applied) && st.tree.equal(other.tree)
}

// next returns the states that a step can lead to. The step without a call ends the history.
func (st state) next(s step, unnamed []object.InodeID) (states []any) {
	if s.call == nil || st.over {
		return []any{state{over: true}}
	}
	inos := []object.InodeID{s.ino}
	if s.ino == 0 && s.fate == unknown && (s.op == opCreate || s.op == opMkdir) {
		inos = append(slices.Clone(unnamed), object.InodeID(s.start)) // one that others saw, or none of those
	}
	for _, s.ino = range inos {
		after := st
		if s.op.isChange() {
			after = state{tree: st.clone(), applied: maps.Clone(st.applied)}
		}
		switch got := after.apply(s); {
		case s.fate == queued && st.applied[s.mount] != s.position:
		case got == succeeded && (s.fate == unknown || s.result() == succeeded):
			if s.fate == queued {
				after.applied[s.mount]++
			}
			states = append(states, after)
		case s.fate == atOnce && got == s.result():
			states = append(states, st)
		}
	}
	return states
}

// linearize looks for an order of the steps that the model accepts.
func (h *history) linearize(steps []*step) error {
	slices.SortFunc(steps, func(a, b *step) int { return cmp.Compare(a.start, b.start) })
	var operations []porcupine.Operation
	for _, s := range steps {
		operations = append(operations, porcupine.Operation{Input: s, Call: s.start, Return: s.deadline})
	}
	end := h.tick()
	operations = append(operations, porcupine.Operation{Input: &step{}, Call: end, Return: end})
	unnamed := h.inodesWithoutCreate()
	model := porcupine.NondeterministicModel{
		Init:  func() []any { return []any{state{tree: newTree(h.dirs), applied: map[*mount]int{}}} },
		Step:  func(st, s, _ any) []any { return st.(state).next(*s.(*step), unnamed) },
		Equal: func(a, b any) bool { return a.(state).equal(b.(state)) },
	}
	result, info := porcupine.CheckOperationsVerbose(model.ToModel(), operations, checkLimit)
	if result == porcupine.Ok {
		return nil
	}
	longest := slices.MaxFunc(append(info.PartialLinearizations()[0], nil), func(a, b []int) int { return len(a) - len(b) })
	for _, i := range longest {
		steps[i] = nil
	}
	stuck := slices.MinFunc(slices.DeleteFunc(steps, func(s *step) bool { return s == nil }), func(a, b *step) int { return cmp.Compare(a.deadline, b.deadline) })
	return fmt.Errorf("no order of the calls fits the model (%s); the longest lacks %v", result, stuck.call)
}

// inodesWithoutCreate returns the inodes that were found, but that no create has returned.
func (h *history) inodesWithoutCreate() []object.InodeID {
	found := map[object.InodeID]bool{}
	for _, c := range h.calls {
		for _, ino := range c.entries {
			found[ino] = true
		}
		if c.op == opLookup && c.err == nil {
			found[c.ino] = true
		}
	}
	for _, c := range h.calls {
		if c.op == opCreate || c.op == opMkdir {
			delete(found, c.ino)
		}
	}
	return slices.Collect(maps.Keys(found))
}
