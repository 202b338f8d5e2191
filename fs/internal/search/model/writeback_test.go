package model

import (
	"errors"
	"testing"
	"time"
)

// story is a history in which a fault delays the calls of mount, and the file a/f has "old" at first.
type story struct {
	*History
	last uint64 // the number of the newest entry
}

var neighbor = &Client{"neighbor"}

// queue makes a call of mount in a new entry of its log, and merge makes one in the last entry.
func (s *story) queue(c Call) { s.last++; s.merge(c) }

func (s *story) merge(c Call) {
	c.Client = mount
	s.Record(&c, func() { s.NoteQueued(Queued{Client: mount, Number: s.last, Call: &c}) })
}

func (s *story) call(by *Client, c Call) {
	c.Client = by
	s.Record(&c, func() {})
}

// lose has mount report that an entry was refused for a conflict, or withheld.
func (s *story) lose(number uint64, withheld bool) {
	s.NoteLoss(Loss{Client: mount, Number: number, At: Spot{Dir: dir}, Inode: file, Content: true, Conflict: !withheld, Withheld: withheld})
}

// end has mount sync until that succeeds, and then finds a tree.
func (s *story) end(tree *Tree) {
	if len(s.losses) > 0 {
		s.call(mount, Call{Op: SyncAll, Result: Failed})
	}
	s.call(mount, Call{Op: SyncAll})
	s.call(gateway, Call{Op: Audit, Tree: tree})
}

func TestCheckKeepsThePromisesOfTheQueue(t *testing.T) {
	write := func(offset int64, data string) Call { return Call{Op: Write, Inode: file, Offset: offset, Data: data} }
	read := func(data string) Call { return Call{Op: Read, Inode: file, Data: data} }
	const misfit, wrongTree = "no order of the calls fits the model", "no order of the calls leaves the tree that was found"
	// overtake has neighbor make a call while one of mount is still queued.
	overtake := func(s *story, queued, other Call, data string) {
		s.queue(queued)
		s.call(neighbor, other)
		s.call(neighbor, read(data))
	}
	refuseCreate := func(s *story) {
		at := Spot{dir, "g"}
		s.queue(Call{Op: Create, At: at, Inode: file + 1})
		s.NoteLoss(Loss{Client: mount, Number: s.last, At: at, Inode: file + 1, Creates: true, Content: true})
	}
	// failWrite has the close of a write fail in an outage.
	failWrite := func(s *story, c Call) {
		from := s.Clock.Tick()
		c.Accepted, c.Guarded, c.Result = true, true, Failed
		s.call(mount, c)
		s.Excuse(mount, from, Excuse{Failure: true})
	}
	drop := func(s *story) { s.NoteLoss(Loss{Client: mount, Inode: file, Content: true}) }
	missAppend := func(guarded bool) func(*story) {
		return func(s *story) {
			s.queue(Call{Op: Append, Inode: file, Offset: 3, Data: "a?"})
			fill := Call{Op: Write, Inode: file, Offset: 4, Data: "A", Guarded: guarded, After: s.calls[len(s.calls)-1]}
			overtake(s, fill, Call{Op: Append, Inode: file, Data: "B"}, "oldB")
			s.end(treeWith("oldBA?"))
		}
	}
	undoChown := func(guarded bool) func(*story) {
		return func(s *story) {
			overtake(s, Call{Op: Append, Inode: file, Data: "A", Owner: "1:1", Guarded: guarded}, Call{Op: SetAttr, Inode: file, Owner: "2:2"}, "old")
			s.end(treeWith("oldA"))
		}
	}
	// giveUpCreate has mount report a create as lost, although the cluster may have it.
	giveUpCreate := func(s *story, meanwhile func()) {
		at := Spot{dir, "g"}
		s.queue(Call{Op: Create, At: at, Inode: file + 1})
		number := s.last
		meanwhile()
		s.NoteLoss(Loss{Client: mount, Number: number, At: at, Inode: file + 1, Creates: true, Content: true, Uncertain: true})
	}
	// Another program of mount sends a call between the two parts.
	replaceInParts := func(s *story) {
		c := Call{Client: mount, Op: Replace, Inode: file, Data: "A"}
		s.Record(&c, func() {
			s.NoteQueued(Queued{Client: mount, Number: 1, Call: &c, Truncates: true})
			s.call(mount, Call{Op: Chmod, Inode: file})
			s.call(neighbor, read(""))
			s.call(neighbor, write(0, "BB"))
		})
		s.end(treeWith("AB"))
	}
	for name, c := range map[string]struct {
		tell  func(*story)
		split bool
		rule  string
	}{
		"a write beside other bytes": {tell: func(s *story) {
			overtake(s, write(0, "A"), write(2, "B"), "olB")
			s.end(treeWith("AlB"))
		}},
		"one over them": {rule: wrongTree, tell: func(s *story) {
			overtake(s, write(0, "A"), write(0, "B"), "Bld")
			s.end(treeWith("Ald"))
		}},
		"one that is refused for them": {tell: func(s *story) {
			overtake(s, write(0, "A"), write(0, "B"), "Bld")
			s.lose(1, false)
			s.end(treeWith("Bld"))
		}},
		"one that is refused for a chmod": {rule: "a write is refused although no other client has changed its bytes", tell: func(s *story) {
			overtake(s, write(0, "A"), Call{Op: Chmod, Inode: file}, "old")
			s.lose(1, false)
			s.end(treeWith("old"))
		}},
		"a truncation beside other bytes": {tell: func(s *story) {
			overtake(s, Call{Op: Truncate, Inode: file, Offset: 2}, write(0, "B"), "Bld")
			s.end(treeWith("Bl"))
		}},
		"one that cuts them off": {rule: wrongTree, tell: func(s *story) {
			overtake(s, Call{Op: Truncate, Inode: file, Offset: 2}, write(2, "B"), "olB")
			s.end(treeWith("ol"))
		}},
		"an unlink after a write of nothing": {tell: func(s *story) {
			overtake(s, Call{Op: Unlink, At: shared}, write(0, ""), "old")
			s.call(neighbor, Call{Op: Lookup, At: shared, Inode: file})
			s.call(mount, Call{Op: SyncAll})
		}},
		"an unlink after a write": {rule: misfit, tell: func(s *story) {
			overtake(s, Call{Op: Unlink, At: shared}, write(0, "B"), "Bld")
			s.call(neighbor, Call{Op: Lookup, At: shared, Inode: file})
			s.call(mount, Call{Op: SyncAll})
		}},
		"an append after another": {tell: func(s *story) {
			overtake(s, Call{Op: Append, Inode: file, Data: "A"}, Call{Op: Append, Inode: file, Data: "B"}, "oldB")
			s.end(treeWith("oldBA"))
		}},
		"an append to lost content": {rule: "a call has used a file that has lost changes", tell: func(s *story) {
			overtake(s, write(0, "A"), write(0, "B"), "Bld")
			s.queue(Call{Op: Append, Inode: file, Data: "C"})
			s.lose(1, false)
			s.end(treeWith("BldC"))
		}},
		"an unlink behind a refusal": {rule: "a call has destroyed data after a refusal", tell: func(s *story) {
			overtake(s, write(0, "A"), write(0, "B"), "Bld")
			s.queue(Call{Op: Unlink, At: shared, Destroys: true})
			s.lose(1, false)
			s.end(treeWith(""))
		}},
		"one that is withheld": {tell: func(s *story) {
			overtake(s, write(0, "A"), write(0, "B"), "Bld")
			s.queue(Call{Op: Unlink, At: shared, Destroys: true})
			s.lose(1, false)
			s.lose(2, true)
			s.end(treeWith("Bld"))
		}},
		"an unlink that was sent with a call whose outcome is unknown": {tell: func(s *story) {
			giveUpCreate(s, func() { s.queue(Call{Op: Unlink, At: shared, Destroys: true}) })
			s.call(neighbor, Call{Op: Lookup, At: Spot{dir, "g"}, Inode: file + 1})
			s.call(neighbor, Call{Op: Lookup, At: shared, Result: Gone})
		}},
		"one that follows the report of that loss": {rule: "a call has destroyed data after a refusal", tell: func(s *story) {
			giveUpCreate(s, func() {})
			s.queue(Call{Op: Unlink, At: shared, Destroys: true})
			s.end(treeWith(""))
		}},
		"an overwrite behind a refusal": {rule: misfit, tell: func(s *story) {
			s.call(neighbor, write(3, "B"))
			refuseCreate(s)
			s.call(mount, Call{Op: Open, Inode: file, At: shared, Writes: true})
			s.call(mount, write(3, "A"))
			s.end(treeWith("oldA"))
		}},
		"one of what another client has added since the open": {tell: func(s *story) {
			refuseCreate(s)
			s.call(mount, Call{Op: Open, Inode: file, At: shared, Writes: true})
			s.call(neighbor, write(3, "B"))
			s.call(mount, write(3, "A"))
			s.end(treeWith("oldA"))
		}},
		"one of what another client has written since the create": {tell: func(s *story) {
			s.call(mount, Call{Op: Create, At: Spot{dir, "h"}, Inode: file + 2})
			s.call(neighbor, Call{Op: Write, Inode: file + 2, Data: "B"})
			refuseCreate(s)
			s.call(mount, Call{Op: Write, Inode: file + 2, Data: "A"})
		}},
		"one of older bytes too": {rule: misfit, tell: func(s *story) {
			refuseCreate(s)
			s.call(mount, Call{Op: Open, Inode: file, At: shared, Writes: true})
			s.call(neighbor, write(3, "B"))
			s.call(mount, write(2, "AA"))
			s.end(treeWith("olAA"))
		}},
		"an append to a replacement whose write is lost": {split: true, rule: "a call has used a file that has lost changes", tell: func(s *story) {
			c := Call{Client: mount, Op: Replace, Inode: file, Data: "A"}
			s.Record(&c, func() {
				s.NoteQueued(Queued{Client: mount, Number: 1, Call: &c, Truncates: true})
				s.NoteQueued(Queued{Client: mount, Number: 2, Call: &c})
			})
			s.lose(2, true)
			s.call(mount, Call{Op: Append, Inode: file, Data: "C"})
			s.end(treeWith("C"))
		}},
		"a replacement whose truncation alone is queued": {split: true, tell: replaceInParts},
		"one that must be atomic":                        {rule: misfit, tell: replaceInParts},
		"a crash that leaves a prefix": {tell: func(s *story) {
			s.queue(write(0, "A"))
			s.queue(write(1, "B"))
			s.call(neighbor, read("Ald"))
		}},
		"one that leaves a gap": {rule: misfit, tell: func(s *story) {
			s.queue(write(0, "A"))
			s.queue(write(1, "B"))
			s.call(neighbor, read("oBd"))
		}},
		"a change that overtakes the log": {rule: misfit, tell: func(s *story) {
			s.queue(write(0, "A"))
			s.call(mount, write(1, "B"))
			s.call(neighbor, read("oBd"))
		}},
		"a create that has skipped its first name": {tell: func(s *story) {
			s.queue(Call{Op: Create, At: Spot{dir, "g"}, Inode: file + 1})
			s.merge(Call{Op: Rename, At: Spot{dir, "g"}, To: Spot{dir, "h"}})
			s.call(neighbor, Call{Op: Create, At: Spot{dir, "g"}, Inode: file + 2})
			s.call(neighbor, Call{Op: Lookup, At: Spot{dir, "h"}, Result: Gone})
			s.call(mount, Call{Op: SyncAll})
			s.call(neighbor, Call{Op: Lookup, At: Spot{dir, "h"}, Inode: file + 1})
		}},
		"a failed write that is stored later": {tell: func(s *story) {
			failWrite(s, write(0, "A"))
			s.call(neighbor, write(2, "B"))
			s.call(neighbor, read("olB"))
			s.end(treeWith("AlB"))
		}},
		"one that replaces newer data": {rule: wrongTree, tell: func(s *story) {
			failWrite(s, write(0, "A"))
			s.call(neighbor, write(0, "B"))
			s.call(neighbor, read("Bld"))
			s.end(treeWith("Ald"))
		}},
		"one that is lost silently": {rule: wrongTree, tell: func(s *story) {
			failWrite(s, write(0, "A"))
			s.end(treeWith("old"))
		}},
		"one whose loss is reported": {tell: func(s *story) {
			failWrite(s, write(0, "A"))
			drop(s)
			s.end(treeWith("old"))
		}},
		"one whose loss a sync hides": {rule: "an fsync hides a loss", tell: func(s *story) {
			failWrite(s, write(0, "A"))
			drop(s)
			s.call(mount, Call{Op: SyncAll})
		}},
		"an unlink behind dropped content": {rule: "a call has destroyed data after a refusal", tell: func(s *story) {
			failWrite(s, write(0, "A"))
			drop(s)
			s.call(mount, Call{Op: Unlink, At: shared, Destroys: true})
		}},
		"one of the lost file": {tell: func(s *story) {
			failWrite(s, write(0, "A"))
			drop(s)
			s.Record(&Call{Client: mount, Op: Unlink, At: shared, Destroys: true}, func() { s.NoteReplaced(mount, file) })
		}},
		"a write that has missed its append": {rule: misfit, tell: missAppend(true)},
		"one during an upgrade":              {tell: missAppend(false)},
		"a write that undoes a later chown":  {rule: misfit, tell: undoChown(true)},
		"one before the finish":              {tell: undoChown(false)},
		"an mtime that outlasts a write": {rule: misfit, tell: func(s *story) {
			s.queue(Call{Op: SetAttr, Inode: file, Mtime: 7})
			s.queue(write(0, "A"))
			s.call(mount, Call{Op: SyncAll})
			s.call(neighbor, Call{Op: Open, Inode: file, At: shared, Mtime: 7})
		}},
	} {
		s := &story{History: &History{Clock: new(Clock)}}
		s.call(gateway, Call{Op: Reset, Tree: treeWith("old")})
		c.tell(s)
		s.Excuse(mount, 0, Excuse{Delay: true, Split: c.split})
		err, rule := s.Check(time.Minute), ""
		if v, ok := errors.AsType[*Violation](err); ok {
			rule = v.Rule
		}
		if rule != c.rule || err == ErrUndecided {
			t.Errorf("%s: got %v, want the rule %q", name, err, c.rule)
		}
	}
}
