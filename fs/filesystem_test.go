package fs

import (
	"context"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stub is a Backend whose calls a test supplies.
type stub struct {
	Backend
	setAttr func(api.SetAttr)
	read    func(dst []byte, version uint64) (int, error)
	record  func() *object.Inode // returned for any inode
}

func (s *stub) Lookup(context.Context, object.InodeID, string) (*object.Inode, error) {
	return s.record(), nil
}
func (s *stub) SetXattr(context.Context, object.InodeID, string, []byte, bool, bool) error {
	return nil
}

// Keep returns a token for which no call is indeterminate.
func (s *stub) Keep(ctx context.Context) (context.Context, Kept) { return ctx, noToken{} }

type noToken struct{ Kept }

func (noToken) Unheard() bool { return false }
func (noToken) Done()         {}

func (s *stub) SetAttr(_ context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	s.setAttr(a)
	return &object.Inode{ID: ino, Version: 1, Change: 2}, nil
}

func (s *stub) ReadRange(_ context.Context, _ object.InodeID, _ int64, dst []byte, version uint64) (int, error) {
	return s.read(dst, version)
}

func (s *stub) Write(_ context.Context, ino object.InodeID, off int64, body io.Reader, _ api.WriteOptions) (*object.Inode, int64, error) {
	data, err := io.ReadAll(body)
	return &object.Inode{ID: ino, Version: 2, Change: 2, Size: off + int64(len(data))}, off, err
}

// unmounted returns a filesystem that is not attached to the kernel.
func unmounted(t *testing.T, b Backend) *filesystem {
	t.Helper()
	o, err := Options{Backend: b, Dir: t.TempDir()}.complete()
	if err != nil {
		t.Fatal(err)
	}
	f := newFilesystem(o, object.RootInode, api.Login{})
	t.Cleanup(f.quit)
	return f
}

// opened opens a file of 100 bytes for appending.
func opened(f *filesystem) *handle {
	return f.files.newHandle(&object.Inode{ID: 42, Version: 1, Change: 1, Size: 100}, syscall.O_RDWR|syscall.O_APPEND)
}

// A response that lacks bytes of the requested version is an error, not zeros.
func TestShortResponseIsAnError(t *testing.T) {
	f := unmounted(t, &stub{read: func(dst []byte, _ uint64) (int, error) { return len(dst) / 2, nil }})
	h := opened(f)
	if n, err := f.reader.read(t.Context(), h, 0, make([]byte, 100)); status(err) != fuse.EIO {
		t.Fatalf("%d bytes, %v", n, err)
	}
}

func (s *stub) GetAttr(_ context.Context, ino object.InodeID) (*object.Inode, error) {
	if s.record != nil {
		return s.record(), nil
	}
	return &object.Inode{ID: ino, Version: 1, Change: 1, Size: 100}, nil
}

// A file that shrank under a busy remote writer reads short. Zeros appear only before local writes
// past its end.
func TestReadOfShrunkFileIsShort(t *testing.T) {
	f := unmounted(t, &stub{read: func(dst []byte, version uint64) (int, error) {
		if version != 0 {
			return 0, &object.Error{Kind: object.KindPrecondition}
		}
		return copy(dst, strings.Repeat("x", 10)), nil // the file has 10 bytes now
	}})
	h := opened(f)
	for _, c := range []struct {
		at   int64 // of our own write; -1: none
		want string
	}{{-1, strings.Repeat("x", 10)}, {20, strings.Repeat("x", 10) + strings.Repeat("\x00", 10) + "me"}} {
		if c.at >= 0 {
			f.writeback.change(h.file, func(l *dirty.Layer, now int64) { l.Write(c.at, []byte("me"), false, now) })
		}
		buf := make([]byte, 50)
		if n, err := f.reader.read(t.Context(), h, 0, buf); err != nil || string(buf[:n]) != c.want {
			t.Fatalf("%q, %v, want %q", buf[:n], err, c.want)
		}
	}
}

// Attributes for a file whose last handle was just closed go to the cluster.
func TestSetAttrAfterLastCloseIsSent(t *testing.T) {
	var sent []uint32
	f := unmounted(t, &stub{setAttr: func(a api.SetAttr) { sent = append(sent, *a.Mode) }})
	h := opened(f)
	mode := uint32(0o640)
	f.writeback.change(h.file, func(l *dirty.Layer, now int64) { l.Write(0, []byte("x"), false, now) })
	h.file.opens = 0 // as if closed after setattr found the file dirty
	if _, err := f.attrs.setattr(t.Context(), h.file.ino, api.SetAttr{Mode: &mode}, nil); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(sent, []uint32{mode}) {
		t.Fatalf("the cluster was told %o", sent)
	}
}

// A change that comes between Release's flush and the close is flushed too.
func TestCloseRefusesUnsentChanges(t *testing.T) {
	f := unmounted(t, &stub{})
	h := opened(f)
	mode := uint32(0o640)
	f.writeback.change(h.file, func(l *dirty.Layer, now int64) { l.SetAttr(api.SetAttr{Mode: &mode}, now) })
	if _, closed := f.files.closeFile(h.file, h.write, nil); closed {
		t.Fatal("closed over an unsent chmod")
	}
	lost, closed := f.files.closeFile(h.file, h.write, errStopped)
	if !closed || lost == nil || lost.Attr.Mode == nil {
		t.Fatalf("giving up: closed %v, lost %+v", closed, lost)
	}
}

// If an append lands at another offset than the kernel assumes, the next open drops the pages, even
// if the invalidation queue is full.
func TestShiftedAppendDropsPages(t *testing.T) {
	f := unmounted(t, &stub{})
	h := opened(f)
	fh := f.handles.add(h)
	f.nodes.KeepPages(h.file.ino, 1)
	in := &fuse.WriteIn{Fh: fh, Offset: 7, Flags: syscall.O_APPEND}
	if _, st := f.Write(nil, in, []byte("line")); st != fuse.OK {
		t.Fatal(st)
	}
	if v := f.nodes.PageVersion(h.file.ino); v != 0 {
		t.Fatalf("pages of version %d are kept", v)
	}
}

// The pages stay invalid after the flush of a shifted append.
func TestFlushAfterShiftKeepsNoPages(t *testing.T) {
	f := unmounted(t, &stub{})
	h := opened(f)
	f.nodes.KeepPages(h.file.ino, 1)
	if _, st := f.Write(nil, &fuse.WriteIn{Fh: f.handles.add(h), Offset: 7, Flags: syscall.O_APPEND}, []byte("line")); st != fuse.OK {
		t.Fatal(st)
	}
	if err := f.writeback.flush(t.Context(), h.file); err != nil {
		t.Fatal(err)
	}
	if v := f.nodes.PageVersion(h.file.ino); v != 0 {
		t.Fatalf("pages are taken to be of version %d", v)
	}
}

// The size limit applies to an append's real offset, not the kernel's.
func TestAppendPastMaxFileSizeFails(t *testing.T) {
	f := unmounted(t, &stub{})
	h := f.files.newHandle(&object.Inode{ID: 42, Version: 1, Change: 1, Size: object.MaxFileSize - 2}, syscall.O_WRONLY|syscall.O_APPEND)
	_, st := f.Write(nil, &fuse.WriteIn{Fh: f.handles.add(h), Flags: syscall.O_APPEND}, []byte("line"))
	if used, _ := f.writeback.memory.Stats(); st != fuse.Status(syscall.EFBIG) || used != 0 {
		t.Fatalf("%v, %d bytes are kept", st, used)
	}
}

// The IDs in an ACL are mapped in both directions; other values are unchanged.
func TestACLIDsAreMapped(t *testing.T) {
	f := &core{opts: Options{UIDs: IDMap{{Local: 100, Stored: 5000, Count: 10}}, GIDs: IDMap{{Local: 200, Stored: 7000, Count: 10}}}}
	f.attrs = &attrManager{core: f}
	acl := func(user, group uint32) []byte {
		return object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, Perm: 6, ID: user}, {Tag: object.ACLGroupObj},
			{Tag: object.ACLGroup, Perm: 5, ID: group}, {Tag: object.ACLMask, Perm: 7}, {Tag: object.ACLOther}}.Encode()
	}
	stored, st := f.attrs.storedACL(acl(101, 202))
	if st != fuse.OK || !slices.Equal(stored, acl(5001, 7002)) {
		t.Errorf("stored as %v, %v", stored, st)
	}
	if got := mapACL(stored, f.opts.UIDs.local, f.opts.GIDs.local); !slices.Equal(got, acl(101, 202)) {
		t.Errorf("shown as %v", got)
	}
	if _, st := f.attrs.storedACL(acl(1, 202)); st != fuse.EINVAL {
		t.Errorf("a user whom the map does not name: %v", st)
	}
	if got := mapACL([]byte("x"), f.opts.UIDs.local, f.opts.GIDs.local); string(got) != "x" {
		t.Errorf("what is no ACL: %q", got)
	}
}

// A response from before a local or remote change is not cached as "no extended attributes", even
// for an inode that the mount has never seen.
func TestStaleResponseDoesNotHideACL(t *testing.T) {
	const ino = object.InodeID(42)
	heard := func(f *filesystem) {
		f.inval.handleEvent(api.Event{Kind: api.EventInode, Partition: ino.Partition(), Index: 8, Inode: api.ID(ino)})
	}
	changes := map[string]func(f *filesystem){
		"by another": heard,
		"by another, and forgotten": func(f *filesystem) {
			heard(f)
			f.nodes.Forget(ino, 1)
		},
		"here": func(f *filesystem) {
			if st := f.SetXAttr(nil, &fuse.SetXAttrIn{InHeader: fuse.InHeader{NodeId: f.nodeID(ino)}}, "user.x", []byte("x")); st != fuse.OK {
				t.Error(st)
			}
		},
		"by another, among many": func(f *filesystem) {
			heard(f)
			for i := range object.InodeID(2 << 10 /* twice the events that icache keeps */) {
				f.cache.NoteChange(1000+i, 8)
			}
		},
	}
	asks := map[string]func(f *filesystem) error{
		"lookup": func(f *filesystem) error {
			if st := f.Lookup(nil, &fuse.InHeader{NodeId: f.nodeID(object.RootInode)}, "f", &fuse.EntryOut{}); st != fuse.OK {
				return syscall.Errno(st)
			}
			return nil
		},
		"getattr": func(f *filesystem) error { _, err := f.attrs.xattrs(t.Context(), ino); return err },
	}
	for change, do := range changes {
		for what, ask := range asks {
			for _, known := range []bool{false, true} {
				s := &stub{}
				f := unmounted(t, s)
				inode := &object.Inode{ID: ino, Type: object.TypeRegular, Change: 7}
				if known {
					f.nodes.Remember(ino)
				}
				meanwhile := func() {}
				s.record = func() *object.Inode { meanwhile(); return inode }
				meanwhile = func() { meanwhile = func() {}; do(f) }
				if err := ask(f); err != nil {
					t.Fatal(err)
				}
				if f.cache.HasNoXattrs(ino) {
					t.Errorf("%s, %s (known: %t): it is taken to have no attributes", what, change, known)
				}
				// A later response that includes the change is cached.
				inode = &object.Inode{ID: ino, Type: object.TypeRegular, Change: 8}
				f.nodes.Remember(ino)
				meanwhile = func() { meanwhile = func() {}; heard(f) }
				if err := ask(f); err != nil {
					t.Fatal(err)
				}
				if !f.cache.HasNoXattrs(ino) {
					t.Errorf("%s, %s (known: %t): an answer with the change is not believed", what, change, known)
				}
			}
		}
	}
}
