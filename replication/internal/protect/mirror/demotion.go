package mirror

import (
	"bytes"
	"context"
	"errors"
	"maps"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file turns a source, or a promoted bucket, into a target.

// PreviewDemotion says what Demote would do now. It asks a source's target, and changes nothing.
func (svc *Service) PreviewDemotion(ctx context.Context, bucket string) (d api.MirrorDemotion, _ error) {
	m, err := svc.open(ctx, bucket)
	switch {
	case err != nil:
		return d, err
	case m.State == 0:
		return d, errNoMirror(m)
	case m.State == namespace.MirrorPromoted:
		d.RollsBack = true
	case m.State == namespace.MirrorSending:
		target, err := svc.probe(ctx, m)
		if err != nil {
			d.TargetError = err.Error()
		} else if d.RollsBack = target.Promoted; !d.RollsBack {
			return d, nil
		}
	default:
		return d, nil
	}
	if err := svc.mayDemote(ctx, m); err != nil {
		return d, err
	}
	base := svc.base(m)
	if base == nil {
		return d, nil // nothing is rolled back without a point
	}
	c, err := svc.Snapshots.CompareLive(ctx, base)
	if err == nil {
		d.Unsent, err = differs(ctx, base, c)
	}
	return d, err
}

// probe returns the state of a source's target.
func (svc *Service) probe(ctx context.Context, m *record) (*response, error) {
	p, err := svc.dial(ctx, m, probeFor)
	if err != nil {
		return nil, err
	}
	defer p.close()
	return p.call(ctx, request{})
}

// mayDemote refuses to roll a promoted bucket back if it could take no point afterwards.
func (svc *Service) mayDemote(ctx context.Context, m *record) error {
	if m.State != namespace.MirrorPromoted {
		return nil
	}
	return svc.checkTargetSettings(ctx, m, false)
}

// demote makes a source a target. If its own target has not been promoted, that gets everything first.
func (w *worker) demote(ctx context.Context, m *record) error {
	if err := w.refuseClients(ctx, m); err != nil {
		return err
	}
	ctx = txn.WithGeneration(ctx, m.Generation)
	if m.Remote == "" {
		return w.followPromoted(ctx, m)
	}
	p, err := w.dial(ctx, m, retryFor)
	if err != nil {
		return err
	}
	defer p.close()
	for current := false; !current; {
		if current, err = w.round(ctx, m, p); errors.As(err, new(promotedError)) {
			return w.followPromoted(ctx, m)
		} else if err != nil {
			return err
		}
	}
	if err := w.noteDemotion(ctx, m); err != nil {
		return err
	}
	commit := w.commitOf(m, m.Base.ID, 0)
	commit.Demoted = true
	if _, err := p.call(ctx, request{Commit: commit}); err != nil {
		return err
	}
	return w.update(ctx, m, whileIn(m, func(m *record) { stopSending(m, namespace.MirrorReceiving) }))
}

// noteDemotion records which files of a source are its own versions. Versioning may be enabled later.
func (svc *Service) noteDemotion(ctx context.Context, m *record) error {
	if m.Remote == "" {
		return nil
	}
	return svc.markOwn(ctx, m)
}

// stopSending keeps the settings, with which a promotion can resume the mirror.
func stopSending(m *record, next namespace.MirrorState) {
	m.State, m.Sent, m.Next, m.Abandoned, m.Failing = next, 0, nil, namespace.MirrorPoint{}, false
}

// forgetTarget drops the settings that a bucket had as a source.
func forgetTarget(m *record) {
	m.Remote, m.RemoteBucket, m.Rate, m.AllowUnencrypted = "", "", 0, false
}

// followPromoted has a bucket return to its base, from which the other side has gone on. What it has
// changed since stays in a snapshot.
func (svc *Service) followPromoted(ctx context.Context, m *record) error {
	simhook.Reach(simhook.FollowedPromoted)
	if m.Base.Snapshot == "" {
		return object.Errorf(object.KindConflict, "the target is writable, and never had a complete point: \"bucketdb mirror rm\" ends this mirror")
	}
	if err := svc.noteDemotion(ctx, m); err != nil {
		return err
	}
	unsent, err := svc.Snapshots.CreateForMirror(ctx, m, "unsent-")
	if err != nil {
		return err
	}
	base, now := svc.base(m), svc.Snapshots.OpenPoint(m, namespace.MirrorPoint{Snapshot: unsent.Name, SnapshotID: unsent.ID})
	changed, local := false, int64(0)
	c, err := svc.Snapshots.Compare(ctx, base, now)
	if err == nil {
		changed, err = differs(ctx, base, c)
	}
	if err == nil {
		local, err = svc.newLockKeeper(m).keepUnsent(ctx, now)
		changed = changed || local > 0
	}
	if err == nil && !changed {
		err, unsent.Name = svc.Snapshots.Delete(ctx, txn.Mutation{}, m.Name, unsent.Name), ""
	}
	if err != nil {
		return err
	}
	return svc.update(ctx, m, whileIn(m, func(m *record) {
		stopSending(m, namespace.MirrorReverting)
		m.Next, m.Saved = &namespace.MirrorTransfer{}, unsent.Name // there is something to roll back
		m.Base.Sent, m.Base.LeftOut.Versions = m.Base.Sent && !changed, m.Base.LeftOut.Versions+local
	}))
}

var errDiffers = errors.New("the states differ")

// differs reports whether the new state of a comparison differs from the old one, which is base.
func differs(ctx context.Context, base *snapshots.Tree, c *snapshots.Comparison) (bool, error) {
	root, err := c.Root(ctx)
	if err == nil {
		root.Old, err = base.Inode(ctx, "")
	}
	if err != nil {
		return false, err
	}
	if a, b := attributesOf(root.Old), attributesOf(root.New); a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID ||
		!maps.EqualFunc(a.Xattrs, b.Xattrs, bytes.Equal) {
		return true, nil
	}
	err = c.Walk(ctx, "", func(p snapshots.Pair) error {
		if snapshots.SameInHistory(p.Old, p.New) {
			return nil
		}
		return errDiffers
	})
	if errors.Is(err, errDiffers) {
		return true, nil
	}
	return false, err
}
