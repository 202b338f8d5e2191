package localfs

import (
	"io/fs"
	"syscall"
	"testing"
	"time"
)

type fileTimes struct {
	fs.FileInfo
	modified, changed int64
}

func (f fileTimes) ModTime() time.Time { return time.Unix(1000, f.modified) }
func (f fileTimes) Sys() any           { return &syscall.Stat_t{Ctim: syscall.NsecToTimespec(f.changed)} }

func TestTimeUnitIsTheCoarsestThatFitsBothTimes(t *testing.T) {
	disk, fat := Volume{honestCtime: true}, Volume{timeUnit: 2 * time.Second}
	for _, c := range []struct {
		volume            Volume
		modified, changed int64
		want              time.Duration
	}{
		{disk, 0, 0, time.Second},
		{disk, 0, 12345, 1}, // touch has set a round time
		{disk, 1200, 3400, 100},
		{Volume{}, 0, 12345, time.Second},
		{fat, 0, 12345, 2 * time.Second},
	} {
		if got := c.volume.TimeUnitOf(fileTimes{modified: c.modified, changed: c.changed}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
