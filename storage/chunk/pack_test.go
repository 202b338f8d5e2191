package chunk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// small is the content of id(n) in the tests of packs: a record of one to three blocks.
func small(n int) []byte { return noise(500+n%3*blockSize, int64(n)) }

// openLimited opens /disk with small packs.
func openLimited(fsys vfs.FS, limits packLimits) (*Store, error) {
	s, err := New(Options{FS: fsys, Logger: quiet()})
	if err != nil {
		return nil, err
	}
	s.limits = limits
	s.EnablePacks()
	s.EnablePages()
	return s, s.Attach("/disk", nil)
}

// tiny makes packs of four chunks from small, and no checkpoints unless the test does.
func tiny() packLimits {
	return packLimits{packBytes: 7 * blockSize, backlog: 1 << 30, held: 1 << 30, fewFiles: 1 << 30}
}

// filledPacks returns a store with tiny packs that has the first count chunks.
func filledPacks(t *testing.T, fsys vfs.FS, count int) *Store {
	t.Helper()
	s, err := openLimited(fsys, tiny())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	for n := range count {
		mustPut(t, s, id(n), small(n))
	}
	return s
}

func checkpoint(s *Store) {
	ps := s.disks()[0].packs
	ps.maintaining.Lock()
	defer ps.maintaining.Unlock()
	ps.checkpoint(ctx, 1<<30)
}

func unpaced(context.Context, int64) error { return nil }

func all(int) bool { return true }

func idsWhere(count int, match func(n int) bool) (ids []object.ChunkID) {
	for n := range count {
		if match(n) {
			ids = append(ids, id(n))
		}
	}
	return sortedIDs(ids)
}

// wantExactly checks that, of the first count chunks, the store has and lists those that match.
func wantExactly(t *testing.T, s *Store, count int, match func(n int) bool) {
	t.Helper()
	for n := range count {
		if match(n) {
			wantChunk(t, s, id(n), small(n))
		} else if _, err := s.Stat(ctx, id(n)); !object.IsKind(err, object.KindNotFound) {
			t.Fatalf("chunk %d: %v", n, err)
		}
	}
	owners, err := s.Partitions()
	must(t, err)
	var listed []object.ChunkID
	for _, p := range owners {
		listed = append(listed, collect(t, s, p, object.ChunkID{})...)
	}
	if want := idsWhere(count, match); !slices.Equal(listed, want) {
		t.Fatalf("%d chunks are listed, want %d", len(listed), len(want))
	}
	wantAccounts(t, s)
}

// wantAccounts checks each pack's live bytes against the entries of the index.
func wantAccounts(t *testing.T, s *Store) {
	t.Helper()
	ps, want, got := s.disks()[0].packs, map[uint32]int64{}, map[uint32]int64{}
	list, err := ps.list(object.ChunkID{}, 1<<30)
	must(t, err)
	for _, e := range list {
		want[e.pack] += e.span()
	}
	for _, p := range ps.index.Load().packsWhere(func(p packInfo) bool { return p.live != 0 }) {
		got[p.number] = p.live
	}
	if !maps.Equal(got, want) {
		t.Fatalf("the live bytes are %v, but the entries add up to %v", got, want)
	}
}

// recordOf returns the pack and the location of id(n).
func recordOf(t *testing.T, s *Store, n int) (path string, l location) {
	t.Helper()
	d := s.disks()[0]
	e, err := d.packs.lookup(id(n))
	p, ok := d.packs.index.Load().pack(e.pack)
	if err != nil || !ok {
		t.Fatalf("chunk %d has no record: %v", n, err)
	}
	return d.packPath(p.packName), e.location
}

// editPath changes a file in place, durably.
func editPath(t *testing.T, fsys vfs.FS, path string, edit func([]byte) []byte) {
	t.Helper()
	f, err := fsys.OpenFile("edit", path, os.O_RDWR, 0)
	must(t, err)
	b, err := io.ReadAll(f)
	must(t, err)
	b = edit(b)
	_, err = f.WriteAt(b, 0)
	must(t, errors.Join(err, f.Truncate("edit", int64(len(b))), f.Sync("edit"), f.Close()))
}

func flipping(at int64) func([]byte) []byte {
	return func(b []byte) []byte { b[at] ^= 4; return b }
}

// withoutIndex returns a copy of the disk on which Open has only the packs.
func withoutIndex(t *testing.T, disk *vfs.PowerCut) *vfs.PowerCut {
	t.Helper()
	disk = disk.Clone()
	files, err := disk.ReadDir("edit", "/disk/index")
	if !errors.Is(err, fs.ErrNotExist) {
		for _, f := range files {
			must(t, disk.Remove("edit", "/disk/index/"+f.Name()))
		}
		must(t, disk.Remove("edit", "/disk/index"))
	}
	return disk
}

// metered counts the bytes that are written and read, and can have blocks that cannot be
// read, or written in part.
type metered struct {
	vfs.FS
	written, read atomic.Int64
	bad           func(path string, from, to int64) bool
}

type meteredFile struct {
	vfs.File
	m *metered
}

func (m *metered) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := m.FS.OpenFile(op, name, flag, perm)
	if err != nil {
		return nil, err
	}
	return meteredFile{f, m}, nil
}

func (f meteredFile) Write(b []byte) (int, error) {
	f.m.written.Add(int64(len(b)))
	return f.File.Write(b)
}

func (f meteredFile) WriteAt(b []byte, off int64) (int, error) {
	if f.m.bad != nil && len(b)%blockSize != 0 && f.m.bad(f.Name(), off, off+int64(len(b))) {
		return 0, syscall.EIO
	}
	f.m.written.Add(int64(len(b)))
	return f.File.WriteAt(b, off)
}

func (f meteredFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.m.read.Add(int64(n))
	return n, err
}

func (f meteredFile) ReadAt(b []byte, off int64) (int, error) {
	if f.m.bad != nil && f.m.bad(f.Name(), off, off+int64(len(b))) {
		return 0, syscall.EIO
	}
	n, err := f.File.ReadAt(b, off)
	f.m.read.Add(int64(n))
	return n, err
}

func TestSmallPutIsWrittenOnceAndCostsOneSync(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	meter := &metered{FS: disk}
	faulty := vfs.NewFaulty(meter)
	s := openPacked(t, Options{FS: faulty})
	mustPut(t, s, id(0), []byte("creates the pack"))
	sizes := []int{1, 16 << 10, 64 << 10, maxPacked}
	for i, size := range sizes {
		syncs, written := syncCount(faulty), meter.written.Load()
		mustPut(t, s, id(4+4*i), noise(size, 1))
		mustPut(t, s, id(4+4*i), noise(size, 1))
		if syncs, written = syncCount(faulty)-syncs, meter.written.Load()-written; syncs != 1 || written > int64(size+size/100+200) {
			t.Errorf("a put of %d bytes and its repetition made %d syncs and wrote %d bytes", size, syncs, written)
		}
	}
	_, err := s.Put(ctx, id(0), []byte("other content"))
	wantKind(t, err, object.KindConflict)
	if mustPut(t, s, id(1), noise(maxPacked+1, 1)); faulty.Count(OpCreate) != 1 {
		t.Errorf("%d chunks have files", faulty.Count(OpCreate))
	}
	s = openStore(t, Options{FS: disk.Crash(nil)})
	for i, size := range sizes {
		wantChunk(t, s, id(4+4*i), noise(size, 1))
	}
}

// putDuringSync starts one put, holds its sync, and starts more until all wait for the next
// sync. finish lets the first sync go on and returns the results.
func putDuringSync(t *testing.T, s *Store, faulty *vfs.Faulty, puts int, syncErr error) (finish func() []error) {
	gate := make(chan struct{})
	faulty.Set(OpPackSync, vfs.Rule{Times: 1, Block: gate, Err: syncErr})
	errs := make([]error, puts)
	var running sync.WaitGroup
	finish = sync.OnceValue(func() []error { close(gate); running.Wait(); return errs })
	t.Cleanup(func() { finish() })
	for n := range puts {
		running.Go(func() { _, errs[n] = s.Put(ctx, id(n), noise(1000, int64(n))) })
		eventually(t, func() bool { return faulty.Count(OpPackSync) == 1 })
	}
	eventually(t, func() bool { return s.disks()[0].packs.syncs.asked.Load() == int64(puts) })
	return finish
}

func TestConcurrentPutsShareASync(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	const puts = 16
	must(t, errors.Join(putDuringSync(t, openPacked(t, Options{FS: faulty}), faulty, puts, nil)()...))
	if n := faulty.Count(OpPackSync); n != 2 {
		t.Errorf("%d puts made %d syncs", puts, n)
	}
	eachCrash(t, disk, func(s *Store) {
		for n := range puts {
			wantChunk(t, s, id(n), noise(1000, int64(n)))
		}
	})
}

// The kernel may have dropped the records of the waiting puts along with the failed sync.
func TestFailedPackSyncFailsThePutsBehindIt(t *testing.T) {
	t.Parallel()
	faulty := vfs.NewFaulty(vfs.NewPowerCut())
	for n, err := range putDuringSync(t, openPacked(t, Options{FS: faulty}), faulty, 4, syscall.EIO)() {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("put %d: error %v", n, err)
		}
	}
}

// hollow keeps the names and sizes of what is appended to packs, but not the bytes.
type hollow struct{ vfs.FS }

type hollowFile struct{ vfs.File }

func (h hollow) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(op, name, flag, perm)
	if op == OpPack {
		f = hollowFile{f}
	}
	return f, err
}

func (hollowFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

func TestFilesMemoryAndStartDoNotGrowWithTheChunks(t *testing.T) {
	t.Parallel()
	chunks := need.Size(10_000, 100_000)
	disk, data := vfs.NewPowerCut(), noise(64<<10, 1)
	s := openPacked(t, Options{FS: hollow{disk}})
	ps := s.disks()[0].packs
	ids := make([]object.ChunkID, chunks)
	for n := range ids {
		copy(ids[n].Upload[:], noise(16, int64(n)))
		_, err := s.PutHash(ctx, ids[n], data, [32]byte{1})
		must(t, err)
		ps.checkpoints.Wait()
		if held := ps.index.Load().recent.Len(); held > 4096 {
			t.Fatalf("%d entries are in memory", held)
		}
	}
	must(t, s.Close())
	files := len(entries(t, s, "packs")) + len(entries(t, s, "index")) + len(entries(t, s, "chunks"))
	meter := &metered{FS: disk.Crash(nil)}
	s = openStore(t, Options{FS: meter})
	t.Logf("%d chunks make %d files, and a start reads %d bytes", chunks, files, meter.read.Load())
	if files > chunks/100 || meter.read.Load() > blockSize {
		t.Error("that is too many")
	}
	for _, id := range ids {
		if has, err := s.Has(id); !has || err != nil {
			t.Fatal(id, has, err)
		}
	}
	ids = sortedIDs(ids)
	if !slices.Equal(collect(t, s, 0, object.ChunkID{}), ids) || !slices.Equal(collect(t, s, 0, ids[chunks/2]), ids[chunks/2+1:]) {
		t.Error("the listing differs")
	}
}

func TestRecoveryReadsOnlyWhatFollowsTheCheckpoint(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 200)
	checkpoint(s)
	must(t, s.Delete(ctx, id(7)))
	mustPut(t, s, id(200), small(200))
	faulty := vfs.NewFaulty(disk.Crash(nil))
	s = openStore(t, Options{FS: faulty})
	if reads := faulty.Count(vfs.ReadOp(OpRecover)); reads > 5 {
		t.Errorf("the packs were read %d times", reads)
	}
	wantExactly(t, s, 201, func(n int) bool { return n != 7 })
}

func TestFilesAndRecordsMix(t *testing.T) {
	t.Parallel()
	s := openStore(t, Options{})
	for n := range 40 {
		if n%3 == 0 {
			mustPut(t, s, id(n), small(n))
		}
	}
	s.EnablePacks()
	for n := range 40 {
		mustPut(t, s, id(n), small(n))
	}
	if puts := s.Stats().Puts; puts != 40 {
		t.Errorf("%d chunks were written", puts)
	}
	must(t, s.DeleteAll(ctx, idsWhere(40, func(n int) bool { return n%2 == 0 })))
	wantExactly(t, s, 40, func(n int) bool { return n%2 != 0 })
}

// Whichever call fails, acknowledged changes survive a power cut, and a restart clears the fault.
func TestPackFaults(t *testing.T) {
	need.Long(t)
	t.Parallel()
	for _, op := range []vfs.Op{
		OpMkdir, OpPack, vfs.WriteOp(OpPack), OpPackSync, OpDirSync, OpErase, vfs.WriteOp(OpErase), OpEraseSync, OpPackRemove,
		OpCompact, vfs.ReadOp(OpCompact), OpNote, vfs.WriteOp(OpNote), OpNoteSync,
		OpIndex, vfs.WriteOp(OpIndex), OpIndexSync, OpIndexRename, OpIndexRemove,
	} {
		for _, rule := range []vfs.Rule{{Err: syscall.ENOSPC, Short: 60}, {Err: syscall.EIO, After: true}} {
			t.Run(fmt.Sprint(op, " ", rule.Err), func(t *testing.T) {
				for rule.Times = 1; ; rule.Skip += 1 + rule.Skip/4 {
					disk := vfs.NewPowerCut()
					faulty := vfs.NewFaulty(disk)
					faulty.Set(op, rule)
					l := packScript(t, faulty, func(error) bool { return true })
					l.auditPacks(t, disk.Crash(nil))
					if faulty.Count(op) == 0 {
						t.Fatal("the script makes no such call")
					} else if faulty.Count(op) <= rule.Skip {
						return
					}
				}
			})
		}
	}
}

// A put that fails after its marker was written must not return with the next scan.
func TestFailedPutLeavesNoRecord(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	s := filledPacks(t, faulty, 1)
	faulty.Set(vfs.WriteOp(OpPack), vfs.Rule{Skip: 1, Times: 1, Err: syscall.ENOSPC, After: true})
	_, err := s.Put(ctx, id(1), small(1))
	wantKind(t, err, object.KindNoSpace)
	mustPut(t, s, id(2), small(2))
	wantExactly(t, openStore(t, Options{FS: disk.Crash(nil)}), 3, func(n int) bool { return n != 1 })
}

func TestDeleteAndCompactionNeedNoFreeSpace(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	s := filledPacks(t, faulty, 12)
	checkpoint(s)
	for _, op := range []vfs.Op{OpNote, OpIndex, OpPack, vfs.WriteOp(OpPack)} {
		faulty.Fail(op, syscall.ENOSPC)
	}
	first, _ := recordOf(t, s, 0)
	must(t, s.DeleteAll(ctx, idsWhere(5, all)))
	wantExactly(t, openStore(t, Options{FS: disk.Clone().Crash(nil)}), 12, func(n int) bool { return n >= 5 })
	must(t, s.Compact(ctx, unpaced))
	if _, err := disk.Stat("test", first); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the empty pack stays: %v", err)
	}
}

// A checkpoint that began before a deletion without a note must not hide that deletion.
func TestCheckpointYieldsToAnUnrecordedDeletion(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	s := filledPacks(t, faulty, 4)
	unblock := block(t, faulty, OpIndexSync)
	var running sync.WaitGroup
	running.Go(func() { checkpoint(s) })
	eventually(t, func() bool { return faulty.Count(OpIndexSync) > 0 })
	faulty.Fail(OpNote, syscall.ENOSPC)
	must(t, s.Delete(ctx, id(1)))
	unblock()
	running.Wait()
	wantExactly(t, openStore(t, Options{FS: disk.Crash(nil)}), 4, func(n int) bool { return n != 1 })
}

func TestCompactionMovesOnlyLiveBytesAtItsPace(t *testing.T) {
	t.Parallel()
	meter := &metered{FS: vfs.NewPowerCut()}
	s := filledPacks(t, meter, 60)
	var paced int64
	pace := func(_ context.Context, bytes int64) error { paced += bytes; return nil }
	if must(t, s.Compact(ctx, pace)); paced != 0 {
		t.Fatalf("%d bytes were moved with no dead space", paced)
	}
	kept := func(n int) bool { return n%6 == 0 }
	must(t, s.DeleteAll(ctx, idsWhere(60, func(n int) bool { return !kept(n) })))
	wantExactly(t, s, 60, kept) // so that they are open
	written := meter.written.Load()
	must(t, s.Compact(ctx, pace))
	if written = meter.written.Load() - written; paced != 10*blockSize || written > paced {
		t.Errorf("%d bytes were paced and %d written", paced, written)
	}
	if packs := entries(t, s, "packs"); len(packs) > 2 || s.Stats().OpenFiles != 0 {
		t.Errorf("the packs are %v, and %d chunks are open", packs, s.Stats().OpenFiles)
	}
	wantExactly(t, s, 60, kept)
}

// Without holes, a nearly full disk gives up dead space that it would otherwise tolerate.
func TestNearlyFullDiskCompactsSooner(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 3) // all in the active pack
	must(t, s.Delete(ctx, id(1)))
	before, err := disk.Usage("test", "/")
	must(t, err)
	for _, nearlyFull := range []bool{false, true} {
		if nearlyFull {
			s.opts.Reserve = int64(before.FreeBytes)
		}
		must(t, s.Compact(ctx, unpaced))
		if after, _ := disk.Usage("test", "/"); after.FreeBytes > before.FreeBytes != nearlyFull {
			t.Errorf("nearly full: %t; free bytes went from %d to %d", nearlyFull, before.FreeBytes, after.FreeBytes)
		}
	}
	wantExactly(t, s, 3, func(n int) bool { return n != 1 })
}

// On a real filesystem, so that erased records turn into holes under their readers.
func TestReadersRaceWithCompaction(t *testing.T) {
	t.Parallel()
	s, err := New(Options{FS: vfs.OS(), Logger: quiet(), OpenFiles: 2})
	must(t, err)
	s.limits = packLimits{packBytes: 16 * blockSize, backlog: 16}
	s.EnablePacks()
	must(t, s.Attach(t.TempDir(), nil))
	defer s.Close()
	const kept = 4
	for n := range kept {
		mustPut(t, s, id(n), small(n))
	}
	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	readers.Go(func() {
		for n := 0; !stop.Load(); n = (n + 1) % kept {
			got, err := s.ReadAll(ctx, id(n), [32]byte{})
			has, hasErr := s.Has(id(n))
			listed := false
			listErr := s.Each(ctx, id(n).Owner, object.ChunkID{}, func(c object.ChunkID) error { listed = listed || c == id(n); return nil })
			if err = errors.Join(err, hasErr, listErr, s.Verify(ctx, id(n))); err != nil || !has || !listed || !bytes.Equal(got, small(n)) {
				t.Errorf("chunk %d: has %t, listed %t, %v", n, has, listed, err)
				return
			}
		}
	})
	for range need.Size(10, 100) {
		mustPut(t, s, id(8), noise(16*blockSize, 1))
		mustPut(t, s, id(9), small(9))
		must(t, s.DeleteAll(ctx, []object.ChunkID{id(8), id(9)}))
		before, _ := recordOf(t, s, 0)
		must(t, s.Compact(ctx, unpaced))
		if after, _ := recordOf(t, s, 0); after == before {
			t.Fatal("the chunk did not move")
		}
	}
	if s.Stats().Corrupt != 0 {
		t.Error("a chunk was quarantined")
	}
}

// Never regenerate the fixture: it is what builds of these format versions leave after a crash. It has
// a checkpoint, then a put and a deletion that the checkpoint lacks.
func TestPacksVersion1Open(t *testing.T) {
	t.Parallel()
	for _, remove := range []string{"nothing", "index"} {
		dir := t.TempDir()
		must(t, os.CopyFS(dir, os.DirFS("testdata/packs-1")))
		must(t, os.RemoveAll(filepath.Join(dir, remove)))
		s := openStore(t, Options{FS: vfs.OS(), Dirs: []string{dir}})
		if runs := len(s.disks()[0].packs.index.Load().runs); remove == "nothing" && runs != 1 {
			t.Errorf("the index has %d runs", runs)
		}
		wantChunk(t, s, id(0), []byte("plain"))
		wantChunk(t, s, id(1), bytes.Repeat([]byte("compressed"), 10_000))
		wantChunk(t, s, id(3), bytes.Repeat([]byte("page"), minPaged/4))
		if listed := collect(t, s, id(0).Owner, object.ChunkID{}); !slices.Equal(listed, []object.ChunkID{id(0), id(1), id(3)}) {
			t.Errorf("the chunks are %v", listed)
		}
	}
}

// Never regenerate the fixture. Its pack has a record of each version.
func TestPacksVersion2Open(t *testing.T) {
	t.Parallel()
	for _, remove := range []string{"nothing", "index"} {
		dir := t.TempDir()
		must(t, os.CopyFS(dir, os.DirFS("testdata/packs-2")))
		must(t, os.RemoveAll(filepath.Join(dir, remove)))
		s := openStore(t, Options{FS: vfs.OS(), Dirs: []string{dir}})
		wantChunk(t, s, id(0), []byte("plain"))
		wantChunk(t, s, id(1), bytes.Repeat([]byte("page"), (1<<20+64)/4))
	}
}
