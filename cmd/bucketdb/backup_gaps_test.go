package main

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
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

// newSignedSessions starts a node with the bucket "box". Policies apply to the reader, but not to root.
func newSignedSessions(t *testing.T) (root, reader signedSession) {
	root = signedSession{session{testnode.Guarded(t)}, "ROOTKEY", "the-secret-of-root"}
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

func TestBackupRecordsTheLocksThatItCannotRead(t *testing.T) {
	s, reader := newSignedSessions(t)
	dir := t.TempDir()
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.must(s.Client.SetObjectLock(t.Context(), "box", api.ObjectLock{}))
	s.Put("box", "open", "secret/held")
	s.Check(s.Client.ChangeVersion(t.Context(), "box", api.VersionChange{Key: "secret/held", LegalHold: new(true)}))
	reader.want(exitOK, "", "backup", "create", dir, "box", "--keep-no-snapshot")
	s.Check(s.Client.SetPolicy(t.Context(), "box", []byte(`{"Statement":
		{"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/secret/*"}}`)))

	const gap = "secret/held: its retention and legal hold"
	reader.want(exitFailure, gap, "backup", "create", dir, "box")
	s.want(exitFailure, gap, "backup", "check", dir)
	s.want(exitOK, "locks unknown", "backup", "files", dir, "box", "--versions")
	for range 2 { // the second run finds the bucket restored
		s.want(exitFailure, gap, "backup", "restore", dir, "box", "--as", "back")
		s.Check(s.Client.DeletePolicy(t.Context(), "back"))
	}
	s.want(exitOK, "secret/held", "cat", "back/secret/held")
	s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "current", "--current-only")
	s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "unlocked", "--without-locks")
	s.want(exitOK, "", "backup", "forget", dir, "--keep-last", "1")
	if list := s.want(exitOK, "", "backup", "list", dir); strings.Count(list, "\n") != 2 {
		t.Errorf("the snapshot with the lock has expired:\n%s", list)
	}
	reader.want(exitOK, "the locks of 1 files", "backup", "create", t.TempDir(), "box", "--format", "1")
}

func TestRestoreUnderAnotherNameRenamesThePolicy(t *testing.T) {
	s, reader := newSignedSessions(t)
	dir := t.TempDir()
	s.Put("box", "open", "secret/x")
	const text = `{"Statement": [
		{"Sid": "arn:aws:s3:::box", "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::%[1]s/secret/*"},
		{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "NotResource": ["arn:aws:s3:::%[1]s", "arn:aws:s3:::%[1]s/]\"arn:aws:s3:::box/*"]}]}`
	s.Check(s.Client.SetPolicy(t.Context(), "box", fmt.Appendf(nil, text, "box")))
	reader.want(exitOK, "", "backup", "create", dir, "box")
	s.want(exitOK, "", "backup", "restore", dir, "box", "--as", "back")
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
func (s session) encryptedBackup(flags ...string) (dir, said string) {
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
	code, _, said := marking.run(append([]string{"backup", "create", dir, "box"}, flags...)...)
	if code != exitOK {
		s.Fatal(said)
	}
	return dir, said
}

func TestRestoreNamesMissingEncryptionKeys(t *testing.T) {
	s := newSession(t)
	dir, _ := s.encryptedBackup()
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

func TestFormat1WarnsThatItForgetsEncryption(t *testing.T) {
	s := newSession(t)
	for range 2 { // without versioning, and with it
		_, said := s.encryptedBackup("--format", "1")
		wantOutput(t, said, "does not record which files are encrypted")
		s.ok("bucket", "versioning", "box", "on")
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
			wantOutput(t, said, "missing: bucket mixed: its enabled lifecycle rules", "settings or locks are missing from the restore")
		}
		if (code == exitOK) != (bucket == "harmless") || strings.Contains(said, "names are missing") {
			t.Errorf("%s: exit code %d: %s", bucket, code, said)
		}
		root, err := s.Client.Resolve(t.Context(), bucket, "")
		s.Check(err)
		got, err := lifecycle.Parse(root.Xattrs[lifecycle.Attribute])
		if err != nil || !reflect.DeepEqual(got.RESTRules(), rules[:1]) {
			t.Errorf("%s has the rules %+v: %v", bucket, got.RESTRules(), err)
		}
	}
}
