package protect_test

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func terms() api.SiteTerms {
	return api.SiteTerms{User: "far", Buckets: 100, Quota: api.Quota{Bytes: 1 << 20, Files: 1000}, Schedule: api.SnapshotSchedule{Hourly: 2}}
}

// newSitePair returns two sites that accept each other, of which only the first has the bucket.
func newSitePair(t *testing.T, o simcluster.Options) (source, target *site, key *clusterconfig.Key) {
	source, target = newPair(t, o)
	ctx, none := t.Context(), api.Grant{Bucket: bucket, Role: "none"}
	Must(t, errors.Join(source.admin.Grant(ctx, "far", none), target.admin.Grant(ctx, "far", none), target.admin.DeleteBucket(ctx, bucket)))
	return source, target, acceptEachOther(source, target)
}

func acceptEachOther(a, b *site) *clusterconfig.Key {
	key, _, err := clusterconfig.NewKey()
	Must(a.t, err)
	for _, s := range []*site{a, b} {
		Must(s.t, s.admin.ChangeSite(s.t.Context(), api.SiteChange{Key: key.Public, Accept: new(terms())}))
	}
	return key
}

func (s *site) operator() sites.Operator { return sites.Operator{Client: s.admin} }

// sendAll sets the mirror of all buckets, and returns the error of its first round.
func (s *site) sendAll(exclude ...string) error {
	s.t.Helper()
	out, err := s.operator().Send(s.t.Context(), api.SiteMirror{Remote: "other", EverySeconds: every.Seconds(), Exclude: exclude, NoHistory: s.noHistory})
	if Must(s.t, err); out.Error != "" {
		return errors.New(out.Error)
	}
	return nil
}

// store writes a bucket's one file, and creates the bucket if necessary.
func (s *site) store(bucket, text string) {
	s.t.Helper()
	if _, err := s.admin.CreateBucket(s.t.Context(), bucket, ""); !object.IsKind(err, object.KindBucketExists) {
		Must(s.t, err)
	}
	_, err := s.admin.Put(s.t.Context(), bucket, "file", strings.NewReader(text), api.PutOptions{})
	Must(s.t, err)
}

func checkStored(t *testing.T, c *api.Client, bucket, want string) error {
	r, err := c.Get(t.Context(), bucket, "file", api.GetOptions{})
	if err != nil {
		return err
	}
	defer r.Close()
	if got, err := io.ReadAll(r); string(got) != want {
		return fmt.Errorf("%s has %.20q, want %.20q: %v", bucket, got, want, err)
	}
	return nil
}

func (s *site) awaitStored(bucket, want string) {
	s.t.Helper()
	simcluster.Eventually(s.t, "the file of "+bucket, func() error { return checkStored(s.t, s.admin, bucket, want) })
}

func (s *site) status() api.Cluster {
	s.t.Helper()
	status, err := s.admin.Cluster(s.t.Context())
	Must(s.t, err)
	return status
}

func (s *site) wantBuckets(want string) {
	s.t.Helper()
	list, err := s.admin.Buckets(s.t.Context())
	var names []string
	for _, b := range list {
		names = append(names, string(b.Name))
	}
	if slices.Sort(names); strings.Join(names, " ") != want {
		s.t.Fatalf("the buckets are %q, want %s: %v", names, want, err)
	}
}

func TestSiteCoversFutureBucketsWithinTheTerms(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, few := t.Context(), terms()
		few.Buckets = 2
		source.store("tmp-1", "scratch")
		if got := fmt.Sprint(source.status().Unmirrored); got != "[{tmp-1 false } {work false }]" {
			t.Errorf("without a mirror: %s", got)
		}
		Must(t, errors.Join(target.operator().Accept(ctx, few), source.sendAll("tmp-*")))
		target.link.whileClosed(func() { source.store("later", "one") })
		target.awaitStored("later", "one")
		if schedule, err := target.admin.SnapshotSchedule(ctx, "later"); schedule != few.Schedule {
			t.Errorf("the schedule is %+v: %v", schedule, err)
		}
		var scheduled api.Snapshot
		simcluster.Eventually(t, "a scheduled snapshot", func() error {
			list, err := target.admin.Snapshots(ctx, "later", false)
			i := slices.IndexFunc(list, func(s api.Snapshot) bool { return s.Scheduled })
			if i < 0 {
				return fmt.Errorf("the snapshots are %v: %v", list, err)
			}
			scheduled = list[i]
			return nil
		})
		Must(t, second(target.admin.Head(ctx, "later", api.SnapshotsDir+"/"+scheduled.Name+"/file", api.Conditions{})))
		wantError(t, source.admin.RemoveMirror(ctx, "later"), "--exclude later")
		wantError(t, source.admin.RemoveRemote(ctx, "other"), "mirror of all buckets")

		large := strings.Repeat("x", 2<<20)
		source.store(bucket, large)
		source.store("third", "three")
		source.awaitFailure("the target is full")
		Must(t, source.sendAll("t*"))
		wantError(t, source.demoteAll(), "the mirror of bucket work fails")
		wantError(t, source.sendAll("tmp-*"), "accepts 2 buckets")
		if u := source.status().Unmirrored; len(u) != 2 || !strings.Contains(u[0].Refusal, "accepts 2") || !u[1].Excluded {
			t.Errorf("without a mirror: %+v", u)
		}
		_, err := source.operator().PlanDemotion(ctx)
		wantError(t, err, "bucket third is not mirrored")

		few.Buckets, few.Quota.Bytes = 3, 4<<20
		Must(t, target.operator().Accept(ctx, few))
		target.awaitStored(bucket, large)
		target.awaitStored("third", "three")
		_, err = source.admin.SetEncryption(ctx, "later", true)
		Must(t, err)
		source.store("later", "secret")
		target.awaitStored("later", "secret")
		if b, err := target.admin.Bucket(ctx, "later"); !b.Encryption {
			t.Errorf("the target does not encrypt: %v", err)
		}
		target.wantBuckets("later third work")
	})
}

func TestDeletedBucketStaysUnderAnotherName(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx := t.Context()
		target.store("own", "the target's")
		source.store("own", "the source's")
		source.store(bucket, "old")
		Must(t, source.sendAll())
		target.awaitStored(bucket, "old")
		wantError(t, source.admin.DeleteBucket(ctx, bucket), "not empty")
		target.link.whileClosed(func() {
			source.remove("file")
			Must(t, source.admin.DeleteBucket(ctx, bucket))
			source.store(bucket, "new")
		})
		app := source.addApplication("app")
		Must(t, source.admin.SetPolicy(ctx, bucket, []byte(`{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::work/*"}]}`)))
		Must(t, source.sendAll())
		target.awaitStored(bucket, "new")
		target.awaitStored("own-2", "the source's")
		deleted := target.deletedBuckets()
		if len(deleted) != 1 || !strings.HasPrefix(deleted[0], "work-deleted-") {
			t.Fatalf("the deleted buckets are %q", deleted)
		}

		Must(t, target.promoteAll(sites.PromoteOptions{Key: key}))
		user := target.clientAs(app)
		Must(t, errors.Join(checkStored(t, target.admin, deleted[0], "old"), checkStored(t, target.admin, "own", "the target's"), checkStored(t, user, bucket, "new")))
		wantError(t, checkStored(t, user, deleted[0], "old"), "may not")
		time.Sleep(policyCache)
		wantError(t, user.Delete(ctx, bucket, "file", api.Conditions{}), "policy")
		wantError(t, target.admin.Delete(ctx, deleted[0], "file", api.Conditions{}), "read-only")
	})
}

func (s *site) deletedBuckets() (names []string) {
	s.t.Helper()
	list, err := s.admin.Mirrors(s.t.Context())
	Must(s.t, err)
	for _, m := range list {
		if m.Deleted {
			names = append(names, m.Bucket)
		}
	}
	return names
}

func TestAcceptedUserOnlySendsIntoItsOwnTargets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, far := t.Context(), target.clientAs(target.mirrors)
		_, err := target.admin.CreateBucket(ctx, "own", "")
		source.store(bucket, "data")
		Must(t, cmp.Or(err, source.sendAll()))
		target.awaitStored(bucket, "data")
		message := wireMessage(t, map[int]any{2: "another"})                                      // a source's request for the state
		wantError(t, second(far.SendMirrorMessage(ctx, bucket, message, true)), "another mirror") // so it has been admitted
		other := target.clientAs(target.addApplication("other"))
		for what, err := range map[string]error{
			"reading":                   checkStored(t, far, bucket, "data"),
			"creating a bucket":         second(far.CreateBucket(ctx, "more", "")),
			"deleting the bucket":       far.DeleteBucket(ctx, bucket),
			"ending the schedule":       far.SetSnapshotSchedule(ctx, bucket, api.SnapshotSchedule{}),
			"promoting":                 second(far.PromoteMirror(ctx, bucket)),
			"changing the terms":        far.ChangeSite(ctx, api.SiteChange{Accept: new(terms())}),
			"exporting":                 second(far.SealedConfiguration(ctx, key.Public)),
			"sending into an own one":   second(far.SendMirrorMessage(ctx, "own", message, true)),
			"another user's message":    second(other.SendMirrorMessage(ctx, bucket, message, true)),
			"and one about all of them": second(other.SendSiteMessage(ctx, message)),
		} {
			if !object.IsKind(err, object.KindPermission) {
				t.Errorf("%s: %v", what, err)
			}
		}
		privileged := terms()
		privileged.User = "other"
		wantError(t, target.operator().Accept(ctx, privileged), "has roles")
	})
}

func second[T any](_ T, err error) error { return err }

func TestFloodOfConfigurationsLeavesEarlierOnes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1, Env: func(e *inject.Env) { e.MemTable = 0 }}) // as large as in production
		ctx, far, app := t.Context(), target.clientAs(target.mirrors), source.addApplication("app")
		source.store(bucket, "data")
		Must(t, source.sendAll())
		target.awaitStored(bucket, "data")
		target.link.closed.Store(true)
		cluster, err := hex.DecodeString(source.status().Cluster)
		Must(t, err)
		generation := uint64(1)
		send := func(size int) error {
			junk := make([]byte, size)
			rand.Read(junk)
			return second(far.SendSiteMessage(ctx, wireMessage(t, map[int]any{2: cluster, 11: junk, 13: generation})))
		}
		wantError(t, send(100), "restored from an old image")
		generation, cluster[0] = 1000, ^cluster[0]
		wantError(t, send(100), "stands by for another cluster")
		cluster[0] = ^cluster[0]
		for range 40 {
			Must(t, send(100))
		}
		const maxConfiguration = 1000 << 10
		Must(t, send(maxConfiguration))
		wantError(t, send(maxConfiguration+1), "carries up to")
		target.crash()
		if site, err := target.admin.Site(ctx); len(site.Configurations) != 9 {
			t.Errorf("the target keeps %v: %v", site.Configurations, err)
		}
		wantError(t, second(target.admin.ReceivedConfiguration(ctx, 2)), "no configuration 2")
		wantError(t, target.promoteAll(sites.PromoteOptions{Key: key}), "--configuration")
		Must(t, cmp.Or(target.promoteAll(sites.PromoteOptions{Key: key, Configuration: 1}), checkStored(t, target.clientAs(app), bucket, "data")))
		wantError(t, send(100), "promoted")
	})
}

func TestIdleBucketsShareOneMessageAndOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		for i := range 30 {
			source.store(fmt.Sprint("idle", i), "old")
		}
		Must(t, source.sendAll())
		time.Sleep(90 * time.Second) // until each target has its first scheduled snapshot
		costs := func() (sums [3]uint64) {
			for i, s := range []*site{source, target} {
				sums[i] = s.status().Partitions[object.Control].Applied
			}
			sums[2] = uint64(target.link.messages.Load())
			return sums
		}
		const rounds = 40
		before := costs()
		time.Sleep(rounds * every)
		for i, after := range costs() {
			if after-before[i] > rounds+5 {
				t.Errorf("%d rounds took %d %s", rounds, after-before[i], []string{"entries at the source", "entries at the target", "messages"}[i])
			}
		}
		for _, m := range slices.Concat(source.status().Mirrors, target.status().Mirrors) {
			if m.LagSeconds > 2*every.Seconds() {
				t.Errorf("an idle mirror is %+v", m)
			}
		}
		for i := range 30 { // the buckets differ in their partitions, and in their neighbors there
			if name := fmt.Sprint("idle", i); i%3 != 0 {
				source.store(name, "new")
				time.Sleep(2 * every)
				Must(t, checkStored(t, target.admin, name, "new"))
			}
		}
		target.link.whileClosed(func() {
			source.awaitFailure("no response")
			target.await("a lag", func(m api.Mirror) bool { return m.Behind })
		})
		source.await("recovery", func(m api.Mirror) bool { return !m.Failing && !m.Behind })
	})
}

func TestSeveralNodesSend(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 3})
		source.AwaitPlan()
		leader := source.status().Partitions[object.Control].Leader
		other := source.Nodes[slices.IndexFunc(source.Nodes, func(n *simcluster.Node) bool { return n.Name != leader })]
		source.store(bucket, "data")
		Must(t, second(source.admin.TransferLeadership(t.Context(), source.inode("").Partition(), api.LeadershipTransfer{Node: other.Name})))
		Must(t, source.sendAll())
		target.awaitStored(bucket, "data")
		senders := 0
		for range target.link.senders.Range {
			senders++
		}
		if senders < 2 {
			t.Error("only the control leader has sent")
		}
		other.Kill()
		source.store(bucket, "more")
		target.awaitStored(bucket, "more")
	})
}

func TestBucketGetsOneTargetAfterACrashAtEveryMessage(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		Must(t, source.sendAll())
		var names []string
		for step := range 24 {
			name := fmt.Sprintf("new%02d", step)
			time.Sleep(3 * every)
			source.store(name, name)
			trap := target.link.stopAt(int64(1 + step/6))
			trap.await(t, []time.Duration{2 * time.Millisecond, 12 * time.Millisecond, time.Minute}[step/2%3])
			[]*site{source, target}[step%2].crash()
			close(trap.release)
			target.awaitStored(name, name)
			if schedule, err := target.admin.SnapshotSchedule(t.Context(), name); schedule != terms().Schedule {
				t.Errorf("the schedule of %s is %+v: %v", name, schedule, err)
			}
			names = append(names, name)
		}
		target.wantBuckets(strings.Join(append(names, bucket), " "))
	})
}

func TestExistingMirrorJoinsAndExcludedBucketReturns(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, simcluster.Options{Nodes: 1})
		data := make([]byte, 200<<10)
		rand.Read(data)
		source.put("gone/large", data)
		source.addMirror()
		source.awaitSent()
		acceptEachOther(source, target)
		before := target.link.bytes.Load()
		Must(t, source.sendAll())
		if m, sent := source.awaitSent(), target.link.bytes.Load()-before; !m.OfSite || sent > 10<<10 {
			t.Errorf("joining took %d bytes, and the mirror is %+v", sent, m)
		}

		if Must(t, source.sendAll(bucket)); len(source.snapshots()) > 0 {
			t.Errorf("an excluded bucket has the snapshots %q", source.snapshots())
		}
		source.remove("gone/large")
		source.store(bucket, "new")
		Must(t, source.sendAll())
		source.awaitSent()
		source.verify(target)
		if target.wantBuckets(bucket); !strings.Contains(fmt.Sprint(target.snapshots()), "replaced-") {
			t.Errorf("none of %q keeps what the new copy has replaced", target.snapshots())
		}
	})
}

// wireMessage encodes a message of the mirror's protocol, version 1, from its fields by CBOR key.
func wireMessage(t *testing.T, fields map[int]any) []byte {
	t.Helper()
	fields[1] = 1
	plain, err := cbor.Marshal(fields)
	Must(t, err)
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	Must(t, err)
	return z.EncodeAll(plain, nil)
}
