package mirror

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxRemembered bounds the changes that a transfer keeps in memory. With more, each phase compares
	// the snapshots again.
	maxRemembered = 1 << 15
	// maxHeldFiles bounds the moved files with one name that are not sent again.
	maxHeldFiles = 1 << 18
)

// transfer sends the difference between a source's base and a new point.
type transfer struct {
	svc   *Service
	m     *record
	peer  *peer
	point namespace.MirrorPoint
	old   *snapshots.Tree // nil for an empty bucket
	new   *snapshots.Tree
	diff  *snapshots.Comparison
	// replaces means that the source has no snapshot of its base, so the target deletes all that it has.
	replaces bool
	// versions is nil unless the point has history, and the bucket versioning.
	versions *snapshots.HistoryComparison
	// resendsLocks is set if the base may have locks that the target lacks, from before a failover.
	resendsLocks bool
	// resendsFiles means that the target's files lack their version IDs and locks, and resendsCustomerKeys
	// that it may lack SSE-C objects of the base.
	resendsFiles, resendsCustomerKeys bool

	// The survey sets what follows.
	changes []snapshots.Pair // unless there are too many
	count   int
	// held has the base's keys of the inodes that have a new name.
	held map[object.InodeID]string
	// crowded has the held files that would have too many links with both their old and their new names.
	crowded map[object.InodeID]bool
	// successors has, by a version's inode, the file that it shares bytes with under another key.
	successors                     map[object.InodeID]successor
	removes, renames, hasEncrypted bool
	growth                         namespace.Usage
	leftOut                        namespace.MirrorLeftOut
}

// survey compares the snapshots once, and finds what the phases need to know in advance.
func (t *transfer) survey(ctx context.Context) (err error) {
	t.old, t.new = t.svc.base(t.m), t.svc.Snapshots.OpenPoint(t.m, t.point)
	if t.diff, err = t.svc.Snapshots.Compare(ctx, t.old, t.new); err != nil {
		return err
	}
	t.replaces = t.old == nil && !t.m.Base.ID.IsZero()
	if base := t.m.Base; t.point.History {
		t.resendsFiles, t.resendsCustomerKeys = !base.History, !base.History || !base.Sent && base.LeftOut.CustomerKeys > 0
		locks, _ := t.svc.Cluster.ObjectLockOf(t.m.Bucket)
		t.resendsLocks = locks && !base.Sent
	}
	if t.resendsCustomerKeys || t.resendsLocks {
		t.diff.VisitAll()
	}
	if err := t.compareVersions(ctx); err != nil {
		return err
	}
	retained := t.m.Base.Retained
	t.held, t.leftOut = map[object.InodeID]string{}, t.m.Base.LeftOut
	moved, linked := map[object.InodeID]*namespace.HintedInode{}, map[object.InodeID]bool{}
	t.crowded, t.successors = map[object.InodeID]bool{}, map[object.InodeID]successor{}
	gained := map[object.InodeID]newNames{}
	err = t.diff.Walk(ctx, "", func(p snapshots.Pair) error {
		t.countLeftOut(p.Key, p.Old, -1)
		t.countLeftOut(p.Key, p.New, 1)
		retained += countRetained(p)
		if p.Dangling && !isVersion(p.Key) {
			return errDangling(p.Key)
		}
		if !t.toSend(&p) {
			return nil
		}
		if t.count++; t.count <= maxRemembered {
			t.changes = append(t.changes, p)
		}
		if p.Renamed {
			t.held[p.New.ID], t.renames = p.OldKey, true
		}
		t.removes = t.removes || p.New == nil
		t.countGrowth(p, linked)
		t.noteSuccessor(p)
		if n := p.New; n == nil || n.IsDir() || p.Old != nil && p.Old.ID == n.ID || n.Names() == 1 && len(moved) >= maxHeldFiles ||
			n.SSE.Customer() && t.resendsCustomerKeys {
			return nil
		}
		was, err := t.diff.OldFile(ctx, p.New.ID)
		if was != nil {
			moved[was.ID] = was
			if max(was.Names(), p.New.Names()) > 1 {
				gained[was.ID] = newNames{gained[was.ID].count + 1, p.New.Names()}
			}
		}
		return err
	})
	if err == nil && t.point.History {
		err = t.surveyVersions(ctx)
	} else if err == nil {
		t.point.LeftOut = namespace.MirrorLeftOut{CustomerKeys: max(0, t.leftOut.CustomerKeys), Versions: max(0, t.leftOut.Versions)}
		err = t.noteRetained(ctx, retained)
	}
	if err != nil {
		return err
	}
	for id, names := range gained {
		switch old := moved[id].Names(); {
		case old >= object.MaxNlink && names.count == names.of: // no name would keep it, not even in the stash
			delete(moved, id)
		case old+names.count > object.MaxNlink:
			t.crowded[id], t.removes = true, true
		}
	}
	return t.holdFiles(ctx, moved)
}

// newNames says how many of a file's names are new.
type newNames struct{ count, of uint32 }

func (t *transfer) holdFiles(ctx context.Context, moved map[object.InodeID]*namespace.HintedInode) error {
	files := make([]*namespace.HintedInode, 0, len(moved))
	for _, was := range moved {
		files = append(files, was)
		if was.Names() > 0 { // it was counted as new, and may have kept its old name
			t.growth = t.growth.Minus(usageOf(was.Inode))
		}
	}
	keys, err := t.diff.OldKeys(ctx, files)
	for id, key := range keys {
		if !isVersion(key) {
			t.held[id] = key
		}
	}
	return err
}

// isVersion reports whether a key is in the directory of noncurrent versions.
func isVersion(key string) bool { return strings.HasPrefix(key, "\x00") }

func (t *transfer) countLeftOut(key string, n *object.Inode, sign int64) {
	switch {
	case n == nil || n.IsDir():
	case isVersion(key):
		t.leftOut.Versions += sign
	case n.SSE.Customer():
		t.leftOut.CustomerKeys += sign
	}
}

// countRetained returns what a change adds to the objects that arrive without their retention or legal hold.
func countRetained(p snapshots.Pair) (n int64) {
	for i, file := range []*object.Inode{p.Old, p.New} {
		if file != nil && !isVersion(p.Key) && file.Retain.Holds(0, false) {
			n += int64(2*i - 1)
		}
	}
	return n
}

// noteRetained gives a site's point that count. It counts the whole point if the base had none.
func (t *transfer) noteRetained(ctx context.Context, count int64) error {
	if locks, _ := t.svc.Cluster.ObjectLockOf(t.m.Bucket); !locks || !t.m.OfSite || t.point.Counted {
		return nil
	}
	if t.old != nil && !t.m.Base.Counted {
		all, err := t.svc.Snapshots.Compare(ctx, nil, t.new)
		if count = 0; err == nil {
			err = all.Walk(ctx, "", func(p snapshots.Pair) error {
				count += countRetained(p)
				return nil
			})
		}
		if err != nil {
			return err
		}
	}
	t.point.Retained, t.point.Counted = max(0, count), true
	return nil
}

// countGrowth adds at most what a change adds to the target. linked has the files with several names that
// it has counted.
func (t *transfer) countGrowth(p snapshots.Pair, linked map[object.InodeID]bool) {
	t.growth = t.growth.Minus(usageOf(p.Old))
	if n := p.New; n != nil && !linked[n.ID] && len(linked) < maxHeldFiles {
		t.growth, t.hasEncrypted = t.growth.Plus(usageOf(n)), t.hasEncrypted || hasClusterKey(n)
		if !n.IsDir() && n.Names() > 1 {
			linked[n.ID] = true
		}
	} else if n != nil {
		t.hasEncrypted = t.hasEncrypted || hasClusterKey(n)
	}
}

// toSend takes what the target lacks of the base, and what the point leaves out, from a pair of the visible
// tree. It reports whether the target has to change.
func (t *transfer) toSend(p *snapshots.Pair) bool {
	if p.Old != nil && p.Old.SSE.Customer() && (!t.point.History || t.resendsFiles || t.resendsCustomerKeys && p.New != nil) {
		p.Old = nil
	}
	if p.New != nil && p.New.SSE.Customer() && !t.point.History {
		p.New = nil
	}
	switch {
	case isVersion(p.Key) || p.Old == nil && p.New == nil:
		return false
	case p.Renamed || !snapshots.Identical(p.Old, p.New):
		return true
	case t.point.History && !p.New.IsDir():
		return t.resendsFiles || t.resendsLocks && p.New.Retain != nil || !snapshots.SameInHistory(p.Old, p.New)
	}
	// A change of its entries gives the target's directory another mtime, which has to be set again.
	return p.New.IsDir() && (p.Old.Change != p.New.Change || p.Old.Ctime != p.New.Ctime || p.Old.Nlink != p.New.Nlink || p.New.Split != nil)
}

// each calls fn, in order, for the changes from a key on.
func (t *transfer) each(ctx context.Context, from string, fn func(snapshots.Pair) error) error {
	if t.count > len(t.changes) {
		return t.diff.Walk(ctx, from, func(p snapshots.Pair) error {
			if !t.toSend(&p) {
				return nil
			}
			return fn(p)
		})
	}
	for p := range slices.Values(t.changes) {
		if p.Key >= from {
			if err := fn(p); err != nil {
				return err
			}
		}
	}
	return nil
}
