package load

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

// A tenant is a user or a bucket.
const (
	// maxTenants is how many of each kind a node tracks. Beyond that it forgets the least busy.
	maxTenants = 4096
	// Minutes is the length of a tenant's history, without the minute that is being filled.
	Minutes = 60
	// requestBytes is how many bytes make a tenant as busy as one request.
	requestBytes = 64 << 10
)

func minuteAt(t time.Time) int64 { return t.Unix() / 60 }

// Traffic counts a tenant's requests. It crosses the wire.
type Traffic struct {
	Requests int64 `cbor:"1,keyasint,omitempty"`
	Refused  int64 `cbor:"2,keyasint,omitempty"` // as in Request
	Failed   int64 `cbor:"3,keyasint,omitempty"`
	Sent     int64 `cbor:"4,keyasint,omitempty"`
	Received int64 `cbor:"5,keyasint,omitempty"`
}

func (t *Traffic) add(other Traffic) {
	t.Requests += other.Requests
	t.Refused += other.Refused
	t.Failed += other.Failed
	t.Sent += other.Sent
	t.Received += other.Received
}

func (t Traffic) weight() int64 { return t.Requests*requestBytes + t.Sent + t.Received }

// minute is a tenant's traffic in one minute of Unix time.
type minute struct {
	At int64 `cbor:"10,keyasint"`
	Traffic
}

// tenant crosses the wire.
type tenant struct {
	Name    string   `cbor:"1,keyasint"`
	Minutes []minute `cbor:"2,keyasint"` // those with traffic, oldest first
	total   Traffic
	weight  int64 // as of the last ranking
}

// at returns the traffic of a minute, and drops what is over an hour older than the newest.
func (t *tenant) at(at int64) *Traffic {
	i := len(t.Minutes)
	for i > 0 && t.Minutes[i-1].At > at {
		i--
	}
	if i > 0 && t.Minutes[i-1].At == at {
		return &t.Minutes[i-1].Traffic
	}
	before := len(t.Minutes)
	t.Minutes = slices.DeleteFunc(t.Minutes, func(m minute) bool { return m.At < at-Minutes })
	i -= before - len(t.Minutes)
	t.Minutes = slices.Insert(t.Minutes, i, minute{At: at})
	return &t.Minutes[i].Traffic
}

// record counts a request in the minute in which it ended, and spreads its bytes over its duration.
func (t *tenant) record(req *Request) {
	left := Traffic{Requests: 1, Sent: req.Sent, Received: req.Received}
	if req.Failed {
		left.Failed = 1
	} else if req.Refused {
		left.Refused = 1
	}
	t.total.add(left)
	last := minuteAt(req.Start.Add(req.Took))
	for at := max(minuteAt(req.Start), last-Minutes-1); at < last; at++ {
		later := 1 - float64(time.Unix(60*(at+1), 0).Sub(req.Start))/float64(req.Took)
		sent, received := int64(later*float64(req.Sent)), int64(later*float64(req.Received))
		t.at(at).add(Traffic{Sent: left.Sent - sent, Received: left.Received - received})
		left.Sent, left.Received = sent, received
	}
	t.at(last).add(left)
}

// rank orders tenants by their traffic from a minute on, the busiest first.
func rank(tenants map[string]*tenant, from int64) []*tenant {
	list := make([]*tenant, 0, len(tenants))
	for _, t := range tenants {
		t.weight = 0
		for i := range t.Minutes {
			if m := &t.Minutes[i]; m.At >= from {
				t.weight += m.weight()
			}
		}
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b *tenant) int {
		return cmp.Or(cmp.Compare(b.weight, a.weight), strings.Compare(a.Name, b.Name))
	})
	return list
}

// tenantTable has the tenants of one kind. Its zero value is empty, and it is safe for concurrent use.
type tenantTable struct {
	mu     sync.Mutex
	byName map[string]*tenant
}

// record counts a request. Unless add is set, it returns false for a tenant that is not tracked.
func (tt *tenantTable) record(name string, req *Request, add bool) bool {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	t := tt.byName[name]
	if t == nil && !add {
		return false
	}
	if t == nil {
		if tt.byName == nil {
			tt.byName = map[string]*tenant{}
		} else if len(tt.byName) >= maxTenants { // a quarter at once, because ranking is slow
			for _, quiet := range rank(tt.byName, minuteAt(req.Start)-Minutes)[maxTenants*3/4:] {
				delete(tt.byName, quiet.Name)
			}
		}
		t = &tenant{Name: strings.Clone(name)} // it may be part of a long URL
		tt.byName[t.Name] = t
	}
	t.record(req)
	return true
}

// busiest returns copies of the most busy tenants from a minute on, and how many others there are.
func (tt *tenantTable) busiest(most int, from int64) (list []tenant, omitted int) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for _, t := range rank(tt.byName, from)[:min(most, len(tt.byName))] {
		list = append(list, tenant{Name: t.Name, Minutes: slices.Clone(t.Minutes), total: t.total})
	}
	return list, len(tt.byName) - len(list)
}

func (tt *tenantTable) forget(name string) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	delete(tt.byName, name)
}
