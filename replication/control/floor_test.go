package control

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The floor is not raised over a member, never sinks, and keeps out who is below it.
func TestFloor(t *testing.T) {
	s, old, update := besideAnOlder(t, 7)
	s.refused(object.KindVersion, "upgrade", &Command{RaiseFloor: &Floor{7}})
	s.ok(update(2, 7))
	s.ok(&Command{RaiseFloor: &Floor{7}})
	s.ok(&Command{RaiseFloor: &Floor{6}})
	view := s.part.View()
	defer view.Close()
	if state, err := Load(view, nil); err != nil || state.Floor.Version != 7 || !state.AllSpeak(7) || state.AllSpeak(8) {
		t.Fatalf("%+v, %v", state, err)
	}
	s.refused(object.KindVersion, "upgrade", update(3, 6))
	another := joinOf("n2", 3)
	another.Versions = old.Versions
	s.refused(object.KindVersion, "upgrade", &Command{Join: another})
}
