package protect_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// switchTo makes a planned switch from a source to its target, and reverses the mirror.
func (s *site) switchTo(target *site) {
	s.t.Helper()
	s.demote()
	target.promote()
	target.addMirror()
	target.awaitSent()
}

func customerKey() *replication.Encryption {
	return &replication.Encryption{Key: testrand.Bytes(1, 32)}
}

// putSecret stores an SSE-C object whose content is its key.
func (s *site) putSecret(key string) {
	s.t.Helper()
	_, err := s.node().Put(s.t.Context(), bucket, key, strings.NewReader(key), replication.PutOptions{Size: int64(len(key)), Encryption: customerKey()})
	Must(s.t, err)
}

func (s *site) wantSecret(in, key, content string) {
	s.t.Helper()
	r, err := s.node().OpenObject(s.t.Context(), in, key)
	Must(s.t, err)
	defer r.Close()
	var got bytes.Buffer
	Must(s.t, r.Unlock(customerKey().Key))
	if err := r.WriteRange(s.t.Context(), &got, 0, r.Inode().Size); err != nil || got.String() != content {
		s.t.Errorf("%s/%s has %q, want %q: %v", in, key, &got, content, err)
	}
}

func TestFailbackKeepsCustomerKeyObjects(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		first.noHistory = true
		for _, key := range []string{"removed/secret", "replaced", "renamed/secret", "later/secret", "untouched"} {
			first.putSecret(key)
		}
		first.put("removed/plain", nil)
		first.put("later/plain", nil)
		first.addMirror()
		first.awaitSent()
		first.switchTo(second)

		second.rename("renamed/", "moved/")
		second.awaitSent()
		if m := first.awaitState(api.MirrorReceiving); m.CustomerKeySnapshot != "" {
			t.Errorf("a rename has taken the snapshot %s", m.CustomerKeySnapshot)
		}
		second.remove("removed/plain")
		second.put("replaced", []byte("plain"))
		second.awaitSent()
		second.remove("later/plain")
		second.awaitSent()
		second.switchTo(first)

		m := first.awaitSent()
		if got := first.snapshots(); !slices.Equal(got, []string{m.CustomerKeySnapshot, "mirror"}) {
			t.Fatalf("the first site has the snapshots %q, and its mirror is %+v", got, m)
		}
		if m.LeftOut.CustomerKeyObjects != 2 {
			t.Errorf("left out: %+v", m.LeftOut)
		}
		first.wantSecret(bucket, "untouched", "untouched")
		first.wantSecret(bucket, "moved/secret", "renamed/secret")
		first.verify(second)
		Must(t, first.admin.RemoveMirror(t.Context(), bucket))
		_, err := first.node().RestoreSnapshot(t.Context(), bucket, m.CustomerKeySnapshot, replication.RestoreOptions{As: "kept"})
		Must(t, err)
		for _, key := range []string{"removed/secret", "replaced", "later/secret"} {
			first.wantSecret("kept", key, key)
		}
	})
}

// version is the ID and the content of a version.
type version struct{ id, content string }

// versions returns the versions of each key, the newest first and without delete markers.
func (s *site) versions() map[string][]version {
	s.t.Helper()
	page, err := s.node().Versions(s.t.Context(), bucket, replication.VersionOptions{})
	Must(s.t, err)
	all := map[string][]version{}
	for _, v := range page.Versions {
		if v.Marker || v.Inode.Type != object.TypeRegular {
			continue
		}
		r, err := s.node().OpenVersion(s.t.Context(), bucket, v.Key, v.ID)
		Must(s.t, err)
		if v.Inode.SSE.Customer() {
			Must(s.t, r.Unlock(customerKey().Key))
		}
		var content bytes.Buffer
		err = r.WriteRange(s.t.Context(), &content, 0, v.Inode.Size)
		r.Close()
		Must(s.t, err)
		all[v.Key] = append(all[v.Key], version{v.ID, content.String()})
	}
	return all
}

func TestFailbackKeepsTheVersionsOfTheFirstSite(t *testing.T) {
	for _, how := range []string{"switch", "failover"} {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				first, second := newPair(t, single)
				first.noHistory = true
				first.put("null", []byte("from before versioning"))
				Must(t, first.node().SetVersioning(t.Context(), bucket, true))
				first.put("replaced", []byte("draft"))
				for _, key := range []string{"replaced", "removed", "patched", "renamed", "tree/sub/file", "dir/file", "untouched"} {
					first.put(key, []byte(key))
				}
				first.put("large", testrand.Bytes(1, 100_000))
				first.addMirror()
				first.awaitSent()
				before := first.versions()
				if how == "failover" {
					second.promote()
					first.demote()
					second.addMirror()
				} else {
					first.switchTo(second)
				}
				time.Sleep(time.Minute)

				second.rename("dir/", "moved/")
				second.rename("renamed", "elsewhere")
				second.remove("removed", "tree/sub/file", "large")
				for round := range 3 { // only the first displaces anything of the first site's
					second.put("replaced", fmt.Append(nil, round))
					second.put("null", fmt.Append(nil, round))
					second.write("patched", 0, fmt.Append(nil, round))
					second.awaitSent()
				}
				second.remove("moved/file", "elsewhere")
				second.switchTo(first)

				after := first.versions()
				before["moved/file"] = before["dir/file"]
				delete(before, "dir/file")
				before["elsewhere"] = before["renamed"]
				for key, want := range before {
					got := after[key]
					if key == "replaced" || key == "null" || key == "patched" {
						got = got[1:]
					}
					if key == "patched" && len(got) > 0 { // the file itself has kept the ID
						got[0].id = want[0].id
					}
					if !slices.Equal(got, want) {
						t.Errorf("%s has the versions %.60q, want %.60q", key, got, want)
					}
				}
				if got := first.awaitSent().LeftOut.NoncurrentVersions; got != 10 || len(after) != len(before) {
					t.Errorf("%d noncurrent versions are counted, and %d keys have versions", got, len(after))
				}
				first.verify(second)
			})
		})
	}
}

func TestVersioningThatIsEnabledAfterADemotionKeepsTheSitesFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		first.put("key", []byte("own"))
		first.addMirror()
		first.awaitSent()
		first.switchTo(second)
		Must(t, first.node().SetVersioning(t.Context(), bucket, true))
		second.remove("key")
		second.switchTo(first)
		if got := first.versions()["key"]; len(got) != 1 || got[0].content != "own" {
			t.Errorf("the removed file has the versions %q", got)
		}
	})
}

// The second site makes random changes, and the first is promoted in the middle of a transfer.
func TestSearchForLostVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := changer{testrand.New(t)}
		first, second := newPair(t, simcluster.Options{Nodes: 1, LargeDirectory: 4 * c.IntN(2)})
		first.noHistory = true
		Must(t, first.node().SetVersioning(t.Context(), bucket, true))
		c.run(first, 80)
		for range 5 {
			first.putSecret(c.dir() + c.pick("g", "secret"))
		}
		first.addMirror()
		first.awaitSent()
		before := first.versions()
		first.switchTo(second)
		time.Sleep(time.Minute)
		for left := need.Size(4, 20); left > 0; left-- {
			second.awaitSent()
			var stop *trap
			first.link.whileClosed(func() { c.run(second, 1+c.IntN(60)); stop = first.link.stopAt(1 + c.Int64N(9)) })
			stop.await(t, time.Duration(c.Int64N(int64(30*time.Millisecond))))
			first.link.closed.Store(left == 1)
			first.crash()
			close(stop.release)
		}
		first.promote()
		kept := map[string]bool{}
		for _, list := range first.versions() {
			for _, v := range list {
				kept[v.content] = true
			}
		}
		for key, list := range before {
			for _, v := range list {
				if !kept[v.content] {
					t.Errorf("version %s of %s is lost", v.id, key)
				}
			}
		}
	})
}

func TestSettlingSurvivesCrashes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		first.noHistory = true
		Must(t, first.node().SetVersioning(t.Context(), bucket, true))
		const rounds = 8
		for i := range rounds {
			first.put(fmt.Sprint(i, "/sub/file"), testrand.Bytes(uint64(i), 20_000))
		}
		first.addMirror()
		first.awaitSent()
		before := first.versions()
		first.switchTo(second)
		for i := range rounds {
			var stop *trap
			first.link.whileClosed(func() {
				second.remove(fmt.Sprint(i, "/sub/file"))
				stop = first.link.stopAt(5) // the state, begin, remove, purge, and finish
			})
			stop.await(t, time.Duration(i)*10*time.Millisecond)
			first.crash()
			close(stop.release)
			second.awaitSent()
		}
		after := first.versions()
		for key, want := range before {
			if !slices.Equal(after[key], want) {
				t.Errorf("%s has the versions %.40q", key, after[key])
			}
		}
		second.verify(first)
	})
}

// A slow disk makes the target settle in several requests.
func TestSettlingResumesInALargeRemoval(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		first.noHistory = true
		Must(t, first.node().SetVersioning(t.Context(), bucket, true))
		const files = 300
		each := func(change func(key string) error) {
			var all errgroup.Group
			for i := range files {
				all.Go(func() error { return change(fmt.Sprint("dir/", i)) })
			}
			Must(t, all.Wait())
		}
		each(func(key string) error {
			_, err := first.node().Put(t.Context(), bucket, key, strings.NewReader(key), replication.PutOptions{Size: int64(len(key))})
			return err
		})
		first.addMirror()
		first.awaitSent()
		first.switchTo(second)
		first.link.whileClosed(func() {
			each(func(key string) error {
				return second.node().Delete(t.Context(), bucket, key, replication.Conditions{})
			})
			first.Nodes[0].Disk.SetSyncLatency(200 * time.Millisecond)
		})
		m := first.await("the removal", func(m api.Mirror) bool { return m.LeftOut.NoncurrentVersions > 0 })
		if got := len(first.versions()); got != files || m.LeftOut.NoncurrentVersions != files {
			t.Errorf("%d files have versions, and %d are counted", got, m.LeftOut.NoncurrentVersions)
		}
	})
}

func TestCalledOffSwitchResumesAndAnUnfinishedOneIsReported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		limited := settings()
		limited.Rate = 1 << 20
		_, err := first.admin.SetMirror(t.Context(), bucket, limited)
		Must(t, err)
		first.awaitSent()
		if m := first.demote(); m.Remote != "" {
			t.Errorf("a target shows a target: %+v", m)
		}
		second.await("a report of the unfinished switch", func(m api.Mirror) bool { return m.SourceDemoted && m.Behind })

		_, err = first.admin.PromoteMirror(t.Context(), bucket)
		Must(t, err)
		limited.History = true // as for any new mirror
		if m := first.awaitState(api.MirrorSending); m.MirrorSettings != limited {
			t.Errorf("the settings are %+v", m.MirrorSettings)
		}
		first.put("new", nil)
		first.awaitSent()
		second.shows(first.tree())
		second.await("no report", func(m api.Mirror) bool { return !m.SourceDemoted && !m.Behind })

		first.demote()
		second.promote()
		_, err = first.admin.PromoteMirror(t.Context(), bucket) // both sites are writable
		Must(t, err)
		first.awaitFailure("has been promoted")

		first.demote() // by mistake: it was a drill
		_, err = first.admin.PromoteMirror(t.Context(), bucket)
		Must(t, err)
		first.awaitFailure("has been promoted")
		second.demote()
		first.awaitSent()

		first.demote()
		Must(t, first.admin.RemoveRemote(t.Context(), "other"))
		first.promote()
	})
}

func TestDemotionIsPreviewedAndADrillIsReportedBetweenRounds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx, daily := t.Context(), settings()
		daily.EverySeconds = 86400
		source.addMirror()
		source.awaitSent()
		_, err := source.admin.SetMirror(ctx, bucket, daily)
		Must(t, err)
		target.await("the new interval", func(m api.Mirror) bool { return m.EverySeconds == daily.EverySeconds })
		previews := func(s *site, want api.MirrorDemotion) {
			t.Helper()
			got, err := s.admin.PreviewMirrorDemotion(ctx, bucket)
			if want.TargetError != "" && got.TargetError != "" {
				got.TargetError = want.TargetError
			}
			if err != nil || got != want {
				t.Errorf("the preview is %+v, want %+v: %v", got, want, err)
			}
		}
		target.promote()
		previews(source, api.MirrorDemotion{RollsBack: true})
		previews(target, api.MirrorDemotion{RollsBack: true})
		source.put("work", nil)
		Must(t, target.node().SetXattr(ctx, target.inode(""), "user.drill", []byte("x"), false, false))
		previews(source, api.MirrorDemotion{RollsBack: true, Unsent: true})
		previews(target, api.MirrorDemotion{RollsBack: true, Unsent: true})
		advice := source.awaitFailure("has been promoted").LastError
		wantError(t, errors.New(advice), "into a snapshot")
		wantError(t, errors.New(advice), "To end a drill")

		if target.demote().Saved == "" {
			t.Error("no snapshot has the attribute of the root")
		}
		if m := source.await("the end of the failure", func(m api.Mirror) bool { return !m.Failing }); strings.Contains(m.LastError, "demote") {
			t.Errorf("the status still advises a demotion: %s", m.LastError)
		}
		source.put("more", nil)
		previews(source, api.MirrorDemotion{})
		target.link.whileClosed(func() { previews(source, api.MirrorDemotion{TargetError: "any", Unsent: true}) })
	})
}

func TestFailbackKeepsVersionsWhateverTheClocks(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		t.Run(fmt.Sprint("rolled back: ", rolledBack), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				first, second := newPair(t, single)
				first.noHistory = true
				Must(t, first.node().SetVersioning(t.Context(), bucket, true))
				first.put("file", []byte("first site"))
				first.Nodes[0].Host.SetWallClockAhead(-5 * time.Minute)
				first.addMirror()
				first.awaitSent()
				if rolledBack { // which restores the file as another inode
					second.promote()
					first.remove("file")
					first.demote()
					second.addMirror()
				} else {
					first.switchTo(second)
				}
				for round := range 3 {
					second.put("file", fmt.Append(nil, round))
					second.awaitSent()
				}
				second.demote()
				first.promote()
				kept := first.versions()["file"]
				if last := kept[len(kept)-1]; last.content != "first site" || kept[1].content != last.content {
					t.Errorf("the versions are %q", kept)
				}
			})
		})
	}
}

func TestPromotedTargetReportsASourceThatStillSends(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.addMirror()
		source.awaitSent()
		target.promote()
		target.awaitFailure("both sites are writable")
		target.link.closed.Store(true)
		time.Sleep(2 * time.Minute)
		target.await("the end of the report", func(m api.Mirror) bool { return !m.Failing })
	})
}

func TestMirrorSignsByTheTrustedTime(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.addMirror()
		source.awaitSent()
		for _, n := range slices.Concat(source.Nodes, target.Nodes) {
			n.Host.SetWallClockAhead(time.Hour)
			Must(t, n.Store().ConfirmClock(n.Host.WallClock()))
		}
		source.Nodes[0].Host.SetWallClockAhead(0) // which is now an hour behind
		_, err := source.node().Put(t.Context(), bucket, "later", strings.NewReader("x"), replication.PutOptions{Size: 1})
		Must(t, err)
		Eventually(t, "the file to arrive", func() error {
			_, err := target.node().Stat(t.Context(), bucket, "later")
			return err
		})
	})
}

func TestMirrorGoesOnAfterItsSourceWasPaused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.addMirror()
		source.awaitSent()
		for _, n := range slices.Concat(source.Nodes, target.Nodes) {
			n.Host.SetWallClockAhead(8 * time.Hour)
		}
		Must(t, target.node().ConfirmClock(target.Nodes[0].Host.WallClock()))
		_, err := source.node().Put(t.Context(), bucket, "later", strings.NewReader("x"), replication.PutOptions{Size: 1})
		Must(t, err)
		Eventually(t, "the file to arrive", func() error {
			_, err := target.node().Stat(t.Context(), bucket, "later")
			return err
		})
	})
}

// The target's copy of such a directory is implicit although it is empty, which no client can bring about.
func TestRollbackRestoresADirectoryOfCustomerKeyObjects(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.putSecret("marked/secret")
		source.putSecret("pruned/secret")
		source.addMirror()
		source.awaitSent()
		target.promote()
		target.put("marked/", nil)
		target.put("pruned/drill", nil)
		target.remove("pruned/drill")
		target.demote()
		source.put("later", nil)
		source.awaitSent()
		source.verify(target)
	})
}
