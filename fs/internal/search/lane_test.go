package search

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lane is a group of clients that compete in one arena after another. Several lanes share the bucket.
type lane struct {
	*world
	rng      *rand.Rand
	finished atomic.Int64 // turns

	site       *site
	mounts     [3]*mount // nil until they are needed
	stores     []*storeClient
	unmounting sync.WaitGroup
	// overQuota says that the quota has refused a call since the last purge.
	overQuota atomic.Bool
}

func (l *lane) run(working context.Context) {
	defer l.unmounting.Wait()
	defer l.leave()
	for working.Err() == nil && l.turns.Acquire(working, 1) == nil {
		if s := l.source.Load(); s != l.site {
			l.leave()
			if l.site = s; l.has(purges) { // which displaces what the other site has
				l.purgeArena()
			}
		}
		l.takeTurn()
		l.turns.Release(1)
		l.finished.Add(1)
		l.sleep(upTo(l.rng, 2*time.Second))
	}
}

// leave ends the clients of a site.
func (l *lane) leave() {
	for i := range l.mounts {
		l.unmount(i)
	}
	l.stores = nil
}

func (l *lane) unmount(i int) {
	if m := l.mounts[i]; m != nil {
		l.mounts[i] = nil
		l.unmounting.Go(m.unmount)
	}
}

func (l *lane) takeTurn() {
	if l.overQuota.Swap(false) && oneIn(l.rng, 2) && l.purgeArena() || l.seldom(l.rng, 4) && l.runJob() {
		return
	}
	start := time.Now()
	a := l.arenas.take(l.rng, func(a *arena) bool { return a.isUsable() && a.Len() < maxCalls })
	if a == nil {
		var err error
		if a, err = l.site.newArena(); !l.site.vet("making an arena", err) {
			if l.overQuota.Store(object.IsKind(err, object.KindQuota)); l.site.isTransient(err) && !l.site.timeline.excuse(start).Failure {
				l.failf(ruleFailedCall, "making %s: %v", a.prefix, err)
			}
			return
		}
	}
	defer l.arenas.release(a, false)
	(&episode{lane: l, arena: a}).run()
}

const ruleFailedCall = "a call has failed although the faults allow none to"

// episode is a turn in which a lane's clients compete in an arena.
type episode struct {
	*lane
	arena    *arena
	cast     []*mount
	programs sync.WaitGroup
	// struck is closed once the victim, who begins alone, has met its fault.
	struck chan struct{}
	reach  int // how many of the shared names the others use
}

func (e *episode) run() {
	start, from := time.Now(), e.clock.Tick()
	e.struck, e.reach = make(chan struct{}), pick(e.rng, 2, 2, sharedNames)
	e.castMounts()
	e.note("EPISODE", "arena", e.arena.prefix)
	victimTasks, otherTasks := e.chooseTasks()
	var victim *mount
	var fault action[mountFault]
	if len(e.cast) > 0 {
		victim = e.cast[0]
		e.newProgram(victim).populate()
	}
	// A victim gets the claims for queueing only while it is alone, so the others usually wait.
	waits := victim != nil && !oneIn(e.rng, pick(e.rng, 2, 8))
	e.startOthers(victim, otherTasks, waits)
	if victim != nil {
		<-e.startVictim(victim, victimTasks)
	}
	close(e.struck)
	if deck := weighted(e.swarm, mountFaults); victim != nil && len(deck) > 0 && (victimTasks != nil || oneIn(e.rng, 2)) && !e.site.timeline.hasHad(start, lastingFault) {
		fault = pick(e.rng, deck...)
		e.use(fault.feature)
		e.note("FAULT begins", "fault", fault.feature, "mount", victim.Name)
		fault.do.strike(e, victim)
		e.note("FAULT ends", "fault", fault.feature, "mount", victim.Name)
	}
	e.programs.Wait()
	e.settle()
	e.auditCaches()
	e.excuse(start, from, victim, fault.do.excuse)
}

// excuse tells the model what the faults since the episode's start allow.
func (e *episode) excuse(start time.Time, from int64, victim *mount, own model.Excuse) {
	tl := &e.site.timeline
	common := tl.excuse(start)
	common.Split = e.has(tightQuota) || tl.hasHad(start, fullDisk, allDisksFull, tenantFillsDisks)
	for _, m := range e.cast {
		excuse := common
		if m == victim {
			excuse.Delay, excuse.Failure, excuse.LostLocks = excuse.Delay || own.Delay, excuse.Failure || own.Failure, own.LostLocks
		}
		if e.has(shortLeases) && (own.Delay && m == victim || tl.isUnsettled(start) || excuse.Delay) { // any fault may outlast one
			excuse.Delay, excuse.Failure, excuse.LostLocks = true, true, true
		}
		excuse.Delay = excuse.Delay && m.writeback
		e.arena.Excuse(m.Client, from, excuse)
	}
	for _, c := range e.stores {
		e.arena.Excuse(c.Client, from, model.Excuse{Failure: common.Failure || c.rest == nil && tl.isUnsettled(start)})
	}
}

// castMounts replaces the mounts that have crashed or lost data, and some others.
// The first has a queue if any does.
func (e *episode) castMounts() {
	var modes []feature
	for _, mode := range []feature{writebackMounts, defaultMounts, defaultMounts, syncMounts, noDelegations} {
		if e.has(mode) {
			modes = append(modes, mode)
		}
	}
	for i, m := range e.mounts {
		if m != nil && (m.crashed.Load() || oneIn(e.rng, 8) || m.hasReverted()) {
			e.unmount(i)
		}
		if len(modes) == 0 || oneIn(e.rng, 5) {
			continue
		}
		if e.mounts[i] == nil {
			e.mounts[i] = e.site.mount(modes[min(i, 1)*e.rng.IntN(len(modes))], branch(e.rng))
		}
		if m := e.mounts[i]; m != nil {
			m.arena.Store(e.arena)
			e.cast = append(e.cast, m)
		}
	}
}

// duels are the tasks of a victim and of the others that conflict most.
var duels = [][2][]feature{
	{{taskRemove, taskCopyAndRemove}, {taskOverwrite, taskAppend, taskRead, taskPut}},
	{{taskRemove, taskCopyAndRemove, taskSaveByRename, taskCreate}, {taskOverwrite, taskCreate, taskPut}},
	{{taskRemove, taskCreate, taskOverwrite, taskTruncate}, {taskOverwrite, taskCreate, taskPut}},
	{{taskRemove}, {taskOverwrite, taskAppend, taskChmod, taskPut}},
	{{taskWriteInPlace, taskAppend, taskOverwrite, taskPreserve, taskCopyRange}, {taskWriteInPlace, taskAppend, taskChmod, taskSetAttr, taskRead, taskGet}},
	{{taskAppendAndFill}, {taskAppend, taskRead}},
	{{taskChmod, taskSetAttr, taskSetXattr, taskTruncate, taskHardLink, taskRename}, {taskWriteInPlace, taskChmod, taskStat, taskRename, taskRemove, taskPut}},
	{{taskRemoveTree, taskMakeTree}, {taskMakeTree, taskReadTree, taskScan}},
	{{taskCreateTogether, taskRemove}, {taskOverwrite, taskAppend, taskRead, taskGet}},
}

// chooseTasks returns a duel, or nil for all tasks.
func (e *episode) chooseTasks() (victim, others []feature) {
	if duel := pick(e.rng, duels...); oneIn(e.rng, 2) || len(e.cast) > 0 && e.cast[0].writeback && oneIn(e.rng, 3) {
		return duel[0], duel[1]
	}
	return nil, nil
}

// narrowed returns the actions of some features, or all if there are none of those.
func narrowed[F any](deck []action[F], to []feature) []action[F] {
	if some := slices.DeleteFunc(slices.Clone(deck), func(a action[F]) bool { return !slices.Contains(to, a.feature) }); len(some) > 0 {
		return some
	}
	return deck
}

func (e *episode) newActor() actor {
	return actor{lane: e.lane, arena: e.arena, id: e.unique("p"), rng: branch(e.rng), reach: sharedNames}
}

func (e *episode) newProgram(m *mount) *program {
	return &program{actor: e.newActor(), process: &process{mount: m}}
}

func (e *episode) startOthers(victim *mount, tasks []feature, waits bool) {
	start := func(run func()) {
		e.programs.Go(func() {
			if waits {
				<-e.struck
			}
			run()
		})
	}
	for _, m := range e.cast {
		count := 1 + e.rng.IntN(2)
		if m == victim { // it has one more, which begins alone
			count--
		}
		for range count {
			p := e.newProgram(m)
			p.reach = e.reach
			start(func() { p.run(narrowed(weighted(e.swarm, mountTasks), tasks), 5, 300*time.Millisecond) })
		}
	}
	if e.stores == nil {
		e.stores = e.site.newStoreClients(e.rng)
	}
	for _, c := range e.stores {
		u := &user{actor: e.newActor(), storeClient: c}
		if u.reach = e.reach; len(e.cast) == 0 || !oneIn(e.rng, 3) {
			start(func() { u.run(narrowed(weighted(e.swarm, objectTasks), tasks), 15, 200*time.Millisecond) })
		}
	}
}

// startVictim starts a program, and returns a channel that is closed when the fault is due: after some
// of its changes, or within one. It goes on with more of those, and then with all tasks.
func (e *episode) startVictim(m *mount, tasks []feature) <-chan struct{} {
	p, due, left := e.newProgram(m), make(chan struct{}), 2+e.rng.IntN(9)
	strike := sync.OnceFunc(func() {
		close(due)
		time.Sleep(time.Microsecond)
	})
	p.changed = func() {
		if left--; left == 0 {
			strike()
		}
	}
	if oneIn(e.rng, 2) && !m.writeback || oneIn(e.rng, 8) { // the fault then meets unflushed data
		p.accepted, p.changed = p.changed, nil
		left = 1 + e.rng.IntN(3)
	}
	e.programs.Go(func() {
		deck := weighted(e.swarm, mountTasks)
		if tasks == nil && m.writeback {
			tasks = queuedTasks
		}
		p.run(narrowed(deck, tasks), 5, 20*time.Millisecond)
		strike()
		p.run(deck, 6, 300*time.Millisecond)
	})
	return due
}

// settle makes each mount deliver its changes and report its losses. Then some read all that remains.
func (e *episode) settle() {
	for _, m := range e.cast {
		p := e.newProgram(m)
		if m.writeback && oneIn(e.rng, 2) {
			syncFiles(p, p.someNames())
			p.syncDir(e.arena.dirs[1])
			p.syncDir(e.arena.dirs[0])
		}
		e.eventually("sync fails for good", func() error {
			if m.crashed.Load() || p.syncAll() {
				return nil
			}
			return fmt.Errorf("on %s, in %s", m.Name, e.arena.prefix)
		})
		if p.forget(); m.crashed.Load() {
			e.arena.tainted.Store(true)
		}
	}
	for i, m := range e.cast {
		if p := e.newProgram(m); oneIn(e.rng, 2+i%2*3) {
			p.readTree(e.arena.top)
			p.forget()
		}
	}
}

// auditCaches checks that a mount shows all changes a second after the last one.
func (e *episode) auditCaches() {
	if len(e.cast) == 0 || !e.arena.isUsable() || e.arena.Unknown() > 0 || !oneIn(e.rng, 4) || !e.sleep(time.Second) {
		return
	}
	p, start := &process{mount: pick(e.rng, e.cast...)}, e.clock.Tick()
	if tree, err := p.readArena(); err == nil {
		e.arena.noteAudit("through "+p.Name, tree, start, e.clock.Tick())
	}
}

// actor is what a program on a mount and a client of objects have in common.
type actor struct {
	lane   *lane
	arena  *arena
	id     string
	rng    *rand.Rand
	reach  int // how many of the shared names it uses
	serial int
}

func (a *actor) oneIn(n int) bool { return oneIn(a.rng, n) }

func (a *actor) isDone() bool { return a.arena.isSaturated() || a.lane.ctx.Err() != nil }

func (a *actor) unique() string {
	a.serial++
	return fmt.Sprint(a.id, ".", a.serial)
}

// newData returns data that no other write has. Some is too large for an inode, or for a chunk.
func (a *actor) newData() string {
	size := pick(a.rng, 0, 0, 0, 0, 0, 0, 100, 2000, 20_000)
	if a.oneIn(8) && a.lane.adopts(largeFiles) {
		size = 30_000 + a.rng.IntN(150_000)
	}
	return a.dataOf(size)
}

// severalChunks is more than the largest chunk of any world.
const severalChunks = 140_000

// dataOf returns unique data of at least some size.
func (a *actor) dataOf(size int) string {
	word := a.unique() + " "
	if size == 0 {
		return word
	}
	filler, letters := make([]byte, size), pick(a.rng, 2, 256) // which compresses, or does not
	for i := range filler {
		filler[i] = byte(' ' + a.rng.IntN(letters))
	}
	return word + string(filler) + word
}

// anyMode returns permissions that seldom repeat.
func (a *actor) anyMode() uint32 { return 0o600 | a.rng.Uint32N(0o100) }

// anyDir returns the path of a directory that is always there, usually the first.
func (a *actor) anyDir() string {
	if a.oneIn(8) && a.lane.adopts(implicitDirs) {
		return model.Implicit + "/"
	}
	return pick(a.rng, mainDirs[0], mainDirs[0], mainDirs[0], mainDirs[0], mainDirs[0], mainDirs[1], mainDirs[1], pick(a.rng, leftTwin, rightTwin))
}
