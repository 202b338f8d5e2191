package search

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	switchSites feature = "switch-sites"
	failOver    feature = "fail-over"

	ruleMirrorStuck = "a mirror does not catch up"
)

// siteChanges are what an operator does with a mirror while clients work.
var siteChanges = []action[func(w *world, source, target *site)]{
	{switchSites, func(w *world, source, target *site) { w.moveClients(source, target, switchSites) }},
	{failOver, func(w *world, source, target *site) { w.moveClients(source, target, failOver) }},
	{"drill", (*world).drill},
}

// estate is what a site had when it stopped being the source. It must keep what a mirror does not carry.
type estate map[*arena]*model.Tree

func (w *world) target() *site {
	if w.source.Load() == w.sites[0] {
		return w.sites[1]
	}
	return w.sites[0]
}

func (w *world) startMirror() {
	rng := w.rng("remotes")
	for i, s := range w.sites {
		key := s.addUser("far")
		var endpoints []string
		for _, address := range s.endpoints(rng) {
			endpoints = append(endpoints, "http://"+address)
		}
		must(w.t, errors.Join(s.admin.Grant(w.ctx, "far", api.Grant{Bucket: bucket, Role: "mirror"}),
			w.sites[1-i].admin.SetRemote(w.ctx, "other", api.NewRemote{Endpoints: endpoints, AccessKey: key.AccessKey, SecretKey: key.SecretKey})))
	}
	time.Sleep(2 * time.Second)                                                               // each node learns of the user by itself
	if w.sites[0].addMirror() && !w.has(upgrades) && !w.has(glutton) && w.adopts(wholeSite) { // the glutton would be a guest
		w.mirrorWholeSites()
	}
}

func (s *site) addMirror() bool {
	every := pick(s.rng("mirror interval"), 1.0, 3, 10)
	if s.whole != nil {
		return s.mirrorAll(every)
	}
	return s.persist("adding the mirror", func() error {
		_, err := s.admin.SetMirror(s.ctx, bucket, api.MirrorSettings{Remote: "other", RemoteBucket: bucket, EverySeconds: every, AllowUnencrypted: true,
			NoHistory: !s.adopts(mirrorHistory)})
		if object.IsKind(err, object.KindInvalid) && s.target().timeline.isUnsettled(time.Now()) { // the kind of any error of a remote
			err = object.Errorf(object.KindUnavailable, "%v", err)
		}
		return err
	})
}

// awaitMirror waits until the site's status of the mirror is as wanted.
func (s *site) awaitMirror(wanted func(api.Mirror) bool) bool {
	return s.eventually(ruleMirrorStuck, func() error {
		m, err := s.admin.Mirror(s.ctx, bucket)
		if err == nil && !wanted(m) {
			err = fmt.Errorf("at site %s it is %+v", s.name, m)
		}
		return err
	})
}

// awaitSent waits until the source has sent all that it has now. Every second new point began after this call.
func (s *site) awaitSent() bool {
	var successes []time.Time
	return s.awaitMirror(func(m api.Mirror) bool {
		if n := len(successes); n == 0 || !successes[n-1].Equal(m.LastSuccess) {
			successes = append(successes, m.LastSuccess)
		}
		if m.Failing {
			s.allowForExcess()
		}
		return len(successes) > 2 && m.Snapshot != "" && !m.Failing
	})
}

// allowForExcess lifts the target's quota if the source has more files than the same quota allows. Deletions
// can cause that, because no quota refuses their versions and delete markers.
func (s *site) allowForExcess() {
	target := s.target()
	if s.quota.Files == 0 || !s.mayKeep.Load() || target.quotaLifted.Load() {
		return
	}
	if b, err := s.admin.Bucket(s.ctx, bucket); err == nil && b.Usage != nil && b.Usage.Files > s.quota.Files {
		s.note("OPERATOR", "lifts the quota of site", target.name, "the source's files", b.Usage.Files)
		target.liftQuota()
	}
}

func (s *site) become(state api.MirrorState, request func(context.Context, string) (api.Mirror, error)) bool {
	s.note("OPERATOR", "site", s.name, "becomes", state)
	return s.persist("becoming "+string(state), func() error {
		_, err := request(s.ctx, bucket)
		return err
	}) && s.awaitMirror(func(m api.Mirror) bool { return m.State == state })
}

func (s *site) promote() bool { return s.become(api.MirrorPromoted, s.admin.PromoteMirror) }
func (s *site) demote() bool  { return s.become(api.MirrorReceiving, s.admin.DemoteMirror) }

func (w *world) changeSites(operating context.Context) {
	rng, deck := w.rng("site changes"), weighted(w.swarm, siteChanges)
	if w.has(tightQuota) && wait.Sleep(operating, upTo(rng, time.Minute)) != nil { // a switch lifts the quota
		return
	}
	for w.has(mirrors) && len(deck) > 0 && wait.Sleep(operating, 5*time.Second+upTo(rng, 20*time.Second)) == nil {
		change, source := pick(rng, deck...), w.source.Load()
		if source.awaitMirror(func(m api.Mirror) bool { return m.Snapshot != "" }) && w.targetTurn.Acquire(w.ctx, 1) == nil {
			w.use(change.feature)
			change.do(w, source, w.target())
			w.targetTurn.Release(1)
		}
	}
	if s := w.source.Load(); s != w.sites[0] && w.has(switchSites) && w.targetTurn.Acquire(w.ctx, 1) == nil {
		w.moveClients(s, w.sites[0], switchSites) // the first site then shows what it has kept
		w.targetTurn.Release(1)
	}
}

// auditTarget reads the target's point, which must be the source at some earlier instant.
func (w *world) auditTarget() {
	if !w.targetTurn.TryAcquire(1) {
		return
	}
	defer w.targetTurn.Release(1)
	target := w.target()
	if m, err := target.admin.Mirror(w.ctx, bucket); err == nil && m.Snapshot != "" {
		w.auditPoint(target, w.latestArenas())
	}
}

func (w *world) auditPoint(target *site, arenas []*arena) {
	if snap, ok := target.createSnapshot(); ok {
		target.auditSnapshot(snap, arenas, model.AnyTime, w.clock.Tick())
		target.deleteSnapshot(snap.Name)
	}
}

// drill promotes the target while the source serves, writes there, and ends that as the manual says.
func (w *world) drill(source, target *site) {
	if !target.promote() {
		return
	}
	w.auditPoint(target, w.latestArenas())
	key := w.unique("drill")
	_, err := restStore{target.admin}.put(w.ctx, key, key, condition{})
	if target.vet("writing in a drill", err); !target.demote() {
		return
	}
	if _, err := target.admin.Head(w.ctx, bucket, key, api.Conditions{}); err == nil {
		w.failf("a drill's write has outlasted it", "%s at site %s", key, target.name)
	}
}

// moveClients makes the target the source, by a planned switch or as if the source were lost.
func (w *world) moveClients(source, target *site, how feature) {
	if w.has(tightQuota) && !source.quotaLifted.Load() && source.awaitSent() { // what a site keeps from its time as the source counts too
		for _, s := range w.sites {
			s.liftQuota()
		}
	}
	promote, demote := target.promote, source.demote
	if w.whole != nil {
		if promote, demote = target.promoteAll, source.demoteAll; !source.addNewcomer(how == failOver) {
			return
		}
	}
	defer source.timeline.begin(string(how), nil, severe)()
	if how == switchSites && !demote() || !promote() || w.turns.Acquire(w.ctx, allTurns) != nil {
		return
	}
	defer w.turns.Release(allTurns)
	target.inheritVersioning(source)
	left := estate{}
	for _, a := range w.arenas.followed() {
		if how == switchSites {
			w.checkHistory(a, source, target)
		}
		if how == switchSites || a.isUsable() { // in the others, a late change could tear the read
			left[a] = source.audit(a, false)
		}
	}
	if how == failOver && !demote() {
		return
	}
	for _, a := range w.arenas.list() {
		w.continueAt(target, a, left[a], how == switchSites)
	}
	if source.estate = left; how == failOver || w.has(mirrorHistory) { // its unsent changes have left it, or the other site may delete them
		source.estate = nil
	}
	w.source.Store(target)
	target.addMirror()
}

// continueAt checks an arena at a site that was promoted, and has the model continue from there.
func (w *world) continueAt(s *site, a *arena, sent *model.Tree, planned bool) {
	var tree *model.Tree
	had := s.estate[a]
	if had == nil && a.abandoned.Load() || !s.persist("reading "+a.prefix, func() (err error) {
		tree, err = s.readArena(a, false)
		return err
	}) {
		return
	}
	if had != nil {
		s.checkEstate(a, had, tree)
	}
	if a.abandoned.Load() {
		return
	}
	point := &model.Tree{Files: tree.Files, Renumbered: true, NoSecrets: !planned || !w.carriesHistory()}
	if !planned {
		a.noteAudit("the point at site "+s.name, point, model.AnyTime, w.clock.Tick())
	} else if sent == nil || !w.wantSame("a planned switch has lost a change", a.prefix+" at site "+s.name, sent, point) {
		return
	}
	if a.unreported.Store(true); len(tree.Files) == 0 {
		a.abandon("a switch of sites", w.clock.Tick())
	} else {
		a.reset("a switch of sites", tree, w.clock.Tick())
	}
}

// checkEstate checks the table of "Going back" in docs/operate/mirror.md.
func (s *site) checkEstate(a *arena, had, now *model.Tree) {
	const rule = "a site has lost what its mirror does not carry"
	for key, versions := range had.Versions {
		for _, data := range versions {
			if data != "" && now.Versions != nil && s.versioned.Load() && !now.Has(data) && !model.IsSecret(key) {
				s.failf(rule, "at site %s, %s lacks the version %s\nbefore\n%vafter\n%v", s.name, a.prefix+key, model.Describe(data), had, now)
			}
		}
	}
	for key, f := range had.Files {
		if model.IsSecret(key) && now.Files[key].Data != f.Data && !s.isSetAside(a.prefix+key, f.Data) {
			s.failf(rule, "at site %s, %s is neither there nor in a snapshot", s.name, a.prefix+key)
		}
	}
}

// isSetAside reports whether a snapshot keeps an object with a customer's key that a point has displaced.
func (s *site) isSetAside(key, data string) (found bool) {
	s.persist("looking for "+key, func() error {
		all, err := s.admin.Snapshots(s.ctx, bucket, false)
		for _, snap := range all {
			if strings.HasPrefix(snap.Name, "sse-c-") && err == nil {
				var kept fetched
				kept, err = s.gateway.get(s.ctx, api.SnapshotsDir+"/"+snap.Name+"/"+key, 0, 0)
				found, err = found || kept.data == data, ignoring(err, object.KindNotFound)
			}
		}
		return err
	})
	return found
}

func (s *site) liftQuota() {
	s.persist("lifting the quota", func() error {
		_, err := s.admin.SetQuota(s.ctx, bucket, api.Quota{Bytes: 1 << 30})
		return err
	})
	s.quotaLifted.Store(true)
}

// checkMirror waits until the target has all, and compares the sites.
func (w *world) checkMirror() {
	if !w.has(mirrors) {
		return
	}
	w.note("PHASE mirror")
	source, target, start := w.source.Load(), w.target(), w.clock.Tick()
	if !source.awaitSent() {
		return
	}
	if snap, ok := target.createSnapshot(); ok {
		for a, copied := range target.auditSnapshot(snap, w.arenas.followed(), start, w.clock.Tick()) {
			if original := source.audit(a, false); original != nil {
				w.wantSame("a target differs from its source", a.prefix+" at site "+target.name, original, copied)
				w.checkHistory(a, source, target)
			}
		}
	}
	source.persist("verifying the mirror", func() error {
		_, err := source.admin.VerifyMirror(w.ctx, bucket, func(line api.MirrorCheck) error {
			if line.Difference != nil {
				w.failf("mirror verify finds a difference", "%+v", *line.Difference)
			}
			return nil
		})
		return err
	})
}
