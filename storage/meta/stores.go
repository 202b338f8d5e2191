package meta

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Stores are the databases in one directory: usually one, and during a rebuild also the damaged ones
// that it replaces. Each partition is in one of them. Safe for concurrent use.
type Stores struct {
	opts  Options
	root  *directory
	found wait.Signal

	changing wait.Mutex              // held to change list; guards closed
	list     atomic.Pointer[[]store] // oldest first; replaced, never modified
	closed   bool
}

// store is a database, and the partitions that were assigned to it. The oldest has all others.
type store struct {
	*DB
	at       *directory // also of a database that could not be opened
	assigned []object.PartitionID
}

// OpenStores is Open for a caller that can work with damage, which Damage then reports. A database
// that cannot be opened fails all calls.
func OpenStores(opts Options) (*Stores, error) { return openStores(opts, true) }

func openStores(opts Options, tolerant bool) (_ *Stores, err error) {
	if err := opts.complete(); err != nil {
		return nil, err
	}
	s := &Stores{opts: opts, found: wait.NewSignal()}
	s.list.Store(&[]store{})
	if s.root, err = openDirectory(opts.FS, opts.Dir, tolerant); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.closeAll(), s.root.unlock())
		}
	}()
	numbers, err := s.root.tidy()
	if err != nil {
		return nil, err
	}
	for i, number := range numbers {
		if err := s.add(number, i < len(numbers)-1, tolerant); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// add opens a database, or creates it, as the newest.
func (s *Stores) add(number int, replaced, tolerant bool) error {
	dir, lines := s.root.numbered(number), newBadgerLog(s.opts.Logger)
	lines.onDamage = func(err error) {
		s.opts.Logger.Error("found damaged metadata", "error", err)
		dir.suspect()
		s.found.Notify()
	}
	if err := dir.inspect(&lines.health); err != nil {
		return fmt.Errorf("verifying the metadata database: %w", err)
	}
	if replaced {
		_ = lines.noteFlaw(fmt.Errorf("%s is being replaced", dir.data()))
	}
	if err := lines.damage(); err != nil && !tolerant {
		return err
	}
	assigned, err := dir.readAssigned()
	if err != nil {
		return err
	}
	files := dir
	if lines.unreadable() != nil {
		files = nil // an empty database in memory stands in, and refuses all calls
	} else if err := dir.prepare(orDefault(s.opts.RoomBytes, roomToOpen), s.opts.Logger); err != nil {
		return err
	}
	if files != nil && tolerant {
		if err := dir.keepUnlisted(); err != nil {
			return fmt.Errorf("keeping the tables that the manifest omits: %w", err)
		}
	}
	db, err := openBadger(s.opts, files, lines)
	if err != nil {
		return err
	}
	list := append(slices.Clone(s.all()), store{db, dir, assigned})
	s.list.Store(&list)
	return nil
}

func (o *Options) complete() error {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "meta")
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	return checkBadger(linkedBadger(), probeLinkedBadger, o.Logger)
}

func (s *Stores) all() []store { return *s.list.Load() }

func (s *Stores) newest() store {
	list := s.all()
	return list[len(list)-1]
}

// Current returns the newest database.
func (s *Stores) Current() *DB { return s.newest().DB }

// Partition returns a partition in the database that has it now.
func (s *Stores) Partition(p object.PartitionID) *Partition {
	list := s.all()
	for _, st := range slices.Backward(list) {
		if slices.Contains(st.assigned, p) {
			return st.Partition(p)
		}
	}
	return list[0].Partition(p)
}

// MaxTxn is DB.MaxTxn, which all databases share.
func (s *Stores) MaxTxn() (keys, bytes int) { return s.Current().MaxTxn() }

// Clean reports whether the databases were closed properly before they were opened.
func (s *Stores) Clean() bool { return s.root.clean }

// Damage returns that of the newest damaged database, or nil if none is damaged.
func (s *Stores) Damage() error {
	for _, st := range slices.Backward(s.all()) {
		if err := st.Damage(); err != nil {
			return err
		}
	}
	return nil
}

// Found receives a value when a database is found to be damaged. It is for one receiver.
func (s *Stores) Found() <-chan struct{} { return s.found }

// CheckFiles is DB.CheckFiles for each database that can be read.
func (s *Stores) CheckFiles() (err error) {
	for _, st := range s.all() {
		if st.usable("verify") == nil {
			err = errors.Join(err, st.CheckFiles())
		}
	}
	return err
}

// Close closes all databases, as DB.Close does. Only the first call does anything.
func (s *Stores) Close() error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	err := s.closeAll()
	if err == nil && s.Current().dir != nil {
		if s.Damage() == nil {
			s.newest().at.clearSuspicion()
		}
		if _, err = s.root.tidy(); err == nil {
			err = s.root.writeFile(OpCleanSet, cleanName, "closed\n")
		}
	}
	return errors.Join(err, s.root.unlock())
}

func (s *Stores) closeAll() (err error) {
	for _, st := range s.all() {
		err = errors.Join(err, st.close())
	}
	return err
}
