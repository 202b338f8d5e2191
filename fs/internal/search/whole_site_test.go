package search

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// wholeSites is the state of a world whose switches are those of a mirror of all buckets.
type wholeSites struct {
	key *clusterconfig.Key
	// newcomer is the name of the latest user, and of its bucket, both added just before a switch.
	newcomer    string
	credentials api.Credentials
}

func (s *site) operator() sites.Operator { return sites.Operator{Client: s.admin} }

// mirrorWholeSites has the bucket's mirror join one of all buckets.
func (w *world) mirrorWholeSites() {
	key, _, err := clusterconfig.NewKey()
	must(w.t, err)
	w.whole = &wholeSites{key: key}
	for _, s := range w.sites {
		must(w.t, s.admin.ChangeSite(w.ctx, api.SiteChange{Key: key.Public,
			Accept: &api.SiteTerms{User: "far", Buckets: 100, Quota: api.Quota{Bytes: 1 << 30, Files: 1 << 20}}}))
	}
	w.sites[0].addMirror()
}

// mirrorAll leaves out the buckets of the actors that stay at one site.
func (s *site) mirrorAll(every float64) bool {
	return s.eventually(ruleMirrorStuck, func() error {
		out, err := s.operator().Send(s.ctx, api.SiteMirror{Remote: "other", EverySeconds: every, AllowUnencrypted: true, Exclude: []string{"[^w]*"},
			NoHistory: !s.adopts(mirrorHistory)})
		if err == nil && out.Error != "" {
			err = fmt.Errorf("at site %s: %s", s.name, out.Error)
		}
		return err
	})
}

// addNewcomer replaces the newcomer. Before a failover it waits until that has been sent.
func (s *site) addNewcomer(awaitSent bool) bool {
	w := s.whole
	if w.newcomer != "" && !s.persist("deleting "+w.newcomer, func() error {
		return ignoring(cmp.Or(s.purge(w.newcomer, ""), s.admin.DeleteBucket(s.ctx, w.newcomer)), object.KindBucketNotFound)
	}) {
		return false
	}
	w.newcomer, w.credentials = s.unique("welcome"), api.NewCredentials()
	added := s.persist("adding "+w.newcomer, func() error {
		_, created := s.admin.CreateBucket(s.ctx, w.newcomer, w.newcomer)
		return cmp.Or(ignoring(created, object.KindBucketExists), ignoring(s.admin.AddUser(s.ctx, w.newcomer), object.KindExists),
			ignoring(s.admin.ImportKey(s.ctx, w.newcomer, w.credentials), object.KindExists))
	}) && s.persist("writing in "+w.newcomer, func() error {
		_, err := s.admin.Put(s.ctx, w.newcomer, "file", strings.NewReader(w.newcomer), api.PutOptions{})
		return err
	})
	return added && (!awaitSent || s.addMirror() && s.eventually(ruleMirrorStuck, func() error {
		_, err := s.target().admin.Head(s.ctx, w.newcomer, "file", api.Conditions{})
		return err
	}))
}

const ruleSwitchStuck = "a switch of all buckets does not end"

// isShutOut reports whether an error may be a standby's refusal of a tenant, to whom every inode is stale.
func (s *site) isShutOut(err error) bool {
	return s.shutsOut.Load() && s.has(tenants) && (object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindPermission))
}

func (s *site) demoteAll() bool {
	s.note("OPERATOR demotes all", "site", s.name)
	s.shutsOut.Store(true)
	return s.eventually(ruleSwitchStuck, func() error {
		d, err := s.operator().PlanDemotion(s.ctx)
		if err != nil {
			return err
		}
		return d.Run(s.ctx, nil)
	})
}

func (s *site) promoteAll() bool {
	s.note("OPERATOR promotes all", "site", s.name)
	promoted := s.eventually(ruleSwitchStuck, func() error {
		p, err := s.operator().PlanPromotion(s.ctx, sites.PromoteOptions{Key: s.whole.key})
		if err != nil {
			return err
		}
		s.expect(p.Plan)
		if err = p.Run(s.ctx, nil); errors.As(err, new(sites.PartialError)) && len(p.Unfinished) == 0 { // each site has its own tenants
			return nil
		}
		return err
	})
	s.shutsOut.Store(false)
	if promoted && s.has(tightQuota) { // the configuration may be older than the lifting
		s.liftQuota()
	}
	return promoted && s.checkNewcomer()
}

// expect tells the model of the versioning that a promotion is about to apply.
func (s *site) expect(plan *clusterconfig.Plan) {
	for _, c := range plan.Changes {
		if s.note("OPERATOR applies", "site", s.name, "change", c); c.Setting == "versioning" {
			if s.mayKeep.Store(true); c.New != bucketsettings.Enabled {
				s.suspended.Store(true)
				s.versioned.Store(false)
			}
		}
	}
}

func (s *site) checkNewcomer() bool {
	w := s.whole
	c := s.connect(sim.Net(s.t).Local.Env(), w.credentials, s.rng(w.newcomer))
	var found fetched
	read := s.persist("reading as "+w.newcomer, func() (err error) {
		found, err = restStore{c}.fetch(s.ctx, w.newcomer, "file", api.GetOptions{})
		return err
	})
	if read && found.data != w.newcomer {
		s.failf("a switch has changed a new bucket", "%s at site %s has %q", w.newcomer, s.name, found.data)
	}
	return read
}

func (s *site) removeAll() error {
	_, err := s.operator().Remove(s.ctx)
	return ignoring(err, object.KindNotFound)
}
