package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
)

// zoneMap has the zone of each node that is not removed.
type zoneMap map[control.NodeID]string

func zonesOf(s *control.State) zoneMap {
	zones := zoneMap{}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Life != control.NodeRemoved {
			zones[n.ID] = n.Zone
		}
	}
	return zones
}

func (z zoneMap) count() int { return len(slices.Compact(slices.Sorted(maps.Values(z)))) }

// zoneShare is how many of some nodes are in one zone.
type zoneShare struct {
	zone  string
	nodes int
}

// sharesOf groups nodes by zone, the largest share first.
func (z zoneMap) sharesOf(nodes []control.NodeID) []zoneShare {
	shares := make([]zoneShare, 0, len(nodes))
	for _, id := range nodes {
		at := slices.IndexFunc(shares, func(s zoneShare) bool { return s.zone == z[id] })
		if at < 0 {
			at, shares = len(shares), append(shares, zoneShare{zone: z[id]})
		}
		shares[at].nodes++
	}
	slices.SortStableFunc(shares, func(a, b zoneShare) int { return cmp.Compare(b.nodes, a.nodes) })
	return shares
}

// spareZones returns how many zones may fail if spare nodes may. The worst case is that the zones
// with the largest shares fail.
func spareZones(shares []zoneShare, spare int) (zones int) {
	for _, s := range shares {
		spare -= s.nodes
		if spare < 0 {
			break
		}
		zones++
	}
	return zones
}

// crowding continues the description of a quorum, if several of its nodes would fail together.
func crowding(shares []zoneShare) string {
	switch {
	case len(shares) == 0 || shares[0].nodes == 1:
		return ""
	case shares[0].zone == "":
		return fmt.Sprintf(", with %d that name no zone", shares[0].nodes)
	}
	return fmt.Sprintf(", with %d in zone %q", shares[0].nodes, shares[0].zone)
}
