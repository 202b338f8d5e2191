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

// How a chunk group comes to this node: the control leader makes it joint, this node
// adopts that, lists what the old holders have, fetches and verifies it, and says so.
// See replication/copies/DESIGN.md, "Moves".

const (
	// Fetchers are the chunks that are fetched, or read through, side by side.
	Fetchers = 4
	// fetchBound is for one chunk.
	fetchBound = 5 * time.Minute
	// ownerBatch is how many chunks an owner is asked about at once.
	ownerBatch = 256
	// ReadFactor is how much faster what is here may be read through than others fetched.
	ReadFactor = 4
	// copyRounds is how often one try lists a page anew.
	copyRounds = 3
	// pageChunks bounds the ids that a mover works on at a time, of all old holders
	// together; each takes 200 bytes or so, and 22 for as many that were listed ahead. pageLeast is what one holder lists at least.
	pageChunks = 1 << 16
	pageLeast  = 256
	// leastSnapshotRate keeps a replica from waiting for its state for hours, in which the loss of
	// another one would cost its partition the majority.
	leastSnapshotRate = 16 << 20
)

// Moves is a node's part in moving and mending chunks. Safe for concurrent use.
type Moves struct {
	Fetch  *copies.Pacer // of what comes from other nodes because it moves
	Repair *copies.Pacer // of what comes because it is missing
	Read   *copies.Pacer // of what is read here
	Scrub  *copies.Pacer // of what is read here though nobody asks for it

	epoch atomic.Uint64 // of the map whose layouts are adopted

	// placing is held while layouts are adopted, and while files are dropped because
	// they belong elsewhere: so what is verified after a group came here is not
	// dropped by who has looked at an older map.
	placing sync.Mutex

	mu       sync.Mutex // guards verified; a leaf
	verified map[control.GroupKey]bool

	page    int          // pageChunks, but in tests
	Pages   atomic.Int64 // lists of pages so far
	Most    atomic.Int64 // the ids in the largest of them
	Compare wait.Signal  // a token: this node may lack chunks
	drop    wait.Signal  // a token: this node may have chunks that belong elsewhere
	counts  chunkCounts
}

func (m *Moves) open(rate int64, page int) {
	m.Fetch, m.Repair, m.Read = copies.NewPacer(rate), copies.NewPacer(rate), copies.NewPacer(ReadFactor*rate)
	m.Scrub = copies.NewPacer(rate / ScrubShare)
	m.verified, m.page = map[control.GroupKey]bool{}, cmp.Or(page, pageChunks)
	m.Compare, m.drop = wait.NewSignal(), wait.NewSignal()
}

// SetRates takes the rates that the cluster's settings say, or else this node's own. What goes to replicas that
// join or were away too long, the state of a partition, follows the setting only, down to leastSnapshotRate: it is small beside
// the chunks, and needed first.
func (mgr *Manager) SetRates(s *control.State) {
	rate := cmp.Or(s.Settings.RepairRate, mgr.RepairRate)
	m := &mgr.Moves
	m.Fetch.SetRate(rate)
	m.Repair.SetRate(rate)
	m.Read.SetRate(ReadFactor * rate)
	m.Scrub.SetRate(rate / ScrubShare)
	mgr.Copies.SetRepairRate(rate)
	snapshots := s.Settings.RepairRate // 0: the transport's own
	if snapshots > 0 {
		snapshots = max(snapshots, leastSnapshotRate)
	}
	mgr.Cluster.Net.SetSnapshotRate(snapshots)
}

// list is steward.Config.Verified.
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

func (m *Moves) done(k control.GroupKey) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.verified[k] = true
}

// forget drops the moves that have ended.
func (m *Moves) forget(s *control.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k := range m.verified {
		l := s.Layout(k.Width)
		if l == nil || k.Group >= len(l.Groups) || l.Groups[k.Group].Next == nil || l.Groups[k.Group].Since != k.Since {
			delete(m.verified, k)
		}
	}
}

// AdoptedEpoch is steward.Config.Adopted: the epoch that puts here are judged by. It outlives
// a crash, since nothing is taken before openPlaces.
func (mgr *Manager) AdoptedEpoch() uint64 {
	if mgr.Places.shut.Load() {
		return 0
	}
	return mgr.Moves.epoch.Load()
}

// AdoptPlacement takes the layouts of a newer map; old may be nil.
func (mgr *Manager) AdoptPlacement(old, s *control.State) {
	mgr.Moves.placing.Lock()
	left := false
	for _, l := range s.Layouts {
		was := mgr.Places.ByWidth[l.Width].Load()
		mgr.Places.Adopt(l.Layout)
		left = left || leaves(placement.NodeID(mgr.Cluster.NodeID), was, l.Layout)
	}
	mgr.Moves.placing.Unlock()
	mgr.Moves.epoch.Store(s.Epoch) // after them: takeMap's are in order
	mgr.Moves.forget(s)
	if left {
		mgr.Moves.drop.Notify()
	}
	self := control.NodeID(mgr.Cluster.NodeID)
	if orphans.ProcessEnded(self, old, s) {
		mgr.Orphans.Wake.Notify()
		mgr.Moves.Compare.Notify() // what that process knew this node to lack, it can tell nobody any more
	}
	if old != nil && old.Node(self) != nil && s.Node(self) != nil && old.Node(self).Gone && !s.Node(self).Gone {
		mgr.Moves.Compare.Notify()
	}
}

// leaves reports whether a node holds less by the newer layout.
func leaves(id placement.NodeID, old, l *placement.Layout) bool {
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

// HasSlot reports whether a node holds a slot of a group, now or after its move.
func HasSlot(g placement.Group, id placement.NodeID) bool {
	return slices.Contains(g.Holders, id) || slices.Contains(g.Next, id)
}

// taking is a group that this node gets complete.
type taking struct {
	steward.CopyMove
	from  []control.NodeID // the old holders
	open  int              // chunks of the pages so far that could not be settled
	bytes int64            // of those that were

	// Of the page that is being worked on:
	settled map[object.ChunkID]bool // verified here, or not to be had here
	fresh   map[object.ChunkID]bool // of the last lists, not settled yet
	said    int                     // old holders that gave their list in this round
}

// CopyGroups is steward.Config.Copy. What it began and did not end is found here by
// the next call, also after a crash: a chunk that is whole is not fetched again.
func (mgr *Manager) CopyGroups(ctx context.Context, list []steward.CopyMove) error {
	byWidth := map[int]map[int]*taking{}
	for _, m := range list {
		k := m.Group
		l := mgr.Places.ByWidth[k.Width].Load()
		if l == nil || k.Group >= len(l.Groups) || mgr.Moves.has(k) {
			continue
		}
		g := l.Groups[k.Group]
		if g.Next == nil || g.Since != k.Since || mgr.AdoptedEpoch() < k.Since {
			continue // the map moved on, or is adopted in a moment: that begins another round
		}
		if byWidth[k.Width] == nil {
			byWidth[k.Width] = map[int]*taking{}
		}
		byWidth[k.Width][k.Group] = &taking{CopyMove: m, from: g.Holders}
	}
	var errs []error
	for width, todo := range byWidth {
		errs = append(errs, mgr.copyWidth(ctx, mgr.Places.ByWidth[width].Load(), todo))
	}
	return errors.Join(errs...)
}

// copyWidth takes the groups over a page of chunks at a time, in the order of their ids.
// KindUnavailable: some groups wait, for nodes that do not answer or for chunks that are
// still being written.
func (mgr *Manager) copyWidth(ctx context.Context, l *placement.Layout, todo map[int]*taking) error {
	var errs []error
	for p := (page{ahead: map[control.NodeID]*holderList{}}); len(todo) > 0; p = (page{after: p.end, ahead: p.ahead}) {
		err, fatal := mgr.copyPage(ctx, l, todo, &p)
		if errs = append(errs, err); fatal {
			return errors.Join(errs...)
		}
		if p.last {
			break
		}
	}
	open := 0
	for _, t := range todo {
		if open += t.open; t.open == 0 {
			mgr.Moves.counts.backlog.moved(l.Width, t.bytes)
			mgr.Moves.done(t.Group)
		}
	}
	if open > 0 {
		errs = append(errs, object.Errorf(object.KindUnavailable, "%d chunks of groups that move here are not committed yet, or could not be fetched", open))
	}
	return errors.Join(errs...)
}

// page is a range of chunk ids: those behind after, up to end.
type page struct {
	after, end object.ChunkID
	last       bool // there is no end
	// ahead has what old holders listed for this page, or an earlier one: one whose chunks lie
	// thinly would else read its names to the end again for each page.
	ahead map[control.NodeID]*holderList
}

// holderList is a list of an old holder.
type holderList struct {
	ids []object.ChunkID // in order
	all bool             // there was no more
}

// from is what of the list lies behind a chunk; ok: it is worth a page, and need not be asked for again.
func (l *holderList) from(after object.ChunkID, most int) (rest []object.ChunkID, ok bool) {
	i, found := slices.BinarySearchFunc(l.ids, after, object.ChunkID.Compare)
	if found {
		i++
	}
	rest = l.ids[i:]
	return rest, l.all || len(rest) > most/2
}

// has reports whether an id that lies behind after is of the page.
func (p *page) has(id object.ChunkID) bool { return p.last || id.Compare(p.end) <= 0 }

// copyPage lists and fetches until the lists of one page have nothing new, and sets its
// end. Groups that cannot be listed leave todo. fatal: nothing can be taken over now.
func (mgr *Manager) copyPage(ctx context.Context, l *placement.Layout, todo map[int]*taking, p *page) (err error, fatal bool) {
	p.last = true
	for _, t := range todo {
		t.settled = map[object.ChunkID]bool{}
	}
	var errs []error
	for round := range copyRounds {
		errs = append(errs, mgr.listOld(ctx, mgr.askHolder, len(l.Groups), todo, p, round > 0))
		fresh := 0
		for _, t := range todo {
			fresh += len(t.fresh)
		}
		if fresh == 0 || ctx.Err() != nil {
			break
		}
		silent, err := mgr.settleLists(ctx, l.Width, todo)
		if errs = append(errs, silent, err); err != nil {
			return errors.Join(errs...), true
		}
		if silent != nil {
			break // asking again at once gets no other answer
		}
	}
	for _, t := range todo {
		for id := range t.fresh {
			if p.has(id) && !t.settled[id] {
				t.open++
			}
		}
		t.settled, t.fresh = nil, nil
	}
	return errors.Join(append(errs, ctx.Err())...), ctx.Err() != nil
}

// askHolder is List of a node, at once.
func (mgr *Manager) askHolder(ctx context.Context, node control.NodeID, sel copies.Selection) (ids []object.ChunkID, err error) {
	err = mgr.Copies.List(ctx, string(node), sel, func(id object.ChunkID) error {
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

// listOld asks the old holders what they have of a page, at most n.moves.page chunks, and
// has the page end where the first of them could not list on. Groups of which too few say
// it leave todo. What they said for an earlier page is good for this one, too, since they had adopted
// the epoch; again: it was gone through, and what they have now is asked for, up to the page's end.
func (mgr *Manager) listOld(ctx context.Context, ask func(context.Context, control.NodeID, copies.Selection) ([]object.ChunkID, error), of int, todo map[int]*taking, p *page, again bool) error {
	groups, since := map[control.NodeID][]int{}, uint64(0)
	for i, t := range todo {
		since = max(since, t.Group.Since)
		t.fresh, t.said = map[object.ChunkID]bool{}, 0
		for _, id := range t.from {
			if id != placement.None {
				groups[id] = append(groups[id], i)
			}
		}
	}
	most := max(mgr.Moves.page/max(len(groups), 1), min(pageLeast, mgr.Moves.page))
	var mu sync.Mutex // guards what todo points to, the page's end, lists and errs
	var lists [][]object.ChunkID
	var errs []error
	var all sync.WaitGroup
	take := func(ids []object.ChunkID, list []int, more bool) { // more: it may have others behind its last
		for _, i := range list {
			todo[i].said++
		}
		if lists = append(lists, ids); more && p.has(ids[len(ids)-1]) {
			p.end, p.last = ids[len(ids)-1], false
		}
	}
	sel := copies.Selection{Of: of, Since: since, After: p.after, End: p.end, Max: most} // p.end is zero where there is none
	known := func(node control.NodeID, list []int) bool {
		mu.Lock()
		defer mu.Unlock()
		l := p.ahead[node]
		if l == nil || again {
			return false
		}
		ids, ok := l.from(p.after, most)
		if ok {
			take(ids, list, !l.all)
		}
		return ok
	}
	for node, list := range groups {
		if known(node, list) {
			continue
		}
		all.Go(func() {
			sel := sel
			sel.Groups = list
			ids, err := ask(ctx, node, sel)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, object.Errorf(object.KindUnavailable, "node %s does not say which chunks it has: %w", node, err))
				return
			}
			take(ids, list, len(ids) == most)
			if !again {
				p.ahead[node] = &holderList{ids: ids, all: len(ids) < most}
			}
		})
	}
	all.Wait()
	total := 0
	for _, ids := range lists {
		total += len(ids)
		for _, id := range ids {
			if t := todo[int(placement.Hash(id)%uint64(of))]; t != nil && p.has(id) && !t.settled[id] {
				t.fresh[id] = true
			}
		}
	}
	mgr.Moves.Pages.Add(1)
	mgr.Moves.Most.Store(max(mgr.Moves.Most.Load(), int64(total))) // movers come here one after the other
	few := false
	for i, t := range todo {
		if t.said < t.Lists {
			few = true
			delete(todo, i)
		}
	}
	if !few {
		return nil // one of them may be down
	}
	return errors.Join(errs...)
}

// settleLists fetches and verifies what the lists have. silent: owners that did not answer;
// what is theirs waits, and nothing else.
func (mgr *Manager) settleLists(ctx context.Context, width int, todo map[int]*taking) (silent, fatal error) {
	var mu sync.Mutex // guards the takings' settled and bytes
	byOwner := map[object.PartitionID][]object.ChunkID{}
	of := map[object.ChunkID]*taking{}
	for _, t := range todo {
		for id := range t.fresh {
			byOwner[id.Owner] = append(byOwner[id.Owner], id)
			of[id] = t
		}
	}
	var errs []error
	for owner, ids := range byOwner {
		slices.SortFunc(ids, object.ChunkID.Compare)
		for some := range slices.Chunk(ids, ownerBatch) {
			refs, settled, err := mgr.lookUp(ctx, owner, some)
			if err == nil {
				settled, err = mgr.refuseOrphans(ctx, owner, some, refs, settled)
			}
			if err != nil {
				errs = append(errs, err)
				break
			}
			g, gctx := errgroup.WithContext(ctx)
			g.SetLimit(Fetchers)
			for _, c := range refs {
				if copies.SchemeOf(c.Scheme).Width() != width { // another layout's
					settled = append(settled, c.ID)
					continue
				}
				g.Go(func() error {
					ok, lost, err := mgr.fetch(gctx, c, mgr.Moves.Fetch)
					if lost {
						mgr.Moves.counts.backlog.change(owner, func(l *lack) { l.lost++ })
					}
					if ok {
						mu.Lock()
						defer mu.Unlock()
						of[c.ID].settled[c.ID] = true
						of[c.ID].bytes += keptBytes(c)
					}
					return err
				})
			}
			err = g.Wait()
			for _, id := range settled {
				of[id].settled[id] = true
			}
			if err != nil {
				return errors.Join(errs...), err
			}
		}
	}
	return errors.Join(errs...), nil
}

// lookUp asks an owner about chunks. refs are those that are live, gone those that are
// being dropped. What is in neither is not committed yet, was dropped, or is an orphan.
func (mgr *Manager) lookUp(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) (refs []namespace.ChunkRef, gone []object.ChunkID, err error) {
	if int(owner) >= len(mgr.Coord.Partitions) {
		return nil, ids, nil // of a store that this is not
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
				gone = append(gone, id)
			}
		}
		return nil
	})
	return refs, gone, err
}

// refuseOrphans adds to gone what no entry will ever name: of ids that are in neither refs nor
// gone, those of uploads that nobody has under way. As the orphan audit does, which drops
// their files, the owner refuses the upload first. The others are waited for.
func (mgr *Manager) refuseOrphans(ctx context.Context, owner object.PartitionID, ids []object.ChunkID, refs []namespace.ChunkRef, gone []object.ChunkID) ([]object.ChunkID, error) {
	if len(refs)+len(gone) == len(ids) {
		return gone, nil
	}
	known := map[object.ChunkID]bool{}
	for _, c := range refs {
		known[c.ID] = true
	}
	for _, id := range gone {
		known[id] = true
	}
	orphans := map[object.UploadID][]object.ChunkID{}
	for _, id := range ids {
		if !known[id] {
			orphans[id.Upload] = append(orphans[id.Upload], id)
		}
	}
	spared, err := mgr.Orphans.InProgress(ctx, slices.Collect(maps.Keys(orphans)))
	if err != nil {
		return gone, err
	}
	for upload, list := range orphans {
		if spared[upload] {
			continue
		}
		if mgr.Cluster.GCPaused() { // the files stay where they are
			gone = append(gone, list...)
			continue
		}
		if _, err := mgr.Coord.Apply(ctx, owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: upload}}); err != nil {
			return gone, err
		}
		unknown, err := mgr.Orphans.Unrecorded(ctx, owner, list) // after it: what is committed by now is fetched in the next round
		if err != nil {
			return gone, err
		}
		gone = append(gone, unknown...)
	}
	return gone, nil
}

// fetch makes sure that this node has its copy or shard of a live chunk, whole. ok:
// it has, or the chunk is gone, or nobody has it any more (lost). Otherwise it is to be tried again, and
// err says why that should not be at once.
func (mgr *Manager) fetch(ctx context.Context, c namespace.ChunkRef, pace *copies.Pacer) (ok, lost bool, err error) {
	here, err := mgr.Store.Has(c.ID)
	if err != nil { // of one file or directory, perhaps: the others go on
		mgr.Background.LogFailure("looking for chunk "+c.ID.String(), err)
		return false, false, nil
	}
	kept := FromRef(c)
	if size := keptBytes(c); here {
		err = mgr.Moves.Read.Wait(ctx, size)
	} else {
		err = pace.Wait(ctx, size)
	}
	if err != nil {
		return false, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchBound)
	defer cancel()
	switch err = mgr.Copies.Repair(ctx, kept); {
	case err == nil:
		return true, false, nil
	case object.IsKind(err, object.KindNotFound), object.IsKind(err, object.KindCorrupt):
		live, werr := mgr.IsReferenced(ctx, c.ID)
		if werr != nil {
			return false, false, werr
		}
		if live { // every holder was asked: moving on loses nothing more
			mgr.Log.Error("a chunk is lost: no holder has a good copy; restore the object from a backup", "chunk", c.ID.String(), "err", err)
		}
		return true, live, nil
	case ctx.Err() != nil:
		return false, false, err
	}
	mgr.Log.Debug("a chunk could not be fetched; it is tried again", "chunk", c.ID.String(), "err", err)
	return false, false, nil
}
