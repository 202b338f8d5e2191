package search

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
)

// This file chooses the features of a world that is to reach what a run has not.

// prerequisites has the features without which another does nothing.
var prerequisites = sync.OnceValue(func() map[feature][]feature {
	needs := map[feature][]feature{
		erasureCodes: {spareNodes}, cacheDirs: {defaultMounts}, heldLocks: {defaultMounts}, doubleFaults: {"kill"}, replacements: {"kill"},
		hoarder: {tightQuota}, userRates: {tenants, defaultMounts},
		"restore": {snapshots}, "delete-version": {versioning, defaultMounts, taskOverwrite}, "restore-version": {versioning, defaultMounts, taskOverwrite},
	}
	add := func(features []feature, needed ...feature) {
		for _, f := range features {
			needs[f] = append(needs[f], needed...)
		}
	}
	add(slices.Concat(featuresOf(mountTasks), featuresOf(mountFaults)), defaultMounts)
	add(featuresOf(objectTasks), restClients, s3Clients)
	add(featuresOf(snapshotTasks), snapshots)
	add(append(featuresOf(siteChanges), wholeSite, mirrorHistory), mirrors)
	for point := range simhook.Points {
		add([]feature{hookFeature(point)}, faultPoints)
	}
	for knob := range simhook.Knobs {
		add([]feature{hookFeature(knob)}, smallSizes)
	}
	return needs
})

// exclusions has the features that a world with another one does not use.
var exclusions = map[feature][]feature{
	loneNode:   {spareNodes, erasureCodes, pinnedClients, doubleFaults, replacements, failingDisk, damagedFiles, damagedMetadata},
	tightQuota: {wideQuota},
	hoarder:    {wideQuota},
	tenants:    {movesBetweenBuckets},
	userRates:  {movesBetweenBuckets},
}

func canMeet(a, b feature) bool {
	return !slices.Contains(exclusions[a], b) && !slices.Contains(exclusions[b], a)
}

var possiblePairs = sync.OnceValue(func() (pairs []pair) {
	features := allFeatures()
	for i, a := range features {
		for _, b := range features[i+1:] {
			if canMeet(a, b) {
				pairs = append(pairs, pair{a, b})
			}
		}
	}
	return pairs
})

// leads has the features that bring about the rarest probes.
var leads = map[simhook.Probe][]feature{
	simhook.ThawedByTimeout: {snapshots, ambushes, "kill", hookFeature(simhook.StallWhileFrozen)},
	simhook.StepCompleted:   {splits, ambushes, "kill", hookFeature(simhook.StallAfterSplitLock)},
	simhook.RenameAbandoned: {movesBetweenBuckets, ambushes, "kill", "long-outage", "rename-prefix"},
	simhook.WideSnapshot:    {movesBetweenBuckets, snapshots, hookFeature(simhook.StallWhileFrozen)},
	simhook.StagedDropped:   {ambushes, "kill", largeFiles, taskPut, hookFeature(simhook.EntryExtents), hookFeature(simhook.StallAfterChunks)},
	simhook.WidthRetired:    {erasureCodes, leakCheck, "change-scheme"},
	simhook.DegradedRead:    {erasureCodes, largeFiles, "kill"},
	simhook.PointDropped:    {mirrors, allDisksFull, "drill", purges},
}

// aimAfter is how many worlds a run leaves to chance. From then on it aims every second one.
const aimAfter = 100

// aim returns the features for a seed's world, or nil for those that the seed draws.
func (s *summary) aim(seed uint64) []feature {
	missing, _ := s.missingPairs()
	s.mu.Lock()
	worlds, probes := s.worlds, unreached(s, slices.Collect(maps.Keys(leads)))
	s.mu.Unlock()
	drawn := newSwarm(seed, nil)
	switch rng := drawn.rng("aim"); {
	case worlds < aimAfter || oneIn(rng, 2):
	case len(probes) > 0 && (len(missing) == 0 || oneIn(rng, 4)):
		return focus(drawn.enabled, leads[pick(rng, probes...)])
	case len(missing) > 0:
		return focus(drawn.enabled, somePairs(rng, missing))
	}
	return nil
}

// somePairs returns the features of a few pairs that fit into one world and share a feature.
func somePairs(rng *rand.Rand, pairs []pair) (wanted []feature) {
	const most = 7
	shared := pick(rng, pairs...)[rng.IntN(2)]
	wanted = []feature{shared}
	for _, i := range rng.Perm(len(pairs)) {
		if at := slices.Index(pairs[i][:], shared); at >= 0 && len(wanted) < most && !excludes(wanted, pairs[i][1-at]) {
			wanted = append(wanted, pairs[i][1-at])
		}
	}
	return wanted
}

func excludes(features []feature, f feature) bool {
	return slices.ContainsFunc(features, func(other feature) bool { return !canMeet(f, other) })
}

// focus adds some features to a world's, and removes those that exclude them or compete for their turns.
func focus(drawn, wanted []feature) []feature {
	var rivals []feature
	for _, deck := range [][]feature{featuresOf(jobs), featuresOf(snapshotTasks), featuresOf(settingChanges), featuresOf(siteChanges),
		featuresOf(mountFaults), featuresOf(machineChanges), slices.Concat(featuresOf(nodeFaults), featuresOf(clusterFaults))} {
		if slices.ContainsFunc(deck, func(f feature) bool { return slices.Contains(wanted, f) }) {
			rivals = append(rivals, deck...)
		}
	}
	all := append(slices.Clone(wanted), busyOperator)
	for _, f := range wanted {
		all = append(all, prerequisites()[f]...)
	}
	rest := slices.DeleteFunc(slices.Clone(drawn), func(f feature) bool { return slices.Contains(rivals, f) || excludes(all, f) })
	return slices.Compact(slices.Sorted(slices.Values(append(all, rest...))))
}

func TestAimsNameOnlyFeatures(t *testing.T) {
	for _, f := range slices.Concat(slices.AppendSeq(slices.Collect(maps.Values(leads)), maps.Values(prerequisites()))...) {
		if !slices.Contains(allFeatures(), f) {
			t.Errorf("there is no feature %q", f)
		}
	}
}
