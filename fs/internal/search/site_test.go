package search

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// opTimeout is for how long clients retry, as a mount does by default.
const opTimeout = 30 * time.Second

// site is a cluster with its bucket.
type site struct {
	*world
	name       string
	cluster    *simcluster.Cluster // only the nemesis changes it
	partitions int
	timeline   timeline
	// weak is the only node that loses data, so that the others can repair it. It is nil on a lone node.
	weak *simcluster.Node

	admin         *api.Client
	gateway       *s3Store // as root
	root, tenant  api.Credentials
	slow, glutton api.Credentials // the users with limits
	bucketRoot    object.InodeID
	quota         api.Quota
	empty         map[string]int // the records of the cluster before it had a bucket

	// versioned is set while versioning is known to be enabled. The others say that an operator has
	// begun to enable it, and to suspend it.
	versioned, mayKeep, suspended atomic.Bool
	upgrading, quotaLifted        atomic.Bool
	// shutsOut is set from the start of a demotion of all buckets until their promotion has ended.
	shutsOut atomic.Bool
	// expiring is held by the one job that has a lifecycle rule.
	expiring atomic.Bool

	snapshots snapshotShelf
	events    *receiver // nil without a webhook
	estate    estate

	mu      sync.Mutex // guards the fields below
	members []*simcluster.Node
	hosts   []*sim.Host // of the clients
}

func (w *world) startSites() {
	rng, nodes := w.rng("sites"), 3
	switch {
	case w.adopts(loneNode):
		nodes = 1
	case w.has(twoOfFive):
		nodes = maxNodes
	case w.adopts(spareNodes):
		nodes = pick(w.rng("nodes"), 4, 4, 5)
	}
	var quota api.Quota
	switch {
	case w.adopts(tightQuota):
		quota = pick(w.rng("quota"), api.Quota{Bytes: 200 << 10}, api.Quota{Bytes: 1 << 20}, api.Quota{Files: 150}, api.Quota{Bytes: 500 << 10, Files: 400})
	case w.adopts(wideQuota):
		quota.Bytes = 1 << 30
	}
	w.source.Store(w.startSite("a", nodes, quota, branch(rng)))
	if w.adopts(mirrors) {
		w.startSite("b", pick(rng, 1, 1, 1, min(nodes, 3), 3), quota, branch(rng))
		w.startMirror()
	}
	time.Sleep(2 * time.Second) // each node learns of the users by itself
}

func (w *world) startSite(name string, nodes int, quota api.Quota, rng *rand.Rand) *site {
	s := &site{world: w, name: name, partitions: 2 + rng.IntN(2), quota: quota}
	w.sites = append(w.sites, s)
	s.cluster = simcluster.Start(w.t, s.options(nodes, rng))
	if s.members = slices.Clone(s.cluster.Nodes); nodes > 1 {
		s.weak = s.members[rng.Uint64()%3]
	}
	if w.has(faultPoints) {
		s.timeline.begin(string(faultPoints), nil, harmless)
	}
	s.root = s.cluster.RootCredentials()
	s.admin, s.gateway = s.connect(sim.Net(w.t).Local.Env(), s.root, rng), s.newS3(sim.Net(w.t).Local, s.root, branch(rng))
	s.tenant, s.slow, s.glutton = s.addUser("tenant"), s.addUser(slowUser), s.addUser(string(glutton))
	s.empty = s.countRecords()
	s.makeBucket(rng)
	return s
}

func (s *site) options(nodes int, rng *rand.Rand) simcluster.Options {
	keys := filepath.Join(s.t.TempDir(), "keys")
	must(s.t, os.WriteFile(keys, []byte(sse.NewKey(time.Now())), 0o600))
	large, lease, segment := pick(rng, 2, 2, 6), pick(rng, 2*time.Second, 5*time.Second), pick[int64](rng, 1<<20, 4<<20)
	chunkSize := pick[int64](s.rng("chunks of "+s.name), 64<<10, 64<<10, 80_000, 128<<10)
	o := simcluster.Options{Nodes: nodes, Prefix: s.name, S3: true, Log: &s.log, Server: server.Options{RequireAuth: true},
		Env: func(e *inject.Env) { e.WALSegment, e.MemTable = segment, 2<<20 },
		Configure: func(c *replication.Config) {
			if c.Partitions, c.ChunkSize, c.EncryptionKeyFile = s.partitions, chunkSize, keys; s.adopts(shortLeases) {
				c.LeasePeriod = lease
			}
			if nodes == maxNodes && s.has(twoOfFive) {
				c.ReplicationFactor = maxNodes
			}
		}}
	if s.adopts(splits) {
		o.LargeDirectory = large
	}
	if s.upgrading.Store(s.adopts(upgrades)); s.upgrading.Load() {
		o.Protocol = formats.PreviousProtocol
	}
	return o
}

func (s *site) addUser(name string) api.Credentials {
	must(s.t, s.admin.AddUser(s.ctx, name))
	key, err := s.admin.AddKey(s.ctx, name, "")
	must(s.t, err)
	return key
}

var shards = api.Storage{Type: api.StorageRS, Data: 2, Parity: 2}

func (s *site) makeBucket(rng *rand.Rand) {
	settings := api.NewBucket{Name: bucket, Compression: pick(rng, "", "none", "zstd")}
	if len(s.members) > 3 && s.adopts(erasureCodes) {
		settings.Storage = &shards
	}
	b, err := s.admin.MakeBucket(s.ctx, settings)
	write := api.Grant{Bucket: bucket, Role: "write"}
	must(s.t, errors.Join(err, s.admin.Grant(s.ctx, "tenant", write), s.admin.Grant(s.ctx, slowUser, write)))
	if s.bucketRoot = object.InodeID(b.Root); s.quota != (api.Quota{}) {
		_, err = s.admin.SetQuota(s.ctx, bucket, s.quota)
		must(s.t, err)
	}
	if s.adopts(versioning) {
		_, err = s.admin.SetVersioning(s.ctx, bucket, true)
		must(s.t, err)
		s.mayKeep.Store(true)
		s.versioned.Store(true)
	}
	if s.adopts(encryption) {
		_, err = s.admin.SetEncryption(s.ctx, bucket, true)
		must(s.t, err)
	}
	if s.adopts(webhooks) {
		s.events = s.startReceiver()
	}
	s.cluster.AwaitPlan()
}

func (s *site) nodes() []*simcluster.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.members)
}

func (s *site) nodeHosts() (hosts []*sim.Host) {
	for _, n := range s.nodes() {
		hosts = append(hosts, n.Host)
	}
	return hosts
}

func (s *site) clientHosts() []*sim.Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.hosts)
}

func (s *site) newClientHost() *sim.Host {
	h := sim.Net(s.t).NewHost()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hosts = append(s.hosts, h)
	return h
}

// endpoints returns the addresses of the members in a random order.
func (s *site) endpoints(rng *rand.Rand) (addresses []string) {
	nodes := s.nodes()
	for _, i := range rng.Perm(len(nodes)) {
		addresses = append(addresses, nodes[i].API)
	}
	return addresses
}

// connect returns a REST client that knows all members.
func (s *site) connect(env inject.Env, user api.Credentials, rng *rand.Rand) *api.Client {
	c, err := api.NewClient(s.endpoints(rng), api.ClientOptions{Env: env, Authorize: user.Authorize(), RetryFor: opTimeout, Retries: math.MaxInt})
	if err != nil {
		panic(err)
	}
	s.t.Cleanup(c.Close)
	return c
}

// anyUser returns root, or the user who has only the bucket.
func (s *site) anyUser(rng *rand.Rand) (name string, key api.Credentials) {
	if !oneIn(rng, 3) && s.adopts(tenants) {
		return "tenant", s.tenant
	}
	return "root", s.root
}

// isTransient reports whether the faults so far can cause an error, and a later attempt may succeed.
func (s *site) isTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindCanceled, object.KindOverload, object.KindConflict:
		return true
	case object.KindNoSpace:
		return s.timeline.hasHad(time.Time{}, fullDisk, allDisksFull, tenantFillsDisks, failingDisk)
	case object.KindCorrupt:
		return s.timeline.hasHad(time.Time{}, damagedFiles, failingDisk)
	}
	return false
}

// isRefusal reports whether an error is one that the bucket's settings call for.
func (s *site) isRefusal(err error) bool {
	return object.IsKind(err, object.KindQuota) && s.has(tightQuota) || s.isShutOut(err) || s.lacksNodesForShards(err) ||
		object.IsKind(err, object.KindReadOnly) && s.timeline.hasHad(time.Now().Add(-opTimeout), switchSites, failOver)
}

// vet reports whether a request that should succeed has. It is a finding if neither faults nor settings
// explain the error.
func (s *site) vet(what string, err error) bool {
	if err != nil && !s.isTransient(err) && !s.isRefusal(err) {
		s.failf("an error has no cause", "%s at site %s: %v (%s)", what, s.name, err, object.KindOf(err))
	}
	return err == nil
}

// persist repeats a request for as long as faults make it fail, and reports whether it has succeeded.
func (s *site) persist(what string, request func() error) bool {
	var err error
	return s.eventually("a request fails for good", func() error {
		if err = request(); s.isTransient(err) {
			s.note("OPERATOR tries again", "what", what, "err", err)
			return fmt.Errorf("%s at site %s: %w", what, s.name, err)
		}
		return nil
	}) && s.vet(what, err)
}

// ignoring returns nil in place of an error of some kinds.
func ignoring(err error, kinds ...object.Kind) error {
	if err != nil && slices.Contains(kinds, object.KindOf(err)) {
		return nil
	}
	return err
}
