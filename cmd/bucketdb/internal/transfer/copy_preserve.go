package transfer

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With Preserve, a directory is made no more accessible than its source before it is filled.
// It gets its attributes last, because each new entry sets its time. Without Preserve, only a new
// copy of a private directory is given a mode.

// copiedDir is the root of a tree, and the attributes that it is to get.
type copiedDir struct {
	at   filetree.Tree
	want filetree.Entry
}

// storedDir returns a directory of the store, or nil if it has no attributes to copy.
func (cp *copier) storedDir(ctx context.Context, dir remote.Location) (*filetree.Entry, error) {
	if dir.Key == "" {
		return nil, nil
	}
	e := &filetree.Entry{Kind: filetree.Directory, Partial: true}
	err := filetree.Bucket{Client: cp.client, Root: dir}.Complete(ctx, "", e)
	if !cp.Preserve && (object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindUnauthenticated)) {
		return nil, nil // a policy allows only the listing and the contents
	}
	if err != nil || e.Implicit {
		return nil, err
	}
	return e, nil
}

// makePreservedDir makes a directory in the store. A bucket keeps its own attributes.
func (cp *copier) makePreservedDir(ctx context.Context, dir remote.Location, want filetree.Entry) error {
	if dir.Key == "" {
		cp.makeDir(ctx, dir)
		return nil
	}
	at := filetree.Bucket{Client: cp.client, Root: dir.Under("")}
	if err := at.Mkdir(ctx, "", &want); err != nil {
		return err
	}
	cp.dirs = append(cp.dirs, copiedDir{at, want})
	return nil
}

// makePrivateDir makes a directory in the store without Preserve, unless it exists.
func (cp *copier) makePrivateDir(ctx context.Context, dir remote.Location, source filetree.Entry) error {
	dir = dir.Under("")
	if exists, _, err := remote.ProbeDir(ctx, cp.client, dir); err != nil || exists {
		return err
	}
	in, err := cp.files.passedOnBy(ctx, parentOf(dir))
	if err != nil {
		return err
	}
	var o api.PutOptions
	in.mode = defaultMode(source)
	in.plainOptions(source, &o)
	_, err = cp.client.Put(ctx, dir.Bucket, dir.Key, nil, o)
	return err
}

// makeDirLike makes the copy of a directory in the store. Unless it is explicit or needs attributes,
// that is left to its entries.
func (cp *copier) makeDirLike(ctx context.Context, dir remote.Location, source *filetree.Entry, explicit bool) error {
	switch {
	case source != nil && cp.Preserve:
		return cp.makePreservedDir(ctx, dir, *source)
	case source != nil && isPrivate(*source):
		return cp.makePrivateDir(ctx, dir, *source)
	case explicit && !cp.Preserve:
		cp.makeDir(ctx, dir)
	}
	return nil
}

func (cp *copier) uploadDir(ctx context.Context, dir string, to remote.Location, isEmpty bool) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	source, err := filetree.EntryOfFile(dir, info, localfs.Volume{})
	if err != nil {
		return err
	}
	return cp.makeDirLike(ctx, to, &source, isEmpty)
}

func (cp *copier) copyDir(ctx context.Context, from, to remote.Location, explicit bool) error {
	source, err := cp.storedDir(ctx, from)
	if err != nil {
		return err
	}
	return cp.makeDirLike(ctx, to, source, explicit)
}

func (cp *copier) downloadDir(ctx context.Context, from remote.Location, path string) error {
	want, err := cp.storedDir(ctx, from)
	if err != nil {
		return err
	}
	if want == nil || !cp.Preserve && !isPrivate(*want) {
		return os.MkdirAll(path, 0o777)
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(path)), 0o777); err != nil {
		return err
	}
	if !cp.Preserve {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return nil
		}
		return localfs.Create(path, limitOf(*want), want.Group, func(mode fs.FileMode) error { return os.Mkdir(path, mode) })
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	cp.dirs = append(cp.dirs, copiedDir{filetree.Local{Root: path}, *want})
	// The default ACL comes last, or the entries would inherit it.
	return localfs.SetAttributes(path, want.Mode|0o700, localfs.ACLs{Access: want.ACLs.Access}, want.Group, want.Modified, nil)
}

// finishDirs sets the attributes, of children first: a mode may forbid entering.
func (cp *copier) finishDirs(ctx context.Context) error {
	for _, dir := range slices.Backward(cp.dirs) {
		if err := cp.progress.SkipOrEnd(ctx, dir.at.Describe(""), dir.at.SetAttributes(ctx, "", dir.want)); err != nil {
			return err
		}
	}
	return nil
}

// copyObject copies one object inside the store, with its attributes under Preserve.
func (cp *copier) copyObject(ctx context.Context, from, to remote.Location) error {
	n, err := cp.client.Attributes(ctx, from.Bucket, from.Key)
	if err != nil {
		return err
	}
	return cp.files.CopyWithin(ctx, from, to, filetree.EntryOfInode(n), true)
}

// CopyWithin copies the object source inside the store. mayExist says that it may replace a file.
func (m *Manager) CopyWithin(ctx context.Context, from, to remote.Location, source filetree.Entry, mayExist bool) (err error) {
	needsCare := source.Kind == filetree.File && (isPrivate(source) || !m.Preserve && source.DependsOnGroup())
	var old *filetree.Entry
	if mayExist && needsCare {
		if old, err = m.existingFile(ctx, to); err != nil {
			return err
		}
	}
	if old != nil { // the copy gets its permissions and its group
		if err := m.restrict(ctx, to, *old, source, old.Group); err != nil {
			return err
		}
	}
	if _, err := m.Client.Copy(ctx, from.Bucket, from.Key, api.Target{Bucket: api.Name(to.Bucket), Key: api.Name(to.Key)}, api.Conditions{}); err != nil {
		return err
	}
	if m.Preserve {
		return m.setAttributes(ctx, to, source)
	}
	if !needsCare || old != nil {
		return nil
	}
	// A new copy has the group of its directory, and its default ACL instead of the source's ACL.
	made, err := m.existingFile(ctx, to)
	if err != nil || made == nil {
		return err
	}
	group := made.Group
	if source.DependsOnGroup() {
		group = source.Group
	}
	return m.restrict(ctx, to, *made, source, group)
}

// setAttributes gives a new copy in the store the attributes of its source.
func (m *Manager) setAttributes(ctx context.Context, to remote.Location, source filetree.Entry) error {
	if err := (filetree.Bucket{Client: m.Client, Root: to}).SetAttributes(ctx, "", source); err != nil {
		return fmt.Errorf("%s was copied, but without its permissions and time: %w", to, err)
	}
	return nil
}
