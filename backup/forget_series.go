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
	lacksData  health = iota // pieces are missing or damaged
	lacksFiles               // the backup could not read some names
	complete
)

// candidate is a snapshot that may expire.
type candidate struct {
	*Decision
	started time.Time
	doubted bool // started may be wrong
	health  health
}

func (c *candidate) keepFor(reasons ...string) {
	for _, r := range reasons {
		if !slices.Contains(c.Reasons, r) {
			c.Reasons = append(c.Reasons, r)
		}
	}
}

// origin distinguishes buckets of the same name.
type origin struct {
	cluster string
	root    api.ID
	created int64
}

// series is the snapshots of one origin, oldest first. The policy applies to each series alone.
type series struct {
	dir              *Dir
	all              []*candidate
	present, damaged pieceSet
}

// decide applies the policy to the snapshots under one bucket name.
func (d *Dir) decide(ctx context.Context, bucket string, policy keep.Policy, now time.Time) ([]Decision, error) {
	list, err := d.Snapshots(bucket)
	if err != nil {
		return nil, err
	}
	decisions := make([]Decision, len(list))
	byOrigin := map[origin][]*candidate{}
	var latest origin
	for i, s := range list {
		r, err := openSnapshot(s.path)
		if err != nil {
			return nil, err
		}
		r.Close()
		decisions[i].Snapshot = s
		c := &candidate{Decision: &decisions[i], started: r.Header.Started, doubted: r.Header.DateDoubted}
		switch {
		case s.Name != c.started.UTC().Format(nameFormat):
			c.keepFor("renamed")
		case c.started.After(now):
			c.keepFor("dated in the future")
		default:
			latest = origin{r.Header.Cluster, r.Header.Bucket.Root, r.Header.Bucket.Created.UnixNano()}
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
	for _, c := range s.all {
		c.health, c.Reasons = complete, nil
		if _, err := scan(ctx, c.Snapshot.path, func(e *Entry) { c.health = min(c.health, s.healthOf(e)) }); err != nil {
			return err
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

func keepBy(policy keep.Policy, list []*candidate) {
	times := make([]time.Time, len(list))
	for i, c := range list {
		times[i] = c.started
	}
	for i, reasons := range policy.Reasons(times) {
		list[i].keepFor(reasons...)
	}
}

// keepLastCopies keeps, for each name that the newest snapshot cannot restore, the latest that can.
func (s *series) keepLastCopies(ctx context.Context) error {
	newest := len(s.all) - 1
	if s.all[newest].health == complete {
		return nil
	}
	lacking := map[api.Name]bool{}
	_, err := scan(ctx, s.all[newest].Snapshot.path, func(e *Entry) {
		if s.healthOf(e) != complete {
			lacking[e.Path] = true
		}
	})
	for i := newest - 1; i >= 0 && len(lacking) > 0 && err == nil; i-- {
		saved := map[api.Name]bool{} // a directory's second line overrides its first
		_, err = scan(ctx, s.all[i].Snapshot.path, func(e *Entry) {
			if lacking[e.Path] {
				saved[e.Path] = s.healthOf(e) == complete
			}
		})
		for path, ok := range saved {
			if ok {
				delete(lacking, path)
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
	for _, h := range []health{lacksFiles, complete} {
		list := s.atLeast(h)
		if len(list) == 0 || list[len(list)-1].health != h {
			continue
		}
		_, err := scanPieces(ctx, list[len(list)-1].Snapshot.path, func(p Piece) {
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
		_, err := scanPieces(ctx, c.Snapshot.path, func(p Piece) {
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
