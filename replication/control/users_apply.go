package control

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetRoot gives root its credentials. Made ones (not Given) count only where there are none; given
// ones replace others, unless they were replaced themselves before.
type SetRoot struct {
	Key   AccessKey `cbor:"1,keyasint"`
	Given bool      `cbor:"2,keyasint,omitempty"`
}

// AddUser makes a user without keys and grants.
type AddUser struct {
	Name string `cbor:"1,keyasint"`
	// Dated sets User.Since. It needs formats.Sites.
	Dated bool `cbor:"2,keyasint,omitempty"`
}

// RemoveUser ends a user with its keys and grants. Buckets stay.
type RemoveUser struct {
	Name string `cbor:"1,keyasint"`
}

// AddKey gives a user an access key, in the place of another one if it names one.
type AddKey struct {
	User    string    `cbor:"1,keyasint"`
	Key     AccessKey `cbor:"2,keyasint"`
	Instead string    `cbor:"3,keyasint,omitempty"`
}

// RemoveKey ends an access key of a user.
type RemoveKey struct {
	User string `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
}

// SetGrant gives a user a role in a bucket, or with RoleNone takes it back.
type SetGrant struct {
	User   string         `cbor:"1,keyasint"`
	Bucket object.InodeID `cbor:"2,keyasint"`
	Role   Role           `cbor:"3,keyasint"`
	Mirror bool           `cbor:"4,keyasint,omitempty"` // as in Grant
}

// users applies what changes users; nil: the command is none of those.
func (s *change) users(c *Command) *Result {
	var do func() *Result
	switch {
	case c.SetRoot != nil:
		do = func() *Result { return s.setRoot(c.SetRoot) }
	case c.AddUser != nil:
		do = func() *Result { return s.addUser(c.AddUser) }
	case c.RemoveUser != nil:
		do = func() *Result { return s.removeUser(c.RemoveUser) }
	case c.AddKey != nil:
		do = func() *Result { return s.addKey(c.AddKey) }
	case c.RemoveKey != nil:
		do = func() *Result { return s.removeKey(c.RemoveKey) }
	case c.SetGrant != nil:
		do = func() *Result { return s.setGrant(c.SetGrant) }
	case c.SignIn != nil:
		do = func() *Result { return s.signIn(c.SignIn) }
	default:
		return nil
	}
	if n := olderThan(s.nodes(), formats.Users.Protocol()); n != nil {
		return failf(object.KindVersion, "node %s runs a release that does not support users: upgrade it first", n.ID)
	}
	if s.err != nil {
		return done() // given up anyway
	}
	return do()
}

// knowsUsers refuses a node of a release that could not apply what is about users, once there are some.
func (s *change) knowsUsers(id NodeID, v Versions) *Result {
	if _, found := s.get(usersKey()); found && !formats.Users.In(v.Max) {
		return failf(object.KindVersion, "node %s runs a release that does not support users, which this cluster has: upgrade it", id)
	}
	return nil
}

func (s *change) user(name string) *User {
	return load(s, userKey(name), func(b []byte) (*User, error) { return decodeUser(name, b) })
}

// existing is a user who is there.
func (s *change) existing(name string) (*User, *Result) {
	u := s.user(name)
	if u == nil && s.err == nil {
		return nil, failf(object.KindNotFound, "there is no user %q: 'bucketdb user list' lists the users", name)
	}
	if s.err != nil {
		return nil, done() // given up anyway
	}
	return u, nil
}

// putUser stores a user that changed, or with nil drops the one of that name.
func (s *change) putUser(name string, u *User, more int) {
	r := load(s, usersKey(), decodeUsersRecord)
	if r == nil {
		r = &usersRecord{}
	}
	r.Generation++
	r.Count += more
	s.store(usersKey(), r)
	if u == nil {
		s.put(userKey(name), nil, nil)
		return
	}
	s.store(userKey(name), u)
}

func (s *change) setRoot(c *SetRoot) *Result {
	if err := CheckKey(c.Key.ID, c.Key.Secret); err != nil {
		return failed(err)
	}
	u, more := s.user(RootUser), 0
	if u == nil {
		u, more = &User{Name: RootUser}, 1
	}
	var old *AccessKey
	if len(u.Keys) > 0 {
		old = &u.Keys[0]
	}
	same := old != nil && old.ID == c.Key.ID && old.Secret == c.Key.Secret
	given := printOf(c.Key)
	switch {
	case old != nil && !c.Given, same && u.Given:
		return done()
	case !same && slices.ContainsFunc(u.Past, func(p []byte) bool { return bytes.Equal(p, given) }):
		return failf(object.KindStale, "these root credentials have been replaced and cannot be reused")
	}
	if bad := s.free(c.Key.ID, RootUser); bad != nil {
		return bad
	}
	if old != nil && !same {
		u.Past = append(u.Past, printOf(*old))
		u.Past = u.Past[max(0, len(u.Past)-pastRoots):]
		s.put(accessKeyKey(old.ID), nil, nil)
	}
	u.Keys, u.Given = []AccessKey{c.Key}, c.Given
	s.store(accessKeyKey(c.Key.ID), RootUser)
	s.putUser(RootUser, u, more)
	return done()
}

// ownerOf is the user who has an access key; "": nobody.
func (s *change) ownerOf(id string) string {
	name := load(s, accessKeyKey(id), func(b []byte) (*string, error) {
		name := new(string)
		return name, decode("access key", b, name)
	})
	if name == nil {
		return ""
	}
	return *name
}

// free refuses the id of an access key that another user has.
func (s *change) free(id, user string) *Result {
	if owner := s.ownerOf(id); owner != "" && owner != user {
		return failf(object.KindExists, "the access key %q is in use: choose another", id)
	}
	return nil
}

func (s *change) addUser(c *AddUser) *Result {
	if !validUser(c.Name) {
		return failf(object.KindInvalid, "the user name %q is invalid: use 1 to 64 characters from A-Z a-z 0-9 . _ - @ +", c.Name)
	}
	if s.user(c.Name) != nil || c.Name == RootUser {
		return failf(object.KindExists, "user %q already exists", c.Name)
	}
	r := cmp.Or(load(s, usersKey(), decodeUsersRecord), &usersRecord{})
	if r.Count >= MaxUsers {
		return failf(object.KindInvalid, "the cluster has reached its limit of %d users", r.Count)
	}
	u := &User{Name: c.Name}
	if c.Dated {
		u.Since = r.Generation + 1
	}
	s.putUser(c.Name, u, 1)
	return done()
}

func (s *change) removeUser(c *RemoveUser) *Result {
	if c.Name == RootUser {
		return failf(object.KindInvalid, "root cannot be removed: change its credentials instead")
	}
	u, bad := s.existing(c.Name)
	if bad != nil {
		return bad
	}
	for _, k := range u.Keys {
		s.put(accessKeyKey(k.ID), nil, nil)
	}
	if _, found := s.get(accessKeyOf(accessLimits, c.Name)); found {
		s.put(accessKeyOf(accessLimits, c.Name), nil, nil)
	}
	s.putUser(c.Name, nil, -1)
	return done()
}

func (s *change) addKey(c *AddKey) *Result {
	if err := CheckKey(c.Key.ID, c.Key.Secret); err != nil {
		return failed(err)
	}
	u, bad := s.existing(c.User)
	if bad == nil && c.User == RootUser {
		bad = failf(object.KindInvalid, "root has only one key, set when the nodes start (BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD): create a user for other purposes")
	}
	if bad == nil {
		bad = s.free(c.Key.ID, "")
	}
	if bad != nil {
		return bad
	}
	if c.Instead != "" {
		i, found := u.key(c.Instead)
		if !found {
			return failf(object.KindNotFound, "user %s has no access key %q", c.User, c.Instead)
		}
		u.Keys = slices.Delete(u.Keys, i, i+1)
		s.put(accessKeyKey(c.Instead), nil, nil)
	}
	if len(u.Keys) >= MaxKeysOfUser {
		return failf(object.KindInvalid, "user %s has %d access keys: remove one first", c.User, len(u.Keys))
	}
	i, _ := u.key(c.Key.ID)
	u.Keys = slices.Insert(u.Keys, i, c.Key)
	s.store(accessKeyKey(c.Key.ID), c.User)
	s.putUser(c.User, u, 0)
	return done()
}

func (s *change) removeKey(c *RemoveKey) *Result {
	if c.User == RootUser {
		return failf(object.KindInvalid, "root's key cannot be removed: change its credentials instead")
	}
	u, bad := s.existing(c.User)
	if bad != nil {
		return bad
	}
	i, found := u.key(c.ID)
	if !found {
		return failf(object.KindNotFound, "user %s has no access key %q", c.User, c.ID)
	}
	u.Keys = slices.Delete(u.Keys, i, i+1)
	s.put(accessKeyKey(c.ID), nil, nil)
	s.putUser(c.User, u, 0)
	return done()
}

func (s *change) setGrant(c *SetGrant) *Result {
	if c.Role >= roleCount || c.Bucket == 0 {
		return failf(object.KindInvalid, "a grant needs a bucket and one of the roles none, read, write, owner")
	}
	if c.User == RootUser {
		return failf(object.KindInvalid, "root already has full access")
	}
	u, bad := s.existing(c.User)
	if bad != nil {
		return bad
	}
	i, found := u.grant(c.Bucket)
	switch {
	case found && c.Role == RoleNone:
		u.Grants = slices.Delete(u.Grants, i, i+1)
	case found:
		u.Grants[i].Role, u.Grants[i].Mirror = c.Role, c.Mirror
	case c.Role == RoleNone:
		return done()
	case len(u.Grants) >= MaxGrantsOfUser:
		return failf(object.KindInvalid, "user %s has %d grants: revoke one first, or grant the role on all buckets", c.User, len(u.Grants))
	default:
		u.Grants = slices.Insert(u.Grants, i, Grant{Bucket: c.Bucket, Role: c.Role, Mirror: c.Mirror})
	}
	s.putUser(c.User, u, 0)
	return done()
}
