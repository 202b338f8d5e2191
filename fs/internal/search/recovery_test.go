package search

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what must hold once all faults have ended.

// awaitRecovery waits until every node serves, and has what belongs to it, without an operator's help.
func (w *world) awaitRecovery() {
	w.note("PHASE recovery")
	for _, s := range w.sites {
		for _, node := range s.nodes() {
			if err := node.AwaitStart(); err != nil {
				w.failf("a node does not start", "%s: %v", node.Name, err)
				return
			}
			w.eventually("a node does not get ready", node.Store().Ready)
		}
		w.eventually("data does not get to where it belongs", func() error {
			status, err := s.admin.Cluster(w.ctx)
			if p := status.Progress; err == nil && (!p.Done || p.LostChunks > 0) {
				err = fmt.Errorf("site %s reports %+v", s.name, p)
			}
			return err
		})
		s.check()
	}
}

// check waits for a check that finds nothing, and so has compared the replicas. Repair may first have to
// restore the copies that a node has missed.
func (s *site) check() {
	s.eventually("cluster check is not content", func() error {
		result, err := s.admin.Check(s.ctx)
		for _, f := range result.Findings {
			repairable := f.Kind == api.FindingMissing || f.Kind == api.FindingUnchecked || f.Kind == api.FindingStray
			if exact := result.Open == 0 && result.Garbage == 0; f.Kind == api.FindingReplicas || exact && !repairable && !s.has(mirrors) {
				s.failf("cluster check finds "+string(f.Kind), "at site %s: %+v", s.name, f)
			}
		}
		if err == nil && (!result.OK || result.Open > 0) {
			err = fmt.Errorf("at site %s: %+v", s.name, result)
		}
		return err
	})
}

const ruleWrongUsage = "a bucket's usage is not what it has"

// checkUsage compares the bucket's usage with what it has.
func (w *world) checkUsage() {
	w.note("PHASE usage")
	s := w.source.Load()
	var live api.BucketUsage
	if !s.persist("reading the bucket", func() error {
		live = api.BucketUsage{}
		return s.addUp(s.bucketRoot, &live, map[object.InodeID]bool{})
	}) {
		return
	}
	w.eventually(ruleWrongUsage, func() error {
		b, err := s.admin.Bucket(w.ctx, bucket)
		switch u := b.Usage; {
		case err != nil || u == nil:
			return fmt.Errorf("there is no usage: %w", err)
		case u.Bytes < live.Bytes || u.Files < live.Files || !s.mayKeep.Load() && (u.Bytes != live.Bytes || u.Files != live.Files):
			return fmt.Errorf("site %s reports %+v, and its files are %+v", s.name, *u, live)
		}
		return nil
	})
}

// addUp adds what is below a directory to a usage, each file once.
func (s *site) addUp(dir object.InodeID, sum *api.BucketUsage, counted map[object.InodeID]bool) error {
	for cursor, more := "", true; more; more = cursor != "" {
		page, next, err := s.admin.ReadDir(s.ctx, dir, cursor, 1000, true)
		for _, e := range page {
			if counted[e.Inode] || err != nil {
				continue
			}
			counted[e.Inode] = true
			switch sum.Files++; e.Type {
			case object.TypeRegular:
				sum.Bytes += e.Attr.Blocks
			case object.TypeDirectory:
				err = s.addUp(e.Inode, sum, counted)
			}
		}
		if cursor = next; err != nil {
			return err
		}
	}
	return nil
}

// checkLeaks deletes everything, and waits until the clusters are as they were without a bucket.
func (w *world) checkLeaks() {
	if !w.adopts(leakCheck) {
		return
	}
	w.note("PHASE leaks")
	for _, s := range w.sites {
		if w.whole != nil {
			s.persist("ending all mirrors", s.removeAll)
		} else if w.has(mirrors) {
			s.persist("ending the mirror", func() error { return s.admin.RemoveMirror(w.ctx, bucket) })
		}
	}
	for _, s := range w.sites {
		var all []api.Bucket
		s.persist("listing buckets", func() (err error) {
			all, err = s.admin.Buckets(w.ctx)
			return err
		})
		for _, b := range all {
			s.deleteBucket(string(b.Name))
		}
	}
	for _, s := range w.sites {
		w.eventually("something outlasts its bucket", s.leftovers)
	}
}

const ruleUsageRemains = "an empty bucket has a usage"

func (s *site) deleteBucket(name string) {
	ok := s.persist("emptying "+name, func() error {
		all, err := s.admin.Snapshots(s.ctx, name, false)
		for _, snap := range all {
			err = errors.Join(err, ignoring(s.admin.DeleteSnapshot(s.ctx, name, snap.Name), object.KindNotFound))
		}
		return errors.Join(err, s.purge(name, ""))
	})
	if !ok || !s.eventually(ruleUsageRemains, func() error {
		b, err := s.admin.Bucket(s.ctx, name)
		if err == nil && (b.Usage == nil || *b.Usage != api.BucketUsage{} || b.Unfinished != nil) {
			err = fmt.Errorf("%s at site %s: %+v and %+v, and it has %q", name, s.name, b.Usage, b.Unfinished, s.namesBelow(object.InodeID(b.Root)))
		}
		return err
	}) {
		return
	}
	if name == bucket && s.quota.Bytes > 0 && s.has(tightQuota) && !s.quotaLifted.Load() {
		s.eventually("an empty bucket refuses what fits its quota", func() error {
			_, err := restStore{s.admin}.put(s.ctx, "all", strings.Repeat("x", int(s.quota.Bytes)), condition{})
			return err
		})
	}
	s.persist("deleting "+name, func() error { return errors.Join(s.purge(name, ""), s.admin.DeleteBucket(s.ctx, name)) })
}

// namesBelow returns all paths below a directory, also those that no listing shows.
func (s *site) namesBelow(dir object.InodeID) (paths []string) {
	entries, _, _ := s.admin.AllEntries(s.ctx, dir, "", 100) // they only explain a finding
	for _, e := range entries {
		if paths = append(paths, e.Name); e.Type == object.TypeDirectory {
			for _, below := range s.namesBelow(e.Inode) {
				paths = append(paths, e.Name+"/"+below)
			}
		}
	}
	return paths
}

// standingRecords are the kinds whose number depends on the partitions, the nodes and the users, or
// which the manual keeps for a day or more.
var standingRecords = []string{"epochs", "settings epochs", "label marks", "quota share watermarks", "transaction watermarks",
	"transaction outcomes", "directory renames", "nodes", "cluster map", "protocol floor", "users and keys", "removal slots",
	"sessions", "stored results", "webhooks", "path dependents", "refused uploads"}

// countRecords returns the most records of each kind that any node has.
func (s *site) countRecords() map[string]int {
	most := map[string]int{}
	for _, node := range s.nodes() {
		counts, err := node.Records()
		must(s.t, err)
		for kind, count := range counts {
			most[kind] = max(most[kind], count)
		}
	}
	return most
}

// leftovers returns an error for what a cluster without buckets still stores.
func (s *site) leftovers() error {
	var left []string
	for _, node := range s.nodes() {
		if count, err := node.Chunks(); err != nil || count > 0 {
			left = append(left, fmt.Sprintf("%d chunks at %s (%v)", count, node.Name, err))
		}
	}
	counts := s.countRecords()
	counts["control: encryption settings"]-- // one says that the cluster has encrypted
	remotes, err := s.admin.Remotes(s.ctx)
	if err != nil {
		return err
	}
	counts["control: mirrors"] -= len(remotes) // they belong to no bucket
	if s.whole != nil {
		site, err := s.admin.Site(s.ctx)
		if counts["control: mirrors"] -= 1 + len(site.Configurations); err != nil {
			return err
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if counts[kind] > s.empty[kind] && !slices.Contains(standingRecords, strings.TrimPrefix(kind, "control: ")) {
			left = append(left, fmt.Sprintf("%d %s, not %d", counts[kind], kind, s.empty[kind]))
		}
	}
	if left != nil {
		time.Sleep(time.Second)
		return fmt.Errorf("site %s has %s", s.name, strings.Join(left, "; "))
	}
	return nil
}
