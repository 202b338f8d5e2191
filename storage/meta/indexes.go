package meta

import (
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// indexPins keeps a verified copy of each table's index in memory, so that damage to a file cannot
// mislead a read.
//
// An index has a Bloom filter and the first key of each block. Badger verifies it when it opens the
// table, and from then on reads it through the file's mapping. The kernel may drop those pages, and
// read them again from a disk that has meanwhile gone bad. A zeroed filter then hides keys without any
// error. So before a read uses a table, the pages of its index are replaced by memory that no file
// backs, at the same address. Badger reads on, and frees that memory when it unmaps the table.
//
// A nil indexPins belongs to a database in memory, and pins nothing.
type indexPins struct {
	db     *badger.DB
	health *health
	pinned atomic.Pointer[levels] // the latest state of the database in which every table was pinned

	mu     sync.Mutex // held while tables are pinned; guards closed
	closed bool
}

func newIndexPins(db *badger.DB, h *health) *indexPins {
	p := &indexPins{db: db, health: h}
	p.pinned.Store(new(levels))
	return p
}

// iterator returns an iterator from create that has only pinned tables. With an error, the caller must
// close the iterator without moving it.
//
// A flush or a compaction can add a table at any time, and Badger reports neither. So the tables are
// compared after the iterator has chosen among them.
func (p *indexPins) iterator(create func() *badger.Iterator) (*badger.Iterator, error) {
	if p == nil {
		return create(), nil
	}
	for {
		pinned := *p.pinned.Load()
		it := create()
		if badgerProbe.hasLevels(p.db, pinned) {
			return it, nil
		}
		if err := p.pinNewTables(); err != nil {
			return it, err
		}
		it.Close()
	}
}

// pinNewTables pins the tables that are not pinned yet. If the index of one is damaged already, no read
// has used it, and none can be served any more.
func (p *indexPins) pinNewTables() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return errClosed("read")
	}
	pinned := map[*table.Table]bool{}
	for _, t := range slices.Concat(*p.pinned.Load()...) {
		pinned[t] = true
	}
	current, release := badgerProbe.acquireLevels(p.db)
	defer release()
	for _, t := range slices.Concat(current...) {
		if pinned[t] {
			continue
		}
		if err := pinIndex(t); isEnvironmental(err) {
			return fmt.Errorf("copying the index of %s: %w", t.Filename(), err)
		} else if err != nil {
			return p.health.noteFatal(fmt.Errorf("%s: index: %w", t.Filename(), err))
		}
	}
	p.pinned.Store(&current)
	return nil
}

// close must precede Badger's Close, which unmaps the tables whoever has a reference to them.
func (p *indexPins) close() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}

// pinIndex replaces the end of a table's mapping, from the page in which its index begins. The blocks
// in that page need no verification here, because every read verifies the blocks that it uses.
func pinIndex(t *table.Table) error {
	index, start, err := readIndex(t.Fd, t.Size())
	if err != nil {
		return err
	}
	offset := start - start%int64(os.Getpagesize())
	content := make([]byte, t.Size()-offset)
	if _, err := io.ReadFull(io.NewSectionReader(t.Fd, offset, int64(len(content))), content); err != nil {
		return err
	}
	copy(content[start-offset:], index)
	return detachPages(t.Data[offset:], content, t.Fd, offset)
}
