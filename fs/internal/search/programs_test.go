package search

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// program is a process that does random tasks in an arena.
type program struct {
	actor
	*process
}

// A mountTask is what one command would do to some of the shared names.
type mountTask func(p *program, names []model.Spot)

// The tasks that others refer to.
const (
	taskCreate         feature = "create"
	taskCreateTogether feature = "create-together"
	taskOverwrite      feature = "overwrite"
	taskAppend         feature = "append"
	taskAppendAndFill  feature = "append-and-fill"
	taskRead           feature = "read"
	taskSaveByRename   feature = "save-by-rename"
	taskRemove         feature = "remove"
	taskCopyAndRemove  feature = "copy-and-remove"
	taskSubdir         feature = "subdirectory"
	taskSymlink        feature = "symlink"
	taskMakeTree       feature = "make-tree"
	taskReadTree       feature = "read-tree"
	taskRemoveTree     feature = "remove-tree"
	taskHardLink       feature = "hard-link"
	taskWriteInPlace   feature = "write-in-place"
	taskCopyRange      feature = "copy-range"
	taskTruncate       feature = "truncate"
	taskChmod          feature = "chmod"
	taskSetXattr       feature = "set-xattr"
	taskSetAttr        feature = "set-owner-and-time"
	taskPreserve       feature = "copy-with-attributes"
	taskStat           feature = "stat"
	taskRename         feature = "rename"
)

// queuedTasks are those whose calls --writeback can queue.
var queuedTasks = []feature{taskCreate, taskSaveByRename, taskRemove, taskCopyAndRemove, taskSubdir, taskCreateTogether, taskSymlink, taskRemoveTree,
	taskOverwrite, taskAppend, taskAppendAndFill, taskWriteInPlace, taskCopyRange, taskTruncate, taskChmod, taskSetXattr, taskSetAttr, taskPreserve, taskRename, taskHardLink}

var mountTasks = []action[mountTask]{
	{taskCreate, createFiles},
	{taskCreateTogether, createTogether},
	{taskOverwrite, each(func(p *program, at model.Spot) {
		if !p.open(at, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write(model.Replace, 0, p.newData(), p.oneIn(4)) }) {
			p.createFile(at, p.newData())
		}
	})},
	{taskAppend, each(func(p *program, at model.Spot) {
		p.open(at, syscall.O_WRONLY|syscall.O_APPEND, func(d descriptor) { d.write(model.Append, 0, p.atomicData(), p.oneIn(4)) })
	})},
	{taskAppendAndFill, each(appendAndFill)},
	{taskWriteInPlace, each(func(p *program, at model.Spot) {
		p.open(at, syscall.O_WRONLY, func(d descriptor) { d.write(model.Write, p.anyOffset(), p.newData(), p.oneIn(4)) })
	})},
	{"punch-hole", each(func(p *program, at model.Spot) {
		p.open(at, syscall.O_WRONLY, func(d descriptor) { d.punch(p.anyOffset(), 1+p.anyOffset()) })
	})},
	{taskCopyRange, copyRange},
	{taskTruncate, each(func(p *program, at model.Spot) { p.truncate(at, pick(p.rng, 0, p.anyOffset())) })},
	{taskRead, each(func(p *program, at model.Spot) { p.read(at) })},
	{taskChmod, each(func(p *program, at model.Spot) { p.chmod(at, p.anyMode()) })},
	{taskSetXattr, each(func(p *program, at model.Spot) { p.setXattr(at, p.unique()) })},
	{taskSaveByRename, each(saveByRename)},
	{taskSetAttr, each(func(p *program, at model.Spot) {
		a := anyAttributes(p.rng)
		p.setAttr(at, setting(&model.Call{Op: model.SetAttr}, a), a)
	})},
	{taskPreserve, each(copyWithAttributes)},
	{taskStat, each(func(p *program, at model.Spot) { p.open(at, syscall.O_RDONLY, func(descriptor) {}) })},
	{taskRename, each(func(p *program, at model.Spot) {
		p.rename(at, p.anyName(), pick(p.rng, api.RenameFlags{}, api.RenameFlags{}, api.RenameFlags{NoReplace: true}, api.RenameFlags{Exchange: true}))
	})},
	{"rename-directory", renameDirectory},
	{taskHardLink, each(func(p *program, at model.Spot) { p.link(at, p.anyName()) })},
	{taskSymlink, useSymlink},
	{taskRemove, remove},
	{taskCopyAndRemove, copyAndRemove},
	{taskSubdir, useSubdir},
	{taskMakeTree, makeTree},
	{taskReadTree, func(p *program, _ []model.Spot) {
		if dir := p.lookup(p.treeSpot()); dir != 0 {
			p.readTree(dir)
		}
	}},
	{taskRemoveTree, func(p *program, _ []model.Spot) {
		at := p.treeSpot()
		p.list(at.Dir)
		p.removeAll(at)
	}},
	{"scratch-file", editScratchFile},
	{"fsync", syncFiles},
	{"fsync-directory", func(p *program, names []model.Spot) { p.syncDir(names[0].Dir) }},
	{"increment-under-lock", each(func(p *program, _ model.Spot) {
		p.open(model.Spot{Dir: p.dirs()[1], Name: counter}, syscall.O_RDWR, func(d descriptor) { d.increment(pick(p.lane.world.rng("locks"), object.LockPOSIX, object.LockFlock)) })
	})},
}

func each(do func(p *program, at model.Spot)) mountTask {
	return func(p *program, names []model.Spot) {
		for _, at := range names {
			if !p.isDone() {
				do(p, at)
			}
		}
	}
}

var (
	createFiles = each(func(p *program, at model.Spot) { p.createFile(at, p.newData()) })
	syncFiles   = each(func(p *program, at model.Spot) { p.open(at, syscall.O_RDONLY, func(d descriptor) { _ = d.sync() }) })
)

// copyWithAttributes replaces a file's content, its owner and its time in one flush, as cp -p does. It often
// writes several chunks.
func copyWithAttributes(p *program, at model.Spot) {
	data := p.newData()
	if p.oneIn(3) && !p.lane.has(tightQuota) && p.lane.adopts(largeFiles) {
		data = p.dataOf(severalChunks + p.rng.IntN(severalChunks))
	}
	p.open(at, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) {
		d.attr = anyAttributes(p.rng)
		d.write(model.Replace, 0, data, p.oneIn(8))
	})
}

// appendAndFill appends a record, and then fills in its end, as a program does with a length or a checksum.
func appendAndFill(p *program, at model.Spot) {
	var record *model.Call
	p.open(at, syscall.O_WRONLY|syscall.O_APPEND, func(d descriptor) { record = d.write(model.Append, 0, p.atomicData(), false) })
	if record == nil || record.Err != nil || record.Data == "" {
		return
	}
	p.open(at, syscall.O_WRONLY, func(d descriptor) {
		if d.ino == record.Inode {
			d.after = record
			d.write(model.Write, record.Offset+int64(len(record.Data))-1, p.unique(), p.oneIn(8))
		}
	})
}

func saveByRename(p *program, at model.Spot) {
	if temporary := (model.Spot{Dir: at.Dir, Name: p.unique()}); p.createFile(temporary, p.newData()) {
		if p.oneIn(3) { // so that the rename is not merged into the create
			p.createFile(model.Spot{Dir: at.Dir, Name: p.unique()}, p.newData())
		}
		p.rename(temporary, at, api.RenameFlags{})
	}
}

func remove(p *program, names []model.Spot) {
	p.list(names[0].Dir)
	each(func(p *program, at model.Spot) { p.unlink(at) })(p, names)
}

// copyAndRemove removes the files that it has copied, as mv does between filesystems.
func copyAndRemove(p *program, names []model.Spot) {
	contents := map[model.Spot]string{}
	each(func(p *program, at model.Spot) { contents[at], _ = p.read(at) })(p, names)
	p.list(names[0].Dir)
	each(func(p *program, at model.Spot) {
		if contents[at] != "" && p.createFile(p.anyName(), contents[at]) {
			p.unlink(at)
		}
	})(p, names)
}

// copyRange shares the data of a new file with another, and removes the new one.
func copyRange(p *program, names []model.Spot) {
	from := model.Spot{Dir: p.dirs()[p.rng.IntN(2)], Name: p.unique()}
	if !p.createFile(from, p.newData()) {
		return
	}
	if data, ok := p.read(from); ok && data != "" {
		p.open(names[0], syscall.O_WRONLY, func(target descriptor) {
			p.open(from, syscall.O_RDONLY, func(source descriptor) { target.copyFrom(source, p.anyOffset(), data) })
		})
	}
	p.unlink(from)
}

// treeSpot returns a name that a directory may have.
func (p *program) treeSpot() model.Spot {
	return model.Spot{Dir: p.dirs()[pick(p.rng, 0, 0, 0, 1)], Name: subdir}
}

// useSubdir makes and fills a directory, or empties and removes it.
func useSubdir(p *program, _ []model.Spot) {
	at, fill := p.treeSpot(), p.oneIn(2)
	if fill {
		p.mkdir(at)
	}
	dir := p.lookup(at)
	inside := []model.Spot{{Dir: dir, Name: "0"}, {Dir: dir, Name: "1"}}
	switch {
	case dir == 0:
	case fill:
		createFiles(p, inside[:p.rng.IntN(3)])
	default:
		remove(p, inside)
		p.rmdir(at)
	}
}

func renameDirectory(p *program, _ []model.Spot) {
	dirs, from := p.dirs(), p.rng.IntN(2)
	if p.oneIn(2) {
		p.rename(model.Spot{Dir: dirs[0], Name: path.Base(leftTwin)}, model.Spot{Dir: dirs[1], Name: path.Base(rightTwin)}, api.RenameFlags{Exchange: true})
	} else {
		p.rename(model.Spot{Dir: dirs[from], Name: subdir}, model.Spot{Dir: dirs[1-from], Name: subdir}, api.RenameFlags{})
	}
}

// createTogether has all its files open before it writes any, as npm does. The pause may end their batch.
func createTogether(p *program, names []model.Spot) {
	if len(names) == 0 || p.isDone() {
		time.Sleep(pick(p.rng, 0, 300*time.Millisecond, 300*time.Millisecond))
		return
	}
	at := names[0]
	if p.find(at) != 0 {
		at.Name = p.unique()
	}
	p.create(at, func(d descriptor) {
		createTogether(p, names[1:min(len(names), 3)])
		d.write(model.Write, 0, p.newData(), p.oneIn(12))
	})
}

// useSymlink makes or removes a symbolic link.
func useSymlink(p *program, names []model.Spot) {
	if at := (model.Spot{Dir: names[0].Dir, Name: symlink}); p.lookup(at) == 0 {
		p.symlink(at, p.unique())
	} else {
		p.unlink(at)
	}
}

// makeTree adds directories to the subdirectory, and a file to most of them.
func makeTree(p *program, _ []model.Spot) {
	top := p.treeSpot()
	if p.find(top) == 0 {
		p.mkdir(top)
	}
	dir := p.lookup(top)
	for i := 0; i < 4 && dir != 0 && !p.isDone(); i++ {
		at := model.Spot{Dir: dir, Name: fmt.Sprint(subdir, i)}
		if p.find(at) == 0 {
			p.mkdir(at)
		}
		if inner := p.lookup(at); inner != 0 && !p.oneIn(3) {
			p.createFile(model.Spot{Dir: inner, Name: "0"}, p.newData())
		}
	}
}

// removeAll is rm -rf.
func (p *program) removeAll(at model.Spot) {
	if !strings.HasPrefix(at.Name, subdir) {
		p.unlink(at)
		return
	}
	if dir := p.lookup(at); dir != 0 {
		for _, name := range slices.Sorted(maps.Keys(p.list(dir))) {
			if !p.isDone() {
				p.removeAll(model.Spot{Dir: dir, Name: name})
			}
		}
		p.rmdir(at)
	}
}

// run does some tasks, with pauses of up to a limit, and sometimes under a lock.
func (p *program) run(deck []action[mountTask], count int, pause time.Duration) {
	work := func() { p.runTasks(deck, count, pause) }
	if !p.oneIn(2) || !p.lane.adopts(heldLocks) || !p.holdLock(model.Spot{Dir: p.dirs()[1], Name: guard}, work) {
		work()
	}
}

func (p *program) runTasks(deck []action[mountTask], count int, pause time.Duration) {
	for ; count > 0 && len(deck) > 0 && !p.isDone(); count-- {
		task := pick(p.rng, deck...)
		p.lane.use(task.feature)
		task.do(p, p.someNames())
		if p.forget(); p.refused {
			p.lane.overQuota.Store(true)
		}
		time.Sleep(upTo(p.rng, pause))
	}
}

// populate creates most names of the first directory, and perhaps a tree.
func (p *program) populate() {
	for _, i := range p.rng.Perm(sharedNames)[1:] {
		if at := (model.Spot{Dir: p.dirs()[0], Name: fmt.Sprint(i)}); !p.isDone() && p.find(at) == 0 {
			p.createFile(at, p.newData())
		}
	}
	if p.lane.has(taskRemoveTree) && p.oneIn(2) {
		makeTree(p, nil)
	}
	p.syncAll()
	p.forget()
}

// createFile sometimes tries a name that is taken, as a kernel does whose lookup was too early.
func (p *program) createFile(at model.Spot, data string) bool {
	if p.find(at) != 0 && !p.oneIn(4) {
		return false
	}
	return p.create(at, func(d descriptor) { d.write(model.Write, 0, data, p.oneIn(12)) })
}

// newData returns data whose flush is atomic. A larger one is not if a quota has no room for its draft.
func (p *program) newData() string {
	data := p.actor.newData()
	if p.lane.has(tightQuota) {
		data = data[:min(len(data), simhook.Size(simhook.RequestBytes, 1<<20))]
	}
	return data
}

// atomicData returns data that the mount sends in one request. A longer append may be split.
func (p *program) atomicData() string {
	data := p.newData()
	return data[:min(len(data), simhook.Size(simhook.RequestBytes, 1<<20))]
}

func (a *actor) anyOffset() int64 { return a.rng.Int64N(pick[int64](a.rng, 10, 10, 3000, 70_000)) }

func (p *program) dirs() [2]model.Number { return p.actor.arena.dirs }

func (p *program) anyName() model.Spot { return p.someNames()[0] }

// someNames returns shared names of one directory.
func (p *program) someNames() (names []model.Spot) {
	dir := p.dirs()[0]
	switch key := p.anyDir(); key {
	case mainDirs[1]:
		dir = p.dirs()[1]
	case leftTwin, rightTwin, model.Implicit + "/":
		parent := map[string]model.Number{leftTwin: dir, rightTwin: p.dirs()[1], model.Implicit + "/": p.actor.arena.top}[key]
		if found := p.lookup(model.Spot{Dir: parent, Name: path.Base(key)}); found != 0 {
			dir = found
		}
	}
	for _, i := range p.rng.Perm(p.reach)[:1+p.rng.IntN(p.reach)] {
		names = append(names, model.Spot{Dir: dir, Name: fmt.Sprint(i)})
	}
	return names
}
