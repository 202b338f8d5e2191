// Package load keeps the last hour of a node's client traffic in memory, in total and by user and
// bucket, and sums it over the cluster. It runs no goroutine, so an idle node pays nothing.
package load

import (
	"math"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// step is the length of a slot. Slots are numbered by Unix time divided by step.
	step = 10 * time.Second
	// slots is the length of the history: an hour, and the slot that is being filled.
	slots = 361

	// Latency class i holds the requests that took up to minLatency * 2^(i/2). The last one, which
	// ends at about two minutes, also holds all slower requests.
	classes    = 44
	minLatency = 40 * time.Microsecond
)

func slotAt(t time.Time) int64 { return t.UnixNano() / int64(step) }

func startOf(slot int64) time.Time { return time.Unix(0, slot*int64(step)) }

// counts is the traffic of one slot. It crosses the wire.
type counts struct {
	Slot     int64           `cbor:"1,keyasint"`
	Failed   int64           `cbor:"2,keyasint,omitempty"`
	Sent     int64           `cbor:"3,keyasint,omitempty"`
	Received int64           `cbor:"4,keyasint,omitempty"`
	Requests [classes]uint32 `cbor:"5,keyasint"` // by latency class
}

func (c *counts) add(other *counts) {
	c.Failed += other.Failed
	c.Sent += other.Sent
	c.Received += other.Received
	for i, n := range other.Requests {
		c.Requests[i] += n
	}
}

func (c *counts) total() (requests float64) {
	for _, n := range c.Requests {
		requests += float64(n)
	}
	return requests
}

// quantile estimates the seconds within which a share of the requests ended; 0 if there were none.
func (c *counts) quantile(share float64) float64 {
	rank := share * c.total()
	for i, n := range c.Requests {
		if n > 0 && rank <= float64(n) {
			return minLatency.Seconds() * math.Exp2((float64(i-1)+rank/float64(n))/2)
		}
		rank -= float64(n)
	}
	return 0
}

func classOf(took time.Duration) int {
	ratio := float64(max(took, minLatency)) / float64(minLatency)
	return min(int(math.Ceil(2*math.Log2(ratio))), classes-1)
}

// Request is a client's request that has ended.
type Request struct {
	Start          time.Time
	Took           time.Duration
	Sent, Received int64 // bytes of the bodies
	Failed         bool  // by a fault of the server
	Refused        bool  // by a fault of the client

	User string // "": Anonymous
	// Bucket is the one that the request names, which may not exist. Without one, it counts for the bucket
	// of Found, an inode that it has read or changed, or else for that of the Inode that it names.
	Bucket string
	Found  *object.Inode
	Inode  object.InodeID
}

// Recorder is the history of one node. Its zero value is empty, and it is safe for concurrent use.
type Recorder struct {
	mu   sync.Mutex
	ring [slots]counts
	busy occupancy
}

// Record counts a request in the slot in which it ended. Its bytes are spread over the time that it
// took, so that a long transfer is not a spike.
func (r *Recorder) Record(req Request) {
	last, class := slotAt(req.Start.Add(req.Took)), classOf(req.Took)
	sent, received := req.Sent, req.Received // not yet assigned to a slot
	r.busy.worked.Add(int64(req.Took))
	r.mu.Lock()
	defer r.mu.Unlock()
	for slot := max(slotAt(req.Start), last-slots); slot < last; slot++ {
		left := 1 - float64(startOf(slot+1).Sub(req.Start))/float64(req.Took)
		sentLater, receivedLater := int64(left*float64(req.Sent)), int64(left*float64(req.Received))
		if slot > last-slots { // older bytes are dropped
			c := r.at(slot)
			c.Sent += sent - sentLater
			c.Received += received - receivedLater
		}
		sent, received = sentLater, receivedLater
	}
	c := r.at(last)
	c.Sent += sent
	c.Received += received
	c.Requests[class]++
	if req.Failed {
		c.Failed++
	}
}

// at returns the counts of a slot, and drops those that had its place in the ring.
func (r *Recorder) at(slot int64) *counts {
	c := &r.ring[uint64(slot)%slots]
	if c.Slot != slot {
		*c = counts{Slot: slot}
	}
	return c
}

// snapshot returns the slots that had traffic, in no order. Some may be older than an hour.
func (r *Recorder) snapshot() (list []counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.ring {
		if r.ring[i].Slot != 0 {
			list = append(list, r.ring[i])
		}
	}
	return list
}
