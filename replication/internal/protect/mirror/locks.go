package mirror

import (
	"bytes"
	"context"
	"maps"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// No lock stops the entries of a mirror, because its base still has what they change. This file makes sure
// that the next base has every retained version of the last. See "Locks" in DESIGN.md.

// lockKeeper works on a target, whose generation ctx must have. It is safe for concurrent use.
type lockKeeper struct {
	*Service
	m          *record
	versioning *control.Versioning
	now        int64 // no later than it is
}

func (svc *Service) newLockKeeper(m *record) *lockKeeper {
	return &lockKeeper{svc, m, svc.Cluster.Versioning(m.Bucket), svc.Cluster.Earliest().UnixNano()}
}

// isRetained reports whether a file, which may be nil, is under a retention. A legal hold is the source's
// to release, unless only this site has it.
func (k *lockKeeper) isRetained(n *object.Inode) bool {
	return n != nil && n.Retain != nil && (n.Retain.Mode != object.NoRetention && k.now < n.Retain.Until || hasOwnHold(n))
}

func isHeld(n *object.Inode) bool     { return n.Retain != nil && n.Retain.Hold }
func hasOwnHold(n *object.Inode) bool { return n.Local && isHeld(n) }

// covers reports whether the retention of a lock is at least that of another, if that is in force.
func covers(l, other *object.Retention, now int64) bool {
	return other == nil || other.Mode == object.NoRetention || other.Until <= now || l != nil && l.Mode >= other.Mode && l.Until >= other.Until
}

// atLeast returns a lock that covers the retentions of both l and floor.
func (k *lockKeeper) atLeast(l, floor *object.Retention) *object.Retention {
	if covers(l, floor, k.now) {
		return l
	}
	both := object.Retention{Mode: floor.Mode, Until: floor.Until, Hold: l != nil && l.Hold}
	if l != nil && l.Until > k.now {
		both.Mode, both.Until = max(both.Mode, l.Mode), max(both.Until, l.Until)
	}
	return &both
}

// retained is a version of the base that is under a retention, with the suffix that it has or would have.
type retained struct {
	suffix string
	file   *object.Inode
}

// keepRetained gives a key of the bucket the retained versions that the base has of it, and returns how many
// of those the source had removed.
func (k *lockKeeper) keepRetained(ctx context.Context, key snapshots.ChangedKey) (saved int64, _ error) {
	current, nulls := "", []string(nil)
	if key.New != nil {
		current = versions.ID(versions.NameOf(k.versioning, key.New))
	}
	var list []retained
	untouched := map[string]bool{} // the suffixes of versions that are as in the base
	if k.isRetained(key.Old) {
		list = append(list, retained{versions.NameOf(k.versioning, key.Old), key.Old})
	}
	for p, err := range key.Stored(ctx) {
		if err != nil {
			return 0, err
		}
		id, old := versions.ID(p.Suffix), inodeOf(p.Old)
		if id == versions.NullVersion && p.New != nil {
			nulls = append(nulls, p.Suffix)
		}
		untouched[p.Suffix] = old != nil && snapshots.SameInHistory(old, inodeOf(p.New))
		if k.isRetained(old) && (!untouched[p.Suffix] || id == current || id == versions.NullVersion) {
			list = append(list, retained{p.Suffix, old})
		}
	}
	for _, r := range list {
		suffixes := []string{r.suffix}
		if versions.ID(r.suffix) == versions.NullVersion {
			suffixes = nulls
		}
		kept, err := k.keepVersion(ctx, key, r, suffixes, untouched)
		switch {
		case err != nil || kept:
		case untouched[r.suffix]: // the base has two versions with this ID
			saved, err = saved+1, k.copyUnderNewID(ctx, k.base(k.m), key.Key, r.file)
		default:
			saved, err = saved+1, k.copyVersion(ctx, k.base(k.m), key.Key, r.suffix, r.file, true)
		}
		if err != nil {
			return 0, err
		}
	}
	return saved, nil
}

// keepVersion looks at everything that has the ID of a retained version: the current file, and the noncurrent
// versions with some suffixes. What has other content loses that ID, unless the base had it so, and the rest
// gets its retention back. It reports whether there is any of the latter.
func (k *lockKeeper) keepVersion(ctx context.Context, key snapshots.ChangedKey, r retained, suffixes []string, untouched map[string]bool) (kept bool, _ error) {
	check := func(id object.InodeID, evict func(*object.Inode) error) error {
		n, err := k.Coord.GetAttr(ctx, id)
		if err != nil {
			return err
		}
		if same, err := k.isSameVersion(ctx, r.file, n); err != nil {
			return err
		} else if !same {
			return evict(n)
		}
		switch kept = true; {
		case hasOwnHold(r.file):
			return k.describe(ctx, n, func(n *object.Inode) { n.Retain, n.Local = k.strongest(n.Retain, r.file.Retain), true })
		case covers(n.Retain, r.file.Retain, k.now):
			return nil
		}
		return k.describe(ctx, n, func(n *object.Inode) { n.Retain = k.atLeast(n.Retain, r.file.Retain) })
	}
	for _, suffix := range suffixes {
		v, err := k.Versions.Find(ctx, k.m.Bucket, key.Key, suffix)
		if v != nil {
			err = check(v.Inode, func(*object.Inode) error {
				if untouched[suffix] {
					return nil
				}
				return k.dropVersion(ctx, k.m, key.Key, suffix)
			})
		}
		if err != nil {
			return false, err
		}
	}
	id := versions.ID(r.suffix)
	hadID := key.Old != nil && key.Old.ID != r.file.ID && versions.ID(versions.NameOf(k.versioning, key.Old)) == id // r is known by its alias
	if key.New == nil || hadID || versions.ID(versions.NameOf(k.versioning, key.New)) != id {
		return kept, nil
	}
	err := check(key.New.ID, func(n *object.Inode) error {
		return k.describe(ctx, n, func(n *object.Inode) { n.Btime, n.Null = max(k.Cluster.Now().UnixNano(), n.Btime+1), false })
	})
	return kept, err
}

// isSameVersion reports whether a file of the bucket has all that the lock of a file of the base protects.
// It trusts no checksum, since a source can send any.
func (k *lockKeeper) isSameVersion(ctx context.Context, old, now *object.Inode) (bool, error) {
	switch {
	case old.Type != now.Type || old.Size != now.Size || old.Target != now.Target || old.Mtime != now.Mtime || old.ETag() != now.ETag(),
		old.ContentType != now.ContentType || !maps.Equal(old.Meta, now.Meta), old.SSE.Customer() != now.SSE.Customer(),
		old.SSE.Customer() && !bytes.Equal(old.SSE.Check, now.SSE.Check):
		return false, nil
	case old.ID == now.ID && old.Version == now.Version, old.Type != object.TypeRegular:
		return true, nil
	}
	a, err := snapshots.Inodes{Tree: k.base(k.m)}.OpenInode(ctx, old)
	if err != nil {
		return false, err
	}
	defer a.Close()
	b, err := k.Content.OpenInode(ctx, now.ID)
	if err != nil {
		return false, err
	}
	defer b.Close()
	err = content.EachDifference(ctx, a, b, 0, func(d content.Difference) error {
		was, err := sumRange(ctx, a, d.Offset, d.Offset+d.Length)
		if err != nil {
			return err
		}
		is, err := sumRange(ctx, b, d.Offset, d.Offset+d.Length)
		if err == nil && !bytes.Equal(was, is) {
			err = errDiffers
		}
		return err
	})
	if err == errDiffers {
		return false, nil
	}
	return err == nil, err
}

// asImported returns a copy of a file's record whose version ID does not depend on its bucket.
func (svc *Service) asImported(m *record, n *object.Inode) object.Inode {
	node := attributesOf(n).inode()
	node.Null, node.Imported, node.Local, node.Retain, node.SSE, node.Ctime = isNull(svc.Cluster, m, n), true, n.Local, n.Retain, n.SSE, n.Ctime
	return node
}

// describe changes what a file of the bucket has of its history.
func (k *lockKeeper) describe(ctx context.Context, n *object.Inode, change func(*object.Inode)) error {
	like := k.asImported(k.m, n)
	change(&like)
	set := &namespace.SetAttr{Inode: n.ID, Like: &like}
	_, err := k.Files.Pipeline.Do(ctx, txn.Mutation{}, pipeline.Step{Change: &pipeline.Change{Inode: n.ID, SetAttr: set}})
	return err
}

// copyVersion stores a file of a snapshot as a noncurrent version, which shares its chunks. local marks it
// as one that only this site has.
func (k *lockKeeper) copyVersion(ctx context.Context, from *snapshots.Tree, key, suffix string, n *object.Inode, local bool) error {
	r, err := snapshots.Inodes{Tree: from}.OpenInode(ctx, n)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = k.putVersion(ctx, k.m, key, suffix, func() (s pipeline.Step, _ error) {
		s.Put = &namespace.Put{Node: k.asImported(k.m, n)}
		if s.Put.Node.Local = n.Local || local; n.Type == object.TypeRegular {
			s.Body = &pipeline.Body{Share: func(ctx context.Context, dir object.InodeID) (namespace.Body, error) {
				return k.Content.Share(ctx, []*content.Reader{r}, dir.Partition())
			}}
		}
		return s, nil
	})
	return err
}
