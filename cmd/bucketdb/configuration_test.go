package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// configuredSession returns a node with a user, a new empty node, and the name of a key file.
func configuredSession(t *testing.T) (old, fresh session, key string) {
	old = newSession(t)
	empty, _ := testnode.Start(t, "", server.Options{})
	old.Put("box", "file")
	old.ok("user", "add", "ana")
	old.ok("grant", "ana", "box", "write")
	return old, session{empty}, filepath.Join(t.TempDir(), "site.key")
}

func wantOutput(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("want %q in\n%s", part, got)
		}
	}
}

func TestExportAndApplyCommands(t *testing.T) {
	old, fresh, key := configuredSession(t)
	wantOutput(t, old.ok("cluster", "key", key), "Keep a copy")
	old.fails(exitFailure, "--replace", "cluster", "key", key+".mistyped")
	file, before := key+".yaml", fresh.ok("cluster", "export")
	old.Check(os.WriteFile(file, []byte(old.ok("cluster", "export", "--key-file", key)), 0o600))
	fresh.fails(exitFailure, "--key-file", "cluster", "apply", file)
	if wantOutput(t, fresh.ok("cluster", "apply", file, "--key-file", key, "--dry-run"), "+ bucket box, other\n", "+ user ana: role in box: write"); fresh.ok("cluster", "export") != before {
		t.Error("a dry run has changed the cluster")
	}
	fresh.ok("cluster", "apply", file, "--key-file", key)
	wantOutput(t, fresh.ok("cluster", "export"), old.ok("cluster", "export"))

	old.Check(os.WriteFile(file, []byte(`{format: 1, buckets: {box: {owner: "a\e[2J\n+ b"}}, users: {bo: {keys: {KEY: (not shown)}}}}`), 0o600))
	code, out, _ := fresh.run("cluster", "apply", file)
	if wantOutput(t, out, `"a\x1b[2J\n+ b"`, "only with --prune: - user ana", "cannot: user bo: key KEY"); code != exitFailure {
		t.Errorf("the exit code is %d without a key's secret", code)
	}
}

func TestRestoreAppliesTheConfigurationOfItsTime(t *testing.T) {
	old, fresh, key := configuredSession(t)
	dir := t.TempDir()
	restore := []string{"backup", "restore", dir, "--with-configuration", "--key-file", key}
	inode := func(s session, path string) *object.Inode {
		n, err := s.Client.Resolve(t.Context(), "box", path)
		s.Check(err)
		return n
	}
	acl := fmt.Appendf(nil, `{"bucket":"%s","grants":[{"to":"ana","permission":"READ"}]}`, inode(old, "").ID)
	old.Check(old.Client.SetXattr(t.Context(), inode(old, "file").ID, policy.ListAttribute, acl, false, false))
	old.ok("mb", "was-deleted", "--owner", "ana")
	wantOutput(t, old.ok("backup", "create", dir), "cluster key")
	old.ok("rb", "was-deleted")
	old.ok("cluster", "key", key)
	fresh.fails(exitFailure, "no configuration", restore...)
	wantOutput(t, old.ok("backup", "create", dir), "sealed the configuration")

	if code, out, errs := fresh.run(restore...); code != exitFailure || !strings.Contains(errs, "--yes") || !strings.Contains(out, "+ user ana") || fresh.ok("ls") != "" {
		t.Errorf("without --yes: %d\n%s%s", code, out, errs)
	}
	for range 2 {
		wantOutput(t, fresh.ok(append(restore, "--yes")...), "The configuration is applied")
	}
	wantOutput(t, fresh.ok("cluster", "export"), old.ok("cluster", "export"), "was-deleted:\n    owner: ana")
	if policy.KeptList(inode(fresh, "file").Xattrs[policy.ListAttribute], inode(fresh, "").ID.String()) == nil {
		t.Error("a restored object's ACL is void")
	}
	wantOutput(t, fresh.ok("backup", "create", t.TempDir()), "sealed the configuration")

	old.ok("grant", "ana", "box", "none")
	if _, out, _ := old.run(append(restore, "box", "--as", "copy", "--yes")...); strings.Contains(old.ok("user", "list"), "write") {
		t.Errorf("a restore has changed a user of the original cluster:\n%s", out)
	}
}

func TestRestoreBringsBackNothingThatWasRemoved(t *testing.T) {
	old, fresh, key := configuredSession(t)
	plain, _ := testnode.Start(t, "", server.Options{})
	dir, public := t.TempDir(), `{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::box/*"}}`
	old.Check(old.Client.SetPolicy(t.Context(), "box", []byte(public)))
	old.ok("cluster", "key", key)
	old.ok("backup", "create", dir)
	old.ok("user", "rm", "ana")
	old.ok("rb", "--force", "box")
	old.ok("backup", "create", dir)

	configured := []string{"backup", "restore", dir, "box", "--with-configuration", "--key-file", key, "--yes"}
	for s, command := range map[session][]string{old: configured, fresh: configured, {plain}: {"backup", "restore", dir, "box"}} {
		code, out, errs := s.run(command...)
		wantOutput(t, out+errs, "not public again")
		if export := s.ok("cluster", "export"); code != 0 || strings.Contains(export, "Allow") || strings.Contains(export, "ana") {
			t.Errorf("%q exits with %d, and leaves\n%s", command, code, export)
		}
	}
	fresh.fails(exitFailure, "does not have", append(configured, "--revive", "anna")...)
	fresh.ok(append(configured, "--revive", "ana")...)
	wantOutput(t, fresh.ok("user", "list"), "box:write")
}

func TestRestoreKnowsTheRemovalsAfterABackupWithAWrongDate(t *testing.T) {
	old, fresh, key := configuredSession(t)
	dir := t.TempDir()
	old.ok("cluster", "key", key)
	old.ok("backup", "create", dir, "box")
	old.Shell(dir, `for f in configurations/2* snapshots/box/2*; do mv $f $(dirname $f)/3${f##*/2}; done`) // a thousand years ahead
	old.ok("user", "rm", "ana")
	old.ok("user", "add", "ben")
	old.ok("backup", "create", dir, "other")
	names := strings.Fields(old.ok("backup", "list", dir, "--configurations"))
	if len(names) != 2 || names[0] < names[1] {
		t.Fatalf("the configurations are %q", names)
	}

	restore := []string{"backup", "restore", dir, "--with-configuration", "--key-file", key}
	_, out, _ := fresh.run(restore...)
	wantOutput(t, out, "configuration of "+names[1], "ben")
	wantOutput(t, fresh.ok(append(restore, "box", "--yes")...), "configuration of "+names[0])
	if users := fresh.ok("user", "list"); strings.Contains(users, "ana") {
		t.Errorf("a removed user is back:\n%s", users)
	}
}

func TestCommandsForAllBuckets(t *testing.T) {
	source, target, key := configuredSession(t)
	source.Check(source.Client.SetRemote(t.Context(), "dr", api.NewRemote{Endpoints: []string{"http://" + target.Addr}}))
	wantOutput(t, source.ok("cluster", "status"), "no mirror   box")
	source.fails(exitFailure, "mirror accept", "mirror", "add", "*", "dr")
	target.ok("user", "add", "main")
	target.ok("mb", "box")
	target.fails(exitUsage, "--quota", "mirror", "accept", "main", "--buckets", "5")
	target.ok("mirror", "accept", "main", "--buckets", "5", "--quota", "1G")
	wantOutput(t, target.ok("mirror", "accept", "main", "--daily", "2"), "5 buckets", "1.0 GiB", "24 hourly, 2 daily")
	source.fails(exitFailure, "--key-file", "mirror", "add", "*", "dr")
	source.fails(exitFailure, "lower case", "mirror", "add", "*", "dr", "--exclude", "Tmp")
	source.ok("mirror", "add", "*", "dr", "--key-file", key, "--every", "1h", "--exclude", "a*,b-*")
	wantOutput(t, source.ok("mirror", "add", "*", "dr", "--exclude", "ccc", "--include", "a*"), "but b-*, ccc are mirrored to dr every 1h")
	source.fails(exitUsage, "would stay excluded", "mirror", "add", "*", "dr", "--include", "b-1")

	wantOutput(t, source.ok("mirror", "demote", "*"), "Demoted 2 buckets", "promote it: root.")
	source.fails(exitFailure, "site that serves", "mirror", "verify", "*")
	source.ok("mirror", "promote", "*", "--yes")
	wantOutput(t, source.ok("mirror", "verify", "*"), "box: Compared", "other: Compared")
	source.ok("rb", "--force", "other")
	wantOutput(t, source.ok("mirror", "demote", "*"), "Demoted 1 bucket")
	wantOutput(t, target.ok("mirror", "drill", "*"), "drill-box-2 is a writable clone")
	wantOutput(t, target.ok("mirror", "configurations", "1", "--key-file", key), "box-2: write", "(not shown)")
	_, out, errs := target.run("mirror", "promote", "*", "--key-file", key)
	wantOutput(t, out+errs, "+ user ana: role in box-2: write", "--configuration ", " --yes", "has deleted, such as other-deleted-", "s ago.")
	target.fails(exitFailure, "read-only", "rm", "box-2/file")
	wantOutput(t, target.ok("mirror", "promote", "*", "--key-file", key, "--yes"), "This site is writable")
	target.ok("rm", "box-2/file")
	target.ok("rb", "--force", regexp.MustCompile(`other-deleted-[-0-9]+`).FindString(target.ok("mirror", "status")))
	target.fails(exitFailure, "--yes", "mirror", "demote", "*")
	for _, s := range []session{source, target} {
		wantOutput(t, s.ok("mirror", "rm", "*")+s.ok("mirror", "status"), "Ended the mirrors", "No bucket has a mirror")
	}
}
