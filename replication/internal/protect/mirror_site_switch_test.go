package protect_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// addApplication adds a user who writes in the bucket.
func (s *site) addApplication(name string) api.Credentials {
	s.t.Helper()
	ctx, key := s.t.Context(), api.NewCredentials()
	Must(s.t, errors.Join(s.admin.AddUser(ctx, name), s.admin.ImportKey(ctx, name, key), s.admin.Grant(ctx, name, api.Grant{Bucket: bucket, Role: "write"})))
	return key
}

func promoteAll(ctx context.Context, o sites.Operator, options sites.PromoteOptions) error {
	p, err := o.PlanPromotion(ctx, options)
	if err != nil {
		return err
	}
	return p.Run(ctx, nil)
}

func demoteAll(ctx context.Context, o sites.Operator) error {
	d, err := o.PlanDemotion(ctx)
	if err != nil {
		return err
	}
	return d.Run(ctx, nil)
}

func (s *site) promoteAll(o sites.PromoteOptions) error {
	return promoteAll(s.t.Context(), s.operator(), o)
}
func (s *site) demoteAll() error { return demoteAll(s.t.Context(), s.operator()) }

func (s *site) configuration() *clusterconfig.Document {
	s.t.Helper()
	d, err := clusterconfig.Read(s.t.Context(), s.admin, true)
	Must(s.t, err)
	return d
}

// interrupted runs a command again and again, each time with one more request before it is interrupted.
func (s *site) interrupted(command func(context.Context, sites.Operator) error) {
	s.t.Helper()
	var left atomic.Int64
	for allowed, sign := int64(1), s.RootCredentials().Authorize(); ; allowed++ {
		ctx, cancel := context.WithCancel(s.t.Context())
		left.Store(allowed)
		err := command(ctx, sites.Operator{Client: s.Client(sim.Net(s.t).Local, api.ClientOptions{Authorize: func(r *http.Request) error {
			if left.Add(-1) < 0 {
				cancel()
			}
			return cmp.Or(ctx.Err(), sign(r))
		}})})
		if cancel(); left.Load() >= 0 {
			Must(s.t, err)
			return
		}
	}
}

func TestInterruptedSwitchesThereAndBackCarryTheKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, app := t.Context(), first.addApplication("app")
		promote := func(ctx context.Context, o sites.Operator) error {
			return promoteAll(ctx, o, sites.PromoteOptions{Key: key})
		}
		Must(t, first.sendAll())
		first.awaitSent()
		first.demote() // a demotion of all that is called off halfway
		Must(t, first.promoteAll(sites.PromoteOptions{}))
		first.store(bucket, "one")
		first.store("last-minute", "two")
		first.interrupted(demoteAll)
		wantError(t, checkStored(t, second.clientAs(app), bucket, "one"), "not valid")
		second.interrupted(promote)
		Must(t, errors.Join(checkStored(t, second.clientAs(app), bucket, "one"), checkStored(t, second.admin, "last-minute", "two")))

		site, err := second.admin.Site(ctx)
		Must(t, err)
		rotated, err := second.admin.AddKey(ctx, "app", app.AccessKey)
		Must(t, cmp.Or(err, second.promoteAll(sites.PromoteOptions{Key: key, Configuration: site.Inbound.Promotion.Applied}))) // which must not bring the old key back
		second.store(bucket, "three")
		Must(t, second.sendAll())
		second.interrupted(demoteAll)
		first.interrupted(promote)
		Must(t, checkStored(t, first.clientAs(rotated), bucket, "three"))
		wantError(t, checkStored(t, first.clientAs(app), bucket, "three"), "not valid")

		first.store(bucket, "four")
		second.awaitStored(bucket, "four") // the mirror has resumed
		first.wantBuckets("last-minute work")
		second.wantBuckets("last-minute work")
	})
}

func TestSwitchOfAllIsCalledOffAtEitherSite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		Must(t, second(source.admin.SetQuota(t.Context(), bucket, api.Quota{})))
		Must(t, source.sendAll())
		wantError(t, source.promoteAll(sites.PromoteOptions{}), "is the source")
		Must(t, cmp.Or(source.demoteAll(), source.promoteAll(sites.PromoteOptions{})))
		Must(t, cmp.Or(source.demoteAll(), source.sendAll(), source.promoteAll(sites.PromoteOptions{})))
		if site, err := source.admin.Site(t.Context()); site.StandsBy {
			t.Errorf("a site that serves stands by: %v", err)
		}
		source.store("after-the-first", "one")
		target.awaitStored("after-the-first", "one")

		Must(t, target.promoteAll(sites.PromoteOptions{Key: key}))
		target.store(bucket, "rehearsal")
		source.store("after-the-second", "two")
		wantError(t, source.sendAll(), "promoted")
		d, err := target.operator().PlanDemotion(t.Context())
		if Must(t, err); fmt.Sprint(d.Unsent) != "[work]" {
			t.Errorf("changes would leave %q", d.Unsent)
		}
		Must(t, d.Run(t.Context(), nil))
		if b, err := target.admin.Bucket(t.Context(), bucket); err != nil || *b.Quota != terms().Quota {
			t.Errorf("the target's quota is %+v: %v", b.Quota, err)
		}
		source.store(bucket, "three")
		target.awaitStored("after-the-second", "two")
		target.awaitStored(bucket, "three")
	})
}

func TestFailoverSaysWhatStaysBehind(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		source.noHistory = true
		ctx, app := t.Context(), source.addApplication("app")
		acl := fmt.Appendf(nil, `{"bucket":"%s","grants":[{"to":"%s","permission":"READ"}]}`, source.inode(""), policy.Everybody)
		Must(t, source.admin.SetXattr(ctx, source.put("public", nil).ID, policy.ListAttribute, acl, false, false))
		Must(t, errors.Join(second(source.admin.SetVersioning(ctx, bucket, true)), second(source.admin.SetObjectLock(ctx, bucket, api.ObjectLock{Mode: "compliance", Days: 1}))))
		source.store(bucket, "one")
		source.store("large", strings.Repeat("x", 2<<20))
		Must(t, cmp.Or(source.admin.Grant(ctx, "app", api.Grant{Bucket: "large", Role: "read"}), source.sendAll()))
		source.awaitSent()
		source.store(bucket, "two")
		source.store(bucket, "three")
		source.awaitSent()
		source.verify(target)
		isPublic := func() bool {
			n, err := target.admin.Resolve(ctx, bucket, "public")
			Must(t, err)
			return target.configuration().Buckets[bucket].Ownership == "" && policy.KeptList(n.Xattrs[policy.ListAttribute], target.inode("").String()).Public()
		}
		if isPublic() {
			t.Error("the source has made an object public at the target")
		}

		p, err := target.operator().PlanPromotion(ctx, sites.PromoteOptions{Key: key})
		if Must(t, err); p.AtSource.NoncurrentVersions != 2 || p.AtSource.RetainedObjects != 1 || fmt.Sprint(p.Unfinished) != "[large]" {
			t.Errorf("%+v stay, and %q are unfinished", p.AtSource, p.Unfinished)
		}
		wantError(t, p.Run(ctx, nil), "such as large, had no complete point")
		if Must(t, checkStored(t, target.clientAs(app), bucket, "three")); !isPublic() {
			t.Error("the object's ACL is void after the promotion")
		}

		source.store("large", "small")
		target.awaitStored("large", "small")
		rotated, err := target.admin.AddKey(ctx, "app", app.AccessKey)
		target.interrupted(func(ctx context.Context, o sites.Operator) error {
			return promoteAll(ctx, o, sites.PromoteOptions{Key: key})
		})
		Must(t, cmp.Or(err, checkStored(t, target.clientAs(rotated), "large", "small")))
	})
}

func TestDrillDisturbsNeitherSite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		source.store(bucket, "one")
		Must(t, source.sendAll())
		wantError(t, source.operator().Drill(t.Context(), source.awaitSent(), "clone"), "not the target")
		m := target.awaitState(api.MirrorReceiving)
		target.interrupted(func(ctx context.Context, o sites.Operator) error { return o.Drill(ctx, m, "clone") })
		Must(t, checkStored(t, target.admin, "clone", "one"))
		target.store("clone", "tested")
		if err := target.operator().Drill(t.Context(), m, "clone"); !object.IsKind(err, object.KindBucketExists) {
			t.Errorf("a second drill: %v", err)
		}
		source.store(bucket, "two")
		target.awaitStored(bucket, "two")
		Must(t, checkStored(t, target.admin, "clone", "tested"))
		if m := source.awaitSent(); m.LastError != "" || strings.Contains(fmt.Sprint(target.snapshots()), "drill") {
			t.Errorf("the mirror is %+v, and its target has %q", m, target.snapshots())
		}
	})
}

func TestUsersOfTheActiveSiteCannotHarmTheOneThatStandsBy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		main, dr, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, shared, administer := t.Context(), main.addApplication("shared"), api.Grant{Bucket: api.AllBuckets, Role: "owner"}
		Must(t, errors.Join(main.admin.Grant(ctx, "shared", administer), second(main.admin.CreateBucket(ctx, "owned", "shared")), main.sendAll()))
		Must(t, main.admin.SetPolicy(ctx, "owned", []byte(`{"Statement":[{"Effect":"Allow","Principal":{"AWS":"shared"},"Action":"s3:*","Resource":"arn:aws:s3:::owned"}]}`)))
		own := dr.addApplication("own")
		Must(t, dr.admin.Grant(ctx, "own", administer))
		for _, pair := range [][2]*site{{main, dr}, {dr, main}} {
			from, to := pair[0], pair[1]
			Must(t, errors.Join(from.sendAll(), from.demoteAll(), to.promoteAll(sites.PromoteOptions{Key: key}), second(to.clientAs(shared).Users(ctx))))
			guest := from.clientAs(shared)
			for what, err := range map[string]error{"ending a mirror": guest.RemoveMirror(ctx, "owned"), "adding a user": guest.AddUser(ctx, "more"),
				"what its policy allows in S3": auth.New(from.node()).Permit(ctx, auth.Identity{User: "shared", AccessKey: shared.AccessKey}, auth.Own,
					policy.Request{Action: "s3:PutLifecycleConfiguration", Bucket: "owned"}),
				"ending a schedule": guest.SetSnapshotSchedule(ctx, "owned", api.SnapshotSchedule{}), "creating a bucket": second(guest.CreateBucket(ctx, "more", ""))} {
				if !object.IsKind(err, object.KindPermission) {
					t.Errorf("%s: %v", what, err)
				}
			}
		}
		wantError(t, second(dr.clientAs(shared).SealedConfiguration(ctx, "")), "stands by")
		Must(t, dr.admin.Grant(ctx, "shared", api.Grant{Bucket: api.AllBuckets, Role: "read"}))
		sealed, err := dr.clientAs(shared).SealedConfiguration(ctx, "")
		Must(t, cmp.Or(err, second(dr.clientAs(own).Users(ctx))))
		saved, err := clusterconfig.Open(sealed, key)
		if Must(t, err); strings.Contains(string(main.configuration().JSON())+string(saved.JSON()), own.SecretKey) {
			t.Error("the first site knows the key of the second's administrator")
		}
	})
}

func TestWayBackAfterTheSecondSiteHasDeletedAndExcludedBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		main, dr, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, app := t.Context(), main.addApplication("app")
		main.store("released", "one")
		main.store("stays", "two")
		main.store(bucket, "three")
		Must(t, main.sendAll())
		dr.awaitStored("released", "one")
		dr.awaitStored("stays", "two")
		dr.awaitStored(bucket, "three")
		main.awaitSent()
		Must(t, errors.Join(dr.promoteAll(sites.PromoteOptions{Key: key}), dr.admin.RemoveMirror(ctx, "released")))
		wantError(t, dr.sendAll("released"), "writable at the target")
		main.store(bucket, "unsent")
		wantError(t, main.demoteAll(), "stay writable here: released")
		if m := main.awaitState(api.MirrorReceiving); m.Saved == "" {
			t.Errorf("no snapshot has the unsent change: %+v", m)
		}
		rotated, err := dr.admin.AddKey(ctx, "app", app.AccessKey)
		Must(t, errors.Join(err, dr.sendAll("released", "stays"), dr.demoteAll(), dr.promoteAll(sites.PromoteOptions{Key: key}))) // called off
		Must(t, checkStored(t, dr.clientAs(rotated), bucket, "three"))
		dr.store("new", "four")
		main.awaitStored("new", "four")
	})
}

func TestPromotionTurnsOffLifecycleRulesThatTheSourceLacks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1, S3: true})
		source.store(bucket, "kept")
		Must(t, source.sendAll())
		target.awaitStored(bucket, "kept")
		Must(t, second(target.admin.SetLifecycle(t.Context(), bucket, []api.LifecycleRule{{ID: "outdated", Date: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)}})))
		target.interrupted(func(ctx context.Context, o sites.Operator) error {
			err := promoteAll(ctx, o, sites.PromoteOptions{Key: key})
			m, _ := target.admin.Mirror(t.Context(), bucket)
			if rules := target.configuration().Buckets[bucket].Lifecycle; m.State != api.MirrorReceiving && !rules[0].Off {
				t.Fatalf("the bucket is %s with the rules %+v", m.State, rules)
			}
			return err
		})
		Must(t, checkStored(t, target.admin, bucket, "kept"))
	})
}

func TestPausedMirrorsSendNothingAndKeepNoCommandWaiting(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		Must(t, source.sendAll())
		source.store(bucket, "one")
		target.awaitStored(bucket, "one")
		Must(t, second(source.admin.PauseJob(t.Context(), "mirrors", true)))
		wantError(t, source.demoteAll(), "jobs resume mirrors")
		source.store(bucket, "two")
		time.Sleep(2 * time.Minute)
		Must(t, checkStored(t, target.admin, bucket, "one"))
		source.awaitFailure("paused")

		Must(t, second(source.admin.PauseJob(t.Context(), "mirrors", false)))
		Must(t, source.demoteAll())
		target.awaitStored(bucket, "two")
	})
}
