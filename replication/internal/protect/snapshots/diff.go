package snapshots

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxCompared bounds the names that one page of a diff compares.
	maxCompared = 50_000
	// maxRanges bounds the ranges of one change, and maxPageRanges those of a page.
	maxRanges, maxPageRanges = 256, 1 << 14
	// cachedDiffs is how many comparisons wait for the request of their next page.
	cachedDiffs = 4
)

// diffKey identifies the pages of one diff. The cursor has the nonce, so that no diff of the bucket as it
// is uses a guide from before its first page.
type diffKey struct {
	from, to uint64
	scope    scope
	nonce    string
}

// sharedComparison serves the pages of a diff, one at a time.
type sharedComparison struct {
	mu wait.Mutex
	*Comparison
}

// Diff lists what changed from one snapshot to another or, if to is "", to the bucket as it is.
// Implicit directories, access times and the times of directories are left out.
func (svc *Service) Diff(ctx context.Context, bucket, from, to string, o types.DiffOptions) (types.DiffPage, error) {
	old, err := svc.Open(ctx, bucket, from)
	now := state(live{svc})
	if err == nil && to != "" {
		now, err = svc.Open(ctx, bucket, to)
	}
	if err != nil {
		return types.DiffPage{}, err
	}
	page, err := svc.diffPage(ctx, old, now, o)
	return page, object.WithOp(err, "diff snapshots", bucket, o.Prefix)
}

func (svc *Service) diffPage(ctx context.Context, old *Tree, now state, o types.DiffOptions) (types.DiffPage, error) {
	key := diffKey{from: old.info.ID, to: now.snapshotID(), scope: scope{prefix: o.Prefix, renames: o.Renames}}
	o.After, key.nonce, _ = strings.Cut(o.After, "\x00")
	shared, ok := svc.diffs.Get(key)
	if !ok {
		c, err := svc.compare(ctx, old, now, key.scope)
		if err != nil {
			return types.DiffPage{}, err
		}
		shared, key.nonce = &sharedComparison{Comparison: c}, types.RandomID().String()
	}
	shared.mu.Lock()
	defer shared.mu.Unlock()
	if o.Limit <= 0 {
		o.Limit = types.DefaultListLimit
	}
	o.Limit = min(o.Limit, types.MaxListLimit)
	d := &differ{Comparison: shared.Comparison, o: o}
	if o.Ranges {
		d.page.Ranges = map[string][]types.Range{}
	}
	err := d.Walk(ctx, o.After, func(p Pair) error { return d.add(ctx, p) })
	if !errors.Is(err, errPageFull) {
		svc.diffs.Remove(key)
		return d.page, err
	}
	svc.diffs.Add(key, shared)
	d.page.Next = d.last + "\x00" + key.nonce
	return d.page, nil
}

var errPageFull = errors.New("the page is full")

// differ fills one page.
type differ struct {
	*Comparison
	o                types.DiffOptions
	page             types.DiffPage
	last             string // the last key that it has compared
	compared, ranges int
}

func (d *differ) add(ctx context.Context, p Pair) (err error) {
	if p.Key <= d.o.After {
		return nil
	}
	// A directory that a rename has replaced shares its key with that one.
	if full := d.compared >= maxCompared || len(d.page.Changes) >= d.o.Limit || d.ranges >= maxPageRanges; full && p.Key != d.last {
		return errPageFull
	}
	if p.Renamed && p.Key == d.last && (len(d.page.Changes) == 0 || d.page.Changes[len(d.page.Changes)-1].Key != p.Key) {
		d.page.Changes = append(d.page.Changes, types.Change{Key: p.Key, Kind: types.ChangeRemoved}) // an implicit one
	}
	d.last, d.compared = p.Key, d.compared+1
	change := changeOf(p)
	if change.Kind == types.ChangeModified && d.o.Ranges && p.Old.Type == object.TypeRegular && p.New.Type == object.TypeRegular {
		d.page.Ranges[p.Key], err = d.changedRanges(ctx, p)
		d.ranges += len(d.page.Ranges[p.Key])
	}
	if change.Kind != "" {
		d.page.Changes = append(d.page.Changes, change)
	}
	return err
}

// changeOf returns the change in a pair, which has no Kind if there is none.
func changeOf(p Pair) types.Change {
	change := types.Change{Key: p.Key, Old: p.Old, New: p.New}
	if p.Renamed {
		change.Kind, change.From = types.ChangeRenamed, p.OldKey
		return change
	}
	if p.Old != nil && p.Old.Implicit {
		change.Old = nil
	}
	if p.New != nil && p.New.Implicit {
		change.New = nil
	}
	switch old, new := change.Old, change.New; {
	case old == nil && new == nil:
	case old == nil:
		change.Kind = types.ChangeAdded
	case new == nil:
		change.Kind = types.ChangeRemoved
	case old.IsDir() && !sameAttributes(old, new), !old.IsDir() && !sameFile(old, new):
		change.Kind = types.ChangeModified
	}
	if change.Old != nil && p.OldKey != p.Key {
		change.From = p.OldKey
	}
	return change
}

// changedRanges returns the ranges of a file that may have other bytes. The last spans all beyond the limit.
func (d *differ) changedRanges(ctx context.Context, p Pair) (ranges []types.Range, _ error) {
	old, err := d.old.state.open(ctx, p.Old)
	if err != nil {
		return nil, err
	}
	defer old.Close()
	now, err := d.new.state.open(ctx, p.New)
	if object.IsKind(err, object.KindStale) && d.new.state.snapshotID() == 0 { // it was deleted just now
		return []types.Range{{Length: cmp.Or(p.New.Size, 1)}}, nil
	} else if err != nil {
		return nil, err
	}
	defer now.Close()
	err = content.EachDifference(ctx, old, now, 0, func(next content.Difference) error {
		if n := len(ranges); n == maxRanges || n > 0 && ranges[n-1].Offset+ranges[n-1].Length == next.Offset {
			ranges[n-1].Length = next.Offset + next.Length - ranges[n-1].Offset
		} else {
			ranges = append(ranges, next.Range)
		}
		return nil
	})
	return ranges, err
}
