package mirror

import (
	"context"
	"strconv"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what a source adds to a point with history. See "History" in DESIGN.md.

// sendsHistory reports whether a source's points are to have history, if its target takes that.
func sendsHistory(m *record) bool { return m.History || m.Base.History }

// owesHistory reports whether a source's target may lack some history that its base has.
func owesHistory(m *record) bool { return sendsHistory(m) && !m.Base.Sent }

// attributes returns what arrives of an inode under a key, which may be that of a noncurrent version.
func (t *transfer) attributes(key string, n *object.Inode) *attributes {
	a := attributesOf(n)
	if !t.point.History {
		return a
	}
	a.Version = &versionAttributes{Null: isNull(t.svc.Cluster, t.m, n), Retain: n.Retain}
	if n.SSE.Customer() {
		a.Version.KeyCheck = n.SSE.Check
	}
	if _, suffix, ok := snapshots.SplitVersionKey(key); ok {
		a.Version.Null, a.Version.Ctime = versions.ID(suffix) == versions.NullVersion, n.Ctime
	}
	return a
}

// isNull reports whether a file of a mirror's bucket has the null version ID.
func isNull(cluster *member.Member, m *record, n *object.Inode) bool {
	v := cluster.Versioning(m.Bucket)
	return v == nil || member.IsNullVersion(v, n)
}

// compareVersions prepares eachVersion. Only a base that this side has sent says what the target has.
func (t *transfer) compareVersions(ctx context.Context) (err error) {
	if !t.point.History || t.svc.Cluster.Versioning(t.m.Bucket) == nil {
		return nil
	}
	if t.versions, err = t.svc.Snapshots.CompareHistory(ctx, t.old, t.new); err == nil && !t.m.Base.Sent {
		t.versions.VisitAll()
	}
	return err
}

// versionChange is a pair of noncurrent versions under their hidden key.
type versionChange struct {
	snapshots.Pair
	// file is what the base has under the visible key, or nil.
	file *object.Inode
	// newer is the file or version that comes before it in the point's listing of its key.
	newer successor
}

// eachVersion calls fn, in order, for the noncurrent versions of the changed keys, from a hidden key on.
// Those keys sort before all others. A pair may be the same on both sides.
func (t *transfer) eachVersion(ctx context.Context, from string, fn func(versionChange) error) error {
	first, _, resumes := snapshots.SplitVersionKey(from)
	if t.versions == nil || from != "" && !resumes {
		return nil
	}
	for k, err := range t.versions.Keys(ctx, first) {
		if err != nil {
			return err
		}
		newer := successor{k.Key, k.New}
		for p, err := range k.Shown(ctx) {
			c := versionChange{snapshots.Pair{Key: snapshots.VersionKey(k.Key, p.Suffix), Old: inodeOf(p.Old), New: inodeOf(p.New)}, k.Old, newer}
			if c.New != nil && c.New.Blocks > 0 {
				newer = successor{c.Key, c.New}
			}
			switch c.OldKey = c.Key; {
			case err != nil || c.Key < from:
			case p.New != nil && c.New == nil:
				err = errDangling(c.Key)
			default:
				err = fn(c)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func inodeOf(v *snapshots.Version) *object.Inode {
	if v == nil {
		return nil
	}
	return v.Attr
}

// surveyVersions adds the noncurrent versions to a survey. New ones may share the bytes of others, so they
// add nothing to the lower bound of the growth.
func (t *transfer) surveyVersions(ctx context.Context) error {
	return t.eachVersion(ctx, "", func(c versionChange) error {
		if c.New == nil && c.Old != nil {
			t.removes, t.growth = true, t.growth.Minus(usageOf(c.Old))
		}
		t.hasEncrypted = t.hasEncrypted || hasClusterKey(c.New)
		t.noteSuccessor(c.Pair)
		if c.New != nil && c.newer.file != nil && c.newer.file.Previous == c.New.ID {
			delete(t.successors, c.New.ID) // eachVersion finds that one again
		}
		return nil
	})
}

func (t *transfer) removeVersions(ctx context.Context, out *transmitter, from position) error {
	return t.eachVersion(ctx, from.Key, func(c versionChange) error {
		if c.New != nil {
			return nil
		}
		return out.add(ctx, c.Key, item{op: op{Key: c.Key}})
	})
}

// sendVersions sends the noncurrent versions that are new or have changed, and those that the target lacks,
// but for those of saveFiles.
func (t *transfer) sendVersions(ctx context.Context, out *transmitter, from position) error {
	var batch []versionChange
	bytes := 0
	flush := func() error {
		err := t.forgetLacking(ctx, batch)
		for i := 0; i < len(batch) && err == nil; i++ {
			err = t.sendVersion(ctx, out, batch[i], from)
		}
		batch, bytes = batch[:0], 0
		return err
	}
	err := t.eachVersion(ctx, from.Key, func(c versionChange) error {
		if c.New == nil || c.savesFile() {
			return nil
		}
		if batch, bytes = append(batch, c), bytes+len(c.Key); len(batch) < batchOps && bytes < maxPartBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// forgetLacking takes the old side from the pairs whose version the target's base lacks.
func (t *transfer) forgetLacking(ctx context.Context, batch []versionChange) error {
	if t.m.Base.Sent || t.old == nil || len(batch) == 0 {
		return nil
	}
	keys := make([]string, len(batch))
	for i, c := range batch {
		keys[i] = c.Key
	}
	resp, err := t.peer.call(ctx, request{Has: keys})
	if err == nil && len(resp.Has) != len(keys) {
		err = badMessage("%d answers for %d versions", len(resp.Has), len(keys))
	}
	for i := 0; i < len(batch) && err == nil; i++ {
		if !resp.Has[i] {
			batch[i].Old = nil
		}
	}
	return err
}

func (t *transfer) sendVersion(ctx context.Context, out *transmitter, c versionChange, from position) error {
	if snapshots.SameInHistory(c.Old, c.New) && (!t.resendsLocks || c.New.Retain == nil) {
		return nil
	}
	o := t.newFile(c.Key, c.New)
	begins, err := t.versionOpening(ctx, &o, c)
	if err != nil {
		return err
	}
	return t.resumeFile(ctx, out, o, begins, c.New, from)
}

// hasClusterKey reports whether a file, which may be nil, is encrypted with a key that its cluster has.
func hasClusterKey(n *object.Inode) bool { return n != nil && n.SSE != nil && !n.SSE.Customer() }

// settingsOf returns the settings without which a target cannot show a source's history.
func (svc *Service) settingsOf(m *record) *historySettings {
	v := svc.Cluster.Versioning(m.Bucket)
	if v == nil {
		return nil
	}
	return &historySettings{Suspended: !v.Enabled(), Locks: v.Locks, Default: v.Retain, MountRetention: v.MountRetention}
}

// quoteKey quotes a key for a message, and says which version a hidden one stands for.
func quoteKey(hidden string) string {
	if key, suffix, ok := snapshots.SplitVersionKey(hidden); ok {
		return strconv.Quote(key) + " (version " + versions.ID(suffix) + ")"
	}
	return strconv.Quote(hidden)
}

func errDangling(key string) error {
	return object.Errorf(object.KindCorrupt, "%s refers to a missing inode: run \"bucketdb cluster check\", and remove it", quoteKey(key))
}
