package simulate

import (
	"maps"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// tree is the model: a local filesystem, on which each call is atomic.
type tree struct {
	names  map[object.Spot]object.InodeID
	inodes map[object.InodeID]inode
}

type inode struct {
	data    string
	removed bool
	changed int64 // the latest start of a call that has changed it
}

func newTree(dirs []object.InodeID) tree {
	t := tree{map[object.Spot]object.InodeID{}, map[object.InodeID]inode{}}
	for _, dir := range dirs {
		t.inodes[dir] = inode{}
	}
	return t
}

func (t tree) clone() tree { return tree{maps.Clone(t.names), maps.Clone(t.inodes)} }

func (t tree) equal(other tree) bool {
	return maps.Equal(t.names, other.names) && maps.Equal(t.inodes, other.inodes)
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
	switch s.op {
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
