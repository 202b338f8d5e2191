package meta

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	// minInodes is how many files Badger may create before its next memtable log: the tables of a
	// flush and of the compactions.
	minInodes = 8
	// spareInodes is how many inodes an inodeGuard sets aside.
	spareInodes = 16
	inodeRetry  = 100 * time.Millisecond
)

// inodeGuard keeps commits from Badger while the disk is out of inodes. Any commit may start a
// memtable, and Badger ends the process if it cannot create that memtable's log.
//
// The node refuses new data long before, but another program can use up the inodes at any time. So
// the guard holds some, as open files without names, and releases them then. That lets deletes and
// a clean stop go on. If those are taken too, commits wait. Like Badger, it bypasses Options.FS.
// A nil guard admits everything.
type inodeGuard struct {
	dir string
	log *slog.Logger

	mu      sync.Mutex // guards what follows
	spares  []*os.File
	waiting bool // the last commit was not admitted
	closed  bool
}

// lacksInodes is false for a disk that cannot be measured.
func lacksInodes(dir string, n uint64) bool {
	u, err := vfs.OS().Usage(opRoom, dir)
	return err == nil && u.LacksInodes(n)
}

// checkInodes refuses a disk on which Badger could not create its files.
func checkInodes(dir string) error {
	if lacksInodes(dir, minInodes) {
		return object.Errorf(object.KindNoSpace, "the disk of %s is out of inodes: delete other files there, and try again", dir)
	}
	return nil
}

func newInodeGuard(dir string, log *slog.Logger) *inodeGuard {
	g := &inodeGuard{dir: dir, log: log}
	g.refill()
	return g
}

// refill takes the spares, if the disk can afford them.
func (g *inodeGuard) refill() {
	if g.closed || len(g.spares) > 0 || lacksInodes(g.dir, 4*spareInodes) {
		return
	}
	for range spareInodes {
		f, err := os.Create(filepath.Join(g.dir, roomName))
		if err != nil {
			return // commits then wait sooner
		}
		_ = os.Remove(f.Name()) // nothing reads a file that stays
		g.spares = append(g.spares, f)
	}
}

func (g *inodeGuard) release() {
	for _, f := range g.spares {
		_ = f.Close() // nothing was written
	}
	g.spares = nil
}

// admit waits until Badger may take a commit. After close it fails instead of waiting.
func (g *inodeGuard) admit() error {
	for g != nil {
		if retry, err := g.try(); !retry {
			return err
		}
		time.Sleep(inodeRetry)
	}
	return nil
}

func (g *inodeGuard) try() (retry bool, err error) {
	err = checkInodes(g.dir)
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case err == nil:
		g.waiting = false
		g.refill()
	case len(g.spares) > 0:
		g.release()
	case !g.waiting:
		g.waiting = true
		g.log.Error("the metadata disk is out of inodes, and all changes wait: delete other files there", "dir", g.dir)
	}
	return err != nil && !g.closed, err
}

// close releases the spares for the last flush.
func (g *inodeGuard) close() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.release()
}
