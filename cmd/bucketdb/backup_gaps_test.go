package main

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/s3"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// signedSession runs commands with an access key.
type signedSession struct {
	session
	accessKey, secretKey string
}

// newSignedSessions starts a node with the bucket "box". The reader has the role of a backup.
func newSignedSessions(t *testing.T) (root, reader signedSession) {
	root = signedSession{session{testnode.Encrypting(t)}, "ROOTKEY", "the-secret-of-root"}
	root.want(exitOK, "", "mb", "box")
	key := regexp.MustCompile(`access_key = (\S+)\s+secret_key = (\S+)`).FindStringSubmatch(root.want(exitOK, "secret_key", "user", "add", "reader"))
	root.want(exitOK, "", "grant", "reader", "*", "read")
	return root, signedSession{root.session, key[1], key[2]}
}

// want runs a command, checks its exit code and a part of its output, and returns that output.
func (s signedSession) want(code int, says string, args ...string) string {
	s.Helper()
	env := map[string]string{"BUCKETDB_ENDPOINT": s.Addr, "BUCKETDB_ACCESS_KEY": s.accessKey, "BUCKETDB_SECRET_KEY": s.secretKey}
	var out strings.Builder
	got := run(s.Context(), args, streams{out: &out, err: &out}, func(name string) (string, bool) { return env[name], env[name] != "" })
	if got != code || !strings.Contains(out.String(), says) {
		s.Errorf("%q: exit code %d, want %d and %q in: %s", args, got, code, says, &out)
	}
	return out.String()
}

// deny gives "box" a policy that denies everyone an action on a resource.
func (s session) deny(action, resource string) {
	s.Helper()
	s.Check(s.Client.SetPolicy(s.Context(), "box", fmt.Appendf(nil,
		`{"Statement": {"Effect": "Deny", "Principal": "*", "Action": %q, "Resource": "arn:aws:s3:::%s"}}`, action, resource)))
}

// putEncrypted stores an encrypted file in "box", which does not encrypt by itself.
func (s session) putEncrypted(key string) {
	s.Helper()
	s.must(s.Client.SetEncryption(s.Context(), "box", true))
	s.Put("box", key)
	s.must(s.Client.SetEncryption(s.Context(), "box", false))
}

// current returns the latest version of a key.
func (s session) current(bucket, key string) api.HistoryEntry {
	s.Helper()
	page, err := s.Client.History(s.Context(), bucket, api.HistoryOptions{Prefix: key})
	s.Check(err)
	if len(page.Entries) == 0 {
		s.Fatalf("%s lacks %s", bucket, key)
	}
	return page.Entries[0]
}

func TestBackupHasTheAttributesOfEveryFileThatItReads(t *testing.T) {
	for _, c := range []struct {
		action, resource string
		locked           bool
	}{
		{"s3:GetObject", "box/secret/*", false},
		{"s3:GetObject", "box/secret/*", true},
		{"s3:GetObjectTagging", "box/secret/*", false},
		{"s3:ListBucketVersions", "box", false},
	} {
		t.Run(fmt.Sprint(c.action, " ", c.locked), func(t *testing.T) {
			s, reader := newSignedSessions(t)
			dir := t.TempDir()
			if c.locked {
				s.must(s.Client.SetVersioning(t.Context(), "box", true))
				s.must(s.Client.SetObjectLock(t.Context(), "box", api.ObjectLock{}))
			}
			s.putEncrypted("secret/file")
			s.Check(s.Client.ChangeVersion(t.Context(), "box", api.VersionChange{Key: "secret/file", Tags: new("a=b")}))
			if c.locked {
				s.Check(s.Client.ChangeVersion(t.Context(), "box", api.VersionChange{Key: "secret/file", LegalHold: new(true)}))
			}
			s.deny(c.action, c.resource)
			reader.want(exitOK, "", "backup", "create", dir, "box", "--without-encryption", "--allow-inconsistent")
			s.want(exitOK, "", "backup", "check", dir)
			s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "back")
			if got := s.current("back", "secret/file"); !got.Encrypted || got.LegalHold != c.locked || got.ID != s.current("box", "secret/file").ID {
				t.Errorf("the restored file is %+v", got)
			}
		})
	}
}

func TestBackupWithoutHistoryIsIncomplete(t *testing.T) {
	s, reader := newSignedSessions(t)
	dir := t.TempDir()
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.Put("box", "file", "file")
	s.deny("s3:ListBucketVersions", "box")
	reader.want(exitFailure, "missing: file: it may be encrypted", "backup", "create", t.TempDir(), "box")

	const versions, encryption = "missing: bucket %s: its noncurrent versions", "which of its files are encrypted"
	wantOutput(t, reader.want(exitFailure, fmt.Sprintf(versions, "box"), "backup", "create", dir, "box", "--without-encryption"), encryption, "policy")
	wantOutput(t, s.want(exitFailure, "its noncurrent versions", "backup", "check", dir), encryption)
	for range 2 { // the second run finds the bucket restored
		wantOutput(t, s.want(exitFailure, fmt.Sprintf(versions, "back"), "backup", "restore", dir, "box", "--as", "back"), encryption)
	}
	s.want(exitOK, "file", "cat", "back/file")
	s.want(exitFailure, encryption, "backup", "restore", dir, "box", "--as", "current", "--current-only")
	s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "plain", "--current-only", "--without-encryption")
	s.want(exitOK, "lacks history", "backup", "forget", dir, "--keep-last", "1")
}

func TestSnapshotWithoutHistoryExpiresNoneThatHasSome(t *testing.T) {
	s, reader := newSignedSessions(t)
	dir := t.TempDir()
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.Put("box", "file", "file", "secret", "secret")
	s.deny("s3:GetObjectVersion", "box/secret")
	reader.want(exitFailure, "missing: secret (version", "backup", "create", dir, "box")
	s.deny("s3:ListBucketVersions", "box")
	for range 2 {
		reader.want(exitFailure, "its noncurrent versions", "backup", "create", dir, "box")
	}
	before := strings.Fields(s.want(exitOK, "", "backup", "list", dir))
	s.want(exitOK, "removed 1 of 3", "backup", "forget", dir, "--keep-last", "1")
	s.want(exitOK, before[0], "backup", "list", dir)
}

func TestRestoreUnderAnotherNameRenamesThePolicy(t *testing.T) {
	s, reader := newSignedSessions(t)
	dir := t.TempDir()
	s.Put("box", "open", "secret/x")
	const text = `{"Statement": [
		{"Sid": "arn:aws:s3:::box", "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::%[1]s/secret/*"},
		{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "NotResource": ["arn:aws:s3:::%[1]s", "arn:aws:s3:::%[1]s/]\"arn:aws:s3:::box/*"]}]}`
	s.Check(s.Client.SetPolicy(t.Context(), "box", fmt.Appendf(nil, text, "box")))
	reader.want(exitOK, "", "backup", "create", dir, "box", "--allow-inconsistent")
	s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "back", "--public")
	reader.want(exitOK, "open", "cat", "back/open")
	reader.want(exitFailure, "policy", "cat", "back/secret/x")
	got, err := s.Client.Policy(t.Context(), "back")
	s.Check(err)
	if string(got) != fmt.Sprintf(text, "back") {
		t.Errorf("the policy is %s", got)
	}
	s.Check(s.Client.SetPolicy(t.Context(), "back", got))
}

// encryptedBackup returns a directory in which the file "box/secret" is marked as encrypted. The node
// has no keys, so the mark is added to its responses.
func (s session) encryptedBackup(want int, flags ...string) (dir, said string) {
	dir = s.TempDir()
	s.Put("box", "open", "secret")
	marking := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if !strings.HasSuffix(r.URL.Path, "/history") {
			node.ServeHTTP(w, r)
			return
		}
		got := httptest.NewRecorder()
		node.ServeHTTP(got, r)
		maps.Copy(w.Header(), got.Header())
		w.Header().Del("Content-Length")
		w.WriteHeader(got.Code)
		fmt.Fprint(w, strings.Replace(got.Body.String(), `"key":"secret"`, `"key":"secret","encrypted":true`, 1))
	})
	code, _, said := marking.run(append([]string{"backup", "create", dir, "box", "--without-encryption"}, flags...)...)
	if code != want {
		s.Fatal(said)
	}
	return dir, said
}

func TestRestoreNamesMissingEncryptionKeys(t *testing.T) {
	s := newSession(t)
	dir, _ := s.encryptedBackup(exitOK)
	restore := []string{"backup", "restore", dir, "box", "--as", "back"}
	s.fails(exitFailure, "no encryption keys", restore...)
	s.fails(exitFailure, "--without-encryption", restore...)
	s.ok(append(restore, "--without-encryption")...)
	wantOutput(t, s.ok("cat", "back/secret"), "secret")

	second := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) { node.ServeHTTP(w, r) })
	for _, endpoints := range [][]string{{s.Addr}, {s.Addr, second.Addr}} {
		c, err := api.NewClient(endpoints, api.ClientOptions{})
		s.Check(err)
		e := api.HistoryEntry{Key: "new", Encrypted: true, Node: api.Inode{Inode: &object.Inode{Type: object.TypeRegular, Size: 1}}}
		_, err = c.PutVersion(t.Context(), "box", api.NewVersion{Entry: e}, strings.NewReader("x"))
		if !object.IsKind(err, object.KindNotSupported) || !strings.Contains(err.Error(), "no encryption keys") {
			t.Errorf("with %d endpoints: %v", len(endpoints), err)
		}
	}
}

func TestRestoreAppliesOnlyDisabledLifecycleRules(t *testing.T) {
	t.Parallel()
	n, _ := testnode.Start(t, "", server.Options{Lifecycle: s3.Lifecycle()})
	s, dir := session{n}, t.TempDir()
	s.ok("mb", "box")
	rules := []api.LifecycleRule{{ID: "off", Off: true, Prefix: "logs/", Days: 30}, {ID: "on", Days: 60}}
	for i, bucket := range []string{"harmless", "mixed"} {
		s.must(s.Client.SetLifecycle(t.Context(), "box", rules[:i+1]))
		s.ok("backup", "create", dir, "box")
		code, _, said := s.run("backup", "restore", dir, "box", "--as", bucket)
		if bucket == "mixed" {
			wantOutput(t, said, "missing: bucket mixed: its enabled lifecycle rules", "settings or history are missing from the restore")
		}
		if (code == exitOK) != (bucket == "harmless") || strings.Contains(said, "1 name is missing") {
			t.Errorf("%s: exit code %d: %s", bucket, code, said)
		}
		if again, _, said := s.run("backup", "restore", dir, "box", "--as", bucket); again != code {
			t.Errorf("%s: the repeated restore exits with %d: %s", bucket, again, said)
		}
		root, err := s.Client.Resolve(t.Context(), bucket, "")
		s.Check(err)
		got, err := lifecycle.Parse(root.Xattrs[lifecycle.Attribute])
		if err != nil || !reflect.DeepEqual(got.RESTRules(), rules[:1]) {
			t.Errorf("%s has the rules %+v: %v", bucket, got.RESTRules(), err)
		}
	}
}

func TestBackupCountsInTheSingular(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	wantOutput(t, s.ok("backup", "create", dir, "other"), "other: 1 name, ")
	wantOutput(t, s.ok("backup", "restore", dir, "other", "--as", "empty"), "empty: 1 name, ")
	wantOutput(t, s.ok("backup", "forget", dir, "--keep-last", "1"), "removed 0 of 1 snapshot and")

	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.must(s.Client.SetObjectLock(t.Context(), "box", api.ObjectLock{Mode: "compliance", Days: 1}))
	s.write("box", "file", "the content")
	s.ok("backup", "create", dir, "box")
	s.fails(exitFailure, "1 version is locked in compliance mode until", "backup", "restore", dir, "box", "--as", "back")
	s.Shell(dir, `rm "$(grep -rlx 'the content' data)"`)
	s.fails(exitFailure, "1 name is missing", "backup", "restore", dir, "box", "--as", "back", "--current-only")
	s.fails(exitFailure, "1 file of the backup is damaged", "backup", "check", dir)
}

// A restore that is killed just after it has made the bucket leaves it like one that a user has made.
func TestRestoreEncryptsAnEmptyBucketThatExists(t *testing.T) {
	s, _ := newSignedSessions(t)
	dir := t.TempDir()
	s.must(s.Client.SetEncryption(t.Context(), "box", true))
	s.Put("box", "file")
	s.want(exitOK, "", "backup", "create", dir, "box", "--without-encryption")
	s.want(exitOK, "", "mb", "back")
	s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "back")
	if b, err := s.Client.Bucket(t.Context(), "back"); err != nil || !b.Encryption || !s.current("back", "file").Encrypted {
		t.Errorf("the file is plaintext in %+v: %v", b, err)
	}
}

func TestPlaintextCopyDoesNotCountAsRestored(t *testing.T) {
	s, _ := newSignedSessions(t)
	s.putEncrypted("file")
	for _, bucket := range []string{"unversioned", "versioned"} {
		dir := t.TempDir()
		s.want(exitOK, "", "backup", "create", dir, "box", "--without-encryption")
		restore := []string{"backup", "restore", dir, "box", "--as", bucket}
		s.want(exitOK, "", append(restore, "--without-encryption")...)
		s.want(exitOK, "already restored", append(restore, "--without-encryption")...)
		s.want(exitFailure, "never overwrites", restore...)
		for _, says := range []string{"", "already restored"} {
			s.want(exitOK, says, "backup", "restore", dir, "box", "--as", bucket+"-encrypted")
		}
		s.must(s.Client.SetVersioning(t.Context(), "box", true))
	}
}

func TestLiveBackupHasTheAttributesOfAFileThatReplacedTheListedOne(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.must(s.Client.SetObjectLock(t.Context(), "box", api.ObjectLock{}))
	s.write("box", "file", "listed")
	listed := s.current("box", "file")
	var replaced atomic.Bool
	changing := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "snapshots") {
			r.Header.Set("Via", "1.1 proxy") // so the bucket is read file by file
		}
		if r.URL.Path == "/fs/inodes/"+listed.Node.ID.String() {
			if !replaced.Swap(true) {
				s.write("box", "file", "its successor")
				s.Check(s.Client.ChangeVersion(t.Context(), "box", api.VersionChange{Key: "file", LegalHold: new(true)}))
				s.Check(s.Client.DeleteVersion(t.Context(), "box", "file", listed.ID))
			}
			r.URL.Path = "/fs/inodes/" + (listed.Node.ID + 1<<20).String() // as when it has been collected
		}
		node.ServeHTTP(w, r)
	})
	changing.ok("backup", "create", dir, "box", "--allow-inconsistent")
	s.ok("backup", "restore", dir, "box", "--as", "back")
	s.wantHistory("back", s.history("box"))
}

func TestLiveBackupKeepsAVersionThatIsChangedInPlace(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.write("box", "file", "listed")
	listed := s.current("box", "file")
	var changed atomic.Bool
	changing := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "snapshots") {
			r.Header.Set("Via", "1.1 proxy")
		}
		if r.URL.Path == "/fs/inodes/"+listed.Node.ID.String() && !changed.Swap(true) {
			s.must(s.Client.SetAttributes(t.Context(), "box", "file", api.SetAttr{Size: new(int64(4))}))
		}
		node.ServeHTTP(w, r)
	})
	changing.ok("backup", "create", dir, "box", "--allow-inconsistent")
	s.ok("backup", "restore", dir, "box", "--as", "back")
	if id, content := s.current("back", "file").ID, s.ok("cat", "back/file"); id != listed.ID || content != "listed" {
		t.Errorf("the version %s has %q, want the listed %s", id, content, listed.ID)
	}
}

func TestExtractSaysThatASnapshotHasNoVersions(t *testing.T) {
	need.Command(t, "python3")
	s, dir := newSession(t), t.TempDir()
	s.ok("bucket", "versioning", "box", "on")
	s.Put("box", "file", "file")
	s.ok("backup", "create", dir, "box")
	s.toFormat(dir, "1")
	wantOutput(t, s.Shell(dir, `python3 extract.py --versions box all 2>&1 || echo failed; python3 extract.py box current && cat all/file`),
		"no noncurrent versions", "failed\nfile")
}
