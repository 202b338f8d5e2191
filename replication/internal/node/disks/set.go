package disks

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	// interval is how often a running node looks at its disks and its inventory.
	interval = time.Second
	// hungAfter is how long a disk may take to show its identity.
	hungAfter = 30 * time.Second
)

// Set is the disks of a running node. Only List is safe for concurrent use.
type Set struct {
	dir   *datadir.Dir
	store *chunk.Store

	attached map[string]*attachment // by disk ID
	busy     sync.Map               // keys of within with a call in progress that may never return
	list     atomic.Pointer[[]types.Disk]
}

// attachment is a disk that the chunk store has.
type attachment struct {
	path       string    // absolute
	dir        string    // as the chunk store names it
	lock       io.Closer // nil if the disk is read-only
	evacuation *evacuation
}

// Open attaches the disks that are present to store. It fails if none of them takes writes. The
// caller has claimed dir, and calls Close after the store's.
func Open(ctx context.Context, dir *datadir.Dir, store *chunk.Store) (*Set, error) {
	set := &Set{dir: dir, store: store, attached: map[string]*attachment{}}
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
// chunks. Evacuations outlast its runs: they continue until ctx ends.
func (set *Set) Task(ctx context.Context, changed func()) jobs.Task {
	return jobs.Task{First: interval, Every: interval, Run: func(context.Context) error {
		before := set.List()
		err := set.reconcile(ctx, false)
		if !slices.EqualFunc(before, set.List(), func(a, b types.Disk) bool { return a.State == b.State && a.Problem == b.Problem }) {
			changed()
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
		if a.lock != nil {
			err = errors.Join(err, a.lock.Close())
		}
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
	inv, err := readInventory(set.dir)
	if err != nil {
		return err
	}
	stored := inv.encode()
	seen, err := set.look(ctx, inv)
	if err != nil {
		return err
	}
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
	for _, r := range inv.Disks {
		if at[r] == nil && problems[r] == nil && r.Role != removed {
			problems[r] = whyAbsent(r, seen)
		}
	}
	if err := joinProblems(inv, problems); starting && (len(set.attached) == 0 || object.IsKind(err, object.KindBusy) || object.IsKind(err, object.KindVersion)) {
		return cmp.Or[error](err, object.Errorf(object.KindInvalid, "all given disks were removed from this node: "+
			"add one with 'bucketdb disk add PATH --metadata %s'", set.dir.MetadataPath))
	}
	set.report(ctx, inv, at, problems, starting)
	if !bytes.Equal(stored, inv.encode()) {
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

// look reads the identities at all paths that the node may use.
func (set *Set) look(ctx context.Context, inv *inventory) (seen []*sighting, err error) {
	var paths []string
	for _, path := range set.dir.StoragePaths {
		if slices.Contains(paths, absolute(path)) {
			return nil, object.Errorf(object.KindInvalid, "the storage path %s is given twice", path)
		}
		paths = append(paths, absolute(path))
	}
	here := absolute(set.dir.MetadataPath)
	for _, r := range inv.Disks {
		r.Added = r.Added && inv.Metadata == here
		if r.Added && r.Role != removed && !slices.Contains(paths, r.Path) {
			paths = append(paths, r.Path)
		}
	}
	inv.Metadata = here
	for _, path := range paths {
		probed := &sighting{path: path} // a probe that hangs keeps it
		s := probed
		if !set.within(ctx, path, func() { set.probe(probed) }) {
			s = &sighting{path: path, err: fmt.Errorf("it does not respond: %w", syscall.ETIMEDOUT)}
		}
		if kind := object.KindOf(s.err); s.err != nil && !chunk.IsDiskFault(s.err) && kind != object.KindCorrupt && kind != object.KindVersion {
			return nil, s.err // it says nothing about the disk
		}
		seen = append(seen, s)
	}
	return seen, ctx.Err()
}

func (set *Set) probe(s *sighting) {
	if s.identity, s.err = datadir.ReadIdentity(set.dir.FS, s.path); s.identity == nil {
		return
	}
	if f, err := set.dir.FS.OpenFile(opProbe, filepath.Join(s.path, meta.LockName), os.O_WRONLY, 0); err == nil {
		_ = f.Close() // nothing was written
	} else if errors.Is(err, syscall.EROFS) {
		s.readOnly = err
	}
}

// within runs do, and reports whether it ended within hungAfter. It runs nothing while an earlier
// call with the same key hangs.
func (set *Set) within(ctx context.Context, key string, do func()) bool {
	if _, busy := set.busy.LoadOrStore(key, true); busy {
		return false
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer set.busy.Delete(key)
		do()
	}()
	ctx, cancel := context.WithTimeout(ctx, hungAfter)
	defer cancel()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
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
		case s != nil && s.err != nil && !errors.Is(s.err, syscall.ETIMEDOUT):
			set.store.Fail(a.dir, s.err) // its chunks may still be readable
			continue
		case s != nil && at[r] == s:
			if cause := cmp.Or(s.readOnly, set.store.Refusal(a.dir)); cause != nil {
				set.store.Fail(a.dir, cause)
			}
			continue
		default:
			cause = errors.New("the disk is no longer there")
		}
		delete(set.attached, id)
		set.within(context.WithoutCancel(ctx), "detach "+id, func() {
			set.store.Detach(a.dir, cause)
			a.evacuation.stop()
			if a.lock != nil {
				_ = a.lock.Close() // nothing was written
			}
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

// attach gives the chunk store the disks that are present. It tries twice, because a read-only disk
// is accepted only after a writable one.
func (set *Set) attach(inv *inventory, at map[*record]*sighting, problems map[*record]error) {
	for round := range 2 {
		for _, r := range inv.Disks {
			if s := at[r]; s != nil && r.expected() && set.attached[r.ID] == nil && (round == 0 || len(set.attached) > 0) {
				problems[r] = set.attachOne(r, s)
			}
		}
	}
}

func (set *Set) attachOne(r *record, s *sighting) error {
	a := &attachment{path: s.path, dir: s.path}
	for _, given := range set.dir.StoragePaths {
		if absolute(given) == s.path {
			a.dir = given // its name orders the disks for each chunk
		}
	}
	lock, readOnly := set.dir.LockDisk(s.path)
	if object.IsKind(readOnly, object.KindBusy) {
		return readOnly
	}
	if err := set.store.Attach(a.dir, readOnly); err != nil {
		if readOnly == nil {
			_ = lock.Close() // nothing was written
		}
		return err
	}
	if readOnly == nil {
		a.lock = lock
	}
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
func whyAbsent(r *record, seen []*sighting) error {
	switch s := sightingAt(seen, r.Path); {
	case r.Role == unused:
		return object.Errorf(object.KindInvalid, "%s is empty, and may be the mount point of a missing or moved disk; "+
			"if it is a new disk, use 'bucketdb disk add'", r.Path)
	case s == nil:
		return object.Errorf(object.KindInvalid, "disk %s was last at %s, which is not in --storage: "+
			"give its path, or give the disk up with 'bucketdb disk remove'", r.ID, r.Path)
	case s.err != nil:
		return object.Errorf(object.KindOf(s.err), "disk %s at %s cannot be read: %w", r.ID, r.Path, s.err)
	}
	return object.Errorf(object.KindInvalid, "disk %s is not at %s: mount it, or if it is lost, use 'bucketdb disk replace'", r.ID, r.Path)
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
		was := r.State
		r.State, r.Problem = stateOf(r, at[r] != nil || a != nil, problem), ""
		if problem != nil {
			r.Problem = problem.Error()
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
		if a != nil && problem == nil {
			d.TotalBytes, d.FreeBytes = set.space(ctx, a)
		}
		if r.Role != removed {
			list = append(list, d)
		}
	}
	set.list.Store(&list)
}

// space measures a disk, or returns zeros.
func (set *Set) space(ctx context.Context, a *attachment) (total, free uint64) {
	var u vfs.Usage
	if set.within(ctx, a.path, func() { u, _ = set.dir.FS.Usage(opProbe, a.path) }) {
		return u.TotalBytes, u.FreeBytes
	}
	return 0, 0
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
