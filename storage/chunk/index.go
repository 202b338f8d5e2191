package chunk

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/ordered"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// errIndexClosed means that the index was replaced, or that its disk is no longer used.
var errIndexClosed = errors.New("the index of the packs is closed")

// index maps the chunks in one disk's packs to their records. storage/DESIGN.md describes it.
type index struct {
	disk  *disk
	pages sync.Pool // *runPage

	files  wait.RWMutex // guards runs and closed; held shared while runs are read; taken before mu
	runs   []*run       // newest first
	closed bool

	mu      sync.Mutex         // guards what follows
	recent  ordered.Set[entry] // what the runs lack; an entry without a location is a deletion
	packs   map[uint32]packInfo
	live    int64 // the sum over packs
	backlog int64 // the work that recovery would have, in changes
}

// packInfo is what the index knows of a pack. Sizes are in bytes of whole blocks.
type packInfo struct {
	packName
	size, live int64
	suspect    bool // it may have live records that the index lacks
}

func newIndex(d *disk) *index {
	less := func(a, b entry) bool { return a.id.Compare(b.id) < 0 }
	x := &index{disk: d, recent: ordered.NewSet(less, 0), packs: map[uint32]packInfo{}}
	x.pages.New = func() any { return new(runPage) }
	return x
}

// lookup returns the location of a chunk, or the zero value.
func (x *index) lookup(id object.ChunkID) (location, error) {
	x.files.RLock()
	defer x.files.RUnlock()
	if x.closed {
		return location{}, errIndexClosed
	}
	x.mu.Lock()
	e, ok := x.recent.Get(entry{id: id})
	x.mu.Unlock()
	if ok {
		return e.location, nil
	}
	p := x.pages.Get().(*runPage)
	defer x.pages.Put(p)
	for _, r := range x.runs {
		_, i, end, err := r.seek(p, id)
		if err != nil {
			return location{}, err
		}
		if i < end && p.id(i) == id {
			return p.entry(i).location, nil
		}
	}
	return location{}, nil
}

// list returns up to limit chunks from an ID on.
func (x *index) list(from object.ChunkID, limit int) (list []entry, err error) {
	x.files.RLock()
	defer x.files.RUnlock()
	if x.closed {
		return nil, errIndexClosed
	}
	x.mu.Lock()
	recent := x.recent.Copy()
	x.mu.Unlock()
	err = merge(sourcesFrom(from, recent, x.runs), func(e entry) error {
		if e.exists() {
			list = append(list, e)
		}
		if len(list) == limit {
			return errEnough
		}
		return nil
	})
	return list, err
}

// sourcesFrom returns the entries from an ID on, newest source first. recent must not change.
func sourcesFrom(id object.ChunkID, recent ordered.Set[entry], runs []*run) []source {
	next, more := entry{id: id}, true
	sources := []source{func() (list []entry, _ error) {
		if more {
			more = false
			recent.Ascend(next, func(e entry) bool {
				if next, more = e, len(list) == entriesPerPage; !more {
					list = append(list, e)
				}
				return !more
			})
		}
		return list, nil
	}}
	for _, r := range runs {
		sources = append(sources, r.from(id))
	}
	return sources
}

// bytesPerChange is the size of a record that counts as one more change, since recovery reads the
// whole of a record that was erased.
const bytesPerChange = 128 << 10

// set replaces old, which lookup returned, with e.
func (x *index) set(e entry, old location) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recent.Set(e)
	x.backlog += 1 + int64(e.size)/bytesPerChange
	x.account(old, -1)
	x.account(e.location, 1)
}

func (x *index) account(l location, sign int64) {
	if p, ok := x.packs[l.pack]; ok {
		p.live, p.size = p.live+sign*l.span(), max(p.size, l.end())
		x.packs[l.pack] = p
		x.live += sign * l.span()
	}
}

// addPack records a pack, or its growth.
func (x *index) addPack(name packName, size int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.packs[name.number]
	x.packs[name.number] = packInfo{name, max(p.size, roundToBlock(size)), p.live, p.suspect}
}

// suspect records why a pack may have live records that the index lacks. A nil cause clears that.
func (x *index) suspect(number uint32, cause error) {
	x.mu.Lock()
	p, ok := x.packs[number]
	changed := ok && p.suspect != (cause != nil)
	if changed {
		p.suspect = !p.suspect
		x.packs[number] = p
		x.backlog++
	}
	x.mu.Unlock()
	if changed && cause != nil {
		x.disk.log.Error("chunks of a pack may be missing until it can be read: run 'bucketdb cluster check'",
			"file", x.disk.packPath(p.packName), "err", cause)
	}
}

func (x *index) suspects() []packInfo {
	return x.packsWhere(func(p packInfo) bool { return p.suspect })
}

// dropPack forgets a pack that has no live record.
func (x *index) dropPack(number uint32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.packs, number)
}

func (x *index) pack(number uint32) (packInfo, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p, ok := x.packs[number]
	return p, ok
}

// packsWhere returns the packs that match, in no order.
func (x *index) packsWhere(match func(packInfo) bool) (list []packInfo) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.packs {
		if match(p) {
			list = append(list, p)
		}
	}
	return list
}

// held is the number of entries in memory.
func (x *index) held() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.recent.Len()
}

func (x *index) totals() (live, backlog int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.live, x.backlog
}

// snapshot is the part of an index that is in memory, at a moment when no change was in progress.
type snapshot struct {
	position position
	recent   ordered.Set[entry]
	packs    []packInfo
	backlog  int64
}

// position divides the records that an index covers from later ones.
type position struct{ pack, offset uint32 }

func (x *index) snapshot(at position) snapshot {
	x.mu.Lock()
	defer x.mu.Unlock()
	return snapshot{at, x.recent.Copy(), slices.Collect(maps.Values(x.packs)), x.backlog}
}

func (x *index) close() {
	x.files.Lock()
	defer x.files.Unlock()
	closeRuns(x.runs)
	x.runs, x.closed = nil, true
}

func closeRuns(runs []*run) {
	for _, r := range runs {
		_ = r.file.Close() // it was synced, or is not used
	}
}
