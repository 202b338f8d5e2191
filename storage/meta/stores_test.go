package meta

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// closedStore returns the directory of a database in which partitions 1 and 2 have applied an index.
func closedStore(t *testing.T, applied uint64) string {
	t.Helper()
	dir := t.TempDir()
	db := open(t, small(dir))
	put(t, db.Partition(1), applied, "key", "value")
	put(t, db.Partition(2), applied, "key", "value")
	must(t, db.Close())
	return dir
}

func TestStartFindsDamageAndChangesNoTable(t *testing.T) {
	harms := map[string]func(name string, data []byte) error{
		"removed":   func(name string, _ []byte) error { return os.Remove(name) },
		"truncated": func(name string, data []byte) error { return os.Truncate(name, int64(len(data)-1)) },
		"flipped": func(name string, data []byte) error {
			data[len(data)/4] ^= 0x10
			return os.WriteFile(name, data, 0o600)
		},
	}
	intact := closedStore(t, 7)
	for pattern, matters := range map[string]bool{
		"badger/*.sst": true, "badger/MANIFEST": true,
		"badger/*.vlog": false, "badger/KEYREGISTRY": false, "badger/DISCARD": false, "FORMAT": false, "CLEAN": false,
	} {
		for how, harm := range harms {
			dir := t.TempDir()
			must(t, os.CopyFS(dir, os.DirFS(intact)))
			names, _ := filepath.Glob(filepath.Join(dir, pattern))
			data, err := os.ReadFile(names[0])
			must(t, errors.Join(err, harm(names[0], append([]byte{}, data...))))
			for range 2 {
				s, err := OpenStores(small(dir))
				must(t, err)
				if (s.Damage() != nil) != matters {
					t.Errorf("%s %s: the damage is %v", pattern, how, s.Damage())
				}
				must(t, s.Close())
			}
			if matters {
				must(t, os.WriteFile(names[0], data, 0o600))
			}
			db := open(t, small(dir))
			if got := db.Partition(1).Applied(); got != 7 {
				t.Errorf("%s %s: the applied index is %d", pattern, how, got)
			}
			must(t, db.Close())
		}
	}
}

// halfReplaced lays out the stored format of a replacement that has got partition 2.
func halfReplaced(t *testing.T) string {
	t.Helper()
	dir := closedStore(t, 7)
	must(t, os.Rename(closedStore(t, 9)+"/badger", dir+"/badger.1"))
	must(t, os.WriteFile(dir+"/badger.1/PARTITIONS", []byte("2\n"), 0o600))
	must(t, os.WriteFile(dir+"/DAMAGED", []byte("BucketDB 0.5.0 or a later release is replacing it: "+
		"run that release until its health is good, and stop it cleanly\n"), 0o600))
	return dir
}

func TestReplacementContinuesAfterAFailureAtAnyStep(t *testing.T) {
	start := halfReplaced(t)
	finish := func(opts Options) error {
		s, err := OpenStores(opts)
		if err != nil {
			return err
		}
		for id := range object.PartitionID(2) {
			p := s.Partition(id + 1)
			if old := p.Damage() != nil; p.Unreadable() != nil || old && (id > 0 || p.Applied() != 7) || !old && p.Applied() != 9 {
				t.Fatalf("partition %d has applied %d, and the damage %v", id+1, p.Applied(), p.Damage())
			}
		}
		if err = s.Assign(1); err == nil {
			err = s.DiscardDamaged(t.Context())
		}
		return errors.Join(err, s.Close())
	}
	for skip, done := 0, false; !done; skip++ {
		opts, faulty := small(t.TempDir()), vfs.NewFaulty(vfs.OS())
		must(t, os.CopyFS(opts.Dir, os.DirFS(start)))
		faulty.Set(opReplace, vfs.Rule{Skip: skip, Err: errors.New("the process has ended")})
		opts.FS = faulty
		done = finish(opts) == nil
		faulty.Clear()
		must(t, finish(opts))
		if names, _ := os.ReadDir(opts.Dir); fmt.Sprint(names) != "[- CLEAN - FORMAT - LOCK d badger/]" {
			t.Fatalf("after a failure at step %d, the directory has %v", skip, names)
		}
	}
}

func TestLossThatAnEarlierReleaseRecordedIsReplaced(t *testing.T) {
	dir := closedStore(t, 7)
	must(t, os.WriteFile(dir+"/DAMAGED", []byte("a compaction hit an unreadable block\n"), 0o600))
	s, err := OpenStores(small(dir))
	must(t, err)
	if s.Partition(1).Unreadable() == nil {
		t.Error("a database that has lost keys can be read")
	}
	must(t, errors.Join(s.Replace(), s.Assign(1)))
	put(t, s.Partition(1), 8, "key", "new")
	must(t, errors.Join(s.DiscardDamaged(t.Context()), s.Close()))
	if got := open(t, small(dir)).Partition(1).Applied(); got != 8 {
		t.Errorf("the applied index is %d", got)
	}
}

func TestDatabaseWithAHeldCompactionIsReplaced(t *testing.T) {
	dir := t.TempDir()
	db := rot(t, dir, vfs.OS())
	if err := write(t, db, same); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	s := db.owner
	must(t, errors.Join(s.Replace(), s.DiscardDamaged(t.Context()), s.Close()))
	open(t, small(dir))
}

func TestScanDeliversNoKeyBeyondABadBlock(t *testing.T) {
	db := rot(t, t.TempDir(), vfs.OS())
	defer db.Close()
	p := db.Partition(1)
	put(t, p, p.Applied()+1, "z", "in the memtable")
	v := p.View()
	defer v.Close()
	count := 0
	err := v.Ascend(nil, nil, func(key, _ []byte) (bool, error) {
		if want := fmt.Sprintf("k%d-%08d", count/4096, count%4096); string(key) != want {
			t.Fatalf("the scan delivers %q, want %q", key, want)
		}
		count++
		return true, nil
	})
	if !errors.Is(err, ErrDamaged) || db.Damage() == nil {
		t.Errorf("the scan returns %v", err)
	}
}

func TestCloseLeavesAMovedDatabaseIntact(t *testing.T) {
	dir := closedStore(t, 7)
	db := open(t, small(dir))
	put(t, db.Partition(1), 8, "key", "in the memtable")
	must(t, os.Rename(dir+"/badger", dir+"/moved"))
	if err := db.Close(); !errors.Is(err, vfs.ErrRemoved) {
		t.Errorf("the close returns %v", err)
	}
	must(t, os.Rename(dir+"/moved", dir+"/badger"))
	next := t.TempDir() // the first Badger keeps its lock until the process ends
	must(t, os.CopyFS(next, os.DirFS(dir)))
	if got := open(t, small(next)).Partition(1).Applied(); got != 7 {
		t.Errorf("the applied index is %d", got)
	}
	must(t, db.badger.Close())
}
