package chunk

import (
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/internal/ordered"
)

// index maps the chunks in one disk's packs to their records. storage/DESIGN.md describes it.
type index struct {
	table
	disk *disk

	// The table's mu guards what follows.
	packs   map[uint32]packInfo
	live    int64 // the sum over packs
	backlog int64 // the work that recovery would have, in changes
	waste   int64 // counts the changes that can make a pack worth compacting
}

// packInfo is what the index knows of a pack. Sizes are in bytes of whole blocks.
type packInfo struct {
	packName
	size, live int64
	suspect    bool // it may have live records that the index lacks
	missing    bool // its file was not there when the store last looked
}

func (p packInfo) isMostlyDead() bool { return p.live == 0 || p.size-p.live > p.size/2 }

func newIndex(d *disk) *index {
	x := &index{disk: d, packs: map[uint32]packInfo{}}
	x.init()
	return x
}

const (
	// bytesPerChange is the size of a record that counts as one more change, since recovery reads the
	// whole of a record that was erased.
	bytesPerChange = 128 << 10
	// seeksPerErasure is what an erasure adds. Recovery reads new records in a row, but has to open,
	// sync and read some pack for each deletion note.
	seeksPerErasure = 3
)

// set replaces old, which lookup returned, with e.
func (x *index) set(e entry, old location) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recent.Set(e)
	x.backlog += 1 + int64(e.size)/bytesPerChange
	if old.exists() {
		x.backlog += seeksPerErasure
	}
	x.account(old, -1)
	x.account(e.location, 1)
}

func (x *index) account(l location, sign int64) {
	if p, ok := x.packs[l.pack]; ok {
		p.live, p.size = p.live+sign*l.span(), max(p.size, l.end())
		x.packs[l.pack] = p
		x.live += sign * l.span()
		if p.isMostlyDead() {
			x.waste++
		}
	}
}

// addPack records a pack, or its growth.
func (x *index) addPack(name packName, size int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.packs[name.number]
	p.packName, p.size = name, max(p.size, roundToBlock(size))
	x.packs[name.number] = p
	x.waste++
}

// setMissing records whether a pack's file is missing.
func (x *index) setMissing(number uint32, missing bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p, ok := x.packs[number]; ok {
		p.missing = missing
		x.packs[number] = p
	}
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

// end returns the number of the last pack in the upper half, and its size in the lower.
func (x *index) end() (last uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.packs {
		last = max(last, uint64(p.number)<<32+uint64(p.size))
	}
	return last
}

func (x *index) packCount() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.packs)
}

func (x *index) wasteChanges() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.waste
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
