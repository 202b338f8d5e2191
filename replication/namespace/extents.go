package namespace

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// addExtents files extents under a content, shifted by off, with a reference
// on each chunk; it returns the bytes they hold. taken: the transaction that
// this entry decides took one reference at the owner for each foreign chunk.
func (s *state) addExtents(c object.ContentID, list []object.Extent, off int64, taken bool) (bytes int64) {
	seen := map[object.ChunkID]bool{}
	for _, e := range list {
		e.Offset += off
		e.Born, e.Written = s.index, 0
		s.store(extentKey(c, e.Offset), &e)
		s.refExtent(&e, taken && !seen[e.Chunk])
		if e.Data == nil && e.Chunk.Owner != s.part {
			seen[e.Chunk] = true
		}
		bytes += e.Length
	}
	return bytes
}

// refLocal counts one more reference on a chunk owned here. What the record
// lacks (it may be older than the field) is taken from the reference.
func (s *state) refLocal(c ChunkRef) {
	rec := chunkRec{Length: c.Length, Scheme: c.Scheme}
	s.loadChunkToStore(c.ID, &rec)
	if rec.Refs++; len(rec.SHA256) == 0 {
		rec.SHA256 = c.SHA256
	}
	s.store(chunkTail(keyChunk, c.ID), &rec)
}

// refExtent counts one more extent that names a chunk.
func (s *state) refExtent(e *object.Extent, taken bool) {
	switch {
	case e.Data != nil:
	case e.Chunk.Owner == s.part:
		s.refLocal(RefOf(e))
	default:
		var rec foreignRec
		s.load(foreignKey(e.Chunk), &rec)
		rec.Refs++
		if taken {
			rec.Held++
		}
		s.store(foreignKey(e.Chunk), &rec)
	}
}

// unref counts one extent less. A local chunk without references is released;
// the references kept for us at a foreign owner become debts, gathered in owed.
func (s *state) unref(e *object.Extent, owed map[object.PartitionID][]object.ChunkID) {
	switch {
	case e.Data != nil:
	case e.Chunk.Owner == s.part:
		s.unrefLocal(e.Chunk)
	default:
		var rec foreignRec
		if !s.load(foreignKey(e.Chunk), &rec) {
			return
		}
		if rec.Refs--; rec.Held > rec.Refs { // at most one for each extent that goes
			rec.Held--
			owed[e.Chunk.Owner] = append(owed[e.Chunk.Owner], e.Chunk)
		}
		if rec.Refs == 0 {
			s.drop(foreignKey(e.Chunk))
			return
		}
		s.store(foreignKey(e.Chunk), &rec)
	}
}

func (s *state) unrefLocal(id object.ChunkID) {
	var rec chunkRec
	key := chunkTail(keyChunk, id)
	if !s.load(key, &rec) {
		s.noteCountsChanged()
		return
	}
	if rec.Refs > 1 {
		rec.Refs--
		s.store(key, &rec)
		return
	}
	s.drop(key)
	if key = chunkTail(keyRelease, id); rec.Scheme == object.DefaultScheme {
		s.storeRaw(key, []byte{})
	} else {
		s.store(key, &releaseRec{Scheme: rec.Scheme})
	}
	s.garbage = true
}

// overlapping is the extents of a content that touch [from, to), in order, up
// to limit of them.
func (s *state) overlapping(c object.ContentID, from, to int64, limit int) []object.Extent {
	var list []object.Extent
	data := 0
	if before, ok := s.extentBefore(c, from); ok && before.End() > from {
		list = append(list, before)
	}
	s.scan(extentKey(c, from), extentKey(c, to), func(_, v []byte) bool {
		var e object.Extent
		if err := codec.dec.Unmarshal(v, &e); err != nil {
			s.fail(err)
			return false
		}
		list = append(list, e)
		data += len(e.Data)
		return len(list) < limit && data <= maxReplacedData
	})
	return list
}

// extentBefore is the last extent that starts before off.
func (s *state) extentBefore(c object.ContentID, off int64) (e object.Extent, ok bool) {
	if s.err != nil || off <= 0 {
		return e, false
	}
	err := s.txn.Descend(extentKey(c, 0), extentKey(c, off), func(_, v []byte) (bool, error) {
		ok = true
		return false, codec.dec.Unmarshal(v, &e)
	})
	if err != nil {
		s.fail(err)
		return e, false
	}
	return e, ok
}

// maxReplaced and maxReplacedData bound how many extents one entry may
// replace, and how many bytes those may hold inside the metadata: each is
// written again as retired. The most of both together is some 2 MB, and has to
// fit a transaction of the store (TestLargestChangeFitsTheStore).
const (
	maxReplaced     = 4096
	maxReplacedData = 1 << 20
)

// scattered reports whether a list of overlapping extents is too much for one entry.
func scattered(list []object.Extent) bool {
	data := 0
	for _, e := range list {
		data += len(e.Data)
	}
	return len(list) > maxReplaced || data > maxReplacedData
}

func tooScattered(list []object.Extent) *Result {
	return &Result{Failed: true, Kind: object.KindTooLarge, Message: "the range spans too many small extents: change a smaller one",
		Scattered: true, Pieces: len(Covered(list, 0)) > maxReplaced/2}
}

// cut takes ranges, which are in order, out of a file's content: the extents that touch them
// are retired under this entry's index, for readers that pinned an earlier one, and
// what sticks out of the ranges is filed anew. It returns the bytes that are gone.
func (s *state) cut(r *inodeRec, list []object.Extent, ranges ...Piece) (gone int64) {
	c, preserved := r.I.Content, len(s.covers.preserving(r)) > 0
	for _, e := range list {
		s.drop(extentKey(c, e.Offset))
		retired := retiredRec{Extent: e}
		if preserved {
			e.Written = writtenAt(&e)
		}
		at, lost := e.Offset, int64(0)
		for _, p := range ranges {
			if p.To <= e.Offset || p.From >= e.End() {
				continue
			}
			if at < p.From {
				s.refile(c, e.Piece(at, p.From))
			}
			at = min(e.End(), p.To)
			lost += at - max(e.Offset, p.From)
		}
		if at < e.End() {
			s.refile(c, e.Piece(at, e.End()))
		}
		if gone += lost; preserved {
			retired.Remaining = e.Length - lost
		}
		s.store(retiredKey(c, s.index, e.Offset), &retired)
	}
	s.retire(r, garbageSplice)
	return gone
}

func (s *state) refile(c object.ContentID, e object.Extent) {
	e.Born = s.index
	s.store(extentKey(c, e.Offset), &e)
	s.refExtent(&e, false)
}

// trashed files a piece of garbage.
func (s *state) trashed(g garbageRec) {
	s.store(garbageKey(s.index, s.trash), &g)
	s.garbage = true
	s.trash++
}

// retire files an inode, its content or the extents that this entry has replaced as garbage.
func (s *state) retire(r *inodeRec, what garbageKind) {
	s.trashed(garbageRec{Inode: r.I.ID, Content: r.I.Content, What: what, Buckets: s.covers.preserving(r)})
}

// reclaimStep bounds the extents that one Reclaim entry drops, and reclaimPreserved the bytes that
// it moves to the history of snapshots.
const (
	reclaimStep      = 512
	reclaimPreserved = 256 << 10
)

// maxOwed bounds the partitions that one entry comes to owe something.
const maxOwed = 200

// reclaim works on garbage. The proposer made sure that no lease needs it.
func (s *state) reclaim(c *Reclaim) *Result {
	left := reclaimStep
	spared := false
	owed := map[object.PartitionID][]object.ChunkID{}
	for _, item := range c.Items {
		if s.kept(item, c.Seen) {
			spared = true
			continue
		}
		if left = s.reclaimOne(item, left, owed); left == 0 || s.preserved > reclaimPreserved {
			left = 0
			break
		}
	}
	s.owedRefs(owed)
	return &Result{Done: left > 0, Partial: spared}
}

// kept reports whether a piece of garbage is an inode that was kept after its
// proposer looked, or that has a parked reference.
func (s *state) kept(item Garbage, seen uint64) bool {
	var g garbageRec
	if seen == 0 || !s.load(garbageKey(item.At, item.Ord), &g) || g.What != garbageInode {
		return false
	}
	r := s.inode(g.Inode)
	return r != nil && (r.Kept > seen || r.I.Nlink == 0 && s.has(parkedKey(g.Inode)))
}

func (s *state) keep(c *Keep) *Result {
	for _, id := range c.Inodes {
		if r := s.inode(id); r != nil {
			r.Kept, r.MayBeOpen = s.index, r.MayBeOpen || r.Unlinked && s.countsUnfinished()
			s.storeInode(r)
		}
	}
	return &Result{}
}

// reclaimOne drops up to left extents of a piece of garbage, and the piece
// itself when nothing is left of it. It returns what remains of left.
func (s *state) reclaimOne(item Garbage, left int, owed map[object.PartitionID][]object.ChunkID) int {
	var g garbageRec
	key := garbageKey(item.At, item.Ord)
	if !s.load(key, &g) {
		return left
	}
	if g.What == garbageInode {
		s.reclaimInode(key, &g)
	} else if r := s.inode(g.Inode); r != nil && r.Gone < item.At {
		r.Gone = item.At
		s.storeInode(r)
	}
	if !g.Content.IsZero() {
		g.Until = max(g.Until, item.At)
		if g.What == garbageSplice {
			left = s.dropExtents(&g, be64(retiredPrefix(g.Content), item.At), left, owed)
		} else {
			left = s.dropExtents(&g, append([]byte{keyExtent}, g.Content[:]...), left, owed)
			left = s.dropExtents(&g, retiredPrefix(g.Content), left, owed)
		}
	}
	if left == 0 {
		return 0
	}
	s.drop(key)
	return left - 1
}

// reclaimInode drops the inode in the first step, so that who comes later finds
// it gone rather than its content in pieces. The content is the one it has now:
// an unlinked file that was open may have got another since.
func (s *state) reclaimInode(key []byte, g *garbageRec) {
	r := s.inode(g.Inode)
	if r == nil {
		return
	}
	if r.I.Nlink > 0 { // it was made without a name and got one, or a recount has found one
		g.Content = object.ContentID{}
		return
	}
	if g.Content, g.Buckets = r.I.Content, s.covers.preserving(r); len(g.Buckets) > 0 {
		g.Until = r.I.Change // a file that was made without a name may have had one since
	}
	s.store(key, g)
	s.dropInline(r)
	s.dropInode(r)
	s.forgetLocks(g.Inode)
}

// dropExtents drops up to left extents of g whose keys start with prefix.
func (s *state) dropExtents(g *garbageRec, prefix []byte, left int, owed map[object.PartitionID][]object.ChunkID) int {
	var keys [][]byte
	if left == 0 {
		return 0
	}
	s.scan(prefix, after(prefix), func(k, v []byte) bool {
		var e retiredRec
		if !s.decode(k, v, &e) {
			return false
		}
		until := g.Until
		if k[0] == keyRetired {
			until = binary.BigEndian.Uint64(k[len(k)-16:])
		}
		keys = append(keys, append([]byte(nil), k...))
		if !s.preserveExtent(g, &e, until) {
			s.unref(&e.Extent, owed)
		}
		return len(keys) < left && len(owed) < maxOwed && s.preserved <= reclaimPreserved
	})
	if len(owed) == maxOwed || s.preserved > reclaimPreserved {
		left = len(keys) // the rest with the next entry: debts of one entry are numbered in a byte
	}
	for _, k := range keys {
		s.drop(k)
	}
	return left - len(keys)
}

// owedRefs turns references to be dropped elsewhere into debts, in partition order.
func (s *state) owedRefs(owed map[object.PartitionID][]object.ChunkID) {
	for p := object.PartitionID(0); p < object.MaxPartitions && len(owed) > 0; p++ {
		if ids := owed[p]; ids != nil {
			s.owe(p, &Decide{DropRefs: &DropRefs{Chunks: ids}})
			delete(owed, p)
		}
	}
}

func (s *state) dropRefs(c *DropRefs) *Result {
	for _, id := range c.Chunks {
		s.unrefLocal(id)
	}
	return &Result{}
}

func (s *state) released(c *Released) *Result {
	for _, id := range c.Chunks {
		if id.Owner == s.part {
			s.drop(chunkTail(keyRelease, id))
		}
	}
	return &Result{}
}

func (s *state) refuseUpload(c *RefuseUpload) *Result {
	s.storeRaw(refusedKey(c.Upload), []byte{})
	return &Result{}
}

// stage adds extents to a content that belongs to no inode yet.
func (s *state) stage(c *Stage) *Result {
	b := &c.Body
	if len(b.Extents) > MaxExtents {
		return failf(object.KindInvalid, "too many extents in one entry")
	}
	if bad := s.checkExtents(b.Extents, b.Existing); bad != nil {
		return bad
	}
	rec := stagedRec{Owner: c.Owner}
	if !s.load(stagedKey(b.Content), &rec) && b.Staged {
		return s.lostBody("the staged content was discarded")
	}
	rec.Size += s.addExtents(b.Content, b.Extents, 0, true)
	s.store(stagedKey(b.Content), &rec)
	return &Result{}
}

func (s *state) unstage(c *Unstage) *Result {
	if s.has(stagedKey(c.Content)) {
		s.drop(stagedKey(c.Content))
		s.trashed(garbageRec{Content: c.Content, What: garbageContent})
	}
	return &Result{}
}

func sortExtents(list []object.Extent) {
	slices.SortFunc(list, func(a, b object.Extent) int { return cmp.Compare(a.Offset, b.Offset) })
}
