package metacache

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// A request marks at least minMarked names, because fewer save nothing. In a directory with over
	// maxMarked loose entries, choosing the names costs too much.
	minMarked, maxMarked = 3, 128 << 10
	// Each rmdir of a series lets a request claim dirsPerRmdir more directories.
	dirsPerRmdir = 4
	// maxVisits bounds the directories that are considered for one request.
	maxVisits = 4 * api.MaxBatchCalls
)

// marking is a directory to claim, and the entries to mark in it.
type marking struct {
	dir     *record
	entries []*entry
}

// call returns the claim, for a batch in a partition.
func (m marking) call(id object.PartitionID) api.BatchCall {
	k := api.BatchCall{Op: api.BatchClaim, Dir: api.ID(m.dir.id), Part: m.dir.via(m.dir.partIn(id))}
	for _, e := range m.entries {
		if e.typ == object.TypeDirectory {
			k.Subdirs = append(k.Subdirs, api.Name(e.name))
		} else {
			k.Names = append(k.Names, api.Name(e.name))
		}
	}
	return k
}

// markPlan chooses the names that a program that removes a tree will reach next.
type markPlan struct {
	cache        *Cache
	maxDirs      int // 1 unless directories are being removed
	markings     []marking
	names, bytes int
	visited      map[object.InodeID]bool
}

// markAhead claims d, and marks an entry and those that are likely to follow it, if that pays. It
// releases mu meanwhile.
func (c *Cache) markAhead(ctx context.Context, d *record, first *entry) {
	p := &markPlan{cache: c, maxDirs: 1, visited: map[object.InodeID]bool{d.id: true}}
	if c.trees && c.removals.includes(d) {
		p.maxDirs = min(1+dirsPerRmdir*c.removals.dirs, api.MaxBatchCalls)
	}
	p.markings = []marking{{dir: d}}
	p.add(first)
	if len(d.entries) <= maxMarked && (d.walk.listedAt != 0 || d.claim.held) {
		p.addEntries(d, first)
	}
	if first.typ == object.TypeDirectory { // its own calls may be queued, and it needs only the claim
		p.visited[first.id] = true
		p.markings = append(p.markings, marking{dir: c.dirs[first.id]})
	}
	if len(d.entries) <= maxMarked && p.maxDirs > 1 {
		p.visitSubdirs(d)
	}
	for up := d; up.attr != nil; {
		if up = c.dirs[up.attr.Parent]; up == nil || !c.removals.includes(up) || !p.visit(up) {
			break
		}
	}
	if p.names >= minMarked || first.marked {
		c.claimDirs(ctx, p.markings, false)
	}
}

func (p *markPlan) isFull() bool {
	return p.names == api.MaxBatchNames || p.bytes > api.MaxBatchBytes/2
}

// add marks an entry of the last directory.
func (p *markPlan) add(e *entry) {
	m := &p.markings[len(p.markings)-1]
	m.entries, e.fillsIn = append(m.entries, e), 0 // a fill would end the mark
	p.names, p.bytes = p.names+1, p.bytes+queue.NameBytes*len(e.name)
}

// addEntries adds the other entries of the last directory, from the one after first, which may be nil.
func (p *markPlan) addEntries(d *record, first *entry) {
	l, from := d.sorted(), 0
	if first != nil {
		from = l.index(first.name)
	}
	for _, e := range slices.Concat(l.entries[from:], l.entries[:from]) {
		if p.isFull() {
			return
		}
		if !e.marked && e.entry != first && p.cache.isRemovable(d, e.entry) && (e.typ != object.TypeDirectory || p.maxDirs > 1) {
			p.add(e.entry)
		}
	}
}

// visit adds a directory, which may be nil, and those below it. It reports whether it has considered it.
func (p *markPlan) visit(d *record) bool {
	c := p.cache
	if d == nil || d.isSplit() || p.visited[d.id] || p.isFull() || len(p.markings) >= p.maxDirs || len(p.visited) >= maxVisits ||
		d.id.Partition() != p.markings[0].dir.id.Partition() || !d.complete || d.count() > pageSize {
		return false
	}
	p.visited[d.id] = true
	// The request does not wait for queued calls here, so the cluster might not know the names.
	if c.queue.Pending()[d.id] == 0 && c.changing[d.id] == nil && !d.claim.refused && c.leased(d, c.Now()) {
		names := p.names
		p.markings = append(p.markings, marking{dir: d})
		if p.addEntries(d, nil); p.names == names && d.claim.batched {
			p.markings = p.markings[:len(p.markings)-1]
		}
	}
	p.visitSubdirs(d)
	return true
}

func (p *markPlan) visitSubdirs(d *record) {
	for _, id := range d.sorted().subdirs {
		p.visit(p.cache.dirs[id])
	}
}

// claimDirs claims directories of one partition for batches and marks names in them, releasing mu
// meanwhile. Only the first may be split. With needsIDs it reserves inode IDs if none are left. That changes nothing that programs
// see, so it may overtake calls elsewhere, and a failure only costs speed.
func (c *Cache) claimDirs(ctx context.Context, markings []marking, needsIDs bool) {
	first := markings[0].dir
	if c.queue.DrainFor(ctx, first.id) != nil || !c.holds(first) { // the cluster must know the names
		return
	}
	partition := first.id.Partition()
	if needsIDs {
		partition = first.host().id.Partition()
	}
	r := c.rangeOf(partition)
	batch := api.Batch{Conditional: true, Reserve: needsIDs && c.idsLeft(partition) == 0 && !r.Requested}
	for _, m := range markings {
		batch.Calls = append(batch.Calls, m.call(partition))
	}
	r.Requested = r.Requested || batch.Reserve
	ctx = api.WithHolder(ctx, &api.Holder{ID: c.holder})
	c.mu.Unlock()
	resp, err := c.Client.ApplyBatch(ctx, batch)
	c.mu.Lock()
	if r.Requested = r.Requested && !batch.Reserve; err != nil || cmp.Or(resp.Index, resp.Entry) == 0 {
		first.claim.refused = true
		return
	}
	if batch.Reserve && resp.Index != 0 {
		*r = queue.ReservedBy(partition, resp.Index, c.Now())
	}
	for _, m := range markings[:resp.Calls] {
		m.dir.claim.held, m.dir.claim.batched = true, true
		c.noteClaimOn(m.dir.id, m.dir.partIn(partition).id, cmp.Or(resp.Index, resp.Entry))
		for _, e := range m.entries {
			e.marked = true
		}
	}
	for _, claim := range resp.Claims {
		c.noteClaimOn(first.id, object.InodeID(claim.Dir), claim.Index)
	}
}
