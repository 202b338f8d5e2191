package transfer

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps a copy from being more accessible than its source. With Preserve, the copy gets the
// source's mode and ACLs. Without, it gets what any new file would, less what its source denies.

// Setuid says what a download does with the setuid and setgid bits of a file. Anyone who can write
// to a bucket can give a file those bits and any owner.
type Setuid int

const (
	RefuseSetuid Setuid = iota // drop the bits, and fail with ErrSetuid once the file is copied
	AllowSetuid
	DropSetuid
)

// ErrSetuid is the error for a file that has been copied under RefuseSetuid.
var ErrSetuid = cli.Advise(errors.New("it was copied without its setuid or setgid bit"),
	"Add --allow-suid to keep those bits if you trust everyone who can write to the bucket, or --no-suid to drop them.")

// Apply returns a stored entry as its download is to be. The error is nil or ErrSetuid.
func (s Setuid) Apply(e filetree.Entry) (filetree.Entry, error) {
	if s == AllowSetuid || e.Kind != filetree.File || !localfs.RunsAsOwner(e.Mode) {
		return e, nil
	}
	e.Mode, e.Owner = e.Mode&^(fs.ModeSetuid|fs.ModeSetgid), nil
	if s == DropSetuid || !localfs.POSIX {
		return e, nil
	}
	return e, ErrSetuid
}

// limitOf returns the permissions that a copy of e may have if it does not get e's ACL.
func limitOf(e filetree.Entry) fs.FileMode { return e.ACLs.Narrow(e.Mode).Perm() | 0o700 }

// isPrivate reports whether the default mode would let somebody read a copy who cannot read e.
func isPrivate(e filetree.Entry) bool {
	return localfs.Exposes(defaultMode(e), limitOf(e))
}

// defaultMode is that of a new object or directory in the store.
func defaultMode(e filetree.Entry) fs.FileMode {
	if e.Kind == filetree.Directory {
		return 0o755
	}
	return 0o644
}

// limited returns mode without what the source denies. hasACL says that the copy has an ACL that is
// not the source's.
func limited(mode fs.FileMode, hasACL bool, source filetree.Entry) fs.FileMode {
	mode &= limitOf(source)
	if hasACL && localfs.MaskWidens(mode) {
		mode &^= 0o070
	}
	return mode
}

// existingFile returns the regular file at a key, or nil.
func (m *Manager) existingFile(ctx context.Context, at remote.Location) (*filetree.Entry, error) {
	n, err := m.Client.Attributes(ctx, at.Bucket, at.Key)
	switch {
	case object.IsKind(err, object.KindNotFound):
		return nil, nil
	case err != nil || n.Type != object.TypeRegular:
		return nil, err
	}
	return new(filetree.EntryOfInode(n)), nil
}

// inheritedBy returns the mode that an upload of source would get if it named none, and whether it
// would get an ACL: from the file that it replaces, or else from its directory.
func (m *Manager) inheritedBy(ctx context.Context, source filetree.Entry, to remote.Location) (_ fs.FileMode, hasACL bool, _ error) {
	old, err := m.existingFile(ctx, to)
	if object.IsKind(err, object.KindPermission) { // a user may write what a policy forbids reading
		return 0o600, false, nil
	} else if err != nil {
		return 0, false, err
	}
	if old != nil {
		return old.Mode, old.ACLs.Access != "", nil
	}
	hasACL, err = m.passesOnACL(ctx, parentOf(to))
	return defaultMode(source), hasACL, err
}

func parentOf(at remote.Location) remote.Location {
	at.Key, _ = path.Split(strings.TrimSuffix(at.Key, "/"))
	return at
}

// passesOnACL reports whether a directory has a default ACL, or may have one. A directory that is
// missing or implicit has that of its parent.
func (m *Manager) passesOnACL(ctx context.Context, dir remote.Location) (bool, error) {
	if cached, ok := m.defaultACLs.Load(dir); ok {
		return cached.(bool), nil
	}
	n, err := m.directoryInode(ctx, dir)
	passes := true
	switch {
	case err == nil:
		passes = n.Xattrs[object.XattrDefaultACL] != nil
	case object.IsKind(err, object.KindNotFound) && dir.Key != "":
		if passes, err = m.passesOnACL(ctx, parentOf(dir)); err != nil {
			return false, err
		}
	case !object.IsKind(err, object.KindPermission):
		return false, err
	}
	m.defaultACLs.Store(dir, passes)
	return passes, nil
}

func (m *Manager) directoryInode(ctx context.Context, dir remote.Location) (*object.Inode, error) {
	if dir.Key != "" {
		return m.Client.Attributes(ctx, dir.Bucket, dir.Key)
	}
	b, err := m.Client.Bucket(ctx, dir.Bucket)
	if err != nil {
		return nil, err
	}
	return m.Client.GetAttr(ctx, object.InodeID(b.Root))
}

// uploadAttributes adds the attributes of an upload to o. It reports whether the request cannot carry
// them all. The upload is then private, and the caller has to set them after it.
func (m *Manager) uploadAttributes(ctx context.Context, source filetree.Entry, to remote.Location, o *api.PutOptions) (later bool, _ error) {
	if !m.Preserve {
		if source.Kind == filetree.Special || !isPrivate(source) {
			return false, nil
		}
		mode, hasACL, err := m.inheritedBy(ctx, source, to)
		o.Mode = cmp.Or(localfs.StoredMode(limited(mode, hasACL, source)), 0o400)
		return false, err
	}
	// The options take a mode of 0, and the owner 0:0, for none.
	later = source.Mode == 0 || source.Owner != nil && *source.Owner == localfs.Owner{} || source.ACLs.Access != ""
	if !later && localfs.MaskWidens(source.Mode) {
		_, hasACL, err := m.inheritedBy(ctx, source, to)
		if err != nil {
			return false, err
		}
		later = hasACL
	}
	o.Mode, o.Mtime = localfs.StoredMode(source.Mode), source.Modified
	if later {
		o.Mode = o.Mode&0o700 | 0o400
	} else if source.Owner != nil {
		o.UID, o.GID = source.Owner.UID, source.Owner.GID
	}
	return later, nil
}

// restrict takes from the stored file at a key, if there is one, what source denies. A copy inside the
// store gets the permissions of the file that it replaces, so this must come before it.
func (m *Manager) restrict(ctx context.Context, at remote.Location, source filetree.Entry) error {
	if source.Kind != filetree.File || !isPrivate(source) {
		return nil
	}
	old, err := m.existingFile(ctx, at)
	if err != nil || old == nil || old.Mode.Perm() == source.Mode.Perm() && old.ACLs.Access == source.ACLs.Access {
		return err
	}
	if mode := limited(old.Mode, old.ACLs.Access != "", source); mode != old.Mode {
		_, err = m.Client.SetAttributes(ctx, at.Bucket, at.Key, api.SetAttr{Mode: new(localfs.StoredMode(mode))})
	}
	return err
}

// plainMode returns the mode, before the umask, of a download to path without Preserve. The download
// replaces a file that is there, and so must not be more accessible than that one either.
func (c *objectContent) plainMode(ctx context.Context, path string) (fs.FileMode, error) {
	mode, source := fs.FileMode(0o666), filetree.Entry{Mode: localfs.FileMode(c.obj.Mode)}
	// An older node does not say that an object has an ACL, but the mask of most shows it.
	if c.obj.HasACL || localfs.MaskWidens(source.Mode) {
		switch err := c.loadAttributes(ctx); {
		case err == nil:
			source = filetree.EntryOfInode(c.attr)
		case object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindUnauthenticated): // a policy allows only the content
			source.Mode = 0o600
		default:
			return 0, err
		}
	}
	if source.Mode != 0 {
		mode &= limitOf(source)
	}
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return mode, nil
	}
	old, err := filetree.EntryOfFile(path, info, localfs.Volume{})
	return mode & limitOf(old), err
}
