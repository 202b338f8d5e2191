package control

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withUsers is a cluster of one whose nodes know users.
func withUsers(t *testing.T) *store {
	s := newStore(t)
	c := bootstrapOf("n0", 2, 3)
	c.Bootstrap.Node.Versions = Versions{1, formats.Users.Protocol()}
	s.ok(c)
	return s
}

// users are those of the store; two replicas must agree on them.
func (s *store) users() *Users {
	s.Helper()
	view := s.part.View()
	defer view.Close()
	u, err := LoadUsers(view)
	if err != nil {
		s.Fatal(err)
	}
	twin, err := LoadUsers(s.twin)
	if err != nil || !reflect.DeepEqual(u, twin) {
		s.Fatalf("two replicas have the users %+v and %+v, %v", u, twin, err)
	}
	return u
}

func secretKey(id string) AccessKey { return AccessKey{ID: id, Secret: "the-secret-" + id, Created: 7} }

func TestUsers(t *testing.T) {
	s := withUsers(t)
	if u := s.users(); u.Generation != 0 || len(u.ByName) != 0 {
		t.Fatalf("users of a new cluster: %+v", u)
	}
	s.ok(&Command{AddUser: &AddUser{Name: "ana"}})
	s.ok(&Command{AddKey: &AddKey{User: "ana", Key: secretKey("key2")}})
	s.ok(&Command{AddKey: &AddKey{User: "ana", Key: secretKey("key1")}})
	s.ok(&Command{SetGrant: &SetGrant{User: "ana", Bucket: 9, Role: RoleWrite}})
	s.ok(&Command{SetGrant: &SetGrant{User: "ana", Bucket: 3, Role: RoleRead}})
	u := s.users()
	k, owner, found := u.Key("key1")
	if !found || k != secretKey("key1") || owner.Name != "ana" || owner.Role(9) != RoleWrite || owner.Role(3) != RoleRead || owner.Role(4) != RoleNone || u.Generation != 5 {
		t.Fatalf("%+v of %+v in generation %d", k, owner, u.Generation)
	}

	s.ok(&Command{AddUser: &AddUser{Name: "bob"}})
	for what, c := range map[string]struct {
		kind object.Kind
		says string
		do   *Command
	}{
		"a name twice":          {object.KindExists, "already", &Command{AddUser: &AddUser{Name: "ana"}}},
		"root by hand":          {object.KindExists, "already", &Command{AddUser: &AddUser{Name: RootUser}}},
		"a name with a slash":   {object.KindInvalid, "use 1 to 64", &Command{AddUser: &AddUser{Name: "a/b"}}},
		"another's key":         {object.KindExists, "in use", &Command{AddKey: &AddKey{User: "bob", Key: secretKey("key1")}}},
		"a key of nobody":       {object.KindNotFound, "no user", &Command{AddKey: &AddKey{User: "eve", Key: secretKey("k99")}}},
		"a short secret":        {object.KindInvalid, "secret key", &Command{AddKey: &AddKey{User: "bob", Key: AccessKey{ID: "k99", Secret: "short"}}}},
		"a secret with a space": {object.KindInvalid, "secret key", &Command{AddKey: &AddKey{User: "bob", Key: AccessKey{ID: "k99", Secret: "quite a long one"}}}},
		"instead of another's":  {object.KindNotFound, "no access key", &Command{AddKey: &AddKey{User: "bob", Key: secretKey("k99"), Instead: "key1"}}},
		"to remove another's":   {object.KindNotFound, "no access key", &Command{RemoveKey: &RemoveKey{User: "bob", ID: "key1"}}},
		"to remove root":        {object.KindInvalid, "cannot be removed", &Command{RemoveUser: &RemoveUser{Name: RootUser}}},
		"a grant to nobody":     {object.KindNotFound, "no user", &Command{SetGrant: &SetGrant{User: "eve", Bucket: 9, Role: RoleRead}}},
		"a role that is none":   {object.KindInvalid, "roles", &Command{SetGrant: &SetGrant{User: "bob", Bucket: 9, Role: roleCount}}},
	} {
		before := s.users()
		if s.refused(c.kind, c.says, c.do); !reflect.DeepEqual(before, s.users()) {
			t.Errorf("%s was refused, and changed the users", what)
		}
	}

	s.ok(&Command{AddKey: &AddKey{User: "ana", Key: secretKey("key3"), Instead: "key1"}})
	s.ok(&Command{RemoveKey: &RemoveKey{User: "ana", ID: "key2"}})
	s.ok(&Command{SetGrant: &SetGrant{User: "ana", Bucket: 9, Role: RoleNone}})
	u = s.users()
	if ana := u.ByName["ana"]; len(ana.Keys) != 1 || ana.Keys[0].ID != "key3" || !slices.Equal(ana.Grants, []Grant{{Bucket: 3, Role: RoleRead}}) || len(u.ByKey) != 1 {
		t.Errorf("%+v, keys %v", ana, u.ByKey)
	}
	s.ok(&Command{AddKey: &AddKey{User: "bob", Key: secretKey("key1")}}) // it is free again
	s.ok(&Command{RemoveUser: &RemoveUser{Name: "ana"}})
	if u = s.users(); len(u.ByName) != 1 || len(u.ByKey) != 1 || u.ByKey["key1"].Name != "bob" {
		t.Errorf("%+v", u)
	}
	s.ok(&Command{AddKey: &AddKey{User: "bob", Key: secretKey("key3")}})
}

// TestRootCredentials: all nodes come to the same ones, whoever is first; given ones win over made ones, and old ones do not come back.
func TestRootCredentials(t *testing.T) {
	s := withUsers(t)
	root := func(want string, given bool) {
		t.Helper()
		u := s.users().ByName[RootUser]
		if u == nil || len(u.Keys) != 1 || u.Keys[0] != secretKey(want) || u.Given != given || len(s.users().ByKey) != 1 {
			t.Fatalf("root is %+v, not %s", u, want)
		}
	}
	s.ok(&Command{SetRoot: &SetRoot{Key: secretKey("made-by-n1")}})
	s.ok(&Command{SetRoot: &SetRoot{Key: secretKey("made-by-n2")}})
	root("made-by-n1", false)
	s.ok(&Command{SetRoot: &SetRoot{Key: secretKey("given"), Given: true}})
	s.ok(&Command{SetRoot: &SetRoot{Key: secretKey("given"), Given: true}})
	root("given", true)
	s.ok(&Command{SetRoot: &SetRoot{Key: secretKey("newer"), Given: true}})
	s.refused(object.KindStale, "replaced", &Command{SetRoot: &SetRoot{Key: secretKey("given"), Given: true}})
	s.ok(&Command{SetRoot: &SetRoot{Key: secretKey("made-by-n3")}})
	root("newer", true)
	s.refused(object.KindInvalid, "root", &Command{RemoveKey: &RemoveKey{User: RootUser, ID: "newer"}})
	s.refused(object.KindInvalid, "root", &Command{AddKey: &AddKey{User: RootUser, Key: secretKey("another")}})
	s.ok(&Command{AddUser: &AddUser{Name: "ana"}})
	s.ok(&Command{AddKey: &AddKey{User: "ana", Key: secretKey("hers")}})
	s.refused(object.KindExists, "in use", &Command{SetRoot: &SetRoot{Key: secretKey("hers"), Given: true}})
}

// TestOldNodesAndUsers: while a member could not apply what is about users, all refuse it alike; once there
// are users, no such node comes in, or back.
func TestOldNodesAndUsers(t *testing.T) {
	s := withUsers(t)
	old := joinOf("n1", 2)
	old.Versions = Versions{1, formats.Users.Protocol() - 1}
	s.ok(&Command{Join: old})
	s.refused(object.KindVersion, "upgrade", &Command{AddUser: &AddUser{Name: "ana"}})
	s.ok(&Command{Update: &UpdateNode{Node: "n1", Store: old.Store, Incarnation: Incarnation{2, 2}, API: old.API, Peer: old.Peer, Versions: Versions{1, formats.Users.Protocol()}}})
	s.ok(&Command{AddUser: &AddUser{Name: "ana"}})
	s.refused(object.KindVersion, "upgrade", &Command{Update: &UpdateNode{Node: "n1", Store: old.Store, Incarnation: Incarnation{2, 3}, API: old.API, Peer: old.Peer, Versions: old.Versions}})
	another := joinOf("n2", 3)
	another.Versions = old.Versions
	s.refused(object.KindVersion, "upgrade", &Command{Join: another})
}

func TestKeysThatAreNone(t *testing.T) {
	for _, id := range []string{"", "ab", "a b c", "a/b", "a:b", "a,b", "äää", strings.Repeat("x", 129)} {
		if err := CheckKey(id, "long-enough"); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("%q: %v", id, err)
		}
	}
	for _, secret := range []string{"", "seven77", "with space", "with\nbreak", strings.Repeat("x", 129)} {
		if err := CheckKey("abc", secret); !object.IsKind(err, object.KindInvalid) || secret != "" && strings.Contains(err.Error(), secret) {
			t.Errorf("%q: %v", secret, err)
		}
	}
	if err := CheckKey("an.id_of-3@home+=", "pässwörd/:,"); err != nil {
		t.Error(err)
	}
}
