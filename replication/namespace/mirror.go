package namespace

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The control group has a record for each remote cluster, and for each bucket that takes part in a
// mirror. See ../internal/protect/mirror/DESIGN.md. Since formats.Mirrors.

// Remote is another cluster, and the credentials for it.
type Remote struct {
	Name      string   `cbor:"1,keyasint"`
	Endpoints []string `cbor:"2,keyasint"`
	AccessKey string   `cbor:"3,keyasint,omitempty"`
	SecretKey string   `cbor:"4,keyasint,omitempty"`
	CA        string   `cbor:"5,keyasint,omitempty"` // in PEM; "" for the system's authorities
}

// MirrorState is the state of a bucket in a mirror. The numbers are stored.
type MirrorState uint8

// The states.
const (
	MirrorSending MirrorState = iota + 1
	MirrorDemoting
	MirrorAttaching
	MirrorReceiving
	MirrorReverting
	MirrorPromoting
	MirrorOpening
	MirrorPromoted
)

// ReadOnly reports whether clients' changes are refused, or soon will be.
func (s MirrorState) ReadOnly() bool { return s != 0 && s != MirrorSending && s != MirrorPromoted }

// ShowsBase reports whether readers get the last complete point, and not the bucket as it is.
func (s MirrorState) ShowsBase() bool {
	return s == MirrorReceiving || s == MirrorReverting || s == MirrorPromoting
}

// MirrorPoint is a state of a bucket that both sides of a mirror have, or are to have.
type MirrorPoint struct {
	// ID is the same on both sides. It is zero for the empty bucket.
	ID object.TxID `cbor:"1,keyasint,omitzero"`
	// Snapshot and SnapshotID have it on this side. A target has them only once the point is complete.
	// A source's base lacks them if the source replaces all that its target has.
	Snapshot   string `cbor:"2,keyasint,omitempty"`
	SnapshotID uint64 `cbor:"3,keyasint,omitempty"`
	// At is when the source had that state, by this side's clock.
	At      int64         `cbor:"4,keyasint,omitempty"`
	LeftOut MirrorLeftOut `cbor:"5,keyasint,omitzero"`
	// Retained is the number of objects with a retention or a legal hold, if Counted. Since formats.Sites.
	Retained int64 `cbor:"6,keyasint,omitempty"`
	Counted  bool  `cbor:"7,keyasint,omitempty"`
	// History says that it has the versions, the locks and the SSE-C objects. Sent adds that this side has sent
	// it, so that the other has every version that this one has. Both are since formats.History.
	History bool `cbor:"8,keyasint,omitempty"`
	Sent    bool `cbor:"9,keyasint,omitempty"`
}

// MirrorLeftOut counts what a snapshot has and a mirror does not send.
type MirrorLeftOut struct {
	CustomerKeys int64 `cbor:"1,keyasint,omitempty"` // objects with SSE-C
	Versions     int64 `cbor:"2,keyasint,omitempty"` // noncurrent ones
}

// MirrorAtSource counts what a point has only at its source.
type MirrorAtSource struct {
	LeftOut  MirrorLeftOut `cbor:"1,keyasint,omitzero"`
	Retained int64         `cbor:"2,keyasint,omitempty"`
}

// MirrorPosition is a place in a transfer. All before it has been applied.
type MirrorPosition struct {
	Phase  uint8  `cbor:"1,keyasint,omitempty"`
	Key    string `cbor:"2,keyasint,omitempty"`
	Offset int64  `cbor:"3,keyasint,omitempty"` // in the file at Key
}

// MirrorTransfer is a point on its way.
type MirrorTransfer struct {
	MirrorPoint `cbor:"1,keyasint"`
	// Done, at a target, is where the transfer resumes. Encrypted says that its data must be.
	Done      MirrorPosition `cbor:"2,keyasint,omitzero"`
	Encrypted bool           `cbor:"3,keyasint,omitempty"`
	// Usage is what a source of 0.3.0 stores once its target has run out of space.
	Usage int64 `cbor:"4,keyasint,omitempty"`
	// Sealed is the generation that the source's requests name, once the target has ended that to settle
	// its locks. Since formats.History.
	Sealed uint64 `cbor:"5,keyasint,omitempty"`
}

// Mirror is the record of a bucket in a mirror.
type Mirror struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Name   string         `cbor:"2,keyasint"`
	// Revision is the index of the entry that stored it, and Generation that of its last MirrorFence.
	Revision   uint64      `cbor:"3,keyasint,omitempty"`
	Generation uint64      `cbor:"4,keyasint,omitempty"`
	State      MirrorState `cbor:"5,keyasint"`
	// Then is the state that follows MirrorPromoting and MirrorOpening; 0 drops the record.
	Then MirrorState `cbor:"6,keyasint,omitempty"`

	// Remote and RemoteBucket are a source's target. A demoted source keeps them until it gets a Source.
	// At any other target, AllowUnencrypted says that its source does not require encryption.
	Remote           string        `cbor:"10,keyasint,omitempty"`
	RemoteBucket     string        `cbor:"11,keyasint,omitempty"`
	Every            time.Duration `cbor:"12,keyasint,omitempty"`
	Rate             int64         `cbor:"13,keyasint,omitempty"` // bytes per second; 0: no limit
	AllowUnencrypted bool          `cbor:"14,keyasint,omitempty"`
	// Source identifies the only source that a target accepts; "" admits any that has Base.
	Source string `cbor:"15,keyasint,omitempty"`
	// SourceDemoted says that Base has all that the source will ever send.
	SourceDemoted bool `cbor:"16,keyasint,omitempty"`
	// OfSite makes it a part of the mirror of all buckets. At a target, Origin then names the source, also
	// after a promotion, and AtSource counts what stays there. Since formats.Sites.
	OfSite   bool           `cbor:"17,keyasint,omitempty"`
	Origin   string         `cbor:"18,keyasint,omitempty"`
	AtSource MirrorAtSource `cbor:"19,keyasint,omitzero"`

	// Target has what a site's target needs since formats.Standby.
	Target SiteTarget `cbor:"40,keyasint,omitzero"`
	// History makes a source send that. MaxRetentionDays, unless 0, bounds the locks that a target takes.
	// Both are since formats.History.
	History          bool  `cbor:"41,keyasint,omitempty"`
	MaxRetentionDays int32 `cbor:"42,keyasint,omitempty"`

	// Base is the last complete point. Without Next, a target's bucket is as Base has it.
	Base MirrorPoint     `cbor:"20,keyasint,omitzero"`
	Next *MirrorTransfer `cbor:"21,keyasint,omitempty"`
	// Abandoned is the last Next that the source gave up. The target may have completed it even so.
	Abandoned MirrorPoint `cbor:"22,keyasint,omitzero"`
	// Verifying is a point that is being compared, and stays until VerifyUntil.
	Verifying   MirrorPoint `cbor:"23,keyasint,omitzero"`
	VerifyUntil int64       `cbor:"24,keyasint,omitempty"`
	// Saved is the snapshot that has what a rollback has undone.
	Saved string `cbor:"25,keyasint,omitempty"`

	// Since is when the mirror was added, and Succeeded when Base was last confirmed.
	Since     int64 `cbor:"30,keyasint,omitempty"`
	Succeeded int64 `cbor:"31,keyasint,omitempty"`
	// Error is the last failure, at Failed. Failing says that nothing has succeeded since.
	Error   string `cbor:"32,keyasint,omitempty"`
	Failed  int64  `cbor:"33,keyasint,omitempty"`
	Failing bool   `cbor:"34,keyasint,omitempty"`
	// Sent is the bytes that the present or the last transfer has sent, after compression.
	Sent int64 `cbor:"35,keyasint,omitempty"`
}

// Points returns the points whose snapshots the mirror needs.
func (m *Mirror) Points() []MirrorPoint {
	points := []MirrorPoint{m.Base, m.Abandoned}
	if m.Next != nil {
		points = append(points, m.Next.MirrorPoint)
	}
	return slices.DeleteFunc(points, func(p MirrorPoint) bool { return p.Snapshot == "" })
}

// shown returns the snapshot that readers get, or 0.
func (m *Mirror) shown() uint64 {
	if !m.State.ShowsBase() {
		return 0
	}
	return m.Base.SnapshotID
}

// MirrorOp has exactly one operation. Only Fence is for the data partitions, and may be repeated.
type MirrorOp struct {
	// Put replaces the record with its Revision, where 0 is none, or fails with KindPrecondition. Without
	// a state it drops the record.
	Put *Mirror `cbor:"1,keyasint,omitempty"`
	// NewGeneration, with Put, also sets the control group's fence, which is read-only unless the state
	// is MirrorOpening.
	NewGeneration bool         `cbor:"2,keyasint,omitempty"`
	Fence         *MirrorFence `cbor:"3,keyasint,omitempty"`
	PutRemote     *Remote      `cbor:"4,keyasint,omitempty"`
	DropRemote    string       `cbor:"5,keyasint,omitempty"`
	PutSite       *PutSite     `cbor:"6,keyasint,omitempty"` // since formats.Sites
	// NewName, with Put, also renames the bucket, which must be read-only. Since formats.Standby.
	NewName string `cbor:"7,keyasint,omitempty"`
}

// The second bytes of the keys under keyMirror.
const (
	mirrorFences         = 'f' // bucket(8) → MirrorFence
	mirrorRecords        = 'm' // control group only: bucket(8) → Mirror
	mirrorRemotes        = 'r' // control group only: name → Remote
	mirrorSite           = 's' // control group only: Site
	mirrorConfigurations = 'c' // control group only: ID(8) → a sealed configuration
)

func mirrorKey(kind byte, bucket object.InodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyMirror, kind}, uint64(bucket))
}

func remoteKey(name string) []byte { return append([]byte{keyMirror, mirrorRemotes}, name...) }

func (s *state) changeMirror(c *MirrorOp) *Result {
	switch {
	case c.Fence != nil:
		s.raiseMirrorFence(*c.Fence)
	case s.part != object.Control:
		return failf(object.KindInvalid, "partition %d has no records of mirrors", s.part)
	case c.Put != nil:
		return s.putMirror(*c.Put, c.NewGeneration, c.NewName)
	case c.PutRemote != nil:
		s.store(remoteKey(c.PutRemote.Name), c.PutRemote)
	case c.PutSite != nil:
		return s.putSite(c.PutSite)
	case c.DropRemote != "":
		return s.dropRemote(c.DropRemote)
	default:
		return failf(object.KindVersion, "unknown operation on a mirror: upgrade this node")
	}
	return &Result{}
}

// mirror returns a bucket's record, which is zero if it has none.
func (s *state) mirror(bucket object.InodeID) (m Mirror) {
	s.load(mirrorKey(mirrorRecords, bucket), &m)
	return m
}

func (s *state) putMirror(m Mirror, newGeneration bool, newName string) *Result {
	old := s.mirror(m.Bucket)
	switch {
	case old.Revision != m.Revision:
		return failf(object.KindPrecondition, "the mirror was changed concurrently")
	case m.Remote != "" && !s.has(remoteKey(m.Remote)):
		return noRemote(m.Remote)
	}
	for _, p := range m.Points() {
		if rec := new(SnapshotRec); !s.load(snapshotKey(m.Bucket, p.Snapshot), rec) || rec.ID != p.SnapshotID {
			return failf(object.KindConflict, "snapshot %s was deleted: try again", p.Snapshot)
		}
	}
	if newName != "" {
		if bad := s.renameTarget(&m, newName); bad != nil {
			return bad
		}
	}
	if bad := s.publishReadOnly(&old, &m); bad != nil {
		return bad
	}
	if m.Revision = s.index; newGeneration {
		m.Generation = s.index
		s.raiseMirrorFence(m.Fence())
	}
	if m.State == 0 {
		s.drop(mirrorKey(mirrorRecords, m.Bucket))
	} else {
		s.store(mirrorKey(mirrorRecords, m.Bucket), &m)
	}
	s.mirrored = true
	if m.shown() != old.shown() {
		s.replaced = append(s.replaced, m.Bucket)
	}
	return &Result{}
}

// publishReadOnly keeps control.State.ReadOnly in line with a record.
func (s *state) publishReadOnly(old, m *Mirror) *Result {
	if m.State.ReadOnly() == old.State.ReadOnly() && (m.Name == old.Name || !m.State.ReadOnly()) {
		return nil
	}
	set := &control.SetReadOnly{Root: m.Bucket}
	if m.State.ReadOnly() {
		set.Name = m.Name
	}
	data, err := (&control.Command{SetReadOnly: set}).Encode()
	s.fail(err)
	if r := s.control(data); r.Failed {
		return r
	}
	return nil
}

func noRemote(name string) *Result {
	return failf(object.KindNotFound, "there is no remote %q: add it with \"bucketdb remote add\"", name)
}

func (s *state) dropRemote(name string) *Result {
	if !s.has(remoteKey(name)) {
		return noRemote(name)
	}
	if out := s.site().Outbound; out != nil && out.Remote == name {
		return failf(object.KindBusy, "the mirror of all buckets uses remote %s: remove it first, with \"bucketdb mirror rm '*'\"", name)
	}
	r := &Result{}
	s.fail(eachRecord(s.txn, []byte{keyMirror, mirrorRecords}, func(_ []byte, m *Mirror) bool {
		if m.Remote == name {
			r = failf(object.KindBusy, "the mirror of bucket %s uses remote %s: remove it first, with \"bucketdb mirror rm\"", m.Name, name)
		}
		return !r.Failed
	}))
	if !r.Failed {
		s.drop(remoteKey(name))
	}
	return r
}

// Mirror returns a bucket's record, which is zero if it has none.
func (v *View) Mirror(bucket object.InodeID) (m Mirror, err error) {
	_, err = v.load(mirrorKey(mirrorRecords, bucket), &m)
	return m, err
}

// Mirrors returns all records of mirrors.
func (v *View) Mirrors() ([]Mirror, error) { return allMirrorRecords[Mirror](v, mirrorRecords) }

// Remotes returns all remotes, by name.
func (v *View) Remotes() ([]Remote, error) { return allMirrorRecords[Remote](v, mirrorRemotes) }

// Remote returns a remote, or KindNotFound.
func (v *View) Remote(name string) (r Remote, err error) {
	found, err := v.load(remoteKey(name), &r)
	if err == nil && !found {
		err = noRemote(name).Err()
	}
	return r, err
}

func allMirrorRecords[T Mirror | Remote | MirrorFence](v *View, kind byte) (list []T, err error) {
	err = eachRecord(v.snap, []byte{keyMirror, kind}, func(_ []byte, rec *T) bool {
		list = append(list, *rec)
		return true
	})
	return list, err
}
