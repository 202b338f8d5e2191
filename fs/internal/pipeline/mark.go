package pipeline

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// A request marks at least minMarked names, because fewer save nothing.
	minMarked = 3
	// Each rmdir of a series lets a request claim dirsPerRmdir more directories.
	dirsPerRmdir = 4
	// maxVisits bounds the directories that are considered for one request.
	maxVisits = 4 * api.MaxBatchCalls
)

// marking is a directory to claim, and the entries to mark in it.
type marking struct {
	dir     *dir
	entries []*metacache.Entry
}

// call returns the claim, for a batch in a partition.
func (m marking) call(id object.PartitionID) api.BatchCall {
	k := api.BatchCall{Op: api.BatchClaim, Dir: api.ID(m.dir.ID), Part: m.dir.via(m.dir.PartIn(id))}
	for _, e := range m.entries {
		if e.Type == object.TypeDirectory {
			k.Subdirs = append(k.Subdirs, api.Name(e.Name))
		} else {
			k.Names = append(k.Names, api.Name(e.Name))
		}
	}
	return k
}

// markPlan chooses the names that a program that removes a tree will reach next.
type markPlan struct {
	pipeline     *Pipeline
	maxDirs      int // 1 unless directories are being removed
	markings     []marking
	names, bytes int
	visited      map[object.InodeID]bool
}

// markAhead claims d, and marks an entry and those that are likely to follow it, if that pays. It
// releases mu meanwhile.
func (p *Pipeline) markAhead(ctx context.Context, d *dir, first *metacache.Entry) {
	plan := &markPlan{pipeline: p, maxDirs: 1, visited: map[object.InodeID]bool{d.ID: true}}
	if p.view.Support().Trees && p.removals.includes(d) {
		plan.maxDirs = min(1+dirsPerRmdir*p.removals.dirs, api.MaxBatchCalls)
	}
	plan.markings = []marking{{dir: d}}
	plan.add(first)
	if d.WasListed(0) || d.claim.held {
		plan.addEntries(d, first.Name)
	}
	if first.Type == object.TypeDirectory { // its own calls may be queued, and it needs only the claim
		plan.visited[first.ID] = true
		plan.markings = append(plan.markings, marking{dir: p.dir(first.ID)})
	}
	if plan.maxDirs > 1 {
		plan.visitSubdirs(d)
	}
	for up := d; up.Attr() != nil; {
		if up = p.dir(up.Attr().Parent); up == nil || !p.removals.includes(up) || !plan.visit(up) {
			break
		}
	}
	if plan.names >= minMarked || first.Marked {
		p.claimDirs(ctx, plan.markings, false)
	}
}

func (plan *markPlan) isFull() bool {
	return plan.names == api.MaxBatchNames || plan.bytes > api.MaxBatchBytes/2
}

// add marks an entry of the last directory.
func (plan *markPlan) add(e *metacache.Entry) {
	m := &plan.markings[len(plan.markings)-1]
	m.entries, e.FillsIn = append(m.entries, e), 0 // a fill would end the mark
	plan.names, plan.bytes = plan.names+1, plan.bytes+queue.NameBytes*len(e.Name)
}

// addEntries adds the other entries of the last directory, from the one after first, which may be "".
func (plan *markPlan) addEntries(d *dir, first string) {
	for e := range d.Entries(first) {
		if plan.isFull() {
			return
		}
		if !e.Marked && e.Name != first && plan.pipeline.isRemovable(d, e) && (e.Type != object.TypeDirectory || plan.maxDirs > 1) {
			plan.add(e)
		}
	}
}

// visit adds a directory, which may be nil, and those below it. It reports whether it has considered it.
func (plan *markPlan) visit(d *dir) bool {
	p := plan.pipeline
	if d == nil || d.isSplit() || plan.visited[d.ID] || plan.isFull() || len(plan.markings) >= plan.maxDirs || len(plan.visited) >= maxVisits ||
		d.ID.Partition() != plan.markings[0].dir.ID.Partition() || !d.IsSmall() {
		return false
	}
	plan.visited[d.ID] = true
	// The request does not wait for queued calls here, so the cluster might not know the names.
	if p.queue.Pending()[d.ID] == 0 && !d.claim.refused && d.IsCurrent() {
		names := plan.names
		plan.markings = append(plan.markings, marking{dir: d})
		if plan.addEntries(d, ""); plan.names == names && d.claim.batched {
			plan.markings = plan.markings[:len(plan.markings)-1]
		}
	}
	plan.visitSubdirs(d)
	return true
}

func (plan *markPlan) visitSubdirs(d *dir) {
	for e := range d.Entries("") {
		if e.Type == object.TypeDirectory {
			plan.visit(plan.pipeline.dir(e.ID))
		}
	}
}

// claimDirs claims directories of one partition for batches and marks names in them, releasing mu
// meanwhile. Only the first may be split. With needsIDs it reserves inode IDs if none are left. That
// changes nothing that programs see, so it may overtake calls elsewhere, and a failure only costs speed.
func (p *Pipeline) claimDirs(ctx context.Context, markings []marking, needsIDs bool) {
	first := markings[0].dir
	if p.queue.DrainFor(ctx, first.ID) != nil || p.dirs[first.ID] != first { // the cluster must know the names
		return
	}
	partition := first.ID.Partition()
	if needsIDs {
		partition = first.host().Partition()
	}
	r := p.rangeOf(partition)
	batch := api.Batch{Conditional: true, Reserve: needsIDs && p.idsLeft(partition) == 0 && !r.Requested}
	for _, m := range markings {
		batch.Calls = append(batch.Calls, m.call(partition))
	}
	r.Requested = r.Requested || batch.Reserve
	ctx = api.WithHolder(ctx, &api.Holder{ID: p.view.Holder()})
	var resp *api.BatchApplied
	var err error
	p.unlocked(func() { resp, err = p.Delegated.ApplyBatch(ctx, batch) })
	if r.Requested = r.Requested && !batch.Reserve; err != nil || cmp.Or(resp.Index, resp.Entry) == 0 {
		first.claim.refused = true
		return
	}
	if batch.Reserve && resp.Index != 0 {
		*r = queue.ReservedBy(partition, resp.Index, p.now())
	}
	for _, m := range markings[:resp.Calls] {
		m.dir.claim.held, m.dir.claim.batched = true, true
		p.noteClaimOn(m.dir.ID, m.dir.PartIn(partition), cmp.Or(resp.Index, resp.Entry))
		for _, e := range m.entries {
			e.Marked = true
		}
	}
	for _, claim := range resp.Claims {
		p.noteClaimOn(first.ID, object.InodeID(claim.Dir), claim.Index)
	}
}
