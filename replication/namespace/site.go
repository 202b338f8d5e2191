package namespace

import (
	"cmp"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The control group has one record for what concerns the cluster as a site. See "Sites" in
// ../internal/protect/mirror/DESIGN.md. Since formats.Sites.

// Site is that record.
type Site struct {
	Revision uint64 `cbor:"1,keyasint,omitempty"` // the index of the entry that stored it
	// Key is the public half of the configuration key.
	Key      string    `cbor:"2,keyasint,omitempty"`
	Outbound *Outbound `cbor:"3,keyasint,omitempty"`
	Inbound  *Inbound  `cbor:"4,keyasint,omitempty"`
	// Configurations are those that another site has sent, oldest first.
	Configurations []SiteConfiguration `cbor:"5,keyasint,omitempty"`
	// Tenures are the times in which this site was the active one. The users and providers that were
	// added in none of them are its own.
	Tenures []Tenure `cbor:"6,keyasint,omitempty"`
	// Released is control.Users.Released. Since formats.Standby.
	Released []object.InodeID `cbor:"7,keyasint,omitempty"`
}

// Tenure is the generations of the users from one on, and before another, which is 0 while it lasts.
type Tenure struct {
	From  uint64 `cbor:"1,keyasint,omitempty"`
	Until uint64 `cbor:"2,keyasint,omitempty"`
}

// Owns reports whether a user or provider that was added at a generation is the site's own.
func (s *Site) Owns(since uint64) bool {
	return !slices.ContainsFunc(s.Tenures, func(t Tenure) bool { return since >= t.From && (t.Until == 0 || since < t.Until) })
}

// StandsBy reports whether the site has been the active one, and no longer is.
func (s *Site) StandsBy() bool { return len(s.Tenures) > 0 && s.Tenures[len(s.Tenures)-1].Until != 0 }

// Standby returns control.Users.Standby. A site that has ended its mirrors stands by for nobody.
func (s *Site) Standby() uint64 {
	if !s.StandsBy() || s.Inbound == nil && s.Outbound == nil {
		return 0
	}
	return s.Tenures[len(s.Tenures)-1].Until
}

// Travels reports whether a user belongs to both sites, once this one has switched.
func (s *Site) Travels(u *control.User) bool {
	return !s.Owns(u.Since) && u.Name != control.RootUser && (s.Inbound == nil || u.Name != s.Inbound.User)
}

// IsPromoted reports whether a promotion has begun, and no demotion has followed.
func (s *Site) IsPromoted() bool { return s.Inbound != nil && s.Inbound.Promoted }

// outdatesUsers reports whether the nodes must read the users again after a change of the record.
func (s *state) outdatesUsers(old, next *Site) bool {
	if formats.Standby.In(s.protocol) {
		return old.Standby() != next.Standby() ||
			next.Standby() != 0 && (old.acceptedUser() != next.acceptedUser() || !slices.Equal(old.Released, next.Released))
	}
	return (old.Inbound != nil && old.StandsBy()) != (next.Inbound != nil && next.StandsBy())
}

func (s *Site) acceptedUser() string { return cmp.Or(s.Inbound, new(Inbound)).User }

func (v *View) markGuests(users *control.Users) error {
	site, err := v.Site()
	users.Standby, users.Released = site.Standby(), site.Released
	if users.Standby == 0 {
		return err
	}
	for _, u := range users.ByName {
		if site.Travels(u) {
			u.Guest = true
			u.Granted = slices.DeleteFunc(slices.Clone(u.Grants), func(g control.Grant) bool { return g.Standby != users.Standby })
		}
	}
	for _, p := range users.Providers {
		p.Guest = !site.Owns(p.Since)
	}
	return err
}

// Outbound is the mirror of all buckets at its source.
type Outbound struct {
	Remote           string        `cbor:"1,keyasint"`
	Every            time.Duration `cbor:"2,keyasint"`
	Rate             int64         `cbor:"3,keyasint,omitempty"`
	AllowUnencrypted bool          `cbor:"4,keyasint,omitempty"`
	Exclude          []string      `cbor:"5,keyasint,omitempty"`
	Demoted          bool          `cbor:"6,keyasint,omitempty"`
	// Requested rises whenever an administrator sets the above. Completed is its value in the last round
	// that has ended.
	Requested uint64 `cbor:"7,keyasint"`
	Completed uint64 `cbor:"8,keyasint,omitempty"`
	// Key, if set, seals the configuration in place of Site.Key. Since formats.Standby.
	Key string `cbor:"9,keyasint,omitempty"`
	// History is as in Mirror. Since formats.History.
	History bool `cbor:"30,keyasint,omitempty"`

	// Error is why that round has failed, and Refused why the target has refused some buckets, by name.
	Error          string            `cbor:"10,keyasint,omitempty"`
	Refused        map[string]string `cbor:"11,keyasint,omitempty"`
	TargetPromoted bool              `cbor:"12,keyasint,omitempty"`
	// Digest is the SHA-256 of the last configuration that was sent, and Receipt that of its sealed form.
	Digest  []byte `cbor:"13,keyasint,omitempty"`
	Receipt []byte `cbor:"14,keyasint,omitempty"`
	// Own names the first few users and providers that it leaves out.
	Own []string `cbor:"15,keyasint,omitempty"`

	// Checked is when the buckets were last compared with their bases. Unreachable is why the target has
	// not heard of that.
	Checked     int64         `cbor:"20,keyasint,omitempty"`
	Unreachable string        `cbor:"21,keyasint,omitempty"`
	Confirmed   Confirmations `cbor:"22,keyasint,omitempty"`
}

// Confirmations has a Confirmation for some bases, by the IDs of their snapshots.
type Confirmations map[uint64]Confirmation

// Confirmation says when a source still was as its base has it.
type Confirmation struct {
	At int64 `cbor:"1,keyasint,omitempty"`
	// Idle, at the source, says that the latest comparison has left its worker nothing to do.
	Idle bool `cbor:"2,keyasint,omitempty"`
	// Gone, at the target, says that the source no longer lists the bucket.
	Gone bool `cbor:"3,keyasint,omitempty"`
}

// Inbound has the terms on which a target accepts another site's buckets.
type Inbound struct {
	User     string        `cbor:"1,keyasint"`
	Buckets  int64         `cbor:"2,keyasint"`
	Quota    control.Quota `cbor:"3,keyasint"`
	Schedule Schedule      `cbor:"4,keyasint"`
	Scheme   object.Scheme `cbor:"5,keyasint,omitempty"`
	// MaxRetentionDays is for the targets that have none of their own. Since formats.History.
	MaxRetentionDays int32 `cbor:"30,keyasint,omitempty"`
	// Promoted refuses further buckets and configurations.
	Promoted  bool          `cbor:"6,keyasint,omitempty"`
	Promotion Promotion     `cbor:"7,keyasint,omitzero"`
	Confirmed Confirmations `cbor:"8,keyasint,omitempty"`
	// Cluster, unless zero, is the only one that may send, and Generation that of the users in its latest
	// configuration. They keep out a source that was replaced, or restored from an old image.
	Cluster    control.ClusterID `cbor:"9,keyasint,omitzero"`
	Generation uint64            `cbor:"10,keyasint,omitempty"`
}

// Promotion is api.SitePromotion.
type Promotion struct {
	Planned bool     `cbor:"1,keyasint,omitempty"`
	Applied uint64   `cbor:"2,keyasint,omitempty"`
	Pending []string `cbor:"3,keyasint,omitempty"`
}

// SiteConfiguration describes a sealed configuration.
type SiteConfiguration struct {
	ID       uint64 `cbor:"1,keyasint"`
	Received int64  `cbor:"2,keyasint"`
	Size     int    `cbor:"3,keyasint"`
	SHA256   []byte `cbor:"4,keyasint"`
}

// PutSite replaces the Site that has its Revision, or fails with KindConflict. It drops the
// configurations that are no longer listed.
type PutSite struct {
	Site Site `cbor:"1,keyasint"`
	// Sealed, if set, is the last of the listed configurations.
	Sealed []byte `cbor:"2,keyasint,omitempty"`
}

// EndsWithBucket reports whether a bucket can be deleted despite its mirror, which its owner has not asked for.
func (m *Mirror) EndsWithBucket() bool { return m.OfSite && !m.State.ReadOnly() }

func siteKey() []byte { return []byte{keyMirror, mirrorSite} }

func configurationKey(id uint64) []byte { return be64([]byte{keyMirror, mirrorConfigurations}, id) }

func (s *state) site() (site Site) {
	s.load(siteKey(), &site)
	return site
}

func (s *state) putSite(c *PutSite) *Result {
	old, next := s.site(), c.Site
	switch {
	case old.Revision != next.Revision:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the site was changed concurrently", Again: true}
	case next.Outbound != nil && !s.has(remoteKey(next.Outbound.Remote)):
		return noRemote(next.Outbound.Remote)
	}
	if s.outdatesUsers(&old, &next) { // this changes only the generation
		data, err := (&control.Command{SetLimits: &control.SetLimits{User: control.AllUsers}}).Encode()
		s.fail(err)
		if r := s.control(data); r.Failed {
			return r
		}
	}
	for _, was := range old.Configurations {
		if !slices.ContainsFunc(next.Configurations, func(listed SiteConfiguration) bool { return listed.ID == was.ID }) {
			s.drop(configurationKey(was.ID))
		}
	}
	if n := len(next.Configurations); n > 0 && c.Sealed != nil {
		s.store(configurationKey(next.Configurations[n-1].ID), c.Sealed)
	}
	next.Revision, s.mirrored = s.index, true
	s.store(siteKey(), &next)
	return &Result{}
}

// Site returns the site's record, which is zero if there is none.
func (v *View) Site() (site Site, err error) {
	_, err = v.load(siteKey(), &site)
	return site, err
}

// SealedConfiguration returns a configuration that another site has sent, or KindNotFound.
func (v *View) SealedConfiguration(id uint64) (sealed []byte, err error) {
	found, err := v.load(configurationKey(id), &sealed)
	if err == nil && !found {
		err = object.Errorf(object.KindNotFound, "there is no configuration %d: \"bucketdb mirror configurations\" lists them", id)
	}
	return sealed, err
}
