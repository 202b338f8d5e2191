package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A rollback restores the files of the base. This file does the same for versions and locks. What a transfer
// has brought of those goes without a trace, but what a demoted source had not sent stays.

// eachChangedKey calls fn for the keys whose history differs between two states, as in CompareHistory.
func (svc *Service) eachChangedKey(ctx context.Context, old, new *snapshots.Tree, fn func(snapshots.ChangedKey) error) error {
	c, err := svc.Snapshots.CompareHistory(ctx, old, new)
	if err != nil {
		return err
	}
	for key, err := range c.Keys(ctx, "") {
		if err != nil {
			return err
		}
		if err := fn(key); err != nil {
			return object.Errorf(object.KindOf(err), "the versions of %q: %w", key.Key, err)
		}
	}
	return nil
}

// keepUnsent precedes the rollback of a bucket that is as the snapshot unsent has it. It marks the noncurrent
// versions that the base lacks as local ones, and adds the locked files that the rollback would remove. It
// returns how many versions those are.
func (k *lockKeeper) keepUnsent(ctx context.Context, unsent *snapshots.Tree) (count int64, _ error) {
	if k.versioning == nil {
		return 0, nil
	}
	err := k.eachChangedKey(ctx, k.base(k.m), unsent, func(key snapshots.ChangedKey) error {
		for p, err := range key.Stored(ctx) {
			n := inodeOf(p.New)
			switch {
			case err != nil || n == nil || p.Old != nil || k.returnsAsCurrent(key, p.Suffix, n):
			case p.New.IsNull() && p.New.IsMarker() && k.m.Base.History:
				err = k.dropVersion(ctx, k.m, key.Key, p.Suffix)
			case k.needsNewID(key, p.Suffix, n):
				if count, err = count+1, k.copyUnderNewID(ctx, unsent, key.Key, n); err == nil {
					err = k.dropVersion(ctx, k.m, key.Key, p.Suffix)
				}
			default:
				count, err = count+1, k.describe(ctx, n, func(n *object.Inode) { n.Local = true })
			}
			if err != nil {
				return err
			}
		}
		n := key.New
		if n == nil || !n.Retain.Holds(k.now, false) {
			return nil
		}
		if key.Old != nil && key.Old.ID == n.ID && key.Old.Version == n.Version {
			return k.restoreLock(ctx, key.Old, n, true) // for other tags the rollback would replace the file, without its lock
		}
		count++
		suffix := versions.NameOf(k.versioning, n)
		if k.needsNewID(key, suffix, n) {
			return k.copyUnderNewID(ctx, unsent, key.Key, n)
		}
		return k.copyVersion(ctx, unsent, key.Key, suffix, n, true)
	})
	return count, err
}

// needsNewID reports whether the other site may use the ID of an unsent version for other content. It may if
// that is the null ID, or that of a file which was open while the point was taken.
func (k *lockKeeper) needsNewID(key snapshots.ChangedKey, suffix string, n *object.Inode) bool {
	if !k.m.Base.History {
		return false
	}
	if key.Old != nil && versions.NameOf(k.versioning, key.Old) == suffix {
		return key.Old.ETag() != n.ETag()
	}
	return versions.ID(suffix) == versions.NullVersion
}

// returnsAsCurrent reports whether a noncurrent version is only the base's current file, without a stronger lock.
func (k *lockKeeper) returnsAsCurrent(key snapshots.ChangedKey, suffix string, n *object.Inode) bool {
	old := key.Old
	return old != nil && versions.NameOf(k.versioning, old) == suffix && old.ETag() == n.ETag() && sameLock(k.strongest(old.Retain, n.Retain), old.Retain)
}

// strongest returns a lock with the retention and the legal hold of another too.
func (k *lockKeeper) strongest(l, other *object.Retention) *object.Retention {
	if l = k.atLeast(l, other); other == nil || !other.Hold || l != nil && l.Hold {
		return l
	}
	held := object.Retention{}
	if l != nil {
		held = *l
	}
	held.Hold = true
	return &held
}

func sameLock(a, b *object.Retention) bool { return a == b || a != nil && b != nil && *a == *b }

// rollBackHistory follows the rollback of the files. demotion says that clients made the changes, and not a
// transfer.
func (k *lockKeeper) rollBackHistory(ctx context.Context, demotion bool) error {
	base := k.base(k.m)
	return k.eachChangedKey(ctx, base, nil, func(key snapshots.ChangedKey) error {
		if err := k.restoreLock(ctx, key.Old, key.New, demotion); err != nil {
			return err
		}
		for p, err := range key.Stored(ctx) {
			switch old, now := inodeOf(p.Old), inodeOf(p.New); {
			case err != nil:
			case old == nil && now != nil && !now.Local && (!demotion || k.returnsAsCurrent(key, p.Suffix, now)):
				err = k.dropVersion(ctx, k.m, key.Key, p.Suffix)
			case old == nil, demotion && !k.m.Base.History, snapshots.SameInHistory(old, now):
			case now != nil && (demotion || now.ID == old.ID && now.Version == old.Version):
				err = k.restoreLock(ctx, old, now, demotion)
			default:
				err = k.copyVersion(ctx, base, key.Key, p.Suffix, old, false)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// restoreLock gives a file, which may be nil, the attributes that it has in the base, with its version ID and
// its lock. A lock that clients have set stays. A file that the base lacks is only unlocked.
func (k *lockKeeper) restoreLock(ctx context.Context, old, now *object.Inode, demotion bool) error {
	switch {
	case now == nil || old == nil && now.Retain == nil:
		return nil
	case old == nil:
		return k.describe(ctx, now, func(n *object.Inode) { n.Retain = nil })
	}
	want := k.asImported(k.m, old)
	if demotion && now.ID == old.ID {
		want.Retain, want.Local = k.strongest(want.Retain, now.Retain), old.Local || isHeld(now) && !isHeld(old)
	}
	if sameLock(want.Retain, now.Retain) && want.Local == now.Local && want.Null == isNull(k.Cluster, k.m, now) && want.Btime == now.Btime && (now.ID != old.ID || snapshots.Identical(old, now)) &&
		(now.Imported || !old.Imported) {
		return nil
	}
	return k.describe(ctx, now, func(n *object.Inode) { *n = want })
}
