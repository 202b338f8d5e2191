package dirsync

import (
	"cmp"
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
		if err := s.completeACL(ctx, path, &want); err != nil {
			return err
		}
	}
	var dropped error
	// A local program that already equals the stored one keeps its setuid bit: it may be the original.
	if _, toLocal := s.target.(filetree.Local); toLocal && !s.sameAttributes(want, have) {
		want, dropped = s.Setuid.Apply(want)
	}
	if s.sameAttributes(want, have) {
		return dropped
	}
	return cmp.Or(s.report("attributes", path, 0, func() error { return s.target.SetAttributes(ctx, path, want) }), dropped)
}

// completeACL reads the ACL of a stored file whose mode looks like a mask, before a copy gets that
// mode. The listing of an older node does not mark the files that have an ACL.
func (s *Syncer) completeACL(ctx context.Context, path string, want *filetree.Entry) error {
	want.Partial = want.ACLs.Access == "" && localfs.MaskWidens(want.Mode)
	return s.source.Complete(ctx, path, want)
}

func (s *Syncer) sameAttributes(want, have filetree.Entry) bool {
	if want.Kind == filetree.Symlink {
		return !localfs.POSIX || s.sameTime(want, have)
	}
	return s.sameTime(want, have) && (want.NoMode || have.NoMode || samePermissions(want, have))
}

// samePermissions reports whether SetAttributes would leave the mode and the ACLs of have as they are.
func samePermissions(want, have filetree.Entry) bool {
	if have.ACLs.Unsupported {
		return have.Mode == want.ACLs.Narrow(want.Mode)
	}
	sameDefault := want.ACLs.Default == "" || want.ACLs.Default == have.ACLs.Default
	return want.Mode == have.Mode && sameDefault && have.ACLs.AccessFits(want.Mode, want.ACLs)
}

// exposes reports whether have may let somebody do what want does not.
func exposes(have, want filetree.Entry) bool {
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
