package mirror

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// send runs a round if one is due, and returns the time until the next step.
func (w *worker) send(ctx context.Context, m *record) (time.Duration, error) {
	if rest := time.Until(w.restUntil); rest > 0 && m.Next == nil {
		return rest, jobs.ErrSkipped
	}
	at := m.Base.At
	if m.OfSite {
		site, err := w.site(ctx)
		if err != nil {
			return 0, err
		} else if w.isIdle(&site, m) {
			return 0, cmp.Or(w.Snapshots.PruneMirrored(ctx, m, 0, 0), jobs.ErrDone)
		}
		at = max(at, confirmedAt(&site, m))
	}
	age := time.Duration(w.now() - at)
	due := m.Next != nil || m.Failing || m.Succeeded <= m.Since || age < 0 || age >= m.Every || jobs.Requested(ctx)
	if !due && time.Since(w.contacted) < upkeepEvery {
		return min(m.Every-age, upkeepEvery-time.Since(w.contacted)), w.Snapshots.PruneMirrored(ctx, m, 0, 0)
	}
	p, err := w.dial(ctx, m, retryFor)
	if err != nil {
		return 0, err
	}
	defer p.close()
	if due {
		_, err = w.round(ctx, m, p)
	} else {
		err = w.checkOnTarget(ctx, m, p)
	}
	if err == nil {
		w.contacted = time.Now()
	}
	return 0, err
}

// checkOnTarget fails between two rounds if the target would take no point. The first check also tells it
// the settings, which may be new.
func (w *worker) checkOnTarget(ctx context.Context, m *record, p *peer) error {
	target, err := p.call(ctx, request{})
	if err == nil {
		err = w.agreeOnBase(ctx, m, target)
	}
	if err == nil && w.contacted.IsZero() {
		_, err = p.call(ctx, request{Commit: w.commitOf(m, m.Base.ID, w.since(m.Base.At))})
	}
	return err
}

// commitOf returns the request that completes or confirms a point of some age.
func (svc *Service) commitOf(m *record, point object.TxID, age time.Duration) *commitRequest {
	commit := &commitRequest{Point: point, Age: age, Every: m.Every, Encrypted: new(svc.Cluster.Encrypts(m.Bucket) && !m.AllowUnencrypted)}
	for _, p := range m.Points() {
		if p.ID == point && m.OfSite {
			commit.AtSource = namespace.MirrorAtSource{LeftOut: p.LeftOut, Retained: p.Retained}
		}
		if p.ID == point && p.History {
			commit.Settings = svc.settingsOf(m)
		}
	}
	return commit
}

// promotedText begins the text of a promotedError. The rest is advice.
const promotedText = "the target has been promoted"

// promotedError is the failure of a source whose target has been promoted.
type promotedError struct{ bucket, target string }

func (e promotedError) Error() string {
	return fmt.Sprintf(promotedText+", and takes no more points. To end a drill, run \"bucketdb mirror demote %s\" "+
		"at the target's site, and this mirror continues. If that site has taken over, \"bucketdb mirror demote %s\" here "+
		"moves all changes since the last point out of this bucket, into a snapshot, and makes the bucket read-only", e.target, e.bucket)
}

// round brings the target to a new point. current says that it began the point itself, and did not
// resume an earlier one.
func (w *worker) round(ctx context.Context, m *record, p *peer) (current bool, _ error) {
	target, err := p.call(ctx, request{})
	if err == nil {
		err = w.agreeOnBase(ctx, m, target)
	}
	if err != nil {
		return false, err
	}
	if current = m.Next == nil; current {
		history := sendsHistory(m)
		if !history || !owesHistory(m) {
			if confirmed, err := w.confirmBase(ctx, m, p); confirmed || err != nil {
				return true, err
			}
		}
		if err := w.takePoint(ctx, m, history); err != nil {
			return false, err
		}
	}
	p.sent.Store(m.Sent)
	point := m.Next.MirrorPoint
	if err := w.transfer(ctx, m, p); err != nil {
		w.noteSetback(m, p.sent.Load(), err)
		return false, err
	}
	err = w.updateNext(ctx, m, point.ID, func(m *record) {
		m.Base, m.Next, m.Abandoned, m.Sent = m.Next.MirrorPoint, nil, namespace.MirrorPoint{}, p.sent.Load()
		m.Succeeded, m.Failing = w.now(), false
	})
	if err == nil {
		err = w.Snapshots.PruneMirrored(ctx, m, 0, 0)
	}
	return current, err
}

// updateNext changes a source's record while it has its base, and the transfer of a point or, for zero, none.
func (svc *Service) updateNext(ctx context.Context, m *record, point object.TxID, change func(*record)) error {
	base, inState := m.Base.ID, whileIn(m, change)
	return svc.update(ctx, m, func(m *record) error {
		if m.Base.ID != base || nextOf(m) != point {
			return namespace.Superseded().Err()
		}
		return inState(m)
	})
}

func nextOf(m *record) (point object.TxID) {
	if m.Next != nil {
		point = m.Next.ID
	}
	return point
}

// agreeOnBase adopts the target's base, and abandons a transfer that is not worth resuming.
func (w *worker) agreeOnBase(ctx context.Context, m *record, target *response) error {
	base := m.Base
	for _, point := range m.Points() {
		if point.ID == target.Base {
			base = point
		}
	}
	if base.ID != target.Base {
		return object.Errorf(object.KindConflict,
			"the target has a state that this bucket never sent: remove the mirror, and add one to an empty bucket")
	}
	resume := m.Next != nil && target.Next == m.Next.ID && base.ID == m.Base.ID
	if resume {
		yields, err := w.givesWay(ctx, m)
		w.Background.LogFailure("comparing a mirror's point with its bucket", err) // the point is tried again
		resume = !yields
	}
	if simhook.Enabled && resume {
		simhook.Reach(simhook.PointResumed)
	}
	if dropped := m.Abandoned; !resume && (m.Next != nil || base.ID != m.Base.ID) {
		err := w.updateNext(ctx, m, nextOf(m), func(m *record) {
			if m.Abandoned = (namespace.MirrorPoint{}); m.Next != nil && m.Next.ID != base.ID {
				m.Abandoned = m.Next.MirrorPoint
				simhook.Reach(simhook.PointDropped)
			}
			m.Base, m.Next = base, nil
		})
		if err == nil && dropped.Snapshot != "" && dropped.ID != base.ID {
			err = w.Snapshots.DeleteMirrored(ctx, m.Bucket, dropped)
		}
		if err != nil {
			return err
		}
	}
	if target.Promoted {
		return promotedError{m.Name, m.RemoteBucket}
	}
	return nil
}

// confirmBase tells the target if the bucket has not changed since the base, and reports whether it did.
func (svc *Service) confirmBase(ctx context.Context, m *record, p *peer) (bool, error) {
	if m.Base.Snapshot == "" || m.Abandoned.Snapshot != "" {
		return false, nil
	}
	at := svc.now()
	if unchanged, err := svc.Snapshots.Unchanged(ctx, svc.base(m)); !unchanged || err != nil {
		return false, err
	}
	if _, err := p.call(ctx, request{Commit: svc.commitOf(m, m.Base.ID, svc.since(at))}); err != nil {
		return false, err
	}
	return true, svc.updateNext(ctx, m, object.TxID{}, func(m *record) {
		m.Base.At, m.Succeeded, m.Failing, m.Sent = at, svc.now(), false, p.sent.Load()
	})
}

// A snapshot holds up writers, and aborts the renames in progress. So however late the next one is, it
// waits for restFactor times as long as the last one took, up to maxRest.
const (
	restFactor = 4
	maxRest    = 10 * time.Second
)

// takePoint takes the snapshot that is to be sent next.
func (w *worker) takePoint(ctx context.Context, m *record, history bool) error {
	release, err := share(ctx, m.OfSite, w.cutting)
	if err != nil {
		return err
	}
	at, began := w.now(), time.Now()
	rec, err := w.Snapshots.CreateForMirror(ctx, m, "")
	release()
	w.restUntil = time.Now().Add(min(restFactor*time.Since(began), maxRest))
	if err != nil {
		return err
	}
	point := namespace.MirrorPoint{ID: types.RandomID(), Snapshot: rec.Name, SnapshotID: rec.ID, At: at, History: history, Sent: history}
	ctx, cancel := w.Background.Detached()
	defer cancel()
	err = w.updateNext(ctx, m, object.TxID{}, func(m *record) { m.Next, m.Sent = &namespace.MirrorTransfer{MirrorPoint: point}, 0 })
	if err != nil { // this is refused if the record has the point after all
		w.Background.LogFailure("deleting a mirror's unused snapshot", w.Snapshots.DeleteMirrored(ctx, m.Bucket, point))
	}
	return err
}

// transfer sends the record's Next, from where the target has got to.
func (svc *Service) transfer(ctx context.Context, m *record, p *peer) error {
	t := &transfer{svc: svc, m: m, peer: p, point: m.Next.MirrorPoint}
	if err := t.survey(ctx); err != nil {
		return err
	}
	if err := svc.Coord.ConfirmSettings(ctx); err != nil {
		return err
	}
	begin := &beginRequest{Base: m.Base.ID, Point: t.point.ID, Growth: t.growth, History: t.point.History}
	if t.replaces {
		begin.Growth = namespace.Usage{} // what the target has is unknown
	}
	_, err := p.mustEncrypt(t.hasEncrypted)
	if err == nil {
		begin.Encrypted, err = p.mustEncrypt(svc.Cluster.Encrypts(m.Bucket))
	}
	if err == nil && t.point != m.Next.MirrorPoint {
		err = svc.updateNext(ctx, m, t.point.ID, func(m *record) { m.Next.MirrorPoint = t.point })
	}
	if err != nil {
		return err
	}
	target, err := p.call(ctx, request{Begin: begin})
	if err != nil || target.Base == t.point.ID {
		return err
	}
	if err := t.sendPhases(ctx, target.Generation, target.Done); err != nil {
		return err
	}
	commit := svc.commitOf(m, t.point.ID, svc.since(t.point.At))
	commit.Generation = target.Generation
	_, err = p.call(ctx, request{Commit: commit})
	return err
}
