package dirsync

import (
	"context"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
)

// syncAttributes updates a file or symlink whose content is the same on both sides.
func (s *Syncer) syncAttributes(ctx context.Context, path string, want, have filetree.Entry) error {
	if err := s.target.Complete(ctx, path, &have); err != nil {
		return err
	}
	if !s.sameAttributes(want, have) {
		if err := s.completePermissions(ctx, path, &want); err != nil {
			return err
		}
	}
	if _, toLocal := s.target.(filetree.Local); toLocal && !have.NoMode {
		want = s.files.ApplySetuid(s.target.Describe(path), want)
	}
	if want = s.withAttainableGroup(want, have); s.sameAttributes(want, have) {
		return nil
	}
	return s.report("attributes", path, 0, func() error { return s.target.SetAttributes(ctx, path, want) })
}

// completePermissions reads the group and the ACL of a stored file whose mode depends on them, before
// a copy gets that mode. The listing of an older node does not mark the files that have an ACL.
func (s *Syncer) completePermissions(ctx context.Context, path string, want *filetree.Entry) error {
	want.Partial = !want.Group.Known && want.DependsOnGroup()
	return s.source.Complete(ctx, path, want)
}

// withAttainableGroup returns want as the existing entry have is to become.
func (s *Syncer) withAttainableGroup(want, have filetree.Entry) filetree.Entry {
	_, toLocal := s.target.(filetree.Local)
	switch {
	case want.GroupOnlyWrites() && have.GroupOnlyWrites(): // see groupFits
		want.Group = have.Group
	case toLocal && !want.Group.Usable():
		return want.InGroup(have.Group)
	}
	return want
}

// groupFits reports whether have can stay in its group. An entry that already has a mode such as 0664
// does: comparing those groups would cost a request for each file of an ordinary tree.
func groupFits(want, have filetree.Entry) bool {
	return !want.DependsOnGroup() || want.GroupOnlyWrites() || !want.Group.Known || want.Group == have.Group
}

func (s *Syncer) sameAttributes(want, have filetree.Entry) bool {
	if want.Kind == filetree.Symlink {
		return !localfs.POSIX || s.sameTime(want, have)
	}
	return s.sameTime(want, have) && (want.NoMode || have.NoMode || samePermissions(want, have))
}

// samePermissions reports whether SetAttributes would leave the mode, the group and the ACLs of have
// as they are.
func samePermissions(want, have filetree.Entry) bool {
	if !groupFits(want, have) {
		return false
	}
	if have.ACLs.Unsupported {
		return have.Mode == want.ACLs.Narrow(want.Mode)
	}
	sameDefault := want.ACLs.Default == "" || want.ACLs.Default == have.ACLs.Default
	return want.Mode == have.Mode && sameDefault && have.ACLs.AccessFits(want.Mode, want.ACLs)
}

// exposes reports whether have may let somebody do what want does not.
func exposes(have, want filetree.Entry) bool {
	if !groupFits(want, have) {
		return true
	}
	if have.ACLs.Unsupported {
		return localfs.Exposes(have.Mode, want.ACLs.Narrow(want.Mode))
	}
	return localfs.Exposes(have.Mode, want.Mode) || !have.ACLs.AccessFits(want.Mode, want.ACLs)
}

func (s *Syncer) sameTime(want, have filetree.Entry) bool {
	seconds := want.Modified.Unix() - have.Modified.Unix()
	return want.Modified.Sub(have.Modified).Abs() < max(1, want.TimeUnit, have.TimeUnit) ||
		s.ModifyWindow > 0 && max(seconds, -seconds) <= s.ModifyWindow
}
