package integration

import (
	endian "encoding/binary"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kinds that are written through the mount.

const (
	fileMtime = 1_400_000_000_987_654_321 // nanoseconds
	fileMode  = 0o4751
)

// fileOwner is another user if the test may give files away.
func fileOwner() (uid, gid int) {
	if os.Geteuid() == 0 {
		return 1001, 1002
	}
	return os.Geteuid(), os.Getegid()
}

func (f recordFixture) lstat(t *testing.T, key string) (st unix.Stat_t) {
	t.Helper()
	check(t, unix.Lstat(f.path(key), &st))
	return st
}

func writeFiles(t *testing.T, f recordFixture) {
	check(t, os.MkdirAll(f.path("before/empty"), 0o700))
	check(t, os.WriteFile(f.path("before/inline"), f.content("inline", inlineSize), 0o600))
	check(t, os.Rename(f.path("before"), f.path("after")))

	content := f.content("edited", chunkedSize)
	check(t, os.WriteFile(f.path("edited"), content, 0o600))
	patchFile(t, f.path("edited"), content, 5, 270_000)
	check(t, os.Truncate(f.path("edited"), 280_000))
	uid, gid := fileOwner()
	check(t, os.Chown(f.path("edited"), uid, gid))
	check(t, unix.Chmod(f.path("edited"), fileMode))
	check(t, os.Chtimes(f.path("edited"), time.Time{}, time.Unix(0, fileMtime)))
}

func verifyFiles(t *testing.T, f recordFixture) {
	wantFileBytes(t, f.path("after/inline"), f.content("inline", inlineSize))
	wantSame(t, "mode of the empty directory", f.lstat(t, "after/empty").Mode, unix.S_IFDIR|0o700)
	wantSame(t, "links of the directory", f.lstat(t, "after").Nlink, 3)
	wantSame(t, "old name of the directory", unix.Access(f.path("before"), unix.F_OK), error(unix.ENOENT))

	want := f.content("edited", chunkedSize)
	copy(want[5:], patchText)
	copy(want[270_000:], patchText)
	wantFileBytes(t, f.path("edited"), want[:280_000])
	st := f.lstat(t, "edited")
	uid, gid := fileOwner()
	wantSame(t, "owner", [2]int{int(st.Uid), int(st.Gid)}, [2]int{uid, gid})
	wantSame(t, "mode", st.Mode, unix.S_IFREG|fileMode)
	wantSame(t, "mtime", st.Mtim.Nano(), fileMtime)
}

// The sparse file has data at its start and at sparseOffset, and ends in a hole.
const (
	sparseData   = 64 << 10
	sparseOffset = 5 << 30
	sparseSize   = 6 << 30
)

func writeSparseFile(t *testing.T, f recordFixture) {
	file, err := os.Create(f.path("sparse"))
	check(t, err)
	defer file.Close()
	_, err = file.WriteAt(f.content("head", 2*sparseData), 0)
	check(t, err)
	_, err = file.WriteAt(f.content("tail", sparseData), sparseOffset)
	check(t, err)
	check(t, file.Truncate(sparseSize))
	check(t, file.Sync())
	check(t, unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, sparseData, sparseData))
	check(t, file.Close())
}

func verifySparseFile(t *testing.T, f recordFixture) {
	st := f.lstat(t, "sparse")
	wantSame(t, "size", st.Size, sparseSize)
	wantSame(t, "allocated bytes", st.Blocks*512, 2*sparseData)
	file, err := os.Open(f.path("sparse"))
	check(t, err)
	defer file.Close()
	for offset, name := range map[int64]string{0: "head", sparseOffset: "tail"} {
		got := make([]byte, 2*sparseData)
		_, err := file.ReadAt(got, offset)
		check(t, err)
		if want := append(f.content(name, sparseData), make([]byte, sparseData)...); string(got) != string(want) {
			t.Errorf("the data at offset %d or the hole after it differs", offset)
		}
	}
	next, err := file.Seek(sparseData, unix.SEEK_DATA)
	check(t, err)
	wantSame(t, "end of the first hole", next, sparseOffset)
}

func writeLinks(t *testing.T, f recordFixture) {
	check(t, os.Mkdir(f.path("dir"), 0o755))
	check(t, os.WriteFile(f.path("file"), f.content("file", 20_000), 0o644))
	check(t, os.Link(f.path("file"), f.path("dir/link")))
	check(t, os.Symlink("../file", f.path("dir/symlink")))
}

func verifyLinks(t *testing.T, f recordFixture) {
	if !f.finished {
		file, link := f.lstat(t, "file"), f.lstat(t, "dir/link")
		wantSame(t, "inode of the link", link.Ino, file.Ino)
		wantSame(t, "link count", file.Nlink, 2)
	}
	target, err := os.Readlink(f.path("dir/symlink"))
	check(t, err)
	wantSame(t, "symlink target", target, "../file")

	if !f.finished {
		check(t, os.Remove(f.path("file")))
	}
	wantFileBytes(t, f.path("dir/link"), f.content("file", 20_000))
}

// writeSubdirectories creates directories that stay in their parent's partition.
func writeSubdirectories(t *testing.T, f recordFixture) {
	check(t, os.MkdirAll(f.path("top/kept"), 0o750))
	check(t, os.Mkdir(f.path("top/empty"), 0o750))
	check(t, os.WriteFile(f.path("top/kept/file"), f.content("file", 100), 0o644))
}

func verifySubdirectories(t *testing.T, f recordFixture) {
	wantSame(t, "link count", f.lstat(t, "top").Nlink, 4)
	check(t, os.Remove(f.path("top/empty")))
	wantSame(t, "link count after rmdir", f.lstat(t, "top").Nlink, 3)
	wantFileBytes(t, f.path("top/kept/file"), f.content("file", 100))
}

type specialFile struct {
	mode   uint32
	device uint64
}

func specialFiles() map[string]specialFile {
	files := map[string]specialFile{"fifo": {unix.S_IFIFO | 0o600, 0}, "socket": {unix.S_IFSOCK | 0o600, 0}}
	if os.Geteuid() == 0 { // the numbers are reserved for local use; the nodes are never opened
		files["char"] = specialFile{unix.S_IFCHR | 0o600, unix.Mkdev(240, 1)}
		files["block"] = specialFile{unix.S_IFBLK | 0o600, unix.Mkdev(241, 300)}
	}
	return files
}

func writeSpecialFiles(t *testing.T, f recordFixture) {
	for name, file := range specialFiles() {
		check(t, unix.Mknod(f.path(name), file.mode, int(file.device)))
	}
}

func verifySpecialFiles(t *testing.T, f recordFixture) {
	for name, want := range specialFiles() {
		st := f.lstat(t, name)
		wantSame(t, name, specialFile{st.Mode, st.Rdev}, want)
	}
}

func writeWhiteout(t *testing.T, f recordFixture) {
	f.put(t, "from", f.content("moved", inlineSize))
	root := object.InodeID(f.bucketInfo(t).Root)
	check(t, f.rest.Rename(t.Context(), root, "from", root, "to", api.RenameFlags{Whiteout: true}))
}

func verifyWhiteout(t *testing.T, f recordFixture) {
	st := f.lstat(t, "from")
	wantSame(t, "whiteout", specialFile{st.Mode, st.Rdev}, specialFile{unix.S_IFCHR, 0})
	f.wantObject(t, "to", f.content("moved", inlineSize))
}

// namedUserACL is "u::rw,u:1234:r,g::,m::r,o::" as Linux encodes it in an extended attribute.
func namedUserACL() []byte {
	const noID = 0xffffffff
	acl := endian.LittleEndian.AppendUint32(nil, 2)
	for _, entry := range []struct {
		tag, permissions uint16
		id               uint32
	}{{0x01, 6, noID}, {0x02, 4, 1234}, {0x04, 0, noID}, {0x10, 4, noID}, {0x20, 0, noID}} {
		acl = endian.LittleEndian.AppendUint16(acl, entry.tag)
		acl = endian.LittleEndian.AppendUint16(acl, entry.permissions)
		acl = endian.LittleEndian.AppendUint32(acl, entry.id)
	}
	return acl
}

type xattrValue struct {
	key, name string
	value     []byte
}

func (f recordFixture) xattrs() []xattrValue {
	return []xattrValue{
		{"file", "user.binary", f.content("xattr", 300)},
		{"file", "user.empty", []byte{}},
		{"file", "system.posix_acl_access", namedUserACL()},
		{"dir", "user.text", []byte("on a directory")},
		{"dir", "system.posix_acl_default", namedUserACL()},
	}
}

func writeXattrsAndACLs(t *testing.T, f recordFixture) {
	check(t, os.Mkdir(f.path("dir"), 0o755))
	check(t, os.WriteFile(f.path("file"), nil, 0o600))
	for _, x := range f.xattrs() {
		check(t, unix.Setxattr(f.path(x.key), x.name, x.value, 0))
	}
}

func verifyXattrsAndACLs(t *testing.T, f recordFixture) {
	check(t, os.WriteFile(f.path("dir/heir"), nil, 0o666))
	for _, x := range append(f.xattrs(), xattrValue{"dir/heir", "system.posix_acl_access", namedUserACL()}) {
		value := make([]byte, 1024)
		n, err := unix.Getxattr(f.path(x.key), x.name, value)
		if err != nil {
			t.Fatalf("%s of %s: %v", x.name, x.key, err)
		}
		wantSame(t, x.name+" of "+x.key, value[:n], x.value)
	}
	wantSame(t, "mode under the ACL's mask", f.lstat(t, "file").Mode, unix.S_IFREG|0o640)
}
