package fs

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A program hears that a disk or a quota is full from write(2), not only from the close that many do not look at. The answers to open, create
// and write tell where room is scarce; there bytes are taken in only while the cluster has reserved theirs. DESIGN.md, "No room".

const (
	// roomFresh is for how long a reservation is believed: half of its lease.
	roomFresh = 5 * time.Second
	// roomSpare is how many bytes are asked for beyond those that are needed, for the next writes.
	roomSpare = 32 << 20
	// roomPatience is for how long a write waits for an answer, and for how long none does after it has failed.
	roomPatience = 10 * time.Second
	// roomContest is for how long a writer waits for others to give back what they have to spare.
	roomContest = 3 * time.Second
	// roomLate is how long after a removal the disks have its room at the latest, as a rule.
	roomLate = 8 * time.Second
	// roomAgain is how often who waits for room, there or in memory, tries again; and how often reservations are renewed.
	roomAgain = 500 * time.Millisecond
	// largeAllocation is from how many bytes on fallocate asks whether they fit, also where room is not scarce.
	largeAllocation = 1 << 30
)

// freed notes that this mount has removed or overwritten something.
func (f *filesystem) freed() { f.freedAt.Store(time.Now().UnixNano()) }

// roomComes waits a moment, and reports true, if full disks may be about to get back what was freed; not for ever, to who has waited since a time.
func (f *filesystem) roomComes(ctx context.Context, since time.Time) bool {
	return time.Since(since) < 2*roomLate && time.Since(time.Unix(0, f.freedAt.Load())) < roomLate && pause(ctx, roomAgain)
}

// noRoom reports whether an error is that of full disks or a quota.
func noRoom(err error) bool {
	return object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota)
}

// rooms are the mount's reservations, by the directory at which they are made. Safe for concurrent use.
type rooms struct {
	mu  sync.Mutex // guards them all, and is taken last
	all map[object.InodeID]*room
}

// room is a reservation.
type room struct {
	in     object.InodeID
	asking chan struct{} // taken by who asks the cluster

	users   int       // writes that have it in hand
	credit  int64     // bytes of it that no write has taken
	asked   time.Time // for it
	coming  int64     // bytes that writes have taken, and not put into a layer yet
	took    time.Time // when the last one did
	refused time.Time // when a question did not get what it needed
	failed  time.Time // when the last one got no answer
}

// open is the reservation at a directory, until close.
func (rs *rooms) open(in object.InodeID) *room {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.all[in]
	if r == nil {
		if rs.all == nil {
			rs.all = map[object.InodeID]*room{}
		}
		r = &room{in: in, asking: make(chan struct{}, 1)}
		rs.all[in] = r
	}
	r.users++
	return r
}

// close says that the bytes that a write took are in a layer, or never will be.
func (rs *rooms) close(r *room, took int64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.users, r.coming = r.users-1, r.coming-took
}

// take takes bytes off the credit, if it has them. Else it tells whether the cluster has just said no, or nothing.
func (rs *rooms) take(r *room, bytes int64) (ok, refused, failed bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.credit < bytes || time.Since(r.asked) > roomFresh {
		return false, time.Since(r.refused) < roomAgain, time.Since(r.failed) < roomPatience
	}
	r.credit, r.coming, r.took = r.credit-bytes, r.coming+bytes, time.Now()
	return true, false, false
}

// fits refuses a write of length bytes that has no room at the cluster. The caller calls taken, also after an error, when the bytes are in
// the layer or never will be. Where the cluster cannot be asked the write is taken: who flushes hears of errors.
func (f *filesystem) fits(by caller, fl *file, off, length int64, tail bool) (taken func(), err error) {
	fl.mu.Lock()
	in, need, holes := fl.roomIn, length, false
	if in == 0 {
		fl.mu.Unlock()
		return func() {}, nil
	}
	if now := fl.look(); !tail && off < now.Size {
		if holes = fl.base.Blocks < fl.base.Size || now.Blocks < now.Size; !holes {
			need -= min(off+length, now.Size) - off
		}
	}
	fl.mu.Unlock()
	r, took, last := f.rooms.open(in), length, false
	taken = sync.OnceFunc(func() {
		if f.rooms.close(r, took); last {
			<-f.tight
		}
	})
	// What overwrites takes credit, too, as long as there is some: the node cannot tell, and takes it off the reservation.
	ok, refused, failed := f.rooms.take(r, length)
	if !ok && !failed && (need > 0 || !refused) {
		ctx, done := f.begin(by)
		_, ok, err = f.reserve(ctx, r, ask{bytes: length, spare: roomSpare})
		failed = err != nil
		done()
	}
	if ok {
		return taken, nil
	}
	if took = 0; failed || need <= 0 {
		return taken, nil
	}
	if err := f.flushInode(by, fl.ino); noRoom(err) {
		return taken, err
	}
	ctx, done := f.begin(by)
	defer done()
	select {
	case f.tight <- struct{}{}:
		last = true
	case <-ctx.Done():
		return taken, nil
	}
	f.claimRoom(ctx, in)
	if holes { // only the cluster knows where
		if first, err := f.b.Seek(ctx, fl.ino, off, 1, true); err == nil {
			need = off + length - first
		}
	}
	if need > 0 {
		took, err = f.lastRoom(ctx, r, need)
	}
	return taken, err
}

// mightFit refuses an allocation of length bytes that is more than the file has and df shows free together: programs
// allocate to hear of that before they begin. Where the cluster does not tell, the writes will.
func (f *filesystem) mightFit(by caller, fl *file, length int64) error {
	fl.mu.Lock()
	need, scarce := length-max(fl.look().Blocks, fl.base.Blocks), fl.roomIn != 0 // what was cut off may still count at the cluster
	fl.mu.Unlock()
	if need <= 0 || need < largeAllocation && !scarce {
		return nil
	}
	ctx, done := f.begin(by)
	defer done()
	for since := time.Now(); ; {
		switch u, err := f.b.StatFS(ctx, fl.ino); {
		case err != nil || uint64(need) <= u.FreeBytes:
			return nil
		case u.Quota:
			return syscall.EDQUOT
		case uint64(need) > u.TotalBytes || !f.roomComes(ctx, since):
			return syscall.ENOSPC
		}
	}
}

// lastRoom reserves bytes where that was refused once, and waits a little for room that may come. It returns how many it took.
func (f *filesystem) lastRoom(ctx context.Context, r *room, need int64) (took int64, full error) {
	for since := time.Now(); ; {
		got, ok, err := f.reserve(ctx, r, ask{bytes: need, growth: true})
		switch {
		case ok:
			return need, nil
		case err != nil:
			return 0, nil
		case got.Contested && time.Since(since) < roomContest && pause(ctx, rand.N(roomAgain/2)): // not in step with the other one
		case got.Quota:
			return 0, syscall.EDQUOT
		case !f.roomComes(ctx, since):
			return 0, syscall.ENOSPC
		}
	}
}

// ask is what a reservation shall have beside what is unsent.
type ask struct {
	bytes  int64 // that a write takes at once
	spare  int64
	growth bool // of what is unsent only that counts which makes files larger
}

// reserve sets a reservation anew; ok: it has all that is needed, and a.bytes are taken. Nobody else takes credit meanwhile: it may shrink.
func (f *filesystem) reserve(ctx context.Context, r *room, a ask) (got api.Reservation, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, roomPatience)
	defer cancel()
	select {
	case r.asking <- struct{}{}:
		defer func() { <-r.asking }()
	case <-ctx.Done():
		return got, false, ctx.Err()
	}
	if a.bytes > 0 {
		if ok, _, _ := f.rooms.take(r, a.bytes); ok { // who asked before has brought enough
			return got, true, nil
		}
	}
	f.rooms.mu.Lock()
	least := a.bytes + r.coming // first: what goes into a layer meanwhile counts once at least
	r.credit, r.asked = 0, time.Now()
	f.rooms.mu.Unlock()
	least += f.unsent(func(fl *file, bytes int64) int64 {
		switch {
		case fl.roomIn != r.in:
			return 0
		case a.growth:
			return min(bytes, max(0, fl.look().Blocks-fl.base.Blocks))
		}
		return bytes
	})
	got, err = f.b.Reserve(ctx, r.in, least, least+a.spare)
	f.rooms.mu.Lock()
	defer f.rooms.mu.Unlock()
	if r.failed = (time.Time{}); err != nil && !errors.Is(ctx.Err(), context.Canceled) { // a signal says nothing of the cluster
		r.failed = time.Now()
	}
	if ok = err == nil && got.Bytes >= least; !ok {
		r.refused = time.Now()
	} else if r.credit, r.coming = got.Bytes-least, r.coming+a.bytes; a.bytes > 0 {
		r.took = time.Now()
	}
	if least == 0 && r.users == 0 && (got.Bytes == 0 || err != nil) {
		delete(f.rooms.all, r.in)
	}
	return got, ok, err
}

// reserveUnsent sets a reservation to what is unsent. Where that is refused it asks for what makes files larger, as write(2) did when it
// took that: at another node than before there is no reservation that a refusal would leave.
func (f *filesystem) reserveUnsent(ctx context.Context, r *room, spare int64) (all, growth bool) {
	_, all, err := f.reserve(ctx, r, ask{spare: spare})
	if all || err != nil {
		return all, all
	}
	_, growth, _ = f.reserve(ctx, r, ask{growth: true})
	return false, growth
}

// reservesAgain is reserveUnsent for a file whose bytes a quota has refused: their reservation may have been at another node.
func (f *filesystem) reservesAgain(ctx context.Context, fl *file) (all, growth bool) {
	fl.mu.Lock()
	in := fl.roomIn
	fl.mu.Unlock()
	if in == 0 {
		return false, false
	}
	r := f.rooms.open(in)
	defer f.rooms.close(r, 0)
	return f.reserveUnsent(ctx, r, 0)
}

// renewRooms keeps reservations while they are needed, also at another node than before, and gives back what is to spare when the writes rest.
func (f *filesystem) renewRooms() {
	for pause(f.ctx, roomAgain) {
		spares := map[*room]int64{}
		f.rooms.mu.Lock()
		for _, r := range f.rooms.all {
			if spares[r] = 0; time.Since(r.took) < roomAgain {
				spares[r] = roomSpare
			}
		}
		f.rooms.mu.Unlock()
		for r, spare := range spares {
			f.reserveUnsent(f.ctx, r, spare) // what fails is asked for again
		}
	}
}

// unsent sums up what counts of the bytes that each file has in its layers. count is called with the file's lock held.
func (f *filesystem) unsent(count func(fl *file, bytes int64) int64) (sum int64) {
	for _, fl := range f.nodes.files() {
		fl.mu.Lock()
		bytes := fl.dirty.bytes
		if fl.flushing != nil {
			bytes += fl.flushing.bytes
		}
		sum += count(fl, bytes)
		fl.mu.Unlock()
	}
	return sum
}

// claimRoom sends the bytes of all files that grow in a bucket to their drafts, where the cluster counts them exactly.
func (f *filesystem) claimRoom(ctx context.Context, in object.InodeID) {
	for range 2 { // a job under way does not have what was written since
		var jobs []*flushJob
		for _, fl := range f.nodes.files() {
			fl.mu.Lock()
			needs := fl.roomIn == in && fl.look().Blocks > fl.base.Blocks
			if needs && fl.inFlight == nil && fl.dirty.bytes > 0 {
				f.spill(fl, true)
			}
			if needs && fl.inFlight != nil {
				jobs = append(jobs, fl.inFlight)
			}
			fl.mu.Unlock()
		}
		for _, job := range jobs {
			select {
			case <-job.done:
			case <-ctx.Done():
				return
			}
		}
	}
}

// hasRoom notes what an answer tells of the file's room.
func (fl *file) hasRoom(n *object.Inode) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.roomIn = cmp.Or(n.RoomIn, fl.roomIn)
}
