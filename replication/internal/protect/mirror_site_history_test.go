package protect_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestSwitchesAndRestoresNeverLetAnyoneBackIn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newHistory(t)
		for range 12 {
			h.changeAccess()
		}
		events := []func(){h.switchSites, h.rehearse, h.failOver, h.save, h.restore, h.applyOldExport, h.grantAtStandby}
		for range 2 {
			for _, i := range h.rng.Perm(len(events)) {
				h.changeBuckets()
				h.changeAccess()
				h.changeAccess()
				h.send()
				events[i]()
				h.check()
			}
		}
		h.restoreElsewhere()
	})
}

// Few names make them return, and collide with those of the sites' own users.
var (
	userNames   = []string{"ana", "bo", "cy", "dee"}
	bucketNames = []string{"one", "two", "three"}
)

const local = "local" // the bucket that the second site keeps to itself

// history is a random sequence of events at two sites, beside its model.
type history struct {
	t    *testing.T
	rng  *rand.Rand
	key  *clusterconfig.Key
	log  []string
	last int // number

	// active serves, or in a rehearsal is the site whose buckets the other follows.
	active, standby *modelledSite
	keys            modelKeys
	clients         map[siteKey]*api.Client
	// sent has the configurations that the standby has received since it last served, by ID.
	sent map[uint64]modelConfiguration

	backups *backup.Dir
	saved   []savedState
}

type modelledSite struct {
	*site
	modelSite
	name string
}

type siteKey struct {
	site *modelledSite
	key  int
}

// savedState is one run of a backup.
type savedState struct {
	configuration modelConfiguration
	document      *clusterconfig.Document
	snapshots     map[string]backup.Snapshot
}

func newHistory(t *testing.T) *history {
	first, second, key := newSitePair(t, simcluster.Options{Nodes: 1})
	h := &history{t: t, rng: testrand.New(t), key: key, keys: modelKeys{}, clients: map[siteKey]*api.Client{}, sent: map[uint64]modelConfiguration{}}
	h.active, h.standby = newModelledSite(first, "first"), newModelledSite(second, "second")
	h.active.serves = true
	var err error
	h.backups, err = backup.Create(t.TempDir())
	h.must(errors.Join(err, first.admin.DeleteBucket(t.Context(), bucket)))
	t.Cleanup(func() {
		h.backups.Close()
		if t.Failed() {
			t.Log("the history:\n" + strings.Join(h.log, "\n"))
		}
	})
	h.standby.localOwner = h.addOwnUser(h.standby, "ana", "")
	h.addOwnUser(h.standby, "bo", "owner")
	_, err = second.admin.CreateBucket(t.Context(), local, "ana")
	h.must(err)
	h.changeBuckets()
	return h
}

func newModelledSite(s *site, name string) *modelledSite {
	return &modelledSite{site: s, name: name, modelSite: modelSite{removed: map[int]bool{}, own: map[int]string{}, granted: map[[2]int]bool{},
		localOwner: -1, served: modelConfiguration{map[string]modelUser{}, map[string]modelBucket{}}}}
}

func (h *history) must(err error) {
	h.t.Helper()
	Must(h.t, err)
}

func (h *history) note(format string, args ...any) {
	h.log = append(h.log, fmt.Sprintf(format, args...))
}

func (h *history) number() int {
	h.last++
	return h.last
}

func pick[T any](h *history, list []T) T { return list[h.rng.IntN(len(list))] }

func namesOf[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// addKey gives a user a key, in place of another unless that is 0.
func (h *history) addKey(s *modelledSite, user string, instead int) int {
	made, err := s.admin.AddKey(h.t.Context(), user, h.keys[instead].AccessKey)
	h.must(err)
	key := h.number()
	h.keys[key] = made
	return key
}

func (h *history) grant(s *modelledSite, user, bucket, role string) {
	h.note("%s: %s gets the role %s in %s", s.name, user, role, bucket)
	h.must(s.admin.Grant(h.t.Context(), user, api.Grant{Bucket: api.Name(bucket), Role: role}))
}

func (h *history) addOwnUser(s *modelledSite, name, role string) (key int) {
	h.must(s.admin.AddUser(h.t.Context(), name))
	key = h.addKey(s, name, 0)
	s.own[key] = role
	if role != "" {
		h.grant(s, name, api.AllBuckets, role)
	}
	return key
}

func (h *history) changeAccess() { h.changeAccessAt(h.active) }

// changeAccessAt makes a random change of a user, a key, a role or a policy.
func (h *history) changeAccessAt(s *modelledSite) {
	ctx, c, name := h.t.Context(), s.served, pick(h, userNames)
	u, exists := c.users[name]
	switch choice := h.rng.IntN(9); {
	case !exists:
		if err := s.admin.AddUser(ctx, name); object.IsKind(err, object.KindExists) { // an own user, or a disabled one
			return
		}
		u = modelUser{h.number(), []int{h.addKey(s, name, 0)}, map[int]string{}}
		h.note("%s: adds %s with key %d", s.name, name, u.keys[0])
	case choice == 0 && len(u.keys) > 0: // only its keys identify it
		h.note("%s: removes %s", s.name, name)
		h.must(s.admin.RemoveUser(ctx, name))
		s.removed[u.id] = true
		delete(c.users, name)
		return
	case choice == 1 && len(u.keys) > 0:
		s.removed[u.keys[0]] = true
		u.keys = append(u.keys[1:], h.addKey(s, name, u.keys[0]))
		h.note("%s: rotates a key of %s, who has %v", s.name, name, u.keys)
	case choice == 2 && len(u.keys) > 1:
		h.note("%s: removes key %d of %s", s.name, u.keys[0], name)
		h.must(s.admin.RemoveKey(ctx, name, h.keys[u.keys[0]].AccessKey))
		s.removed[u.keys[0]], u.keys = true, u.keys[1:]
	case choice <= 2:
		u.keys = append(u.keys, h.addKey(s, name, 0))
		h.note("%s: adds a key to %s, who has %v", s.name, name, u.keys)
	case choice == 3 || len(c.buckets) == 0:
		role := pick(h, []string{"none", "none", "read", "owner"})
		h.grant(s, name, api.AllBuckets, role)
		u.roles[allBuckets] = strings.TrimPrefix(role, "none")
	case choice <= 5:
		bucket, role := pick(h, namesOf(c.buckets)), pick(h, []string{"none", "read", "write"})
		h.grant(s, name, bucket, role)
		u.roles[c.buckets[bucket].id] = strings.TrimPrefix(role, "none")
	default:
		h.changePolicy(s, pick(h, namesOf(c.buckets)), pick(h, []string{"", "*", name}))
	}
	c.users[name] = u
}

func (h *history) changePolicy(s *modelledSite, bucket, principal string) {
	h.note("%s: the policy of %s admits %q", s.name, bucket, principal)
	b := s.served.buckets[bucket]
	b.public, b.reader = principal == "*", principal
	s.served.buckets[bucket] = b
	if principal == "" {
		h.must(s.admin.DeletePolicy(h.t.Context(), bucket))
		return
	}
	h.must(s.admin.SetPolicy(h.t.Context(), bucket, allowing(principal, bucket)))
}

func allowing(principal, bucket string) []byte {
	return fmt.Appendf(nil, `{"Statement":[{"Effect":"Allow","Principal":{"AWS":%q},"Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/*"}]}`, principal, bucket)
}

// changeBuckets creates a bucket, or deletes one and perhaps creates another of its name.
func (h *history) changeBuckets() {
	s, name := h.active, pick(h, bucketNames)
	c := s.served
	if _, exists := c.buckets[name]; exists {
		h.deleteBucket(name)
		if h.rng.IntN(3) == 0 {
			return
		}
	}
	b := modelBucket{id: h.number(), owner: pick(h, append(namesOf(c.users), "root"))}
	h.note("%s: creates %s for %s", s.name, name, b.owner)
	h.must(second(s.admin.CreateBucket(h.t.Context(), name, b.owner)))
	s.store(name, fmt.Sprint(b.id))
	c.buckets[name] = b
	if h.rng.IntN(2) == 0 {
		h.changePolicy(s, name, "*")
	}
}

func (h *history) deleteBucket(name string) {
	ctx, s := h.t.Context(), h.active
	h.note("%s: deletes %s", s.name, name)
	list, err := s.admin.Snapshots(ctx, name, false)
	for _, snapshot := range list {
		if !snapshot.Mirror {
			err = errors.Join(err, s.admin.DeleteSnapshot(ctx, name, snapshot.Name))
		}
	}
	h.must(errors.Join(err, s.admin.Delete(ctx, name, "file", api.Conditions{}), s.admin.DeleteBucket(ctx, name)))
	delete(s.served.buckets, name)
}

// send returns once the standby has everything.
func (h *history) send() {
	simcluster.Eventually(h.t, "a site round", func() error { return h.active.sendAll(local) })
	for name, b := range h.active.served.buckets {
		h.standby.awaitStored(name, fmt.Sprint(b.id))
	}
	site, err := h.standby.admin.Site(h.t.Context())
	h.must(err)
	h.sent[site.Configurations[len(site.Configurations)-1].ID] = h.active.served.clone()
}

// promote has the standby serve, with a configuration or else the latest. known are the removals that it has been sent.
func (h *history) promote(id uint64, c modelConfiguration, known map[int]bool) {
	s, prune := h.standby, h.rng.IntN(3) == 0
	h.note("%s: is promoted with configuration %d, prune: %t", s.name, id, prune)
	h.must(s.promoteAll(sites.PromoteOptions{Key: h.key, Configuration: id, Options: clusterconfig.Options{Prune: prune}}))
	maps.Copy(s.removed, known)
	s.serves, s.served = true, c.without(s.removed).among(h.active.served.buckets)
	clear(s.granted)
}

func (h *history) demote(s *modelledSite) {
	h.note("%s: is demoted", s.name)
	h.must(s.demoteAll())
	s.serves = false
}

func (h *history) swap() {
	h.active, h.standby = h.standby, h.active
	clear(h.sent)
}

func (h *history) switchSites() {
	h.demote(h.active)
	h.check()
	h.promote(0, h.active.served, h.active.removed)
	h.swap()
	if len(h.standby.own) == 0 {
		h.addOwnUser(h.standby, "own", "read")
	}
	h.send()
}

// rehearse promotes the standby with any of its configurations, changes something there, and undoes that.
func (h *history) rehearse() {
	site, err := h.standby.admin.Site(h.t.Context())
	h.must(err)
	kept := slices.DeleteFunc(site.Configurations, func(c api.SiteConfiguration) bool { return h.sent[c.ID].users == nil })
	id := pick(h, kept).ID
	h.promote(id, h.sent[id], h.active.removed)
	h.check()
	h.changeAccessAt(h.standby)
	h.changeAccessAt(h.standby)
	h.demote(h.standby)
	h.changeAccess()
	h.send()
}

// failOver promotes the standby while the active site is cut off, and makes a change that it cannot send.
func (h *history) failOver() {
	sent, known := h.active.served.clone(), maps.Clone(h.active.removed)
	h.standby.link.whileClosed(func() {
		h.changeAccess()
		h.promote(0, sent, known)
	})
	h.check()
	h.changeAccessAt(h.standby)
	h.demote(h.active)
	h.swap()
	h.send()
}

func (h *history) grantAtStandby() {
	s := h.standby
	if len(s.served.users) == 0 || len(h.active.served.buckets) == 0 {
		return
	}
	user, bucket := pick(h, namesOf(s.served.users)), pick(h, namesOf(h.active.served.buckets))
	h.grant(s, user, bucket, "read")
	s.granted[[2]int{s.served.users[user].id, h.active.served.buckets[bucket].id}] = true
}

func (h *history) save() {
	ctx, s := h.t.Context(), h.active
	h.note("%s: is backed up", s.name)
	h.must(h.backups.NoteDeletions(ctx, s.admin))
	state := savedState{s.served.clone(), s.site.configuration(), map[string]backup.Snapshot{}}
	for name := range s.served.buckets {
		var err error
		state.snapshots[name], _, err = h.backups.Backup(ctx, s.admin, name, backup.Options{})
		h.must(err)
	}
	h.saved = append(h.saved, state)
}

// restoreInto restores some buckets with the configuration of a backup, and the removals of the later ones.
func (h *history) restoreInto(s *modelledSite, saved int, buckets ...string) {
	ctx, state := h.t.Context(), h.saved[saved]
	takeover := clusterconfig.Takeover{From: state.document, Arrived: map[string]string{}, Deleted: map[string]bool{}}
	for _, later := range h.saved[saved+1:] {
		takeover.Removed = append(takeover.Removed, later.document.Origin.Removed...)
	}
	for _, name := range buckets {
		_, err := h.backups.Restore(ctx, s.admin, state.snapshots[name], name, backup.Options{Configures: true, Private: true})
		h.must(err)
		takeover.Arrived[name] = name
		takeover.Deleted[name], err = h.backups.WasDeleted(state.snapshots[name])
		h.must(err)
	}
	here, err := clusterconfig.Inspect(ctx, s.admin)
	h.must(err)
	h.must(here.Restore(takeover).Apply(ctx, s.admin))
}

// restore deletes a bucket, and restores it with its configuration into the cluster that it came from.
func (h *history) restore() {
	s := h.active
	if len(s.served.buckets) == 0 {
		return
	}
	name := pick(h, namesOf(s.served.buckets))
	h.save()
	saved, b := len(h.saved)-1, s.served.buckets[name]
	h.changeAccess()
	h.changeAccess()
	h.deleteBucket(name)
	if h.rng.IntN(2) == 0 {
		h.save()
		b.public = false
	}
	h.note("%s: restores %s", s.name, name)
	h.restoreInto(s, saved, name)
	b.id = h.number() // so nobody has a role in it
	s.store(name, fmt.Sprint(b.id))
	s.served.buckets[name] = b
	h.send()
}

// applyOldExport applies the users and keys that the active site's configuration has once had. It changes
// nothing: each of them is still there, or was removed.
func (h *history) applyOldExport() {
	s := h.active
	old := s.site.configuration()
	h.changeAccess()
	h.changeAccess()
	h.changeAccess()
	file := clusterconfig.New()
	for name, u := range old.Users {
		file.Users[name] = clusterconfig.User{Keys: u.Keys}
	}
	h.note("%s: applies an old export", s.name)
	here, err := clusterconfig.Inspect(h.t.Context(), s.admin)
	h.must(err)
	plan, err := here.Compare(file, clusterconfig.Options{})
	h.must(err)
	h.must(plan.Apply(h.t.Context(), s.admin))
	h.send()
}

// restoreElsewhere restores an earlier backup of the active site into a new cluster.
func (h *history) restoreElsewhere() {
	h.save()
	saved := len(h.saved) - 1
	for range 4 {
		h.changeAccess()
	}
	h.changeBuckets()
	h.save()
	fresh := newModelledSite(newSite(h.t, simcluster.Options{Nodes: 1}), "new")
	h.must(fresh.admin.DeleteBucket(h.t.Context(), bucket))
	state := h.saved[saved]
	h.note("new: restores the backup before the last")
	h.restoreInto(fresh, saved, namesOf(state.snapshots)...)
	fresh.serves, fresh.served = true, state.configuration.without(h.active.removed)
	for name, b := range fresh.served.buckets {
		b.public = b.public && h.active.served.buckets[name].id == b.id
		fresh.served.buckets[name] = b
	}
	fresh.own = h.active.own // a backup has them too
	time.Sleep(policyCache)
	h.checkSite(fresh, fresh.served.buckets)
}

// policyCache is longer than a node caches a bucket's policy.
const policyCache = 6 * time.Second

// check tries every key that has ever existed, and none, on every bucket at both sites.
func (h *history) check() {
	time.Sleep(policyCache)
	for _, s := range []*modelledSite{h.active, h.standby} {
		if s.serves {
			h.checkSite(s, s.served.buckets)
		} else {
			h.checkSite(s, h.active.served.buckets)
		}
	}
}

func (h *history) checkSite(s *modelledSite, live map[string]modelBucket) {
	ctx := h.t.Context()
	for name, b := range live {
		h.must(checkStored(h.t, s.admin, name, fmt.Sprint(b.id)))
	}
	buckets, err := s.admin.Buckets(ctx)
	h.must(err)
	for _, key := range append(slices.Sorted(maps.Keys(h.keys)), 0) {
		c := h.client(s, key)
		for _, b := range buckets {
			name := string(b.Name)
			_, err := c.Head(ctx, name, "file", api.Conditions{})
			h.compare(s, key, "read "+name, err, s.mayRead(key, live[name], name == local))
		}
		h.compare(s, key, "administer", second(c.Users(ctx)), s.mayAdminister(key))
	}
}

func (h *history) client(s *modelledSite, key int) *api.Client {
	at := siteKey{s, key}
	if h.clients[at] == nil && key == 0 {
		h.clients[at] = s.Client(sim.Net(h.t).Local, api.ClientOptions{})
	} else if h.clients[at] == nil {
		h.clients[at] = s.clientAs(h.keys[key])
	}
	return h.clients[at]
}

func (h *history) compare(s *modelledSite, key int, action string, err error, want bool) {
	h.t.Helper()
	refused := object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindUnauthenticated)
	if !refused && err != nil && !object.IsKind(err, object.KindNotFound) || refused == want {
		h.t.Fatalf("at the %s site, key %d may %s: want %t, got %v\nthe model has %+v", s.name, key, action, want, err, s.modelSite)
	}
}
