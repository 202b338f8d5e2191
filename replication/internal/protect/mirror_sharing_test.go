package protect_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// edit writes into a file of the root as a mount does, which has it saved as a version first.
func (s *site) edit(key string, off int64, data []byte) {
	s.t.Helper()
	Must(s.t, s.node().Snap(s.t.Context(), s.inode(key), s.inode(""), key))
	s.write(key, off, data)
}

// appendTo makes some versions of a file, each longer than the last.
func (s *site) appendTo(key string, times int) {
	s.t.Helper()
	for range times {
		n, err := s.node().Resolve(s.t.Context(), bucket, key)
		Must(s.t, err)
		s.edit(key, n.Size, testrand.Bytes(uint64(n.Size), 100))
	}
}

func (s *site) charged() int64 { return s.usage().Bytes }

func (s *site) usage() replication.BucketUsage {
	s.t.Helper()
	b, err := s.node().Bucket(s.t.Context(), bucket)
	Must(s.t, err)
	u, err := s.node().BucketUsage(s.t.Context(), b)
	Must(s.t, err)
	return u
}

func TestVersionsShareTheirBytesAtTheTarget(t *testing.T) {
	const size = 500 << 10
	for name, c := range map[string]struct {
		change func(s *site)
		more   int64 // than the source is charged for
	}{
		"one append":   {change: func(s *site) { s.appendTo("log", 1) }},
		"many appends": {change: func(s *site) { s.appendTo("log", 40) }},
		"a small file": {change: func(s *site) { s.appendTo("small", 3) }},
		"an overwrite": {change: func(s *site) { s.edit("log", 5000, testrand.Bytes(2, 1000)) }},
		"overwrites": {more: 2 * 1000, change: func(s *site) {
			for i := range 3 {
				s.edit("log", int64(i)*50_000, testrand.Bytes(2, 1000))
			}
		}},
		"a deletion": {change: func(s *site) { s.remove("log") }},
		"a rename":   {change: func(s *site) { s.rename("log", "log.1") }},
		"new metadata": {change: func(s *site) {
			Must(s.t, second(s.node().Copy(s.t.Context(), bucket, "log", bucket, "log", replication.CopyOptions{Replace: true, ContentType: "text/x"})))
		}},
	} {
		for _, point := range []string{"first", "later"} {
			SimulateCase(t, fmt.Sprint(name, " in a ", point, " point"), func(t *testing.T) {
				source, target := newPair(t, single)
				source.setVersioning(true)
				source.put("log", testrand.Bytes(1, size))
				source.put("small", testrand.Bytes(1, 1000))
				source.appendTo("log", 2)
				more, most := int64(0), int64(size+size/10)
				if point == "later" {
					source.addMirror()
					source.awaitSent()
					more, most = c.more, size/10
				}
				target.link.bytes.Store(0)
				if target.link.whileClosed(func() { c.change(source) }); point == "first" {
					source.addMirror()
				}
				source.awaitSent()
				if sent := target.link.bytes.Load(); sent > most {
					t.Errorf("%d bytes were sent", sent)
				}
				source.sendsHistoryTo(target)
				if got, want := target.charged(), source.charged()+more; got != want || want > size+size/10 {
					t.Errorf("the target is charged for %d bytes, want %d", got, want)
				}
			})
		}
	}
}

func TestRollbackLeavesVersionsTheirSharedBytes(t *testing.T) {
	for name, rollBack := range map[string]func(source, target *site){
		"a failover during a transfer": func(source, target *site) {
			var trap *trap
			target.link.whileClosed(func() {
				source.appendTo("log", 1)
				source.remove("removed")
				trap = target.link.stopAt(6)
			})
			trap.await(source.t, time.Second)
			defer close(trap.release)
			target.promote()
		},
		"the end of a drill": func(_, target *site) {
			target.promote()
			target.appendTo("log", 1)
			target.demote()
		},
	} {
		SimulateCase(t, name, func(t *testing.T) {
			source, target := newPair(t, single)
			source.setVersioning(true)
			for _, key := range []string{"log", "removed"} {
				source.put(key, testrand.Bytes(1, 500<<10))
				source.appendTo(key, 2)
				source.edit(key, 5000, testrand.Bytes(2, 1000))
			}
			source.addMirror()
			source.awaitSent()
			want, was := target.charged(), target.inode("log")
			rollBack(source, target)
			if got := target.charged(); got != want || target.inode("log") == was {
				t.Errorf("the target is charged for %d bytes, want %d; its log was inode %s, and is %s", got, want, was, target.inode("log"))
			}
		})
	}
}

// editAtRandom changes a few files of the root, mostly in place. The bucket's state refuses some changes.
func (c changer) editAtRandom(s *site, count int) {
	ctx, n := s.t.Context(), s.node()
	for range count {
		key, other := c.pick("a", "b", "c"), c.pick("a", "b", "c")
		file, err := n.Resolve(ctx, bucket, key)
		switch choice := c.IntN(12); {
		case err != nil || choice == 0:
			s.put(key, c.data())
		case choice == 1:
			s.remove(key)
		case choice == 2:
			_ = n.RenameObject(ctx, bucket, key, bucket, other, replication.RenameFlags{})
		case choice == 3:
			_ = n.LinkObject(ctx, bucket, key, bucket, other)
		case choice == 4:
			_, _ = n.Copy(ctx, bucket, key, bucket, key, replication.CopyOptions{Replace: true})
		default:
			if choice > 5 { // otherwise a program has had it open
				Must(s.t, n.Snap(ctx, file.ID, s.inode(""), key))
			}
			Must(s.t, c.changeInPlace(ctx, n, file, c.data()))
		}
	}
}

// purge deletes every version for good.
func (s *site) purge() {
	s.t.Helper()
	for {
		page, err := s.node().Versions(s.t.Context(), bucket, replication.VersionOptions{})
		if Must(s.t, err); len(page.Versions) == 0 {
			return
		}
		oldest := page.Versions[len(page.Versions)-1]
		Must(s.t, second(s.node().DeleteVersion(s.t.Context(), bucket, oldest.Key, oldest.ID)))
	}
}

func TestRandomVersionsThatShareBytesArriveBothWays(t *testing.T) {
	for seed := range uint64(4) {
		SimulateCase(t, int(seed), func(t *testing.T) {
			source, target := newPair(t, single)
			c := changer{rand.New(rand.NewPCG(seed, 87))}
			source.setVersioning(true)
			c.editAtRandom(source, 10)
			source.addMirror()
			for round := range 6 {
				target.link.whileClosed(func() { c.editAtRandom(source, 10) })
				if source.sendsHistoryTo(target); round == 2 {
					source.switchTo(target)
					source, target = target, source
				}
			}
			source.purge()
			if source.sendsHistoryTo(target); target.usage() != (replication.BucketUsage{}) {
				t.Errorf("a target without versions is charged for %+v", target.usage())
			}
		})
	}
}

func TestDirectoriesOfVersionsGoWithTheirLastAtTheTarget(t *testing.T) {
	for name, large := range map[string]int{"small": 0, "split": 8} {
		SimulateCase(t, name, func(t *testing.T) {
			source, target := newPair(t, simcluster.Options{Nodes: 1, LargeDirectory: large})
			source.setVersioning(true)
			for i := range 2 * (2 + 2*large) {
				source.put(fmt.Sprint("d/e/", i/2), []byte("data"))
			}
			source.addMirror()
			source.awaitSent()
			time.Sleep(time.Minute) // for the splits
			target.link.whileClosed(source.purge)
			if source.sendsHistoryTo(target); target.usage() != (replication.BucketUsage{}) {
				t.Errorf("a target without versions is charged for %+v", target.usage())
			}
		})
	}
}

// The quota has room for the log only once, and the target's node 0 fails at a message of the second point.
func TestSharedVersionsFitEqualQuotasThroughAFailureAndASwitch(t *testing.T) {
	const size = 500 << 10
	for i, at := range []int64{4, 6} {
		SimulateCase(t, int(at), func(t *testing.T) {
			source, target := newPair(t, simcluster.Options{Nodes: 3})
			for _, s := range []*site{source, target} {
				s.setQuota(replication.Quota{Bytes: size + size/10})
				Must(t, s.node().SetEncryption(t.Context(), bucket, i == 0))
			}
			source.setVersioning(true)
			source.put("log", testrand.Bytes(1, size))
			source.appendTo("log", 2)
			source.addMirror()
			source.awaitSent()
			var trap *trap
			target.link.whileClosed(func() {
				source.appendTo("log", 5)
				source.edit("log", 5000, testrand.Bytes(2, 1000))
				trap = target.link.stopAt(at)
			})
			trap.await(t, 0)
			target.Nodes[0].Kill()
			target.link.avoided.Store(target.Nodes[0])
			close(trap.release)
			source.awaitSent()
			wantHistory(t, target.history(), source.history())

			target.Nodes[0].Start()
			Must(t, target.Nodes[0].AwaitStart())
			source.switchTo(target)
			target.appendTo("log", 2)
			target.sendsHistoryTo(source)
		})
	}
}

// The copy has no bytes in common with the versions, which were stored before the target encrypted.
func TestTargetChargesACopyThatItEncryptsInFull(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const size = 500 << 10
		source, target := newPair(t, single)
		source.setVersioning(true)
		source.put("log", testrand.Bytes(1, size))
		source.appendTo("log", 1)
		source.addMirror()
		source.awaitSent()
		Must(t, target.node().SetEncryption(t.Context(), bucket, true))
		target.link.whileClosed(func() {
			file, err := source.node().Resolve(t.Context(), bucket, "log")
			Must(t, err)
			was := source.node().VersionOf(t.Context(), bucket, file)
			Must(t, second(source.node().Copy(t.Context(), bucket, "log", bucket, "log", replication.CopyOptions{Replace: true})))
			Must(t, second(source.node().DeleteVersion(t.Context(), bucket, "log", was)))
		})
		if source.sendsHistoryTo(target); target.charged() < 2*size {
			t.Errorf("the target is charged for %d bytes", target.charged())
		}
	})
}

// The point stops at each of its messages in turn, and a site crashes.
func TestVersionsThatShareBytesArriveAfterACrash(t *testing.T) {
	for at := int64(3); at <= 14; at++ {
		SimulateCase(t, int(at), func(t *testing.T) {
			source, target := newPair(t, single)
			source.setVersioning(true)
			source.put("db", testrand.Bytes(1, 4<<20))
			source.put("log", testrand.Bytes(2, 1000))
			source.addMirror()
			source.awaitSent()
			var trap *trap
			target.link.whileClosed(func() {
				source.write("db", 100, testrand.Bytes(3, 3<<20)) // the point had a version that was still being written
				source.edit("db", 0, testrand.Bytes(4, 10))
				source.edit("db", 200, testrand.Bytes(5, 3<<20))
				source.appendTo("db", 2)
				source.appendTo("log", 40)
				trap = target.link.stopAt(at)
			})
			trap.await(t, time.Second)
			[]*site{source, target}[at%2].crash()
			close(trap.release)
			source.sendsHistoryTo(target)
		})
	}
}
