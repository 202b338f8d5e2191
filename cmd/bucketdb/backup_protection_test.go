package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestBackupWithoutAKeySkipsEncryptedFiles(t *testing.T) {
	s, _ := newSignedSessions(t)
	dir, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	s.must(s.Client.SetEncryption(t.Context(), "box", true))
	s.write("box", "current", "CONFIDENTIAL now")
	s.write("box", "replaced", "CONFIDENTIAL once")
	s.must(s.Client.SetEncryption(t.Context(), "box", false))
	s.write("box", "replaced", "harmless")
	saved := func() string { return s.Shell(dir, "find data -type f -exec cat {} +") }
	for range 2 {
		wantOutput(t, s.want(exitFailure, "missing: current: it is encrypted", "backup", "create", dir, "box"),
			"missing: replaced (version", "--backup-key", "--without-encryption", "2 names are missing")
		if got := saved(); strings.Contains(got, "CONFIDENTIAL") || !strings.Contains(got, "harmless") {
			t.Fatalf("the backup has %s", got)
		}
	}
	s.want(exitFailure, "current", "backup", "check", dir)

	s.want(exitOK, "", "backup", "create", dir, "box", "--without-encryption")
	wantOutput(t, saved(), "CONFIDENTIAL now", "CONFIDENTIAL once")
	s.want(exitFailure, "missing: current", "backup", "create", dir, "box") // although nothing has changed

	s.want(exitOK, "", "backup", "key", key)
	s.want(exitOK, "", "backup", "create", t.TempDir(), "box", "--backup-key", key)
}

func TestRestoreWithoutKeysSkipsEncryptedFiles(t *testing.T) {
	s, _ := newSignedSessions(t)
	s.Put("box", "open")
	s.must(s.Client.SetEncryption(t.Context(), "box", true))
	s.Put("box", "secret")
	node, _ := testnode.Start(t, "", server.Options{})
	keyless := session{node}
	for format, restored := range map[string]string{"1": "", "2": "open"} { // format 1 has only the bucket's setting
		dir := t.TempDir()
		s.want(exitOK, "", "backup", "create", dir, "box", "--without-encryption")
		s.toFormat(dir, format)
		keyless.ok("mb", "existing-"+format)
		for _, bucket := range []string{"new-" + format, "existing-" + format} {
			restore := []string{"backup", "restore", dir, "box", "--as", bucket}
			keyless.fails(exitFailure, "missing: secret: it was encrypted", restore...)
			keyless.fails(exitFailure, "missing: bucket "+bucket+": its encryption", restore...)
			if got := keyless.Keys(bucket); got != restored {
				t.Errorf("%s has %q, want %q", bucket, got, restored)
			}
			keyless.ok(append(restore, "--without-encryption")...)
			wantOutput(t, keyless.ok("cat", bucket+"/secret"), "secret")
		}
	}
}

func statement(effect, principal, resource string) string {
	return fmt.Sprintf(`{"Effect":%q,"Principal":%s,"Action":"s3:GetObject","Resource":"arn:aws:s3:::%s"}`, effect, principal, resource)
}

func (s session) setPolicy(bucket string, statements ...string) {
	s.Helper()
	s.Check(s.Client.SetPolicy(s.Context(), bucket, []byte(`{"Statement":[`+strings.Join(statements, ",")+`]}`)))
}

// publishByACL lets everyone read a key of "box", or for "" list the bucket.
func (s session) publishByACL(key string) {
	s.Helper()
	acl := fmt.Appendf(nil, `{"bucket":"%s","grants":[{"to":%q,"permission":"READ"}]}`, s.inode("box", ""), policy.Everybody)
	s.Check(s.Client.SetXattr(s.Context(), s.inode("box", key), policy.ListAttribute, acl, false, false))
}

// publicGrants names the entries of a bucket that grant everyone something. An ACL that is void there has a "?".
func (s session) publicGrants(bucket string) string {
	s.Helper()
	page, err := s.Client.History(s.Context(), bucket, api.HistoryOptions{})
	s.Check(err)
	var found []string
	for _, e := range page.Entries {
		if policy.Kept(e.Node.Xattrs[policy.Attribute]).AllowsEveryone() {
			found = append(found, "policy")
		}
		acl := e.Node.Xattrs[policy.ListAttribute]
		if policy.KeptList(acl, s.inode(bucket, "").String()).Public() {
			found = append(found, "/"+string(e.Key))
		} else if strings.Contains(string(acl), policy.Everybody) {
			found = append(found, "/"+string(e.Key)+"?")
		}
	}
	return strings.Join(found, " ")
}

func TestRestorePublishesOnlyWhenAsked(t *testing.T) {
	s, fresh, key := configuredSession(t)
	dir := t.TempDir()
	s.must(s.Client.SetVersioning(t.Context(), "box", true))
	for range 2 {
		s.Put("box", "doc")
		s.publishByACL("doc")
	}
	s.publishByACL("")
	s.setPolicy("box", statement("Allow", `"*"`, "box/*"), statement("Deny", `{"AWS":"ana"}`, "box/secret"))
	s.ok("cluster", "key", key)
	s.ok("backup", "create", dir, "box")
	public := s.publicGrants("box")

	for _, c := range []struct {
		to     session
		bucket string
		flags  []string
	}{
		{s, "copy", nil},
		{s, "one-file", []string{"--path", "doc"}},
		{fresh, "box", []string{"--with-configuration", "--key-file", key, "--yes"}},
	} {
		restore := append([]string{"backup", "restore", dir, "box", "--as", c.bucket}, c.flags...)
		c.to.fails(exitOK, "repeat the command with --public", restore...)
		if got := c.to.publicGrants(c.bucket); got != "" {
			t.Errorf("%q publishes %s", restore, got)
		}
		wantOutput(t, c.to.ok("bucket", "policy", c.bucket), "Deny")
		c.to.ok(append(restore, "--public")...)
		if got := c.to.publicGrants(c.bucket); got != public {
			t.Errorf("repeated with --public, %q publishes %s, want %s", restore, got, public)
		}
	}
	s.ok("backup", "restore", dir, "box", "--as", "at-once", "--public")
	if got := s.publicGrants("at-once"); got != public {
		t.Errorf("--public publishes %s, want %s", got, public)
	}
}

func TestRestoreIntoAnExistingBucketWidensNoAccess(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	block := func(bucket string, b bucketsettings.Block) {
		for _, setting := range bucketsettings.All() {
			if setting.About().Attribute == policy.BlockAttribute {
				s.must(setting.Write(t.Context(), s.Client, bucket, bucketsettings.Bucket{PublicAccessBlock: &b}))
			}
		}
	}
	s.Put("box", "doc")
	s.setPolicy("box", statement("Deny", `{"AWS":"ana"}`, "box/*"))
	block("box", bucketsettings.Block{BlockPublicAcls: true})
	s.ok("backup", "create", dir, "box")

	s.setPolicy("other", statement("Allow", `"*"`, "other/*"))
	s.fails(exitFailure, "exists and is public", "backup", "restore", dir, "box", "--as", "other")
	if got := s.Keys("other"); got != "" {
		t.Errorf("the public bucket has got %s", got)
	}
	s.ok("backup", "restore", dir, "box", "--as", "other", "--public")

	s.ok("mb", "closed")
	s.setPolicy("closed", statement("Deny", `{"AWS":"ben"}`, "closed/*"))
	block("closed", bucketsettings.Block{RestrictPublicBuckets: true})
	s.ok("backup", "restore", dir, "box", "--as", "closed")
	wantOutput(t, s.ok("bucket", "policy", "closed"), "ana", "ben")
	root, err := s.Client.Resolve(t.Context(), "closed", "")
	s.Check(err)
	if got := policy.KeptBlock(root.Xattrs[policy.BlockAttribute]); !got.BlockPublicAcls || !got.RestrictPublicBuckets {
		t.Errorf("the public access block is %+v", got)
	}
}

func TestBackupWithoutASnapshotIsIncomplete(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "file")
	s.ok("backup", "create", dir, "box")
	live := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "snapshots") {
			r.Header.Set("Via", "1.1 proxy") // a node without credentials refuses that
		}
		node.ServeHTTP(w, r)
	})
	live.fails(exitFailure, "--allow-inconsistent", "backup", "create", dir, "box")
	s.fails(exitFailure, "file by file", "backup", "check", dir)
	s.fails(exitFailure, "file by file", "backup", "restore", dir, "box", "--as", "back")
	wantOutput(t, s.ok("cat", "back/file"), "file")
	wantOutput(t, s.ok("backup", "forget", dir, "--keep-last", "1"), "removed 0 of 2")

	live.ok("backup", "create", dir, "box", "--allow-inconsistent")
	s.ok("backup", "check", dir)
}

func TestBackupAtTheQuotaOnSnapshotsTakesOneAndKeepsNone(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.must(s.Client.SetQuota(t.Context(), "box", api.Quota{SnapshotBytes: 1000}))
	s.write("box", "large", strings.Repeat("x", 100_000))
	s.ok("snapshot", "create", "box", "monday")
	s.ok("rm", "box/large")
	s.fails(exitFailure, "quota", "snapshot", "create", "box", "tuesday")
	if code, _, said := s.run("backup", "create", dir, "box", "-q"); code != exitOK || said != "" {
		t.Errorf("exit code %d: %s", code, said)
	}
	if list, err := s.Client.Snapshots(t.Context(), "box", false); err != nil || len(list) != 1 {
		t.Errorf("the bucket has the snapshots %v: %v", list, err)
	}
}

func TestBucketOnAnUnmountedDiskIsMissingFromTheBackup(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.ok("backup", "create", dir, "box")
	s.Check(os.Mkdir(filepath.Join(dir, "snapshots", "unmounted"), 0o700))
	s.fails(exitFailure, "missing: unmounted", "backup", "check", dir)
	s.ok("rb", "box")
	s.fails(exitFailure, "missing: unmounted", "backup", "restore", dir)
}
