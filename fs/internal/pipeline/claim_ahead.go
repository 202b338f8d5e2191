package pipeline

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Claims are taken ahead of a walk, as data is read ahead of a reader: each request of a series reaches
// four times as far as the last. It stays below the top of what the program has changed, since other clients
// may be working beside that.

const (
	reachGrowth = 4
	// filesPerDir is how many files a request may claim for each directory of its reach.
	filesPerDir = 32
	// maxVisits bounds the directories that are considered for one request.
	maxVisits = 4 * api.MaxClaimedDirs
)

// wanted is a directory to claim, and files that it covers.
type wanted struct {
	dir   *dir
	files []object.InodeID
}

// want records that a step lacks the claim on a directory, or on a file that it covers.
func (h *holding) want(d *dir, file object.InodeID) {
	i := slices.IndexFunc(h.wanted, func(w wanted) bool { return w.dir == d })
	if i < 0 {
		i, h.wanted = len(h.wanted), append(h.wanted, wanted{dir: d})
	}
	if file != 0 && !slices.Contains(h.wanted[i].files, file) {
		h.wanted[i].files = append(h.wanted[i].files, file)
	}
}

func (w wanted) request() api.WantedClaim {
	out := api.WantedClaim{Dir: api.ID(w.dir.ID)}
	for _, id := range w.files {
		out.Files = append(out.Files, api.ID(id))
	}
	for _, id := range w.dir.Parts {
		if w.dir.isSplit() {
			out.Parts = append(out.Parts, api.ID(id))
		}
	}
	return out
}

// claimPlan chooses what one request claims.
type claimPlan struct {
	holding
	dirs, files int // how many more it may have
	visited     map[object.InodeID]bool
	listed      map[object.InodeID]bool // its files
}

// planClaims returns the needed claims, and those that a walk from there reaches next.
func (p *Pipeline) planClaims(needed []wanted) []wanted {
	if p.reach = min(p.reach*reachGrowth, api.MaxClaimedDirs); p.reach == 0 || p.now()-p.usedAt > claimIdle {
		p.reach, p.top = 1, 0
	}
	for _, w := range needed {
		p.top = p.commonAncestor(p.top, w.dir.ID)
	}
	plan := &claimPlan{holding: holding{Pipeline: p, wanted: needed}, dirs: p.reach - len(needed),
		files: min(p.reach*filesPerDir, api.MaxClaimedFiles), visited: map[object.InodeID]bool{}, listed: map[object.InodeID]bool{}}
	for _, w := range needed {
		for _, id := range w.files {
			plan.listed[id], plan.files = true, plan.files-1
		}
	}
	for _, w := range needed {
		after := ""
		if len(w.files) > 0 {
			after = plan.nameIn(w.dir.ID, w.files[0])
		}
		plan.visit(w.dir, after)
	}
	for d := needed[len(needed)-1].dir; d.ID != p.top && d.Attr() != nil && !plan.isFull(); {
		parent := p.dir(d.Attr().Parent)
		if parent == nil || plan.visited[parent.ID] {
			break
		}
		plan.visit(parent, plan.nameIn(parent.ID, d.ID)+"/")
		d = parent
	}
	return plan.wanted
}

// commonAncestor returns the lowest directory that is or has both, or else the second.
func (p *Pipeline) commonAncestor(first, second object.InodeID) object.InodeID {
	above := p.ancestry(first)
	for _, id := range p.ancestry(second) {
		if slices.Contains(above, id) {
			return id
		}
	}
	return second
}

// ancestry returns a directory and those above it, as far as they are cached.
func (p *Pipeline) ancestry(id object.InodeID) (ids []object.InodeID) {
	for id != 0 && !slices.Contains(ids, id) {
		ids = append(ids, id)
		if n := p.view.Attr(id); n != nil {
			id = n.Parent
		}
	}
	return ids
}

func (plan *claimPlan) isFull() bool {
	return plan.dirs <= 0 || plan.files <= 0 || len(plan.visited) >= maxVisits
}

// nameIn returns a name by which programs have reached an inode in a directory, or "".
func (plan *claimPlan) nameIn(dir, id object.InodeID) string {
	for _, at := range plan.NamesOf(id) {
		if at.Dir == dir {
			return at.Name
		}
	}
	return ""
}

// visit adds a directory, its files from the one after a name, and the directories below it.
func (plan *claimPlan) visit(d *dir, after string) {
	if plan.visited[d.ID] {
		return
	}
	plan.visited[d.ID] = true
	at := slices.IndexFunc(plan.wanted, func(w wanted) bool { return w.dir == d })
	w, claimable := wanted{dir: d}, at >= 0 || plan.mayClaim(d)
	var subdirs []*dir
	for e := range d.Entries(after) {
		if plan.files <= 0 {
			break
		} else if e.Type == object.TypeDirectory {
			subdirs = append(subdirs, plan.dir(e.ID))
		} else if claimable && plan.lacksClaim(d, e.ID) {
			w.files, plan.listed[e.ID], plan.files = append(w.files, e.ID), true, plan.files-1
		}
	}
	if at >= 0 {
		plan.wanted[at].files = append(plan.wanted[at].files, w.files...)
	} else if claimable && (!d.claim.held || len(w.files) > 0) {
		plan.wanted, plan.dirs = append(plan.wanted, w), plan.dirs-1
	}
	for _, sub := range subdirs {
		if sub != nil && !plan.isFull() {
			plan.visit(sub, "")
		}
	}
}

// mayClaim reports whether a directory can be claimed without a wait.
func (plan *claimPlan) mayClaim(d *dir) bool {
	return d.Attr() != nil && d.claim.pausedUntil == 0 && !d.isSplit() && d.IsLeased() && plan.view.Changing(d.ID) == nil &&
		(!plan.isPending(d.ID) || d.claim.held && !d.claim.made)
}

func (plan *claimPlan) lacksClaim(d *dir, id object.InodeID) bool {
	f := plan.view.File(id)
	return f != nil && f.Cover() == d.ID && (!d.claim.held || f.Claim.Round != d.claim.round) && !plan.listed[id] && !plan.isPending(id)
}
