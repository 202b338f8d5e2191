package formats

import "testing"

// Stores carry these numbers, so the rows of a release never change.
func TestDirectoryFormatOfEachFloor(t *testing.T) {
	want := map[uint64]int{0: 1, Protocol: Directory}
	for floor := uint64(7); floor <= 24; floor++ {
		want[floor] = int(floor) - 2
	}
	for floor, directory := range want {
		if got := DirectoryOf(floor); got != directory {
			t.Errorf("floor %d has directory format %d, want %d", floor, got, directory)
		}
	}
}

func TestUnreleasedFeaturesShareOneFormat(t *testing.T) {
	var last Feature
	for _, f := range Features() {
		if f.String() == "" || f.Protocol() < last.Protocol() || f.Directory() < last.Directory() {
			t.Errorf("feature %d has no row, or one that is out of order", f)
		}
		if !f.In(PreviousProtocol) && (f.Release() != Release || f.Protocol() != Protocol || f.Directory() != Directory) {
			t.Errorf("%s: want release %s, protocol %d and directory format %d", f, Release, Protocol, Directory)
		}
		last = f
	}
}

func TestProtocolNamesTheRelease(t *testing.T) {
	for protocol, want := range map[uint64]string{
		3: "0.1.0-dev", 7: "0.1.0", 8: "0.2.0-dev", 12: "0.2.0", 21: "0.3.0-dev", 22: "0.3.0", 23: "0.4.0", 24: "0.5.0",
		PreviousProtocol + 1: Release, Protocol + 1: "newer than " + Release,
	} {
		if got := ReleaseOf(protocol); got != want {
			t.Errorf("protocol %d is of %q, want %q", protocol, got, want)
		}
	}
	if got := ReleaseOf(PreviousProtocol); got != PreviousRelease {
		t.Errorf("protocol %d is of %q, want %q", PreviousProtocol, got, PreviousRelease)
	}
}
