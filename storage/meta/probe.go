package meta

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/dgraph-io/ristretto/v2/z"
)

// Badger's iterators keep the error of a block that they could not read to
// themselves: they only end early. Nor does it tell which tables it compacts. The
// places where it keeps them are private; probe knows the offsets, found by name
// and type when the program starts, so that Open refuses a version of Badger with
// another layout.
type probe struct {
	iterator    uintptr // badger.Iterator.iitr: y.Iterator
	left, right uintptr // table.MergeIterator.left.iter, right.iter: y.Iterator
	iters       uintptr // table.ConcatIterator.iters: []*table.Iterator
	err         uintptr // table.Iterator.err: error

	allocators uintptr // badger.DB.allocPool: *z.AllocatorPool

	levels       uintptr // badger.DB.lc: *levelsController
	status, lock uintptr // levelsController.cstatus.tables: map[uint64]struct{}, and its sync.RWMutex

	handlers               uintptr // levelsController.levels: []*levelHandler
	levelTables, levelLock uintptr // levelHandler.tables: []*table.Table, and its sync.RWMutex
}

// errLayout is set if a field is missing. Open then fails, so no offset is ever used.
var badgerProbe, errLayout = newProbe()

func newProbe() (probe, error) {
	var f fieldFinder
	var (
		iterator = reflect.TypeFor[y.Iterator]()
		failure  = reflect.TypeFor[error]()
		merge    = reflect.TypeFor[table.MergeIterator]()
		node     = f.field(merge, "left", nil).Type
	)
	iter := f.field(node, "iter", iterator).Offset
	levels := f.field(reflect.TypeFor[badger.DB](), "lc", nil)
	status := f.field(levels.Type, "cstatus", nil)
	if f.err == nil && (levels.Type.Kind() != reflect.Pointer || status.Type.Kind() != reflect.Struct || node.Kind() != reflect.Struct) {
		f.err = errors.New("badger.DB.lc, its cstatus or table.MergeIterator.left has an unexpected type")
	}
	handlers := f.field(levels.Type, "levels", nil)
	var handler reflect.Type
	if f.err == nil && handlers.Type.Kind() == reflect.Slice && handlers.Type.Elem().Kind() == reflect.Pointer {
		handler = handlers.Type.Elem()
	} else if f.err == nil {
		f.err = errors.New("badger.DB.lc.levels has an unexpected type")
	}
	p := probe{
		handlers:    handlers.Offset,
		levelTables: f.field(handler, "tables", reflect.TypeFor[[]*table.Table]()).Offset,
		levelLock:   f.field(handler, "RWMutex", reflect.TypeFor[sync.RWMutex]()).Offset,

		allocators: f.field(reflect.TypeFor[badger.DB](), "allocPool", reflect.TypeFor[*z.AllocatorPool]()).Offset,

		levels:   levels.Offset,
		status:   status.Offset + f.field(status.Type, "tables", reflect.TypeFor[map[uint64]struct{}]()).Offset,
		lock:     status.Offset + f.field(status.Type, "RWMutex", reflect.TypeFor[sync.RWMutex]()).Offset,
		iterator: f.field(reflect.TypeFor[badger.Iterator](), "iitr", iterator).Offset,
		left:     f.field(merge, "left", node).Offset + iter,
		right:    f.field(merge, "right", node).Offset + iter,
		iters:    f.field(reflect.TypeFor[table.ConcatIterator](), "iters", reflect.TypeFor[[]*table.Iterator]()).Offset,
		err:      f.field(reflect.TypeFor[table.Iterator](), "err", failure).Offset,
	}
	return p, f.err
}

// fieldFinder looks up private fields, and keeps the first failure.
type fieldFinder struct{ err error }

// field is a field of a Badger struct or of a pointer to one; of any type when want is nil.
func (f *fieldFinder) field(in reflect.Type, name string, want reflect.Type) reflect.StructField {
	if f.err != nil {
		return reflect.StructField{}
	}
	if in.Kind() == reflect.Pointer {
		in = in.Elem()
	}
	if in.Kind() == reflect.Struct {
		if field, ok := in.FieldByName(name); ok && (want == nil || field.Type == want) {
			return field
		}
	}
	f.err = fmt.Errorf("%v has no field %s of the expected type", in, name)
	return reflect.StructField{}
}

// failure is the error that ended one of the iterators under it, nil for none. It
// has to be asked before the iterator is moved back or closed.
func (p probe) failure(it *badger.Iterator) error {
	return p.inner(*(*y.Iterator)(unsafe.Add(unsafe.Pointer(it), p.iterator)))
}

func (p probe) inner(it y.Iterator) error {
	switch it := it.(type) {
	case *table.MergeIterator:
		if err := p.inner(*(*y.Iterator)(unsafe.Add(unsafe.Pointer(it), p.left))); err != nil {
			return err
		}
		return p.inner(*(*y.Iterator)(unsafe.Add(unsafe.Pointer(it), p.right)))
	case *table.ConcatIterator:
		for _, t := range *(*[]*table.Iterator)(unsafe.Add(unsafe.Pointer(it), p.iters)) {
			if err := p.ofTable(t); err != nil {
				return err
			}
		}
	case *table.Iterator:
		return p.ofTable(it)
	}
	return nil // of a memtable, or none
}

func (p probe) ofTable(it *table.Iterator) error {
	if it == nil { // a table that was not reached
		return nil
	}
	if err := *(*error)(unsafe.Add(unsafe.Pointer(it), p.err)); err != io.EOF {
		return err
	}
	return nil
}

// compacting is the tables that compactions have taken. Badger takes them before it
// reads, and lets them go after the outcome was installed.
func (p probe) compacting(db *badger.DB) []uint64 {
	levels := *(*unsafe.Pointer)(unsafe.Add(unsafe.Pointer(db), p.levels))
	lock := (*sync.RWMutex)(unsafe.Add(levels, p.lock))
	lock.RLock()
	defer lock.RUnlock()
	return slices.Collect(maps.Keys(*(*map[uint64]struct{})(unsafe.Add(levels, p.status))))
}

// levels has the tables of each of Badger's levels. Badger replaces a level's slice or appends to it,
// and never changes an element, so a slice's address and length identify its tables.
type levels [][]*table.Table

// eachLevel calls visit with the tables of each level, under that level's lock, until it returns false.
func (p probe) eachLevel(db *badger.DB, visit func(level int, tables []*table.Table) bool) bool {
	controller := *(*unsafe.Pointer)(unsafe.Add(unsafe.Pointer(db), p.levels))
	for level, handler := range *(*[]unsafe.Pointer)(unsafe.Add(controller, p.handlers)) {
		lock := (*sync.RWMutex)(unsafe.Add(handler, p.levelLock))
		lock.RLock()
		more := visit(level, *(*[]*table.Table)(unsafe.Add(handler, p.levelTables)))
		lock.RUnlock()
		if !more {
			return false
		}
	}
	return true
}

// acquireLevels returns the current tables. They stay mapped until release is called.
func (p probe) acquireLevels(db *badger.DB) (current levels, release func()) {
	p.eachLevel(db, func(_ int, tables []*table.Table) bool {
		for _, t := range tables {
			t.IncrRef()
		}
		current = append(current, tables)
		return true
	})
	return current, func() {
		for _, t := range slices.Concat(current...) {
			_ = t.DecrRef() // the next start deletes a compacted table that stays
		}
	}
}

// hasLevels reports whether no level has changed since acquireLevels returned earlier.
func (p probe) hasLevels(db *badger.DB, earlier levels) bool {
	return p.eachLevel(db, func(level int, tables []*table.Table) bool {
		return level < len(earlier) && len(tables) == len(earlier[level]) && (len(tables) == 0 || &tables[0] == &earlier[level][0])
	})
}

// tables is db.Tables with the fields that Badger has in memory. Badger's own reads each table's mapped
// index while it holds a lock, so a damaged file would end the process.
func (p probe) tables(db *badger.DB) (list []badger.TableInfo) {
	p.eachLevel(db, func(level int, tables []*table.Table) bool {
		for _, t := range tables {
			list = append(list, badger.TableInfo{
				ID: t.ID(), Level: level, Left: t.Smallest(), Right: t.Biggest(), KeyCount: t.KeyCount(),
				OnDiskSize: t.OnDiskSize(), MaxVersion: t.MaxVersion(),
			})
		}
		return true
	})
	return list
}
