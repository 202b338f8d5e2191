package control

import (
	"cmp"
	"encoding/hex"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An invitation lets one machine fetch what it needs to become a node, or lets one client add an access
// key to a user. The invited party has a token with a secret, and the cluster stores only a hash of
// that secret, which is the invitation's ID.
//
// The first acceptance binds the invitation to a claim that only its sender can make. The same claim
// succeeds again until the invitation expires, so a lost response costs nothing. Any other fails.

const (
	// MaxInvitations bounds the invitations that have not expired.
	MaxInvitations = 1000
	// MaxAuthorities bounds Invitation.Authorities, in bytes.
	MaxAuthorities = 16 << 10

	invitationIDLength = 32
)

// Invitation is key A i. Since formats.Invitations.
type Invitation struct {
	ID string `cbor:"1,keyasint"`
	// User is the user who gets a key, or "" in the invitation of a node. UserSince is that user's
	// Since, which Apply sets: a later user of the same name is another one.
	User      string `cbor:"2,keyasint,omitempty"`
	UserSince uint64 `cbor:"3,keyasint,omitempty"`
	// IssuerKey is the ID of the access key that created it, and IssuerFingerprint that key's Fingerprint.
	IssuerKey         string `cbor:"4,keyasint"`
	IssuerFingerprint string `cbor:"5,keyasint"`
	Expires           int64  `cbor:"6,keyasint"` // ns since 1970
	// Authorities are the PEM certificates by which the invited party verifies the nodes.
	Authorities string `cbor:"7,keyasint,omitempty"`
	// Claim is a hash of the claim that it is bound to, or "" if it is unused.
	Claim string `cbor:"8,keyasint,omitempty"`
}

// ChangeInvitation creates, accepts or revokes an invitation: one of those fields is set. It needs
// formats.Invitations.
type ChangeInvitation struct {
	Create *Invitation `cbor:"1,keyasint,omitempty"`
	Accept *Acceptance `cbor:"2,keyasint,omitempty"`
	Revoke string      `cbor:"3,keyasint,omitempty"` // an ID
	Now    int64       `cbor:"4,keyasint"`           // the proposer's clock, ns since 1970
}

// Acceptance uses an invitation. That of a client has Key, and that of a node has Machine.
type Acceptance struct {
	ID string `cbor:"1,keyasint"`
	// Key is the new access key of the invited user.
	Key *AccessKey `cbor:"2,keyasint,omitempty"`
	// Machine is a hash of a secret that the joining machine has generated.
	Machine string `cbor:"3,keyasint,omitempty"`
}

func (a *Acceptance) claim() string {
	if a.Key != nil {
		return Fingerprint(a.Key.ID, a.Key.Secret)
	}
	return a.Machine
}

// ErrNoInvitation returns the error for an invitation that is not valid, or never was.
func ErrNoInvitation() error {
	return object.Errorf(object.KindPermission, "the token has expired, was revoked, or belongs to another cluster: create another with 'bucketdb invite'")
}

// Admits returns why the invitation refuses an acceptance at a time, as KindPermission, or nil.
func (inv *Invitation) Admits(a *Acceptance, now int64) error {
	switch {
	case now >= inv.Expires:
		return ErrNoInvitation()
	case inv.User == "" && (a.Key != nil || a.Machine == ""):
		return object.Errorf(object.KindPermission, "this token joins a node, and cannot connect a client")
	case inv.User != "" && (a.Key == nil || a.Machine != ""):
		return object.Errorf(object.KindPermission, "this token connects a client, and cannot join a node")
	case inv.Claim != "" && inv.Claim != a.claim():
		return object.Errorf(object.KindPermission, "the token has already been used elsewhere: create another with 'bucketdb invite'")
	}
	return nil
}

// LoadInvitations reads all invitations, by ID. Some may have expired.
func LoadInvitations(r Reader) (all []Invitation, err error) {
	err = r.Ascend([]byte{keyAccess, accessInvitation}, []byte{keyAccess, accessInvitation + 1}, func(_, v []byte) (bool, error) {
		one, err := decodeInvitation(v)
		all = append(all, *one)
		return true, err
	})
	return all, err
}

// LoadInvitation reads one invitation, which may have expired. It returns nil if there is none.
func LoadInvitation(r Reader, id string) (*Invitation, error) {
	b, found, err := r.Get(accessKeyOf(accessInvitation, id))
	if err != nil || !found {
		return nil, err
	}
	return decodeInvitation(b)
}

func decodeInvitation(b []byte) (*Invitation, error) {
	inv := &Invitation{}
	return inv, decode("invitation", b, inv)
}

func (s *change) changeInvitation(c *ChangeInvitation) *Result {
	switch {
	case !s.floor().Has(formats.Invitations):
		return failf(object.KindVersion, "the cluster does not use protocol version %d yet: finish its upgrade first", formats.Invitations.Protocol())
	case c.Create != nil:
		return s.createInvitation(*c.Create, c.Now)
	case c.Accept != nil:
		return s.acceptInvitation(c.Accept, c.Now)
	}
	if s.invitation(c.Revoke) == nil {
		return failf(object.KindNotFound, "there is no invitation %.100q: 'bucketdb invite list' lists them", c.Revoke)
	}
	s.put(accessKeyOf(accessInvitation, c.Revoke), nil, nil)
	return done()
}

func (s *change) invitation(id string) *Invitation {
	return load(s, accessKeyOf(accessInvitation, id), decodeInvitation)
}

func (s *change) createInvitation(inv Invitation, now int64) *Result {
	switch _, err := hex.DecodeString(inv.ID); {
	case err != nil || len(inv.ID) != invitationIDLength:
		return failf(object.KindInvalid, "the ID of an invitation has %d hexadecimal digits", invitationIDLength)
	case len(inv.Authorities) > MaxAuthorities:
		return failf(object.KindInvalid, "the certificate authorities have %d bytes, and the limit is %d: name a file with only the cluster's own", len(inv.Authorities), MaxAuthorities)
	case inv.User == RootUser:
		return failf(object.KindInvalid, "root has only one key: invite another user, who can be an administrator ('bucketdb grant USER \"*\" owner')")
	case s.invitation(inv.ID) != nil:
		return failf(object.KindExists, "the invitation %s exists already", inv.ID)
	}
	if inv.User != "" {
		u, bad := s.existing(inv.User)
		if bad != nil {
			return bad
		}
		inv.UserSince = u.Since
	}
	if s.dropExpiredInvitations(now) >= MaxInvitations {
		return failf(object.KindInvalid, "the cluster has reached its limit of %d invitations: revoke some, or let them expire", MaxInvitations)
	}
	inv.Claim = ""
	s.store(accessKeyOf(accessInvitation, inv.ID), &inv)
	return done()
}

// dropExpiredInvitations returns how many invitations remain.
func (s *change) dropExpiredInvitations(now int64) (remaining int) {
	all, err := LoadInvitations(s.txn)
	s.err = cmp.Or(s.err, err)
	for _, inv := range all {
		if now >= inv.Expires {
			s.put(accessKeyOf(accessInvitation, inv.ID), nil, nil)
		} else {
			remaining++
		}
	}
	return remaining
}

func (s *change) acceptInvitation(a *Acceptance, now int64) *Result {
	inv := s.invitation(a.ID)
	if inv == nil {
		return failed(ErrNoInvitation())
	}
	if err := inv.Admits(a, now); err != nil {
		return failed(err)
	}
	if inv.User != "" {
		if bad := s.addInvitedKey(inv, *a.Key); bad != nil {
			return bad
		}
	}
	inv.Claim = a.claim()
	s.store(accessKeyOf(accessInvitation, inv.ID), inv)
	return done()
}

// addInvitedKey adds the key at the first acceptance. A repeat does not bring back a key that was revoked.
func (s *change) addInvitedKey(inv *Invitation, key AccessKey) *Result {
	u := s.user(inv.User)
	switch {
	case u == nil || u.Since != inv.UserSince || u.Disabled:
		return failf(object.KindPermission, "user %s, for whom the token was created, has been removed or disabled", inv.User)
	case inv.Claim == "":
		if r := s.addKey(&AddKey{User: inv.User, Key: key}); r.Failed {
			return r
		}
	case s.ownerOf(key.ID) != inv.User:
		return failf(object.KindPermission, "the access key that this token added has been revoked: create another token with 'bucketdb invite'")
	}
	return nil
}
