package protect_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// wantContents requires the contents of a key's versions, in any order, each under an ID of its own.
func (s *site) wantContents(key string, want ...string) {
	s.t.Helper()
	var got, ids []string
	for _, v := range s.versions()[key] {
		ids, got = append(ids, v.id), append(got, v.content)
	}
	slices.Sort(ids)
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) || len(slices.Compact(ids)) != len(ids) {
		s.t.Errorf("%s has the versions %q, want the contents %q", key, s.versions()[key], want)
	}
}

func (s *site) setVersioning(enabled ...bool) {
	s.t.Helper()
	for _, on := range enabled {
		Must(s.t, s.node().SetVersioning(s.t.Context(), bucket, on))
	}
}

func TestOwnNullVersionMakesWayForTheSources(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.setVersioning(true, false)
		source.addMirror()
		source.awaitSent()
		target.promote()
		keys := []string{"deleted", "written", "current"}
		for _, key := range keys {
			target.put(key, []byte("own"))
		}
		target.setVersioning(true)
		for _, key := range keys {
			target.put(key, []byte("in the snapshot"))
			source.put(key, []byte("theirs"))
		}
		source.remove("deleted")
		source.setVersioning(true)
		source.put("written", []byte("later"))
		target.demote()
		source.await("the end of the drill", func(m api.Mirror) bool { return !m.Failing })
		source.awaitSent()
		source.switchTo(target)
		target.sendsHistoryTo(source)
		source.wantContents("deleted", "own")
		source.wantContents("written", "own", "theirs", "later")
		source.wantContents("current", "own", "theirs")
	})
}

func TestFormerSourceShowsNoCopyThatItHid(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, other := newPair(t, single)
		first.setVersioning(true)
		file := first.put("key", []byte("old"))
		Must(t, first.node().Snap(t.Context(), file.ID, file.Bucket, "key")) // as a mount does that opens it for writing
		first.addMirror()
		first.awaitSent()
		first.switchTo(other)
		other.put("key", []byte("new"))
		other.sendsHistoryTo(first)
	})
}

func TestFileThatWasOpenAcrossAFailoverKeepsBothContents(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, other := newPair(t, single)
		first.setVersioning(true)
		first.put("key", []byte("sent"))
		first.addMirror()
		first.awaitSent()
		other.promote()
		sent := first.versions()["key"][0].id
		grown := replication.NewVersion{HistoryEntry: replication.HistoryEntry{Key: "key", ID: sent, Inode: &object.Inode{Type: object.TypeRegular, Size: 5}}}
		Must(t, second(first.node().DeleteVersion(t.Context(), bucket, "key", sent)))
		Must(t, second(first.node().PutVersion(t.Context(), bucket, grown, strings.NewReader("grown"))))
		first.put("key", []byte("in the snapshot"))
		other.put("key", []byte("other"))
		first.demote()
		other.addMirror()
		other.awaitSent()
		other.switchTo(first)
		first.sendsHistoryTo(other)
		other.wantContents("key", "sent", "grown", "other")
	})
}

func TestUnsentLocksOutlastAFailoverAndReachTheOtherSite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, other := newPair(t, single)
		ctx, ids := t.Context(), map[string]string{}
		first.lock(replication.Retention{})
		for _, key := range []string{"current", "older", "purged", "purged-older", "replaced", "both"} {
			ids[key] = first.node().VersionOf(ctx, bucket, first.put(key, []byte("held")))
		}
		first.put("older", []byte("newer"))
		first.put("purged-older", []byte("newer"))
		first.addMirror()
		first.awaitSent()
		other.promote()
		for key, id := range ids {
			if key != "both" {
				Must(t, first.node().RelockVersion(ctx, bucket, key, id, nil, new(true)))
			}
		}
		for i, s := range []*site{first, other} {
			s.put("both", []byte("newer"))
			s.retain("both", ids["both"], object.Governance, time.Duration(i+1)*time.Hour)
		}
		other.put("replaced", []byte("newer"))
		for _, key := range []string{"purged", "purged-older"} {
			Must(t, second(other.node().DeleteVersion(ctx, bucket, key, ids[key])))
		}
		first.demote()
		other.addMirror()
		other.awaitSent()
		other.verify(first)
		other.switchTo(first)
		first.sendsHistoryTo(other)
		if got := strings.Join(other.history(), "\n"); strings.Count(got, "Hold:true") != len(ids)-1 {
			t.Errorf("the other site has\n%s", got)
		}
	})
}

func TestTargetTakesChangesOfRetainedVersionsAfterItsBoundIsLowered(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.lock(replication.Retention{})
		source.put("replaced", []byte("old"))
		source.put("hardened", []byte("old"))
		source.retain("replaced", "", object.Governance, 1000*time.Hour)
		source.retain("hardened", "", object.Governance, 1000*time.Hour)
		source.addMirror()
		source.awaitSent()
		Must(t, second(target.admin.LimitMirror(t.Context(), bucket, api.MirrorLimits{MaxRetentionDays: 1})))
		source.put("replaced", []byte("new"))
		source.sendsHistoryTo(target)

		source.retain("hardened", "", object.Compliance, time.Hour)
		source.awaitSent()
		source.verify(target)
		o, err := target.node().StatVersion(t.Context(), bucket, "hardened", target.versions()["hardened"][0].id)
		Must(t, err)
		if r := o.Inode.Retain; r.Mode != object.Compliance || time.Until(time.Unix(0, r.Until)) < 900*time.Hour {
			t.Errorf("the target has the lock %+v, which does not cover both", r)
		}
	})
}
