package protect_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestTargetIsReadOnlyAndKeepsItsOwnSnapshots(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.changeEveryWay(0)
		source.addMirror()
		source.awaitSent()
		ctx, n, first := t.Context(), target.node(), source.tree()
		_, err := n.CreateBucket(ctx, "beside", "")
		Must(t, err)
		file, dir := target.inode("large"), target.inode("moved0/")
		second := func(_ *object.Inode, err error) error { return err }
		_, put := n.Put(ctx, bucket, "new/key", bytes.NewReader(nil), replication.PutOptions{})
		_, _, write := n.Write(ctx, file, 0, bytes.NewReader([]byte("x")), replication.WriteOptions{Size: 1})
		_, _, mkdir := n.Create(ctx, dir, "d", replication.NewNode{Type: object.TypeDirectory}, true)
		_, upload := n.CreateUpload(ctx, bucket, "upload", replication.PutOptions{})
		for what, err := range map[string]error{"put": put, "write": write, "mkdir": mkdir, "upload": upload,
			"delete":     n.Delete(ctx, bucket, "large", replication.Conditions{}),
			"chmod":      second(n.SetAttr(ctx, file, replication.SetAttr{Mode: new(uint32(0))})),
			"punch":      second(n.Punch(ctx, file, 0, 10, false)),
			"xattr":      n.SetXattr(ctx, dir, "user.a", nil, false, false),
			"rename":     n.RenameObject(ctx, bucket, "moved0/", bucket, "other/", replication.RenameFlags{}),
			"rename out": n.RenameObject(ctx, bucket, "large", "beside", "large", replication.RenameFlags{}),
			"link out":   n.LinkObject(ctx, bucket, "large", "beside", "large"),
		} {
			if !object.IsKind(err, object.KindReadOnly) {
				t.Errorf("%s: %v", what, err)
			}
		}
		target.shows(first)

		var stop *trap
		target.link.whileClosed(func() { source.changeEveryWay(1); stop = target.link.stopAt(7) })
		stop.await(t, time.Minute)
		_, err = n.CreateSnapshot(ctx, bucket, "own") // in the middle of a transfer
		Must(t, err)
		close(stop.release)
		source.awaitSent()
		time.Sleep(12 * time.Minute) // the mirror's own snapshot of that point is deleted
		if got := target.snapshots(); !slices.Equal(got, []string{"own", "mirror"}) {
			t.Errorf("the target keeps the snapshots %q", got)
		}

		intruder := target.clientAs(target.mirrors)
		_, promote := intruder.PromoteMirror(ctx, bucket)
		for what, err := range map[string]error{"promote": promote, "snapshot": intruder.DeleteSnapshot(ctx, bucket, "own"),
			"schedule": intruder.SetSnapshotSchedule(ctx, bucket, api.SnapshotSchedule{}), "mirror": intruder.RemoveMirror(ctx, bucket),
			"bucket": intruder.DeleteBucket(ctx, bucket), "remote": intruder.SetRemote(ctx, "x", source.remote())} {
			if !object.IsKind(err, object.KindPermission) {
				t.Errorf("the mirror role may change the %s: %v", what, err)
			}
		}
		target.promote()
		_, err = n.RestoreSnapshot(ctx, bucket, "own", replication.RestoreOptions{})
		Must(t, err)
		wantTree(t, filesOf(target.tree()), filesOf(first))
	})
}

// filesOf drops the directories, whose times a restore does not keep.
func filesOf(all tree) tree {
	files := tree{}
	for key, text := range all {
		if key[len(key)-1] != '/' {
			files[key] = text
		}
	}
	return files
}

func TestPromotionRollsBackThroughCrashesAndStopsTheSource(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.changeEveryWay(0)
		source.put("unchanged", testrand.Bytes(9, 1<<20))
		source.addMirror()
		source.awaitSent()
		point := source.tree()
		var stop *trap
		target.link.whileClosed(func() { source.changeEveryWay(1); stop = target.link.stopAt(8) })
		stop.await(t, time.Minute)
		unsent := source.tree()

		_, err := target.admin.PromoteMirror(t.Context(), bucket)
		for delay := time.Millisecond; ; delay += delay/2 + time.Millisecond {
			Must(t, err)
			time.Sleep(delay)
			target.crash()
			target.shows(point)
			var m api.Mirror
			if m, err = target.node().Mirror(t.Context(), bucket); m.State == api.MirrorPromoted {
				break
			}
		}
		close(stop.release)
		source.awaitFailure("promoted")
		target.shows(point)
		target.put("after", []byte("the failover"))

		saved := source.demote().Saved
		source.shows(point)
		_, err = source.node().RestoreSnapshot(t.Context(), bucket, saved, replication.RestoreOptions{As: "unsent"})
		Must(t, err)
		if o, err := source.node().Stat(t.Context(), "unsent", "file1"); err != nil || unsent["file1"] == "" || o.Inode.Size != 100_000 {
			t.Errorf("the snapshot %q lacks the unsent changes: %v", saved, err)
		}
		target.addMirror()
		target.awaitSent()
		source.shows(target.tree())
		if sent := source.link.bytes.Load(); sent > 4<<10 {
			t.Errorf("the reversed mirror has sent %d bytes", sent)
		}
		target.verify(source)
	})
}

func TestRollbackLeavesNoTraceAndADrillEndsWithADemotion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx, data := t.Context(), testrand.Bytes(1, 3<<20)
		Must(t, target.node().SetVersioning(ctx, bucket, true))
		putAlike := func() {
			_, err := source.node().Put(ctx, bucket, "large", bytes.NewReader(data), replication.PutOptions{Size: int64(len(data)), ETag: "same", Mtime: time.Unix(1, 0)})
			Must(t, err)
		}
		putAlike()
		source.addMirror()
		source.awaitSent()
		point := source.tree()
		var stop *trap
		target.link.whileClosed(func() {
			source.remove("large")
			source.put("new", nil)
			putAlike()
			Must(t, source.node().LinkObject(ctx, bucket, "large", bucket, "link")) // so that it is sent again
			stop = target.link.stopAt(3)                                            // the file is opened, and all hole
		})
		stop.await(t, time.Minute)
		target.link.closed.Store(true)
		target.promote()
		close(stop.release)
		target.shows(point)
		if page, err := target.node().Versions(ctx, bucket, replication.VersionOptions{}); err != nil || len(page.Versions) != 1 {
			t.Errorf("the target has the versions %+v: %v", page.Versions, err)
		}

		target.put("drill", nil)
		target.demote()
		target.link.closed.Store(false)
		source.awaitSent()
		target.shows(source.tree())
		source.verify(target)
	})
}

func TestDemotionWithoutACommonPointIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		_, err := source.node().CreateBucket(t.Context(), "third", "")
		Must(t, errors.Join(err, source.admin.Grant(t.Context(), "far", api.Grant{Bucket: "third", Role: "mirror"})))
		source.put("file", nil)
		first := target.link.stopAt(2)
		source.addMirror()
		first.await(t, time.Minute)
		target.link.closed.Store(true)
		close(first.release)
		Must(t, target.admin.RemoveMirror(t.Context(), bucket))
		simcluster.Eventually(t, "a mirror of its own", func() error {
			source.link.stopAt(2)
			_, err := target.admin.SetMirror(t.Context(), bucket, api.MirrorSettings{Remote: "other", RemoteBucket: "third", EverySeconds: 60})
			return err
		})
		source.link.closed.Store(true)
		target.link.closed.Store(false)
		_, err = source.admin.DemoteMirror(t.Context(), bucket)
		Must(t, err)
		source.awaitFailure("never had a complete point")
		_, err = source.admin.PromoteMirror(t.Context(), bucket)
		Must(t, err)
		source.awaitState(api.MirrorSending)
		source.remove("file")
	})
}

func TestDemotionLosesNoWriteWhileANodeFails(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, simcluster.Options{})
		source.addMirror()
		source.awaitSent()
		var writers sync.WaitGroup
		var written [2]int
		for w := range written {
			writers.Go(func() {
				for ; ; written[w]++ {
					_, err := source.admin.Put(t.Context(), bucket, fmt.Sprint(w, "/", written[w]), bytes.NewReader([]byte("x")), api.PutOptions{})
					if err != nil {
						if !object.IsKind(err, object.KindReadOnly) {
							t.Error(err)
						}
						return
					}
					time.Sleep(30 * time.Millisecond)
				}
			})
		}
		time.Sleep(3 * time.Second)
		_, err := source.admin.DemoteMirror(t.Context(), bucket)
		Must(t, err)
		source.crash(source.Nodes[testrand.New(t).IntN(3)])
		source.awaitState(api.MirrorReceiving)
		writers.Wait()
		if m := target.awaitState(api.MirrorReceiving); !m.SourceDemoted {
			t.Errorf("the target does not know that it is complete: %+v", m)
		}
		target.promote()
		all := target.tree()
		for w, count := range written {
			for i := range max(1, count) {
				if key := fmt.Sprint(w, "/", i); all[key] == "" {
					t.Errorf("%s is lost", key)
				}
			}
		}
		source.shows(all)
		target.put("back", nil)
		target.addMirror()
		target.awaitSent()
		source.shows(target.tree())
	})
}

func TestMirrorContinuesWithoutEachNode(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, simcluster.Options{})
		source.addMirror()
		for i, n := range source.Nodes {
			source.changeEveryWay(i)
			n.Kill()
			source.awaitSent()
			target.shows(source.tree())
			n.Start()
			Must(t, n.AwaitStart())
		}
	})
}

func TestRefusedMirrorsChangeNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx := t.Context()
		remote := func(change func(*api.NewRemote)) error {
			r := target.remote()
			change(&r)
			return source.admin.SetRemote(ctx, "bad", r)
		}
		wantError(t, remote(func(r *api.NewRemote) { r.SecretKey = "not the secret" }), "refused the credentials")
		wantError(t, remote(func(r *api.NewRemote) { r.Endpoints = []string{"http://" + sim.Net(t).FreeAddress()} }), "refused")
		wantError(t, remote(func(r *api.NewRemote) { r.Endpoints = []string{"https://user:password@host"} }), "without a user")
		wantError(t, remote(func(r *api.NewRemote) { r.AccessKey = api.SessionTokenPrefix + "x" }), "temporary")
		wantError(t, remote(func(r *api.NewRemote) { r.CA = "" }), "certificate")
		if list, err := source.admin.Remotes(ctx); err != nil || len(list) != 1 {
			t.Fatalf("the remotes are %v: %v", list, err)
		}

		refused := func(says, remote, into string) {
			t.Helper()
			_, err := source.admin.SetMirror(ctx, bucket, api.MirrorSettings{Remote: remote, RemoteBucket: into, EverySeconds: 60})
			wantError(t, err, says)
			for _, s := range []*site{source, target} {
				if list, err := s.admin.Mirrors(ctx); err != nil || len(list)+len(s.snapshots()) > 0 {
					t.Fatalf("after %q there are the mirrors %v and the snapshots %q: %v", says, list, s.snapshots(), err)
				}
			}
		}
		refused("missing", "missing", bucket)
		refused("must exist", "other", "missing")
		target.put("file", nil)
		refused("not empty", "other", bucket)
		target.remove("file")
		Must(t, source.admin.SetRemote(ctx, "self", source.remote()))
		refused("its own target", "self", bucket)
		Must(t, target.admin.Grant(ctx, "far", api.Grant{Bucket: bucket, Role: "write"}))
		refused("mirror role", "other", bucket)
		Must(t, target.admin.Grant(ctx, "far", api.Grant{Bucket: bucket, Role: "mirror"}))

		older := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/buckets" {
				r.URL.Path, r.Header = "/no/such/route", http.Header{}
			}
			target.link.ServeHTTP(w, r)
		}))
		Must(t, remote(func(r *api.NewRemote) { r.Endpoints = []string{older.URL} }))
		refused("the target's cluster is too old", "bad", bucket)

		Must(t, source.node().SetEncryption(ctx, bucket, true))
		refused("without TLS", "bad", bucket)
		refused("its target work is not", "other", bucket)
		Must(t, target.node().SetEncryption(ctx, bucket, true))
		source.put("file", testrand.Bytes(1, 100_000))
		source.addMirror()
		source.awaitSent()
		if o, err := target.node().Stat(ctx, bucket, "file"); err != nil || o.Inode.SSE == nil {
			t.Errorf("the target has not encrypted the file: %v", err)
		}
		target.shows(source.tree())
		wantError(t, source.admin.RemoveRemote(ctx, "other"), bucket)
	})
}

func TestFullOrUnreachableTargetIsReported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		_, err := target.node().SetQuota(t.Context(), bucket, replication.Quota{Bytes: 300_000})
		Must(t, err)
		source.put("a", testrand.Bytes(1, 200_000))
		source.addMirror()
		source.awaitSent()
		point := source.tree()
		source.put("b", testrand.Bytes(2, 200_000))
		source.awaitFailure("the target is full")
		target.shows(point)
		source.remove("a")
		if m := source.awaitSent(); m.Failing || m.LastError == "" {
			t.Errorf("after a success the mirror is %+v", m)
		}
		target.shows(source.tree())

		target.link.whileClosed(func() {
			for _, s := range []*site{source, target} {
				s.await("a lag", func(m api.Mirror) bool { return m.Behind })
			}
			if status, err := source.admin.Cluster(t.Context()); err != nil || len(status.Mirrors) != 1 || !status.Mirrors[0].Failing {
				t.Errorf("the cluster's status has %+v: %v", status.Mirrors, err)
			}
		})
		target.await("no lag", func(m api.Mirror) bool { return !m.Behind })

		Must(t, errors.Join(source.admin.RemoveMirror(t.Context(), bucket), target.admin.RemoveMirror(t.Context(), bucket)))
		for _, s := range []*site{source, target} {
			simcluster.Eventually(t, "the mirror to end", func() error {
				if list, err := s.admin.Mirrors(t.Context()); len(list)+len(s.snapshots()) > 0 || err != nil {
					return fmt.Errorf("there are %v and %q: %v", list, s.snapshots(), err)
				}
				return nil
			})
			s.remove("b")
			Must(t, s.node().DeleteBucket(t.Context(), bucket))
		}
	})
}
