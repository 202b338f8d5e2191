package mirror

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attachFor is how long a request waits for a bucket to become a target.
const attachFor = 15 * time.Second

// Receive answers a message from the source of a mirror into a bucket.
func (svc *Service) Receive(ctx context.Context, bucket string, message []byte) ([]byte, error) {
	req, err := decode[request](svc.codec, message)
	if err != nil {
		return nil, err
	}
	if err := checkVersion(req.Version); err != nil {
		return nil, err
	}
	if req.Source == "" || len(req.Source) > object.MaxName {
		return nil, badMessage("it does not name its source")
	}
	m, err := svc.open(ctx, bucket)
	if err != nil {
		return nil, err
	}
	if m.Target.Renamed && m.Source == req.Source { // the source has learned the name
		if err := svc.update(ctx, m, whileNamed(m, func(m *record) { m.Target.Renamed = false })); err != nil {
			return nil, err
		}
	}
	resp := &response{Settles: true, History: true}
	if err := svc.handle(ctx, m, req, resp); err != nil {
		if req.Attach == nil && req.Verify == nil && isRefusal(err) && ctx.Err() == nil && accepts(m, req.Source) == nil {
			svc.noteRefusal(ctx, m, err)
		}
		return nil, err
	}
	resp.Promoted, resp.Base, resp.Generation = !isTarget(m), m.Base.ID, m.Generation
	if m.Next != nil && m.State == namespace.MirrorReceiving {
		resp.Next, resp.Done = m.Next.ID, m.Next.Done
	}
	return encode(svc.codec, resp)
}

func checkVersion(version int) error {
	if version != wireVersion {
		return object.Errorf(object.KindVersion, "the source speaks version %d of the mirror protocol, and the target %d: upgrade the older one", version, wireVersion)
	}
	return nil
}

// errTooOld refuses the "source" or the "target" of a mirror.
func errTooOld(side string) error {
	return object.Errorf(object.KindVersion, "the %s's cluster is too old for this mirror: upgrade all its nodes to 0.5.0 or later, "+
		"and run \"bucketdb cluster upgrade finish\" there if it has come from an earlier release. If the target's "+
		"bucket has become read-only, \"bucketdb mirror rm\" there makes it writable", side)
}

// noteRefusal shows in a target's status why it refuses a transfer, whose requests fail many at a time.
func (svc *Service) noteRefusal(ctx context.Context, m *record, refusal error) {
	if !m.Failing || svc.since(m.Failed) > maxPause {
		svc.freeSpace(ctx, m, refusal)
		svc.recordFailure(ctx, m, taskOf(m), refusal)
	}
}

// follow records a target's source. From then on a promotion does not resume the mirror that it had itself.
func follow(m *record, source string) {
	if m.Source = source; m.Remote != "" {
		forgetTarget(m)
	}
}

func isTarget(m *record) bool {
	return m.State == namespace.MirrorAttaching || m.State == namespace.MirrorReceiving || m.State == namespace.MirrorReverting
}

func (svc *Service) handle(ctx context.Context, m *record, req *request, resp *response) error {
	switch {
	case req.Attach != nil:
		return svc.attach(ctx, m, req.Source, req.Attach)
	case req.Begin != nil:
		return svc.begin(ctx, m, req.Source, req.Begin)
	case req.Commit != nil && req.Commit.Encrypted == nil:
		return errTooOld("source")
	case req.Commit != nil:
		return svc.complete(ctx, m, req.Source, req.Commit)
	case req.Apply == nil && req.Verify == nil && req.Has == nil && m.State != 0 && !isTarget(m): // its source is to learn the base
		if m.State == namespace.MirrorPromoted && (!m.Failing || svc.since(m.Failed) > maxPause) {
			svc.recordFailure(ctx, m, taskOf(m), errStillSending(m))
		}
		return nil
	}
	switch err := accepts(m, req.Source); {
	case err != nil:
		return err
	case req.Apply != nil:
		return svc.apply(ctx, m, req.Apply, resp)
	case req.Verify != nil:
		return svc.describeFiles(ctx, m, req.Verify, resp)
	case req.Has != nil:
		return svc.describeVersions(ctx, m, req.Has, resp)
	}
	return nil
}

// accepts fails unless a bucket takes transfers from a source.
func accepts(m *record, source string) error {
	switch {
	case m.State == 0:
		return object.Errorf(object.KindNotFound, "bucket %s is no longer the target of a mirror: remove the mirror at the source too", m.Name)
	case !isTarget(m):
		return object.Errorf(object.KindReadOnly, "bucket %s has been promoted, and takes nothing more from its source", m.Name)
	case m.Target.Deleted:
		return object.Errorf(object.KindExists, "bucket %s keeps a deleted bucket, and takes nothing more", m.Name)
	case m.Source != "" && m.Source != source:
		return errOtherSource(m)
	case m.State != namespace.MirrorReceiving:
		return object.Errorf(object.KindBusy, "bucket %s is returning to its last complete point", m.Name)
	}
	return nil
}

const stillSendingText = "its source still sends, so both sites are writable"

// errStillSending is the failure of a promoted bucket that its source has contacted.
func errStillSending(m *record) error {
	return object.Errorf(object.KindConflict, "bucket %s has been promoted, but "+stillSendingText+
		": \"bucketdb mirror status\" at the source's site says how to end that", m.Name)
}

func errOtherSource(m *record) error {
	return object.Errorf(object.KindExists, "bucket %s is the target of another mirror: choose an empty bucket. "+
		"If this cluster was its source before a recovery, see \"A lost majority\" in docs/operate/recovery.md", m.Name)
}

// attach makes a bucket the target of a source.
func (svc *Service) attach(ctx context.Context, m *record, source string, req *attachRequest) error {
	if err := svc.checkTarget(ctx, m, source, req); err != nil {
		return err
	}
	isNew := m.State == 0
	err := svc.update(ctx, m, func(m *record) error {
		switch {
		case m.State == 0 && isNew:
			m.State, m.Since = namespace.MirrorAttaching, svc.now()
		case !isTarget(m):
			return object.Errorf(object.KindExists,
				"bucket %s is writable, and has a mirror of its own: \"bucketdb mirror demote %[1]s\" at its site makes it a target, "+
					"and moves the changes that it has not sent out of the bucket, into a snapshot", m.Name)
		case m.Source != "" && m.Source != source:
			return errOtherSource(m)
		case m.Base.ID != req.Base:
			return object.Errorf(object.KindNotEmpty, "bucket %s is not empty, and has no point in common with the source", m.Name)
		}
		follow(m, source)
		m.Every, m.SourceDemoted, m.AllowUnencrypted = req.Every, false, !req.Encrypted
		return nil
	})
	for start := time.Now(); err == nil && m.State == namespace.MirrorAttaching; {
		if time.Since(start) > attachFor {
			return object.Errorf(object.KindBusy, "bucket %s has not become read-only yet: try again", m.Name)
		}
		err = cmp.Or(wait.Sleep(ctx, 20*time.Millisecond), svc.reload(ctx, m))
	}
	if err == nil && !isTarget(m) {
		return cmp.Or(svc.checkTargetSettings(ctx, m, req.Encrypted), errNotEmpty(m))
	}
	return err
}

func errNotEmpty(m *record) error {
	return object.Errorf(object.KindNotEmpty, "bucket %s is not empty: a new mirror needs an empty target", m.Name)
}

// checkTarget refuses a bucket that cannot be a source's target.
func (svc *Service) checkTarget(ctx context.Context, m *record, source string, req *attachRequest) error {
	if err := svc.checkTargetSettings(ctx, m, req.Encrypted); err != nil {
		return err
	}
	switch {
	case source == svc.identity(m):
		return object.Errorf(object.KindInvalid, "a bucket cannot be its own target")
	case m.State != 0:
		return nil
	case !req.Base.IsZero():
		return object.Errorf(object.KindInvalid,
			"bucket %s does not have the source's last point: to start over, run \"bucketdb mirror rm\" at the source first", m.Name)
	}
	empty, err := svc.Buckets.IsEmpty(ctx, m.Name, m.Bucket)
	if err == nil && !empty {
		return errNotEmpty(m)
	}
	return err
}

// begin starts an attempt at a transfer.
func (svc *Service) begin(ctx context.Context, m *record, source string, req *beginRequest) error {
	check := func(m *record) error {
		if err := accepts(m, source); err != nil {
			return err
		}
		if m.Base.ID != req.Base || req.Point.IsZero() {
			return namespace.Superseded().Err()
		}
		if m.Base.History && !req.History {
			return object.Errorf(object.KindInvalid, "the source and bucket %s disagree on whether their points have history: run \"bucketdb mirror add\" with --history at the source", m.Name)
		}
		return nil
	}
	if accepts(m, source) == nil && m.Base.ID == req.Point {
		return nil
	}
	if err := svc.prepareEncryption(ctx, m, req.Encrypted && m.Origin != "" && check(m) == nil); err != nil {
		return err
	}
	if err := cmp.Or(check(m), svc.checkStandsBy(ctx, m), svc.checkTargetSettings(ctx, m, req.Encrypted)); err != nil {
		return err
	}
	if m.Next == nil {
		if err := svc.admit(ctx, m, req.Growth); err != nil {
			return err
		}
	}
	err := svc.updateFenced(ctx, m, func(m *record) error {
		switch err := check(m); {
		case err != nil:
			return err
		case m.Next == nil:
			m.Next = &namespace.MirrorTransfer{MirrorPoint: namespace.MirrorPoint{ID: req.Point, History: req.History}}
		case m.Next.ID != req.Point || m.Next.History != req.History:
			m.State = namespace.MirrorReverting
		}
		follow(m, source)
		m.Next.Encrypted, m.Next.Sealed, m.AllowUnencrypted, m.SourceDemoted = req.Encrypted, 0, !req.Encrypted, false
		return nil
	})
	return cmp.Or(err, accepts(m, source))
}

// apply stores how far a transfer is, and then applies a request's operations.
func (svc *Service) apply(ctx context.Context, m *record, req *applyRequest, resp *response) (err error) {
	if !isTransferOf(m, req.Generation) || req.Done.Phase < m.Next.Done.Phase {
		return namespace.Superseded().Err()
	}
	if len(req.Ops) > maxOps || req.Done.Phase > phaseFinish {
		return badMessage("it has %d operations, in phase %d", len(req.Ops), req.Done.Phase)
	}
	for i := range req.Ops {
		if err := req.Ops[i].check(req.Done.Phase); err != nil {
			return err
		}
		translateACL(m, req.Ops[i].Attr)
	}
	if err := svc.checkTargetSettings(ctx, m, m.Next.Encrypted); err != nil {
		return err
	}
	if err := svc.admitHistory(ctx, m, req.Ops); err != nil {
		return err
	}
	switch req.Done.Phase {
	case phaseHold, phaseAttach, phaseFiles, phaseDirs:
		if err := svc.checkInTransit(ctx, m); err != nil {
			return err
		}
	case phaseFinish:
		req.Done = position{Phase: phaseFinish} // the rest says how far the target has settled
	}
	if isBefore(m.Next.Done, req.Done) {
		err := svc.update(ctx, m, whileIn(m, func(m *record) {
			if m.Next != nil && isBefore(m.Next.Done, req.Done) {
				m.Next.Done = req.Done
			}
		}))
		if err != nil || m.Next == nil {
			return cmp.Or(err, namespace.Superseded().Err())
		}
	}
	ctx = txn.WithGeneration(ctx, m.Generation)
	resp.More, err = svc.newApplier(ctx, m, req.Done.Phase).run(ctx, req.Ops)
	return err
}

// isTransferOf reports whether a request's generation is that of a target's transfer.
func isTransferOf(m *record, generation uint64) bool {
	if m.Next == nil {
		return false
	}
	if m.Next.Sealed != 0 { // a rollback has a generation of its own
		return generation == m.Next.Sealed && m.State == namespace.MirrorReceiving
	}
	return generation == m.Generation
}

func isBefore(a, b position) bool {
	return cmp.Or(cmp.Compare(a.Phase, b.Phase), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Offset, b.Offset)) < 0
}

// complete makes a transfer's point the base, or confirms the base.
func (svc *Service) complete(ctx context.Context, m *record, source string, req *commitRequest) error {
	if err := accepts(m, source); err != nil {
		return err
	}
	point, bytes, at := m.Base, m.Target.Bytes, svc.now()-int64(max(0, req.Age))
	if point.ID != req.Point {
		if !isTransferOf(m, req.Generation) || m.Next.ID != req.Point || m.Next.Done.Phase != phaseFinish {
			return namespace.Superseded().Err()
		}
		point.History, point.Sent = m.Next.History, false
	}
	if req.Settings != nil && point.History { // before the point, whose locks would otherwise bind nobody
		if err := svc.followSettings(ctx, m, req.Settings); err != nil {
			return err
		}
	}
	if point.ID != req.Point {
		if err := svc.settle(ctx, m, 0); err != nil {
			return err
		}
		ctx := txn.WithGeneration(ctx, m.Generation)
		if m.Next.Done.Offset == settled {
			point.LeftOut = m.Next.LeftOut
		}
		if m.HasTerms() {
			used, err := svc.usage(ctx, m)
			if err != nil {
				return err
			}
			bytes = used.Bytes
		}
		rec, err := svc.Snapshots.CreateForMirror(ctx, m, "")
		if err != nil {
			return err
		}
		point.ID, point.Snapshot, point.SnapshotID = req.Point, rec.Name, rec.ID
	}
	err := svc.update(ctx, m, whileIn(m, func(m *record) {
		if m.Next != nil && m.Next.ID == req.Point { // otherwise it is the base, perhaps through a repetition of this request
			m.Base, m.Next, m.Target.Bytes = point, nil, bytes
		}
		if m.Base.ID == req.Point {
			m.Base.At, m.Succeeded, m.Every, m.Failing = at, svc.now(), req.Every, false
			if m.SourceDemoted = req.Demoted; m.OfSite {
				m.AtSource = req.AtSource
			}
			follow(m, source)
			m.AllowUnencrypted = !*req.Encrypted
		}
	}))
	if err == nil {
		svc.Background.LogFailure("deleting earlier points of a mirror", svc.Snapshots.PruneMirrored(ctx, m, earlierPoints, simhook.Size(simhook.EarlierPointLife, earlierPointsFor)))
	}
	return err
}
