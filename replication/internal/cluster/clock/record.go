package clock

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	recordFile   = "CLOCK.json"
	opRecord     = vfs.Op("clock.record")
	maxRecord    = 4 << 10
	saveInterval = 5 * time.Minute
)

// record is the content of recordFile.
type record struct {
	Counted time.Time `json:"counted"`
	// Ahead is by how many seconds a distrusted system clock was ahead of that.
	Ahead int64 `json:"ahead,omitempty"`
	history
}

// isWithin reports whether a record differs from an earlier one only by less than an interval of time.
func (rec record) isWithin(interval time.Duration, earlier record) bool {
	return rec.Counted.Sub(earlier.Counted).Abs() < interval && (rec.Ahead > 0) == (earlier.Ahead > 0) &&
		rec.Era == earlier.Era && rec.Reached-earlier.Reached <= int64(interval/time.Second)
}

func (c *Clock) path() string { return filepath.Join(c.o.Dir, recordFile) }

// load sets the counted time, and the downtime that is plausible.
func (c *Clock) load() {
	c.counted, c.downtime = Bounded(c.system), maxDowntime
	// A node that has lost its record must not repeat an era, and nodes must not share one.
	c.history.Era = max(1, c.counted.UnixMicro())
	switch rec, err := c.readRecord(); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		c.o.Log.Warn("cannot read when the node last ran", "file", c.path(), "err", err)
		c.downtime = -1
	default:
		c.counted, c.saved = rec.Counted, rec
		if rec.Era != 0 {
			c.history, c.signedAhead.after = rec.history, rec.SignedAhead[1]
		}
		if rec.Ahead > 0 { // or a restart would pass the step off as downtime
			c.downtime = min(maxDowntime, time.Duration(rec.Ahead)*time.Second/2)
		}
	}
}

func (c *Clock) readRecord() (rec record, _ error) {
	f, err := c.o.FS.OpenFile(opRecord, c.path(), os.O_RDONLY, 0)
	if err != nil {
		return rec, err
	}
	defer f.Close()
	err = json.NewDecoder(io.LimitReader(f, maxRecord)).Decode(&rec)
	if err == nil && !isPossible(rec.Counted) {
		err = errors.New("its date is missing or impossible")
	}
	return rec, err
}

// Save stores the counted time.
func (c *Clock) Save() error { return c.save(0) }

// SaveIfDue is Save if the record is outdated. After a failure, it waits as long as after a success.
func (c *Clock) SaveIfDue() error { return c.save(saveInterval) }

func (c *Clock) save(interval time.Duration) error {
	c.saving.Lock()
	defer c.saving.Unlock()
	var unverified bool
	r := c.update(func() { unverified = !c.verified })
	if unverified && (r.Doubt == uncompared || c.downtime < 0 || !isPossible(r.Counted)) {
		return nil // nothing is known beyond what the file has
	}
	c.mu.Lock()
	rec := record{Counted: r.Counted.UTC(), history: c.history}
	c.mu.Unlock()
	if r.Doubt != "" {
		rec.Ahead = max(0, int64(r.System.Sub(r.Counted)/time.Second))
	}
	if rec.isWithin(interval, c.saved) {
		return nil
	}
	b, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	c.saved = rec
	return vfs.WriteBytes(c.o.FS, opRecord, c.path(), 0o644, append(b, '\n'))
}
