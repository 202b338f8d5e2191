package main

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestSnapshotRestorePublishesOnlyWhenAsked(t *testing.T) {
	s := newSession(t)
	keys := []string{"closed", "deleted", "dir/", "edited"}
	s.Put("box", keys...)
	for _, key := range keys {
		s.publishByACL(key)
	}
	s.ok("snapshot", "create", "box", "monday")
	for _, key := range []string{"closed", "dir/"} {
		s.Check(s.Client.RemoveXattr(t.Context(), s.inode("box", key), policy.ListAttribute))
	}
	s.ok("rm", "box/deleted")
	s.write("box", "edited", "still public")
	s.publishByACL("edited")

	wantOutput(t, s.ok("snapshot", "restore", "box", "monday"), "--public")
	if got, content := s.publicGrants("box"), s.ok("cat", "box/deleted", "box/edited"); got != "/edited" || content != "deletededited" {
		t.Errorf("the restore publishes %s, and the files have %q", got, content)
	}
	s.ok("snapshot", "restore", "box", "monday", "--public")
	if got := s.publicGrants("box"); got != "/closed /deleted /dir/ /edited" {
		t.Errorf("--public publishes %s", got)
	}
}

func TestSnapshotRestoreBringsBackNoTagThatPublishes(t *testing.T) {
	s := newSession(t)
	s.Put("box", "closed", "deleted", "private")
	s.Check(s.Client.SetPolicy(t.Context(), "box", []byte(`{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Principal": "*",
		"Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/public": "yes"}}}}`)))
	tag := func(key, tags string) {
		s.Check(s.Client.SetXattr(t.Context(), s.inode("box", key), object.XattrTags, []byte(tags), false, false))
	}
	tags := func() (all []string) {
		for _, key := range []string{"closed", "deleted", "private"} {
			n, err := s.Client.Attributes(t.Context(), "box", key)
			s.Check(err)
			all = append(all, string(n.Xattrs[object.XattrTags]))
		}
		return all
	}
	tag("closed", "public=yes")
	tag("deleted", "public=yes")
	tag("private", "day=monday")
	s.ok("snapshot", "create", "box", "monday")
	tag("closed", "public=no")
	tag("private", "day=tuesday")
	s.ok("rm", "box/deleted")

	wantOutput(t, s.ok("snapshot", "restore", "box", "monday"), "stay private")
	if got, want := tags(), []string{"public=no", "", "day=monday"}; !slices.Equal(got, want) {
		t.Errorf("the tags are %q, want %q", got, want)
	}
	s.ok("snapshot", "restore", "box", "monday", "--public")
	if got, want := tags(), []string{"public=yes", "public=yes", "day=monday"}; !slices.Equal(got, want) {
		t.Errorf("after --public, the tags are %q, want %q", got, want)
	}
}

func TestCloneKeepsTheRestrictionsOfItsBucket(t *testing.T) {
	s := session{testnode.Guarded(t)}
	_, err := s.Client.CreateBucket(t.Context(), "box", "")
	s.Check(err)
	s.Put("box", "secret")
	s.Check(s.Client.SetPolicy(t.Context(), "box", []byte(`{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*"},
		{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::box/*"}]}`)))
	const block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>"
	s.Check(s.Client.SetXattr(t.Context(), s.inode("box", ""), policy.BlockAttribute, []byte(block), false, false))
	_, err = s.Client.CreateSnapshot(t.Context(), "box", "monday")
	s.Check(err)

	_, err = s.Client.RunRestore(t.Context(), "box", "monday", api.RestoreOptions{As: "clone"}, nil)
	s.Check(err)
	root, err := s.Client.Resolve(t.Context(), "clone", "")
	s.Check(err)
	if rules, err := policy.Parse(root.Xattrs[policy.Attribute], "clone"); err != nil || !rules.Denies() || rules.AllowsEveryone() {
		t.Errorf("the clone has the policy %s: %v", root.Xattrs[policy.Attribute], err)
	}
	if got := string(root.Xattrs[policy.BlockAttribute]); got != block {
		t.Errorf("the clone has the public access block %q", got)
	}
	wantOutput(t, s.Keys("clone"), "secret")
}

func TestExtractorMakesNoSetuidProgramUnasked(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "tool")
	_, err := s.Client.SetAttr(t.Context(), s.inode("box", "tool"), api.SetAttr{Mode: new(uint32(0o4755))})
	s.Check(err)
	s.ok("backup", "create", dir, "box")
	got := s.Shell(dir, `python3 extract.py box plain 2>&1 || echo failed; python3 extract.py --allow-suid box whole; stat -c '%n %a' plain/tool whole/tool`)
	for _, want := range []string{"--allow-suid", "failed", "plain/tool 755", "whole/tool 4755"} {
		wantOutput(t, got, want)
	}
}
