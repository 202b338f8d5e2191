package protect_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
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

var single = simcluster.Options{Nodes: 1}

func TestEverythingArrives(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx, n := t.Context(), source.node()
		_, err := n.Put(ctx, bucket, "d/object\xff\n", bytes.NewReader([]byte("text")), replication.PutOptions{Size: 4, RawKey: true, ContentType: "text/x",
			ETag: "0123-7", Meta: map[string]string{"colour": "red"}, Mode: 0o4751, UID: 7, GID: 8, Mtime: time.Unix(5, 6)})
		Must(t, err)
		source.put("empty", nil)
		source.put("dir/", nil)
		source.put("parts", testrand.Bytes(1, 5<<20))
		sparse := source.put("sparse", []byte("head")).ID
		source.write("sparse", 3<<20, testrand.Bytes(2, 100_000))
		_, err = n.SetAttr(ctx, sparse, replication.SetAttr{Size: new(int64(8 << 20))})
		Must(t, err)
		acl := []byte("\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x04\x00\x09\x00\x00\x00\x04\x00\x05\x00\xff\xff\xff\xff" +
			"\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff")
		Must(t, errors.Join(n.LinkObject(ctx, bucket, "sparse", bucket, "d/second"), n.SetXattr(ctx, sparse, "user.a", []byte{0, 1}, false, false),
			n.SetXattr(ctx, sparse, "system.posix_acl_access", acl, false, false),
			n.SetXattr(ctx, source.inode("d/"), "system.posix_acl_default", acl, false, false)))
		for name, node := range map[string]replication.NewNode{"link": {Type: object.TypeSymlink, Target: "../x"}, "pipe": {Type: object.TypeFIFO},
			"device": {Type: object.TypeBlockDevice, Rdev: 0x0801}} {
			_, _, err := n.Create(ctx, source.inode("dir/"), name, node, true)
			Must(t, err)
		}
		source.addMirror()
		source.awaitSent()
		source.write("d/object\xff\n", 1, []byte("a"))
		source.put("d/later", []byte("inherits the default ACL once"))
		source.awaitSent()
		target.shows(source.tree())
		source.verify(target)
		if got, err := target.node().Seek(ctx, target.inode("sparse"), 1<<20, 1, false); got != 3<<20 || err != nil {
			t.Errorf("the hole ends at %d: %v", got, err)
		}
		if got := source.snapshots(); !slices.Equal(got, []string{"mirror"}) {
			t.Errorf("the source keeps the snapshots %q", got)
		}
	})
}

func TestVersionsAndCustomerKeysAreLeftOutAndCounted(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.noHistory = true
		Must(t, source.node().SetVersioning(t.Context(), bucket, true))
		source.put("file", []byte("one"))
		source.put("file", []byte("two"))
		source.addMirror()
		source.awaitSent()
		source.put("file", []byte("three"))
		want := source.tree()
		_, err := source.node().Put(t.Context(), bucket, "secret", bytes.NewReader([]byte("s")),
			replication.PutOptions{Size: 1, Encryption: &replication.Encryption{Key: testrand.Bytes(1, 32)}})
		Must(t, err)
		if got := source.awaitSent().LeftOut; got != (api.MirrorLeftOut{CustomerKeyObjects: 1, NoncurrentVersions: 2}) {
			t.Errorf("left out: %+v", got)
		}
		target.shows(want)
		source.verify(target)
	})
}

func TestRoundsSendOnlyWhatChanged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.put("large", testrand.Bytes(1, 8<<20))
		var puts errgroup.Group
		for i := range 300 {
			puts.Go(func() error {
				_, err := source.node().Put(t.Context(), bucket, fmt.Sprint("dir/", i%3, "/", i), bytes.NewReader(testrand.Bytes(uint64(i), 100)), replication.PutOptions{Size: 100})
				return err
			})
		}
		Must(t, puts.Wait())
		source.addMirror()
		source.awaitSent()
		sends := func(what string, limit int64, change func()) {
			t.Helper()
			before := target.link.bytes.Load()
			change()
			source.awaitSent()
			if sent := target.link.bytes.Load() - before; sent > limit {
				t.Errorf("%s has sent %d bytes, want at most %d", what, sent, limit)
			}
			target.shows(source.tree())
		}
		sends("a write of 4 KiB", 8<<10, func() { source.write("large", 5<<20, testrand.Bytes(2, 4096)) })
		sends("renaming a directory", 3<<10, func() { source.rename("dir/", "elsewhere/dir/") })
		sends("renaming a file", 3<<10, func() { source.rename("large", "elsewhere/large") })
		sends("a link", 3<<10, func() { Must(t, source.node().LinkObject(t.Context(), bucket, "elsewhere/large", bucket, "link")) })
		sends("a megabyte of text", 8<<10, func() { source.put("text", bytes.Repeat([]byte("text"), 1<<18)) })
		point := source.awaitSent().Snapshot
		sends("an idle round", 300, func() {})
		if now := source.awaitSent().Snapshot; now != point {
			t.Errorf("an idle mirror has taken the snapshot %s", now)
		}
	})
}

func TestRateLimitsATransferThatResumesInAFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		const size, rate = 4 << 20, 128 << 10
		source.put("large", testrand.Bytes(1, size))
		limited, start := settings(), time.Now()
		limited.Rate = rate
		_, err := source.admin.SetMirror(t.Context(), bucket, limited)
		Must(t, err)
		source.await("half of the file", func(m api.Mirror) bool { return target.link.bytes.Load() > size/2 })
		if took := time.Since(start); took < (size/2/rate-2)*time.Second {
			t.Errorf("half of the file has taken only %v", took)
		}
		target.shows(tree{})
		source.crash()
		source.awaitSent()
		if sent := target.link.bytes.Load(); sent > size*5/4 {
			t.Errorf("%d bytes were sent for a file of %d", sent, size)
		}
		target.shows(source.tree())
	})
}

func TestTransferResumesAfterBothSidesHaveGrown(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.changeEveryWay(0)
		source.addMirror()
		source.awaitSent()
		var stop *trap
		target.link.whileClosed(func() { source.changeEveryWay(1); stop = target.link.stopAt(5) })
		stop.await(t, time.Minute)
		for _, s := range []*site{source, target} {
			Must(t, s.admin.Grow(t.Context(), 8))
			s.AwaitPlan()
		}
		close(stop.release)
		source.awaitSent()
		source.changeEveryWay(2)
		source.awaitSent()
		target.shows(source.tree())
	})
}

func TestSubscribersOfATargetHearOnlyOfNewPoints(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.addMirror()
		source.awaitSent()
		sub := target.node().Subscribe(nil)
		defer sub.Close()
		target.link.whileClosed(func() { source.put("file", nil) })
		events, err := sub.Next(t.Context())
		if err != nil || len(events) != 1 || events[0].Kind != replication.EventGap || events[0].Bucket != target.inode("") {
			t.Errorf("the events are %+v: %v", events, err)
		}
		target.shows(source.tree())
	})
}

// Each side loses power before, while and after the target handles each message of a round.
func TestTargetShowsAPointAfterACrashAtEveryStep(t *testing.T) {
	need.Long(t)
	for _, crashed := range []string{"source", "target"} {
		t.Run(crashed, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				source, target := newPair(t, single)
				victim, changes, rng := map[string]*site{"source": source, "target": target}[crashed], 0, testrand.New(t)
				change := func() { source.changeEveryWay(changes); changes++ }
				change()
				source.addMirror()
				source.awaitSent()
				const messages = 10 // the state, begin, seven phases, and the commit
				for step := int64(1); step <= messages; step++ {
					for _, delay := range []time.Duration{0, time.Duration(rng.Int64N(int64(15 * time.Millisecond))), time.Minute} {
						old := source.tree()
						var stop *trap
						target.link.whileClosed(func() { change(); stop = target.link.stopAt(step) })
						now := source.tree()
						stop.await(t, delay)
						target.link.closed.Store(true)
						victim.crash()
						close(stop.release)
						if step == messages {
							target.shows(now, old)
						} else {
							target.shows(old)
						}
						target.link.closed.Store(false)
						source.awaitSent()
						target.shows(now)
					}
				}
				source.verify(target)
				if got := source.snapshots(); !slices.Equal(got, []string{"mirror"}) {
					t.Errorf("the source keeps the snapshots %q", got)
				}
			})
		})
	}
}

// Its trees take shapes that those of make search do not, such as a file in the place of a directory.
func TestRandomChangesArrive(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := changer{testrand.New(t)}
		source, target := newPair(t, simcluster.Options{Nodes: 1, LargeDirectory: 4 * c.IntN(2)})
		c.run(source, 60)
		source.addMirror()
		for range need.Size(8, 40) {
			source.awaitSent()
			target.shows(source.tree())
			target.link.whileClosed(func() { c.run(source, 1+c.IntN(40)) })
		}
		source.awaitSent()
		target.shows(source.tree())
		source.verify(target)
	})
}
