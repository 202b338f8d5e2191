package main

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// edit writes into a file of box as a mount does, which has it saved as a version first.
func (s session) edit(key string, off int64, data []byte) {
	s.Helper()
	dir, name := path.Split(key)
	file := s.inode("box", key)
	s.Check(s.Client.Snap(s.Context(), file, s.inode("box", dir), name))
	_, _, err := s.Client.Write(s.Context(), file, off, bytes.NewReader(data), api.WriteOptions{Size: int64(len(data))})
	s.Check(err)
}

func (s session) charged(bucket string) int64 {
	s.Helper()
	b, err := s.Client.Bucket(s.Context(), bucket)
	s.Check(err)
	return b.Usage.Bytes
}

func TestVersionsShareTheirBytesInABackupAndItsRestore(t *testing.T) {
	const size, page = 4 << 20, 4096
	s, dir := newSession(t), t.TempDir()
	s.ok("bucket", "versioning", "box", "on")
	s.ok("bucket", "quota", "box", "--bytes", "10M")
	for i, key := range []string{"deleted", "kept"} {
		s.write("box", key, string(testrand.Bytes(uint64(i), size)))
		for n := range int64(3) {
			s.edit(key, size+n*100, testrand.Bytes(2, 100))
		}
		s.edit(key, 10*page, testrand.Bytes(3, page))
	}
	s.ok("rm", "box/deleted")
	for i := range 8 { // their directories are in several partitions, and half of them are gone
		key := fmt.Sprint(i, "/dir/small")
		s.write("box", key, "one")
		s.edit(key, 3, []byte(", two"))
		s.edit(key, 8, []byte(", three"))
		if i%2 == 0 {
			s.ok("rm", "box/"+key)
		}
	}

	s.ok("backup", "create", dir, "box")
	if stored := s.bytesIn(dir); stored > 2*(size+2<<20) {
		t.Errorf("the backup takes %d bytes", stored)
	}
	s.ok("backup", "restore", dir, "box", "--as", "copy")
	s.wantHistory("copy", s.history("box"))
	if got, want := s.charged("copy"), s.charged("box"); got != want {
		t.Errorf("the copy is charged for %d bytes, want %d", got, want)
	}
	s.write("copy", "new", "the quota has room")
}

func TestBackupOfALogCostsWhatWasAppended(t *testing.T) {
	const size, appends = 500_000, 40
	s, dir := newSession(t), t.TempDir()
	s.ok("bucket", "versioning", "box", "on")
	s.write("box", "log", string(testrand.Bytes(1, size)))
	for n := range int64(appends) {
		s.edit("log", size+n*100, testrand.Bytes(2, 100))
	}
	s.ok("backup", "create", dir, "box")
	if stored := s.bytesIn(dir); stored > size+appends*8000 {
		t.Errorf("the backup takes %d bytes", stored)
	}
	s.ok("backup", "check", dir)
	s.ok("backup", "restore", dir, "box", "--as", "copy")
	s.wantHistory("copy", s.history("box"))
}

func TestEncryptedVersionsShareTheirBytesInARestore(t *testing.T) {
	root, _ := newSignedSessions(t)
	dir := t.TempDir()
	root.want(exitOK, "", "bucket", "versioning", "box", "on")
	root.want(exitOK, "", "bucket", "encryption", "box", "on")
	root.write("box", "db", string(testrand.Bytes(1, 200<<10)))
	for _, page := range []int64{3, 40, 3} {
		root.edit("db", page*4096, testrand.Bytes(uint64(root.charged("box")), 4096))
	}
	root.want(exitOK, "", "backup", "create", dir, "box", "--without-encryption")
	root.want(exitOK, "", "backup", "restore", dir, "box", "--as", "copy")
	root.wantHistory("copy", root.history("box"))
	if got, want := root.charged("copy"), root.charged("box"); got != want {
		t.Errorf("the copy is charged for %d bytes, want %d", got, want)
	}
}

func TestRestoreKeepsZerosThatALaterVersionHasAsAHole(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.ok("bucket", "versioning", "box", "on")
	s.write("box", "zeros", string(make([]byte, 3<<20)))
	s.edit("zeros", 0, []byte("x"))
	s.must(s.Client.SetAttr(t.Context(), s.inode("box", "zeros"), api.SetAttr{Size: new(int64(2 << 20))}))
	s.must(s.Client.SetAttr(t.Context(), s.inode("box", "zeros"), api.SetAttr{Size: new(int64(3 << 20))}))
	s.ok("backup", "create", dir, "box")
	s.ok("backup", "restore", dir, "box", "--as", "copy")
	s.wantHistory("copy", s.history("box"))
}

func TestRestoreSaysThatItsBucketIsBeyondTheQuota(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.write("box", "file", strings.Repeat("x", 2000))
	s.ok("bucket", "quota", "box", "--bytes", "1000")
	s.ok("backup", "create", dir, "box")
	if code, out, errs := s.run("backup", "restore", dir, "box", "--as", "copy"); code != 0 || !strings.Contains(out+errs, "bucketdb bucket quota copy") {
		t.Errorf("exit code %d:\n%s%s", code, out, errs)
	}
}
