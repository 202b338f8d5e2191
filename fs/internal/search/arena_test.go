package search

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The names in an arena. Files that all clients compete for are numbered.
const (
	sharedNames = 6
	subdir      = "sub" // begins the names of the directories that come and go
	symlink     = "link"
	counter     = "counter" // is changed under a lock
	guard       = "guard"   // is only locked
	// These two directories are always there, but change places.
	leftTwin, rightTwin = "a/left/", "b/right/"
)

var mainDirs = model.FixedDirs

const (
	// maxCalls and maxUnknown end the use of an arena, so that its history stays quick to check.
	maxCalls, maxUnknown = 500, 4
)

// auditor makes the calls that are not those of a client.
var auditor = &model.Client{Name: "auditor"}

// arena is a directory of the bucket with a history of its own. No call concerns two.
type arena struct {
	*model.History
	prefix string
	// top and dirs are the numbers of the arena itself and of mainDirs, at the source.
	top  model.Number
	dirs [2]model.Number

	// tainted says that a change may still take effect, so that no further turn can begin here.
	tainted atomic.Bool
	// abandoned says that the model no longer follows it.
	abandoned atomic.Bool
	// unreported says that it has had changes for which the manual promises no event.
	unreported atomic.Bool

	// final is what it has after all faults have ended.
	final *model.Tree

	busy, purged bool // guarded by the pool
}

// record makes a call.
func (a *arena) record(s *site, client *model.Client, c *model.Call, run func() error, classify func(error) model.Result) {
	c.Client, c.Versioned, c.Guarded = client, s.versioned.Load(), !s.has(upgrades)
	start := time.Now()
	defer time.AfterFunc(opTimeout*2/3, func() {
		if !s.timeline.excuse(start).Delay {
			s.noteStacks(c.Op)
		}
	}).Stop()
	a.Record(c, func() {
		c.Err = run()
		c.Result = classify(c.Err)
	})
}

func (a *arena) isSaturated() bool { return a.Unknown() >= maxUnknown }

// noteAudit records that the arena was a tree at some instant of a period.
func (a *arena) noteAudit(what string, tree *model.Tree, start, end int64) {
	a.Add(&model.Call{Client: auditor, Op: model.Audit, Key: what, Tree: tree, Start: start, End: end, When: time.Now()})
}

// reset has the model continue from a tree, after work that began at start.
func (a *arena) reset(what string, tree *model.Tree, start int64) {
	a.top, a.dirs = tree.Files[""].Number, [2]model.Number{tree.Files[mainDirs[0]].Number, tree.Files[mainDirs[1]].Number}
	a.Add(&model.Call{Client: auditor, Op: model.Reset, Key: what, Tree: tree, Start: start, End: a.Clock.Tick(), When: time.Now()})
	for _, key := range []string{mainDirs[0], mainDirs[1], leftTwin, rightTwin} {
		if _, ok := tree.Files[key]; !ok {
			a.tainted.Store(true)
		}
	}
}

// abandon makes the model ignore what the arena has been since start.
func (a *arena) abandon(what string, start int64) {
	if !a.abandoned.Swap(true) {
		a.Add(&model.Call{Client: auditor, Op: model.Reset, Key: what, Start: start, End: math.MaxInt64, When: time.Now()})
	}
}

// arenaPool has all arenas. It is safe for concurrent use.
type arenaPool struct {
	mu  sync.Mutex
	all []*arena
}

func (p *arenaPool) list() []*arena {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.all)
}

// followed returns the arenas that the model still follows, the latest last.
func (p *arenaPool) followed() []*arena {
	return slices.DeleteFunc(p.list(), func(a *arena) bool { return a.abandoned.Load() })
}

// take returns an idle arena that fits, or nil. Call release afterwards.
func (p *arenaPool) take(rng *rand.Rand, fits func(*arena) bool) *arena {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range rng.Perm(len(p.all)) {
		if a := p.all[i]; !a.busy && !a.purged && fits(a) {
			a.busy = true
			return a
		}
	}
	return nil
}

func (p *arenaPool) release(a *arena, purged bool) {
	if a.Unknown() > 0 {
		a.tainted.Store(true)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	a.busy, a.purged = false, purged
}

func (a *arena) isUsable() bool { return !a.tainted.Load() && !a.abandoned.Load() }

// newArena makes an arena and takes it. One that could not be completed is abandoned.
func (s *site) newArena() (*arena, error) {
	a := &arena{History: &model.History{Clock: &s.clock}, prefix: s.unique("arena") + "/", busy: true}
	start, tree := s.clock.Tick(), &model.Tree{Files: map[string]model.File{}}
	var err error
	for _, key := range []string{"", mainDirs[0], mainDirs[1], leftTwin, rightTwin, mainDirs[1] + counter, mainDirs[1] + guard} {
		path := strings.TrimSuffix(a.prefix+key, "/")
		slash := strings.LastIndex(path, "/") + 1
		node := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
		if path != a.prefix+key {
			node = anyDirectory(s.rng(path))
		}
		parent := cmp.Or(object.InodeID(tree.Files[strings.TrimPrefix(path[:slash], a.prefix)].Number), s.bucketRoot)
		var made *object.Inode
		if made, _, err = s.admin.Make(s.ctx, parent, path[slash:], node); err != nil {
			a.abandon("a failed creation", start)
			a.busy = false
			break
		}
		tree.Files[key] = fileOf(made, "")
	}
	if err == nil {
		a.reset("creation", tree, start)
	}
	s.arenas.mu.Lock()
	defer s.arenas.mu.Unlock()
	s.arenas.all = append(s.arenas.all, a)
	return a, err
}
