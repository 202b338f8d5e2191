package transfer

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With Preserve, a directory is made no more accessible than its source before it is filled.
// It gets its attributes last, because each new entry sets its time.

// copiedDir is the root of a tree, and the attributes that it is to get.
type copiedDir struct {
	at   filetree.Tree
	want filetree.Entry
}

// preservedDir returns a directory of the store, or nil if it has no attributes to preserve.
func (cp *copier) preservedDir(ctx context.Context, dir remote.Location) (*filetree.Entry, error) {
	if !cp.Preserve || dir.Key == "" {
		return nil, nil
	}
	e := &filetree.Entry{Kind: filetree.Directory, Partial: true}
	if err := (filetree.Bucket{Client: cp.client, Root: dir}).Complete(ctx, "", e); err != nil || e.Implicit {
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

func (cp *copier) uploadDir(ctx context.Context, dir string, to remote.Location) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	return cp.makePreservedDir(ctx, to, filetree.EntryOfFile(info, localfs.Volume{}))
}

func (cp *copier) copyDir(ctx context.Context, from, to remote.Location) error {
	switch want, err := cp.preservedDir(ctx, from); {
	case err != nil:
		return err
	case want != nil:
		return cp.makePreservedDir(ctx, to, *want)
	case !cp.Preserve:
		cp.makeDir(ctx, to)
	}
	return nil
}

func (cp *copier) downloadDir(ctx context.Context, from remote.Location, path string) error {
	want, err := cp.preservedDir(ctx, from)
	if err != nil {
		return err
	}
	if want == nil {
		return os.MkdirAll(path, 0o777)
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(path)), 0o777); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	cp.dirs = append(cp.dirs, copiedDir{filetree.Local{Root: path}, *want})
	return localfs.SetAttributes(path, want.Mode|0o700, want.Modified, nil)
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

// copyObject copies one object inside the store, with its mode and mtime under Preserve.
func (cp *copier) copyObject(ctx context.Context, from, to remote.Location) error {
	if !cp.Preserve {
		_, err := cp.client.Copy(ctx, from.Bucket, from.Key, api.Target{Bucket: api.Name(to.Bucket), Key: api.Name(to.Key)}, api.Conditions{})
		return err
	}
	source, err := cp.client.Attributes(ctx, from.Bucket, from.Key)
	if err != nil {
		return err
	}
	e := filetree.Entry{Kind: filetree.File, Mode: localfs.FileMode(source.Mode), Modified: time.Unix(0, source.Mtime), Owner: localfs.StoredOwner(source)}
	if source.Type == object.TypeSymlink {
		e.Kind = filetree.Symlink
	}
	return cp.files.CopyPreserving(ctx, from, to, e, true)
}

// CopyPreserving copies an object inside the store, and gives it the attributes of e. mayExist says
// that it may replace a file, whose mode it would have at first.
func (m *Manager) CopyPreserving(ctx context.Context, from, to remote.Location, e filetree.Entry, mayExist bool) error {
	if mayExist && e.Kind == filetree.File && localfs.Exposes(0o044, e.Mode) {
		old, err := m.Client.Attributes(ctx, to.Bucket, to.Key)
		if err == nil && old.Type == object.TypeRegular && localfs.Exposes(localfs.FileMode(old.Mode), e.Mode) {
			_, err = m.Client.SetAttributes(ctx, to.Bucket, to.Key, api.SetAttr{Mode: new(old.Mode & localfs.StoredMode(e.Mode|0o700))})
		}
		if err != nil && !object.IsKind(err, object.KindNotFound) {
			return err
		}
	}
	if _, err := m.Client.Copy(ctx, from.Bucket, from.Key, api.Target{Bucket: api.Name(to.Bucket), Key: api.Name(to.Key)}, api.Conditions{}); err != nil {
		return err
	}
	if err := (filetree.Bucket{Client: m.Client, Root: to}).SetAttributes(ctx, "", e); err != nil {
		return fmt.Errorf("%s was copied, but without its mode and time: %w", to, err)
	}
	return nil
}
