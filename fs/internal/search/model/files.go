package model

import (
	"cmp"
	"strings"
)

// This file has the calls of a filesystem, as docs/reference/semantics.md describes them. Each method makes a call,
// and returns the result that it must have. If that is not success, the state is unusable.

func (t *state) apply(s *step) Result {
	switch {
	case s.Op == Reset:
		t.reset(s.Tree)
		return Succeeded
	case s.Op == Audit:
		return successIf(t.audit(s.Tree) == "")
	case s.Op == Scan:
		return t.scan(s)
	case s.Key != "":
		return t.applyToKey(s)
	case s.At.Name != "" && s.Op != Open:
		return t.applyToSpot(s)
	}
	return t.applyToInode(s)
}

func successIf(ok bool) Result {
	if ok {
		return Succeeded
	}
	return never
}

// spot returns the name of a spot, if its directory is still linked.
func (t *state) spot(s *step, at Spot) (name, bool) {
	dir, ok := t.inode(s, at.Dir)
	return name{dir, at.Name}, ok && t.nodes[dir].Type == Directory && t.nodes[dir].Links > 0
}

func (t *state) applyToInode(s *step) Result {
	i, ok := t.inode(s, s.Inode)
	n := t.nodes[i]
	if !ok && s.Delay && s.Result == Succeeded { // a file that was removed before any call showed its number
		return Succeeded
	}
	if !ok || n.Links == 0 && s.Result == Gone { // the cluster may have reclaimed it
		return Gone
	}
	if t.mayNotDestroy(s, n) || t.missesItsAppend(s, n) {
		return never
	}
	op, before := s.Op, n.Data
	switch s.part {
	case firstPart:
		t.held, n.Data = with(t.held, s.Call, ""), ""
		return t.change(s, i, n.changedFrom(before, s))
	case secondPart:
		if _, truncated := t.held[s.Call]; !truncated {
			return never
		}
		t.held, op = without(t.held, s.Call), Write
	}
	switch op {
	case Open:
		if at, ok := t.spot(s, s.At); ok && s.Writes && !t.keepContent(s, at, i) {
			return never
		}
		return successIf((s.Mode == n.Mode || s.Mode == 0 || n.Mode == 0) && (s.Writes || n.hasOwner(s.Owner) && n.hasMtime(s.Mtime)))
	case List:
		return successIf(t.lists(i, s.Entries))
	case Read:
		return successIf(n.Data == s.Data)
	case Write:
		n.Data = overwrite(n.Data, s.Offset, s.Data)
	case Punch:
		n.Data = overwrite(n.Data, s.Offset, zeros(min(s.Length, int64(len(n.Data))-s.Offset)))
	case Append:
		t.noteLanding(s, len(n.Data))
		n.Data += s.Data
	case Replace:
		n.Data = s.Data
	case Truncate:
		n.Data = resize(n.Data, s.Offset)
	case Increment:
		if n.Data != s.Was {
			return never
		}
		n.Data = s.Data
	case Chmod:
		n.Mode = s.Mode
	case SetXattr:
		n.Xattr = s.Data
	}
	n = n.changedFrom(before, s)
	n.Owner, n.Mtime = cmp.Or(s.Owner, n.Owner), cmp.Or(s.Mtime, n.Mtime)
	if op == Chmod || s.Owner != "" {
		n.permitted = max(n.permitted, s.stamp)
	}
	return t.change(s, i, n)
}

// changedFrom returns a node with what follows from a step's change of its content.
func (n node) changedFrom(before string, s *step) node {
	if s.Op == Chmod || s.Op == SetXattr || s.Op == SetAttr {
		return n
	}
	if n.Data == before { // the call may have set the time all the same
		n.Mtime = min(n.Mtime, 0)
		return n
	}
	bytes, old, size := s.overwrites(), int64(len(before)), int64(len(n.Data))
	switch s.Op {
	case Append, Truncate:
		bytes = span{min(old, size), max(old, size)}
	case Replace:
		bytes.to = max(old, size)
	case Punch:
		bytes = span{s.Offset, min(s.Offset+s.Length, size)}
	}
	n.written, n.Mtime = n.written.with(s.stamp, bytes), min(n.Mtime, -n.Mtime)
	return n
}

func zeros(n int64) string { return strings.Repeat("\x00", int(max(n, 0))) }

func resize(data string, size int64) string {
	return data[:min(size, int64(len(data)))] + zeros(size-int64(len(data)))
}

func overwrite(data string, offset int64, part string) string {
	if part == "" {
		return data
	}
	return resize(data, offset) + part + data[min(int(offset)+len(part), len(data)):]
}

func (t *state) lists(dir id, entries map[string]Number) bool {
	count := 0
	for at, i := range t.names {
		if at.dir == dir && at.name != Implicit {
			if number, ok := entries[at.name]; !ok || !t.bind(i, number) {
				return false
			}
			count++
		}
	}
	if _, ok := entries[Implicit]; ok {
		count++
	}
	return count == len(entries)
}

func (t *state) applyToSpot(s *step) Result {
	at, ok := t.spot(s, s.At)
	i, found := t.names[at]
	switch {
	case !ok:
		return Gone
	case s.Op == Link:
		file, _ := t.find(s.Inode)
		return t.link(s, file, at)
	case s.Op == Create && found:
		return Exists
	case s.Op == Create:
		return t.create(s, at, File{Type: s.Type, Mode: s.Mode, Data: s.Data})
	case !found:
		return Gone
	case s.Op == Lookup:
		return successIf(t.bind(i, s.Inode))
	case s.Op != Rename:
		return t.remove(s, at)
	}
	if to, ok := t.spot(s, s.To); ok {
		return t.rename(s, at, to)
	}
	return Gone
}

func (t *state) create(s *step, at name, f File) Result {
	f.Links = 1
	made := id(s.Start)
	t.names, t.nodes = with(t.names, at, made), with(t.nodes, made, node{File: f, changed: s.stamp, born: at.name})
	t.noteSize(made)
	return successIf(t.bind(made, s.Inode))
}

// link may find both that the file is gone and that the name is taken, and then reports either.
func (t *state) link(s *step, file id, at name) Result {
	n := t.nodes[file]
	switch _, taken := t.names[at]; {
	case n.Type == Directory:
		return never
	case taken && (n.Links > 0 || s.Result == Exists):
		return Exists
	case n.Links == 0 && !(s.lateLink && s.Result != Gone && n.unlinked > s.Start):
		return Gone
	}
	n.Links, n.unlinked = n.Links+1, 0
	t.names = with(t.names, at, file)
	return t.change(s, file, n)
}

func (t *state) remove(s *step, at name) Result {
	i := t.names[at]
	for inside := range t.names {
		if inside.dir == i {
			return NotEmpty
		}
	}
	n := t.nodes[i]
	if n.Links--; n.Links == 0 && s.lateLink {
		n.unlinked = s.End
	}
	if t.names = without(t.names, at); !t.isSaved(s, at, n) {
		return never
	}
	if r := t.change(s, i, n); r != Succeeded || n.Links > 0 || s.lastUse[n.Number] > s.Start {
		return r
	}
	t.nodes = without(t.nodes, i) // so that the orders which differ only in it are one
	return Succeeded
}

func (t *state) rename(s *step, from, to name) Result {
	moved := t.names[from]
	n, follows := t.nodes[moved], ""
	switch other, replaces := t.names[to]; {
	case s.Exchange && !replaces:
		return Gone
	case s.Exclusive && replaces:
		return Exists
	case other == moved: // two links of one file both stay
		return Succeeded
	case t.contains(moved, to.dir), s.Exchange && t.contains(other, from.dir):
		return never
	case s.Exchange && n.Type == t.nodes[other].Type && !(t.isSaved(s, from, n) && t.isSaved(s, to, t.nodes[other])):
		return never
	case s.Exchange:
		t.names = with(with(t.names, from, other), to, moved)
		return max(t.change(s, moved, t.nodes[moved]), t.change(s, other, t.nodes[other]))
	case replaces && s.afterLoss && t.nodes[other].Type != Directory:
		return never
	case replaces:
		if old := t.nodes[other]; s.Versioned && old.Type == Regular && old.Number != 0 {
			follows = t.versionKey(to)
		}
		if r := t.remove(s, to); r != Succeeded {
			return r
		}
	}
	if n.follows != anyKey && n.follows == t.versionKey(from) && !t.isSaved(s, from, n) {
		return never
	}
	t.names, n.follows = with(without(t.names, from), to, moved), follows
	return t.change(s, moved, n)
}

// change replaces a node, unless the step is a queued call that has come too late.
func (t *state) change(s *step, i id, n node) Result {
	if s.isOvertaken(n) {
		return never
	}
	if s.Op != Write && s.Op != Append || s.Data != "" { // a write that a quota has refused has no data
		n.changed = max(n.changed, s.stamp)
	}
	t.nodes = with(t.nodes, i, n)
	t.noteSize(i)
	return Succeeded
}
