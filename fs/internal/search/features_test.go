package search

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
)

// feature is anything that a world has or lacks: a setting, a kind of client, a task, a fault, a fault
// point or a knob.
type feature string

// The features that last for as long as their world.
const (
	defaultMounts   feature = "default-mounts"
	writebackMounts feature = "writeback-mounts"
	syncMounts      feature = "sync-mounts"
	noDelegations   feature = "no-delegations"
	cacheDirs       feature = "cache-dirs"
	s3Clients       feature = "s3"
	restClients     feature = "rest"
	pinnedClients   feature = "pinned-clients"
	tenants         feature = "tenants"

	loneNode      feature = "lone-node"
	spareNodes    feature = "spare-nodes"
	upgrades      feature = "upgrade"
	splits        feature = "splits"
	shortLeases   feature = "short-leases"
	versioning    feature = "versioning"
	wideQuota     feature = "wide-quota"
	tightQuota    feature = "tight-quota"
	encryption    feature = "encryption"
	erasureCodes  feature = "erasure-codes"
	webhooks      feature = "webhooks"
	mirrors       feature = "mirror"
	wholeSite     feature = "whole-site"
	mirrorHistory feature = "mirror-history"
	snapshots     feature = "snapshots"

	largeFiles   feature = "large-files"
	heldLocks    feature = "held-locks"
	implicitDirs feature = "implicit-dirs"
	doubleFaults feature = "double-faults"
	busyOperator feature = "busy-operator"
	ambushes     feature = "ambushes"
	faultPoints  feature = "fault-points"
	smallSizes   feature = "small-sizes"
	replacements feature = "replace-node"
	leakCheck    feature = "leak-check"

	workerKills           feature = "worker-is-killed"
	workerKillsInAnOutage feature = "worker-is-killed-in-an-outage"
)

// chances has the share of the worlds that have each of those, and some actions.
var chances = map[feature]float64{
	defaultMounts: 0.7, writebackMounts: 0.7, syncMounts: 0.25, noDelegations: 0.25, cacheDirs: 0.2,
	s3Clients: 0.6, restClients: 0.7, pinnedClients: 0.7, tenants: 0.5,
	loneNode: 0.12, spareNodes: 0.3, upgrades: 0.12, splits: 0.4, shortLeases: 0.25,
	versioning: 0.4, wideQuota: 0.3, tightQuota: 0.25, encryption: 0.3, erasureCodes: 0.6,
	webhooks: 0.4, mirrors: 0.35, wholeSite: 0.5, mirrorHistory: 0.5, snapshots: 0.6,
	largeFiles: 0.6, implicitDirs: 0.5, doubleFaults: 0.5, busyOperator: 0.25, ambushes: 0.5, faultPoints: 0.5,
	smallSizes: 0.7, replacements: 0.5, leakCheck: 0.5, hoarder: 0.4, archivist: 0.25, glutton: 0.3, userRates: 0.3,
	pausedJobs: 0.4, forcedJobs: 0.4, wrongDates: 0.25, promisedFailures: 0.5, twoOfFive: 0.1,
	// These need much else to happen.
	switchSites: 0.7, customerKeys: 0.7, purges: 0.7, "stalled-leader": 0.8, "long-outage": 0.7, heldLocks: 0.6, "closed-peer-port": 0.8,
	workerKills: 0.7, "mount-stalls": 0.7, "mount-cut-off": 0.7, taskCreate: 0.7, taskRemove: 0.7, taskOverwrite: 0.7, "fsync": 0.7,
}

// chancesBesideAMirror takes their place for what a mirror does not carry, or must make room for.
var chancesBesideAMirror = map[feature]float64{
	s3Clients: 0.85, customerKeys: 0.85, versioning: 0.6, tightQuota: 0.5, hoarder: 0.85, "suspend-versioning": 0.25,
	smallSizes: 0.9, hookFeature(simhook.MirrorBytes): 0.9, // no file is large enough for two messages of the usual size
}

// chancesInALightWorld takes their place in every second world. That has few nodes and few faults of them,
// so it costs less time, and its clients meet more often.
func chancesInALightWorld() map[feature]float64 {
	light := map[feature]float64{loneNode: 0.9, mirrors: 0.5, splits: 0.15, snapshots: 0.3, faultPoints: 0.25, shortLeases: 0.1, "mount-loses-session": 0.2}
	for _, f := range slices.Concat(featuresOf(nodeFaults), featuresOf(clusterFaults), featuresOf(machineChanges)) {
		light[f] = 0.02
	}
	return light
}

// sparseDensity is the share of the other features that a sparse world has. Its few faults and tasks recur
// often, which a bug needs if it shows only in some occurrences of one of them.
const sparseDensity = 0.08

// chancesInASparseWorld leaves out what costs most time.
var chancesInASparseWorld = map[feature]float64{
	defaultMounts: 0.3, syncMounts: 0.1, noDelegations: 0.1, cacheDirs: 0.05, spareNodes: 0.1, upgrades: 0.03, splits: 0.1,
	snapshots: 0.15, largeFiles: 0.3, faultPoints: 0.15, replacements: 0.1, leakCheck: 0.1, webhooks: 0.15, "long-outage": 0.2,
	tightQuota: 0.5,
}

// An action is a feature that happens at some moment.
type action[F any] struct {
	feature
	do F
}

func featuresOf[F any](actions []action[F]) (names []feature) {
	for _, a := range actions {
		names = append(names, a.feature)
	}
	return names
}

var hyphenator = strings.NewReplacer(" ", "-", ",", "", "'", "")

func hookFeature[N ~string](name N) feature {
	return feature(strings.ToLower(hyphenator.Replace(string(name))))
}

// allFeatures returns every feature once.
func allFeatures() []feature {
	all := slices.Concat(slices.Collect(maps.Keys(chances)), featuresOf(mountTasks), featuresOf(objectTasks), featuresOf(jobs),
		featuresOf(snapshotTasks), featuresOf(settingChanges), featuresOf(siteChanges), featuresOf(mountFaults),
		featuresOf(nodeFaults), featuresOf(clusterFaults), featuresOf(machineChanges))
	for point := range simhook.Points {
		all = append(all, hookFeature(point))
	}
	for knob := range simhook.Knobs {
		if !slices.Contains(cleanupKnobs, knob) {
			all = append(all, hookFeature(knob))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// swarm is the features of one world. Each draw depends only on the seed and its name, so the others
// stay as they are when a feature is turned off.
type swarm struct {
	seed    uint64
	enabled []feature

	mu      sync.Mutex // guards the fields below
	uses    map[feature][]time.Time
	lasting map[feature]bool
}

// newSwarm draws the features of a seed, unless only has them.
func newSwarm(seed uint64, only []feature) *swarm {
	s := &swarm{seed: seed, enabled: only, uses: map[feature][]time.Time{}, lasting: map[feature]bool{}}
	if only != nil {
		return s
	}
	density := pick(s.rng("density"), sparseDensity, sparseDensity, sparseDensity, 0.25, 0.5, 0.5, 0.8)
	odds := maps.Clone(chances)
	draw := func(f feature) bool { return s.rng(string(f)).Float64() < cmp.Or(odds[f], density) }
	if density == sparseDensity {
		maps.Copy(odds, chancesInASparseWorld)
	}
	if oneIn(s.rng("light"), 2) {
		maps.Copy(odds, chancesInALightWorld())
	}
	if draw(mirrors) {
		maps.Copy(odds, chancesBesideAMirror)
	}
	for _, f := range allFeatures() {
		if draw(f) {
			s.enabled = append(s.enabled, f)
		}
	}
	return s
}

// rng returns the random numbers of a name.
func (s *swarm) rng(name string) *rand.Rand {
	h := fnv.New64()
	h.Write([]byte(name))
	return rand.New(rand.NewPCG(s.seed, h.Sum64()))
}

func (s *swarm) has(f feature) bool { return slices.Contains(s.enabled, f) }

// adopts is has for a caller that puts the feature into effect for good.
func (s *swarm) adopts(f feature) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.has(f) {
		s.lasting[f] = true
	}
	return s.lasting[f]
}

// use notes that a feature is in effect now.
func (s *swarm) use(f feature) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if uses := s.uses[f]; len(uses) == 0 || time.Since(uses[len(uses)-1]) > time.Second {
		s.uses[f] = append(uses, time.Now())
	}
}

// seldom returns true once in n times, or every second time for a busy operator.
func (s *swarm) seldom(rng *rand.Rand, n int) bool {
	if s.adopts(busyOperator) {
		n = 2
	}
	return oneIn(rng, n)
}

// weighted returns the actions that a world has, each between one and eight times.
func weighted[F any](s *swarm, actions []action[F]) (deck []action[F]) {
	for _, a := range actions {
		if s.has(a.feature) {
			deck = append(deck, slices.Repeat([]action[F]{a}, pick(s.rng("weight of "+string(a.feature)), 1, 1, 2, 3, 8))...)
		}
	}
	return deck
}

// cleanupKnobs are short in every world, so that it can wait for the work that they time.
var cleanupKnobs = []simhook.Knob{simhook.SessionIdle, simhook.ReservedIDLife, simhook.AbsenceLimit, simhook.LapsedGrantLife, simhook.IdleShareLife,
	simhook.AuditEvery, simhook.BalanceEvery, simhook.CompareEvery, simhook.EarlierPointLife, simhook.ExpireEvery}

// armHooks draws the fault points and the knobs.
func (s *swarm) armHooks() {
	plan := simhook.Plan{Seed: s.seed, Chances: map[simhook.Point]float64{}, Sizes: map[simhook.Knob]int64{}}
	for point, most := range simhook.Points {
		if simhook.Enabled && s.adopts(faultPoints) && s.adopts(hookFeature(point)) {
			plan.Chances[point] = most * pick(s.rng("chance of "+string(point)), 0.1, 0.3, 1)
		}
	}
	for knob, values := range simhook.Knobs {
		if simhook.Enabled && (slices.Contains(cleanupKnobs, knob) || s.adopts(smallSizes) && s.adopts(hookFeature(knob))) {
			plan.Sizes[knob] = pick(s.rng("size of "+string(knob)), values...)
		}
	}
	simhook.Arm(plan)
}

// pair is two features, in order.
type pair [2]feature

// meetingTime is how close in simulated time two features must take effect to have met.
const meetingTime = 10 * time.Second

// pairs returns the features that have met.
func (s *swarm) pairs() (met []pair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	used := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(s.uses)), maps.Keys(s.lasting)))))
	for i, a := range used {
		for _, b := range used[i+1:] {
			if s.lasting[a] || s.lasting[b] || slices.ContainsFunc(s.uses[a], func(at time.Time) bool {
				return slices.ContainsFunc(s.uses[b], func(other time.Time) bool { return other.Sub(at).Abs() <= meetingTime })
			}) {
				met = append(met, pair{a, b})
			}
		}
	}
	return met
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

func oneIn(rng *rand.Rand, n int) bool { return rng.IntN(n) == 0 }

// branch returns random numbers for another goroutine.
func branch(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), 0)) }
