package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// aclFor returns the ACL of a mode, with an entry for the user 4242 that the mask does not limit.
func aclFor(mode, user uint16) []byte {
	const none = math.MaxUint32
	return object.ACL{{Tag: object.ACLUserObj, Perm: mode >> 6, ID: none}, {Tag: object.ACLUser, Perm: user, ID: 4242},
		{Tag: object.ACLGroupObj, Perm: mode >> 3 & 7, ID: none}, {Tag: object.ACLMask, Perm: mode>>3&7 | user, ID: none},
		{Tag: object.ACLOther, Perm: mode & 7, ID: none}}.Encode()
}

func setLocalACL(t *testing.T, path, name string, list []byte) {
	t.Helper()
	err := unix.Setxattr(path, name, list, 0)
	if errors.Is(err, errors.ErrUnsupported) {
		need.Skip(t, "the temporary directory has no ACLs")
	}
	noError(t, err)
}

// permissions describes the mode and the ACLs of a local path, or of a bd:// location.
func (s session) permissions(path string) (mode fs.FileMode, access, inherited string) {
	s.Helper()
	if location, stored := strings.CutPrefix(path, "bd://"); stored {
		bucket, key, _ := strings.Cut(location, "/")
		n, err := s.Client.Attributes(s.Context(), bucket, key)
		s.Check(err)
		return fs.FileMode(n.Mode).Perm(), string(n.Xattrs[object.XattrACL]), string(n.Xattrs[object.XattrDefaultACL])
	}
	info, err := os.Stat(path)
	s.Check(err)
	read := func(name string) string {
		value := make([]byte, 1024)
		n, err := unix.Getxattr(path, name, value)
		if err == unix.ENODATA {
			return ""
		}
		s.Check(err)
		return string(value[:n])
	}
	return info.Mode().Perm(), read(object.XattrACL), read(object.XattrDefaultACL)
}

// copyAround copies the contents of dir/src into the store, within it, and to dir/NAME. It returns the copies.
func (s session) copyAround(dir, name string, command ...string) []string {
	s.Helper()
	copies := []string{"bd://box/" + name, "bd://other/" + name, dir + "/" + name}
	s.ok(append(command, dir+"/src/.", copies[0])...)
	s.ok(append(command, copies[0], copies[1])...)
	s.ok(append(command, copies[1], copies[2])...)
	return copies
}

func TestCopiesKeepTheACLsOfTheirSource(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d; touch src/d/shared src/denied; chmod 644 src/denied`)
	setLocalACL(t, dir+"/src/d/shared", object.XattrACL, aclFor(0o600, 6))
	setLocalACL(t, dir+"/src/d", object.XattrACL, aclFor(0o700, 5))
	setLocalACL(t, dir+"/src/d", object.XattrDefaultACL, aclFor(0o700, 7))
	wantSame := func(copies []string) {
		t.Helper()
		for _, root := range copies {
			for _, name := range []string{"/d/", "/d/shared", "/denied"} {
				if got, want := fmt.Sprint(s.permissions(root+name)), fmt.Sprint(s.permissions(dir+"/src"+name)); got != want {
					t.Errorf("%s has %q, want %q", root+name, got, want)
				}
			}
		}
	}
	wantSame(s.copyAround(dir, "cp", "cp", "-rp"))
	wantSame(s.copyAround(dir, "sync", "sync"))

	// Neither of these changes a mode.
	setLocalACL(t, dir+"/src/denied", object.XattrACL, aclFor(0o644, 0))
	s.Check(unix.Removexattr(dir+"/src/d/shared", object.XattrACL))
	copies := s.copyAround(dir, "sync", "sync")
	wantSame(copies)
	for i, from := range []string{dir + "/src", copies[0], copies[1]} {
		s.changes("", from, copies[i])
	}
}

func TestCopiesGainNothingFromTheACLsOfTheirTarget(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d; echo 1 >src/d/f; echo 2 >src/replaced; chmod 640 src/d/f src/replaced; chmod 750 src/d; chmod 755 src`)
	setLocalACL(t, dir, object.XattrDefaultACL, aclFor(0o755, 7))
	for _, bucket := range []string{"box", "other"} {
		b, err := s.Client.Bucket(t.Context(), bucket)
		s.Check(err)
		s.Check(s.Client.SetXattr(t.Context(), object.InodeID(b.Root), object.XattrDefaultACL, aclFor(0o755, 7), false, false))
	}
	s.Put("box", "sync/replaced", "preserving/replaced", "plain/replaced")
	s.Put("other", "sync/replaced")
	s.Shell(dir, `mkdir -p sync/d`)
	for name, command := range map[string][]string{"sync": {"sync"}, "preserving": {"cp", "-rp"}, "plain": {"cp", "-r"}} {
		for _, root := range s.copyAround(dir, name, command...) {
			for _, entry := range []string{"/d/", "/d/f", "/replaced"} {
				mode, access, _ := s.permissions(root + entry)
				want, _, _ := s.permissions(dir + "/src" + entry)
				if mode&^want&0o077 != 0 || access != "" && mode&0o070 != 0 || name != "plain" && mode != want {
					t.Errorf("%s has the mode %o and the ACL %q; its source has %o", root+entry, mode, access, want)
				}
			}
		}
	}
	s.changes("", "bd://other/sync", dir+"/sync")
	s.changes("", dir+"/src", "bd://box/sync")
}

func TestPreservingDownloadInheritsNoACL(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d/sub down; touch src/d/f; chmod 644 src/d/f; chmod 755 src/d/sub`)
	setLocalACL(t, dir+"/src/d", object.XattrDefaultACL, aclFor(0o700, 7))
	s.ok("sync", dir+"/src", "bd://box")
	for range 2 { // the second time, the directory has its default ACL already
		s.ok("cp", "-rp", "bd://box", dir+"/down")
		for _, name := range []string{"/d", "/d/f", "/d/sub"} {
			if got, want := fmt.Sprint(s.permissions(dir+"/down"+name)), fmt.Sprint(s.permissions(dir+"/src"+name)); got != want {
				t.Errorf("%s has %q, want %q", name, got, want)
			}
		}
	}
}

// modeAndGroup is permissions for the mode and the group.
func (s session) modeAndGroup(path string) string {
	s.Helper()
	if location, stored := strings.CutPrefix(path, "bd://"); stored {
		bucket, key, _ := strings.Cut(location, "/")
		n, err := s.Client.Attributes(s.Context(), bucket, key)
		s.Check(err)
		return fmt.Sprintf("%o %d", n.Mode, n.GID)
	}
	var st unix.Stat_t
	s.Check(unix.Stat(path, &st))
	return fmt.Sprintf("%o %d", st.Mode&0o7777, st.Gid)
}

func TestCopiesKeepTheGroupThatTheirModeDependsOn(t *testing.T) {
	need.Root(t)
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d; cd src; touch d/f d/root denied team open; chgrp 1234 d d/f denied team open
		chmod 755 .; chmod 750 d; chmod 640 d/f d/root; chmod 604 denied; chmod 664 team; chmod 644 open`)
	want := map[string]string{"/d/": "750 1234", "/d/f": "640 1234", "/d/root": "640 0", "/denied": "604 1234", "/team": "664 1234", "/open": "644 0"}
	check := func(copies ...string) {
		t.Helper()
		for _, root := range copies {
			for name, want := range want {
				if got := s.modeAndGroup(root + name); got != want {
					t.Errorf("%s has %s, want %s", root+name, got, want)
				}
			}
		}
	}
	check(s.copyAround(dir, "cp", "cp", "-rp")...)
	check(s.copyAround(dir, "sync", "sync")...)

	s.Shell(dir, `chgrp 99 src/d src/d/f`)
	want["/d/"], want["/d/f"] = "750 99", "640 99"
	copies := s.copyAround(dir, "sync", "sync")
	check(copies...)
	for i, from := range []string{dir + "/src", copies[0], copies[1]} {
		s.changes("", from, copies[i])
	}

	want = map[string]string{"/d/": "750 99", "/d/f": "640 99"}
	check(s.copyAround(dir, "plain", "cp", "-r")...)

	// A file that is replaced keeps its group, which cannot read a source of another group.
	want = map[string]string{"/d/f": "640 1234"}
	s.ok("cp", "bd://box/cp/open", dir+"/cp/d/f")
	check(dir + "/cp")
	want = map[string]string{"/d/f": "600 1234"}
	s.ok("cp", dir+"/src/d/f", "bd://box/cp/d/f")
	s.ok("cp", "bd://box/sync/d/f", "bd://other/cp/d/f")
	s.ok("cp", "bd://box/sync/d/f", dir+"/cp/d/f")
	check("bd://box/cp", "bd://other/cp")
	s.Shell(dir, `[ $(stat -c %a cp/d/f) = 600 ]`)
}

func TestPlainCopyOfAPrivateFileIsPrivate(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d; cd src; touch secret shared denied d/f; chmod 600 secret; chmod 700 d; chmod 644 d/f`)
	setLocalACL(t, dir+"/src/shared", object.XattrACL, aclFor(0o600, 6))
	setLocalACL(t, dir+"/src/denied", object.XattrACL, aclFor(0o644, 0))
	s.ok("sync", dir+"/src", "bd://box/exact")
	s.Put("other", "existing/secret", "existing/shared", "existing/denied")
	s.ok("cp", "-r", "bd://box/exact", dir+"/down")
	s.ok("cp", "-r", "bd://box/exact", "bd://other/existing")
	for _, root := range append(s.copyAround(dir, "copy", "cp", "-r"), dir+"/down", "bd://other/existing") {
		for _, name := range []string{"/secret", "/shared", "/denied", "/d/"} {
			if mode, _, _ := s.permissions(root + name); mode&0o077 != 0 {
				t.Errorf("%s has the mode %o", root+name, mode)
			}
		}
	}
	s.ok("cp", "bd://box/exact/d/f", dir+"/src/secret")
	if mode, _, _ := s.permissions(dir + "/src/secret"); mode != 0o600 {
		t.Errorf("the file that a download has replaced has the mode %o", mode)
	}
}

func TestUploadIsPrivateUntilItHasItsACL(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir d; touch d/f`)
	setLocalACL(t, dir+"/d/f", object.XattrACL, aclFor(0o600, 6))
	setLocalACL(t, dir+"/d", object.XattrACL, aclFor(0o700, 7))
	s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		for _, key := range []string{"d/", "d/f"} {
			if n, err := s.Client.Attributes(r.Context(), "box", key); err == nil && n.Mode&0o077 != 0 && n.Xattrs[object.XattrACL] == nil {
				t.Errorf("before %s %s, %s has the mode %o and no ACL", r.Method, r.URL, key, n.Mode)
			}
		}
		node.ServeHTTP(w, r)
	}).ok("sync", dir, "bd://box")
}

func TestCopiesFromAnOlderNodeKeepTheirACL(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir src; touch src/f`)
	setLocalACL(t, dir+"/src/f", object.XattrACL, aclFor(0o600, 6))
	s.ok("sync", dir+"/src", "bd://box")
	older := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		for name, values := range response.Header() {
			if name != api.HeaderHasACL {
				w.Header()[name] = values
			}
		}
		w.WriteHeader(response.Code)
		_, _ = w.Write([]byte(strings.ReplaceAll(response.Body.String(), `"has_acl"`, `"unknown"`)))
	})
	for _, target := range []string{dir + "/down", "bd://other"} {
		older.ok("sync", "bd://box", target)
		older.changes("", "bd://box", target)
		if _, access, _ := s.permissions(target + "/f"); access != string(aclFor(0o600, 6)) {
			t.Errorf("the copy in %s has the ACL %q", target, access)
		}
	}
	older.ok("cp", "bd://box/f", dir+"/plain")
	s.Shell(dir, `[ $(stat -c %a plain) = 600 ]`)
}

func TestDownloadMakesNoSetuidFileUnlessAllowed(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/shared sync; cd src; touch suid sgid later ../sync/extra; chmod 4755 suid; chmod 2755 sgid shared; chmod 755 later`)
	s.ok("sync", dir+"/src", "bd://box/src")
	wantModes := func(name, want string) {
		t.Helper()
		if got := strings.Fields(s.Shell(filepath.Join(dir, name), `stat -c %a suid sgid later shared`)); strings.Join(got, " ") != want {
			t.Errorf("%s has the modes %s, want %s", name, got, want)
		}
	}
	s.fails(exitFailure, "--allow-suid", "cp", "-rp", "bd://box/src", dir+"/cp")
	wantModes("cp", "755 755 755 2755")
	s.fails(exitFailure, "2 of the files", "sync", "--delete", "bd://box/src", dir+"/sync")
	s.Shell(dir, `test ! -e sync/extra; chmod 4755 src/later`)
	s.ok("sync", dir+"/src", "bd://box/src")
	s.fails(exitFailure, "3 of the files", "sync", "bd://box/src", dir+"/sync")
	s.changes("", "--no-suid", "bd://box/src", dir+"/sync")
	wantModes("sync", "755 755 755 2755")

	s.ok("sync", "--allow-suid", "bd://box/src", dir+"/sync")
	wantModes("sync", "4755 2755 4755 2755")
	s.changes("attributes later, attributes sgid, attributes suid", "--no-suid", "bd://box/src", dir+"/sync")
	wantModes("sync", "755 755 755 2755")
	s.fails(exitFailure, "3 of the files", "sync", "bd://box/src", dir+"/src")
	wantModes("src", "755 755 755 2755")
	s.fails(exitFailure, "dropping the setuid or setgid bit of "+dir+"/one", "cp", "-p", "bd://box/src/suid", dir+"/one")
	s.fails(exitUsage, "not both", "sync", "--allow-suid", "--no-suid", "bd://box/src", dir+"/sync")
}
