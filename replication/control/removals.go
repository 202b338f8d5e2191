package control

import (
	"cmp"
	"encoding/hex"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A cluster remembers the access keys that were removed, so that no old configuration brings one back.
// A key is identified by its ID together with its secret, and a user by any key that it ever had. So
// a new user of an old name is another user, and only a site that knew a key can report its removal.

// Removal is an access key that was removed, key A x. Since formats.Standby.
type Removal struct {
	Key  string `cbor:"1,keyasint"` // its Fingerprint
	User string `cbor:"2,keyasint"`
	// WithUser means that its user was removed too, then or later.
	WithUser bool `cbor:"3,keyasint,omitempty"`
	// Generation is that of the users when this cluster learned of it. Apply sets it.
	Generation uint64 `cbor:"4,keyasint,omitempty"`
	// ID is that of the key, by which a file without secrets names it.
	ID string `cbor:"5,keyasint,omitempty"`
}

// Remember adds another cluster's removals. It removes no key.
type Remember struct {
	Removals []Removal `cbor:"1,keyasint"`
}

// fingerprintLength is that of a Fingerprint.
const fingerprintLength = 32

// Fingerprint identifies an access key with its secret.
func Fingerprint(id, secret string) string {
	return hex.EncodeToString(printOf(AccessKey{ID: id, Secret: secret}))
}

func removalOf(k AccessKey, user string, withUser bool) Removal {
	return Removal{Key: Fingerprint(k.ID, k.Secret), ID: k.ID, User: user, WithUser: withUser}
}

// Validate reports what is wrong with a removal, as KindInvalid.
func (r Removal) Validate() error {
	if _, err := hex.DecodeString(r.Key); err != nil || len(r.Key) != fingerprintLength {
		return object.Errorf(object.KindInvalid, "%.100q is not the fingerprint of an access key", r.Key)
	}
	if !fits(r.ID, 0, 128, "._-@+=") {
		return object.Errorf(object.KindInvalid, "%.200q is not the ID of an access key", r.ID)
	}
	return CheckUserName(r.User)
}

// LoadRemovals reads all removals.
func LoadRemovals(r Reader) (all []Removal, err error) {
	err = r.Ascend([]byte{keyAccess, accessRemoved}, []byte{keyAccess, accessRemoved + 1}, func(_, v []byte) (bool, error) {
		one, err := decodeRemoval(v)
		all = append(all, *one)
		return true, err
	})
	return all, err
}

func decodeRemoval(b []byte) (*Removal, error) {
	r := &Removal{}
	return r, decode("removed access key", b, r)
}

func (s *change) storeRemoval(r Removal) {
	r.Generation = cmp.Or(load(s, usersKey(), decodeUsersRecord), &usersRecord{}).Generation
	s.store(accessKeyOf(accessRemoved, r.Key), &r)
}

// changeRemovalsOf changes the removals of the earlier keys of a user who exists.
func (s *change) changeRemovalsOf(user string, change func(*Removal)) {
	if s.err != nil {
		return
	}
	var all []Removal
	all, s.err = LoadRemovals(s.txn)
	for _, r := range all {
		if r.User == user && !r.WithUser {
			change(&r)
			s.storeRemoval(r)
		}
	}
}

// admitKey refuses a key that was removed, or with revive forgets its removal.
func (s *change) admitKey(k AccessKey, revive bool) *Result {
	key := accessKeyOf(accessRemoved, Fingerprint(k.ID, k.Secret))
	if _, removed := s.get(key); removed && !revive {
		return failf(object.KindConflict, "the access key %q was removed, and its secret may be known: create a new key, or revive this one explicitly", k.ID)
	} else if removed {
		s.put(key, nil, nil)
	}
	return nil
}

func (s *change) remember(list []Removal) *Result {
	for _, r := range list {
		if err := r.Validate(); err != nil {
			return failed(err)
		}
		if known := load(s, accessKeyOf(accessRemoved, r.Key), decodeRemoval); known == nil || r.WithUser && !known.WithUser {
			s.storeRemoval(r)
		}
	}
	return done()
}
