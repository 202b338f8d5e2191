package model

// This file has the calls of an object store: "Files and objects" in docs/reference/semantics.md. Clients write only
// keys whose directories exist or are Implicit.

func (t *state) applyToKey(s *step) Result {
	if s.part == secondPart { // of a copy
		data, read := t.held[s.Call]
		if t.held = without(t.held, s.Call); !read {
			return never
		}
		return t.put(s, s.ToKey, File{Data: data, Xattr: anyXattr})
	}
	at, _ := t.resolve(s.Key)
	i, found := t.names[at]
	n := t.nodes[i]
	switch {
	case s.Op == Put && s.Exclusive && found:
		return Exists
	case s.Op == Put && !s.Conditional:
		return t.put(s, s.Key, File{Data: s.Data, Mode: n.Mode}) // it keeps the permissions of the file that it replaces
	case !found && s.Op == Delete && s.Inode == 0 && s.Result == Succeeded: // S3, and a delete marker, do not tell
		return Succeeded
	case !found:
		return Gone
	}
	switch s.Op {
	case Get:
		if size := int64(len(n.Data)); s.Length > 0 {
			n.Data = n.Data[min(s.Offset, size):min(s.Offset+s.Length, size)]
		}
		return successIf(n.Data == s.Data && t.bind(i, s.Inode))
	case Put:
		if n.Data != s.Was {
			return never
		}
		return t.put(s, s.Key, File{Data: s.Data, Mode: n.Mode})
	case Copy:
		t.held = with(t.held, s.Call, n.Data)
		return Succeeded
	case Delete:
		if !t.bind(i, s.Inode) {
			return never
		}
		return t.remove(s, at)
	case Chmod:
		n.Mode = s.Mode
		return t.change(s, i, n)
	}
	to, ok := t.resolve(s.ToKey)
	switch {
	case !ok:
		return never
	case s.Op == LinkKey:
		return t.link(s, i, to)
	}
	return t.rename(s, at, to)
}

// put gives a key a new file, like a rename over it.
func (t *state) put(s *step, key string, f File) Result {
	at, ok := t.resolve(key)
	if _, replaces := t.names[at]; !ok || replaces && t.remove(s, at) != Succeeded {
		return never
	}
	return t.create(s, at, f)
}
