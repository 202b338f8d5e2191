//go:build linux

package main

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

func (s session) allocated(bucket, key string) int64 {
	s.Helper()
	n, err := s.Client.Attributes(s.Context(), bucket, key)
	noError(s.T, err)
	return n.Blocks
}

func TestHolesStayHoles(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	// Reading the holes of the huge file would take hours.
	s.Shell(dir, `mkdir src; cd src; echo boot > thin; head -c 100000 /dev/urandom | dd of=thin bs=1M seek=2 conv=notrunc; truncate -s 3M thin
		truncate -s 1M hollow; head -c 100000 /dev/zero > zeros; echo end | dd of=huge bs=1M seek=500000; truncate -s 1T huge`)
	s.ok("bucket", "quota", "box", "--bytes", "1M")
	s.ok("bucket", "quota", "other", "--bytes", "1M")
	for _, command := range [][]string{{"sync"}, {"cp", "-r"}} {
		name := command[0]
		for _, step := range [][2]string{{dir + "/src", "bd://box/" + name}, {"bd://box/" + name, "bd://other/" + name}, {"bd://other/" + name, dir + "/" + name}} {
			s.ok(append(command, step[0], step[1])...)
		}
		if thin, zeros := s.allocated("other", name+"/thin"), s.allocated("other", name+"/zeros"); thin > 200_000 || zeros != 100_000 {
			t.Errorf("%s: the thin file takes %d bytes, and the stored zeros %d", name, thin, zeros)
		}
		s.Shell(dir+"/"+name, `for f in thin hollow zeros; do cmp $f ../src/$f; done; [ $(stat -c %s huge) = $(stat -c %s ../src/huge) ]
			[ $(dd if=huge bs=1M skip=500000 count=1 | head -c 3) = end ]; [ $(du -ck thin hollow huge | tail -1 | cut -f1) -lt 900 ]`)
	}
	s.changes("", "--checksum", "--exclude", "huge", dir+"/src", "bd://box/sync")
}

func TestAllModeBitsAreKept(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/shared/plain src/tmp src/private; cd src; for f in suid sgid private/f; do echo $f > $f; done
		chmod 4755 suid; chmod 2711 sgid; chmod 2775 shared; chmod 1777 tmp; chmod 700 private; chmod 750 .`)
	for _, command := range [][]string{{"sync"}, {"cp", "-rp"}} {
		name := command[0]
		for _, step := range [][2]string{{dir + "/src", "bd://box/" + name}, {"bd://box/" + name, "bd://other/" + name}, {"bd://other/" + name, dir + "/" + name}} {
			s.ok(append(command, "--allow-suid", step[0], step[1])...)
		}
		if got, want := s.snapshot(dir+"/"+name), s.snapshot(dir+"/src"); got != want {
			t.Errorf("%s made\n%swant\n%s", name, got, want)
		}
	}
	s.Shell(dir, `chmod u-s src/suid; chmod g-s src/shared`)
	s.changes("attributes shared/, attributes suid", dir+"/src", "bd://box/sync")
	s.changes("attributes shared/, attributes suid", "--allow-suid", "bd://box/sync", dir+"/sync")
}

func TestSetuidFilesKeepTheirOwners(t *testing.T) {
	need.Root(t)
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir src; cd src; echo 1 > now; echo 2 > later; chown 1234:99 now later; chmod 6755 now`)
	copyAll := func(command ...string) {
		name := command[0]
		for _, step := range [][2]string{{dir + "/src", "bd://box/" + name}, {"bd://box/" + name, "bd://other/" + name}, {"bd://other/" + name, dir + "/" + name}} {
			s.ok(append(command, "--allow-suid", step[0], step[1])...)
		}
	}
	copyAll("cp", "-rp")
	copyAll("sync")
	s.Shell(dir, "chmod 6755 src/later")
	copyAll("sync")
	s.Shell(dir, `for f in cp/now sync/now sync/later; do stat -c '%n %a %u:%g' $f; [ "$(stat -c '%a %u:%g' $f)" = "6755 1234:99" ]; done`)
	s.changes("", "--allow-suid", "bd://other/sync", dir+"/sync")
}

func TestPrivateFilesAreNeverExposed(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d; head -c 600000 /dev/urandom > src/secret; echo open > src/d/f; chmod 600 src/secret; chmod 700 src/d`)
	for _, command := range [][]string{{"sync"}, {"cp", "-rp"}} {
		name, seen := command[0], new(atomic.Int64)
		// The targets have both names already, for everybody to read.
		s.Put("other", name+"/secret", name+"/d/")
		s.Shell(dir, `mkdir -p `+name+`/src/d; chmod 755 `+name+`/src/d`)
		private := func(what string, mode uint32) {
			if seen.Add(1); mode&0o077 != 0 {
				t.Errorf("%s: %s has the mode %o", name, what, mode)
			}
		}
		watched := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			response := httptest.NewRecorder()
			node.ServeHTTP(response, r)
			for _, bucket := range []string{"box", "other"} {
				if n, err := s.Client.Attributes(r.Context(), bucket, name+"/secret"); err == nil && n.Size == 600000 {
					private(bucket+"/secret", n.Mode)
				}
				if _, err := s.Client.Attributes(r.Context(), bucket, name+"/d/f"); err == nil {
					if n, err := s.Client.Attributes(r.Context(), bucket, name+"/d/"); err == nil {
						private(bucket+"/d", n.Mode)
					}
				}
			}
			maps.Copy(w.Header(), response.Header())
			w.WriteHeader(response.Code)
			body := response.Body.Bytes()
			if len(body) == 600000 { // the download stops halfway until its file is seen
				_, _ = w.Write(body[:300000])
				_ = http.NewResponseController(w).Flush()
				for body = body[300000:]; r.Context().Err() == nil; time.Sleep(time.Millisecond) {
					if partial, _ := filepath.Glob(dir + "/" + name + "/src/" + ".bucketdb-*"); partial != nil {
						info, _ := os.Stat(partial[0])
						private("the download", uint32(info.Mode()))
						break
					}
				}
			} else if info, err := os.Stat(dir + "/" + name + "/src/d"); err == nil && string(body) == "open\n" {
				private("the local d", uint32(info.Mode().Perm()))
			}
			_, _ = w.Write(body)
		})
		watched.ok(append(command, dir+"/src", "bd://box/"+name)...)
		if name == "sync" {
			watched.ok("sync", "bd://box/sync", "bd://other/sync")
			watched.ok("sync", "bd://box/sync", dir+"/sync/src")
		} else {
			watched.ok("cp", "-rp", "bd://box/cp", "bd://other/")
			s.ok("sync", dir+"/src", "bd://box/src")
			watched.ok("cp", "-rp", "bd://box/src", dir+"/cp")
		}
		s.ok("cp", "bd://box/"+name+"/secret", dir+"/plain") // as with cp(1), also without -p
		s.Shell(dir, `[ $(stat -c %a plain) = 600 ]`)
		if seen.Load() == 0 {
			t.Error("no mode was checked")
		}
	}
}

func TestSyncLimitsDeletions(t *testing.T) {
	s, empty := newSession(t), t.TempDir()
	s.Put("box", "a", "d/b", "d/c", "kept/x.tmp")
	args := []string{"--delete", "--allow-empty-source", "--exclude", "*.tmp", empty, "bd://box"}
	for _, limit := range []string{"0", "3"} {
		s.fails(exitFailure, "more than the "+limit+" entries", append([]string{"sync", "--max-delete", limit}, args...)...)
	}
	s.fails(exitFailure, "--max-delete", append([]string{"sync", "-n", "--max-delete=1"}, args...)...)
	s.fails(exitUsage, "not a number", append([]string{"sync", "--max-delete=-1"}, args...)...)
	s.Shell(empty, "touch d") // replacing the directory would delete three
	s.fails(exitFailure, "more than the 2 entries", append([]string{"sync", "--max-delete=2", "--exclude=a"}, args...)...)
	s.Shell(empty, "rm d")
	s.changes("delete a, delete d/, delete d/b, delete d/c", append(args, "--max-delete=4")...)
}

func TestSyncReadsExclusionsFromFiles(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/build; cd src; touch a.tmp build/o "two words" "#kept" kept last
		printf '\357\273\277*.tmp\r\n\n#kept\n; kept\n- /build/\ntwo words' > "../one, two"; echo last > ../more; printf 'a\n+ b\n' > ../rules`)
	s.fails(exitFailure, "no such file", "sync", "--exclude-from", dir+"/none", dir+"/src", "bd://box")
	s.fails(exitUsage, "line 2", "sync", "--exclude-from", dir+"/rules", dir+"/src", "bd://box")
	s.changes("copy #kept, copy kept", "--exclude-from", dir+"/one, two", "--exclude-from", dir+"/more", dir+"/src", "bd://box")
}

func TestEntriesThatVanishAreNamed(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	// With one job, the walk is at most one entry ahead of the first transfer.
	onFirst := func(change func()) session {
		var once atomic.Bool
		return s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			if strings.HasSuffix(r.URL.Path, "/a") && !once.Swap(true) {
				change()
			}
			node.ServeHTTP(w, r)
		})
	}
	for i, command := range [][]string{{"sync", "--delete"}, {"cp", "-r"}} {
		name := command[0]
		s.Shell(dir, `rm -rf src; mkdir -p src/d; cd src; touch a b d/f z`)
		s.Put("box", name+"/d/old", "from/a", "from/b", "from/d/f", "from/z")
		up := onFirst(func() { noError(t, os.Remove(dir+"/src/b")); noError(t, os.RemoveAll(dir+"/src/d")) })
		up.fails(exitFailure, "2 of the entries were skipped", append(command, "-j1", dir+"/src", "bd://box/"+name)...)
		s.ok("cat", "box/"+name+"/z", "box/"+name+"/d/old")

		s.Shell(dir, "mkdir -p "+name+"/d; touch "+name+"/d/old")
		down := onFirst(func() { s.ok("rm", "box/from/b", "box/from/d/f") })
		down.fails(exitFailure, "skipping bd://box/from/d/", append(command, "-j1", "bd://box/from", dir+"/"+name)...)
		s.Shell(dir+"/"+name, "test -e d/old; test -e "+[]string{"z", "from/z"}[i])
	}
}

func TestBackupGoesOnPastWhatItCannotRead(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "closed/f", "z")
	s.ok("snapshot", "create", "box", "s")
	refusing := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if isForHistory(r) || strings.HasSuffix(r.URL.Path, "/entries") && r.URL.Query().Get("key") == "closed/" {
			r.Header.Set("Via", "1.1 proxy") // a node without credentials refuses that
		}
		node.ServeHTTP(w, r)
	})
	code, _, said := refusing.run("backup", "create", dir, "none", "box", "--from-snapshot", "s", "--without-encryption")
	if code != exitFailure || !strings.Contains(said, "skipping none") || !strings.Contains(said, "missing: closed/") {
		t.Errorf("exit code %d: %s", code, said)
	}
	s.fails(exitFailure, "closed/", "backup", "restore", dir, "box", "--as", "back")
	s.ok("stat", "back/z")
}

func TestBackupGoesOnPastALaterPage(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "long/a", "long/b", "z")
	s.ok("snapshot", "create", "box", "s")
	refusing := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if q := r.URL.Query(); isForHistory(r) {
			r.Header.Set("Via", "1.1 proxy")
		} else if strings.HasSuffix(r.URL.Path, "/entries") && q.Get("key") == "long/" {
			if q.Has("cursor") {
				r.Header.Set("Via", "1.1 proxy")
			}
			q.Set("limit", "1")
			r.URL.RawQuery = q.Encode()
		}
		node.ServeHTTP(w, r)
	})
	refusing.fails(exitFailure, "missing: long/", "backup", "create", dir, "box", "--from-snapshot", "s", "--without-encryption")
	s.fails(exitFailure, "missing: long/", "backup", "restore", dir, "box", "--as", "back")
	s.ok("cat", "back/long/a", "back/z")
}

func TestBackupNamesWhatVanishes(t *testing.T) {
	t.Run("walk", func(t *testing.T) { backUpWhileNamesVanish(t, "/entries", "gone", "d/") })
	t.Run("history", func(t *testing.T) { backUpWhileNamesVanish(t, "/history", "gone") })
}

func backUpWhileNamesVanish(t *testing.T, listing string, vanished ...string) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "d/f", "gone", "gone-not")
	gone, err := s.Client.Attributes(t.Context(), "box", "gone")
	noError(t, err)
	var once atomic.Bool
	changing := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.Contains(r.URL.Path, "snapshots") || isForHistory(r) && listing != "/history" {
			r.Header.Set("Via", "1.1 proxy") // so the bucket is read file by file
		}
		if r.URL.Path == "/fs/inodes/"+gone.ID.String() { // as when the removed inode has been collected
			r.URL.Path = "/fs/inodes/" + (gone.ID + 1<<20).String()
		}
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		if strings.HasSuffix(r.URL.Path, listing) && !once.Swap(true) {
			s.ok("rm", "box/gone", "box/d/f")
		}
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Bytes())
	})
	code, _, said := changing.run("backup", "create", dir, "box", "--allow-inconsistent", "--without-encryption")
	for _, name := range vanished {
		if code != exitFailure || !strings.Contains(said, "missing: "+name+": it vanished") {
			t.Errorf("exit code %d: %s", code, said)
		}
	}
	s.ok("backup", "restore", dir, "box", "--as", "back", "--without-encryption") // of which a walk has no record
	s.ok("cat", "back/gone-not")
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
