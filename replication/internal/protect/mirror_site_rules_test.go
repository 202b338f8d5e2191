package protect_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the cases of the rules in docs/operate/sites.md that the random histories lack.

func (s *site) anonymous() *api.Client { return s.Client(sim.Net(s.t).Local, api.ClientOptions{}) }

func wantRefusal(t *testing.T, what string, err error) {
	t.Helper()
	if !object.IsKind(err, object.KindPermission) && !object.IsKind(err, object.KindUnauthenticated) {
		t.Errorf("%s: got %v, want a refusal", what, err)
	}
}

// rehearse promotes a site, and undoes that.
func (s *site) rehearse(key *clusterconfig.Key) {
	s.t.Helper()
	Must(s.t, s.promoteAll(sites.PromoteOptions{Key: key}))
	Must(s.t, s.demoteAll())
}

// switchAllTo makes a planned switch, and has the other site send.
func (s *site) switchAllTo(other *site, key *clusterconfig.Key) {
	s.t.Helper()
	Must(s.t, s.demoteAll())
	Must(s.t, other.promoteAll(sites.PromoteOptions{Key: key}))
	Must(s.t, other.sendAll())
}

// outdatedStandby returns a target that has a public policy and a user from a rehearsal, which the source has
// ended since.
func outdatedStandby(t *testing.T) (target *site, app api.Credentials) {
	source, target, key := newSitePair(t, simcluster.Options{Nodes: 1, S3: true})
	ctx, app := t.Context(), source.addApplication("app")
	source.store(bucket, "public")
	Must(t, errors.Join(source.admin.Grant(ctx, "app", api.Grant{Bucket: api.AllBuckets, Role: "owner"}), source.admin.SetPolicy(ctx, bucket, allowing("*", bucket)), source.sendAll()))
	target.awaitStored(bucket, "public")
	target.rehearse(key)
	Must(t, errors.Join(source.admin.DeletePolicy(ctx, bucket), source.admin.RemoveUser(ctx, "app")))
	Must(t, second(target.admin.SetLifecycle(ctx, bucket, []api.LifecycleRule{{ID: "outdated", Days: 1}})))
	source.store(bucket, "secret")
	target.awaitStored(bucket, "secret")
	wantRefusal(t, "an anonymous read at the standby", checkStored(t, target.anonymous(), bucket, "secret")) // which caches the policy
	return target, app
}

func TestNoWayOutOfAStandbyBringsOldAccessBack(t *testing.T) {
	for name, leave := range map[string]func(*site) error{
		"promotion without the configuration": func(s *site) error { return s.promoteAll(sites.PromoteOptions{NoConfiguration: true}) },
		"end of all mirrors":                  func(s *site) error { return second(s.operator().Remove(s.t.Context())) },
		"promotion of the bucket":             func(s *site) error { return second(s.admin.PromoteMirror(s.t.Context(), bucket)) },
		"end of its mirror":                   func(s *site) error { return s.admin.RemoveMirror(s.t.Context(), bucket) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				target, app := outdatedStandby(t)
				Must(t, leave(target))
				simcluster.Eventually(t, "a writable bucket", func() error {
					wantRefusal(t, "an anonymous read", checkStored(t, target.anonymous(), bucket, "secret"))
					return second(target.admin.Put(t.Context(), bucket, "other", strings.NewReader(""), api.PutOptions{}))
				})
				wantRefusal(t, "an anonymous read", checkStored(t, target.anonymous(), bucket, "secret"))
				wantRefusal(t, "the removed user's read", checkStored(t, target.clientAs(app), bucket, "secret"))
				if rules := target.configuration().Buckets[bucket].Lifecycle; len(rules) != 1 || !rules[0].Off {
					t.Errorf("the bucket is writable with the rules %+v", rules)
				}
				wantRefusal(t, "its administration", second(target.clientAs(app).Users(t.Context())))
			})
		})
	}
}

func TestPolicyThatIsSetAtTheStandbyAdmitsUntilItServes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx := t.Context()
		source.store(bucket, "one")
		acl := fmt.Appendf(nil, `{"bucket":"%s","grants":[{"to":"%s","permission":"READ"}]}`, source.inode(""), policy.Everybody)
		Must(t, source.admin.SetXattr(ctx, source.inode("file"), policy.ListAttribute, acl, false, false))
		Must(t, errors.Join(source.admin.SetPolicy(ctx, bucket, allowing("*", bucket)), source.sendAll()))
		target.awaitStored(bucket, "one")
		target.rehearse(key)
		file, err := target.admin.Resolve(ctx, bucket, "file")
		Must(t, err)
		wantRefusal(t, "the object's ACL", auth.New(target.node()).Permit(ctx, auth.Identity{}, auth.Read,
			policy.Request{Action: "s3:GetObject", Bucket: bucket, Key: "file", List: func() []byte { return file.Xattrs[policy.ListAttribute] }}))

		Must(t, target.admin.SetPolicy(ctx, bucket, allowing("*", bucket)))
		Must(t, checkStored(t, target.anonymous(), bucket, "one"))
		target.rehearse(key)
		wantRefusal(t, "the policy of an earlier standby", checkStored(t, target.anonymous(), bucket, "one"))
	})
}

func TestSharedProviderKeepsBothSitesRulesApart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, dr, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, issuer := t.Context(), testissuer.Start(t, sim.Net(t).Local.Env())
		rule := func(s *site, provider, group, bucket, role string) error {
			return s.admin.SetRule(ctx, provider, api.Rule{Claims: map[string]string{"groups": group}, Bucket: api.Name(bucket), Role: role})
		}
		signIn := func(s *site, group string) *api.Client {
			session, err := s.anonymous().SignIn(ctx, api.NewSession{IDToken: issuer.Token(testissuer.Claims{"sub": group, "groups": []string{group}})})
			Must(t, err)
			return s.clientAs(session.Credentials())
		}
		former := api.ProviderSettings{Issuer: testissuer.Start(t, sim.Net(t).Local.Env()).URL, ClientID: testissuer.ClientID}
		Must(t, errors.Join(dr.admin.SetProvider(ctx, "corp", former), dr.admin.RemoveProvider(ctx, "corp")))
		for name, s := range map[string]*site{"corp": first, "sso": dr} {
			Must(t, s.admin.SetProvider(ctx, name, api.ProviderSettings{Issuer: issuer.URL, ClientID: testissuer.ClientID, ClientSecret: "secret-of-" + name}))
			Must(t, rule(s, name, "admins", api.AllBuckets, "owner"))
		}
		first.store(bucket, "one")
		Must(t, errors.Join(rule(first, "corp", "editors", bucket, "read"), first.sendAll()))
		before := first.configuration().Providers

		first.switchAllTo(dr, key)
		editor := signIn(dr, "editors")
		Must(t, checkStored(t, editor, bucket, "one"))
		here, err := clusterconfig.Inspect(ctx, dr.admin)
		Must(t, err)
		file := &clusterconfig.Document{Format: clusterconfig.Format, Providers: map[string]clusterconfig.Provider{"corp": {Settings: here.Providers["corp"].Settings, Rules: before["corp"].Rules}}}
		if plan, err := here.Compare(file, clusterconfig.Options{}); err != nil || len(plan.Changes) > 0 {
			t.Errorf("applying the first site's rules would make them the second's own: %v, %v", plan, err)
		}
		wantRefusal(t, "a session at the first site", second(signIn(first, "admins").Users(ctx)))
		dr.switchAllTo(first, key)
		wantRefusal(t, "a session of the second site's time", checkStored(t, editor, bucket, "one"))
		Must(t, second(signIn(dr, "admins").Users(ctx)))
		if after := first.configuration().Providers; fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("the first site's providers were %+v, and are %+v", before, after)
		}
	})
}

func TestThereAndBackChangesNoSetting(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, dr, key := newSitePair(t, simcluster.Options{Nodes: 1, S3: true})
		ctx := t.Context()
		first.store("edited", "one")
		first.store(bucket, "two")
		first.addApplication("app")
		own := dr.addOwnUser("own")
		for _, name := range []string{bucket, "edited"} {
			Must(t, second(first.admin.SetLifecycle(ctx, name, []api.LifecycleRule{{ID: "old", Days: 30}})))
		}
		Must(t, errors.Join(first.admin.SetSnapshotSchedule(ctx, bucket, api.SnapshotSchedule{Weekly: 5}),
			first.admin.SetLimits(ctx, api.LimitsChange{User: api.AllUsers, Set: api.Limits{Buckets: new(int64(0))}}), first.sendAll()))
		before := first.configuration()

		first.switchAllTo(dr, key)
		if schedule, err := first.admin.SnapshotSchedule(ctx, bucket); schedule != (api.SnapshotSchedule{Hourly: 2, Weekly: 5}) {
			t.Errorf("the standby keeps the snapshots %+v: %v", schedule, err)
		}
		held := dr.configuration().Buckets["edited"].Lifecycle
		if len(held) != 1 || !held[0].Off {
			t.Fatalf("the second site has the rules %+v", held)
		}
		Must(t, second(dr.admin.SetLifecycle(ctx, "edited", held))) // so they are off by its choice
		Must(t, second(dr.clientAs(own).CreateBucket(ctx, "unlimited", "")))
		Must(t, dr.admin.DeleteBucket(ctx, "unlimited"))
		dr.switchAllTo(first, key)

		before.Buckets["edited"].Lifecycle[0].Off = true
		want, _ := before.YAML()
		if got, err := first.configuration().YAML(); string(got) != string(want) {
			t.Errorf("the configuration was\n%s\nand is\n%s%v", want, got, err)
		}
	})
}

func (s *site) addOwnUser(name string) api.Credentials {
	s.t.Helper()
	Must(s.t, s.admin.AddUser(s.t.Context(), name))
	key, err := s.admin.AddKey(s.t.Context(), name, "")
	Must(s.t, err)
	return key
}

func TestTermsOutlastARehearsal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx := t.Context()
		source.store(bucket, "one")
		Must(t, errors.Join(second(source.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 100 << 10})), source.sendAll()))
		target.awaitStored(bucket, "one")
		Must(t, second(target.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 3 << 20}))) // more than the terms
		target.rehearse(key)
		Must(t, second(source.admin.SetQuota(ctx, bucket, api.Quota{})))
		large := strings.Repeat("x", 2<<20)
		source.store(bucket, large)
		target.awaitStored(bucket, large)
	})
}

func TestRepeatedPromotionPrunesWhatItHasDisabled(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, dr, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, eve := t.Context(), first.addApplication("eve")
		first.store(bucket, "one")
		Must(t, first.sendAll())
		first.switchAllTo(dr, key)
		Must(t, dr.admin.DropUser(ctx, "eve")) // as 0.4.0 removes it
		dr.switchAllTo(first, key)
		wantRefusal(t, "the disabled user", checkStored(t, first.clientAs(eve), bucket, "one"))
		newcomer := first.addApplication("newcomer")
		Must(t, first.promoteAll(sites.PromoteOptions{Key: key, Options: clusterconfig.Options{Prune: true}}))
		wantError(t, first.admin.ChangeUser(ctx, "eve", api.UserChange{Disabled: new(false)}), "no user")
		Must(t, checkStored(t, first.clientAs(newcomer), bucket, "one"))
	})
}

func TestBothSitesSayThatBothServe(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, dr, key := newSitePair(t, simcluster.Options{Nodes: 1})
		Must(t, errors.Join(first.sendAll(), first.demoteAll()))
		p, err := dr.operator().PlanPromotion(t.Context(), sites.PromoteOptions{Key: key})
		if Must(t, err); p.OtherServes != "" {
			t.Errorf("a planned switch warns: %s", p.OtherServes)
		}
		Must(t, p.Run(t.Context(), nil))
		p, err = first.operator().PlanPromotion(t.Context(), sites.PromoteOptions{})
		if Must(t, err); p.OtherServes == "" {
			t.Error("the promotion does not see that the other site serves")
		}
		Must(t, p.Run(t.Context(), nil))
		wantError(t, first.sendAll(), "both sites are writable")
		dr.awaitFailure("both sites are writable")
	})
}

func TestPromotionNeitherOpensNorClosesABucketByLimits(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx := t.Context()
		for s, name := range map[*site]string{source: bucket, target: "own"} {
			s.store(name, "text")
			Must(t, s.admin.SetPolicy(ctx, name, allowing("*", name)))
		}
		Must(t, errors.Join(source.admin.SetLimits(ctx, api.LimitsChange{User: api.AllUsers, Set: api.Limits{Public: new(false)}}), source.sendAll()))
		target.awaitStored(bucket, "text")
		target.interrupted(func(ctx context.Context, o sites.Operator) error {
			err := promoteAll(ctx, o, sites.PromoteOptions{Key: key})
			time.Sleep(policyCache)
			wantRefusal(t, "the bucket that the source's limit has closed", checkStored(t, target.anonymous(), bucket, "text"))
			return err
		})
		Must(t, checkStored(t, target.anonymous(), "own", "text"))
	})
}

func TestEqualNamesNeverMerge(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, ana := t.Context(), source.addApplication("ana")
		source.addApplication("eve") // whom the ACLs of objects may name
		ownAna, ownEve := target.clientAs(target.addOwnUser("ana")), target.clientAs(target.addOwnUser("eve"))
		Must(t, errors.Join(second(ownAna.CreateBucket(ctx, "own", "")), source.admin.RemoveUser(ctx, "eve"), source.sendAll()))
		target.store("own", "private")
		source.awaitSent()
		Must(t, checkStored(t, ownAna, "own", "private")) // which caches its owner
		Must(t, target.promoteAll(sites.PromoteOptions{Key: key}))
		wantRefusal(t, "the other site's ana", checkStored(t, target.clientAs(ana), "own", "private"))
		Must(t, checkStored(t, ownAna, "own", "private"))
		if who, err := ownEve.WhoAmI(ctx); who.User != "eve-own" {
			t.Errorf("the own eve is %q: %v", who.User, err)
		}
	})
}
