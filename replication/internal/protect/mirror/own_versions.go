package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps the versions that only a target has apart from those of its source. See "History" in DESIGN.md.

// keepApart looks at the versions of a key that the source does not know, after a transfer has changed the key.
// Those are the target's own, and those that listings hid when this site was the source. It returns how
// many of the latter it has made visible.
func (k *lockKeeper) keepApart(ctx context.Context, key snapshots.ChangedKey, note *note) (uncovered int64, _ error) {
	wasShown, nulls := map[string]bool{}, 0
	for p, err := range key.Shown(ctx) {
		if err != nil {
			return 0, err
		}
		wasShown[p.Suffix] = p.Old != nil
	}
	if key.New != nil && isNull(k.Cluster, k.m, key.New) {
		nulls++
	}
	var unknown []*snapshots.Version
	for p, err := range key.Stored(ctx) {
		old, now := inodeOf(p.Old), inodeOf(p.New)
		if err != nil {
			return 0, err
		}
		if now != nil && p.New.IsNull() {
			nulls++
		}
		if old != nil && now != nil && old.ID == now.ID && (!wasShown[p.Suffix] || note.ownsVersion(old)) {
			unknown = append(unknown, p.Old)
		}
	}
	for _, v := range unknown {
		own, isCopy := note.ownsVersion(v.Attr), key.Old != nil && versions.Hides(key.Old, v.Attr)
		switch {
		case own && (!v.IsNull() || nulls == 1), v.IsNull() && !isCopy && k.isRetained(v.Attr):
			continue
		case v.IsNull() && !v.IsMarker() && (own || !isCopy):
			if err := k.copyUnderNewID(ctx, k.base(k.m), key.Key, v.Attr); err != nil {
				return 0, err
			}
			if !own {
				uncovered++
			}
		}
		if err := k.dropVersion(ctx, k.m, key.Key, v.Name); err != nil {
			return 0, err
		}
	}
	return uncovered, nil
}

// copyUnderNewID is copyVersion of a local version whose ID another one has. It may be repeated.
func (k *lockKeeper) copyUnderNewID(ctx context.Context, from *snapshots.Tree, key string, n *object.Inode) error {
	renumbered := *n
	for renumbered.Null, renumbered.Imported = false, true; ; {
		renumbered.Btime++
		suffix := versions.NameOf(k.versioning, &renumbered)
		v, err := k.Versions.Find(ctx, k.m.Bucket, key, suffix)
		if err != nil {
			return err
		} else if v == nil {
			return k.copyVersion(ctx, from, key, suffix, &renumbered, true)
		}
		if there, err := k.Coord.GetAttr(ctx, v.Inode); err != nil || there.Local && there.ETag() == n.ETag() && sameLock(there.Retain, n.Retain) {
			return err
		}
	}
}

// extendOwnRetention gives an own version the retention that the source has for the same content. Both sites
// have that version if each has replaced the same file.
func (a *applier) extendOwnRetention(ctx context.Context, o *op) error {
	theirs := o.Attr.version()
	if theirs == nil || theirs.Retain == nil {
		return nil
	}
	key, suffix, _ := snapshots.SplitVersionKey(o.Key)
	v, err := a.Versions.Find(ctx, a.m.Bucket, key, suffix)
	if v == nil {
		return err
	}
	n, err := a.Coord.GetAttr(ctx, v.Inode)
	k, sent := a.newLockKeeper(a.m), o.Attr.inode()
	if err != nil || n.ETag() != sent.ETag() || covers(n.Retain, theirs.Retain, k.now) {
		return err
	}
	return k.describe(ctx, n, func(n *object.Inode) { n.Retain = k.atLeast(n.Retain, theirs.Retain) })
}
