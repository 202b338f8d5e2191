package transfer

import (
	"cmp"
	"context"
	"fmt"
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
// source's mode and ACLs. Without, it gets what its target gives it, less what its source denies.
// Either way it gets the group that those permissions depend on, or narrower ones.

// Setuid says what a download does with the setuid and setgid bits of a file. Anyone who can write
// to a bucket can give a file those bits and any owner.
type Setuid int

const (
	RefuseSetuid Setuid = iota // drop the bits, name the file, and fail at the end
	AllowSetuid
	DropSetuid
)

// ApplySetuid returns a stored entry as its download to path is to be.
func (m *Manager) ApplySetuid(path string, e filetree.Entry) filetree.Entry {
	if m.Setuid == AllowSetuid || e.Kind != filetree.File || !localfs.RunsAsOwner(e.Mode) {
		return e
	}
	if m.Setuid == RefuseSetuid && localfs.POSIX {
		m.refusedSetuid.Add(1)
		m.Progress.Printf("dropping the setuid or setgid bit of %s", cli.Quote(path))
	}
	e.Mode, e.Owner = e.Mode&^(fs.ModeSetuid|fs.ModeSetgid), nil
	return e
}

// SetuidError returns nil unless ApplySetuid has dropped bits under RefuseSetuid.
func (m *Manager) SetuidError() error {
	n := m.refusedSetuid.Load()
	if n == 0 {
		return nil
	}
	return cli.Advise(fmt.Errorf("the copies of %d of the files lack their setuid or setgid bits", n),
		"Add --allow-suid to keep those bits if you trust everyone who can write to the bucket, or --no-suid to drop them.")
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

// inheritance is what an upload gets unless it names something else.
type inheritance struct {
	mode     fs.FileMode
	hasACL   bool // or may have one
	uid      uint32
	group    localfs.Group // unknown, like uid, if a policy forbids reading it
	replaces bool
}

// nameGroup makes an upload get a group, and reports whether its options can say that. They name a
// group only together with a user, and take 0:0 for none.
func (in inheritance) nameGroup(g localfs.Group, o *api.PutOptions) bool {
	if !g.Known {
		return true
	}
	if !in.group.Known || in.uid == 0 && g.ID == 0 {
		return g == in.group
	}
	o.UID, o.GID = in.uid, g.ID
	return true
}

// plainOptions sets the mode and the group for the upload of a private source without Preserve. A
// file that is replaced keeps its group.
func (in inheritance) plainOptions(source filetree.Entry, o *api.PutOptions) {
	if in.replaces || !source.DependsOnGroup() || !in.nameGroup(source.Group, o) {
		source = source.InGroup(in.group)
	}
	o.Mode = cmp.Or(localfs.StoredMode(limited(in.mode, in.hasACL, source)), 0o400)
}

// inheritedBy returns what an upload of source gets from the file that it replaces, or else from its
// directory.
func (m *Manager) inheritedBy(ctx context.Context, source filetree.Entry, to remote.Location) (inheritance, error) {
	n, err := m.Client.Attributes(ctx, to.Bucket, to.Key)
	switch {
	case object.IsKind(err, object.KindPermission): // a user may write what a policy forbids reading
		return inheritance{mode: 0o600}, nil
	case err == nil && n.Type == object.TypeRegular:
		old := filetree.EntryOfInode(n)
		return inheritance{mode: old.Mode, hasACL: old.ACLs.Access != "", uid: n.UID, group: old.Group, replaces: true}, nil
	case err != nil && !object.IsKind(err, object.KindNotFound):
		return inheritance{}, err
	}
	in, err := m.passedOnBy(ctx, parentOf(to))
	in.mode = defaultMode(source)
	return in, err
}

func parentOf(at remote.Location) remote.Location {
	at.Key, _ = path.Split(strings.TrimSuffix(at.Key, "/"))
	return at
}

// passedOnBy returns what the new entries of a directory get, apart from their mode. A directory that
// is missing or implicit passes on what its parent does.
func (m *Manager) passedOnBy(ctx context.Context, dir remote.Location) (inheritance, error) {
	if cached, ok := m.inheritances.Load(dir); ok {
		return cached.(inheritance), nil
	}
	n, err := m.directoryInode(ctx, dir)
	in := inheritance{hasACL: true}
	switch {
	case err == nil:
		in = inheritance{hasACL: n.Xattrs[object.XattrDefaultACL] != nil, uid: n.UID, group: filetree.EntryOfInode(n).Group}
	case object.IsKind(err, object.KindNotFound) && dir.Key != "":
		if in, err = m.passedOnBy(ctx, parentOf(dir)); err != nil {
			return in, err
		}
	case !object.IsKind(err, object.KindPermission):
		return in, err
	}
	m.inheritances.Store(dir, in)
	return in, nil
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
		in, err := m.inheritedBy(ctx, source, to)
		in.plainOptions(source, o)
		return false, err
	}
	// The options take a mode of 0, and the owner 0:0, for none.
	later = source.Mode == 0 || source.Owner != nil && *source.Owner == localfs.Owner{} || source.ACLs.Access != ""
	if !later && source.DependsOnGroup() {
		in, err := m.inheritedBy(ctx, source, to)
		switch {
		case err != nil:
			return false, err
		case in.hasACL && localfs.MaskWidens(source.Mode):
			later = true
		case source.Owner != nil: // that has the group
		case !in.group.Known: // the policy may forbid setting attributes too
			source = source.InGroup(in.group)
		default:
			later = !in.nameGroup(source.Group, o)
		}
	}
	o.Mode, o.Mtime = localfs.StoredMode(source.Mode), source.Modified
	if later {
		o.Mode = o.Mode&0o700 | 0o400
	} else if source.Owner != nil {
		o.UID, o.GID = source.Owner.UID, source.Owner.GID
	}
	return later, nil
}

// restrict takes from a stored file what source denies, and gives it a group.
func (m *Manager) restrict(ctx context.Context, at remote.Location, have, source filetree.Entry, group localfs.Group) error {
	source = source.InGroup(group)
	mode := have.Mode
	if isPrivate(source) && (mode.Perm() != source.Mode.Perm() || have.ACLs.Access != source.ACLs.Access) {
		mode = limited(mode, have.ACLs.Access != "", source)
	}
	if mode == have.Mode && group == have.Group {
		return nil
	}
	attr := api.SetAttr{Mode: new(localfs.StoredMode(mode))}
	if group != have.Group {
		attr.GID = &group.ID
	}
	_, err := m.Client.SetAttributes(ctx, at.Bucket, at.Key, attr)
	return err
}

// plainPermissions returns the mode, before the umask, and the group of a download to path without
// Preserve. The download replaces a file that is there, and so must not be more accessible than that
// one either.
func (c *objectContent) plainPermissions(ctx context.Context, path string) (mode fs.FileMode, group localfs.Group, _ error) {
	mode, source := 0o666, filetree.Entry{Mode: localfs.FileMode(c.obj.Mode)}
	// An older node does not say that an object has an ACL, but the mask of most shows it.
	if c.obj.HasACL || source.DependsOnGroup() {
		switch err := c.loadAttributes(ctx); {
		case err == nil:
			source = filetree.EntryOfInode(c.attr)
		case object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindUnauthenticated): // a policy allows only the content
			source.Mode = 0o600
		default:
			return 0, group, err
		}
	}
	if isPrivate(source) {
		group = source.Group
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		old, err := filetree.EntryOfFile(path, info, localfs.Volume{})
		if err != nil {
			return 0, group, err
		}
		if mode &= limitOf(old); old.DependsOnGroup() {
			group, source = old.Group, source.InGroup(old.Group)
		}
	}
	if source.Mode != 0 {
		mode &= limitOf(source)
	}
	return mode, group, nil
}
