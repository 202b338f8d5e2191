package model

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// Type is the type of a file.
type Type int

// The types.
const (
	Regular Type = iota
	Directory
	Symlink
)

const (
	// Implicit names the directory that only keys make, and one like it inside. Each may or may not exist
	// while it is empty, and gets a new number whenever it returns.
	Implicit = "implicit"
	// Secret begins the names of objects with a customer's key.
	Secret = "secret"
	// anyXattr is the attribute of a copy, of which the manual says nothing. So does a mode of 0.
	anyXattr = "?"
)

// FixedDirs are the directories that no client moves or removes.
var FixedDirs = [2]string{"a/", "b/"}

// IsSecret reports whether a path is that of an object with a customer's key.
func IsSecret(key string) bool { return strings.HasPrefix(path.Base(key), Secret) }

func isImplicit(key string) bool { return path.Base(key) == Implicit }

// File is what a path leads to.
type File struct {
	Type   Type
	Data   string // the content, or a link's target
	Mode   uint32
	Xattr  string
	Owner  string // empty if it is unknown
	Number Number
	Links  int // 0 if it was not read

	// Mtime is 0 if it is unknown. The model of calls knows only one that a call has set, and negates that once
	// the content has changed.
	Mtime int64

	// Attributes describes all else that a copy must have. The model of calls does not follow that, so it is
	// compared only between two trees that were read, and is empty otherwise.
	Attributes string
	// S3 has the tags, the ACL and the headers that S3 keeps, and is compared with Attributes.
	S3 string
}

func (f File) hasOwner(found string) bool { return f.Owner == "" || found == "" || found == f.Owner }

func (f File) hasMtime(found int64) bool {
	return f.Mtime == 0 || found == 0 || found == f.Mtime || f.Mtime < 0 && found != -f.Mtime
}

// Tree is what a reader has found below a directory.
type Tree struct {
	// Files has the paths. That of a directory ends in a slash, and the top one's is empty.
	Files map[string]File
	// Versions has the contents of each key's versions, the oldest first, or is nil if they were not read.
	Versions map[string][]string

	// ContentOnly says that the reader sees no directories, types, attributes or numbers.
	ContentOnly bool
	// Renumbered says that it is a copy, whose numbers only show which paths are links of one file.
	Renumbered bool
	// NoSecrets says that the objects with a customer's key are left out.
	NoSecrets bool
	// NoS3 says that the reader may not see File.S3.
	NoS3 bool
}

// Paths returns the paths in order.
func (t *Tree) Paths() []string { return slices.Sorted(maps.Keys(t.Files)) }

// Differs describes the first difference of another tree from t that both can show, or returns "".
func (t *Tree) Differs(found *Tree) string {
	contentOnly := t.ContentOnly || found.ContentOnly
	hidden := func(key string, f File) bool {
		return f.Type == Directory && (contentOnly || isImplicit(key)) || (t.NoSecrets || found.NoSecrets) && IsSecret(key)
	}
	for key, f := range found.Files {
		if _, ok := t.Files[key]; !ok && !hidden(key, f) {
			return fmt.Sprintf("%s should not exist, and has %s", key, Describe(f.Data))
		}
	}
	wantFirst, foundFirst := map[Number]string{}, map[Number]string{}
	for _, key := range t.Paths() {
		want := t.Files[key]
		switch f, ok := found.Files[key]; {
		case hidden(key, want):
		case !ok:
			return key + " is missing"
		case f.Data != want.Data:
			return fmt.Sprintf("%s has %s, want %s", key, Describe(f.Data), Describe(want.Data))
		case contentOnly:
		case f.Type != want.Type:
			return fmt.Sprintf("%s has the type %d, want %d", key, f.Type, want.Type)
		case f.Mode != want.Mode && want.Mode != 0:
			return fmt.Sprintf("%s has the mode %o, want %o", key, f.Mode, want.Mode)
		case f.Xattr != want.Xattr && want.Xattr != anyXattr:
			return fmt.Sprintf("%s has the attribute %q, want %q", key, f.Xattr, want.Xattr)
		case f.Attributes != want.Attributes && want.Attributes != "":
			return fmt.Sprintf("%s has %s, want %s", key, f.Attributes, want.Attributes)
		case f.S3 != want.S3 && want.Attributes != "" && !found.NoS3:
			return fmt.Sprintf("%s has %s for S3, want %s", key, f.S3, want.S3)
		case !want.hasOwner(f.Owner):
			return fmt.Sprintf("%s has the owner %s, want %s", key, f.Owner, want.Owner)
		case !want.hasMtime(f.Mtime), f.Mtime == 0 && want.Mtime > 0:
			return fmt.Sprintf("%s has the mtime %d, want %d", key, f.Mtime, want.Mtime)
		case f.Links != want.Links && f.Links != 0 && want.Links != 0:
			return fmt.Sprintf("%s has %d links, want %d", key, f.Links, want.Links)
		case wantFirst[want.Number] != foundFirst[f.Number]:
			return fmt.Sprintf("%s is a link of %q, want one of %q", key, foundFirst[f.Number], wantFirst[want.Number])
		case wantFirst[want.Number] == "":
			wantFirst[want.Number], foundFirst[f.Number] = key, key
		}
	}
	return ""
}

func (t *Tree) hasPathsOf(other *Tree) bool {
	return !slices.ContainsFunc(other.Paths(), func(key string) bool { _, ok := t.Files[key]; return !ok })
}

// Has reports whether any path or version has a content.
func (t *Tree) Has(data string) bool {
	for _, f := range t.Files {
		if f.Data == data {
			return true
		}
	}
	for _, versions := range t.Versions {
		if slices.Contains(versions, data) {
			return true
		}
	}
	return false
}

func (t *Tree) String() string {
	var s strings.Builder
	for _, key := range t.Paths() {
		f := t.Files[key]
		fmt.Fprintf(&s, "\t%s inode %x mode %o owner %s mtime %d links %d %s %s\n", key, f.Number, f.Mode, f.Owner, f.Mtime, f.Links, Describe(f.Data), f.Xattr)
	}
	for _, key := range slices.Sorted(maps.Keys(t.Versions)) {
		for _, data := range t.Versions[key] {
			fmt.Fprintf(&s, "\t%s has the version %s\n", key, Describe(data))
		}
	}
	return s.String()
}
