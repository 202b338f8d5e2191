package delegations

import (
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// A directory that is recalled twice within contentionMemory is contended for contentionPause.
	contentionMemory = time.Minute
	contentionPause  = 5 * time.Second
	maxContended     = 1 << 14
)

// contention has the latest recalls of directories, for one cause.
type contention struct {
	recalls cache.LRU[object.InodeID, recallHistory]
}

type recallHistory struct {
	last     time.Time
	repeated bool
}

func newContention() contention {
	return contention{cache.NewLRU[object.InodeID, recallHistory](maxContended)}
}

func (c *contention) note(dir object.InodeID, now time.Time) {
	before, ok := c.recalls.Peek(dir)
	c.recalls.Add(dir, recallHistory{last: now, repeated: ok && now.Sub(before.last) < contentionMemory})
}

func (c *contention) has(dir object.InodeID, now time.Time) bool {
	r, _ := c.recalls.Peek(dir)
	return r.repeated && now.Sub(r.last) < contentionPause
}
