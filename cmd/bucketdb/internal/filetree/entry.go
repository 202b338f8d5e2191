package filetree

import (
	"context"
	"io/fs"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Kind is the type of an Entry.
type Kind string

// The kinds of entries.
const (
	File      Kind = "file"
	Directory Kind = "directory"
	Symlink   Kind = "symlink"
	Special   Kind = "special" // a device, FIFO or socket
)

// Entry is one name in a local directory, or in a directory of a bucket.
type Entry struct {
	// Name ends in "/" for a directory, because a bucket can have both "a" and "a/".
	Name     string
	Kind     Kind
	Size     int64
	Mode     fs.FileMode // the bits that chmod sets
	ACLs     localfs.ACLs
	Group    localfs.Group // a bucket's listing lacks it
	Modified time.Time
	Target   string // of a symlink
	SHA256   []byte // nil if it is not stored
	Implicit bool   // a directory that has no attributes, and vanishes with its last entry
	Partial  bool   // the listing lacked mode, owner, group or ACLs, and for a directory modified and implicit too

	Owner    *localfs.Owner // nil unless it is a setuid or setgid file
	TimeUnit time.Duration  // to which a local filesystem may have rounded modified
	NoMode   bool           // its filesystem makes the mode up
	Err      error          // why a listing has only the name and the kind
}

// DependsOnGroup reports whether the entry would allow somebody more in another group.
func (e Entry) DependsOnGroup() bool { return e.ACLs.DependsOnGroup(e.Mode) }

// GroupOnlyWrites reports whether the entry has a mode such as 0664, and no ACL.
func (e Entry) GroupOnlyWrites() bool { return e.ACLs.GroupOnlyWrites(e.Mode) }

// InGroup returns the entry as its copy is to be in a group.
func (e Entry) InGroup(g localfs.Group) Entry {
	if e.Group.Known && e.Group != g {
		e.Mode, e.ACLs = e.ACLs.ForOtherGroup(e.Mode)
		e.Group = g
	}
	return e
}

// listDirectory returns the entries of a directory in a bucket, in key order. dir.Key is empty or
// ends in "/".
func listDirectory(ctx context.Context, client *api.Client, dir remote.Location) (entries []Entry, err error) {
	for obj, err := range remote.List(ctx, client, dir, "/") {
		if err != nil {
			return nil, err
		}
		if name := strings.TrimPrefix(string(obj.Key), dir.Key); name != "" {
			entries = append(entries, entryOfObject(name, obj))
		}
	}
	return entries, nil
}

func entryOfObject(name string, obj api.Object) Entry {
	e := Entry{Name: name, Kind: File, Size: obj.Size, Mode: localfs.FileMode(obj.Mode), Modified: obj.Modified,
		Target: string(obj.Target), SHA256: obj.SHA256}
	groupDecidesWhoReads := e.DependsOnGroup() && !e.GroupOnlyWrites()
	e.Partial = obj.Mode == 0 || obj.HasACL || localfs.RunsAsOwner(e.Mode) || groupDecidesWhoReads
	switch {
	case strings.HasSuffix(name, "/"):
		e.Kind, e.Partial = Directory, true
	case obj.Type == api.Type(object.TypeSymlink):
		e.Kind = Symlink
	case obj.Type != 0:
		e.Kind = Special
	}
	return e
}

// EntryOfInode describes a stored file or directory, without its name.
func EntryOfInode(n *object.Inode) Entry {
	e := Entry{Kind: Special, Mode: localfs.FileMode(n.Mode), ACLs: localfs.StoredACLs(n), Group: localfs.Group{ID: n.GID, Known: true},
		Modified: time.Unix(0, n.Mtime), Owner: localfs.StoredOwner(n)}
	switch n.Type {
	case object.TypeRegular:
		e.Kind = File
	case object.TypeDirectory:
		e.Kind = Directory
	case object.TypeSymlink:
		e.Kind = Symlink
	}
	return e
}

// VisitFunc receives an entry and its location. last has an element for each level down to the
// entry, which says whether the name at that level is the last of its directory.
type VisitFunc func(at remote.Location, e Entry, last []bool) error

// Walk visits what is below a directory, depth first and in key order. It descends at most
// maxDepth levels, unless that is 0.
func Walk(ctx context.Context, client *api.Client, dir remote.Location, maxDepth int, visit VisitFunc) error {
	return walk(ctx, client, dir, maxDepth, nil, visit)
}

func walk(ctx context.Context, client *api.Client, dir remote.Location, maxDepth int, last []bool, visit VisitFunc) error {
	entries, err := listDirectory(ctx, client, dir)
	for i := 0; i < len(entries) && err == nil; i++ {
		e, at, levels := entries[i], dir.Into(entries[i].Name), append(last, i == len(entries)-1)
		if err = visit(at, e, levels); err == nil && e.Kind == Directory && len(levels) != maxDepth {
			err = walk(ctx, client, at, maxDepth, levels, visit)
		}
	}
	return err
}
