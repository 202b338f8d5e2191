package meta

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// This file replaces a damaged database by a new one. See "Replacing a database" in DESIGN.md.

const (
	opReplace vfs.Op = "meta.replace"

	assignedName = "PARTITIONS"
	trashName    = "discarded"
	// rebuildNotice, in the file damageName, keeps out the releases that know of only one database.
	rebuildNotice = "BucketDB 0.5.0 or a later release is replacing it: run that release until its health is good, and stop it cleanly\n"
)

// ReplacementBytes estimates the disk space that a replacement of the current database takes.
func (s *Stores) ReplacementBytes() (largest int64) {
	for _, st := range s.all() {
		var sum int64
		sizes, _ := st.at.tableSizes() // of a damaged directory, as much as can be read
		for _, size := range sizes {
			sum += size
		}
		largest = max(largest, sum)
	}
	return largest + 2*orDefault(s.opts.MemTableBytes, DefaultMemTableBytes)
}

// Replace creates an empty database as the current one, if that is damaged. The partitions stay
// where they are until Assign moves them.
func (s *Stores) Replace() error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if s.closed {
		return errClosed("replace")
	}
	if s.Current().Damage() == nil {
		return nil
	}
	root, next := s.root, s.root.numbered(s.newest().at.number+1)
	err := root.recreate()
	if err == nil {
		_, err = root.readFile(OpDamage, damageName)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = root.writeFile(OpDamage, damageName, rebuildNotice)
	}
	if err == nil {
		err = root.fs.MkdirAll(opReplace, next.data(), 0o700)
	}
	if err == nil {
		err = root.fs.SyncDir(opReplace, root.path)
	}
	if err != nil {
		return fmt.Errorf("creating a new metadata database: %w", err)
	}
	return s.add(next.number, false, false)
}

// recreate makes the directory again if it was removed while it was open.
func (d *directory) recreate() error {
	if _, err := d.fs.Stat(opReplace, d.path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	again, err := openDirectory(d.fs, d.path, true)
	if err != nil {
		return err
	}
	_ = d.unlock() // that of a removed file
	d.lock = again.lock
	return d.fs.SyncDir(opReplace, filepath.Dir(d.path))
}

// Assign durably makes the current database the one that has a partition. It copies nothing.
func (s *Stores) Assign(p object.PartitionID) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	list := slices.Clone(s.all())
	current := &list[len(list)-1]
	if err := current.Damage(); err != nil || s.Partition(p).db == current.DB {
		return err
	}
	current.assigned = append(slices.Clone(current.assigned), p)
	var text strings.Builder
	for _, id := range current.assigned {
		fmt.Fprintln(&text, uint16(id))
	}
	if err := s.root.writeFile(opReplace, filepath.Join(current.at.dataName(), assignedName), text.String()); err != nil {
		return err
	}
	s.list.Store(&list)
	return nil
}

// readAssigned skips what it cannot parse. Such a partition counts as damaged, and is rebuilt again.
func (d *directory) readAssigned() (list []object.PartitionID, _ error) {
	text, err := os.ReadFile(d.inData(assignedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for field := range strings.FieldsSeq(string(text)) {
		if id, err := strconv.ParseUint(field, 10, 16); err == nil {
			list = append(list, object.PartitionID(id))
		}
	}
	return list, err
}

// DiscardDamaged deletes all databases but the current one, which must be intact. It first waits for
// their readers. After an error, call it again.
func (s *Stores) DiscardDamaged(ctx context.Context) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if err := s.Current().Damage(); err != nil {
		return err
	}
	for len(s.all()) > 1 {
		old, rest := s.all()[0], s.all()[1:]
		if err := old.abandon(ctx); err != nil {
			return err
		}
		if err := old.at.discard(); err != nil {
			return fmt.Errorf("deleting the damaged metadata database: %w", err)
		}
		s.list.Store(&rest)
	}
	return nil
}

// abandon closes a database whose content no longer matters.
func (db *DB) abandon(ctx context.Context) error {
	_ = db.lines.noteFatal(errors.New("it was replaced"))
	db.lines.abandon()
	for _, p := range db.allPartitions() {
		p.writing.Lock()
		p.setBuffer(nil)
		p.writing.Unlock()
	}
	if err := db.AwaitViews(ctx); err != nil {
		return err
	}
	_ = db.close() // it fails over removed files
	return nil
}

// discard deletes a closed database. The rename makes that atomic.
func (d *directory) discard() error {
	if err := os.RemoveAll(d.name(trashName)); err != nil {
		return err
	}
	if err := d.fs.Rename(opReplace, d.data(), d.name(trashName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := d.fs.SyncDir(opReplace, d.path); err != nil {
		return err
	}
	return os.RemoveAll(d.name(trashName))
}

// tidy gives a database that has replaced all others the name of the first, and returns the numbers
// of the databases in order. None of them is open.
func (d *directory) tidy() (numbers []int, err error) {
	if err := os.RemoveAll(d.name(trashName)); err != nil {
		return nil, err
	}
	entries, err := d.fs.ReadDir(opReplace, d.path)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		n, _ := strconv.Atoi(strings.TrimPrefix(e.Name(), dataName+"."))
		if n > 0 && e.Name() == d.numbered(n).dataName() {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	if len(numbers) == 0 {
		if text, _ := d.readFile(OpDamage, damageName); string(text) == rebuildNotice {
			err = d.removeFile(opReplace, damageName) // Replace was interrupted
		}
		return []int{0}, err
	}
	files, err := d.fs.ReadDir(opReplace, d.data())
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case len(files) > 0: // every start creates an empty one
		return slices.Insert(numbers, 0, 0), nil
	case len(numbers) > 1:
		return numbers, nil
	}
	last := d.numbered(numbers[0])
	for _, name := range []string{filepath.Join(last.dataName(), assignedName), dataName, damageName} {
		if err := d.removeFile(opReplace, name); err != nil {
			return nil, err
		}
	}
	if err := d.fs.Rename(opReplace, last.data(), d.data()); err != nil {
		return nil, err
	}
	return []int{0}, d.fs.SyncDir(opReplace, d.path)
}
