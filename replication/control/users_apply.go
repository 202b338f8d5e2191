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
	// Remember leaves a Removal for each of its keys. It needs formats.Standby.
	Remember bool `cbor:"2,keyasint,omitempty"`
}

// AddKey gives a user an access key, in the place of another one if it names one.
type AddKey struct {
	User    string    `cbor:"1,keyasint"`
	Key     AccessKey `cbor:"2,keyasint"`
	Instead string    `cbor:"3,keyasint,omitempty"`
	// Remember leaves a Removal for Instead, and Revive drops that of Key. They need formats.Standby.
	Remember bool `cbor:"4,keyasint,omitempty"`
	Revive   bool `cbor:"5,keyasint,omitempty"`
}

// RemoveKey ends an access key of a user.
type RemoveKey struct {
	User     string `cbor:"1,keyasint"`
	ID       string `cbor:"2,keyasint"`
	Remember bool   `cbor:"3,keyasint,omitempty"` // as in RemoveUser
}

// SetGrant gives a user a role in a bucket, or with RoleNone takes it back.
type SetGrant struct {
	User    string         `cbor:"1,keyasint"`
	Bucket  object.InodeID `cbor:"2,keyasint"`
	Role    Role           `cbor:"3,keyasint"`
	Mirror  bool           `cbor:"4,keyasint,omitempty"` // as in Grant
	Standby uint64         `cbor:"5,keyasint,omitempty"` // likewise
}

// ChangeUser changes what a promotion has to change of a user. It needs formats.Standby.
type ChangeUser struct {
	Name string `cbor:"1,keyasint"`
	// NewName, if set, takes over its keys, roles and limits, but no bucket and no session.
	NewName  string `cbor:"2,keyasint,omitempty"`
	Disabled *bool  `cbor:"3,keyasint,omitempty"`
	// Renew sets User.Since as if it were added now.
	Renew bool `cbor:"4,keyasint,omitempty"`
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
	case c.ChangeUser != nil:
		do = func() *Result { return s.changeUser(c.ChangeUser) }
	case c.Remember != nil:
		do = func() *Result { return s.remember(c.Remember.Removals) }
	case c.Invitation != nil:
		do = func() *Result { return s.changeInvitation(c.Invitation) }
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

// freeName refuses a name that a new user cannot have.
func (s *change) freeName(name string) *Result {
	if err := CheckUserName(name); err != nil {
		return failed(err)
	}
	if s.user(name) != nil || name == RootUser {
		return failf(object.KindExists, "user %q already exists", name)
	}
	return nil
}

func (s *change) addUser(c *AddUser) *Result {
	if bad := s.freeName(c.Name); bad != nil {
		return bad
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

func (s *change) changeUser(c *ChangeUser) *Result {
	if c.Name == RootUser {
		return failf(object.KindInvalid, "root cannot be renamed or disabled")
	}
	u, bad := s.existing(c.Name)
	if bad == nil && c.NewName != "" {
		bad = s.freeName(c.NewName)
	}
	if bad != nil {
		return bad
	}
	if c.Disabled != nil {
		u.Disabled = *c.Disabled
	}
	if c.Renew {
		u.Since = cmp.Or(load(s, usersKey(), decodeUsersRecord), &usersRecord{}).Generation + 1
	}
	if c.NewName != "" {
		for _, k := range u.Keys {
			s.store(accessKeyKey(k.ID), c.NewName)
		}
		s.move(accessKeyOf(accessLimits, c.Name), accessKeyOf(accessLimits, c.NewName))
		s.changeRemovalsOf(c.Name, func(r *Removal) { r.User = c.NewName })
		s.put(userKey(c.Name), nil, nil)
	}
	s.putUser(cmp.Or(c.NewName, c.Name), u, 0)
	return done()
}

// move gives a record, if it exists, another key.
func (s *change) move(from, to []byte) {
	if value, found := s.get(from); found {
		s.put(to, bytes.Clone(value), nil)
		s.put(from, nil, nil)
	}
}

func (s *change) removeUser(c *RemoveUser) *Result {
	if c.Name == RootUser {
		return failf(object.KindInvalid, "root cannot be removed: change its credentials instead")
	}
	u, bad := s.existing(c.Name)
	if bad != nil {
		return bad
	}
	if c.Remember {
		s.changeRemovalsOf(c.Name, func(r *Removal) { r.WithUser = true })
	}
	for _, k := range u.Keys {
		s.put(accessKeyKey(k.ID), nil, nil)
		if c.Remember {
			s.storeRemoval(removalOf(k, c.Name, true))
		}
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
	if bad == nil {
		bad = s.admitKey(c.Key, c.Revive)
	}
	if bad != nil {
		return bad
	}
	if c.Instead != "" {
		i, found := u.key(c.Instead)
		if !found {
			return failf(object.KindNotFound, "user %s has no access key %q", c.User, c.Instead)
		}
		if c.Remember {
			s.storeRemoval(removalOf(u.Keys[i], c.User, false))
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
	if c.Remember {
		s.storeRemoval(removalOf(u.Keys[i], c.User, false))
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
	granted := Grant{Bucket: c.Bucket, Role: c.Role, Mirror: c.Mirror, Standby: c.Standby}
	i, found := findGrant(u.Grants, c.Bucket)
	switch {
	case found && c.Role == RoleNone:
		u.Grants = slices.Delete(u.Grants, i, i+1)
	case found:
		u.Grants[i] = granted
	case c.Role == RoleNone:
		return done()
	case len(u.Grants) >= MaxGrantsOfUser:
		return failf(object.KindInvalid, "user %s has %d grants: revoke one first, or grant the role on all buckets", c.User, len(u.Grants))
	default:
		u.Grants = slices.Insert(u.Grants, i, granted)
	}
	s.putUser(c.User, u, 0)
	return done()
}
