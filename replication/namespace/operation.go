package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A Command, a Decide, a Step and a Half each have exactly one operation. All that differs from one
// operation to the next is in its row of operations.go. This file has the columns, and reads them.

// trait is a set of properties of an operation.
type trait uint16

const (
	// repeatable operations may be in the log twice, even without a token.
	repeatable trait = 1 << iota
	// growing operations add to the metadata for a client, so a full disk refuses them.
	growing
	// unlinking operations remove a file's name without giving it another.
	unlinking
	// notifying operations carry their request's outbox events.
	notifying
	// administrative marks what a cluster needs to start, to replace a node and to finish an upgrade. It is
	// all that a node proposes below formats.Baseline.
	administrative
	// needsSession marks operations that are not even replayed once their session has ended.
	needsSession
	// passesFreeze marks operations that do not wait for the creation of a snapshot.
	passesFreeze
	// passesFence marks operations that a mirror's read-only side accepts despite their footprint: the
	// cluster's own upkeep, and steps that cannot be refused.
	passesFence

	ordinary trait = 0
)

// guard is a set of the checks that refuse an entry by the inodes of its footprint.
type guard uint8

const (
	freezeGuard guard = 1 << iota // refuseFrozen
	tenantGuard                   // refuseOutside
	fenceGuard                    // refuseFenced
)

// row describes one operation of a U.
type row[U any] struct {
	isSet     func(*U) bool
	apply     func(*state, *U) *Result
	footprint func(*U) footprint
	traits    func(*U) trait
	// attributes, unless nil, returns the bytes of metadata and extended attributes that it brings.
	attributes func(*U) int
	// The guards also check the inode that depends returns, which the operation does not change.
	guards  guard
	depends func(*U) object.InodeID
}

// op makes a row from the columns that no operation can do without.
func op[U, T any](field func(*U) *T, apply func(*state, *T) *Result, touches func(*T) footprint, t trait) row[U] {
	return row[U]{
		isSet:     func(u *U) bool { return field(u) != nil },
		apply:     func(s *state, u *U) *Result { return apply(s, field(u)) },
		footprint: func(u *U) footprint { return touches(field(u)) },
		traits:    func(*U) trait { return t },
	}
}

// opInTx is op for a decision that has to recognize its own transaction's intents.
func opInTx[T any](field func(*Decide) *T, apply func(*state, *T, *TxID) *Result, touches func(*T) footprint, t trait) row[Decide] {
	r := op(field, nil, touches, t)
	r.apply = func(s *state, d *Decide) *Result { return apply(s, field(d), &d.Tx) }
	return r
}

// withoutTx applies such an operation by itself.
func withoutTx[T any](apply func(*state, *T, *TxID) *Result) func(*state, *T) *Result {
	return func(s *state, c *T) *Result { return apply(s, c, nil) }
}

// with adds the traits that depend on the operation's arguments.
func (r row[U]) with(more func(*U) trait) row[U] {
	fixed := r.traits
	r.traits = func(u *U) trait { return fixed(u) | more(u) }
	return r
}

func (t trait) when(condition bool) trait { return valueIf(condition, t) }

func valueIf[T any](condition bool, value T) (zero T) {
	if condition {
		return value
	}
	return zero
}

func (r row[U]) bringing(attributes func(*U) int) row[U] {
	r.attributes = attributes
	return r
}

func (r row[U]) dependingOn(inode func(*U) object.InodeID, g guard) row[U] {
	r.depends, r.guards = inode, g
	return r
}

// table has the operations of a U.
type table[U any] struct {
	rows    []row[U]
	unknown string // the message for an operation of a later release
}

func (t *table[U]) find(u *U) *row[U] {
	for i := range t.rows {
		if t.rows[i].isSet(u) {
			return &t.rows[i]
		}
	}
	refuse := func(*state, *U) *Result { return unknownOperation(t.unknown) }
	return new(op(func(u *U) *U { return u }, refuse, untouched, ordinary))
}

func unknownOperation(message string) *Result {
	return failf(object.KindVersion, "%s: upgrade this node", message)
}

func (t *table[U]) apply(s *state, u *U) *Result { return t.find(u).apply(s, u) }
func (t *table[U]) footprint(u *U) footprint     { return t.find(u).footprint(u) }
func (t *table[U]) traits(u *U) trait            { return t.find(u).traits(u) }

func (t *table[U]) attributes(u *U) int {
	if r := t.find(u); r.attributes != nil {
		return r.attributes(u)
	}
	return 0
}

// participantRow describes one operation of a Half, which is applied in two phases.
type participantRow struct {
	isSet   func(*Half) bool
	prepare func(*state, *Half, *TxRef) *Result
	finish  func(*state, *Half, *Finish)
	// count adds to a census what finish will do.
	count     func(c *census, h *Half, committed bool)
	footprint func(*Half) footprint
	traits    func(*Half) trait
	// renamesIn, unless nil, returns the directory in which its intent is on a name that will change.
	renamesIn func(*Half) object.InodeID
}

func participantOp[T any](
	field func(*Half) *T, prepare func(*state, *T, *TxRef) *Result, finish func(*state, *T, *Finish),
	count func(*census, *T, bool), touches func(*T) footprint, t trait,
) participantRow {
	return participantRow{
		isSet:     func(h *Half) bool { return field(h) != nil },
		prepare:   func(s *state, h *Half, ref *TxRef) *Result { return prepare(s, field(h), ref) },
		finish:    func(s *state, h *Half, c *Finish) { finish(s, field(h), c) },
		count:     func(c *census, h *Half, committed bool) { count(c, field(h), committed) },
		footprint: func(h *Half) footprint { return touches(field(h)) },
		traits:    func(h *Half) trait { return t | growing.when(h.addsInode()) },
	}
}

// addsInode reports whether the operation creates an inode that a full disk refuses.
func (h *Half) addsInode() bool { return h.CreatesInode() && (h.Birth == nil || !h.Birth.ForRemoval) }

// withoutIntent prepares an operation that blocks no other.
func withoutIntent[T any](prepare func(*state, *T) *Result) func(*state, *T, *TxRef) *Result {
	return func(s *state, h *T, _ *TxRef) *Result { return prepare(s, h) }
}

func (r participantRow) renamingIn(dir func(*Half) object.InodeID) participantRow {
	r.renamesIn = dir
	return r
}

func (h *Half) row() *participantRow {
	for i := range participantOps {
		if participantOps[i].isSet(h) {
			return &participantOps[i]
		}
	}
	refuse := func(*state, *Half, *TxRef) *Result { return unknownOperation(unknownParticipantOp) }
	return new(participantOp(func(h *Half) *Half { return h }, refuse, func(*state, *Half, *Finish) {}, uncounted, untouched, ordinary))
}

// traits are those of any of its operations, but it passes a fence only if all do. A link in exchange
// for another is no growth, so that a full disk does not refuse the deletion of a version.
func (c *Prepare) traits() trait {
	some, all := ordinary, passesFence
	for i := range c.Halves {
		h := &c.Halves[i]
		t := h.row().traits(h)
		if h.Raise != nil && slices.ContainsFunc(c.Halves, func(o Half) bool { return o.Hold != nil && o.Hold.Inode == h.Raise.Inode }) {
			t &^= growing
		}
		some, all = some|t, all&t
	}
	return some&^passesFence | all
}

// traits are those of any of its steps.
func (c *Batch) traits() (some trait) {
	for i := range c.Steps {
		some |= stepOps.traits(&c.Steps[i])
	}
	return some
}

func (c *Command) has(t trait) bool { return commandOps.traits(c)&t != 0 }

// Repeatable reports whether the command may be in the log more than once: a token makes the second
// do nothing, or it only ends, resolves or reports something.
func (c *Command) Repeatable() bool { return c.Token != nil || c.has(repeatable) }

// Grows reports whether the command is a client's that makes the metadata grow. One that ends, frees
// or resolves something does not.
func (c *Command) Grows() bool { return c.has(growing) }

// Unlinks reports whether the command removes a file's name without giving it another.
func (c *Command) Unlinks() bool { return c.has(unlinking) }

// Names reports whether the command changes what a key leads to, alone or as the deciding step of a
// transaction.
func (c *Command) Names() bool { return c.has(notifying) }

// IsAdministrative reports whether a node may propose the command below formats.Baseline.
func (c *Command) IsAdministrative() bool { return c.has(administrative) }

// Check refuses a command that brings more attributes than one inode may have. Only the partition
// knows those that the inode has already.
func (c *Command) Check() error {
	if commandOps.attributes(c) > object.MaxXattrTotal {
		return tooManyAttributes().Err()
	}
	return nil
}

// guarded returns the inodes by which a guard evaluates the command.
func (c *Command) guarded(g guard) footprint {
	r := commandOps.find(c)
	if r.guards&g != 0 {
		return append(r.footprint(c), r.depends(c))
	}
	return r.footprint(c)
}
