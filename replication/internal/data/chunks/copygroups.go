package chunks

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// copyProgress is what earlier attempts have done for a group that is moving. The old replica nodes
// had adopted the move when they were listed, so a part that was listed once needs no second listing:
// any later chunk is written to the new nodes too.
type copyProgress struct {
	after   object.ChunkID          // each listed chunk up to this ID is resolved or waiting
	ended   bool                    // and so is each after it
	waiting map[object.ChunkID]bool // not committed yet, or could not be fetched
	bytes   int64                   // the size of the resolved chunks
	lost    bool                    // one of those has no good copy anywhere
	// earlier is the progress before the group was started over, or nil.
	earlier *copyProgress
}

// startOver returns the progress with which to look for each chunk again.
func (p *copyProgress) startOver() *copyProgress {
	again := &copyProgress{waiting: map[object.ChunkID]bool{}, bytes: p.bytes, lost: p.lost, earlier: p}
	if e := p.earlier; e != nil && !p.ended && e.covers(p.after) {
		again.earlier = e
	}
	p.earlier = nil
	return again
}

// wasResolved reports whether a chunk was resolved before the group was started over. If the node
// still has it, it need not be read again.
func (p *copyProgress) wasResolved(id object.ChunkID) bool {
	return p.earlier != nil && p.earlier.covers(id) && !p.earlier.waiting[id]
}

// covers reports whether an earlier page has dealt with an ID.
func (p *copyProgress) covers(id object.ChunkID) bool {
	return p.ended || p.after != (object.ChunkID{}) && id.Compare(p.after) <= 0
}

// incomingGroup is a chunk group that is being copied to this node.
type incomingGroup struct {
	steward.CopyMove
	*copyProgress
	from []control.NodeID // the old replica nodes
	slot int              // this node's, after the move
	// stays means that this node has that slot already. If the group has no empty slot either, the
	// move need not read what the node has. Otherwise the node may have kept a misplaced shard.
	stays, full bool
	fullAfter   bool // the group has no empty slot after the move

	// State of the current page.
	resolved map[object.ChunkID]bool // verified here, or no longer needed or obtainable
	pending  map[object.ChunkID]bool // in the latest listings and not yet resolved
	listed   int                     // old replica nodes that returned a listing in this round
}

// CopyGroups copies the listed groups to this node (steward.Config.Copy). The next call goes on where
// this one has ended. After a crash it starts again, but fetches no intact chunk twice.
func (mgr *Manager) CopyGroups(ctx context.Context, list []steward.CopyMove) error {
	if mgr.Moves.startOver.Swap(false) {
		for k, p := range mgr.Moves.incoming {
			mgr.Moves.incoming[k] = p.startOver()
		}
	}
	self := placement.NodeID(mgr.Cluster.NodeID)
	byWidth, incoming := map[int]map[int]*incomingGroup{}, map[control.GroupKey]*copyProgress{}
	for _, m := range list {
		k := m.Group
		l := mgr.Placement.ByWidth[k.Width].Load()
		if l == nil || k.Group >= len(l.Groups) || mgr.Moves.has(k) {
			continue
		}
		g := l.Groups[k.Group]
		if g.Next == nil || g.Since != k.Since || mgr.AdoptedEpoch() < k.Since {
			continue // the map changed or is about to be adopted; either starts another round
		}
		if byWidth[k.Width] == nil {
			byWidth[k.Width] = map[int]*incomingGroup{}
		}
		incoming[k] = cmp.Or(mgr.Moves.incoming[k], &copyProgress{waiting: map[object.ChunkID]bool{}})
		slot := slices.Index(g.Next, self)
		byWidth[k.Width][k.Group] = &incomingGroup{CopyMove: m, copyProgress: incoming[k], from: g.Holders,
			slot: slot, stays: slot >= 0 && g.Holders[slot] == self, full: !slices.Contains(g.Holders, placement.None),
			fullAfter: !slices.Contains(g.Next, placement.None)}
	}
	mgr.Moves.incoming = incoming
	var errs []error
	for width, todo := range byWidth {
		if l := mgr.Placement.ByWidth[width].Load(); l != nil { // else it was retired meanwhile
			errs = append(errs, mgr.copyWidth(ctx, l, todo))
		}
	}
	return errors.Join(errs...)
}

// copyWidth copies groups of one width a page at a time, in order of chunk ID. It returns
// KindUnavailable if some groups must wait for unreachable nodes or uncommitted chunks.
func (mgr *Manager) copyWidth(ctx context.Context, l *placement.Layout, groups map[int]*incomingGroup) error {
	unreachable, err := mgr.retryWaiting(ctx, l.Width, groups)
	errs, fatal := []error{unreachable, err}, err != nil
	todo := maps.Clone(groups)
	maps.DeleteFunc(todo, func(_ int, t *incomingGroup) bool { return t.ended || len(t.waiting) > maxWaiting })
	for p := (page{after: leastProgress(todo), ahead: map[control.NodeID]*nodeListing{}}); len(todo) > 0 && !fatal; p = (page{after: p.end, ahead: p.ahead}) {
		err, fatal = mgr.copyPage(ctx, l, todo, &p)
		if errs = append(errs, err); p.last {
			break
		}
	}
	waiting := 0
	for _, t := range groups {
		if waiting += len(t.waiting); t.ended && len(t.waiting) == 0 && !mgr.Moves.startOver.Load() {
			if !t.stays {
				mgr.Moves.counts.backlog.recordGroup(l.Width, t.bytes)
			}
			if !t.stays && t.fullAfter && !t.lost { // else it may have kept a misplaced shard
				mgr.Moves.slots.arrive(t.Group, t.slot)
			}
			mgr.Moves.markVerified(t.Group)
		}
	}
	if waiting > 0 {
		errs = append(errs, object.Errorf(object.KindUnavailable,
			"%d chunks of incoming groups are not committed yet or could not be fetched", waiting))
	}
	return errors.Join(errs...)
}

// leastProgress returns the ID up to which all groups are done.
func leastProgress(groups map[int]*incomingGroup) (after object.ChunkID) {
	list := slices.Collect(maps.Values(groups))
	if len(list) == 0 {
		return after
	}
	return slices.MinFunc(list, func(a, b *incomingGroup) int { return a.after.Compare(b.after) }).after
}

// retryWaiting is fetchPending for the chunks that earlier attempts have left.
func (mgr *Manager) retryWaiting(ctx context.Context, width int, groups map[int]*incomingGroup) (unreachable, fatal error) {
	for _, t := range groups {
		t.pending, t.resolved = t.waiting, map[object.ChunkID]bool{}
	}
	unreachable, fatal = mgr.fetchPending(ctx, width, groups)
	for _, t := range groups {
		maps.DeleteFunc(t.waiting, func(id object.ChunkID, _ bool) bool { return t.resolved[id] })
		t.pending, t.resolved = nil, nil
	}
	return unreachable, fatal
}

// page is the range of chunk IDs (after, end].
type page struct {
	after, end object.ChunkID
	last       bool // the range has no upper bound
	// ahead caches the listings for this page or an earlier one. Without it, a node with few
	// matching chunks would scan its file names to the end for every page.
	ahead map[control.NodeID]*nodeListing
}

// nodeListing is a list of the chunks on an old replica node.
type nodeListing struct {
	ids []object.ChunkID // in order
	all bool             // the node has no further chunks
}

// past returns the IDs greater than after. ok reports that they suffice for a page, so the node
// need not list again.
func (l *nodeListing) past(after object.ChunkID, limit int) (rest []object.ChunkID, ok bool) {
	i, found := slices.BinarySearchFunc(l.ids, after, object.ChunkID.Compare)
	if found {
		i++
	}
	rest = l.ids[i:]
	return rest, l.all || len(rest) > limit/2
}

// has reports whether id, which must be greater than p.after, is in the page.
func (p *page) has(id object.ChunkID) bool { return p.last || id.Compare(p.end) <= 0 }

// copyPage lists and fetches until the page's listings show nothing new, and sets the page's end.
// It removes groups that cannot be listed from todo. fatal means that no group can proceed now.
func (mgr *Manager) copyPage(
	ctx context.Context, l *placement.Layout, todo map[int]*incomingGroup, p *page,
) (err error, fatal bool) {
	p.last = true
	for _, t := range todo {
		t.resolved = map[object.ChunkID]bool{}
	}
	var errs []error
	for round := range copyRounds {
		errs = append(errs, mgr.listSources(ctx, mgr.listNode, len(l.Groups), todo, p, round > 0))
		pending := 0
		for _, t := range todo {
			pending += len(t.pending)
		}
		if pending == 0 || ctx.Err() != nil {
			break
		}
		unreachable, err := mgr.fetchPending(ctx, l.Width, todo)
		if errs = append(errs, unreachable, err); err != nil {
			return errors.Join(errs...), true
		}
		if unreachable != nil {
			break // an immediate retry would fail too
		}
	}
	if ctx.Err() != nil {
		return errors.Join(append(errs, ctx.Err())...), true
	}
	for i, t := range todo {
		for id := range t.pending {
			if p.has(id) && !t.resolved[id] {
				t.waiting[id] = true
			}
		}
		t.ended = p.last
		if !t.covers(p.end) {
			t.after = p.end
		}
		t.resolved, t.pending = nil, nil
		if len(t.waiting) > maxWaiting {
			delete(todo, i) // it goes on when these are resolved
		}
	}
	return errors.Join(errs...), false
}

// listNode returns a node's chunks that match sel.
func (mgr *Manager) listNode(ctx context.Context, node control.NodeID, sel copies.Selection) (ids []object.ChunkID, err error) {
	err = mgr.Copies.List(ctx, string(node), sel, func(id object.ChunkID) error {
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

// listSources lists a page on the old replica nodes, at most Moves.page chunks in total, and ends
// the page where the first listing was truncated. It removes groups with too few listings from
// todo.
//
// A listing for an earlier page is valid for this one too, because its node had adopted the epoch.
// With refresh, the page has been processed once and is listed again up to its end.
func (mgr *Manager) listSources(
	ctx context.Context, listFrom func(context.Context, control.NodeID, copies.Selection) ([]object.ChunkID, error),
	groupCount int, todo map[int]*incomingGroup, p *page, refresh bool,
) error {
	groups, since := map[control.NodeID][]int{}, uint64(0)
	for i, t := range todo {
		since = max(since, t.Group.Since)
		t.pending, t.listed = map[object.ChunkID]bool{}, 0
		for _, id := range t.from {
			if id != placement.None {
				groups[id] = append(groups[id], i)
			}
		}
	}
	limit := max(mgr.Moves.page/max(len(groups), 1), min(minPagePerNode, mgr.Moves.page))
	var mu sync.Mutex // guards what todo points to, the page's end, lists and errs
	var lists [][]object.ChunkID
	var errs []error
	var all sync.WaitGroup
	accept := func(ids []object.ChunkID, list []int, more bool) { // more: the listing may be truncated
		for _, i := range list {
			todo[i].listed++
		}
		if lists = append(lists, ids); more && p.has(ids[len(ids)-1]) {
			p.end, p.last = ids[len(ids)-1], false
		}
	}
	sel := copies.Selection{Of: groupCount, Since: since, After: p.after, End: p.end, Max: limit} // a zero End is unbounded
	useCached := func(node control.NodeID, list []int) bool {
		mu.Lock()
		defer mu.Unlock()
		l := p.ahead[node]
		if l == nil || refresh {
			return false
		}
		ids, ok := l.past(p.after, limit)
		if ok {
			accept(ids, list, !l.all)
		}
		return ok
	}
	for node, list := range groups {
		if useCached(node, list) {
			continue
		}
		all.Go(func() {
			sel := sel
			sel.Groups = list
			ids, err := listFrom(ctx, node, sel)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, object.Errorf(object.KindUnavailable, "listing the chunks on node %s: %w", node, err))
				return
			}
			accept(ids, list, len(ids) == limit)
			if !refresh {
				p.ahead[node] = &nodeListing{ids: ids, all: len(ids) < limit}
			}
		})
	}
	all.Wait()
	total := 0
	for _, ids := range lists {
		total += len(ids)
		for _, id := range ids {
			if t := todo[int(placement.Hash(id)%uint64(groupCount))]; t != nil && p.has(id) && !t.covers(id) && !t.resolved[id] {
				t.pending[id] = true
			}
		}
	}
	mgr.Moves.Pages.Add(1)
	mgr.Moves.MaxPageIDs.Store(max(mgr.Moves.MaxPageIDs.Load(), int64(total))) // calls are serialized
	tooFew := false
	for i, t := range todo {
		if t.listed < t.Lists {
			tooFew = true
			delete(todo, i)
		}
	}
	if !tooFew {
		return nil // enough nodes responded
	}
	return errors.Join(errs...)
}
