package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A data partition records the epoch of the cluster map from which the latest bucket settings
// hold, so that a node can confirm its settings without the control group. See "Bucket settings"
// in ../DESIGN.md.

// RaiseSettings raises a data partition's settings epoch. Since formats.Tenants.
type RaiseSettings struct {
	Epoch uint64 `cbor:"1,keyasint"`
}

func (s *state) raiseSettings(c *RaiseSettings) *Result {
	if s.part == object.Control {
		return failf(object.KindInvalid, "the control group has the settings themselves")
	}
	if b, _ := s.loadRaw([]byte{keySettings}); c.Epoch > decodeSettingsEpoch(b) {
		s.storeRaw([]byte{keySettings}, be64(nil, c.Epoch))
	}
	return &Result{}
}

// SettingsEpoch returns an epoch whose map has every acknowledged change of bucket settings.
func (v *View) SettingsEpoch() (uint64, error) {
	b, _, err := v.snap.Get([]byte{keySettings})
	return decodeSettingsEpoch(b), err
}

func decodeSettingsEpoch(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}
