package check

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides which chunks have their headers read. See "Headers" in DESIGN.md.

// headerPeriod is how long a check reads headers, unless all were requested. It is the time after
// which 0.4.0, which read them, gave a check up.
const headerPeriod = 30 * time.Minute

// Options are a client's choices for a check.
type Options struct {
	// Headers makes the check read the header of every copy and shard, however long that takes.
	Headers bool
}

// headerPlan says which headers a pass reads.
type headerPlan struct {
	Read  bool      // false for none
	Until time.Time // by the checking node's clock; zero for no limit
	// Ends has, for some partitions, the first chunk whose header is not read.
	Ends map[object.PartitionID]object.ChunkID
}

// planHeaders returns the plan of a check's first pass. A single node reads headers only on request,
// because it never did in 0.4.0, and its check would take much longer than before.
func planHeaders(s Status, nodes int) headerPlan {
	if s.Headers {
		return headerPlan{Read: true}
	}
	return headerPlan{Read: nodes > 1, Until: s.Started.Add(headerPeriod)}
}

// next returns the plan of the pass after one with the given findings. It reads the same headers
// whatever the time, or else it would clear a problem by not looking.
func (h headerPlan) next(f *findings) headerPlan { return headerPlan{Read: h.Read, Ends: f.HeaderEnds} }

// headerRange is a headerPlan for one survey. The zero value has no chunk.
type headerRange struct {
	End    object.ChunkID `cbor:"1,keyasint"`           // excluded
	Period time.Duration  `cbor:"2,keyasint,omitempty"` // from the start of the survey; 0 for no limit
}

func (h headerPlan) rangeOf(p object.PartitionID, now time.Time) (r headerRange) {
	if !h.Until.IsZero() {
		r.Period = h.Until.Sub(now)
	}
	end, limited := h.Ends[p]
	switch {
	case !h.Read, !h.Until.IsZero() && r.Period <= 0:
		return headerRange{}
	case limited:
		r.End = end
	default:
		r.End = lastChunkOf(p)
	}
	return r
}

// takeHeader reports whether the survey is to read the headers of its next chunk, and records that.
// Once it has reported false, it always does.
func (c *checker) takeHeader(id object.ChunkID) bool {
	if _, ended := c.HeaderEnds[id.Owner]; ended {
		return false
	}
	if r := c.headers; id.Compare(r.End) >= 0 || r.Period > 0 && time.Since(c.began) >= r.Period {
		c.HeaderEnds[id.Owner] = id
		return false
	}
	c.Report.Headers++
	return true
}
