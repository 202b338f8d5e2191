package mirror

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps what a transfer has displaced, and only the target has. See "Settling" in DESIGN.md.

const (
	// customerKeyPrefix begins the names of the snapshots that keep displaced SSE-C objects.
	customerKeyPrefix = "sse-c-"

	// In the phase finish, the key firstKey means that the quota was checked, and the offset settled that
	// nothing is left to do. While the locks are examined, a key follows firstKey.
	firstKey   = "\x00"
	afterLocks = "\x01"
	settled    = 1
)

// settler settles one transfer, for the time of one request. Its methods run on one goroutine, but for
// examine.
type settler struct {
	*Service
	m          *record
	base       *snapshots.Tree
	versioning *control.Versioning // nil if no file becomes a version
	note       note

	leftOut namespace.MirrorLeftOut
	kept    *snapshots.Tree // the latest snapshot of SSE-C objects, once it was looked up
}

// settle checks the quota of a target that has all of a transfer, and keeps what only it had. With a
// budget, it returns errMore after about that time. It may give m a new generation.
func (svc *Service) settle(ctx context.Context, m *record, budget time.Duration) error {
	from := m.Next.Done
	if from.Offset == settled {
		return nil
	}
	locks, _ := svc.Cluster.ObjectLockOf(m.Bucket)
	if locks && from.Key == "" {
		if err := svc.seal(ctx, m); err != nil {
			return err
		}
	}
	ctx = txn.WithGeneration(ctx, m.Generation)
	s := &settler{Service: svc, m: m, base: svc.base(m), leftOut: m.Next.LeftOut}
	if err := s.findDemotion(ctx); err != nil {
		return err
	}
	hasOwn, start := s.versioning != nil || m.Base.LeftOut.CustomerKeys > 0, time.Now()
	isSpent := func() bool { return budget > 0 && time.Since(start) > budget }
	examinesKeys := locks || s.hasServed()
	if from.Key == "" {
		if err := svc.checkArrived(ctx, m); err != nil || !examinesKeys && !hasOwn {
			return err
		}
		s.leftOut, from.Key = m.Base.LeftOut, firstKey
		if err := s.advance(ctx, from); err != nil {
			return err
		}
	}
	var err error
	if examinesKeys && strings.HasPrefix(from.Key, firstKey) {
		err = s.keepVersions(ctx, &from, isSpent)
	}
	if err == nil && hasOwn {
		err = s.keepOwn(ctx, &from, isSpent)
	}
	if err == nil {
		from.Offset = settled
	}
	if err == nil || errors.Is(err, errMore) {
		return cmp.Or(s.advance(ctx, from), err)
	}
	return err
}

// seal ends the generation of a transfer. A source that has not waited for its earlier requests could
// otherwise change a key after its locks were examined.
func (svc *Service) seal(ctx context.Context, m *record) error {
	point, generation := m.Next.ID, m.Generation
	inState := whileIn(m, func(m *record) { m.Next.Sealed = cmp.Or(m.Next.Sealed, generation) })
	return svc.updateFenced(ctx, m, func(m *record) error {
		if nextOf(m) != point {
			return namespace.Superseded().Err()
		}
		return inState(m)
	})
}

// hasServed reports whether a target that gets history may have versions that its source does not know.
func (s *settler) hasServed() bool {
	return s.m.Next.History && (s.note.Demoted != nil || s.m.Base.LeftOut.Versions > 0)
}

// keepVersions keeps the retained and the own versions of the base, from a position on, which it advances.
func (s *settler) keepVersions(ctx context.Context, from *position, isSpent func() bool) error {
	c, err := s.Snapshots.CompareHistory(ctx, s.base, nil)
	if err != nil {
		return err
	}
	keeper, first := s.newLockKeeper(s.m), from.Key[len(firstKey):]
	for key, err := range c.Keys(ctx, first) {
		if err != nil {
			return err
		}
		if from.Key = firstKey + key.Key; key.Key != first && isSpent() {
			return errMore
		}
		saved, err := keeper.keepRetained(ctx, key)
		if err != nil {
			return object.Errorf(object.KindOf(err), "the target cannot keep its locked versions of %q: %w", key.Key, err)
		}
		if s.leftOut.Versions += saved; saved > 0 {
			s.Log.Warn("a mirror's source has removed or changed versions under retention, which the target keeps", "bucket", s.m.Name, "key", key.Key)
		}
		if s.hasServed() {
			uncovered, err := keeper.keepApart(ctx, key, &s.note)
			if s.leftOut.Versions += uncovered; err != nil {
				return object.Errorf(object.KindOf(err), "the target cannot keep its own versions of %q: %w", key.Key, err)
			}
		}
	}
	from.Key = afterLocks
	return nil
}

// keepOwn keeps the displaced files that only this site had, from a position on, which it advances.
func (s *settler) keepOwn(ctx context.Context, from *position, isSpent func() bool) error {
	c, err := s.Snapshots.CompareLive(ctx, s.base)
	if err != nil {
		return err
	}
	var batch []snapshots.Pair
	visited := 0
	err = c.Walk(ctx, from.Key, func(p snapshots.Pair) error {
		if visited++; visited%batchOps == 0 {
			if err := s.keep(ctx, batch); err != nil {
				return err
			}
			if batch = nil; isSpent() {
				from.Key = p.Key
				return errMore
			}
		}
		if n := p.Old; n != nil && !n.IsDir() && (s.isOwnCustomerKey(n) || s.isOwn(n)) && !snapshots.Identical(n, p.New) {
			batch = append(batch, p)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.keep(ctx, batch)
}

// findDemotion finds out which files become versions. None does if the source has them all, and sends its own.
func (s *settler) findDemotion(ctx context.Context) (err error) {
	v := s.Cluster.Versioning(s.m.Bucket)
	if v == nil && s.m.Base.LeftOut.CustomerKeys == 0 {
		return nil
	}
	s.note, err = s.readNote(ctx, s.m)
	if err == nil && s.note.Demoted == nil && s.m.Base.LeftOut.Versions > 0 && !s.m.Base.History { // 0.3.0 demoted it, and stored no note
		if err = s.markOwn(ctx, s.m); err == nil {
			s.note, err = s.readNote(ctx, s.m)
		}
	}
	if s.note.Demoted != nil && !s.note.Versioned {
		s.versioning = v
	}
	return err
}

// isOwn reports whether a file is a version from before the demotion.
func (s *settler) isOwn(n *object.Inode) bool {
	return member.SavesVersion(s.versioning, n) && s.note.owns(n)
}

// isOwnCustomerKey reports whether a file is an SSE-C object that the source has not sent.
func (s *settler) isOwnCustomerKey(n *object.Inode) bool {
	return n.SSE.Customer() && (!n.Imported || s.note.owns(n))
}

// advance stores how far the comparison is.
func (s *settler) advance(ctx context.Context, to position) error {
	point, inState := s.m.Next.ID, whileIn(s.m, func(m *record) {
		if isBefore(m.Next.Done, to) {
			m.Next.Done, m.Next.LeftOut = to, s.leftOut
		}
	})
	return s.update(ctx, s.m, func(m *record) error {
		if nextOf(m) != point {
			return namespace.Superseded().Err()
		}
		return inState(m)
	})
}

// keep keeps the old files of some pairs, as far as the bucket has lost them.
func (s *settler) keep(ctx context.Context, batch []snapshots.Pair) error {
	outcomes := make([]struct{ unnamed, saved bool }, len(batch))
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(applyWorkers)
	for i, p := range batch {
		g.Go(func() (err error) {
			if outcomes[i].unnamed, outcomes[i].saved, err = s.examine(each, p); err != nil {
				return object.Errorf(object.KindOf(err), "the target cannot keep its version of %q: %w", p.Key, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, p := range batch {
		if outcomes[i].saved {
			s.leftOut.Versions++
		}
		if outcomes[i].unnamed && s.isOwnCustomerKey(p.Old) {
			if err := s.keepInSnapshot(ctx, p.Old); err != nil {
				return object.Errorf(object.KindOf(err), "the target cannot keep its SSE-C object %q in a snapshot: %w", p.Key, err)
			}
			s.leftOut.CustomerKeys--
			s.Log.Info("a mirror's point displaces an SSE-C object, which a snapshot keeps", "bucket", s.m.Name, "key", p.Key, "snapshot", s.kept.Snapshot().Name)
		}
	}
	return nil
}

// examine reports whether a pair's old file has lost its name, which a rename does not do, and saves it as
// a version if necessary. A file that has only moved with its directory is saved when it is displaced at
// its new key. One that was renamed itself leaves a version at the old key too, as at a source.
func (s *settler) examine(ctx context.Context, p snapshots.Pair) (unnamed, saved bool, _ error) {
	now, err := s.Coord.GetAttr(ctx, p.Old.ID)
	if err := types.IgnoreStale(err); err != nil {
		return false, false, err
	}
	stays := p.New != nil && p.New.ID == p.Old.ID
	unnamed = now == nil || now.Nlink == 0 || !stays && (now.Names() < p.Old.Names() || !now.IsIn(s.m.Bucket))
	renamed := !unnamed && !stays && now.LastModified() != p.Old.LastModified()
	if !s.isOwn(p.Old) || !unnamed && !renamed && !versions.Changed(p.Old, now) && s.isOwn(now) {
		return unnamed, false, nil
	}
	r, err := snapshots.Inodes{Tree: s.base}.OpenInode(ctx, p.Old)
	if err != nil {
		return false, false, err
	}
	defer r.Close()
	saved, err = s.Versions.SaveDisplaced(ctx, &paths.Location{Bucket: s.m.Bucket, Key: p.Key, Dir: p.Old.ID}, s.versioning, r, p.New)
	return unnamed, saved, err
}

// keepInSnapshot makes sure that a user's snapshot has a file of the base. No SSE-C object is added to a
// target, so the first such snapshot usually has all that later points displace.
func (s *settler) keepInSnapshot(ctx context.Context, n *object.Inode) error {
	if s.kept == nil {
		list, err := s.Snapshots.List(ctx, s.m.Name)
		if err != nil {
			return err
		}
		for _, snap := range slices.Backward(list) {
			if strings.HasPrefix(snap.Name, customerKeyPrefix) && !snap.Backup { // any reader can delete one of those
				s.kept = s.Snapshots.OpenPoint(s.m, namespace.MirrorPoint{Snapshot: snap.Name, SnapshotID: snap.ID})
				break
			}
		}
	}
	if s.kept != nil {
		was, err := snapshots.Inodes{Tree: s.kept}.GetAttr(ctx, n.ID)
		if err := types.IgnoreStale(err); err != nil || was != nil && was.Names() > 0 && was.Version == n.Version {
			return err
		}
	}
	rec, err := s.Snapshots.CreateForMirror(ctx, s.m, customerKeyPrefix)
	if err != nil {
		return err
	}
	if rec.ID != s.m.Base.SnapshotID { // the bucket has been promoted
		return namespace.Superseded().Err()
	}
	s.kept = s.Snapshots.OpenPoint(s.m, namespace.MirrorPoint{Snapshot: rec.Name, SnapshotID: rec.ID})
	return nil
}
