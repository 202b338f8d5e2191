package admin

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Tolerance says how many more nodes, and how many zones, may fail now, whichever they are.
type Tolerance struct {
	// Failures is how many may fail while all data stays readable.
	Failures int
	// Losses is how many may be lost for good while a copy of all data remains. Beyond Failures,
	// reaching that copy takes a recovery, which may lose the latest writes.
	Losses int
	// WriteFailures is how many may fail while all buckets stay writable.
	WriteFailures int
	// ReadLimit and WriteLimit name the partition or the scheme that limits Failures and WriteFailures.
	ReadLimit, WriteLimit string
	// Zones counts the zones of the nodes. The nodes that name none are one zone, as in placement.
	Zones int
	// ZoneFailures and ZoneWriteFailures are Failures and WriteFailures for whole zones.
	ZoneFailures, ZoneWriteFailures int
	// ZoneLimit names the partition or the scheme that limits the lower of those two.
	ZoneLimit string
}

// Outage counts what cannot serve now.
type Outage struct {
	NoMajority       int // partitions of whose voters no majority runs
	FullPartitions   int // other partitions, of whose voters no majority has free space
	UnreadableGroups int // chunk groups with fewer responding nodes than a read needs
	UnwritableGroups int // chunk groups that cannot form a write quorum
}

// quorum is the nodes of a partition or a chunk group, of which a request needs some.
type quorum struct {
	needed, good int
	bad          []string
	goodNodes    []control.NodeID
	unconfirmed  int // so many of the good nodes may lack a chunk
}

func (q *quorum) count(id control.NodeID, good bool) {
	if good {
		q.good++
		q.goodNodes = append(q.goodNodes, id)
	} else {
		q.bad = append(q.bad, string(id))
	}
}

// spare is how many of the good nodes may fail. It is negative if too few are left.
func (q quorum) spare() int { return q.good - q.unconfirmed - q.needed }

func (q quorum) String() string {
	text := fmt.Sprintf("needs %d of %d nodes", q.needed, q.good+len(q.bad))
	if q.needed == 1 && q.good+len(q.bad) == 1 {
		text = "is on one node"
	}
	if len(q.bad) > 0 {
		text += " and cannot count on " + strings.Join(slices.Sorted(slices.Values(q.bad)), ", ")
	}
	if q.unconfirmed > 0 {
		text += " while copies await repair"
	}
	return text
}

// majorityOf returns the quorum of a partition. The map cannot say whether a replica whose vote is
// being given or taken has it now, so this assumes the worse: it votes only if it does not work.
func majorityOf(p *control.Partition, works func(*control.Replica) bool) (q quorum) {
	for i := range p.Replicas {
		if r := &p.Replicas[i]; r.State == control.InForce || votes(r) && !works(r) {
			q.count(r.ID.Node, works(r))
		}
	}
	q.needed = (q.good+len(q.bad))/2 + 1
	return q
}

// slotsOf counts the nodes of a chunk group's slots. The good ones pass all tests.
func slotsOf(slots []placement.NodeID, tests ...func(control.NodeID) bool) (q quorum) {
	for _, id := range slots {
		if id != placement.None {
			q.count(id, !slices.ContainsFunc(tests, func(passes func(control.NodeID) bool) bool { return !passes(id) }))
		}
	}
	return q
}

// writeQuorum returns the quorum that a new chunk needs among some slots.
func writeQuorum(scheme copies.Scheme, slots []placement.NodeID, tests ...func(control.NodeID) bool) quorum {
	q := slotsOf(slots, tests...)
	q.needed = scheme.Quorum(q.good + len(q.bad))
	return q
}

// writtenSlots returns the sets of slots in each of which a new chunk needs a quorum.
func writtenSlots(g placement.Group) [][]placement.NodeID {
	if g.Next == nil {
		return [][]placement.NodeID{g.Holders}
	}
	return [][]placement.NodeID{g.Holders, g.Next}
}

// weakest finds the first of the quorums that have the fewest nodes to spare, and the first of those
// that have the fewest zones to spare.
type weakest struct {
	zones zoneMap

	spare, spareZones int
	limit, zoneLimit  string
}

func (w *weakest) add(name string, q quorum) {
	if w.limit == "" || q.spare() < w.spare {
		w.spare, w.limit = q.spare(), fmt.Sprintf("%s, which %s", name, q)
	}
	shares := w.zones.sharesOf(q.goodNodes)
	if spare := spareZones(shares, q.spare()); w.zoneLimit == "" || spare < w.spareZones {
		w.spareZones, w.zoneLimit = spare, fmt.Sprintf("%s, which %s%s", name, q, crowding(shares))
	}
}

// assessment gathers the tolerance and the outage over all partitions and chunk groups.
type assessment struct {
	*evidence
	reads, writes weakest
	losses        int
	outage        Outage
}

// assess returns the tolerance of the weakest partition or chunk group, and what cannot serve.
func assess(s *control.State, e *evidence) (Tolerance, Outage) {
	zones := zonesOf(s)
	a := assessment{evidence: e, losses: math.MaxInt, reads: weakest{zones: zones}, writes: weakest{zones: zones}}
	for i := range s.AnnouncedPartitions() + 1 {
		a.addPartition(&s.Partitions[i])
	}
	for _, l := range s.Layouts {
		a.addLayout(l)
	}
	t := Tolerance{Failures: max(a.reads.spare, 0), WriteFailures: max(a.writes.spare, 0), Losses: max(a.losses, 0),
		ReadLimit: a.reads.limit, WriteLimit: a.writes.limit,
		Zones: zones.count(), ZoneFailures: a.reads.spareZones, ZoneWriteFailures: a.writes.spareZones, ZoneLimit: a.reads.zoneLimit}
	if t.ZoneWriteFailures < t.ZoneFailures {
		t.ZoneLimit = a.writes.zoneLimit
	}
	if e.lostChunks {
		t.Failures, t.Losses, t.ReadLimit = 0, 0, "chunks that are already lost"
		t.ZoneFailures, t.ZoneLimit = 0, t.ReadLimit
	}
	if len(e.reports) == 1 {
		const lone = "a lone node, which keeps one copy of its data, however many disks it has"
		t.ReadLimit, t.WriteLimit, t.ZoneLimit = lone, lone, lone
	}
	return t, a.outage
}

func (a *assessment) addPartition(p *control.Partition) {
	name := fmt.Sprintf("the metadata of partition %d", p.ID)
	if p.ID == object.Control {
		name = "the metadata of the control group"
	}
	runs := func(r *control.Replica) bool { ok, _ := a.replica(p.ID, r); return ok }
	current := func(r *control.Replica) bool { _, ok := a.replica(p.ID, r); return ok }
	serves := func(r *control.Replica) bool { return current(r) && a.isDependable(r.ID.Node) }
	hasSpace := func(r *control.Replica) bool { return a.takesMetadata(r.ID.Node) }

	a.reads.add(name, majorityOf(p, serves))
	a.writes.add(name, majorityOf(p, func(r *control.Replica) bool { return serves(r) && hasSpace(r) }))
	a.losses = min(a.losses, majorityOf(p, current).good-1)
	switch running := majorityOf(p, runs); {
	case running.spare() < 0:
		if !a.led[p.ID] { // a leader proves a majority that the map does not show yet
			a.outage.NoMajority++
		}
	case majorityOf(p, func(r *control.Replica) bool { return runs(r) && hasSpace(r) }).spare() < 0:
		a.outage.FullPartitions++
	}
}

func (a *assessment) addLayout(l *control.Layout) {
	unreadable, unwritable := map[int]bool{}, map[int]bool{}
	for _, data := range l.Schemes {
		scheme, name := copies.Scheme{Data: 1, Parity: l.Width - 1}, fmt.Sprintf("data stored as replicated:%d", l.Width)
		if data > 0 {
			scheme, name = copies.Scheme{Data: data, Parity: l.Width - data}, fmt.Sprintf("data stored as rs:%d+%d", data, l.Width-data)
		}
		idle := slices.ContainsFunc(a.idleSchemes, func(s object.Scheme) bool { return copies.SchemeOf(s) == scheme })
		for i, g := range l.Groups {
			rebuilt := func(id control.NodeID) bool { return !g.Rebuilds(slices.Index(g.Holders, id)) }
			a.reads.add(name, a.readQuorum(scheme, g.Holders, rebuilt, a.hasItsChunks, a.isDependable))
			a.losses = min(a.losses, a.readQuorum(scheme, g.Holders, rebuilt, a.hasItsChunks).spare())
			if slotsOf(g.Origins(), a.responds).good < scheme.Data {
				unreadable[i] = true
			}
			if l.Retiring != 0 || idle {
				continue // nothing is written in this scheme any more
			}
			for _, slots := range writtenSlots(g) {
				a.writes.add(name, writeQuorum(scheme, slots, a.takesChunks, a.isDependable))
				if writeQuorum(scheme, slots, a.takesChunks).spare() < 0 {
					unwritable[i] = true
				}
			}
		}
	}
	a.outage.UnreadableGroups += len(unreadable)
	a.outage.UnwritableGroups += len(unwritable)
}

// readQuorum returns the quorum that a read needs among some slots: one copy, or the data shards.
// While repairs wait, a chunk lacks a copy, and may have no more than the quorum that stored it.
// The nodes that have failed may all belong to that quorum.
func (a *assessment) readQuorum(scheme copies.Scheme, slots []placement.NodeID, tests ...func(control.NodeID) bool) quorum {
	q := slotsOf(slots, tests...)
	q.needed = scheme.Data
	if nodes := q.good + len(q.bad); a.repairing {
		q.unconfirmed = min(q.good, max(1, nodes-scheme.Quorum(nodes)))
	}
	return q
}
