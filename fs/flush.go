package fs

import (
	"bytes"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxSending bounds the write requests under way, over all files.
const maxSending = 8

// flushJob is one flush of one file. Jobs run on their own, so that a signal
// ends the wait for one but never tears a write apart.
type flushJob struct {
	done   chan struct{}
	err    error  // read it after done
	settle bool   // it only finds out what came of an earlier one; what is dirty is sent by the next
	more   bool   // its answer called for another change; read it after done
	spill  bool   // it only frees memory: the file is not to show what it sends
	share  *share // with spill: to be copied behind that
	void   bool   // the session whose changes it sends is over: no request begins. Under leases.mu and the file's lock
}

// flush sends everything that is dirty when it is called and returns when that
// is durable. It may be called without any lock only. When ctx ends the wait
// ends, the flush does not.
func (f *filesystem) flush(ctx context.Context, fl *file) error {
	fl.wanted.Add(1)
	defer fl.wanted.Add(-1)
	for since, renewed := time.Now(), false; ; {
		fl.mu.Lock()
		job, ours := fl.inFlight, false
		if job == nil {
			if !fl.isDirty() {
				fl.mu.Unlock()
				return nil
			}
			job, ours = f.launchAll(fl), true
		}
		fl.mu.Unlock()
		select {
		case <-job.done:
			if ours && object.IsKind(job.err, object.KindNoSpace) && f.roomComes(ctx, since) {
				continue
			}
			if ours && object.IsKind(job.err, object.KindQuota) && !renewed && fl.dirtyBytes() > 0 { // else they were given up: another flush would say that all is well
				renewed = true
				if _, growth := f.reservesAgain(ctx, fl); growth {
					continue
				}
			}
			if ours && (job.err != nil || !job.settle && !job.more) {
				return job.err
			}
			// What another's job could not send is dirty again: try it ourselves.
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// dirtyBytes is how many bytes wait for a flush.
func (fl *file) dirtyBytes() int64 {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.dirty.bytes
}

// confirm is flush for those who ask for durability: they hear, once, of
// appended bytes that an earlier flush lost, which nobody may have waited for. told
// is the mark of whoever asks, under the file's lock: as in the kernel's errseq
// every open hears of each loss, whatever another one was told.
func (f *filesystem) confirm(ctx context.Context, fl *file, told *uint64) error {
	err := f.flush(ctx, fl)
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.losses > *told {
		*told, fl.told = fl.losses, fl.losses
		return fl.lost
	}
	return err
}

// launchAll starts a flush of the whole dirty layer; where it is open what came
// of a truncation, it starts with that, and only that. The lock is held, nothing
// is in flight.
func (f *filesystem) launchAll(fl *file) *flushJob {
	if s := fl.unsure; s != nil {
		job := &flushJob{done: make(chan struct{}), settle: true}
		fl.inFlight = job
		go func() {
			job.err = s.settle()
			f.finish(fl, s, job)
		}()
		return job
	}
	l := fl.dirty
	fl.dirty = newLayer()
	return f.launch(fl, l, &flushJob{})
}

// launch starts a flush of l, which is not part of the dirty layer any more.
func (f *filesystem) launch(fl *file, l *layer, job *flushJob) *flushJob {
	job.done = make(chan struct{})
	fl.flushing, fl.inFlight = l, job
	base := fl.base
	go func() {
		s := &sender{f: f, fl: fl, l: l, job: job, base: base, sent: make([]bool, len(l.extents))}
		job.err = s.run()
		if object.IsKind(job.err, object.KindStale) && job.share == nil && fl.drafted() != nil {
			f.dropChanges(fl, job.err, func(h *handle) bool { return h.write }) // the rest of a change is no file
		}
		f.finish(fl, s, job)
	}()
	return job
}

// finish drops the layer that was sent, or puts what was not sent back under
// what was written meanwhile. Where it is open whether a truncation was made, the
// layer stays as it is: the next flush finds out.
func (f *filesystem) finish(fl *file, s *sender, job *flushJob) {
	fl.mu.Lock()
	fl.inFlight = nil
	var freed, sent int64
	again := fl.opens > 0 && !job.void
	switch {
	case s.unsure != nil && again:
		fl.unsure, fl.dirtyAt = s, time.Now() // tried again after another delay
	case (job.err != nil || job.settle) && again:
		freed = fl.rejoin(s)
	default:
		freed, sent = fl.flushing.memory, fl.flushing.bytes
		for _, e := range fl.flushing.extents {
			f.pieces.give(e.data) // readers copy under the lock, and the requests are over
		}
		fl.flushing, fl.unsure = nil, nil
		if s.unsure != nil {
			s.unsure.kept.Done()
		}
	}
	if job.err == nil {
		fl.waitingSince.Store(nil)
	}
	job.more = job.err == nil && f.killLate(fl) && !job.spill
	if job.spill && job.err == nil {
		if fl.spilled += sent; fl.spilled >= pieceSize || job.share != nil { // its writer is in the middle of something
			fl.spilled, fl.dirtyAt = 0, time.Now()
		}
	}
	if s.lost != nil {
		fl.lost = s.lost
		fl.losses++
	}
	fl.mu.Unlock()
	f.wmem.put(freed)
	if job.more {
		f.notes.tell(note{ino: fl.ino}, always) // it may have the mode that others set
	}
	if s.lost != nil {
		f.nodes.cacheMoved(fl.ino, 0, 0)
		f.notes.pages(fl.ino) // the kernel's hold what may not be in the file
		f.log.Error("whether appended bytes reached the file is unknown, and they are not sent twice; look at its end, and append again what is missing",
			"inode", fl.ino, "error", s.lost)
	}
	if job.err != nil {
		f.failures.Add(1)
		f.log.Warn("a flush failed; what the cluster may lack is sent again until the file is closed", "inode", fl.ino, "error", job.err)
	}
	close(job.done)
}

// rejoin puts what a sender did not send of the flushing layer back under the
// dirty one, and returns by how many bytes both are smaller together. The lock
// is held.
func (fl *file) rejoin(s *sender) (freed int64) {
	l := fl.flushing
	fl.flushing, fl.unsure = nil, nil
	if s.unsure != nil {
		s.unsure.kept.Done()
	}
	if s.all {
		return l.memory
	}
	for i := range l.extents {
		l.extents[i].sent = s.sent[i]
	}
	if p := s.partial; p.bytes > 0 {
		l.extents[p.extent] = l.extents[p.extent].rest(p.bytes)
	}
	if s.cutDone {
		l.cut = -1 // what is behind it now is not ours to cut
	}
	if s.grown {
		l.grow = 0
	}
	before := l.memory + fl.dirty.memory
	fl.dirty = l.over(fl.dirty)
	fl.dirtyAt = time.Now()
	return before - fl.dirty.memory
}

// void drops every change that was not sent: the locks under which it was made are
// over, or its draft is gone. Who asks for durability hears of it. It returns how much smaller
// the layers are. leases.mu and the file's lock are held.
func (fl *file) void(why error) (freed int64) {
	if !fl.isDirty() {
		return 0
	}
	freed = fl.dirty.memory
	fl.dirty, fl.draft = newLayer(), nil
	if fl.inFlight != nil {
		fl.inFlight.void = true
	} else if fl.unsure != nil {
		freed += fl.flushing.memory
		fl.unsure.unsure.kept.Done()
		fl.flushing, fl.unsure = nil, nil
	}
	fl.lost = why
	fl.losses++
	return freed
}

// dropChanges drops the changes of a file that were not sent, and has those of its handles
// fail from now on that counted on them; counted is called under the file's lock.
func (f *filesystem) dropChanges(fl *file, why error, counted func(*handle) bool) {
	handles := f.handles.files()
	f.leases.mu.Lock()
	fl.mu.Lock()
	for _, h := range handles {
		if h.f == fl && counted(h) {
			h.locks.lost.Store(true)
		}
	}
	f.wmem.put(fl.void(why))
	fl.mu.Unlock()
	f.leases.mu.Unlock()
	f.nodes.cacheMoved(fl.ino, 0, 0)
	f.notes.pages(fl.ino)
	f.log.Error("what was written to a file since its last flush cannot be stored, and is dropped: open it, and write that again", "inode", fl.ino, "error", why)
}

// flushInode is flush for who need not have the file open.
func (f *filesystem) flushInode(by caller, ino object.InodeID) error {
	fl := f.nodes.file(ino)
	if fl == nil {
		return nil
	}
	ctx, stop := f.waiting(by)
	defer stop()
	return f.flush(ctx, fl)
}

// flushRenamed flushes the files that a rename is about to move. That costs a question while
// any file has changes. Want of room keeps no file from a name that is free: a log is rotated then.
func (f *filesystem) flushRenamed(by caller, from, to spot, exchange bool) error {
	if !slices.ContainsFunc(f.nodes.files(), func(fl *file) bool {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		return fl.isDirty()
	}) {
		return nil
	}
	find := func(at spot) (*object.Inode, error) {
		ctx, done := f.begin(by)
		defer done()
		return f.b.Lookup(ctx, at.dir, at.name)
	}
	n, err := find(from)
	if err == nil {
		err = f.flushInode(by, n.ID)
	}
	switch {
	case err == nil && exchange:
		return f.flushRenamed(by, to, from, false)
	case noRoom(err):
		if _, there := find(to); gone(there) {
			return nil
		}
	}
	return err
}

// writeback sends what has been dirty for a while, so that a file that stays
// open is not kept from the others for ever.
func (f *filesystem) writeback() {
	tick := time.NewTicker(max(min(f.o.WritebackDelay, f.o.OverwriteDelay)/4, 10*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-f.ctx.Done():
			return
		case now := <-tick.C:
			for _, fl := range f.nodes.files() {
				fl.mu.Lock()
				delay := f.o.WritebackDelay
				if fl.overwrites() {
					delay = f.o.OverwriteDelay
				}
				if fl.inFlight == nil && fl.isDirty() && now.Sub(fl.dirtyAt) >= delay {
					f.launchAll(fl)
				}
				fl.mu.Unlock()
			}
		}
	}
}

// sender sends one layer. base is the cluster's record as it is known.
type sender struct {
	f       *filesystem
	fl      *file
	l       *layer
	job     *flushJob
	base    *object.Inode
	sent    []bool
	partial struct{ extent, bytes int } // how much the cluster has of a split append that was then refused
	cutDone bool                        // the cluster has made the layer's cut
	grown   bool                        // and the file as long as a truncate behind that did
	all     bool                        // the cluster has everything
	split   bool                        // the layer is too large for one request, although it is one extent
	lost    error                       // of an append that may or may not have happened
	unsure  *unsure
}

// unsure is a request that sets the size and may or may not have happened. Made
// again it would cut what others appended in between.
type unsure struct {
	kept Kept
	done *bool // of the sender: what is true if it happened
}

// direct sends the layer straight to the file: first what cuts it, then the extents,
// several at a time, then the appended ones in order; the last of all carries the
// attributes.
func (s *sender) direct() error {
	attr := s.l.pending()
	if cut := s.l.cut; cut >= 0 && len(s.l.extents) == 0 && s.l.end == cut {
		attr.Size = &cut
		return s.resize(attr, &s.all)
	}
	whole, err := s.cut()
	if err != nil {
		return err
	}
	reach := s.base.Size
	var plain, tails []int
	for i, e := range s.l.extents {
		if e.tail {
			tails = append(tails, i)
		} else {
			plain = append(plain, i)
			reach = max(reach, e.end())
		}
	}
	size := s.l.grow
	grow := !whole && size > reach
	last := -1 // the extent that carries the attributes
	switch {
	case len(tails) > 0:
		last, tails = tails[len(tails)-1], tails[:len(tails)-1]
	case len(plain) > 0 && !grow:
		last, plain = plain[len(plain)-1], plain[:len(plain)-1]
	}
	if err := sideBySide(plain, func(i int) error { return s.write(i, api.WriteOptions{}, false) }); err != nil {
		return err
	}
	if grow && last < 0 {
		attr.Size = &size
	} else if grow { // appended behind it
		if err := s.resize(api.SetAttr{Size: &size}, &s.grown); err != nil {
			return err
		}
	}
	if err := s.tails(tails); err != nil {
		return err
	}
	if last >= 0 {
		alone := len(plain)+len(tails) == 0
		return s.write(last, api.WriteOptions{Attr: attr, Truncate: whole}, alone)
	}
	switch {
	case attr.Size != nil:
		return s.resize(attr, &s.all)
	case attr.IsZero():
		return nil
	}
	return s.request(func(ctx context.Context) error { return s.setAttr(ctx, attr) })
}

// request sends one that may be made again when it fails.
func (s *sender) request(send func(ctx context.Context) error) error {
	ctx, done := s.f.begin(caller{})
	defer done()
	ctx, kept, err := s.keep(ctx)
	if err != nil {
		return err
	}
	defer kept.Done()
	return send(ctx)
}

// keep is the cluster's, but fails when the layer is not to be sent any more.
func (s *sender) keep(ctx context.Context) (context.Context, Kept, error) {
	s.f.leases.mu.RLock()
	defer s.f.leases.mu.RUnlock()
	if s.job.void {
		return nil, nil, errLocksLost
	}
	ctx, kept := s.f.b.Keep(ctx)
	return ctx, kept, nil
}

// cut ends the file where the layer says, unless one write does it in passing:
// whole is true then. The size that we know does not matter: others may have
// written since.
func (s *sender) cut() (whole bool, err error) {
	if s.l.cut < 0 {
		return false, nil
	}
	if s.l.endsByWrite() {
		return true, nil
	}
	size := s.l.cut
	return false, s.resize(api.SetAttr{Size: &size}, &s.cutDone)
}

func (s *sender) setAttr(ctx context.Context, a api.SetAttr) error {
	n, err := s.f.b.SetAttr(ctx, s.fl.ino, a)
	if err != nil {
		return err
	}
	s.learned(n, 0)
	return nil
}

// resize is setAttr with a size. done is set when it happened, maybe only after
// it was settled.
func (s *sender) resize(a api.SetAttr, done *bool) error {
	return s.once(done, func(ctx context.Context) error { return s.setAttr(ctx, a) })
}

// once sends a request that must not happen twice, under a token that outlives
// the call where what came of it is not known.
func (s *sender) once(done *bool, send func(ctx context.Context) error) error {
	ctx, end := s.f.begin(caller{})
	defer end()
	ctx, kept, err := s.keep(ctx)
	if err != nil {
		return err
	}
	err = send(ctx)
	refused := object.IsKind(err, object.KindPrecondition) // judged where it is applied, also for an earlier attempt
	if err != nil && !refused && (outcomeUnknown(err) || kept.Unheard()) {
		s.unsure = &unsure{kept: kept, done: done}
		return err
	}
	kept.Done()
	*done = err == nil
	return err
}

// settle finds out what came of the request that the last flush was unsure of.
func (s *sender) settle() error {
	ctx, end := s.f.begin(caller{})
	defer end()
	n, _, happened, err := s.unsure.kept.Settle(ctx, s.fl.ino)
	if err != nil {
		return err
	}
	s.unsure.kept.Done()
	*s.unsure.done, s.unsure = happened, nil
	if happened {
		s.learned(n, 0)
	}
	return nil
}

// sideBySide sends extents that have a place, several at a time. After an error no
// more are begun: each might wait for a timeout of its own.
func sideBySide[E any](extents []E, send func(E) error) error {
	g, failed := errgroup.WithContext(context.Background())
	g.SetLimit(maxSending)
	for _, e := range extents {
		g.Go(func() error {
			if failed.Err() != nil {
				return nil
			}
			return send(e)
		})
	}
	return g.Wait()
}

// inTurn sends an extent as soon as few enough are under way over all files.
func (s *sender) inTurn(send func() error) error {
	select {
	case s.f.sending <- struct{}{}:
	case <-s.f.ctx.Done():
		return errStopped
	}
	defer func() { <-s.f.sending }()
	err := send()
	if now := time.Now(); err == nil {
		s.f.sentAt.Store(&now)
	}
	return err
}

// stalled is for how long, from a time on, the cluster has taken no bytes of this mount.
func (f *filesystem) stalled(since time.Time) time.Duration {
	if at := f.sentAt.Load(); at != nil && at.After(since) {
		since = *at
	}
	return time.Since(since)
}

// tails sends appended extents, in order.
func (s *sender) tails(extents []int) error {
	for _, i := range extents {
		if err := s.write(i, api.WriteOptions{}, false); err != nil {
			return err
		}
	}
	return nil
}

// write sends one extent. alone says that it is the layer's only request: only
// then can a condition prove that the kernel's pages are still right after it.
func (s *sender) write(i int, o api.WriteOptions, alone bool) error {
	return s.inTurn(func() error { return s.writeNow(i, o, alone) })
}

func (s *sender) writeNow(i int, o api.WriteOptions, alone bool) error {
	e := s.l.extents[i]
	// One that ends the file has a place: where it begins was the end.
	o.Append = e.tail && !o.Truncate
	from := uint64(0)
	if alone && s.base.Version != 0 && s.f.nodes.cachedVersion(s.fl.ino) == s.base.Version {
		from, o.Cond.IfMatch = s.base.Version, []string{s.base.ETag()}
	}
	n, at, sent, unheard, err := s.put(e, o, &from)
	switch {
	case err == nil:
		s.sent[i] = true
	case o.Append && (outcomeUnknown(err) || unheard):
		// A second one could be a second copy: it is not repeated, and the
		// program gets the error.
		s.sent[i], s.lost = true, err
		return err
	case o.Append && sent > 0:
		s.partial.extent, s.partial.bytes = i, sent
	default:
		return err
	}
	s.learned(n, from)
	if at != e.off {
		s.f.nodes.cacheMoved(s.fl.ino, 0, 0) // others appended too
		s.f.notes.pages(s.fl.ino)
	}
	return err
}

// put sends an extent, in several requests if it is too large for one; the last one carries the
// options. n is the record after the last part that succeeded, and sent counts the bytes up to there.
// unheard: the part that failed may have been written. at is -1 if appended parts are not where they
// were expected. from is cleared if the condition in o does not hold.
func (s *sender) put(e extent, o api.WriteOptions, from *uint64) (n *object.Inode, at int64, sent int, unheard bool, err error) {
	at = e.off
	sent, err = s.f.inParts(e, func(part extent, last bool) (repeatable bool, err error) {
		po := o
		if !last {
			po = api.WriteOptions{Append: o.Append, Cond: o.Cond, Attr: api.SetAttr{Mode: o.Attr.Mode}} // the mode may lack setuid
		}
		po.Size = int64(len(part.data))
		var after *object.Inode
		var partAt int64
		after, partAt, unheard, err = s.putPart(part, po)
		if *from != 0 && s.unsure == nil && object.IsKind(err, object.KindPrecondition) {
			*from, o.Cond.IfMatch, po.Cond.IfMatch = 0, nil, nil // somebody else wrote too; the last one wins
			again := false
			after, partAt, again, err = s.putPart(part, po)
			unheard = unheard || again
		}
		if err == nil {
			n = after
		}
		if err == nil && partAt != part.off {
			at = -1
		}
		if err == nil && !last && *from != 0 {
			o.Cond.IfMatch = []string{n.ETag()}
		}
		// A layer that should change the file in one step goes through a draft instead: see run.
		return !unheard && s.unsure == nil && !s.oneRequest(), err
	})
	return n, at, sent, unheard, err
}

// oneRequest reports whether the layer is sent as one request, and so needs no draft.
func (s *sender) oneRequest() bool { return !s.split && s.l.placed() && s.l.single() }

// putPart is the request of a write. One that ends the file there is the layer's last
// one. unheard: one of its attempts had no answer, whatever the last one was told.
func (s *sender) putPart(e extent, o api.WriteOptions) (n *object.Inode, at int64, unheard bool, err error) {
	send := func(ctx context.Context) (err error) {
		n, at, err = s.f.b.Write(ctx, s.fl.ino, e.off, bytes.NewReader(e.data), o)
		return err
	}
	if o.Truncate {
		err = s.once(&s.all, send)
		return n, at, false, err
	}
	ctx, end := s.f.begin(caller{})
	defer end()
	ctx, kept, err := s.keep(ctx)
	if err != nil {
		return nil, 0, false, err
	}
	defer kept.Done()
	err = send(ctx)
	return n, at, kept.Unheard(), err
}

// outcomeUnknown reports whether a request that failed may have been carried
// out all the same; what the cluster refused with a reason was not.
func outcomeUnknown(err error) bool {
	switch object.KindOf(err) {
	case object.KindNoSpace, object.KindQuota, object.KindOverload, object.KindTooLarge, object.KindInvalid,
		object.KindPermission, object.KindUnauthenticated, object.KindReadOnly, object.KindNotSupported,
		object.KindNotFound, object.KindBucketNotFound, object.KindStale:
		return false
	}
	return true
}

// learned takes in the record after a request of our own. from is the version
// it was before, where that is certain.
func (s *sender) learned(n *object.Inode, from uint64) {
	s.f.notes.own(n)
	if from != 0 || s.f.notes.live.Load() { // else nobody would tell of a change by others in between
		s.f.nodes.flushed(n, s.l.ctime)
	}
	s.fl.mu.Lock()
	before := s.fl.base.Version
	if n.Blocks < s.fl.base.Blocks || n.Version != before && s.fl.draft != nil && s.fl.overwrites() {
		s.f.freed()
	}
	s.fl.learn(n)
	s.fl.draft = nil // while there is one, the only request that changes the file is the one that publishes it
	if s.base.Change <= n.Change {
		s.base = n
	}
	s.fl.mu.Unlock()
	if n.Version != before {
		s.f.nodes.cacheMoved(s.fl.ino, from, n.Version)
	}
}
