package backup

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/keep"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// health says how much of a bucket a snapshot can restore. Greater is better.
type health int

const (
	lacksData    health = iota // pieces are missing or damaged
	lacksHistory               // the backup could not read the bucket's history
	lacksFiles                 // or some of its names
	complete
)

// candidate is a snapshot that may expire.
type candidate struct {
	*Decision
	date    time.Time // of its state
	doubted bool      // date may be wrong
	health  health
}

func (c *candidate) keepFor(reasons ...string) {
	for _, r := range reasons {
		if !slices.Contains(c.Reasons, r) {
			c.Reasons = append(c.Reasons, r)
		}
	}
}

// series is the snapshots of one origin, from the oldest state to the newest. The policy applies to each series alone.
type series struct {
	dir              *Dir
	all              []*candidate
	present, damaged pieceSet
}

// decide applies the policy to the snapshots under one bucket name.
func (d *Dir) decide(ctx context.Context, bucket string, policy keep.Policy, now time.Time) ([]Decision, error) {
	list, err := d.described(bucket)
	if err != nil {
		return nil, err
	}
	decisions := make([]Decision, len(list))
	byOrigin := map[origin][]*candidate{}
	var latest origin
	for i, s := range list {
		if s.unreadable != nil {
			return nil, s.unreadable
		}
		decisions[i].Snapshot = s.Snapshot
		c := &candidate{Decision: &decisions[i], date: s.StateTime(), doubted: s.DateDoubted}
		switch {
		case s.Name != s.Started.UTC().Format(nameFormat):
			c.keepFor("renamed")
		case s.Started.After(now) || c.date.After(now):
			c.keepFor("dated in the future")
		default:
			latest = s.origin()
			byOrigin[latest] = append(byOrigin[latest], c)
		}
	}
	for from, all := range byOrigin {
		s := series{d, all, newPieceSet(), newPieceSet()}
		if err := s.decide(ctx, policy); err != nil {
			return nil, err
		}
		for _, c := range all {
			if from != latest {
				c.Warnings = append(c.Warnings, "of another bucket with this name")
			}
			switch c.health {
			case lacksData:
				c.Warnings = append(c.Warnings, "data is missing or damaged")
			case lacksHistory:
				c.Warnings = append(c.Warnings, "lacks history")
			case lacksFiles:
				c.Warnings = append(c.Warnings, "lacks files")
			}
		}
	}
	return decisions, nil
}

// decide chooses what stays, and starts again whenever that turns out to be damaged.
func (s *series) decide(ctx context.Context, policy keep.Policy) error {
	for {
		if err := s.inspect(ctx); err != nil {
			return err
		}
		s.apply(policy)
		if err := s.keepLastCopies(ctx); err != nil {
			return err
		}
		before := len(s.damaged.members)
		if err := s.verify(ctx); err != nil || len(s.damaged.members) == before {
			return err
		}
	}
}

// inspect sets each snapshot's health, and clears its reasons.
func (s *series) inspect(ctx context.Context) error {
	history := false
	for _, c := range s.all {
		c.health, c.Reasons = complete, nil
		head, err := s.dir.scan(ctx, c.Snapshot.path, func(e *Entry) { c.health = min(c.health, s.healthOf(e)) }, nil)
		if err != nil {
			return err
		}
		if head.Inconsistent {
			c.health = min(c.health, lacksFiles)
		}
		history = history || head.History
		// A list of format 1 lacks the versions that an earlier one has, as when 0.4.0 has added it.
		if len(head.gaps(Options{})) > 0 || history && !head.History && head.Bucket.Versioning != "" {
			c.health = min(c.health, lacksHistory)
		}
	}
	return nil
}

func (s *series) healthOf(e *Entry) health {
	for _, p := range e.Pieces {
		if s.damaged.has(p.SHA256) || !s.present.has(p.SHA256) && !s.dir.has([]Piece{p}) {
			return lacksData
		}
		s.present.add(p.SHA256)
	}
	if e.Missing != "" {
		return lacksFiles
	}
	return complete
}

func (s *series) atLeast(h health) []*candidate {
	return slices.DeleteFunc(slices.Clone(s.all), func(c *candidate) bool { return c.health < h })
}

// apply runs the policy once for each level of health. So no snapshot takes the place of a better
// one, and a bucket that is never saved completely, as with SSE-C objects, still expires.
// Likewise, a snapshot with a doubted date expires none whose date was trusted.
func (s *series) apply(policy keep.Policy) {
	for h := lacksData; h <= complete; h++ {
		keepBy(policy, s.atLeast(h))
		keepBy(policy, slices.DeleteFunc(s.atLeast(h), func(c *candidate) bool { return c.doubted }))
	}
	for i := len(s.all) - 1; i >= 0 && s.all[i].health == lacksData; i-- {
		if c := s.all[i]; len(c.Reasons) == 0 { // the data's disk may only be unmounted
			c.keepFor("no intact successor")
		}
	}
}

// keepBy applies the policy by the dates of the snapshots. Those may be wrong, so it also keeps the ones
// with the newest states.
func keepBy(policy keep.Policy, list []*candidate) {
	byDate := slices.SortedStableFunc(slices.Values(list), func(a, b *candidate) int { return a.date.Compare(b.date) })
	times := make([]time.Time, len(list))
	for i, c := range byDate {
		times[i] = c.date
	}
	for i, reasons := range policy.Reasons(times) {
		byDate[i].keepFor(reasons...)
	}
	for i, reasons := range (keep.Policy{Last: policy.Last}).Reasons(times) {
		if len(list[i].Reasons) == 0 {
			list[i].keepFor(reasons...)
		}
	}
}

// version names a noncurrent version or, without an ID, whatever a path leads to.
type version struct {
	path api.Name
	id   string
}

// keepLastCopies keeps, for each name or version that the newest snapshot cannot restore, the latest that can.
func (s *series) keepLastCopies(ctx context.Context) error {
	newest := len(s.all) - 1
	if s.all[newest].health == complete {
		return nil
	}
	lacking := map[version]bool{}
	_, err := s.dir.scan(ctx, s.all[newest].Snapshot.path, func(e *Entry) {
		if s.healthOf(e) == complete {
			return
		} else if e.Noncurrent {
			lacking[version{e.Path, e.VersionID}] = true
		} else {
			lacking[version{path: e.Path}] = true
		}
	}, nil)
	for i := newest - 1; i >= 0 && len(lacking) > 0 && err == nil; i-- {
		saved := map[version]bool{} // a directory's second line overrides its first
		_, err = s.dir.scan(ctx, s.all[i].Snapshot.path, func(e *Entry) {
			if v := (version{e.Path, e.VersionID}); lacking[v] {
				saved[v] = s.healthOf(e) == complete
			}
			if v := (version{path: e.Path}); lacking[v] && e.IsCurrent() {
				saved[v] = s.healthOf(e) == complete
			}
		}, nil)
		for v, ok := range saved {
			if ok {
				delete(lacking, v)
				s.all[i].keepFor("last copy of a file")
			}
		}
	}
	return err
}

// verify reads the data of the newest snapshots that seem intact, and records what is damaged. It
// skips the pieces that all expired snapshots have too: none of those would be a better one to keep.
func (s *series) verify(ctx context.Context) error {
	skip, err := s.commonToExpired(ctx)
	if skip == nil {
		return err
	}
	for _, h := range []health{lacksHistory, lacksFiles, complete} {
		list := s.atLeast(h)
		if len(list) == 0 || list[len(list)-1].health != h {
			continue
		}
		_, err := s.dir.scanPieces(ctx, list[len(list)-1].Snapshot.path, func(p Piece) {
			if !skip.has(p.SHA256) && ctx.Err() == nil && s.dir.check(s.dir.piecePath(p.SHA256), p.Size) != nil {
				s.damaged.add(p.SHA256)
			}
			skip.add(p.SHA256)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// commonToExpired returns the pieces that every expired snapshot has, or nil if none has expired.
func (s *series) commonToExpired(ctx context.Context) (common *pieceSet, err error) {
	for _, c := range s.all {
		if len(c.Reasons) > 0 {
			continue
		}
		next := newPieceSet()
		_, err := s.dir.scanPieces(ctx, c.Snapshot.path, func(p Piece) {
			if common == nil || common.has(p.SHA256) {
				next.add(p.SHA256)
			}
		})
		if err != nil {
			return nil, err
		}
		common = &next
	}
	return common, nil
}
