package chunks

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/orphans"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A chunk group moves to this node in steps: the control leader makes the group joint, and this
// node adopts that placement, lists the chunks on the old replica nodes, fetches and verifies them,
// and reports the group as verified. See replication/copies/DESIGN.md, "Moves".

const (
	// Fetchers is how many chunks are fetched or verified concurrently.
	Fetchers = 4
	// fetchTimeout bounds the transfer of one chunk.
	fetchTimeout = 5 * time.Minute
	// ownerBatch is how many chunks one request to an owner covers.
	ownerBatch = 256
	// ReadFactor is the rate of verifying local chunks, as a multiple of the fetch rate.
	ReadFactor = 4
	// copyRounds bounds how often one attempt lists a page.
	copyRounds = 3
	// pageChunks bounds the IDs that a move works on at a time, over all old replica nodes. Each
	// takes about 200 bytes, plus 22 for each ID listed ahead. minPagePerNode is the smallest
	// listing requested from one node.
	pageChunks     = 1 << 16
	minPagePerNode = 256
	// minSnapshotRate keeps a replica from waiting hours for its snapshot, during which the loss of
	// another replica would cost the partition its majority.
	minSnapshotRate = 16 << 20
)

// Moves is a node's state for moving and repairing chunks. It is safe for concurrent use.
type Moves struct {
	Fetch  *copies.Pacer // paces transfers for moves
	Repair *copies.Pacer // paces transfers of missing chunks
	Read   *copies.Pacer // paces verification of local chunks
	Scrub  *copies.Pacer // paces the scrub

	epoch atomic.Uint64 // the epoch of the adopted placements

	// placementMu is held while adopting placements and while deleting files that belong elsewhere.
	// Otherwise a deletion based on an older map could remove a chunk that was verified after its
	// group moved here.
	placementMu sync.Mutex

	mu       sync.Mutex // guards verified; a leaf lock
	verified map[control.GroupKey]bool

	page    int          // pageChunks, except in tests
	Pages   atomic.Int64 // page listings so far
	Most    atomic.Int64 // IDs in the largest page listing
	Compare wait.Signal  // this node may lack chunks
	drop    wait.Signal  // this node may have chunks that belong elsewhere
	counts  chunkCounts
}

func (m *Moves) open(rate int64, page int) {
	m.Fetch, m.Repair, m.Read = copies.NewPacer(rate), copies.NewPacer(rate), copies.NewPacer(ReadFactor*rate)
	m.Scrub = copies.NewPacer(rate / ScrubShare)
	m.verified, m.page = map[control.GroupKey]bool{}, cmp.Or(page, pageChunks)
	m.Compare, m.drop = wait.NewSignal(), wait.NewSignal()
}

// SetRates applies the cluster's repair rate, or this node's own if none is set. Raft snapshots
// follow only the cluster's setting, down to minSnapshotRate: they are small compared with the
// chunks, and needed first.
func (mgr *Manager) SetRates(s *control.State) {
	rate := cmp.Or(s.Settings.RepairRate, mgr.RepairRate)
	m := &mgr.Moves
	m.Fetch.SetRate(rate)
	m.Repair.SetRate(rate)
	m.Read.SetRate(ReadFactor * rate)
	m.Scrub.SetRate(rate / ScrubShare)
	mgr.Copies.SetRepairRate(rate)
	snapshots := s.Settings.RepairRate // 0 selects the transport's default
	if snapshots > 0 {
		snapshots = max(snapshots, minSnapshotRate)
	}
	mgr.Cluster.Net.SetSnapshotRate(snapshots)
}

// list returns the verified groups in order.
func (m *Moves) list() []control.GroupKey {
	m.mu.Lock()
	defer m.mu.Unlock()
	keys := make([]control.GroupKey, 0, len(m.verified))
	for k := range m.verified {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b control.GroupKey) int {
		return cmp.Or(cmp.Compare(a.Width, b.Width), cmp.Compare(a.Group, b.Group))
	})
	return keys
}

func (m *Moves) has(k control.GroupKey) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.verified[k]
}

func (m *Moves) markVerified(k control.GroupKey) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.verified[k] = true
}

// dropFinished forgets the verified groups whose moves have ended.
func (m *Moves) dropFinished(s *control.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k := range m.verified {
		l := s.Layout(k.Width)
		if l == nil || k.Group >= len(l.Groups) || l.Groups[k.Group].Next == nil || l.Groups[k.Group].Since != k.Since {
			delete(m.verified, k)
		}
	}
}

// AdoptedEpoch returns the epoch that this node validates puts against (steward.Config.Adopted). It
// holds across a crash, because the node accepts nothing before BeginServing.
func (mgr *Manager) AdoptedEpoch() uint64 {
	if mgr.Places.starting.Load() {
		return 0
	}
	return mgr.Moves.epoch.Load()
}

// AdoptPlacement adopts the chunk placements of a newer cluster map. old may be nil.
func (mgr *Manager) AdoptPlacement(old, s *control.State) {
	mgr.Moves.placementMu.Lock()
	lostGroup := false
	for _, l := range s.Layouts {
		previous := mgr.Places.ByWidth[l.Width].Load()
		mgr.Places.Adopt(l.Layout)
		lostGroup = lostGroup || losesGroup(placement.NodeID(mgr.Cluster.NodeID), previous, l.Layout)
	}
	mgr.Moves.placementMu.Unlock()
	mgr.Moves.epoch.Store(s.Epoch) // only after the placements; maps arrive in order
	mgr.Moves.dropFinished(s)
	if lostGroup {
		mgr.Moves.drop.Notify()
	}
	self := control.NodeID(mgr.Cluster.NodeID)
	if orphans.ProcessEnded(self, old, s) {
		mgr.Orphans.Wake.Notify()
		mgr.Moves.Compare.Notify() // that process can no longer report what this node lacks
	}
	if old != nil && old.Node(self) != nil && s.Node(self) != nil && old.Node(self).Gone && !s.Node(self).Gone {
		mgr.Moves.Compare.Notify()
	}
}

// losesGroup reports whether a node stores fewer groups under l than under old.
func losesGroup(id placement.NodeID, old, l *placement.Layout) bool {
	if old == nil || old == l || len(old.Groups) != len(l.Groups) {
		return old != nil && old != l
	}
	for i, g := range l.Groups {
		if old.Groups[i].Since != g.Since && HasSlot(old.Groups[i], id) && !HasSlot(g, id) {
			return true
		}
	}
	return false
}

// HasSlot reports whether a node has a slot in a group, now or after the group's move.
func HasSlot(g placement.Group, id placement.NodeID) bool {
	return slices.Contains(g.Holders, id) || slices.Contains(g.Next, id)
}

// incomingGroup is a chunk group that is being copied to this node.
type incomingGroup struct {
	steward.CopyMove
	from       []control.NodeID // the old replica nodes
	unresolved int              // chunks of the pages so far that are not resolved
	bytes      int64            // the size of the resolved chunks

	// State of the current page.
	resolved map[object.ChunkID]bool // verified here, or no longer needed or obtainable
	pending  map[object.ChunkID]bool // in the latest listings and not yet resolved
	listed   int                     // old replica nodes that returned a listing in this round
}

// CopyGroups copies the listed groups to this node (steward.Config.Copy). The next call resumes
// unfinished work, even after a crash, because intact chunks are not fetched again.
func (mgr *Manager) CopyGroups(ctx context.Context, list []steward.CopyMove) error {
	byWidth := map[int]map[int]*incomingGroup{}
	for _, m := range list {
		k := m.Group
		l := mgr.Places.ByWidth[k.Width].Load()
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
		byWidth[k.Width][k.Group] = &incomingGroup{CopyMove: m, from: g.Holders}
	}
	var errs []error
	for width, todo := range byWidth {
		errs = append(errs, mgr.copyWidth(ctx, mgr.Places.ByWidth[width].Load(), todo))
	}
	return errors.Join(errs...)
}

// copyWidth copies groups of one width a page at a time, in order of chunk ID. It returns
// KindUnavailable if some groups must wait for unreachable nodes or uncommitted chunks.
func (mgr *Manager) copyWidth(ctx context.Context, l *placement.Layout, todo map[int]*incomingGroup) error {
	var errs []error
	for p := (page{ahead: map[control.NodeID]*nodeListing{}}); len(todo) > 0; p = (page{after: p.end, ahead: p.ahead}) {
		err, fatal := mgr.copyPage(ctx, l, todo, &p)
		if errs = append(errs, err); fatal {
			return errors.Join(errs...)
		}
		if p.last {
			break
		}
	}
	unresolved := 0
	for _, t := range todo {
		if unresolved += t.unresolved; t.unresolved == 0 {
			mgr.Moves.counts.backlog.recordGroup(l.Width, t.bytes)
			mgr.Moves.markVerified(t.Group)
		}
	}
	if unresolved > 0 {
		errs = append(errs, object.Errorf(object.KindUnavailable, "%d chunks of incoming groups are not committed yet or could not be fetched", unresolved))
	}
	return errors.Join(errs...)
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
func (mgr *Manager) copyPage(ctx context.Context, l *placement.Layout, todo map[int]*incomingGroup, p *page) (err error, fatal bool) {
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
	for _, t := range todo {
		for id := range t.pending {
			if p.has(id) && !t.resolved[id] {
				t.unresolved++
			}
		}
		t.resolved, t.pending = nil, nil
	}
	return errors.Join(append(errs, ctx.Err())...), ctx.Err() != nil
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
func (mgr *Manager) listSources(ctx context.Context, listFrom func(context.Context, control.NodeID, copies.Selection) ([]object.ChunkID, error), groupCount int, todo map[int]*incomingGroup, p *page, refresh bool) error {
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
			if t := todo[int(placement.Hash(id)%uint64(groupCount))]; t != nil && p.has(id) && !t.resolved[id] {
				t.pending[id] = true
			}
		}
	}
	mgr.Moves.Pages.Add(1)
	mgr.Moves.Most.Store(max(mgr.Moves.Most.Load(), int64(total))) // calls are serialized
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

// fetchPending fetches and verifies the pending chunks. unreachable collects the errors of owners
// that did not respond; only their chunks are delayed.
func (mgr *Manager) fetchPending(ctx context.Context, width int, todo map[int]*incomingGroup) (unreachable, fatal error) {
	var mu sync.Mutex // guards resolved and bytes of the groups
	byOwner := map[object.PartitionID][]object.ChunkID{}
	groupOf := map[object.ChunkID]*incomingGroup{}
	for _, t := range todo {
		for id := range t.pending {
			byOwner[id.Owner] = append(byOwner[id.Owner], id)
			groupOf[id] = t
		}
	}
	var errs []error
	for owner, ids := range byOwner {
		slices.SortFunc(ids, object.ChunkID.Compare)
		for batch := range slices.Chunk(ids, ownerBatch) {
			refs, resolved, err := mgr.lookUpChunks(ctx, owner, batch)
			if err == nil {
				resolved, err = mgr.refuseOrphans(ctx, owner, batch, refs, resolved)
			}
			if err != nil {
				errs = append(errs, err)
				break
			}
			g, gctx := errgroup.WithContext(ctx)
			g.SetLimit(Fetchers)
			for _, c := range refs {
				if copies.SchemeOf(c.Scheme).Width() != width { // belongs to another width's placement
					resolved = append(resolved, c.ID)
					continue
				}
				g.Go(func() error {
					ok, lost, err := mgr.fetch(gctx, c, mgr.Moves.Fetch)
					if lost {
						mgr.Moves.counts.backlog.change(owner, func(l *deficit) { l.lost++ })
					}
					if ok {
						mu.Lock()
						defer mu.Unlock()
						groupOf[c.ID].resolved[c.ID] = true
						groupOf[c.ID].bytes += storedBytes(c)
					}
					return err
				})
			}
			err = g.Wait()
			for _, id := range resolved {
				groupOf[id].resolved[id] = true
			}
			if err != nil {
				return errors.Join(errs...), err
			}
		}
	}
	return errors.Join(errs...), nil
}

// lookUpChunks returns the chunks that their owner records as live (refs) and as being released
// (dead). The rest are uncommitted, already deleted, or orphans.
func (mgr *Manager) lookUpChunks(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) (refs []namespace.ChunkRef, dead []object.ChunkID, err error) {
	if int(owner) >= len(mgr.Coord.Partitions) {
		return nil, ids, nil // chunks of another store
	}
	err = mgr.Coord.InView(ctx, owner, func(v *namespace.View) error {
		for _, id := range ids {
			c, live, err := v.Chunk(id)
			if err != nil {
				return err
			}
			if live {
				refs = append(refs, c)
				continue
			}
			_, releasing, err := v.Knows(id)
			if err != nil {
				return err
			}
			if releasing {
				dead = append(dead, id)
			}
		}
		return nil
	})
	return refs, dead, err
}

// refuseOrphans adds to dead the IDs that no entry will ever refer to: those in neither refs nor
// dead whose uploads are not in progress. Like the orphan audit, which deletes their files, it
// first makes the owner refuse the upload. The move waits for the remaining IDs.
func (mgr *Manager) refuseOrphans(ctx context.Context, owner object.PartitionID, ids []object.ChunkID, refs []namespace.ChunkRef, dead []object.ChunkID) ([]object.ChunkID, error) {
	if len(refs)+len(dead) == len(ids) {
		return dead, nil
	}
	known := map[object.ChunkID]bool{}
	for _, c := range refs {
		known[c.ID] = true
	}
	for _, id := range dead {
		known[id] = true
	}
	orphans := map[object.UploadID][]object.ChunkID{}
	for _, id := range ids {
		if !known[id] {
			orphans[id.Upload] = append(orphans[id.Upload], id)
		}
	}
	active, err := mgr.Orphans.InProgress(ctx, slices.Collect(maps.Keys(orphans)))
	if err != nil {
		return dead, err
	}
	for upload, list := range orphans {
		if active[upload] {
			continue
		}
		if mgr.Cluster.GCPaused() { // the files stay where they are
			dead = append(dead, list...)
			continue
		}
		if _, err := mgr.Coord.Apply(ctx, owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: upload}}); err != nil {
			return dead, err
		}
		// Look again after the refusal. The next round fetches what was committed before it.
		unknown, err := mgr.Orphans.Unrecorded(ctx, owner, list)
		if err != nil {
			return dead, err
		}
		dead = append(dead, unknown...)
	}
	return dead, nil
}

// fetch ensures that this node has an intact copy or shard of a live chunk. ok means that it does,
// that the chunk was deleted, or that no good copy is left (lost). Otherwise the caller should
// retry, but not at once if err is set.
func (mgr *Manager) fetch(ctx context.Context, c namespace.ChunkRef, pace *copies.Pacer) (ok, lost bool, err error) {
	here, err := mgr.Store.Has(c.ID)
	if err != nil { // may affect just one file or directory, so continue with the others
		mgr.Background.LogFailure("looking for chunk "+c.ID.String(), err)
		return false, false, nil
	}
	chunk := FromRef(c)
	if size := storedBytes(c); here {
		err = mgr.Moves.Read.Wait(ctx, size)
	} else {
		err = pace.Wait(ctx, size)
	}
	if err != nil {
		return false, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	switch err = mgr.Copies.Repair(ctx, chunk); {
	case err == nil:
		return true, false, nil
	case object.IsKind(err, object.KindNotFound), object.IsKind(err, object.KindCorrupt):
		live, werr := mgr.IsReferenced(ctx, c.ID)
		if werr != nil {
			return false, false, werr
		}
		if live { // every replica node was tried, so moving on loses nothing more
			mgr.Log.Error("a chunk is lost: no replica node has a good copy; restore the object from a backup", "chunk", c.ID.String(), "err", err)
		}
		return true, live, nil
	case ctx.Err() != nil:
		return false, false, err
	}
	mgr.Log.Debug("fetching a chunk failed; will retry", "chunk", c.ID.String(), "err", err)
	return false, false, nil
}
