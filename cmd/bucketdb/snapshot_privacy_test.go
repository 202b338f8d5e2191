package main

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/server/auth/policy"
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
