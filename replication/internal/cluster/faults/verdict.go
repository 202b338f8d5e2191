package faults

import (
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// report is what a node knows at first hand. It is the request and the response of MethodProbe.
type report struct {
	Incarnation object.IncarnationID `cbor:"1,keyasint"`
	// BadLinks lists the nodes that miss this node's probes.
	BadLinks []string `cbor:"2,keyasint,omitempty"`
	// SlowDisk means that the log's syncs stall, and SlowestSync is the longest of late.
	SlowDisk    bool          `cbor:"3,keyasint,omitempty"`
	SlowestSync time.Duration `cbor:"4,keyasint,omitempty"`
	// UsualSync is a time that every sync has taken in half of the recent rounds.
	UsualSync time.Duration `cbor:"5,keyasint,omitempty"`
	// Users is no evidence. It travels with the probes, so that it needs no messages of its own.
	Users []fair.Demand `cbor:"6,keyasint,omitempty"`
}

const (
	// slowerBy is how many times slower than most others a disk that stalls must be to count as a fault.
	slowerBy = 4
	// A disk lags if its syncs usually take laggingSync. A change of many commits then outlasts a
	// client's attempt. Busy disks can be as slow, so it takes a greater difference.
	laggingSync = 100 * time.Millisecond
	laggingBy   = 10
)

// hasSlowerDiskThan reports whether a node's disk is bad, and far slower than a witness's.
func (r report) hasSlowerDiskThan(witness report) bool {
	stalls := r.SlowDisk && !witness.SlowDisk && witness.SlowestSync*slowerBy < r.SlowestSync
	lags := r.UsualSync >= laggingSync && witness.SlowestSync > 0 && witness.SlowestSync*laggingBy < r.UsualSync
	return stalls || lags
}

// The causes of faults, as an operator reads them.
const (
	causeLinks = "most other nodes get late responses from it, or none: check that it runs, its load, " +
		"its network and its firewall"
	causeDisk = "its metadata disk is far slower than the other nodes': check the disk"
	causeLink = "it loses or delays requests: check the network and the firewalls"
)

// evidence holds the recent reports by node, this node's included.
type evidence map[string]report

// isBad reports whether either end complains of a link.
func (e evidence) isBad(a, b string) bool {
	return slices.Contains(e[a].BadLinks, b) || slices.Contains(e[b].BadLinks, a)
}

// causeAt returns what is wrong with a node according to most other reporting nodes, or "".
func (e evidence) causeAt(node string) string {
	witnesses, badLinks, quicker := 0, 0, 0
	for other, r := range e {
		if other == node {
			continue
		}
		witnesses++
		if e.isBad(node, other) {
			badLinks++
		}
		if e[node].hasSlowerDiskThan(r) {
			quicker++
		}
	}
	switch {
	case 2*badLinks > witnesses:
		return causeLinks
	case 2*quicker > witnesses:
		return causeDisk
	}
	return ""
}

// judge returns the faults of the members, and of the links between the others. It returns none
// unless a majority reports and is well: without one, nobody could do better than the accused.
func (e evidence) judge(members []string) (found []types.Fault) {
	var well []string
	reporting := 0
	for _, node := range members {
		if cause := e.causeAt(node); cause != "" {
			found = append(found, types.Fault{Node: node, Cause: cause})
			continue
		}
		well = append(well, node)
		if _, ok := e[node]; ok {
			reporting++
		}
	}
	if 2*reporting <= len(members) {
		return nil
	}
	for i, a := range well {
		for _, b := range well[i+1:] {
			if e.isBad(a, b) {
				found = append(found, types.Fault{Node: a, Peer: b, Cause: causeLink})
			}
		}
	}
	return found
}
