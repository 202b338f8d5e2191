package simulate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// sharedNames is how many names all programs compete for in each directory.
	sharedNames = 6
	subdir      = "sub"
	counter     = "counter"
	link        = "link"
	// maxFailures is after how many unknown outcomes a program stops. Each doubles the model's work.
	maxFailures = 2
)

// program is a process that does random tasks in the directories of a history.
type program struct {
	*process
	id     string
	rng    *rand.Rand
	dirs   []object.InodeID
	reach  int // how many of the shared names it uses
	serial int
}

// A task is what one command would do to some of the shared names.
type task func(p *program, names []object.Spot)

func each(do func(p *program, at object.Spot)) task {
	return func(p *program, names []object.Spot) {
		for _, at := range names {
			if p.failures < maxFailures {
				do(p, at)
			}
		}
	}
}

var (
	createFiles = each(func(p *program, at object.Spot) { p.createFile(at, p.newData()) })
	overwrite   = each(func(p *program, at object.Spot) {
		if !p.open(at, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write(opReplace, p.newData(), p.oneIn(4)) }) {
			p.createFile(at, p.newData())
		}
	})
	appendTo = each(func(p *program, at object.Spot) {
		p.open(at, syscall.O_WRONLY|syscall.O_APPEND, func(d descriptor) { d.write(opAppend, p.newData(), p.oneIn(4)) })
	})
	saveByRename = each(func(p *program, at object.Spot) {
		if temporary := (object.Spot{Dir: at.Dir, Name: p.unique()}); p.createFile(temporary, p.newData()) {
			if p.oneIn(3) { // so that the rename is not merged into the create
				p.createFile(object.Spot{Dir: at.Dir, Name: p.unique()}, p.newData())
			}
			p.rename(temporary, at)
		}
	})
	// A rename within a directory could be merged into a create, and so skip a name that is taken.
	moveToOtherDir = each(func(p *program, at object.Spot) {
		if to := p.anyName(); to.Dir != at.Dir {
			p.rename(at, to)
		}
	})
	readFiles = each(func(p *program, at object.Spot) { p.read(at) })
	truncate  = each(func(p *program, at object.Spot) { p.truncate(at) })
	syncFiles = each(func(p *program, at object.Spot) { p.open(at, syscall.O_RDONLY, func(d descriptor) { _ = d.sync() }) })
	increment = each(func(p *program, _ object.Spot) {
		p.open(object.Spot{Dir: p.dirs[1], Name: counter}, syscall.O_RDWR, func(d descriptor) { d.increment(object.LockPOSIX) })
	})
)

func syncDir(p *program, names []object.Spot) { p.syncDir(names[0].Dir) }

func remove(p *program, names []object.Spot) {
	p.list(names[0].Dir)
	each(func(p *program, at object.Spot) { p.unlink(at) })(p, names)
}

// copyAndRemove removes the files that it has copied, as mv does between filesystems.
func copyAndRemove(p *program, names []object.Spot) {
	contents := map[object.Spot]string{}
	each(func(p *program, at object.Spot) { contents[at], _ = p.read(at) })(p, names)
	p.list(names[0].Dir)
	each(func(p *program, at object.Spot) {
		if contents[at] != "" && p.createFile(p.anyName(), contents[at]) {
			p.unlink(at)
		}
	})(p, names)
}

// useSubdir makes and fills a directory, or empties and removes it.
func useSubdir(p *program, names []object.Spot) {
	at, fill := object.Spot{Dir: names[0].Dir, Name: subdir}, p.oneIn(2)
	if fill {
		p.mkdir(at)
	}
	dir := p.lookup(at)
	inside := []object.Spot{{Dir: dir, Name: "0"}, {Dir: dir, Name: "1"}}
	switch {
	case dir == 0:
	case fill:
		createFiles(p, inside[:p.rng.IntN(3)])
	default:
		remove(p, inside)
		p.rmdir(at)
	}
}

// createTogether has all its files open before it writes any, as npm does. The pause may end their batch.
func createTogether(p *program, names []object.Spot) {
	if len(names) == 0 || p.failures >= maxFailures {
		time.Sleep(pick(p.rng, 0, 300*time.Millisecond, 300*time.Millisecond))
		return
	}
	at := names[0]
	if p.find(at) != 0 {
		at.Name = p.unique()
	}
	p.create(at, func(d descriptor) {
		createTogether(p, names[1:min(len(names), 3)])
		d.write(opWrite, p.newData(), p.oneIn(12))
	})
}

// useLink makes or removes a symbolic link.
func useLink(p *program, names []object.Spot) {
	if at := (object.Spot{Dir: names[0].Dir, Name: link}); p.lookup(at) == 0 {
		p.make(opCreate, at, api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: counter})
	} else {
		p.unlink(at)
	}
}

// makeTree adds directories to the subdirectory, and a file to most of them.
func makeTree(p *program, names []object.Spot) {
	top := object.Spot{Dir: names[0].Dir, Name: subdir}
	if p.find(top) == 0 {
		p.mkdir(top)
	}
	dir := p.lookup(top)
	for i := 0; i < 4 && dir != 0 && p.failures < maxFailures; i++ {
		at := object.Spot{Dir: dir, Name: fmt.Sprint(subdir, i)}
		if p.find(at) == 0 {
			p.mkdir(at)
		}
		if inner := p.lookup(at); inner != 0 && !p.oneIn(3) {
			p.createFile(object.Spot{Dir: inner, Name: "0"}, p.newData())
		}
	}
}

// removeTree is rm -rf of the subdirectory.
func removeTree(p *program, names []object.Spot) {
	p.list(names[0].Dir)
	p.removeAll(object.Spot{Dir: names[0].Dir, Name: subdir})
}

func (p *program) removeAll(at object.Spot) {
	if !strings.HasPrefix(at.Name, subdir) {
		p.unlink(at)
		return
	}
	if dir := p.lookup(at); dir != 0 {
		for _, name := range slices.Sorted(maps.Keys(p.list(dir))) {
			if p.failures < maxFailures {
				p.removeAll(object.Spot{Dir: dir, Name: name})
			}
		}
		p.rmdir(at)
	}
}

func readTree(p *program, names []object.Spot) {
	if dir := p.lookup(object.Spot{Dir: names[0].Dir, Name: subdir}); dir != 0 {
		p.readTree(dir)
	}
}

var (
	// queuedTasks are those whose calls Writeback can queue.
	queuedTasks = []task{createFiles, saveByRename, remove, remove, copyAndRemove, useSubdir, createTogether, useLink, removeTree}
	// Rounds with only these leave files that one mount removes while another changes them.
	removingTasks, changingTasks = []task{remove, copyAndRemove}, []task{overwrite, appendTo, readFiles}
	// And these, directories that one mount removes while another uses them.
	pruningTasks, growingTasks = []task{removeTree, removeTree, makeTree}, []task{makeTree, readTree, readTree}
	// And these, new files that one mount writes while another uses them.
	fillingTasks = []task{createTogether, createTogether, remove}

	allTasks = append([]task{createFiles, overwrite, overwrite, appendTo, moveToOtherDir, readFiles, readFiles, truncate, syncFiles, syncDir, increment}, queuedTasks...)
)

// run does some tasks, with pauses of up to a limit.
func (p *program) run(tasks []task, count int, pause time.Duration) {
	for ; count > 0 && p.failures < maxFailures; count-- {
		pick(p.rng, tasks...)(p, p.someNames())
		p.forget()
		time.Sleep(upTo(p.rng, pause))
	}
}

// populate creates the counter, most names of the first directory, and perhaps a tree there.
func (p *program) populate(withTree bool) {
	p.create(object.Spot{Dir: p.dirs[1], Name: counter}, func(descriptor) {})
	for _, i := range p.rng.Perm(sharedNames)[1:] {
		p.createFile(object.Spot{Dir: p.dirs[0], Name: fmt.Sprint(i)}, p.newData())
	}
	if withTree {
		makeTree(p, []object.Spot{{Dir: p.dirs[0]}})
	}
	p.syncAll()
	p.forget()
}

// readTree reads all that is below a directory.
func (p *process) readTree(dir object.InodeID) {
	for name, ino := range p.list(dir) {
		switch at := (object.Spot{Dir: dir, Name: name}); {
		case strings.HasPrefix(name, subdir):
			p.readTree(ino)
		case name == link:
			p.lookup(at)
		default:
			p.read(at)
		}
	}
}

// createFile sometimes tries a name that is taken, as a kernel does whose lookup was too early.
func (p *program) createFile(at object.Spot, data string) bool {
	if p.find(at) != 0 && !p.oneIn(4) {
		return false
	}
	return p.create(at, func(d descriptor) { d.write(opWrite, data, p.oneIn(12)) })
}

func (p *program) oneIn(n int) bool { return p.rng.IntN(n) == 0 }

func (p *program) unique() string {
	p.serial++
	return fmt.Sprint(p.id, ".", p.serial)
}

// newData returns data that no other write has. Some is too large to be stored in its inode.
func (p *program) newData() string {
	return strings.Repeat(p.unique()+" ", pick(p.rng, 1, 1, 1, 1, 1, 1, 2, 3000))
}

func (p *program) anyName() object.Spot { return p.someNames()[0] }

// someNames returns shared names of one directory, usually the first.
func (p *program) someNames() (names []object.Spot) {
	dir := p.dirs[pick(p.rng, 0, 0, 0, 1)]
	for _, i := range p.rng.Perm(p.reach)[:1+p.rng.IntN(p.reach)] {
		names = append(names, object.Spot{Dir: dir, Name: fmt.Sprint(i)})
	}
	return names
}
