package namespace

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SiteTarget is the part of a mirror's record that concerns a bucket's name and terms at a site that
// stands by. Since formats.Standby.
type SiteTarget struct {
	// SourceName is the bucket's name at the source. Without it, the site's terms are written into the
	// bucket's settings, as before formats.Standby.
	SourceName string `cbor:"1,keyasint,omitempty"`
	// Renamed means that the source may not know the bucket's present name here.
	Renamed bool `cbor:"2,keyasint,omitempty"`
	// Deleted means that the source has deleted it. It then takes no points and expires no snapshots.
	Deleted bool `cbor:"3,keyasint,omitempty"`

	// Quota and Schedule are this bucket's own terms, where they are set.
	Quota    control.Quota `cbor:"4,keyasint,omitzero"`
	Schedule *Schedule     `cbor:"5,keyasint,omitempty"`

	// Bytes is what it counts for in the site's budget. For a deleted bucket that includes its snapshots,
	// of which it had Measured then.
	Bytes    int64 `cbor:"6,keyasint,omitempty"`
	Measured int   `cbor:"7,keyasint,omitempty"`
}

// Terms are the settings that a site imposes on its targets.
type Terms struct {
	Quota    control.Quota `cbor:"3,keyasint"`
	Schedule Schedule      `cbor:"4,keyasint"`
}

// Terms returns the site's terms.
func (in *Inbound) Terms() Terms { return Terms{in.Quota, in.Schedule} }

// HasTerms reports whether the site's terms lie over the bucket's settings.
func (m *Mirror) HasTerms() bool {
	return m.State.ReadOnly() && (m.Target.Deleted || m.Origin != "" && m.Target.SourceName != "")
}

// QuotaOf returns the quota of a bucket that HasTerms.
func (t Terms) QuotaOf(m *Mirror) control.Quota {
	own := m.Target.Quota
	return control.Quota{Bytes: cmp.Or(own.Bytes, t.Quota.Bytes), Inodes: cmp.Or(own.Inodes, t.Quota.Inodes),
		SnapshotBytes: cmp.Or(own.SnapshotBytes, t.Quota.SnapshotBytes)}
}

// ScheduleOf returns the schedule of a bucket that HasTerms. Those expire no snapshot that its stored
// schedule keeps.
func (t Terms) ScheduleOf(m *Mirror, stored Schedule) Schedule {
	if m.Target.Deleted {
		return Schedule{}
	}
	term := *cmp.Or(m.Target.Schedule, &t.Schedule)
	return Schedule{max(stored.Hourly, term.Hourly), max(stored.Daily, term.Daily), max(stored.Weekly, term.Weekly)}
}

// Terms returns the site's terms, which are zero if it accepts nothing. It decodes nothing else.
func (v *View) Terms() (Terms, error) {
	var site struct {
		Inbound Terms `cbor:"4,keyasint"`
	}
	_, err := v.load(siteKey(), &site)
	return site.Inbound, err
}

// ScheduleInForce returns a catalog's schedule under the site's terms.
func (v *View) ScheduleInForce(cat Catalog) (Schedule, error) {
	m, err := v.Mirror(cat.Bucket)
	if err != nil || !m.HasTerms() {
		return cat.Schedule, err
	}
	terms, err := v.Terms()
	return terms.ScheduleOf(&m, cat.Schedule), err
}

// renameTarget moves a bucket's entry in the root directory. The caller has outdated all paths that the
// nodes have cached.
func (s *state) renameTarget(m *Mirror, name string) *Result {
	root, e := s.inode(object.RootInode), s.dentry(object.RootInode, m.Name+"/")
	switch {
	case root == nil || e == nil || e.Inode != m.Bucket || !m.State.ReadOnly():
		return Superseded()
	case e.Tx != nil:
		return meet(e.Tx)
	case s.dentry(object.RootInode, name+"/") != nil:
		return failf(object.KindBucketExists, "the bucket %s exists", name)
	}
	s.dropDentry(root, m.Name, e, Event{})
	s.putDentry(root, name, dentryRec{Inode: e.Inode, Type: e.Type, Renamed: s.index}, nil)
	s.touchDir(root, 0, false)
	m.Name = name
	return nil
}
