package clock

import (
	"maps"
	"slices"
	"time"
)

// The doubts of a node that has peers.
const (
	uncompared = "too few nodes have responded to compare clocks with: start the others, or remove them"
	noMajority = "no majority of the nodes' clocks agrees: synchronize them with NTP"
)

// Sample is what another node's Reading said at an Uptime of this one.
type Sample struct {
	Node         string
	System, Best time.Time
	Uptime       time.Duration
}

func (s Sample) at(uptime time.Duration) Sample {
	return Sample{s.Node, s.System.Add(uptime - s.Uptime), s.Best.Add(uptime - s.Uptime), uptime}
}

// Compare evaluates a round of samples from the other members, of whom there are others in all.
func (c *Clock) Compare(samples []Sample, others int) {
	c.update(func() {
		c.alone, c.skews = others == 0, map[string]time.Duration{}
		if c.alone {
			c.disputed, c.offset = nil, 0
		} else if !c.followMajority(samples, others) {
			c.dispute(samples)
		}
		reference := c.counted.Add(c.offset)
		if c.doubtInCluster() != "" {
			reference = c.best()
		}
		for _, s := range samples {
			c.skews[s.Node] = s.at(c.uptime).System.Sub(reference)
		}
	})
}

// CompareEarly is Compare for a round that has not ended. It acts only on a majority.
func (c *Clock) CompareEarly(samples []Sample, others int) {
	c.update(func() { c.followMajority(samples, others) })
}

// followMajority reports whether a majority agrees, and adopts its date. Any majority that is adjacent
// in the sorted clocks includes their median.
func (c *Clock) followMajority(samples []Sample, others int) bool {
	clocks := []time.Time{c.system}
	for _, s := range samples {
		clocks = append(clocks, s.at(c.uptime).System)
	}
	slices.SortFunc(clocks, time.Time.Compare)
	majority, agrees := (others+1)/2+1, false
	for i := majority - 1; i < len(clocks); i++ {
		agrees = agrees || clocks[i].Sub(clocks[i+1-majority]) <= tolerance
	}
	median := clocks[len(clocks)/2]
	switch {
	case !agrees || !isPossible(median):
		return false
	case c.system.Sub(median).Abs() <= tolerance:
		c.trust(c.system)
	case c.verified && c.counted.Sub(median).Abs() <= Tick: // the error of a sample must not turn time back
		c.trust(c.counted)
	default:
		c.trust(median)
	}
	c.alone, c.offset = false, median.Sub(c.counted)
	return true
}

// dispute records a round without a majority, if any clock in it disagrees. Otherwise the state stays.
func (c *Clock) dispute(samples []Sample) {
	best := c.best()
	for _, s := range samples {
		theirs := s.at(c.uptime)
		if theirs.System.Sub(c.system).Abs() > tolerance || theirs.System.Sub(best).Abs() > tolerance {
			c.disputed, c.offset = samples, theirs.Best.Sub(c.counted)
		}
	}
}

func (c *Clock) doubtInCluster() string {
	switch {
	case c.disputed != nil:
		return noMajority
	case !c.verified:
		return uncompared
	}
	return ""
}

// Warnings describes to an operator the doubt of this node, whose name is self, and the clocks that
// are off by more than MaxSkew.
func (c *Clock) Warnings(self string) (list []string) {
	skews := map[string]time.Duration{}
	r := c.update(func() { maps.Copy(skews, c.skews) })
	if r.Doubt != "" {
		list = append(list, "node "+self+" deletes nothing by age, because "+r.Doubt)
	}
	if len(skews) > 0 {
		skews[self] = r.Skew
	}
	for _, node := range slices.Sorted(maps.Keys(skews)) {
		if skews[node].Abs() > MaxSkew {
			list = append(list, "the clock of node "+node+" shows a time "+relative(skews[node])+" that of the others: synchronize it with NTP")
		}
	}
	return list
}
