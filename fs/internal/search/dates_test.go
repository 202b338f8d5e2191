package search

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// wrongDates puts one node's clock off by weeks or years, beside whatever the nemesis does.
	wrongDates feature = "wrong-dates"
	// dated is a bucket in which everything is locked for a day, and expires after that. No world lasts as long.
	dated = "dated"
	day   = 24 * time.Hour
)

// misdate is the timekeeper. It stores locked versions while one clock after another is wrong. None may
// expire or become deletable, whether the clock was wrong when it was stored or is wrong later.
func (w *world) misdate(operating context.Context) {
	s, rng := w.sites[0], w.rng("dates")
	if !w.has(wrongDates) || w.whole != nil || !s.persist("creating the bucket "+dated, s.createDated) {
		return
	}
	var keys []string
	work := func() {
		for i := 0; i < 3 && wait.Sleep(operating, upTo(rng, pick(rng, 100*time.Millisecond, 5*time.Second))) == nil; i++ {
			w.use(wrongDates)
			if key := s.unique("k"); s.vet("storing "+key, s.storeDated(key)) {
				keys = append(keys, key)
			}
			_, _ = s.admin.RunJob(operating, "lifecycle", "") // the faults may prevent it
			s.vet("checking the bucket "+dated, s.checkDated(rng, keys))
		}
	}
	for work(); operating.Err() == nil; work() {
		node, ahead := pick(rng, s.nodes()...), pick(rng, -3650*day, -20*day, 20*day, 365*day)
		if w.has(mirrors) && w.has(loneNode) { // the other site refuses a lone node that has started in the future
			ahead = -ahead.Abs()
		}
		if w.hasComplianceLocks() { // a node that doubts by over two years refuses to set them
			ahead = max(ahead, -700*day)
		}
		w.note("FAULT begins", "fault", wrongDates, "at", node.Name, "days", int64(ahead/day))
		end := s.timeline.begin(string(wrongDates), nil, unnoticed)
		node.Host.SetWallClockAhead(ahead)
		work()
		node.Host.SetWallClockAhead(0)
		end()
		w.note("FAULT ends", "fault", wrongDates, "at", node.Name)
		w.sleep(3 * time.Second) // or one round of comparisons could see two wrong clocks
	}
	s.persist("checking the bucket "+dated, func() error { return s.checkDated(rng, keys) })
}

func (s *site) createDated() error {
	if _, err := s.admin.CreateBucket(s.ctx, dated, ""); ignoring(err, object.KindBucketExists) != nil {
		return err
	}
	if _, err := s.admin.SetLifecycle(s.ctx, dated, []api.LifecycleRule{{Days: 1, VersionDays: 1}}); err != nil {
		return err
	}
	return s.lockForADay(dated)
}

// storeDated gives a key a current and a noncurrent version.
func (s *site) storeDated(key string) error {
	for _, data := range []string{"old", "new"} {
		if _, err := s.admin.Put(s.ctx, dated, key, strings.NewReader(data), api.PutOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// checkDated requires both versions of each key, and tries to delete one.
func (s *site) checkDated(rng *rand.Rand, keys []string) error {
	all, err := s.listVersions(dated, "")
	if err != nil || len(keys) == 0 {
		return err
	}
	for _, key := range keys {
		own := slices.DeleteFunc(slices.Clone(all), func(v api.Version) bool { return string(v.Object.Key) != key })
		if len(own) != 2 || own[0].Marker {
			s.failf("a wrong clock has expired a version", "%s has %+v", key, own)
			return nil
		}
	}
	v := pick(rng, all...)
	err = s.attemptDeletion(rng, dated, string(v.Object.Key), v.ID)
	if err == nil {
		s.failf("a wrong clock has ended an object lock", "%s of %s was deleted", v.ID, v.Object.Key)
	}
	return ignoring(err, object.KindPermission)
}

// ownSkew returns up to an hour by which a node's clock is ahead or behind. Each node draws from other
// values, because a majority that is wrong together is believed.
func (s *site) ownSkew(rng *rand.Rand, node *simcluster.Node) time.Duration {
	return time.Duration(20*rng.IntN(6)+2*slices.Index(s.nodes(), node)-60) * time.Minute
}
