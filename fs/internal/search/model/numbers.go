package model

import "slices"

// A node has no number until a call has shown it: S3 shows none, and neither does a call that has failed.

// hints are what a whole history says of numbers.
type hints struct {
	foundAs map[Number][]string // the names under which lookups have found each
	lastUse map[Number]int64    // the latest deadline of a step that names each
}

func (h *History) hints(steps []*step) *hints {
	known := &hints{foundAs: map[Number][]string{}, lastUse: map[Number]int64{}}
	for _, c := range h.calls {
		if c.Op == Lookup {
			known.foundAs[c.Inode] = append(known.foundAs[c.Inode], c.At.Name)
		}
	}
	for _, s := range steps {
		for _, number := range s.numbers() {
			known.lastUse[number] = max(known.lastUse[number], s.deadline)
		}
	}
	return known
}

// numbers returns those by which a step names inodes.
func (s *step) numbers() []Number {
	used := []Number{s.At.Dir, s.To.Dir}
	if s.Op != Create && s.Op != Lookup && s.Op != Rename && s.Key == "" {
		used = append(used, s.Inode)
	}
	return slices.DeleteFunc(used, func(n Number) bool { return n == 0 })
}

// find returns the node that has a number.
func (t *state) find(number Number) (id, bool) {
	for i, n := range t.nodes {
		if n.Number == number && number != 0 {
			return i, true
		}
	}
	return 0, false
}

// inode is find for a number that a step names.
func (t *state) inode(s *step, number Number) (id, bool) {
	if slices.Contains(s.implicit, number) {
		return t.names[name{top, Implicit}], true
	}
	return t.find(number)
}

// bind reports whether a node can have the number that a call has returned, and gives it that. Numbers
// are never reused.
func (t *state) bind(i id, number Number) bool {
	n := t.nodes[i]
	if number == 0 || n.Number != 0 {
		return number == 0 || n.Number == number
	}
	if _, taken := t.find(number); taken {
		return false
	}
	n.Number = number
	t.nodes = with(t.nodes, i, n)
	return true
}

// unboundNumber returns a number that a step uses and that no node has, or 0.
func (t *state) unboundNumber(s *step) Number {
	for _, number := range s.numbers() {
		if _, bound := t.inode(s, number); !bound {
			return number
		}
	}
	return 0
}

// guessNumber returns the state, and its variants in which a node has the unbound number of a step. Only a
// delayed mount uses numbers from lookups that the model has not seen. The node was made under the name of such
// a lookup, or has it now.
func (t state) guessNumber(s *step) []state {
	number := Number(0)
	if s.Delay {
		number = t.unboundNumber(s)
	}
	if number == 0 {
		return []state{t}
	}
	named := map[id]bool{}
	for at, i := range t.names {
		named[i] = named[i] || slices.Contains(s.foundAs[number], at.name)
	}
	states := []state{t}
	for i, n := range t.nodes {
		if guess := t; n.Number == 0 && i > 0 && (named[i] || slices.Contains(s.foundAs[number], n.born)) && guess.bind(i, number) {
			states = append(states, guess)
		}
	}
	return states
}
