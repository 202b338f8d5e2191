package model

import (
	"hash/maphash"
	"maps"
	"slices"
	"strings"
)

// id identifies a node of the model. It is the start of the call that made it, or else negative.
type id int64

const top id = -1

type name struct {
	dir  id
	name string
}

type node struct {
	File
	changed   int64  // the latest start of a call that has changed it while another was queued
	written   writes // by such calls
	permitted int64  // likewise, for its mode and owner
	unlinked  int64  // the end of the call that has removed its last name, for RuleLateLink
	born      string // its first name
	follows   string // the key at which it has replaced a version, so that name is not temporary
}

// state is a local filesystem. It is a value: a method that changes a map copies that first.
type state struct {
	names map[name]id
	nodes map[id]node
	// held has the calls that are between their two parts, with what the first has read, and the sightings.
	held map[*Call]string
	// hadSize says, for the scans in held, whether a file or a key has had a size since their start.
	hadSize map[listedSize]bool
	// applied counts the queued calls of each mount that have taken effect.
	applied map[*Client]int
	// over says that every call which must take effect has, so the others never do.
	over bool
	// digest tells most states apart quickly. Equal states have the same.
	digest uint64
}

func with[K comparable, V any](m map[K]V, k K, v V) map[K]V {
	if m = maps.Clone(m); m == nil {
		m = map[K]V{}
	}
	m[k] = v
	return m
}

func without[K comparable, V any](m map[K]V, k K) map[K]V {
	m = maps.Clone(m)
	delete(m, k)
	return m
}

// digested returns the state with its digest. A sum does not depend on the order of a map.
func (t state) digested() state {
	t.digest = 0
	for i, n := range t.nodes {
		t.digest += maphash.Comparable(digestSeed, [...]int64{int64(i), int64(n.Number), int64(n.Mode), int64(len(n.Data)), n.changed})
	}
	for at, i := range t.names {
		t.digest += maphash.Comparable(digestSeed, at) * uint64(i)
	}
	return t
}

var digestSeed = maphash.MakeSeed()

func (t state) equal(other state) bool {
	return t.digest == other.digest && t.over == other.over && maps.Equal(t.applied, other.applied) && maps.Equal(t.names, other.names) &&
		maps.Equal(t.nodes, other.nodes) && maps.Equal(t.held, other.held) && maps.Equal(t.hadSize, other.hadSize)
}

// reset makes the state that of a tree.
func (t *state) reset(tree *Tree) {
	*t = state{names: map[name]id{}, nodes: map[id]node{top: {File: File{Type: Directory, Links: 1, Number: tree.Files[""].Number}}}, applied: t.applied}
	files := maps.Clone(tree.Files)
	files[Implicit+"/"], files[Implicit+"/"+Implicit+"/"] = File{Type: Directory}, File{Type: Directory}
	for _, key := range slices.Sorted(maps.Keys(files))[1:] {
		f := files[key]
		f.Attributes, f.S3, f.Mtime = "", "", 0
		at, _ := t.resolve(key)
		made, linked := t.find(f.Number)
		if f.Links = t.nodes[made].Links + 1; !linked {
			made = top - id(len(t.nodes))
		}
		t.names[at], t.nodes[made] = made, node{File: f}
	}
}

// resolve returns the name that a key stands for, if its directory exists.
func (t *state) resolve(key string) (name, bool) {
	at := name{top, strings.TrimSuffix(key, "/")}
	for {
		first, rest, nested := strings.Cut(at.name, "/")
		if !nested {
			return at, true
		}
		dir, ok := t.names[name{at.dir, first}]
		if !ok || t.nodes[dir].Type != Directory {
			return name{}, false
		}
		at = name{dir, rest}
	}
}

// contains reports whether a node is a directory or one of its ancestors.
func (t *state) contains(outer, dir id) bool {
	for at, i := range t.names {
		if i == dir && dir != outer {
			return t.contains(outer, at.dir)
		}
	}
	return dir == outer
}

// paths returns the node of every path.
func (t *state) paths() map[string]id {
	parents := map[id]name{}
	for at, i := range t.names {
		if t.nodes[i].Type == Directory {
			parents[i] = at
		}
	}
	paths := map[string]id{"": top}
	for at, i := range t.names {
		key := at.name
		if t.nodes[i].Type == Directory {
			key += "/"
		}
		for dir := at.dir; dir != top; dir = parents[dir].dir {
			key = parents[dir].name + "/" + key
		}
		paths[key] = i
	}
	return paths
}

// tree returns what a reader should find. Its numbers are the model's own.
func (t *state) tree(paths map[string]id) *Tree {
	tree := &Tree{Files: map[string]File{}, Renumbered: true}
	for key, i := range paths {
		f := t.nodes[i].File
		if f.Number = Number(i); f.Type == Directory {
			f.Links = 0
		}
		tree.Files[key] = f
	}
	return tree
}

// audit describes how a tree that was found differs from the state, or returns "".
func (t *state) audit(found *Tree) string {
	paths := t.paths()
	if difference := t.tree(paths).Differs(found); difference != "" {
		return difference
	}
	for key, f := range found.Files {
		if !found.Renumbered && !isImplicit(key) && !t.bind(paths[key], f.Number) {
			return key + " has another inode number"
		}
	}
	return ""
}
