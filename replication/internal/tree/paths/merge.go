package paths

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The fragments of a split directory divide its names by hash, so a page in name order is a merge of
// all of them.

// StoredEntry is a directory's entry with the name by which it sorts.
type StoredEntry struct {
	object.DirEntry
	Stored   string
	Fragment object.InodeID // that has it
	tx       *namespace.TxRef
}

// FragmentReader reads fragments, each at one instant. Its methods are called concurrently.
type FragmentReader interface {
	Inode(id object.InodeID) (*object.Inode, error)
	// Entries returns a fragment's first entries whose stored names are in [from, to), fewer than
	// limit only if there are no more. to is "" for the end.
	Entries(fragment object.InodeID, from, to string, limit int) ([]StoredEntry, error)
}

// run is a range of one fragment's entries, and how much of it was read.
type run struct {
	fragment object.InodeID
	from, to string // what is still to be read
	ended    bool
	// has covers the names that the fragment has. It may have copies of later ones.
	has     object.NameBound
	entries []StoredEntry
}

// errFragmentLags is the cause of the txn.ErrAgain for a fragment that was read at an earlier instant
// than the inode that it receives its names from.
var errFragmentLags = object.Errorf(object.KindConflict, "the directory is being split")

// Merge returns the selected entries of a split directory, and the fragments that it has read.
func Merge(dir *object.Inode, names Names, r FragmentReader) ([]StoredEntry, []*object.Inode, error) {
	fragments, err := txn.ReadFragments(names.fragmentsOf(dir), func(id object.InodeID) (*object.Inode, error) {
		f, err := r.Inode(id)
		return names.fragmentsOf(f), err
	})
	if err != nil {
		return nil, nil, err
	}
	runs, err := runsOf(dir, fragments, names.From)
	if err != nil {
		return nil, nil, err
	}
	// The first round reads a little more than each one's expected share, so that few need a second.
	share := names.Limit / max(len(runs), 1)
	batch := min(names.Limit, share+3*int(math.Sqrt(float64(share)))+2)
	for pending := runs; ; batch = min(2*batch, names.Limit) {
		var g errgroup.Group
		g.SetLimit(namespace.MaxFragments)
		for _, rn := range pending {
			g.Go(func() error { return rn.read(r, names, batch) })
		}
		if err := g.Wait(); err != nil {
			return nil, nil, err
		}
		page := firstEntries(runs, names.Limit)
		pending = slices.DeleteFunc(slices.Clone(runs), func(rn *run) bool {
			return rn.ended || len(page) == names.Limit && rn.from > page[len(page)-1].Stored
		})
		if len(pending) == 0 {
			return page, fragments, nil
		}
	}
}

// fragmentsOf returns an inode, which may be nil, with only those of its fragments that can have
// selected names. That is one, for the noncurrent versions of a key.
func (n Names) fragmentsOf(i *object.Inode) *object.Inode {
	if i == nil || i.Split == nil || !strings.Contains(n.Through, "\x00") || !strings.HasPrefix(n.From, n.Through) {
		return i
	}
	narrow, split := *i, *i.Split
	narrow.Split, split.Fragments = &split, []object.InodeID{namespace.FragmentFor(i.Split, n.Through)}
	return &narrow
}

// runsOf returns the ranges of names from one on that a directory and its fragments have.
func runsOf(dir *object.Inode, fragments []*object.Inode, from string) (runs []*run, _ error) {
	all := object.NameBound{All: true}
	if from < namespace.FirstMovable {
		runs = append(runs, &run{fragment: dir.ID, from: from, to: namespace.FirstMovable, has: all})
	}
	splits, has := map[object.InodeID]*object.Split{}, map[object.InodeID]object.NameBound{dir.ID: all}
	for _, f := range slices.Concat([]*object.Inode{dir}, fragments) {
		if source := splits[f.Parent]; f != dir {
			has[f.ID] = has[f.Parent].Min(source.Moved)
			if has[f.ID].Min(f.Fragment.Received) != has[f.ID] {
				return nil, txn.Again(errFragmentLags)
			}
		}
		rn := &run{fragment: f.ID, from: max(from, namespace.FirstMovable), has: has[f.ID]}
		if splits[f.ID] = f.Split; f.Split != nil {
			rn.from = max(rn.from, f.Split.Moved.Before) // which also skips the store's tombstones
		}
		if f.Split == nil || !f.Split.Moved.All {
			runs = append(runs, rn)
		}
	}
	return runs, nil
}

func (rn *run) read(r FragmentReader, names Names, limit int) error {
	entries, err := r.Entries(rn.fragment, rn.from, rn.to, limit)
	if rn.ended = len(entries) < limit; len(entries) > 0 {
		rn.from = entries[len(entries)-1].Stored + "\x00"
	}
	for len(entries) > 0 && names.endsBefore(entries[len(entries)-1].Stored) {
		entries, rn.ended = entries[:len(entries)-1], true
	}
	if !rn.has.All {
		entries = slices.DeleteFunc(entries, func(e StoredEntry) bool { return !rn.has.Covers(e.Name) })
	}
	if rn.entries == nil {
		rn.entries = entries
	} else {
		rn.entries = append(rn.entries, entries...)
	}
	return err
}

// firstEntries merges what the runs have read.
func firstEntries(runs []*run, limit int) []StoredEntry {
	var rest [][]StoredEntry // by first name
	insert := func(entries []StoredEntry) {
		if len(entries) > 0 {
			i, _ := slices.BinarySearchFunc(rest, entries[0].Stored, func(e []StoredEntry, s string) int { return strings.Compare(e[0].Stored, s) })
			rest = slices.Insert(rest, i, entries)
		}
	}
	total := 0
	for _, rn := range runs {
		total += len(rn.entries)
		insert(rn.entries)
	}
	page := make([]StoredEntry, 0, min(limit, total))
	for len(rest) > 0 && len(page) < limit {
		first := rest[0]
		page, rest = append(page, first[0]), slices.Delete(rest, 0, 1)
		insert(first[1:])
	}
	return page
}

// fragmentViews is a FragmentReader with one view of each partition.
type fragmentViews struct {
	ctx    context.Context
	coord  *txn.Coordinator
	frozen FrozenViews
	shadow bool
	claims *txn.Claims

	mu    sync.Mutex // guards views
	views map[object.PartitionID]*sharedView
}

type sharedView struct {
	wait.Mutex
	*namespace.View
	own bool // it was opened for this read
}

func (fv *fragmentViews) with(id object.PartitionID, read func(*namespace.View) error) (err error) {
	fv.mu.Lock()
	v := fv.views[id]
	if v == nil {
		v = &sharedView{View: fv.frozen[id]}
		fv.views[id] = v
	}
	fv.mu.Unlock()
	v.Lock()
	defer v.Unlock()
	if v.View == nil {
		if v.View, err = fv.coord.View(fv.ctx, id); err != nil {
			return err
		}
		v.own = true
	}
	return read(v.View)
}

func (fv *fragmentViews) close() {
	for _, v := range fv.views {
		if v.own {
			v.Close()
		}
	}
}

// Inode implements FragmentReader.
func (fv *fragmentViews) Inode(id object.InodeID) (n *object.Inode, err error) {
	err = fv.with(id.Partition(), func(v *namespace.View) (err error) {
		n, err = v.Inode(id)
		return err
	})
	if object.IsKind(err, object.KindStale) { // the view predates it, or the directory is being removed
		return nil, txn.Again(errFragmentLags)
	}
	if err == nil {
		fv.coord.LearnSplit(id, n.Split)
	}
	return n, err
}

// Entries implements FragmentReader.
func (fv *fragmentViews) Entries(fragment object.InodeID, from, to string, limit int) ([]StoredEntry, error) {
	list := make([]StoredEntry, 0, min(limit, types.DefaultListLimit))
	err := fv.with(fragment.Partition(), func(v *namespace.View) error {
		return v.ReadRange(fragment, from, to, false, fv.shadow, func(stored string, e object.DirEntry, tx *namespace.TxRef) bool {
			list = append(list, StoredEntry{e, stored, fragment, tx})
			return len(list) < limit
		})
	})
	return list, err
}

// readSplit reads the names of a split directory, whose inode is from the view v.
func (res *Resolver) readSplit(
	ctx context.Context, frozen FrozenViews, claims *txn.Claims, v *namespace.View, page *DirPage, names Names, plus, shadow bool,
) error {
	res.Coord.LearnSplit(page.Dir.ID, page.Dir.Split)
	views := &fragmentViews{ctx: ctx, coord: res.Coord, frozen: frozen, shadow: shadow, claims: claims,
		views: map[object.PartitionID]*sharedView{page.Dir.ID.Partition(): {View: v}}}
	defer views.close()
	res.Coord.BetweenReads()
	merged, fragments, err := Merge(page.Dir, names, views)
	if err != nil {
		return err
	}
	page.Fragments, page.Entries, page.Stored = fragments, make([]object.DirEntry, len(merged)), make([]string, len(merged))
	for i, e := range merged {
		if page.Entries[i], page.Stored[i] = e.DirEntry, e.Stored; e.tx != nil {
			page.moving, page.movingIn = &namespace.Entry{Dentry: e.Dentry, Tx: e.tx}, e.Fragment
			return nil
		}
	}
	if !plus {
		return nil
	}
	return views.fillAttrs(merged, page.Entries)
}

// fillAttrs reads the inodes that are in the partitions of their names, in the same views.
func (fv *fragmentViews) fillAttrs(merged []StoredEntry, entries []object.DirEntry) error {
	local := map[object.PartitionID][]int{}
	for i, e := range merged {
		if id := e.Inode.Partition(); id == e.Fragment.Partition() {
			local[id] = append(local[id], i)
		}
	}
	var g errgroup.Group
	g.SetLimit(namespace.MaxFragments)
	for id, indexes := range local {
		g.Go(func() error {
			some := make([]object.DirEntry, len(indexes))
			for j, i := range indexes {
				some[j].Inode = merged[i].Inode
			}
			err := fv.with(id, func(v *namespace.View) error { return fillNoting(fv.ctx, fv.coord, fv.claims, v, some) })
			for j, i := range indexes {
				entries[i].Attr = some[j].Attr
			}
			return err
		})
	}
	return g.Wait()
}
