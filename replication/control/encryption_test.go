package control

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// besideAnOlder is a cluster of a node that speaks a version of the protocol, and n1, which speaks only those before. update is n1's next
// start, with versions up to max.
func besideAnOlder(t *testing.T, version uint64) (s *store, old *Join, update func(start byte, max uint64) *Command) {
	s = newStore(t)
	c := bootstrapOf("n0", 2, 3)
	c.Bootstrap.Node.Versions = Versions{1, version}
	s.ok(c)
	old = joinOf("n1", 2)
	old.Versions = Versions{1, version - 1}
	s.ok(&Command{Join: old})
	return s, old, func(start byte, max uint64) *Command {
		return &Command{Update: &UpdateNode{Node: "n1", Store: old.Store, Incarnation: Incarnation{2, start}, API: old.API, Peer: old.Peer, Versions: Versions{1, max}}}
	}
}

// TestOldNodesAndEncryption: nothing is encrypted while a member could not read it; once something may be, no such node comes in, or
// back, whatever became of the bucket that wanted it.
func TestOldNodesAndEncryption(t *testing.T) {
	s, old, update := besideAnOlder(t, formats.Encryption.Protocol())
	s.refused(object.KindVersion, "upgrade", &Command{SetEncryption: &SetEncryption{}})
	s.refused(object.KindVersion, "upgrade", &Command{SetEncryption: &SetEncryption{Bucket: 9}})
	s.ok(update(2, formats.Encryption.Protocol()))
	s.ok(&Command{SetEncryption: &SetEncryption{Bucket: 9}})
	s.ok(&Command{SetEncryption: &SetEncryption{Bucket: 9, Off: true}})
	s.ok(&Command{SetEncryption: &SetEncryption{Off: true}})
	view := s.part.View()
	defer view.Close()
	state, err := Load(view, nil)
	if err != nil || !state.Encrypts(0) || state.Encrypts(9) {
		t.Fatalf("%+v, %v", state.Encrypted, err)
	}
	s.refused(object.KindVersion, "upgrade", update(3, formats.Encryption.Protocol()-1))
	another := joinOf("n2", 3)
	another.Versions = old.Versions
	s.refused(object.KindVersion, "upgrade", &Command{Join: another})
}

// TestJoinWithoutAnAPI: a node that serves no clients joins once all members are of a release that takes it.
func TestJoinWithoutAnAPI(t *testing.T) {
	s := newStore(t)
	c := bootstrapOf("n0", 2, 3)
	c.Bootstrap.Node.Versions = Versions{1, formats.EmbeddedMembers.Protocol() - 1}
	s.ok(c)
	bare := joinOf("n1", 2)
	bare.API, bare.Versions = "", Versions{1, formats.EmbeddedMembers.Protocol()}
	s.refused(object.KindInvalid, "upgrade", &Command{Join: bare})
	n := c.Bootstrap.Node
	s.ok(&Command{Update: &UpdateNode{Node: "n0", Store: n.Store, Incarnation: Incarnation{1, 9}, API: n.API, Peer: n.Peer, Versions: Versions{1, formats.EmbeddedMembers.Protocol()}}})
	s.ok(&Command{Join: bare})
}
