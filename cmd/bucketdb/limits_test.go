package main

import (
	"cmp"
	"maps"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestUserLimitSetsShowsAndRemovesLimits(t *testing.T) {
	s := newSession(t)
	says := func(want string, args ...string) {
		t.Helper()
		if _, out, errs := s.run(args...); !strings.Contains(out+errs, want) {
			t.Errorf("%v lacks %q: %s%s", args, want, out, errs)
		}
	}
	s.ok("user", "add", "ana")
	s.ok("bucket", "quota", "box", "--bytes", "1M")
	says("can create buckets without one", "cluster", "status")
	s.ok("user", "limit", "*", "--buckets", "0", "--quota", "1.5G", "--public", "no")
	s.ok("user", "limit", "ana", "--buckets", "unlimited", "--requests", "010", "--bandwidth", "5M")
	says("  quota=1536M public=no requests=10 bandwidth=5M\n", "user", "list")
	s.ok("user", "limit", "ana", "--requests", "inherit")
	says("  buckets=unlimited bandwidth=5M\n", "user", "limits")
	s.ok("user", "limit", "*", "--rotate-keys", "yes")
	says(" bandwidth=5M rotate-keys=yes\n", "user", "list")
	s.ok("user", "limit", "ana", "--rotate-keys", "no")
	says(" bandwidth=5M\n", "user", "list")
	says("have no access keys", "user", "limit", "corp:ana", "--rotate-keys", "yes")
	says("name a limit", "user", "limit", "ana")
	says("give a whole number", "user", "limit", "ana", "--buckets", "-1")
	says("give yes, no or inherit", "user", "limit", "ana", "--public", "maybe")
	says("there is no provider", "provider", "limit", "corp", "groups=staff", "--buckets", "1")
}

func TestQuotaKeepsTheLimitsThatAreNotGiven(t *testing.T) {
	s := newSession(t)
	for _, c := range []struct {
		flags string
		code  int
		want  api.Quota
	}{
		{"--bytes 1M --files 10 --snapshot-bytes 1K", exitOK, api.Quota{Bytes: 1 << 20, Files: 10, SnapshotBytes: 1024}},
		{"--bytes 2M", exitOK, api.Quota{Bytes: 2 << 20, Files: 10, SnapshotBytes: 1024}},
		{"--snapshot-bytes 0", exitOK, api.Quota{Bytes: 2 << 20, Files: 10}},
		{"--bytes 0 --files 5", exitOK, api.Quota{Files: 5}},
		{"--files 0", exitUsage, api.Quota{Files: 5}},
		{"--none", exitOK, api.Quota{}},
	} {
		code, _, errs := s.run(append([]string{"bucket", "quota", "box"}, strings.Fields(c.flags)...)...)
		b, err := s.Client.Bucket(t.Context(), "box")
		s.Check(err)
		if got := *cmp.Or(b.Quota, &api.Quota{}); code != c.code || got != c.want {
			t.Errorf("%s exits with %d, and leaves %+v: %s", c.flags, code, got, errs)
		}
	}
}

func TestInitialLimitsDoNotReplaceTheDefault(t *testing.T) {
	t.Parallel()
	n, node := testnode.Start(t, "", server.Options{})
	var flag initialLimits
	for _, text := range []string{"buckets=2,quota=1K, public=no,requests=unlimited,rotate-keys=yes", "buckets=9"} {
		n.Check(flag.Set(text))
		n.Check(flag.ensure(t.Context(), node))
	}
	want := control.Limits{control.LimitBuckets: 2, control.LimitQuotaBytes: 1024, control.LimitPublic: 0, control.LimitRotateKeys: control.Unlimited}
	if got := node.CachedUsers().Limits[control.AllUsers].Limits; !maps.Equal(got, want) {
		t.Errorf("the default is %v", got)
	}
	for _, bad := range []string{"speed=1", "buckets", "quota=0"} {
		if flag.Set(bad) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
