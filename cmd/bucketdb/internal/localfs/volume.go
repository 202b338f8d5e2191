package localfs

import (
	"io/fs"
	"time"
)

// Volume is what a local filesystem is known not to store.
type Volume struct {
	timeUnit time.Duration // of its modification times; 0 if only its files can show that
	NoModes  bool
	// honestCtime says that its change times are as coarse as its modification times.
	honestCtime bool
}

// TimeUnitOf returns the coarsest unit in which the volume may have stored a file's time. A round
// modification time alone proves little, since tar and touch set those too. The change time
// cannot be set, so it distinguishes the two cases.
func (v Volume) TimeUnitOf(info fs.FileInfo) time.Duration {
	if v.timeUnit != 0 {
		return v.timeUnit
	}
	modified, changed, unit := time.Duration(info.ModTime().Nanosecond()), time.Duration(0), time.Second
	if v.honestCtime {
		changed = ctimeFraction(info)
	}
	for modified%unit != 0 || changed%unit != 0 {
		unit /= 10
	}
	return unit
}
