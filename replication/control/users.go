package control

import (
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bounds of what a user has: its record is written whole with each change.
const (
	MaxKeysOfUser   = 64
	MaxGrantsOfUser = 4096
	MaxUsers        = 100_000

	// MinSecret and MaxSecret bound a secret key, in bytes.
	MinSecret = 8
	MaxSecret = 128

	pastRoots = 32
)

// RootUser is the name of the user who may do everything. It is there from the first start on.
const RootUser = "root"

// Role is what a user may do with a bucket; each includes those before it. The numbers are stored.
type Role uint8

// The roles.
const (
	RoleNone  Role = iota // takes a grant back
	RoleRead              // read and list
	RoleWrite             // change what is in it
	RoleOwner             // change and delete the bucket itself
	roleCount
)

var roles = [...]string{"none", "read", "write", "owner"}

// String is the role as people write it.
func (r Role) String() string { return name(roles[:], int(r)) }

// ParseRole reads what String wrote.
func ParseRole(s string) (Role, error) {
	if i := slices.Index(roles[:], s); i >= 0 {
		return Role(i), nil
	}
	return RoleNone, object.Errorf(object.KindInvalid, "unknown role %q: give read, write, owner, mirror, or none to revoke a grant", s)
}

// User is one user, key A u. Grants and keys are sorted.
type User struct {
	Name   string      `cbor:"-"` // in the key
	Grants []Grant     `cbor:"1,keyasint,omitempty"`
	Keys   []AccessKey `cbor:"2,keyasint,omitempty"`
	// Given, of root: a person chose the credentials. Past are hashes of those that were replaced:
	// a node that is started with old ones does not bring them back.
	Given bool     `cbor:"3,keyasint,omitempty"`
	Past  [][]byte `cbor:"4,keyasint,omitempty"`
	// Since is the generation at which it was added, or 0 if that was before formats.Sites.
	Since uint64 `cbor:"5,keyasint,omitempty"`
	// Disabled keeps its keys from being accepted. Since formats.Standby.
	Disabled bool `cbor:"6,keyasint,omitempty"`

	// Guest means that the cluster stands by, and that this user travels between the sites. Its Grants
	// then hold only in the buckets that the cluster still serves. In the targets and in the cluster's
	// administration it has only Granted, which are those that were given during this standby.
	Guest   bool    `cbor:"-"`
	Granted []Grant `cbor:"-"`
}

// Grant is a role in a bucket, named by its root directory: a bucket that is deleted and made anew
// is another one. object.RootInode stands for all buckets, and for the cluster.
type Grant struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Role   Role           `cbor:"2,keyasint"`
	// Mirror, with RoleRead, also lets another cluster mirror into the bucket. Since formats.Mirrors.
	Mirror bool `cbor:"3,keyasint,omitempty"`
	// Standby is Users.Standby as of when it was given. Since formats.Standby.
	Standby uint64 `cbor:"4,keyasint,omitempty"`
}

// AccessKey is what a user shows. The secret is kept as it is: AWS signatures are verified with it.
type AccessKey struct {
	ID      string `cbor:"1,keyasint"`
	Secret  string `cbor:"2,keyasint"`
	Created int64  `cbor:"3,keyasint"` // ns since 1970, by the proposer's clock
}

// Role is what the user may do with a bucket by its grants. A Guest may have more by StoredRole.
func (u *User) Role(bucket object.InodeID) Role { return roleAmong(u.inForce(), bucket) }

// StoredRole is Role by all of the user's Grants. That is what a Guest has in the buckets that the cluster
// still serves.
func (u *User) StoredRole(bucket object.InodeID) Role { return roleAmong(u.Grants, bucket) }

// inForce returns the grants that hold in every bucket.
func (u *User) inForce() []Grant {
	if u.Guest {
		return u.Granted
	}
	return u.Grants
}

func roleAmong(grants []Grant, bucket object.InodeID) Role {
	if i, found := findGrant(grants, bucket); found {
		return grants[i].Role
	}
	return RoleNone
}

func findGrant(grants []Grant, bucket object.InodeID) (int, bool) {
	return slices.BinarySearchFunc(grants, bucket, func(g Grant, b object.InodeID) int {
		switch {
		case g.Bucket < b:
			return -1
		case g.Bucket > b:
			return 1
		}
		return 0
	})
}

func (u *User) key(id string) (int, bool) {
	return slices.BinarySearchFunc(u.Keys, id, func(k AccessKey, id string) int { return strings.Compare(k.ID, id) })
}

// Users are all users as of a generation, which rises with every change. Treat them as a value.
type Users struct {
	Generation uint64
	ByName     map[string]*User
	ByKey      map[string]*User // without the keys of disabled users
	// Standby is 0 unless the cluster has served, and now stands by for another site. Then it is the
	// generation at which that began.
	Standby uint64
	// Released are the buckets that have stopped being targets during it. A guest's role in all buckets
	// does not reach them.
	Released []object.InodeID
	// Unconfirmed says that they are a node's cached users, which it has just failed to read again.
	Unconfirmed bool

	Providers map[string]*Provider  // by name, without removed ones
	Revoked   map[string]Revocation // by user
	issuers   map[string]string     // by provider, with removed ones
	// SessionSecret seals temporary credentials. It is nil until the first are needed.
	SessionSecret []byte

	Limits map[string]UserLimits // by user, or AllUsers
}

// Key finds an access key and its user; false: there is none.
func (u *Users) Key(id string) (AccessKey, *User, bool) {
	owner := u.ByKey[id]
	if owner == nil {
		return AccessKey{}, nil, false
	}
	i, found := owner.key(id)
	if !found {
		return AccessKey{}, nil, false
	}
	return owner.Keys[i], owner, true
}

// usersRecord is key A g.
type usersRecord struct {
	Generation uint64 `cbor:"1,keyasint"`
	Count      int    `cbor:"2,keyasint"`

	Revocations int `cbor:"3,keyasint,omitempty"`
}

// UsersGeneration is that of the users; 0: there never were any.
func UsersGeneration(r Reader) (uint64, error) {
	b, found, err := r.Get(usersKey())
	if err != nil || !found {
		return 0, err
	}
	u, err := decodeUsersRecord(b)
	if err != nil {
		return 0, err
	}
	return u.Generation, nil
}

// LoadUsers reads all users.
func LoadUsers(r Reader) (*Users, error) {
	u := &Users{ByName: map[string]*User{}, ByKey: map[string]*User{}}
	var err error
	if u.Generation, err = UsersGeneration(r); err != nil {
		return nil, err
	}
	if err := u.loadSignIn(r); err != nil {
		return nil, err
	}
	if err := u.loadLimits(r); err != nil {
		return nil, err
	}
	err = r.Ascend(userKey(""), []byte{keyAccess, accessUser + 1}, func(k, v []byte) (bool, error) {
		one, err := decodeUser(string(k[2:]), v)
		if err != nil {
			return false, err
		}
		u.ByName[one.Name] = one
		for _, k := range one.Keys {
			if !one.Disabled {
				u.ByKey[k.ID] = one
			}
		}
		return true, nil
	})
	return u, err
}

func decodeUsersRecord(b []byte) (*usersRecord, error) {
	u := &usersRecord{}
	return u, decode("list of users", b, u)
}

func decodeUser(name string, b []byte) (*User, error) {
	u := &User{}
	if err := decode("user", b, u); err != nil {
		return nil, err
	}
	if u.Name = name; !validUser(name) {
		return nil, damaged("user", "user %q", name)
	}
	for i, g := range u.Grants {
		if g.Role == RoleNone || g.Role >= roleCount || i > 0 && u.Grants[i-1].Bucket >= g.Bucket {
			return nil, damaged("user", "the grants of %q", name)
		}
	}
	for i, k := range u.Keys {
		if CheckKey(k.ID, k.Secret) != nil || i > 0 && u.Keys[i-1].ID >= k.ID {
			return nil, damaged("user", "the keys of %q", name)
		}
	}
	return u, nil
}

// validUser allows what fits a command line, a log and a URL without quotes.
func validUser(s string) bool { return fits(s, 1, 64, "._-@+") }

// CheckUserName says what is wrong with the name of a local user, as KindInvalid.
func CheckUserName(name string) error {
	if !validUser(name) {
		return object.Errorf(object.KindInvalid, "the user name %q is invalid: use 1 to 64 characters from A-Z a-z 0-9 . _ - @ +", name)
	}
	return nil
}

func fits(s string, least, most int, besides string) bool {
	other := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune(besides, r)
	}
	return len(s) >= least && len(s) <= most && strings.IndexFunc(s, other) < 0
}

// CheckKey says what is wrong with an access key, as KindInvalid. Its id has nothing in it that
// ends it in a signature's scope ('/') or in HTTP Basic (':').
func CheckKey(id, secret string) error {
	switch {
	case !fits(id, 3, 128, "._-@+="):
		return object.Errorf(object.KindInvalid, "the access key %q is invalid: use 3 to 128 characters from A-Z a-z 0-9 . _ - @ + =", id)
	case len(secret) < MinSecret || len(secret) > MaxSecret || strings.TrimFunc(secret, func(r rune) bool { return r > ' ' && r != 0x7f && r != 0xfffd }) != "":
		return object.Errorf(object.KindInvalid, "the secret key is invalid: use %d to %d characters without spaces", MinSecret, MaxSecret)
	}
	return nil
}

// printOf is what is remembered of credentials that were replaced.
func printOf(k AccessKey) []byte {
	sum := sha256.Sum256([]byte(k.ID + "\x00" + k.Secret))
	return sum[:16]
}
