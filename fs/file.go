package fs

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// file is the state of one inode that is open here or has changes that were
// not sent. It follows the inode, whatever its names do.
type file struct {
	ino    object.InodeID
	wanted atomic.Int32 // flushes waited for: no other is started in their way

	outgrown  atomic.Int64              // its size when it last grew past the kernel's pages: at the cluster, or by an append
	appenders atomic.Int32              // handles that write past them
	rightsAt  atomic.Pointer[time.Time] // when the kernel was told another mode or owner
	stuck     atomic.Bool               // the kernel takes long to drop its pages
	pages     pageBook

	waitingSince atomic.Pointer[time.Time] // since when flushAfterClose has had no success

	mu       sync.Mutex // guards what follows; never held during a request
	base     *object.Inode
	roomIn   object.InodeID // where its bytes need a reservation, since an answer said that room is scarce; 0: nowhere
	opens    int
	writers  int
	unclosed int  // writers of which no descriptor was closed yet: their close will flush
	reported bool // a program has seen an error from close or fsync since the last write
	mapped   bool // it was written through a mapping
	dirty    *layer
	dirtyAt  time.Time     // since when there is something dirty
	flushing *layer        // on its way to the cluster; not changed meanwhile
	inFlight *flushJob     // the job that sends it
	draft    *draft        // under both: at the cluster, and not shown
	spilled  int64         // bytes that went there and have not put off dirtyAt yet
	unsure   *sender       // of the flushing layer, where what came of a truncation of it is to be found out first
	settling chan struct{} // set while a change waits for appends to be sent, closed then: no more come
	lost     error         // the last loss of appended bytes, which are not sent again
	losses   uint64        // how many there were; each open has its own mark of those it was told
	told     uint64        // the mark with which a new open starts
	heard    uint64        // losses that a program, Sync or an unmount is known to have seen
	locks    lockBook

	unprivileged unprivileged
}

// handle is one open of a file. It is what the kernel calls fh.
type handle struct {
	f        *file
	write    bool
	direct   bool   // it passes the kernel's pages by, and with them its care for O_SYNC and the size
	mappable bool   // it allows a shared, writable mapping
	opener   uint32 // the thread that opened it; 0 if that is in another pid namespace
	unclosed bool   // it counts in the file's unclosed; under the file's lock
	noAtime  bool   // it was opened with O_NOATIME
	told     uint64 // losses that an fsync of this open answered; under the file's lock
	ahead    *prefetch
	locks    handleLocks
}

// handleTable gives open files and directories their numbers.
type handleTable struct {
	mu   sync.Mutex // guards what follows
	next uint64
	m    map[uint64]any
}

func newHandleTable() *handleTable { return &handleTable{m: map[uint64]any{}} }

func (t *handleTable) add(h any) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next++
	t.m[t.next] = h
	return t.next
}

func (t *handleTable) remove(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.m[fh]
	delete(t.m, fh)
	return h
}

func (t *handleTable) get(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[fh]
}

// file returns an open file's handle; nil when fh is none.
func (t *handleTable) file(fh uint64) *handle {
	h, _ := t.get(fh).(*handle)
	return h
}

// files are the handles of open files.
func (t *handleTable) files() (all []*handle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.m {
		if h, ok := h.(*handle); ok {
			all = append(all, h)
		}
	}
	return all
}

// openFile notes one more open of the inode n and returns its state.
func (f *filesystem) openFile(n *object.Inode, write bool) *file {
	f.nodes.mu.Lock()
	nd := f.nodes.at(n.ID)
	if nd.file == nil {
		nd.file = &file{ino: n.ID, dirty: newLayer()}
		f.nodes.open[n.ID] = nd.file
	}
	fl := nd.file
	fl.mu.Lock()
	f.nodes.mu.Unlock()
	defer fl.mu.Unlock()
	fl.learn(n)
	fl.opens++
	if write {
		fl.writers++
	}
	if fl.opens == 1 {
		f.holds.open(n.ID)
	}
	return fl
}

// closeFile takes one open back. The last one drops the state; while there is
// something to send, which may have come after a flush, it refuses (closed is
// false), unless giveUp says why that cannot be sent: then it returns what is lost.
func (f *filesystem) closeFile(fl *file, write bool, giveUp error) (lost *layer, closed bool) {
	f.nodes.mu.Lock()
	defer f.nodes.mu.Unlock()
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.opens == 1 && fl.isDirty() && giveUp == nil {
		return nil, false
	}
	fl.opens--
	if write {
		fl.writers--
	}
	if fl.opens > 0 {
		return nil, true
	}
	f.holds.close(fl.ino)
	switch {
	case fl.reported:
	case fl.isDirty():
		f.dropped.add(giveUp)
	case fl.losses > fl.heard:
		f.dropped.add(fl.lost)
	}
	if fl.unsure != nil && fl.inFlight == nil {
		f.wmem.put(fl.rejoin(fl.unsure))
		fl.flushing = nil
	}
	if !fl.dirty.empty() || fl.draft != nil {
		lost = fl.dirty
		f.wmem.put(lost.memory)
		fl.dirty = newLayer()
		if fl.draft != nil {
			lost.bytes += fl.draft.shape.bytes
		}
	}
	if nd := f.nodes.m[fl.ino]; nd != nil && nd.file == fl {
		nd.file, nd.told = nil, nil
		if nd.ctime != nil && nd.ctime.flush == 0 {
			nd.ctime = nil
		}
		delete(f.nodes.open, fl.ino)
		if lost != nil {
			nd.cached, nd.sized = 0, 0 // the kernel's pages hold what was lost
		}
		f.nodes.tidy(fl.ino, nd)
	}
	return lost, true
}

// learn takes in a record of the inode, unless a newer one is known. The lock
// is held.
func (fl *file) learn(n *object.Inode) {
	if fl.base != nil && n.Change <= fl.base.Change {
		return // the same one may be a listing's, without extended attributes
	}
	if fl.base != nil {
		defer func(before int64) {
			if size := fl.look().Size; size > before {
				fl.outgrown.Store(size)
			}
		}(fl.look().Size)
	}
	fl.base, fl.roomIn = n, cmp.Or(n.RoomIn, fl.roomIn) // not every answer tells it
}

// look is what the file looks like from here: the cluster's record under the
// changes it does not have yet. The lock is held.
func (fl *file) look() *object.Inode {
	n := *fl.base
	if fl.draft != nil {
		fl.draft.shape.view(&n)
	}
	if fl.flushing != nil {
		fl.flushing.view(&n)
	}
	fl.dirty.view(&n)
	return &n
}

// isDirty reports whether there is anything to send. The lock is held.
func (fl *file) isDirty() bool { return fl.flushing != nil || fl.draft != nil || !fl.dirty.empty() }

// seen is the record to show for n, which the cluster just gave: n itself,
// under the changes of our own.
func (f *filesystem) seen(n *object.Inode) *object.Inode {
	fl := f.nodes.file(n.ID)
	if fl == nil {
		return f.atimes.over(n)
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.learn(n)
	return f.atimes.over(fl.look())
}

// Open revalidates the file, which is what makes a close elsewhere visible
// here, and lets the kernel keep its pages if they are of the same version.
func (f *filesystem) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if in.NodeId == statsNode {
		return f.openStats(in, out)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	ino := f.inode(in.NodeId)
	try := attempt{named: f.retries.found(in.Pid, ino), first: f.retries.left(in.Pid)}
	f.retries.note(in.Pid, nil)
	return f.open(ctx, ino, in, try, out)
}

// attempt is what is known of the open(2) that a request is of.
type attempt struct {
	named bool // the file had its name during it, and need not have one any more
	first bool // upon ESTALE the kernel tries again
}

func (f *filesystem) open(ctx context.Context, ino object.InodeID, in *fuse.OpenIn, try attempt, out *fuse.OpenOut) fuse.Status {
	asked, until := f.nodes.asking(), time.Now().Add(f.ttl())
	n, content, err := f.revalidate(ctx, ino, in.Flags)
	if gone(err) || err == nil && (f.nameless(n) && !try.named || try.first && f.notes.shrinks(ctx, n, in.Flags)) {
		f.retries.begin(in.Pid, f.o.CacheTTL)
		f.epoch.Add(1) // the kernel looks the name up again, and must not find it in a listing
		return fuse.Status(syscall.ESTALE)
	}
	if err != nil {
		return statusOfInode(err)
	}
	if in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0 {
		if err := f.snap(ctx, ino); err != nil {
			return status(err)
		}
	}
	h := f.newHandle(n, in.Flags)
	h.opener = in.Pid
	h.direct = h.direct || f.unseenFollower(in, n)
	if !h.direct && in.Flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		h.f.pages.reading(in.Pid)
	}
	if in.Flags&syscall.O_TRUNC == 0 && !f.nodes.hasSize(n) {
		// The kernel drops the pages after the answer, but a second open may be told to keep them before that.
		ofOthers := !f.notes.isOwn(change{ino.Partition(), n.Version})
		if err := f.notes.drop(ctx, h.f, n, ofOthers); err != nil {
			go f.release(h, func() {}) // it may be the last one by now, and have to flush
			return status(err)
		}
	}
	h.f.hasRoom(n)
	f.nodes.tell(n, asked, until)
	h.ahead.give(content, n.Version)
	if in.Flags&syscall.O_TRUNC != 0 {
		f.truncate(h.f, in)
		f.nodes.cut(ino, 0)
	}
	out.Fh = f.handles.add(h)
	out.OpenFlags |= h.openFlags()
	if f.nodes.keepCache(ino, n.Version) && !f.o.StrictAtime {
		h.f.pages.hasTail()
		out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	}
	if !h.write && f.o.LocalLocks { // else close(2) of any descriptor gives up locks
		out.OpenFlags |= fuse.FOPEN_NOFLUSH
	}
	return fuse.OK
}

// nameless reports whether a file has no name any more, and nobody here has it open: then the kernel came by a
// name that it believes and that others took away, while somebody elsewhere keeps the file alive. On ESTALE it looks
// the path up again. A lock orders names, too: SQLite would else play back a journal that was deleted under one.
func (f *filesystem) nameless(n *object.Inode) bool {
	return n.Nlink == 0 && !n.IsDir() && n.Type != object.TypeFIFO && f.nodes.file(n.ID) == nil
}

// revalidate asks for the record of a file that is being opened. With it comes the
// content, where the file is small, will be read, and the kernel lacks its pages.
func (f *filesystem) revalidate(ctx context.Context, ino object.InodeID, flags uint32) (*object.Inode, []byte, error) {
	if flags&syscall.O_ACCMODE != syscall.O_RDONLY || flags&syscall.O_TRUNC != 0 {
		n, err := f.b.GetRoom(ctx, ino)
		return n, nil, err
	}
	if f.o.CacheTTL == 0 {
		n, err := f.b.GetAttr(ctx, ino)
		return n, nil, err
	}
	return f.b.Open(ctx, ino, smallFile, f.nodes.wholeVersion(ino))
}

// bypass has the kernel hand over what is appended as it was written. By way of
// its pages it would cut each write(2) at the first page that it does not have
// whole, nearly always the file's last one: two requests, two appends. The
// handle's own reads bypass the pages too; who may also read may map the file,
// which not every kernel allows then.
//
// Who comes to read while somebody here appends passes them by, too: with the last one in
// his hand as the file grows he would read the zeros behind its old end.
func (f *filesystem) bypass(fl *file, flags uint32) bool {
	if f.o.DirectIO {
		return true
	}
	if flags&syscall.O_APPEND != 0 {
		return flags&syscall.O_ACCMODE == syscall.O_WRONLY || f.mapsDirect
	}
	return flags&(syscall.O_ACCMODE|syscall.O_TRUNC) == syscall.O_RDONLY && f.mapsDirect && fl.appenders.Load() > 0
}

// growing is for how long after its last change a file is taken for one that may grow on.
const growing = time.Minute

// unseenFollower reports whether a reader passes the pages by since he cannot be waited for when the file grows (awaitRun): he is of
// another pid namespace. Who reads a file that rests keeps them: else no program beside a container's mount would have a cache.
func (f *filesystem) unseenFollower(in *fuse.OpenIn, n *object.Inode) bool {
	return in.Pid == 0 && in.Flags&(syscall.O_ACCMODE|syscall.O_TRUNC) == syscall.O_RDONLY && f.mapsDirect && time.Since(time.Unix(0, n.Mtime)).Abs() < growing
}

func (h *handle) openFlags() uint32 {
	if h.direct {
		return fuse.FOPEN_DIRECT_IO
	}
	return 0
}

// count adds to the number of its file's appenders, if it is one.
func (h *handle) count(delta int32) {
	if h.direct && h.write {
		h.f.appenders.Add(delta)
	}
}

func (f *filesystem) newHandle(n *object.Inode, flags uint32) *handle {
	// Who truncates changes the file, though he may only read then.
	write := flags&syscall.O_ACCMODE != syscall.O_RDONLY || flags&syscall.O_TRUNC != 0
	fl := f.openFile(n, write)
	h := &handle{f: fl, write: write, direct: f.bypass(fl, flags), noAtime: flags&syscall.O_NOATIME != 0, ahead: newPrefetch(f, fl)}
	fl.mu.Lock()
	h.count(1)
	h.mappable = flags&syscall.O_ACCMODE == syscall.O_RDWR
	if h.unclosed = write; write {
		fl.unclosed++
	}
	h.told = fl.told // as errseq has it: a loss that nobody was told of yet is this open's, too
	fl.mu.Unlock()
	return h
}

// noteClose records that a descriptor of the handle was closed. FUSE does not say whether that was
// the last one, so no further close can be counted on.
func (h *handle) noteClose() {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if h.unclosed {
		h.unclosed = false
		h.f.unclosed--
	}
}

// changeLocked applies a change that takes no memory to the dirty layer; the flush
// will tell the cluster. It returns what the file looks like then, or nil when
// it was closed meanwhile: nothing would be flushed any more. The lock is held.
func (f *filesystem) changeLocked(fl *file, do func(l *layer, now int64)) *object.Inode {
	if fl.opens == 0 {
		return nil
	}
	now := time.Now()
	if fl.dirty.empty() {
		fl.dirtyAt = now
	}
	before := fl.dirty.memory
	do(fl.dirty, now.UnixNano())
	f.wmem.put(before - fl.dirty.memory)
	return fl.look()
}

// mayChange reports whether a plain change of bytes before to, or an append (tail),
// can go into the dirty layer now. A change that comes behind appended bytes, or
// touches them, cannot: where they are is known when they are sent. The lock is held.
func (fl *file) mayChange(to int64, tail bool) bool {
	if tail {
		return fl.settling == nil
	}
	return to <= fl.dirty.tailFrom() && (fl.flushing == nil || to <= fl.flushing.tailFrom())
}

// admit returns with the file's lock held as soon as the change may be made,
// for which it sends the appended bytes in the way; other appends wait
// meanwhile, so that it ends. When they cannot be sent or are lost, whoever
// sends them, or ctx ends, it returns the error, the lock not held.
func (f *filesystem) admit(ctx context.Context, fl *file, to int64, tail bool) error {
	fl.mu.Lock()
	losses := fl.losses
	for !fl.mayChange(to, tail) {
		if others := fl.settling; others != nil {
			fl.mu.Unlock()
			select {
			case <-others:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			fl.mu.Lock()
			continue
		}
		fl.settling = make(chan struct{})
		fl.mu.Unlock()
		err := f.flush(ctx, fl)
		fl.mu.Lock()
		close(fl.settling)
		fl.settling = nil
		if err == nil && fl.losses != losses && !tail {
			err = fl.lost // by a flush that was under way
		}
		if err != nil {
			fl.mu.Unlock()
			return err
		}
	}
	return nil
}

// truncate empties the file, as O_TRUNC does. Appended bytes go with the rest,
// sent or not.
func (f *filesystem) truncate(fl *file, in *fuse.OpenIn) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	f.changeLocked(fl, func(l *layer, now int64) { l.truncate(0, now) })
	if in.Mode&fuse.OPEN_KILL_SUIDGID != 0 {
		f.killPriv(fl, in.Caller)
	}
}

// Create makes a regular file and opens it. The name is there, for everybody,
// when it returns: O_EXCL must mean something.
func (f *filesystem) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) (st fuse.Status) {
	defer f.retries.answered(in.Pid, &st)
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	node, st := f.newNode(in.Caller, object.TypeRegular, in.Mode, in.Umask)
	if st != fuse.OK {
		return st
	}
	f.retries.note(in.Pid, nil)
	for range createTries {
		asked := f.nodes.asking()
		n, st := f.create(ctx, f.inode(in.NodeId), name, node)
		if st == fuse.OK {
			f.openNew(in, name, n, asked, out)
		}
		if st != fuse.Status(syscall.EEXIST) || in.Flags&syscall.O_EXCL != 0 {
			return st
		}
		if st = f.openTaken(ctx, in, name, out); st != fuse.ENOENT {
			return st
		}
	}
	return fuse.Status(syscall.ESTALE)
}

// openNew opens the file that was just made.
func (f *filesystem) openNew(in *fuse.CreateIn, name string, n *object.Inode, asked uint64, out *fuse.CreateOut) {
	h := f.newHandle(n, in.Flags)
	h.opener = in.Pid
	f.nodes.keepCache(n.ID, n.Version)
	out.OpenFlags |= h.openFlags()
	f.entry(&out.EntryOut, n, asked, f.inode(in.NodeId), name)
	out.Fh = f.handles.add(h)
}

// Flush is close(2) of one descriptor: what was written is durable when it
// returns, or the program gets the error.
func (f *filesystem) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.OK
	}
	h.noteClose()
	st := f.flushHandle(caller{cancel, in.Pid}, h)
	if err := f.closed(caller{cancel, in.Pid}, h, in.LockOwner); err != nil && st == fuse.OK {
		st = status(err)
	}
	return st
}

func (f *filesystem) flushHandle(by caller, h *handle) fuse.Status {
	if err := f.intact(h); err != nil {
		h.f.noteReported(by)
		return status(err)
	}
	if !h.write {
		return fuse.OK
	}
	// Whoever inherited the descriptor flushes, too, when he ends, and does not
	// look at the answer: the mark stays where it is.
	h.f.mu.Lock()
	told := h.told
	h.f.mu.Unlock()
	return f.flushFor(by, h.f, &told)
}

// Fsync makes the file's content and attributes durable.
func (f *filesystem) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.Status(syscall.EBADF)
	}
	if err := f.intact(h); err != nil {
		h.f.noteReported(caller{cancel, in.Pid})
		return status(err)
	}
	return f.flushFor(caller{cancel, in.Pid}, h.f, &h.told)
}

func (f *filesystem) flushFor(by caller, fl *file, told *uint64) fuse.Status {
	ctx, stop := f.waiting(by)
	defer stop()
	err := f.confirm(ctx, fl, told)
	if err != nil && ctx.Err() == nil {
		fl.noteReported(by)
	}
	return statusOfInode(err)
}

// noteReported records that a call returns an error, if the program is sure to see it. The kernel
// discards the result of the FLUSH at exit, and an exit cannot be recognized in a thread that is not
// visible. An error also says nothing to the other processes that share a mapping.
func (fl *file) noteReported(by caller) {
	if len(threadStat(by.thread)) == 0 || exiting(by.thread) {
		return
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if !fl.mapped {
		fl.reported, fl.heard = true, fl.losses
	}
}

// Release drops a handle. Pages of a shared mapping may have come after the
// last Flush, so it flushes too, and the file's last one whatever there is
// still; an error goes to the log, and to the next flush of the whole mount.
func (f *filesystem) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	h := f.handles.file(in.Fh)
	if h == nil {
		f.handles.remove(in.Fh) // .stats
		return
	}
	leave := f.leaving(h)
	f.handles.remove(in.Fh)
	f.release(h, leave)
}

// release ends an open; leave gives its locks up.
func (f *filesystem) release(h *handle, leave func()) {
	h.ahead.drop()
	h.count(-1)
	h.noteClose()
	var err error
	if h.write && h.f.leftBehind() {
		err = f.flush(context.Background(), h.f)
	}
	leave()
	lost, closed := f.closeFile(h.f, h.write, err)
	for !closed {
		err = f.flush(context.Background(), h.f)
		lost, closed = f.closeFile(h.f, h.write, err)
	}
	if lost != nil {
		f.log.Error("unflushed changes of a closed file are lost: make them again", "inode", h.f.ino,
			"bytes", lost.bytes, "attributes", !lost.attr.IsZero(), "error", err)
	}
}

// leftBehind reports whether there are changes that may be those of a writer that is
// being released. That is told after close(2) has returned: the next one may be at work.
func (fl *file) leftBehind() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.isDirty() && (fl.writers == 1 || fl.mapped)
}

// newNode describes an inode that a program makes. The umask is left to us
// (DONT_MASK): in a directory with a default ACL that one counts instead.
func (f *filesystem) newNode(c fuse.Caller, t object.FileType, mode, umask uint32) (api.NewNode, fuse.Status) {
	uid, ok1 := f.o.UIDs.stored(c.Uid)
	gid, ok2 := f.o.GIDs.stored(c.Gid)
	if !ok1 || !ok2 {
		return api.NewNode{}, fuse.Status(syscall.EOVERFLOW)
	}
	umask &= 0o777
	return api.NewNode{Type: api.Type(t), Mode: mode &^ umask & 0o7777, Umasked: mode & umask, UID: uid, GID: gid, Exclusive: true}, fuse.OK
}
