package simulate

import (
	"maps"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// tree is the model: a local filesystem, on which each call is atomic.
type tree struct {
	names     map[object.Spot]object.InodeID
	inodes    map[object.InodeID]inode
	truncated map[*call]bool // the calls that are between their two parts
}

type inode struct {
	data    string
	removed bool
	changed int64 // the latest start of a call that has changed it
}

func newTree(dirs []object.InodeID) tree {
	t := tree{map[object.Spot]object.InodeID{}, map[object.InodeID]inode{}, map[*call]bool{}}
	for _, dir := range dirs {
		t.inodes[dir] = inode{}
	}
	return t
}

func (t tree) clone() tree {
	return tree{maps.Clone(t.names), maps.Clone(t.inodes), maps.Clone(t.truncated)}
}

func (t tree) equal(other tree) bool {
	return maps.Equal(t.names, other.names) && maps.Equal(t.inodes, other.inodes) &&
		maps.Equal(t.truncated, other.truncated)
}

func (t tree) isLinked(ino object.InodeID) bool {
	n, ok := t.inodes[ino]
	return ok && !n.removed
}

func (t tree) entries(dir object.InodeID) map[string]object.InodeID {
	entries := map[string]object.InodeID{}
	for at, ino := range t.names {
		if at.Dir == dir {
			entries[at.Name] = ino
		}
	}
	return entries
}

// apply makes a call, and returns the result that it must have. If that is not success, the tree is
// unusable.
func (t tree) apply(s step) result {
	if s.at.Name != "" {
		return t.applyToName(s)
	}
	n, ok := t.inodes[s.ino]
	if !ok || n.removed && s.result() == gone { // the cluster may have reclaimed it
		return gone
	}
	op := s.op
	switch s.part {
	case truncation:
		t.truncated[s.call], n.data = true, ""
		return t.change(s, s.ino, n)
	case writeAfterTruncation:
		if !t.truncated[s.call] {
			return never
		}
		delete(t.truncated, s.call)
		op = opWrite
	}
	switch op {
	case opOpen:
		return succeeded
	case opList:
		return successIf(maps.Equal(t.entries(s.ino), s.entries))
	case opRead:
		return successIf(n.data == s.data)
	case opWrite:
		n.data = s.data + n.data[min(len(s.data), len(n.data)):]
	case opAppend:
		n.data += s.data
	case opReplace, opTruncate:
		n.data = s.data
	case opIncrement:
		if n.data != s.was {
			return never
		}
		n.data = s.data
	}
	return t.change(s, s.ino, n)
}

func (t tree) applyToName(s step) result {
	ino, found := t.names[s.at]
	creates := s.op == opCreate || s.op == opMkdir
	switch {
	case !t.isLinked(s.at.Dir), !found && !creates:
		return gone
	case found && creates:
		return exists
	case creates:
		_, reused := t.inodes[s.ino]
		t.names[s.at], t.inodes[s.ino] = s.ino, inode{changed: s.start}
		return successIf(!reused)
	case s.op == opLookup:
		return successIf(ino == s.ino)
	case s.op == opRmdir && len(t.entries(ino)) > 0:
		return notEmpty
	case s.op != opRename:
		return t.remove(s, s.at)
	}
	if _, replaces := t.names[s.to]; replaces && (s.afterLoss || t.remove(s, s.to) != succeeded) {
		return never
	}
	delete(t.names, s.at)
	t.names[s.to] = ino
	return t.change(s, ino, t.inodes[ino])
}

func (t tree) remove(s step, at object.Spot) result {
	ino := t.names[at]
	delete(t.names, at)
	n := t.inodes[ino]
	n.removed = true
	return t.change(s, ino, n)
}

// change replaces an inode. A queued call takes effect after it has returned, but never on a change
// that was begun since.
func (t tree) change(s step, ino object.InodeID, n inode) result {
	if s.fate != unknown && n.changed > s.end {
		return never
	}
	n.changed = max(n.changed, s.start)
	t.inodes[ino] = n
	return succeeded
}

func successIf(ok bool) result {
	if ok {
		return succeeded
	}
	return never
}

func TestOnlyFullDisksSplitAReplacement(t *testing.T) {
	const dir, file = 1, 2
	for _, c := range []struct {
		fault fault
		read  string
		fits  bool
	}{
		{fullDisks, "short", true},
		{fullDisks, "short one", true},
		{fullDisks, "", false},
		{stall, "short", true},
		{stall, "short one", false},
	} {
		h, a, b := &history{fault: c.fault, dirs: []object.InodeID{dir}}, &mount{}, &mount{}
		create := &call{mount: a, op: opCreate, at: object.Spot{Dir: dir, Name: "f"}, ino: file, start: h.tick(), end: h.tick()}
		outer := &call{mount: a, op: opReplace, ino: file, data: "short", start: h.tick()}
		inner := &call{mount: b, op: opReplace, ino: file, data: "other one", start: h.tick(), end: h.tick()}
		outer.end = h.tick()
		read := &call{mount: b, op: opRead, ino: file, data: c.read, start: h.tick(), end: h.tick()}
		h.calls = []*call{create, outer, inner, read}
		if err := h.check(); (err == nil) != c.fits {
			t.Errorf("%s, and %q is read: the check returns %v", c.fault.name, c.read, err)
		}
	}
}
