package mirror

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file applies a target's operations on noncurrent versions, and the settings that come with them.

// isOwnVersion reports whether the base has a version under a hidden key that only this site has. No
// operation of a source removes or replaces it.
func (a *applier) isOwnVersion(ctx context.Context, hidden string) (bool, error) {
	n, _, err := a.base.Find(ctx, hidden)
	if err != nil {
		return false, types.IgnoreNotFound(err)
	}
	note, err := a.note()
	return note.ownsVersion(n), err
}

func (a *applier) removeVersion(ctx context.Context, hidden string) error {
	if own, err := a.isOwnVersion(ctx, hidden); own || err != nil {
		return err
	}
	key, suffix, _ := snapshots.SplitVersionKey(hidden)
	return a.dropVersion(ctx, a.m, key, suffix)
}

// dropVersion removes a noncurrent version, and the hidden directories that it leaves empty.
func (svc *Service) dropVersion(ctx context.Context, m *record, key, suffix string) error {
	return types.IgnoreNotFound(svc.Versions.Drop(txn.WithPruning(ctx), txn.Mutation{}, m.Bucket, key, suffix))
}

// openVersion is openFile for a noncurrent version. It returns 0 if the operation has nothing left to do.
func (a *applier) openVersion(ctx context.Context, o *op) (object.InodeID, error) {
	if own, err := a.isOwnVersion(ctx, o.Key); err != nil {
		return 0, err
	} else if own {
		return 0, a.extendOwnRetention(ctx, o)
	}
	if o.Open == openAgain || o.Open == openExisting {
		return a.lookupVersion(ctx, o.Key)
	}
	whole, complete := o.wholeContent()
	if !complete {
		whole = nil
	}
	file, err := a.newVersion(ctx, o, whole)
	if complete || err != nil {
		return 0, err
	}
	return file, a.resize(ctx, file, o)
}

// newVersion is put for a noncurrent version.
func (a *applier) newVersion(ctx context.Context, o *op, whole *piece) (object.InodeID, error) {
	key, suffix, _ := snapshots.SplitVersionKey(o.Key)
	newStep := func() (pipeline.Step, error) { return a.putStep(ctx, o, whole) }
	if o.Open != openBefore {
		return a.putVersion(ctx, a.m, key, suffix, newStep)
	}
	s, err := newStep()
	if err != nil {
		return 0, err
	}
	node := s.Put.Node
	r, err := a.openShared(ctx, o, node.SSE)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	if isEncryptedByCopy(r.Inode(), node.SSE) {
		return a.putVersion(ctx, a.m, key, suffix, newStep)
	}
	node.VersionLinks = versionLinks(suffix)
	return a.replaceVersion(ctx, a.m, key, suffix, r.Inode().ID.Partition(), func(at *paths.Location) (object.InodeID, error) {
		if _, err := a.Versions.PutBefore(ctx, at, node, r); err != nil {
			return 0, err
		}
		return a.lookup(ctx, at.Dir, at.Name)
	})
}

// findSuccessor returns the Shared of an operation with openBefore, as the bucket has it now.
func (a *applier) findSuccessor(ctx context.Context, o *op) (*object.Inode, error) {
	id, err := a.successorID(ctx, o)
	if err != nil {
		return nil, err
	}
	n, err := a.Coord.GetAttr(ctx, id)
	if err == nil && n.ETag() != o.SharedETag {
		return nil, object.Errorf(object.KindCorrupt, "it has other content as %s than the source: compare both with \"bucketdb mirror verify\"", quoteKey(o.Shared))
	}
	return n, err
}

func (a *applier) successorID(ctx context.Context, o *op) (object.InodeID, error) {
	switch {
	case a.phase == phaseHold:
		n, err := a.findInBase(ctx, o)
		if err != nil {
			return 0, err
		}
		return n.ID, nil
	case isVersion(o.Shared):
		return a.lookupVersion(ctx, o.Shared)
	}
	dir, name, err := a.parent(ctx, o.Shared)
	if err != nil {
		return 0, err
	}
	return a.lookup(ctx, dir, name)
}

func (a *applier) lookupVersion(ctx context.Context, hidden string) (object.InodeID, error) {
	key, suffix, _ := snapshots.SplitVersionKey(hidden)
	k, err := a.Versions.Find(ctx, a.m.Bucket, key, suffix)
	if k == nil {
		return 0, cmp.Or(err, errLacksFile())
	}
	return k.Inode, nil
}

// versionLinks returns the VersionLinks of the version with a suffix. A delete marker has none.
func versionLinks(suffix string) uint32 {
	if _, kind, _ := versions.ParseName(suffix); (&versions.Noncurrent{Kind: kind}).IsMarker() {
		return 0
	}
	return 1
}

// putVersion stores the file of a step as a noncurrent version, in place of any with that suffix. It calls
// newStep for each attempt.
func (svc *Service) putVersion(ctx context.Context, m *record, key, suffix string, newStep func() (pipeline.Step, error)) (object.InodeID, error) {
	return svc.replaceVersion(ctx, m, key, suffix, svc.Coord.RandomPartition(), func(at *paths.Location) (object.InodeID, error) {
		s, err := newStep()
		if err != nil {
			return 0, err
		}
		s.Put.Node.VersionLinks = versionLinks(suffix)
		s.Put.Dir, s.Put.Name, s.Put.Exclusive, s.Location = at.Dir, at.Name, true, at
		r, err := svc.Files.Pipeline.Do(ctx, txn.Mutation{InVersions: true}, s)
		if err != nil {
			return 0, err
		}
		return r.Inode.ID, nil
	})
}

// replaceVersion frees the name of a noncurrent version, and has store create it there. Directories that it
// needs are made in a partition.
func (svc *Service) replaceVersion(
	ctx context.Context, m *record, key, suffix string, part object.PartitionID, store func(*paths.Location) (object.InodeID, error),
) (file object.InodeID, _ error) {
	err := svc.Coord.Retry(ctx, func() error {
		if err := svc.dropVersion(ctx, m, key, suffix); err != nil {
			return err
		}
		of := &paths.Location{Bucket: m.Bucket, Key: key, Dir: object.NewInodeID(part, 0, 0)}
		if err := svc.Versions.MakeDirs(ctx, of, 0, false); err != nil {
			return err
		}
		at, err := svc.Versions.Locate(ctx, m.Bucket, key, suffix)
		if err != nil || !at.Found() {
			return cmp.Or(err, versions.ErrChanged())
		}
		file, err = store(&at)
		switch object.KindOf(err) {
		case object.KindStale, object.KindNotFound: // the directory went with another version, which was its last
			return txn.Again(err)
		}
		return err
	})
	return file, err
}

// describeVersions answers which of some noncurrent versions the base has.
func (svc *Service) describeVersions(ctx context.Context, m *record, hidden []string, resp *response) error {
	base := snapshots.Inodes{Tree: svc.base(m)}
	for _, key := range hidden {
		if !isVersionKey(key) {
			return badMessage("a version has an invalid key")
		}
		_, _, err := base.Find(ctx, key)
		if resp.Has = append(resp.Has, err == nil); types.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}

// defaultMaxRetentionDays is how long a source can lock a version at a target whose administrator has set
// no other bound: ten years. An intruder's locks end then at the latest.
const defaultMaxRetentionDays = 3653

// maxRetentionDays returns the bound of a target. site may be nil.
func maxRetentionDays(m *record, site *namespace.Site) int32 {
	if site != nil && site.Inbound != nil && m.OfSite {
		return cmp.Or(m.MaxRetentionDays, site.Inbound.MaxRetentionDays, defaultMaxRetentionDays)
	}
	return cmp.Or(m.MaxRetentionDays, defaultMaxRetentionDays)
}

// checkRetention refuses a lock that ends later than a target's administrator allows. what names it.
func (svc *Service) checkRetention(ctx context.Context, m *record, what string, until int64) error {
	site, err := svc.site(ctx)
	if err != nil {
		return err
	}
	days := maxRetentionDays(m, &site)
	if until <= (control.Retention{Days: days}).Until(svc.now()) {
		return nil
	}
	return object.Errorf(object.KindInvalid, "%s lasts until %s, but the target accepts no retention beyond %d days: "+
		"its administrator raises that with \"bucketdb mirror limit %s --max-retention\"", what, time.Unix(0, until).UTC().Format(time.DateOnly), days, m.Name)
}

// admitHistory refuses operations with history in a point that has none, and locks that last too long.
func (svc *Service) admitHistory(ctx context.Context, m *record, ops []op) error {
	var locked []*op
	customerKeys := false
	for i := range ops {
		o := &ops[i]
		v := o.Attr.version()
		if !m.Next.History && (v != nil || isVersion(o.Key) || isVersion(o.Shared)) {
			return badMessage("the operation on %s has history, but its point has none", quoteKey(o.Key))
		}
		if v != nil && v.Retain != nil {
			locked = append(locked, o)
		}
		customerKeys = customerKeys || v != nil && v.KeyCheck != nil
	}
	slices.SortFunc(locked, func(a, b *op) int { return cmp.Compare(b.Attr.Version.Retain.Until, a.Attr.Version.Retain.Until) })
	for _, o := range locked {
		refusal := svc.checkRetention(ctx, m, "the retention of "+quoteKey(o.Key), o.Attr.Version.Retain.Until)
		if refusal == nil {
			break
		}
		if accepted, err := svc.hasAccepted(ctx, m, o); !accepted {
			return cmp.Or(err, refusal)
		}
	}
	if customerKeys {
		return svc.Encryption.AllowCustomerKeys(ctx)
	}
	return nil
}

// hasAccepted reports whether the base has an operation's version under its retention already, as it may from
// before the bound was lowered.
func (svc *Service) hasAccepted(ctx context.Context, m *record, o *op) (bool, error) {
	keys, sent := []string{o.Key}, o.Attr.inode()
	if key, _, ok := snapshots.SplitVersionKey(o.Key); ok {
		keys = append(keys, key)
	}
	for _, key := range keys {
		n, _, err := snapshots.Inodes{Tree: svc.base(m)}.Find(ctx, key)
		if types.IgnoreNotFound(err) != nil {
			return false, err
		}
		if err == nil && n.Btime == sent.Btime && n.Size == sent.Size && covers(n.Retain, o.Attr.Version.Retain, 0) {
			return true, nil
		}
	}
	return false, nil
}

// followSettings gives a target the versioning and the object lock of its source. It turns neither off, nor
// does it suspend versioning that is enabled.
func (svc *Service) followSettings(ctx context.Context, m *record, s *historySettings) (err error) {
	if err = s.check(); err == nil && s.Locks && s.Default.Mode != object.NoRetention {
		err = svc.checkRetention(ctx, m, "the default retention", s.Default.Until(svc.now()))
	}
	if err = cmp.Or(err, svc.Coord.ConfirmSettings(ctx)); err != nil {
		return err
	}
	var v control.Versioning
	if now := svc.Cluster.Versioning(m.Bucket); now != nil {
		v = *now
	}
	mut, suspended := txn.Mutation{}, s.Suspended && !s.Locks
	if v.Since == 0 || !v.Enabled() && !suspended {
		err = svc.Buckets.SetVersioning(ctx, mut, m.Name, true)
	}
	if err == nil && v.Since == 0 && suspended {
		err = svc.Buckets.SetVersioning(ctx, mut, m.Name, false)
	}
	if err == nil && s.Locks && (!v.Locks || v.Retain != s.Default) {
		err = svc.Buckets.SetLocks(ctx, mut, m.Name, s.Default)
	}
	if wanted := s.MountRetention && s.Default.Mode != object.NoRetention; err == nil && s.Locks && v.MountRetention != wanted {
		err = svc.Buckets.SetMountRetention(ctx, mut, m.Name, wanted)
	}
	return err
}
