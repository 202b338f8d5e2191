package fs

import (
	"context"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stub is a Backend that accepts any write.
type stub struct{ Backend }

// Keep returns a token for which no call is indeterminate.
func (s stub) Keep(ctx context.Context) (context.Context, Kept) { return ctx, noToken{} }

type noToken struct{ Kept }

func (noToken) Unheard() bool { return false }

func (noToken) Done() {}

func (s stub) Write(_ context.Context, ino object.InodeID, off int64, body io.Reader, _ api.WriteOptions) (*object.Inode, int64, error) {
	data, err := io.ReadAll(body)
	return &object.Inode{ID: ino, Version: 2, Change: 2, Size: off + int64(len(data))}, off, err
}

// opened returns a filesystem that is not attached to the kernel, and a file of the given size that
// is open for appending.
func opened(t *testing.T, size int64) (*filesystem, *handle, uint64) {
	t.Helper()
	o, err := Options{Backend: stub{}, Dir: t.TempDir()}.complete()
	if err != nil {
		t.Fatal(err)
	}
	target := client.Target{Backend: o.Backend, Root: &object.Inode{ID: object.RootInode}}
	f := newFilesystem(o, target, nil, newOrigin(o, target), nil, nil)
	t.Cleanup(f.client.Stop)
	file, err := f.client.Open(t.Context(), client.Opening{Inode: &object.Inode{ID: 42, Version: 1, Change: 1, Size: size}, Flags: syscall.O_RDWR}, nil)
	if err != nil {
		t.Fatal(err)
	}
	h := f.newHandle(file, 0, syscall.O_RDWR|syscall.O_APPEND)
	return f, h, f.handles.add(&fuse.InHeader{Unique: 2}, h, journal.Opened{})
}

// If an append lands at another offset than the kernel assumes, the next open drops the pages, even
// if the invalidation queue is full.
func TestShiftedAppendDropsPages(t *testing.T) {
	f, h, fh := opened(t, 100)
	f.client.Inodes.KeepPages(h.File.ID, 1)
	in := &fuse.WriteIn{Fh: fh, Offset: 7, Flags: syscall.O_APPEND}
	if _, st := f.Write(nil, in, []byte("line")); st != fuse.OK {
		t.Fatal(st)
	}
	if v := f.client.Inodes.PageVersion(h.File.ID); v != 0 {
		t.Fatalf("pages of version %d are kept", v)
	}
}

// The pages stay invalid after the flush of a shifted append.
func TestFlushAfterShiftKeepsNoPages(t *testing.T) {
	f, h, fh := opened(t, 100)
	f.client.Inodes.KeepPages(h.File.ID, 1)
	if _, st := f.Write(nil, &fuse.WriteIn{Fh: fh, Offset: 7, Flags: syscall.O_APPEND}, []byte("line")); st != fuse.OK {
		t.Fatal(st)
	}
	if err := f.client.Writer.Flush(t.Context(), h.File); err != nil {
		t.Fatal(err)
	}
	if v := f.client.Inodes.PageVersion(h.File.ID); v != 0 {
		t.Fatalf("pages are taken to be of version %d", v)
	}
}

// The size limit applies to an append's real offset, not the kernel's.
func TestAppendPastMaxFileSizeFails(t *testing.T) {
	f, _, fh := opened(t, object.MaxFileSize-2)
	_, st := f.Write(nil, &fuse.WriteIn{Fh: fh, Flags: syscall.O_APPEND}, []byte("line"))
	if used, _ := f.client.Files.Memory(); st != fuse.Status(syscall.EFBIG) || used != 0 {
		t.Fatalf("%v, %d bytes are kept", st, used)
	}
}

// The IDs in an ACL are mapped in both directions; other values are unchanged.
func TestACLIDsAreMapped(t *testing.T) {
	o := Options{UIDs: IDMap{{Local: 100, Stored: 5000, Count: 10}}, GIDs: IDMap{{Local: 200, Stored: 7000, Count: 10}}}
	acl := func(user, group uint32) []byte {
		return object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, Perm: 6, ID: user}, {Tag: object.ACLGroupObj},
			{Tag: object.ACLGroup, Perm: 5, ID: group}, {Tag: object.ACLMask, Perm: 7}, {Tag: object.ACLOther}}.Encode()
	}
	stored, st := o.storedACL(acl(101, 202))
	if st != fuse.OK || !slices.Equal(stored, acl(5001, 7002)) {
		t.Errorf("stored as %v, %v", stored, st)
	}
	if got := mapACL(stored, o.UIDs.localInACL, o.GIDs.localInACL); !slices.Equal(got, acl(101, 202)) {
		t.Errorf("shown as %v", got)
	}
	for _, user := range []uint32{1, nobody, aliasBase + 5001, noAlias} {
		if _, st := o.storedACL(acl(user, 202)); st != fuse.EINVAL {
			t.Errorf("user %d, whom the map does not name: %v", user, st)
		}
	}
	shown := mapACL(acl(0, 9), o.UIDs.localInACL, o.GIDs.localInACL)
	if stored, st := o.storedACL(shown); st != fuse.OK || !slices.Equal(stored, acl(0, 9)) {
		t.Errorf("unmapped entries are written back as %v, %v", stored, st)
	}
	if got := o.UIDs.localInACL(aliasBase + 100); got != noAlias {
		t.Errorf("a stored ID without an alias is shown as %d", got)
	}
	if got := mapACL([]byte("x"), o.UIDs.localInACL, o.GIDs.localInACL); string(got) != "x" {
		t.Errorf("what is no ACL: %q", got)
	}
}
