package disks

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// interval is how often a running node looks at its disks and its inventory.
const interval = time.Second

// Set is the disks of a running node. Only List is safe for concurrent use.
type Set struct {
	dir   *datadir.Dir
	store *chunk.Store

	attached map[string]*attachment // by disk ID
	list     atomic.Pointer[[]types.Disk]
	// lastInventory is the file's content as it was last read or written, or nil.
	lastInventory []byte

	lastAt     map[string]string     // the ID of the disk that was last given to the chunk store, by directory
	hangs      map[string][]pastHang // by disk ID
	distrusted map[string]error      // why a disk that has hung takes no more writes, by its ID
}

// attachment is a disk that the chunk store has.
type attachment struct {
	path       string       // absolute
	dir        string       // as the chunk store names it
	lock       io.Closer    // nil if the disk is read-only
	checkLock  func() error // see identifyLock
	evacuation *evacuation
}

// Open attaches the disks that are present to store. It fails if none of them takes writes. The
// caller has claimed dir, and calls Close after the store's.
func Open(ctx context.Context, dir *datadir.Dir, store *chunk.Store) (*Set, error) {
	set := &Set{dir: dir, store: store, attached: map[string]*attachment{},
		lastAt: map[string]string{}, hangs: map[string][]pastHang{}, distrusted: map[string]error{}}
	set.list.Store(new([]types.Disk))
	for {
		err := set.reconcile(ctx, true)
		if !errors.Is(err, errCommandRunning) || wait.Sleep(ctx, pollInterval) != nil {
			return set, err
		}
	}
}

// List returns the disks as they were at most a second ago. Callers must not modify it.
func (set *Set) List() []types.Disk { return *set.list.Load() }

// Task follows the disks and the inventory. It calls changed when the node may have lost or regained
// chunks; lost means that a disk in use has left. Evacuations outlast its runs: they continue until
// ctx ends.
func (set *Set) Task(ctx context.Context, changed func(lost bool)) jobs.Task {
	return jobs.Task{First: interval, Every: interval, Run: func(context.Context) error {
		before := set.List()
		err := set.reconcile(ctx, false)
		now := set.List()
		if !slices.EqualFunc(before, now, func(a, b types.Disk) bool { return a.ID == b.ID && a.State == b.State && a.Problem == b.Problem }) {
			changed(slices.ContainsFunc(before, func(old types.Disk) bool {
				return old.State != types.DiskDraining && !slices.ContainsFunc(now, func(d types.Disk) bool { return d.ID == old.ID })
			}))
		}
		if errors.Is(err, errCommandRunning) {
			return jobs.ErrSkipped
		}
		return err
	}}
}

// StopEvacuations waits for the evacuations, once the Task has ended.
func (set *Set) StopEvacuations() {
	for _, a := range set.attached {
		a.evacuation.stop()
	}
}

// Close releases the disks' locks.
func (set *Set) Close() (err error) {
	for _, a := range set.attached {
		err = errors.Join(err, set.unlock(a))
	}
	return err
}

var errCommandRunning = object.Errorf(object.KindBusy, "a 'bucketdb disk' command is changing this node's disks")

// reconcile makes the chunk store's disks those of the inventory that are present.
func (set *Set) reconcile(ctx context.Context, starting bool) error {
	// Any other error, as on a full disk, keeps commands out too.
	if lock, err := lockInventory(set.dir); err == nil {
		defer lock.Close()
	} else if errors.Is(err, vfs.ErrLocked) {
		return errCommandRunning
	}
	inv, damaged, err := set.currentInventory()
	var unreadable error
	if set.lastInventory != nil && chunk.IsDiskFault(err) { // the data disks may have died with the metadata disk
		unreadable = err
		inv, err = decodeInventory(set.dir, set.lastInventory)
	}
	if err != nil {
		return err
	}
	stored := inv.encode()
	seen, err := set.look(ctx, inv)
	if err != nil {
		return err
	}
	if starting {
		set.warnOfLostRecords(inv, seen)
	}
	set.repairDisks(ctx, seen)
	var at map[*record]*sighting
	if !starting {
		at, _ = inv.identify(set.dir.Identity.Store, seen)
	} else if at, err = inv.identifyAtStart(set.dir.Identity.Store, seen, set.dir.Unused); err != nil {
		return err
	}
	problems := set.claim(inv, seen, at)
	if starting && set.dir.Unused && len(problems) > 0 { // probably a wrong path or owner
		return joinProblems(inv, problems)
	}
	set.detach(ctx, inv, seen, at)
	set.attach(inv, at, problems)
	set.store.SetAway(inv.find(func(r *record) bool { return r.expected() && set.attached[r.ID] == nil }) != nil)
	for _, r := range inv.Disks {
		if at[r] == nil && problems[r] == nil && r.Role != removed {
			problems[r] = set.whyAbsent(r, seen)
		}
	}
	if err := joinProblems(inv, problems); starting && (len(set.attached) == 0 || object.IsKind(err, object.KindBusy) || object.IsKind(err, object.KindVersion)) {
		return cmp.Or[error](err, object.Errorf(object.KindInvalid, "all given disks were removed from this node: "+
			"add one with 'bucketdb disk add PATH --metadata %s'", set.dir.MetadataPath))
	}
	set.report(ctx, inv, at, problems, starting)
	set.lastInventory = inv.encode()
	if unreadable != nil { // the file may have a command's change, so it is not overwritten
		return unreadable
	}
	if damaged || !bytes.Equal(stored, set.lastInventory) {
		if err := inv.save(set.dir); err != nil && (!starting || set.dir.Unused) { // Run tries again
			return err
		}
	}
	return nil
}

// joinProblems returns the problems in the order of the inventory, or only one that stops a start.
func joinProblems(inv *inventory, problems map[*record]error) (all error) {
	for _, r := range inv.Disks {
		if err := problems[r]; object.IsKind(err, object.KindBusy) || object.IsKind(err, object.KindVersion) {
			return err
		}
		all = errors.Join(all, problems[r])
	}
	return all
}

// claim writes the identity of each disk that is being added at an empty path.
func (set *Set) claim(inv *inventory, seen []*sighting, at map[*record]*sighting) map[*record]error {
	problems := map[*record]error{}
	for _, s := range seen {
		r := inv.find(func(r *record) bool { return r.Role == adding && r.Path == s.path })
		if r == nil || s.identity != nil {
			continue
		}
		err := s.err
		if object.IsKind(err, object.KindCorrupt) {
			err = set.whyUnreadable(r.ID, s)
		}
		if s.blank() {
			s.identity, err = set.dir.ClaimDisk(s.path, r.ID)
		}
		if err != nil {
			problems[r] = err
			continue
		}
		r.Role, at[r] = inUse, s
	}
	return problems
}

// detach takes the disks from the chunk store that are gone or no longer wanted.
func (set *Set) detach(ctx context.Context, inv *inventory, seen []*sighting, at map[*record]*sighting) {
	for id, a := range set.attached {
		r := inv.byID(id)
		if r != nil && r.Role == draining && a.evacuation.complete() && a.evacuation.drain {
			r.Role = removed
			if inv.save(set.dir) != nil { // or a restart would miss the disk
				r.Role = draining
			}
		}
		var cause error
		switch s := sightingAt(seen, a.path); {
		case r != nil && r.Role == removed:
		case set.store.Hang(a.dir) != nil:
			cause = chunk.ErrHung
			if s != nil { // so that this round reports it, even if it has returned already
				delete(at, r)
				s.err = cause
			}
		case s != nil && s.err == datadir.ErrNoResponse: // no other disk does better, or it would be abandoned
			continue
		case s != nil && s.err != nil && !errors.Is(s.err, syscall.ETIMEDOUT):
			set.store.Fail(a.dir, set.whyUnreadable(id, s)) // its chunks may still be readable
			continue
		case s != nil && at[r] == s:
			if cause := cmp.Or(s.readOnly, set.store.Refusal(a.dir)); cause != nil {
				set.store.Fail(a.dir, cause)
			}
			continue
		default:
			cause = errors.New("the disk is no longer there")
		}
		if cause != nil {
			set.store.SetAway(true)
		}
		delete(set.attached, id)
		set.dir.Within(context.WithoutCancel(ctx), "detach "+id, func() {
			set.store.Detach(a.dir, cause)
			a.evacuation.stop()
			_ = set.unlock(a) // nothing was written to the lock
		})
		for _, other := range set.attached { // their chunks may have been copied to this disk
			set.resetEvacuation(other)
		}
	}
}

func sightingAt(seen []*sighting, path string) *sighting {
	if i := slices.IndexFunc(seen, func(s *sighting) bool { return s.path == path }); i >= 0 {
		return seen[i]
	}
	return nil
}

// attach gives the chunk store the disks that are present, all at once, since each may have to recover.
// It tries twice, because a read-only disk is accepted only after a writable one.
func (set *Set) attach(inv *inventory, at map[*record]*sighting, problems map[*record]error) {
	for round := range 2 {
		var recovering sync.WaitGroup
		var conclusions []func()
		for _, r := range inv.Disks {
			s := at[r]
			if s == nil || !r.expected() || set.attached[r.ID] != nil || round > 0 && len(set.attached) == 0 {
				continue
			}
			a, readOnly, err := set.prepare(r, s)
			if problems[r] = err; err == nil {
				recovering.Go(func() { err = set.store.Attach(a.dir, readOnly) })
				conclusions = append(conclusions, func() { problems[r] = set.conclude(r, s, a, readOnly, err) })
			}
		}
		recovering.Wait()
		for _, conclude := range conclusions {
			conclude()
		}
	}
}

// prepare locks a disk. readOnly says why it must not be written, if that is so.
func (set *Set) prepare(r *record, s *sighting) (a *attachment, readOnly, err error) {
	a = &attachment{path: s.path, dir: set.storeDir(s.path)}
	if set.stillHangs(a.dir) {
		return nil, nil, chunk.ErrHung
	}
	lock, readOnly := set.dir.LockDisk(s.path)
	if object.IsKind(readOnly, object.KindBusy) {
		return nil, nil, readOnly
	}
	if readOnly == nil {
		a.lock = lock
	}
	readOnly = cmp.Or(readOnly, set.noteReturn(r.ID, a.dir))
	set.lastAt[a.dir] = r.ID
	return a, readOnly, nil
}

// conclude records the outcome of the chunk store's Attach, and returns it.
func (set *Set) conclude(r *record, s *sighting, a *attachment, readOnly, outcome error) error {
	if outcome != nil {
		_ = set.unlock(a) // nothing was written to the lock
		return outcome
	}
	a.checkLock = set.identifyLock(a)
	set.attached[r.ID] = a
	if s.identity.Disk == "" && readOnly == nil {
		s.identity.Disk = r.ID
		if err := datadir.WriteIdentity(set.dir.FS, s.path, s.identity); err != nil {
			set.dir.Log.Warn("cannot give a disk its ID; it is known by its path until the next start", "path", s.path, "err", err)
		}
	}
	return nil
}

// whyAbsent explains a recorded disk that was not seen.
func (set *Set) whyAbsent(r *record, seen []*sighting) error {
	switch s := sightingAt(seen, r.Path); {
	case r.Role == unused:
		return object.Errorf(object.KindInvalid, "%s is empty, and may be the mount point of a missing or moved disk; "+
			"if it is a new disk, use 'bucketdb disk add'", r.Path)
	case s == nil:
		return object.Errorf(object.KindInvalid, "disk %s was last at %s, which is not in --storage: "+
			"give its path, as with %s, or give the disk up with 'bucketdb disk remove'", r.ID, r.Path, command(set.dir, "add", r.Path))
	case s.err != nil || s.lostIdentity:
		return set.whyUnreadable(r.ID, s)
	}
	return object.Errorf(object.KindInvalid, "disk %s is not at %s: mount it, or if it is lost, use 'bucketdb disk replace'", r.ID, r.Path)
}

// whyUnreadable explains why a disk does not show its identity.
func (set *Set) whyUnreadable(id string, s *sighting) error {
	switch {
	case s.lostIdentity:
		return object.Errorf(object.KindCorrupt, "STORE.json in %s is damaged or missing: if this is the node's own disk, run %s, "+
			"which keeps its chunks", s.path, command(set.dir, "add", s.path))
	case errors.Is(s.err, syscall.ETIMEDOUT):
		return errNoResponse(id, s.path)
	}
	return object.Errorf(object.KindOf(s.err), "disk %s at %s cannot be read: %w", id, s.path, s.err)
}

func errNoResponse(id, path string) error {
	return object.Errorf(object.KindTimeout, "disk %s at %s does not respond: check the disk; it is used again once it responds; "+
		"until then, a new disk needs another path, or a restart of the node", id, path)
}

// report sets each disk's state, starts its evacuation if it needs one, and publishes the list.
func (set *Set) report(ctx context.Context, inv *inventory, at map[*record]*sighting, problems map[*record]error, starting bool) {
	var list []types.Disk
	for _, r := range inv.Disks {
		a, problem := set.attached[r.ID], problems[r]
		if a != nil {
			if problem = cmp.Or(set.store.Failure(a.dir), problem, set.store.Refusal(a.dir)); problem == nil && at[r] != nil {
				problem = at[r].readOnly
			}
		}
		var space vfs.Usage
		if a != nil && problem == nil {
			space = set.space(ctx, a)
		}
		if a != nil && (set.store.Hang(a.dir) != nil || problem == nil && set.store.Overdue(a.dir)) {
			problem = errNoResponse(r.ID, r.Path)
		}
		was := r.State
		r.State, r.Problem = stateOf(r, at[r] != nil || a != nil, problem), ""
		if problem != nil {
			r.Problem = problem.Error()
		} else if space.LacksInodes(chunk.ReservedInodes) {
			r.Problem = "it is out of inodes, and takes no new data: delete files there, or add a disk"
		}
		if a != nil && !starting {
			if note := set.evacuate(ctx, a, r.Role == draining); note != "" {
				r.Problem = joinText(r.Problem, note)
			}
		}
		d := r.describe()
		switch {
		case !starting && was == r.State:
		case problem != nil:
			set.dir.Log.Error("a disk is not in use; see 'bucketdb disk list'", "disk", r.ID, "path", r.Path, "state", r.State, "err", problem)
		case !starting:
			set.dir.Log.Info("a disk changed its state", "disk", r.ID, "path", r.Path, "state", r.State)
		}
		d.TotalBytes, d.FreeBytes = space.TotalBytes, usableBytes(space)
		if r.Role != removed {
			list = append(list, d)
		}
	}
	set.list.Store(&list)
}

// space measures a disk, or returns zeros.
func (set *Set) space(ctx context.Context, a *attachment) vfs.Usage {
	var u vfs.Usage
	if set.dir.Within(ctx, a.path, func() { u, _ = set.store.FS(a.dir).Usage(opProbe, a.path) }) {
		return u
	}
	return vfs.Usage{}
}

func joinText(a, b string) string {
	if a == "" {
		return b
	}
	return a + "; " + b
}

func stateOf(r *record, present bool, problem error) string {
	switch {
	case r.Role == removed || r.Role == unused:
		return string(r.Role)
	case !present && object.IsKind(problem, object.KindInvalid):
		return types.DiskMissing
	case problem != nil:
		return types.DiskFailed
	case r.Role == draining:
		return types.DiskDraining
	}
	return types.DiskOK
}
