package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// isForHistory reports a request whose refusal makes a backup walk the bucket, as it does that of 0.4.0.
func isForHistory(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/history") }

func (s session) must(_ any, err error) {
	s.Helper()
	s.Check(err)
}

func (s session) inode(bucket, key string) object.InodeID {
	s.Helper()
	n, err := s.Client.Resolve(s.Context(), bucket, strings.TrimSuffix(key, "/"))
	s.Check(err)
	return n.ID
}

func (s session) write(bucket, key, content string) {
	s.Helper()
	s.must(s.Client.Put(s.Context(), bucket, key, strings.NewReader(content), api.PutOptions{}))
}

// fillRecords gives the bucket "box" a history with every kind of entry.
func (s session) fillRecords() {
	ctx, c := s.Context(), s.Client
	s.Put("box", "before-versioning", "empty/", "odd//key", "a", "a/b")
	s.must(c.SetVersioning(ctx, "box", true))
	s.must(c.SetObjectLock(ctx, "box", api.ObjectLock{}))
	for i := range 3 {
		s.write("box", "dir/report", fmt.Sprint("draft ", i))
		if i == 1 {
			until := time.Now().Add(time.Hour)
			s.Check(c.ChangeVersion(ctx, "box", api.VersionChange{Key: "dir/report", Tags: new("stage=final"), Retention: &api.Retention{Mode: "compliance", Until: until}}))
		}
	}
	s.write("box", "before-versioning", "replaced")
	s.write("box", "large", strings.Repeat("first ", 300_000))
	s.write("box", "large", strings.Repeat("second ", 300_000))
	s.Put("box", "gone/deleted", "returned", "held", "linked")
	s.ok("rm", "box/gone/deleted", "box/returned")
	s.Put("box", "returned")
	s.must(c.Link(ctx, s.inode("box", "linked"), s.inode("box", "dir/"), "other name"))
	for _, key := range []api.Name{"held", "linked"} {
		s.Check(c.ChangeVersion(ctx, "box", api.VersionChange{Key: key, LegalHold: new(true), Retention: &api.Retention{Mode: "governance", Until: time.Now().Add(time.Hour)}}))
	}
	expired := api.HistoryEntry{Key: "expired", ID: api.VersionIDAt(time.Unix(1e9, 0), false), Retention: &api.Retention{Mode: "compliance", Until: time.Unix(1.1e9, 0)},
		Node: api.Inode{Inode: &object.Inode{Type: object.TypeRegular, Mtime: 1e18}}}
	s.must(c.PutVersion(ctx, "box", api.NewVersion{Entry: expired}, nil))
	s.must(c.Link(ctx, s.inode("box", "expired"), s.inode("box", "dir/"), "expired too"))
	dir := s.inode("box", "dir/")
	_, _, err := c.Make(ctx, dir, "symlink", api.NewNode{Type: api.Type(object.TypeSymlink), Target: "report"})
	s.Check(err)
	holes, _, err := c.Create(ctx, dir, "holes", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o640, UID: 7})
	s.Check(err)
	_, _, err = c.Write(ctx, holes.ID, 3<<20, strings.NewReader("middle"), api.WriteOptions{Size: 6})
	s.Check(err)
	s.must(c.SetObjectLock(ctx, "box", api.ObjectLock{Mode: "governance", Days: 1}))
	s.must(c.SetMountRetention(ctx, "box", true))
}

// history describes all that a copy of a bucket must have, a line for each entry.
func (s session) history(bucket string) string {
	s.Helper()
	ctx := s.Context()
	b, err := s.Client.Bucket(ctx, bucket)
	s.Check(err)
	snapshot, err := s.Client.CreateSnapshot(ctx, bucket, "compared")
	s.Check(err)
	defer func() { s.Check(s.Client.DeleteSnapshot(ctx, bucket, snapshot.Name)) }()
	var out strings.Builder
	modified := map[object.InodeID]int64{} // a restored file has one Last-Modified, which is that of its first name
	fmt.Fprintln(&out, "settings:", b.Versioning, b.ObjectLock, b.MountRetention)
	for o := (api.HistoryOptions{Snapshot: &snapshot}); ; {
		page, err := s.Client.History(ctx, bucket, o)
		s.Check(err)
		for _, e := range page.Entries {
			fmt.Fprintf(&out, "%q %s noncurrent=%t marker=%t hold=%t %v", e.Key, e.ID, e.Noncurrent, e.Marker, e.LegalHold, e.Retention)
			switch n := e.Node.Inode; {
			case e.Marker:
				fmt.Fprint(&out, " ", n.Ctime)
			case n.IsDir():
				fmt.Fprint(&out, " ", n.Mode, n.Implicit, n.Xattrs)
			case n.Type != object.TypeRegular:
				fmt.Fprint(&out, " ", n.Type, n.Target, n.Mtime)
			default:
				body, err := s.Client.SnapshotReader(bucket, snapshot).AtVersion(e.ID).Open(ctx, string(e.Key), 0, n.Size)
				s.Check(err)
				content, err := io.ReadAll(body)
				s.Check(err)
				body.Close()
				modified[n.ID] = cmp.Or(modified[n.ID], n.LastModified())
				fmt.Fprintf(&out, " %o %d %d %d names=%d %s %q %.4x", n.Mode, n.UID, n.Mtime, modified[n.ID], n.Nlink-n.VersionLinks, n.ETagValue, n.Xattrs, sha256.Sum256(content))
				fmt.Fprint(&out, " holes=", !n.Inline && n.Blocks < n.Size)
			}
			fmt.Fprintln(&out)
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			return out.String()
		}
	}
}

func linesOnlyIn(text, other string) (only string) {
	for line := range strings.Lines(text) {
		if !strings.Contains(other, line) {
			only += line
		}
	}
	return only
}

func (s session) wantHistory(bucket, want string) {
	s.Helper()
	if got := s.history(bucket); got != want {
		s.Errorf("%s differs; it has\n%s\nand lacks\n%s", bucket, linesOnlyIn(got, want), linesOnlyIn(want, got))
	}
}

func TestBackupCarriesHistoryAndLocks(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.fillRecords()
	want := s.history("box")
	wantOutput(t, want, "marker=true", "compliance", "hold=true", "names=2", "holes=true", "stage=final", " null noncurrent=true")
	if _, _, said := s.run("backup", "create", dir, "box", "-q"); said != "" {
		t.Fatal(said)
	}
	wantOutput(t, s.ok("backup", "files", dir, "box", "--versions"), "deleted  gone/deleted", "noncurrent, compliance until", "legal hold")

	restore := func(as string, flags ...string) []string {
		return append([]string{"backup", "restore", dir, "box", "--as", as}, flags...)
	}
	s.fails(exitFailure, "--with-locks", restore("back")...)
	s.fails(exitFailure, "back", "stat", "back")
	s.fails(exitUsage, "contradicts", restore("back", "--with-locks", "--current-only")...)
	s.ok(restore("back", "--with-locks")...)
	s.wantHistory("back", want)
	wantOutput(t, s.ok(restore("back", "--with-locks")...), "already restored")

	s.ok(restore("unlocked", "--without-locks")...)
	if got := s.history("unlocked"); strings.Count(got, "\n") != strings.Count(want, "\n") || strings.Contains(got, "governance") || strings.Contains(got, "compliance") || strings.Contains(got, "hold=true") {
		t.Errorf("without locks:\n%s", got)
	}
	s.fails(exitFailure, "never overwrites", restore("unlocked", "--with-locks")...)

	s.ok(restore("current", "--current-only")...)
	if got := s.history("current"); s.Keys("current") != s.Keys("box") || strings.Contains(got, "current=true") || strings.Contains(got, "governance") {
		t.Errorf("only the current files:\n%s", got)
	}
	s.fails(exitFailure, "never overwrites", restore("current", "--without-locks")...)

	// Under its own name, a bucket gets its locks without being asked.
	other, _ := testnode.Start(t, "", server.Options{})
	session{other}.ok("backup", "restore", dir)
	session{other}.wantHistory("box", want)
}

func TestRestoreKeepsVersioningSuspended(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	for _, state := range []string{"on", "off"} {
		s.ok("bucket", "versioning", "box", state)
		s.write("box", "kept", state)
		s.write("box", "removed", state)
		s.ok("rm", "box/removed")
	}
	s.ok("backup", "create", dir, "box")
	s.ok("backup", "restore", dir, "box", "--as", "back")
	s.wantHistory("back", s.history("box"))
}

func TestRestoreIntoABucketThatHasOnlyOldVersions(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "null")
	s.ok("bucket", "versioning", "box", "on")
	s.Put("box", "versioned")
	s.ok("backup", "create", dir, "box")
	s.ok("rm", "box/null", "box/versioned")
	s.fails(exitFailure, "never overwrites", "backup", "restore", dir, "box")
	s.ok("backup", "restore", dir, "box", "--current-only")
	if got := s.history("box"); s.ok("cat", "box/null", "box/versioned") != "nullversioned" || strings.Count(got, "noncurrent=true") != 4 {
		t.Errorf("the bucket has\n%s", got)
	}
}

func TestRestoreOfHistoryResumesAfterEveryChange(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.fillRecords()
	s.ok("backup", "create", dir, "box")
	want := s.history("box")
	for limit, done := int64(1), false; !done; limit += 3 {
		var changes atomic.Int64
		broken := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			if r.Method != http.MethodGet && changes.Add(1) > limit || changes.Load() > limit {
				r.Header.Set("Via", "1.1 proxy") // a node without credentials refuses that
			}
			node.ServeHTTP(w, r)
		})
		bucket := fmt.Sprint("back-", limit)
		restore := []string{"backup", "restore", dir, "box", "--as", bucket, "--with-locks"}
		code, _, _ := broken.run(restore...)
		if done = code == exitOK; done && limit < 20 {
			t.Fatalf("the restore succeeded with %d changes", limit)
		}
		s.ok(restore...)
		s.wantHistory(bucket, want)
	}
}

// The last request of a killed restore can commit after the next run has listed the bucket. Here each
// request is preceded by such a twin.
func TestRestoreAcceptsWhatAKilledRunCommitsLate(t *testing.T) {
	s := newSession(t)
	late := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Method == http.MethodPost && isForHistory(r) {
			body, _ := io.ReadAll(r.Body)
			twin := r.Clone(r.Context())
			for _, name := range []string{api.HeaderSession, api.HeaderSeq, api.HeaderAck, "Expect"} {
				twin.Header.Del(name)
			}
			twin.Body, r.Body = io.NopCloser(bytes.NewReader(body)), io.NopCloser(bytes.NewReader(body))
			node.ServeHTTP(httptest.NewRecorder(), twin)
		}
		node.ServeHTTP(w, r)
	})
	for i, fill := range []func(){func() { s.Put("box", "plain", "plain-too") }, s.fillRecords} {
		fill()
		dir, bucket := t.TempDir(), fmt.Sprint("back-", i)
		s.ok("backup", "create", dir, "box")
		late.ok("backup", "restore", dir, "box", "--as", bucket, "--with-locks")
		s.wantHistory(bucket, s.history("box"))
	}
}

// A version is listed under an alias while the current file has its ID. Stored first, it would take that ID.
func TestRestoreStoresAFileBeforeItsNamesake(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "a/key", "b/key")
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.ok("rm", "box/a/key")
	s.Check(s.Client.RenameObject(t.Context(), "box", "b/", api.Target{Key: "a/"}))
	if history := s.history("box"); !strings.Contains(history, "o noncurrent=true") {
		t.Fatalf("no version has an alias:\n%s", history)
	}
	s.ok("backup", "create", dir, "box")
	var stored atomic.Bool
	watched := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		var v api.NewVersion
		_ = json.NewDecoder(bytes.NewReader(body)).Decode(&v) // other requests leave it empty
		switch e := v.Entry; {
		case e.Key != "a/key":
		case e.Noncurrent && !stored.Load():
			t.Errorf("the version %s is sent before the current file is stored", e.ID)
		case !e.Noncurrent:
			got := httptest.NewRecorder()
			node.ServeHTTP(got, r)
			stored.Store(true)
			maps.Copy(w.Header(), got.Header())
			w.WriteHeader(got.Code)
			_, _ = got.Body.WriteTo(w)
			return
		}
		node.ServeHTTP(w, r)
	})
	watched.ok("backup", "restore", dir, "box", "--as", "copy")
	s.wantHistory("copy", s.history("box"))
}

// A link to a key that has a version with its file's ID would give the file a new one.
func TestRestoreLinksAFileBeforeItsNamesake(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "a/key", "b/key")
	s.Check(s.Client.LinkObject(t.Context(), "box", "b/key", api.Target{Key: "0-first"}))
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.ok("rm", "box/a/key")
	s.ok("backup", "create", dir, "box")
	s.Check(s.Client.RenameObject(t.Context(), "box", "b/", api.Target{Key: "a/"}))
	s.ok("backup", "create", dir, "box")
	s.ok("backup", "restore", dir, "box", "--as", "copy")
	s.wantHistory("copy", s.history("box"))

	// Each name keeps its own Last-Modified in the backup, which the next run builds on.
	s.ok("rm", "box/0-first")
	s.ok("backup", "create", dir, "box")
	s.ok("backup", "restore", dir, "box", "--as", "later")
	s.wantHistory("later", s.history("box"))
}

func TestBackupWithoutASnapshotStillHasHistory(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.fillRecords()
	live := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "snapshots") {
			r.Header.Set("Via", "1.1 proxy")
		}
		node.ServeHTTP(w, r)
	})
	live.fails(exitOK, "file by file", "backup", "create", dir, "box", "--allow-inconsistent")
	s.ok("backup", "restore", dir, "box", "--as", "back", "--with-locks")
	s.wantHistory("back", s.history("box"))
}

func TestBackupContinuesFormat1InFormat2(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.fillRecords()
	s.fails(exitFailure, "no backup format 3", "backup", "create", dir, "box", "--format", "3")
	s.ok("backup", "create", dir, "box", "--format", "2")
	s.toFormat(dir, "1")
	s.fails(exitFailure, "format 1 can be read, but not written", "backup", "create", dir, "box", "--format", "1")
	outdated := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		real := httptest.NewRecorder()
		node.ServeHTTP(real, r)
		maps.Copy(w.Header(), real.Header())
		w.WriteHeader(real.Code)
		_, _ = w.Write(bytes.ReplaceAll(real.Body.Bytes(), []byte(`"protocol":25`), []byte(`"protocol":23`)))
	})
	outdated.fails(exitFailure, "has not finished an upgrade to 0.5.0", "backup", "create", dir, "box")
	flat := strings.Fields(s.ok("backup", "list", dir))[0]
	if got := s.Shell(dir, `cat snapshots/box/* | grep -c '"format":1'; ls`); got != "1\ndata\nextract.py\nsnapshots\n" {
		t.Errorf("the directory has %s", got)
	}
	s.ok("backup", "create", dir, "box")
	s.fails(exitOK, "nothing in it is locked", "backup", "restore", dir, "box", "--at", flat, "--as", "flat")
	if s.Keys("flat") != s.Keys("box") || s.inode("flat", "linked") != s.inode("flat", "dir/other name") {
		t.Errorf("format 1 restores %s", s.history("flat"))
	}

	wantOutput(t, s.Shell(dir, "cat FORMAT"), "2")
	s.ok("backup", "forget", dir, "--keep-last", "1")
	s.ok("backup", "check", dir)
	s.ok("backup", "restore", dir, "box", "--as", "back", "--with-locks")
	s.wantHistory("back", s.history("box"))
}

func TestOnePathIsListedAndRestoredAlone(t *testing.T) {
	s := newSession(t)
	for i := range 200 {
		s.Put("box", fmt.Sprintf("many/%03d", i))
	}
	s.Put("box", "a/first", "top/dir/x", "top/dir/sub/y", "top/dir-not", "top/dir.txt", "top/dirt/z", "top/file")
	for _, name := range []string{"one", "two"} {
		s.must(s.Client.Link(t.Context(), s.inode("box", "a/first"), s.inode("box", "top/dir/"), name))
	}
	for _, format := range []string{"1", "2"} {
		dir := t.TempDir()
		s.ok("backup", "create", dir, "box")
		s.toFormat(dir, format)
		for i, c := range []struct{ path, keys string }{
			{"top/dir", "top/dir/one top/dir/sub/y top/dir/two top/dir/x"},
			{"top/dir/sub/", "top/dir/sub/y"},
			{"top/file", "top/file"},
			{"many/100", "many/100"},
		} {
			var listed []string
			for line := range strings.Lines(s.ok("backup", "files", dir, "box", c.path)) {
				if key := strings.Fields(line)[3]; !strings.HasSuffix(key, "/") {
					listed = append(listed, key)
				}
			}
			bucket := fmt.Sprint("part-", format, "-", i)
			s.ok("backup", "restore", dir, "box", "--as", bucket, "--path", c.path)
			if got := strings.Join(listed, " "); got != c.keys || strings.TrimPrefix(s.Keys(bucket), "top/dir/ ") != c.keys { // a link has made that explicit
				t.Errorf("format %s, %s: listed %s, and restored %s", format, c.path, got, s.Keys(bucket))
			}
		}
		bucket := "part-" + format + "-0"
		if s.ok("cat", bucket+"/top/dir/two") != "a/first" || s.inode(bucket, "top/dir/one") != s.inode(bucket, "top/dir/two") {
			t.Errorf("format %s: the links to a file outside the path are\n%s", format, s.history(bucket))
		}
		s.fails(exitFailure, `no path "top/di"`, "backup", "files", dir, "box", "top/di")
		s.fails(exitFailure, "backup files", "backup", "restore", dir, "box", "--as", "none", "--path", "top/di")
		s.fails(exitFailure, "none", "stat", "none")
		s.fails(exitUsage, "exactly one bucket", "backup", "restore", dir, "--path", "top")
	}
}

func TestEncryptedBackupShowsNoNameAndNoContent(t *testing.T) {
	s, home := newSession(t), t.TempDir()
	dir, key, otherKey := home+"/saved", "--backup-key="+home+"/key", "--backup-key="+home+"/other"
	s.fillRecords()
	s.fails(exitFailure, "backup key FILE", "backup", "create", dir, key)
	s.fails(exitUsage, "name of a file", "backup", "create", dir, "--backup-key=")
	s.ok("backup", "key", home+"/key")
	s.ok("backup", "key", home+"/other")
	s.fails(exitFailure, "exists", "backup", "key", home+"/key")
	s.ok("backup", "create", dir, key)
	s.write("box", "dir/report", "draft 3")
	wantOutput(t, s.ok("backup", "create", dir, "box", key), " 7 B read")
	s.ok("backup", "forget", dir, "--keep-last", "1", key)
	wantOutput(t, s.ok("backup", "list", dir, key), "  box  ", "  other  ")
	s.ok("backup", "check", dir, key)
	s.ok("backup", "restore", dir, "box", "--as", "back", "--with-locks", key)
	s.wantHistory("back", s.history("box"))

	all := []byte(s.Shell(dir, `find . && find . -type f ! -name extract.py -exec cat {} +`))
	for _, secret := range []string{"/box", "/other", `"box"`, "report", "draft", "second second", fmt.Sprintf("%x", sha256.Sum256([]byte("draft 3")))} {
		if bytes.Contains(all, []byte(secret)) {
			t.Errorf("the directory shows %q", secret)
		}
	}

	before := s.Shell(dir, "find . | sort")
	for _, command := range [][]string{{"create", dir}, {"restore", dir}, {"list", dir}, {"files", dir, "box"}, {"check", dir}, {"forget", dir, "--keep-last=1"}} {
		command = append([]string{"backup"}, command...)
		s.fails(exitFailure, "is encrypted: name its key", command...)
		s.fails(exitFailure, "another key", append(command, otherKey)...)
	}
	if after := s.Shell(dir, "find . | sort"); after != before {
		t.Errorf("a command without the key has changed the directory to\n%s", after)
	}
	s.ok("backup", "create", home+"/plain", "other")
	s.fails(exitFailure, "is not encrypted", "backup", "create", home+"/plain", key)

	s.Shell(dir, `printf damage | dd of="$(find data -type f -size +2000k)" bs=1 seek=100000 conv=notrunc`)
	s.fails(exitFailure, "cannot be decrypted", "backup", "check", dir, key)
	s.fails(exitFailure, "missing: large", "backup", "restore", dir, "box", "--as", "damaged", "--current-only", key)
}
