package chunk

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// balanceGap is by how much of their capacity two disks must differ before chunks move between them.
	balanceGap = 0.05
	// balanceStep is about the most bytes that are on two disks at a time.
	balanceStep = 64 << 20
	// balanceCopies is how many chunks are copied at a time, so that they share syncs.
	balanceCopies = 4
)

// Balance moves chunks from full disks to empty ones, until all are about equally full. It leaves the
// chunks that it cannot read to the scrub. It calls pace with the bytes that it is about to copy, and
// with 0 before it deletes old copies, and stops at its error. Calls must not overlap.
func (s *Store) Balance(ctx context.Context, pace func(ctx context.Context, bytes int64) error) error {
	if fills := s.fills(); len(fills) > 1 && simhook.Strikes(simhook.MoveBetweenDisks) {
		from, to := fills[len(fills)-1].disk, fills[0].disk
		return diskMove{s, from, to, pace}.run(ctx, newDonor(ctx, from).take(balanceStep))
	}
	donors, finished := map[*disk]*donor{}, map[[2]*disk]bool{}
	for ctx.Err() == nil {
		if _, err := s.Usage(); err != nil { // it measures the free space
			return object.WithOp(err, "chunk.balance", "", "")
		}
		from, to, ok := widestGap(s.fills(), finished)
		if !ok {
			return nil
		}
		if donors[from.disk] == nil {
			donors[from.disk] = newDonor(ctx, from.disk)
		}
		progress.Note(ctx)
		batch := donors[from.disk].take(from.surplusOver(to))
		err := diskMove{s, from.disk, to.disk, pace}.run(ctx, batch)
		if len(batch) == 0 || object.IsKind(err, object.KindNoSpace) {
			finished[[2]*disk{from.disk, to.disk}] = true
		} else if err != nil {
			return object.WithOp(err, "chunk.balance", "", "")
		}
	}
	return ctx.Err()
}

// KeepFree makes Balance leave so many bytes free on a device, for others that share it.
func (s *Store) KeepFree(device uint64, bytes int64) { s.keptFree.Store(&headroom{device, bytes}) }

type headroom struct {
	device uint64
	bytes  int64
}

// Imbalance estimates the bytes that Balance has yet to move.
func (s *Store) Imbalance() (bytes int64) {
	fills := s.fills()
	if _, _, ok := widestGap(fills, nil); !ok {
		return 0
	}
	var all fill
	for _, f := range fills {
		all.stored, all.capacity = all.stored+f.stored, all.capacity+f.capacity
	}
	for _, f := range fills {
		bytes += max(f.stored-int64(all.ratio()*float64(f.capacity)), 0)
	}
	return bytes
}

// fill is how full a disk is. Its capacity is what chunks take or could take, so other programs'
// files do not count.
type fill struct {
	disk             *disk
	stored, capacity int64
}

func (f fill) ratio() float64 { return float64(f.stored) / float64(f.capacity) }

// surplusOver returns the bytes whose move would make two disks equally full. No step moves more, so
// chunks never move back and forth.
func (f fill) surplusOver(to fill) int64 {
	both := fill{stored: f.stored + to.stored, capacity: f.capacity + to.capacity}
	return f.stored - int64(both.ratio()*float64(f.capacity))
}

// fills returns the disks that take writes and whose sizes are known, the emptiest first. It reads no
// disk.
func (s *Store) fills() (list []fill) {
	for _, d := range s.disks() {
		f, reserve := fill{disk: d, stored: d.size()}, s.opts.Reserve
		if h := s.keptFree.Load(); h != nil && h.device == d.device {
			reserve = max(reserve, h.bytes)
		}
		f.capacity = f.stored + max(int64(d.free.Load())-reserve, 0)/int64(max(d.sharers.Load(), 1))
		if f.capacity > 0 && d.takesWrites() && d.files.catalog.Load().complete.Load() {
			list = append(list, f)
		}
	}
	slices.SortStableFunc(list, func(a, b fill) int { return cmp.Compare(a.ratio(), b.ratio()) })
	return list
}

// widestGap picks the fullest disk, and the emptiest on another device. It passes over the finished pairs.
func widestGap(fills []fill, finished map[[2]*disk]bool) (from, to fill, ok bool) {
	for _, from := range slices.Backward(fills) {
		for _, to := range fills {
			if from.ratio()-to.ratio() > balanceGap && from.disk.device != to.disk.device && !finished[[2]*disk{from.disk, to.disk}] {
				return from, to, true
			}
		}
	}
	return from, to, false
}

// donor hands out the chunks of a disk in the order in which a scrub reads them, each once.
type donor struct {
	next    source // a page of files or a pack at a time, with the space that each chunk takes
	pending []entry
}

func newDonor(ctx context.Context, d *disk) *donor {
	packs := d.packs.index.Load().packsWhere(func(p packInfo) bool { return p.live != 0 })
	slices.SortFunc(packs, func(a, b packInfo) int { return cmp.Compare(a.number, b.number) })
	files := d.files.catalog.Load().all()
	return &donor{next: func() ([]entry, error) {
		if list, _ := files(); len(list) > 0 { // after an error, the packs can still move
			return list, nil
		}
		for len(packs) > 0 && ctx.Err() == nil {
			list := d.packs.recordsIn(packs[0].number)
			if packs = packs[1:]; len(list) > 0 {
				return list, nil
			}
		}
		return nil, nil
	}}
}

// recordsIn returns the records that a scan of a pack finds, each with its span as its size.
func (ps *packSet) recordsIn(number uint32) (list []entry) {
	f, err := ps.index.Load().openPack(OpCompact, number, os.O_RDONLY)
	if err != nil {
		return nil
	}
	defer f.Close()
	found, _ := f.scan(0)
	for _, m := range found.markers {
		list = append(list, entry{m.id, location{size: uint32(m.span())}})
	}
	return list
}

// take returns one step's chunks, of up to so many bytes. They are all of one pack if they are in one,
// which spares compaction a half-empty pack.
func (d *donor) take(limit int64) (batch []entry) {
	if len(d.pending) == 0 {
		d.pending, _ = d.next()
	}
	for bytes := int64(0); len(d.pending) > 0 && bytes < balanceStep; {
		if bytes += int64(d.pending[0].size); bytes > limit {
			break
		}
		batch, d.pending = append(batch, d.pending[0]), d.pending[1:]
	}
	return batch
}

// diskMove moves chunks between two disks. storage/DESIGN.md has its steps.
type diskMove struct {
	*Store
	from, to *disk
	pace     func(context.Context, int64) error
}

func (m diskMove) run(ctx context.Context, batch []entry) error {
	copied := make([]bool, len(batch))
	copies, gctx := errgroup.WithContext(ctx)
	copies.SetLimit(balanceCopies)
	for i, e := range batch {
		copies.Go(func() (err error) {
			if err = m.pace(gctx, int64(e.size)); err == nil {
				copied[i], err = m.copy(gctx, e.id)
			}
			return failed("chunk.balance", e.id, err)
		})
	}
	copyErr := copies.Wait()
	var ids []object.ChunkID
	for i, e := range batch {
		if copied[i] {
			ids = append(ids, e.id)
		}
	}
	if err := m.lookups.awaitEarlier(ctx); err != nil {
		return cmp.Or(copyErr, err)
	}
	for some := range slices.Chunk(ids, maxLocked) {
		if err := m.pace(ctx, 0); err != nil {
			return cmp.Or(copyErr, err)
		}
		if err := m.deleteOld(ctx, some); err != nil {
			return errors.Join(copyErr, err)
		}
	}
	return copyErr
}

// copy reports whether the new disk has a durable copy of a chunk, and has read it back.
func (m diskMove) copy(ctx context.Context, id object.ChunkID) (bool, error) {
	g, err := m.hold(ctx, id)
	if err != nil {
		return false, err
	}
	defer g.release()
	f, err := m.openOn(m.from, id)
	if err != nil {
		return false, nil
	}
	defer f.Close()
	info, err := m.check(ctx, m.to, id) // an interrupted move may have left it
	if object.IsKind(err, object.KindNotFound) {
		data, readErr := m.readWhole(f)
		if readErr != nil {
			return false, nil
		}
		if err = m.write(ctx, id, data, f.sha); err == nil {
			info, err = m.check(ctx, m.to, id)
		}
	}
	if err == nil {
		err = m.to.settleCopy(ctx, id)
	}
	if !m.absorb(m.to, err) && object.IsKind(err, object.KindCorrupt) {
		err = errors.Join(err, g.moveAway(ctx, m.to, err)) // or readers might meet it first
	}
	return err == nil && info.SHA256 == f.sha, err
}

func (m diskMove) write(ctx context.Context, id object.ChunkID, data []byte, sha [32]byte) error {
	whole, err := newContent([][]byte{data})
	if err != nil {
		return err
	}
	enc, err := m.encode(whole, m.compressionFor(id))
	if err != nil {
		return err
	}
	defer enc.release()
	_, err = m.putOn(ctx, m.to, id, enc, func() [32]byte { return sha })
	return err
}

// deleteOld deletes the old copies of the chunks that the new disk still has. A drain of that disk,
// which may have relied on an old copy, has either ended its writes by now or waits for these locks.
func (m diskMove) deleteOld(ctx context.Context, ids []object.ChunkID) error {
	unlock, err := m.locks.lockAll(ctx, ids)
	if err != nil {
		return err
	}
	defer unlock()
	ids = slices.DeleteFunc(slices.Clone(ids), func(id object.ChunkID) bool {
		has, _ := m.to.has(id)
		return !has
	})
	if len(ids) == 0 || !m.to.takesWrites() || !m.from.takesWrites() {
		return nil
	}
	simhook.Reach(simhook.ChunkChangedDisk)
	_, err = m.removeFrom(m.from, ids)
	for _, id := range ids {
		m.files.evict(id)
	}
	return err
}
