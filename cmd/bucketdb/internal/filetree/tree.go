// Package filetree gives a local directory and a directory of a bucket one interface.
package filetree

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Tree is one side of a copy. A path is relative to the tree's root, which is "". That of a
// directory ends in "/". Implementations are safe for concurrent use.
type Tree interface {
	// Describe returns the name of a path for messages.
	Describe(path string) string
	List(ctx context.Context, dir string) ([]Entry, error)
	// Complete fills in what a partial entry lacks.
	Complete(ctx context.Context, path string, e *Entry) error
	Open(ctx context.Context, path string) (io.ReadCloser, error)
	// Refuses returns why the tree cannot hold a path beside the others of its directory, or nil.
	Refuses(path string, others map[string]Entry) error

	// Mkdir creates a directory. Unless want is nil, SetAttributes will follow, and until then the
	// directory is no more accessible than want.
	Mkdir(ctx context.Context, dir string, want *Entry) error
	// Unlock makes an existing directory writable until its mode is set.
	Unlock(dir string, e Entry) error
	Symlink(ctx context.Context, path, target string) error
	// SetAttributes sets the time and, except for a symlink, the mode, the ACLs and the group that
	// they depend on.
	SetAttributes(ctx context.Context, path string, e Entry) error
	// Remove deletes a file or an empty directory.
	Remove(ctx context.Context, path string) error
}

// Local is a directory of this machine. Only its root may be a symlink that is followed.
type Local struct{ Root string }

func (t Local) Describe(path string) string { return filepath.Join(t.Root, path) }

func (t Local) List(_ context.Context, dir string) ([]Entry, error) {
	names, err := os.ReadDir(t.Describe(dir))
	if err != nil {
		return nil, err
	}
	entries, volume := make([]Entry, len(names)), localfs.VolumeOf(t.Describe(dir))
	for i, name := range names {
		e := &entries[i]
		info, err := name.Info()
		if err == nil {
			*e, err = EntryOfFile(t.Describe(dir+name.Name()), info, volume)
		} else if *e = (Entry{Name: name.Name(), Kind: File}); name.IsDir() {
			e.Name, e.Kind = e.Name+"/", Directory
		}
		if e.Kind == Symlink {
			e.Target, err = os.Readlink(t.Describe(dir + e.Name))
		}
		e.Target, e.Err = filepath.ToSlash(e.Target), err
	}
	return entries, nil
}

// EntryOfFile describes a local file on a volume.
func EntryOfFile(path string, info fs.FileInfo, v localfs.Volume) (Entry, error) {
	acls, err := localfs.ACLsOf(path, info)
	e := Entry{Name: info.Name(), Kind: Special, Mode: localfs.PermissionsOf(info), ACLs: acls, Modified: info.ModTime(),
		TimeUnit: v.TimeUnitOf(info), NoMode: v.NoModes, Owner: localfs.OwnerOf(info), Group: localfs.GroupOf(info)}
	switch info.Mode().Type() {
	case 0:
		e.Kind, e.Size = File, info.Size()
	case fs.ModeDir:
		e.Kind, e.Name = Directory, e.Name+"/"
	case fs.ModeSymlink:
		e.Kind = Symlink
	}
	return e, err
}

func (Local) Complete(context.Context, string, *Entry) error { return nil }

func (t Local) Open(_ context.Context, path string) (io.ReadCloser, error) {
	return os.Open(t.Describe(path))
}

func (Local) Refuses(rel string, others map[string]Entry) error {
	rel, isDir := strings.CutSuffix(rel, "/")
	_, name := path.Split(rel)
	if !localfs.IsName(name) {
		return fmt.Errorf("%q is not a valid local file name", name)
	}
	if _, both := others[name+"/"]; both && !isDir {
		return errors.New("a directory has the same name")
	}
	return nil
}

// Mkdir keeps the directory private until its mode is set.
func (t Local) Mkdir(_ context.Context, dir string, want *Entry) error {
	if want != nil {
		return os.Mkdir(t.Describe(dir), 0o700)
	}
	return os.Mkdir(t.Describe(dir), 0o777)
}

func (t Local) Unlock(dir string, e Entry) error {
	if e.Mode&0o700 == 0o700 {
		return nil
	}
	return os.Chmod(t.Describe(dir), e.Mode|0o700)
}

func (t Local) Symlink(_ context.Context, path, target string) error {
	return os.Symlink(target, t.Describe(path))
}

func (t Local) SetAttributes(_ context.Context, path string, e Entry) error {
	name := t.Describe(path)
	if e.Kind == Symlink {
		return localfs.TouchSymlink(name, e.Modified)
	}
	return localfs.SetAttributes(name, e.Mode, e.ACLs, e.Group, e.Modified, e.Owner)
}

// Remove accepts a missing file, such as the temporary one of a download that was resumed.
func (t Local) Remove(_ context.Context, path string) error {
	name := t.Describe(path)
	return localfs.IgnoreMissing(localfs.ReplaceOrRemove(name, func() error { return os.Remove(name) }))
}

// Respell gives a file or directory a name that the filesystem takes for the one it has.
func (t Local) Respell(dir, from, to string) error {
	from, to = t.Describe(dir+from), t.Describe(dir+to)
	if localfs.FoldsNames {
		return os.Rename(from, to)
	}
	// Linux takes that for a rename onto itself, and does nothing.
	temporary := t.Describe(dir + localfs.TemporaryName())
	if err := os.Rename(from, temporary); err != nil {
		return err
	}
	if err := os.Rename(temporary, to); err != nil {
		return errors.Join(err, os.Rename(temporary, from))
	}
	return nil
}

// Bucket is a directory of a bucket. It uses keys, so that bucket policies apply.
type Bucket struct {
	Client *api.Client
	Root   remote.Location // its key is empty or ends in "/"
}

// At returns the location of a path.
func (t Bucket) At(path string) remote.Location { return t.Root.Into(path) }

func (t Bucket) Describe(path string) string { return t.At(path).String() }

func (t Bucket) List(ctx context.Context, dir string) ([]Entry, error) {
	return listDirectory(ctx, t.Client, t.At(dir))
}

func (t Bucket) Complete(ctx context.Context, path string, e *Entry) error {
	if !e.Partial {
		return nil
	}
	n, err := t.Client.Attributes(ctx, t.Root.Bucket, t.At(path).Key)
	switch {
	case e.Kind == Directory && object.IsKind(err, object.KindNotFound):
		e.Implicit = true
	case err != nil:
		return err
	default:
		stored := EntryOfInode(n)
		e.Mode, e.ACLs, e.Group, e.Modified, e.Owner = stored.Mode, stored.ACLs, stored.Group, stored.Modified, stored.Owner
	}
	e.Partial = false
	return nil
}

func (t Bucket) Open(ctx context.Context, path string) (io.ReadCloser, error) {
	return t.Client.Get(ctx, t.Root.Bucket, t.At(path).Key, api.GetOptions{})
}

func (t Bucket) Refuses(path string, _ map[string]Entry) error {
	switch key := t.At(path).Key; {
	case !utf8.ValidString(key):
		return errors.New("a new key must be valid UTF-8; copy it through a mount")
	case len(key) > object.MaxKey:
		return fmt.Errorf("a new key may have up to %d bytes; copy it through a mount", object.MaxKey)
	}
	return nil
}

func (t Bucket) Mkdir(ctx context.Context, dir string, want *Entry) error {
	var o api.PutOptions
	if want != nil {
		o.Mode = localfs.StoredMode(want.Mode | 0o700)
		if want.DependsOnGroup() {
			o.Mode &^= 0o077
		}
	}
	_, err := t.Client.Put(ctx, t.Root.Bucket, t.At(dir).Key, nil, o)
	return err
}

func (Bucket) Unlock(string, Entry) error { return nil }

// Symlink goes through the directory's inode, because no request by key creates one.
func (t Bucket) Symlink(ctx context.Context, link, target string) error {
	dir, name := path.Split(t.At(link).Key)
	var parent object.InodeID
	if dir == "" {
		b, err := t.Client.Bucket(ctx, t.Root.Bucket)
		if err != nil {
			return err
		}
		parent = object.InodeID(b.Root)
	} else {
		obj, err := t.Client.Head(ctx, t.Root.Bucket, dir, api.Conditions{})
		if object.IsKind(err, object.KindNotFound) { // it is implicit
			obj, err = t.Client.Put(ctx, t.Root.Bucket, dir, nil, api.PutOptions{})
		}
		if err != nil {
			return err
		}
		parent = object.InodeID(obj.Inode)
	}
	_, _, err := t.Client.Create(ctx, parent, name, api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: api.Name(target), Exclusive: true})
	return err
}

func (t Bucket) SetAttributes(ctx context.Context, path string, e Entry) error {
	attr := api.SetAttr{Mtime: new(e.Modified.UnixNano())}
	if e.Kind != Symlink {
		if err := t.setACLs(ctx, t.At(path), e); err != nil {
			return err
		}
		attr.Mode = new(localfs.StoredMode(e.Mode))
		if e.Group.Known && e.DependsOnGroup() {
			attr.GID = &e.Group.ID
		}
	}
	if e.Owner != nil {
		attr.UID, attr.GID = &e.Owner.UID, &e.Owner.GID
	}
	_, err := t.Client.SetAttributes(ctx, t.Root.Bucket, t.At(path).Key, attr)
	return err
}

func (t Bucket) Remove(ctx context.Context, path string) error {
	err := t.Client.Delete(ctx, t.Root.Bucket, t.At(path).Key, api.Conditions{})
	if object.IsKind(err, object.KindNotFound) {
		return nil // an implicit directory has vanished with its last entry
	}
	return err
}
