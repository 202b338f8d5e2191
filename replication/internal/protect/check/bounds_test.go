package check

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ampleLimits exceeds what any test's store needs.
var ampleLimits = Limits{MaxViewIdle: time.Hour, Sums: 1 << 12, Rows: 1 << 20}

// consistentStore returns a store of dirs directories with files. Some files have several names,
// and some chunks are shared between partitions.
func consistentStore(parts, dirs, filesEach int) *fakeStore {
	f := newFakeStore(parts)
	root := object.Inode{ID: object.RootInode, Type: object.TypeDirectory, Nlink: 2}
	index := uint64(10)
	newID := func(p object.PartitionID) object.InodeID { index++; return object.NewInodeID(p, index, 0) }
	for d := range dirs {
		p := f.parts[1+d%(parts-1)]
		dir := object.Inode{ID: newID(p.id), Type: object.TypeDirectory, Nlink: 2}
		f.parts[0].dentries = append(f.parts[0].dentries,
			fakeDentry{root.ID, object.Dentry{Name: "d", Inode: dir.ID, Type: dir.Type}})
		root.Nlink++
		for n := range filesEach {
			file := object.Inode{ID: newID(p.id), Type: object.TypeRegular, Nlink: uint32(1 + n%3)}
			p.inodes = append(p.inodes, file)
			for link := range file.Nlink { // further names go to other partitions
				at := f.parts[1+(d+int(link))%(parts-1)]
				parent := dir.ID
				if at != p {
					parent = object.NewInodeID(at.id, 1, 0)
				}
				at.dentries = append(at.dentries, fakeDentry{parent, object.Dentry{Name: "f", Inode: file.ID, Type: file.Type}})
			}
			id := object.ChunkID{Owner: p.id, Upload: uploadID(index), Ordinal: uint32(n)}
			f.files[id] = true
			p.extents = append(p.extents, id)
			p.chunks[id] = 1
			if n%2 == 0 { // shared with another partition, which refers to it twice
				to := f.parts[1+(d+1)%(parts-1)]
				to.extents = append(to.extents, id, id)
				if to == p {
					p.chunks[id] += 2
				} else {
					to.foreign[id] = fakeForeignRef{2, 1}
					p.chunks[id]++
				}
			}
		}
		p.inodes = append(p.inodes, dir)
	}
	f.parts[0].inodes = append(f.parts[0].inodes, root)
	return f
}

func uploadID(n uint64) (u object.UploadID) {
	binary.BigEndian.PutUint64(u[8:], n)
	u[0] = byte(n * 37)
	return u
}

// corruptions each break something in a partition, at a place chosen by n.
var corruptions = map[string]func(f *fakeStore, p *fakePartition, n int){
	"lose a name": func(_ *fakeStore, p *fakePartition, n int) { p.dentries = without(p.dentries, n) },
	"lose an inode": func(_ *fakeStore, p *fakePartition, n int) {
		if i := n % max(1, len(p.inodes)); len(p.inodes) > 0 && p.inodes[i].ID != object.RootInode {
			p.inodes = without(p.inodes, n)
		}
	},
	"leak an inode": func(_ *fakeStore, p *fakePartition, n int) {
		p.inodes = append(p.inodes,
			object.Inode{ID: object.NewInodeID(p.id, uint64(1e6+n), 0), Type: object.TypeRegular, Nlink: uint32(n % 2)})
	},
	"link count": func(_ *fakeStore, p *fakePartition, n int) { change(p.inodes, n, func(i *object.Inode) { i.Nlink++ }) },
	"type of an inode": func(_ *fakeStore, p *fakePartition, n int) {
		change(p.inodes, n, func(i *object.Inode) { i.Type = object.TypeSymlink })
	},
	"type of a name": func(_ *fakeStore, p *fakePartition, n int) {
		change(p.dentries, n, func(e *fakeDentry) { e.Type = object.TypeFIFO })
	},
	"directory of a name": func(_ *fakeStore, p *fakePartition, n int) { change(p.dentries, n, func(e *fakeDentry) { e.dir++ }) },
	"where a name leads": func(_ *fakeStore, p *fakePartition, n int) {
		change(p.dentries, n, func(e *fakeDentry) { e.Inode++ })
	},
	"where two names lead": func(_ *fakeStore, p *fakePartition, n int) { swap(p.dentries, n) },
	"lose an extent":       func(_ *fakeStore, p *fakePartition, n int) { p.extents = without(p.extents, n) },
	"an extent of no chunk": func(_ *fakeStore, p *fakePartition, n int) {
		change(p.extents, n, func(id *object.ChunkID) { id.Ordinal += 1e6 })
	},
	"an extra extent": func(_ *fakeStore, p *fakePartition, n int) {
		p.extents = append(p.extents, p.extents[:min(1, len(p.extents))]...)
	},
	"lose a chunk's record": func(_ *fakeStore, p *fakePartition, n int) { delete(p.chunks, pick(p.chunks, n)) },
	"an extra reference": func(_ *fakeStore, p *fakePartition, n int) {
		p.chunks[object.ChunkID{Owner: p.id, Upload: uploadID(uint64(n))}]++
	},
	"lose a foreign record": func(_ *fakeStore, p *fakePartition, n int) { delete(p.foreign, pick(p.foreign, n)) },
	"lose the owner's reference": func(_ *fakeStore, p *fakePartition, n int) {
		p.foreign[pick(p.foreign, n)] = fakeForeignRef{2, 0}
	},
	"foreign reference without an extent": func(_ *fakeStore, p *fakePartition, n int) {
		p.foreign[object.ChunkID{Owner: 1, Upload: uploadID(uint64(n))}] = fakeForeignRef{1, 1}
	},
	"a chunk its owner never had": func(_ *fakeStore, p *fakePartition, n int) {
		id := object.ChunkID{Owner: p.id%2 + 1, Upload: uploadID(uint64(4e6 + n))}
		p.extents, p.foreign[id] = append(p.extents, id), fakeForeignRef{1, 0}
	},
	"lose a file": func(f *fakeStore, _ *fakePartition, n int) { delete(f.files, pick(f.files, n)) },
	"an orphan file": func(f *fakeStore, p *fakePartition, n int) {
		f.files[object.ChunkID{Owner: p.id, Upload: uploadID(uint64(1e6 + n))}] = true
	},
	"a file of no partition": func(f *fakeStore, _ *fakePartition, n int) {
		f.files[object.ChunkID{Owner: 99, Upload: uploadID(uint64(n))}] = true
	},
	"a file being written": func(f *fakeStore, p *fakePartition, n int) {
		u := uploadID(uint64(2e6 + n))
		f.files[object.ChunkID{Owner: p.id, Upload: u}], f.busy[u] = true, true
	},
	"a chunk being released": func(f *fakeStore, p *fakePartition, n int) {
		id := object.ChunkID{Owner: p.id, Upload: uploadID(uint64(3e6 + n))}
		f.files[id] = true
		p.release = append(p.release, id)
	},
	"a referenced chunk being released": func(_ *fakeStore, p *fakePartition, n int) {
		id := pick(p.chunks, n)
		delete(p.chunks, id)
		p.release = append(p.release, id)
	},
	"garbage": func(_ *fakeStore, p *fakePartition, _ int) { p.garbage++ },
}

func without[T any](list []T, n int) []T {
	if len(list) == 0 {
		return list
	}
	return slices.Delete(list, n%len(list), n%len(list)+1)
}

func change[T any](list []T, n int, to func(*T)) {
	if len(list) > 0 {
		to(&list[n%len(list)])
	}
}

func swap(list []fakeDentry, n int) {
	if len(list) > 1 {
		a, b := &list[n%len(list)], &list[(n+1)%len(list)]
		a.Inode, b.Inode = b.Inode, a.Inode
	}
}

// pick returns the n-th key, or the zero ID if m is empty.
func pick[V any](m map[object.ChunkID]V, n int) (id object.ChunkID) {
	var ids []object.ChunkID
	for id := range m {
		ids = append(ids, id)
	}
	if len(ids) > 0 {
		slices.SortFunc(ids, object.ChunkID.Compare)
		id = ids[n%len(ids)]
	}
	return id
}

// runCheck checks f and fails the test if the check exceeds its limits.
func runCheck(t interface{ Fatalf(string, ...any) }, f *fakeStore, limits Limits) (*Report, *checker) {
	c := newChecker(fakeTarget{f}, limits)
	f.batches = 0
	r, err := c.run(context.Background())
	if err != nil {
		t.Fatalf("%v", err)
	}
	for _, p := range f.parts {
		if p.open != 0 {
			t.Fatalf("%d views of partition %d are left open", p.open, p.id)
		}
	}
	// Views are opened together for each walk, or one by one if MaxViewIdle is zero.
	if walks := 1 + c.Rechecks + c.detailWalks; limits.MaxViewIdle > 0 && f.batches != walks || limits.MaxViewIdle == 0 && f.batches < walks {
		t.Fatalf("views were opened %d times for %d walks", f.batches, walks)
	}
	// The rows of one chunk are never split between walks.
	if c.maxRows > max(limits.Rows, len(f.parts)) {
		t.Fatalf("a walk kept %d rows, the limit is %d", c.maxRows, limits.Rows)
	}
	return r, c
}

// On randomly corrupted stores, a check with very little memory must find the same problems as one
// with everything in memory.
func TestResultDoesNotDependOnLimits(t *testing.T) {
	t.Parallel()
	names := make([]string, 0, len(corruptions))
	for name := range corruptions {
		names = append(names, name)
	}
	slices.Sort(names)
	rapid.Check(t, func(t *rapid.T) {
		f := consistentStore(4, rapid.IntRange(0, 8).Draw(t, "directories"), rapid.IntRange(0, 6).Draw(t, "files each"))
		if list := f.problems(); len(list) > 0 {
			t.Fatalf("a consistent store has problems: %v", list)
		}
		for range rapid.IntRange(0, 6).Draw(t, "damages") {
			name := rapid.SampledFrom(names).Draw(t, "damage")
			p := f.parts[rapid.IntRange(0, 3).Draw(t, "partition")]
			corruptions[name](f, p, rapid.IntRange(0, 1000).Draw(t, "where"))
		}
		want := f.problems()
		rows := rapid.IntRange(1, 30).Draw(t, "rows")
		for _, limits := range []Limits{ampleLimits, {Sums: 2, Rows: rows}, {Sums: 64, Rows: rows},
			{Sums: 64, Rows: rows, All: true}} {
			r, c := runCheck(t, f, limits)
			if !slices.Equal(r.Problems, want) {
				t.Fatalf("within %+v, after %d detail walks:\nfound  %v\nwanted %v", limits, c.detailWalks, r.Problems, want)
			}
		}
	})
}

// The sums of a consistent store clear every ID, however many there are.
func TestConsistentStoreIsWalkedOnce(t *testing.T) {
	t.Parallel()
	f := consistentStore(9, 40, 50)
	r, c := runCheck(t, f, Limits{Sums: 64, Rows: 10})
	if len(r.Problems) > 0 || c.Rechecks != 0 || c.detailWalks != 0 || c.maxRows != 0 {
		t.Errorf("%d detail walks, %d rows: %v", c.detailWalks, c.maxRows, r.Problems)
	}
	if r.Inodes != 2041 || r.Chunks != 2000 {
		t.Errorf("%+v", r)
	}
	limits := Limits{Sums: 64, Rows: 500, All: true}
	r, c = runCheck(t, f, limits)
	// There are rows for 2,041 inodes, and for chunks at their owners and sharers.
	if len(r.Problems) > 0 || c.detailWalks < 10 || c.detailWalks > 40 || c.maxRows != limits.Rows {
		t.Errorf("%d detail walks, %d rows: %v", c.detailWalks, c.maxRows, r.Problems)
	}
}

// The store has problems of every kind, whose two sides are in different partitions and, under the
// small limits, in different walks.
func TestLargeStoreIsCheckedWithinLimits(t *testing.T) {
	t.Parallel()
	f := consistentStore(9, 100, 40)
	rnd := rand.New(rand.NewSource(1))
	for name, corrupt := range corruptions {
		if name != "garbage" {
			for range 5 {
				corrupt(f, f.parts[1+rnd.Intn(8)], rnd.Intn(1000))
			}
		}
	}
	want := f.problems()
	for k := range problemKinds {
		if k != ProblemUnchecked && k != ProblemLocks && k != ProblemUsage && k != ProblemSnapshots && k != ProblemReplicas &&
			!slices.ContainsFunc(want, func(p Problem) bool { return p.Kind == k }) {
			t.Errorf("no problem of kind %s", k)
		}
	}
	for _, limits := range []Limits{ampleLimits, {Sums: 1 << 10, Rows: 300}, {Sums: 64, Rows: 300}} {
		r, c := runCheck(t, f, limits)
		if !slices.Equal(r.Problems, want) {
			t.Errorf("within %+v %d problems are found, not %d", limits, len(r.Problems), len(want))
		}
		if limits.Rows == 300 && c.detailWalks < 2 || limits == ampleLimits && c.detailWalks != 1 {
			t.Errorf("within %+v: %d detail walks", limits, c.detailWalks)
		}
	}
}

// The test overfills a detail walk several times with the largest rows.
func TestDefaultLimitsBoundMemory(t *testing.T) {
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	limits := defaultLimits()
	limits.All = true
	c := newChecker(fakeTarget{newFakeStore(2)}, limits)
	c.Inodes.markSuspects(true, true)
	c.Chunks.markSuspects(true, true)
	l := c.newDetailWalk(0)
	v := l.visitor(1)
	for n := range uint64(3 * limits.Rows) {
		if n%8 == 0 { // an inode's row is smaller
			v.Dentry(object.InodeID(n), object.Dentry{Inode: object.InodeID(n + 1), Type: object.TypeRegular}, false)
		} else {
			v.Extent(object.Extent{Chunk: object.ChunkID{Owner: 1, Upload: uploadID(n)}})
		}
	}
	if took := heap() - before; took > 64<<20 || c.maxRows != limits.Rows {
		t.Errorf("%d rows, %d MiB", c.maxRows, took>>20)
	} else {
		t.Logf("%d rows, %d MiB", c.maxRows, took>>20)
	}
	runtime.KeepAlive(l)
}

// A listing error must end the check, because files that were not seen are not missing.
func TestListingErrorEndsCheck(t *testing.T) {
	t.Parallel()
	f := consistentStore(3, 5, 5)
	f.fail = errors.New("the disk is gone")
	r, err := newChecker(fakeTarget{f}, ampleLimits).run(t.Context())
	for _, p := range f.parts {
		if p.open != 0 {
			t.Errorf("%d views of partition %d are left open", p.open, p.id)
		}
	}
	if !errors.Is(err, f.fail) || r != nil {
		t.Errorf("%v, %v", r, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	f.fail = nil
	if _, err := newChecker(fakeTarget{f}, ampleLimits).run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

// Each case checks a small store in which exactly one thing is wrong.
func TestEachBrokenInvariantIsFound(t *testing.T) {
	t.Parallel()
	const dir, file, part = object.InodeID(1<<50 | 1<<10), object.InodeID(1<<50 | 2<<10), object.PartitionID(1)
	if dir.Partition() != part || file.Partition() != part {
		t.Fatal(dir.Partition(), file.Partition())
	}
	chunk := object.ChunkID{Owner: part, Upload: object.UploadID{1}}
	type store struct {
		root, dir, file object.Inode
		dirAt           object.PartitionID // where the entry of file is filed
		entry, other    object.Dentry      // entries of dir
		refs            int
		chunk           object.ChunkID // the chunk on disk
	}
	for name, tc := range map[string]struct {
		corrupt func(s *store)
		kind    ProblemKind
		text    string
	}{
		"nothing":            {func(s *store) {}, problemKinds, ""},
		"chunk lost":         {func(s *store) { s.chunk = object.ChunkID{} }, ProblemMissing, "missing on disk"},
		"orphan chunk":       {func(s *store) { s.chunk.Ordinal++ }, ProblemStray, "has no record"},
		"extra reference":    {func(s *store) { s.refs++ }, ProblemReferences, "counts 2 references, there are 1"},
		"root's link count":  {func(s *store) { s.root.Nlink++ }, ProblemNames, "link count of 4 and 1 subdir"},
		"link count of dir":  {func(s *store) { s.dir.Nlink++ }, ProblemNames, "link count of 3 and 0 subdir"},
		"link count of file": {func(s *store) { s.file.Nlink++ }, ProblemNames, "link count of 3 and 2 names"},
		"name to nowhere":    {func(s *store) { s.entry.Inode++; s.file.Nlink-- }, ProblemNames, "does not exist"},
		"names of two types": {func(s *store) { s.other.Type = object.TypeSymlink }, ProblemNames, "of type 3"},
		"inode of a type":    {func(s *store) { s.file.Type = object.TypeFIFO }, ProblemNames, "of type 4, its name in"},
		"directory as file": {func(s *store) { s.dir.Type = object.TypeRegular; s.dir.Nlink = 1 }, ProblemNames,
			"of type 1, its name in"},
		"misfiled entry": {func(s *store) { s.dirAt = 2 }, ProblemNames, "filed in partition 2"},
	} {
		s := store{object.Inode{ID: object.RootInode, Type: object.TypeDirectory, Nlink: 3},
			object.Inode{ID: dir, Type: object.TypeDirectory, Nlink: 2},
			object.Inode{ID: file, Type: object.TypeRegular, Nlink: 2}, part,
			object.Dentry{Name: "a", Inode: file, Type: object.TypeRegular},
			object.Dentry{Name: "b", Inode: file, Type: object.TypeRegular}, 1, chunk}
		tc.corrupt(&s)
		f := newFakeStore(3)
		control, p := f.parts[object.Control], f.parts[part]
		control.inodes = []object.Inode{s.root}
		control.dentries = []fakeDentry{{object.RootInode, object.Dentry{Name: "box", Inode: dir, Type: object.TypeDirectory}}}
		p.inodes = []object.Inode{s.dir, s.file}
		f.parts[s.dirAt].dentries = append(f.parts[s.dirAt].dentries, fakeDentry{dir, s.entry})
		p.dentries = append(p.dentries, fakeDentry{dir, s.other})
		p.extents, p.chunks[chunk] = []object.ChunkID{chunk}, s.refs
		if s.chunk != (object.ChunkID{}) {
			f.files[s.chunk] = true
		}
		for _, limits := range []Limits{ampleLimits, {Sums: 2, Rows: 1}} {
			r, _ := runCheck(t, f, limits)
			found := func(p Problem) bool { return p.Kind == tc.kind && strings.Contains(p.Text, tc.text) }
			if tc.kind == problemKinds && len(r.Problems) > 0 ||
				tc.kind != problemKinds && !slices.ContainsFunc(r.Problems, found) {
				t.Errorf("%s, within %+v: found %v", name, limits, r.Problems)
			}
		}
	}
}

// Many orphans must not hide a single lost chunk.
func TestProblemLimitIsPerKind(t *testing.T) {
	t.Parallel()
	f := newFakeStore(2)
	for i := range 5 * MaxProblems {
		f.files[object.ChunkID{Owner: 1, Ordinal: uint32(i)}] = true
	}
	lost := object.ChunkID{Owner: 1, Upload: object.UploadID{9}}
	f.parts[1].extents, f.parts[1].chunks[lost] = []object.ChunkID{lost}, 1
	r, _ := runCheck(t, f, ampleLimits)
	if len(r.Problems) != MaxProblems+1 || r.Problems[0].Kind != ProblemMissing ||
		!strings.Contains(r.Problems[0].Text, lost.String()) {
		t.Errorf("%d problems, the first: %v", len(r.Problems), r.Problems[0])
	}
	if len(r.Unlisted) != 1 || r.Unlisted[ProblemStray] != 4*MaxProblems || !r.Truncated(ProblemStray) ||
		r.Truncated(ProblemMissing) {
		t.Errorf("unlisted: %v", r.Unlisted)
	}
}

// The chunks of an unresponsive node are counted, not probed one by one. A chunk that another node
// lacks is still reported.
func TestUnreachableNodeIsReportedOnce(t *testing.T) {
	t.Parallel()
	f := newFakeStore(2)
	const chunks = 500
	id := func(i int) object.ChunkID { return object.ChunkID{Owner: 1, Ordinal: uint32(i)} }
	for i := range chunks {
		f.parts[1].chunks[id(i)], f.files[id(i)] = 1, true
		f.parts[1].extents = append(f.parts[1].extents, id(i))
	}
	f.remote = func(c object.ChunkID) map[string]error {
		responses := map[string]error{"offline": object.Errorf(object.KindUnavailable, "no answer"), "healthy": nil}
		if c == id(77) {
			responses["healthy"] = object.Errorf(object.KindNotFound, "it is not there")
		}
		return responses
	}
	r, err := newChecker(fakeTarget{f}, defaultLimits()).run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var unchecked, missing []string
	for _, p := range r.Problems {
		switch p.Kind {
		case ProblemUnchecked:
			unchecked = append(unchecked, p.Text)
		case ProblemMissing:
			missing = append(missing, p.Text)
		}
	}
	if len(unchecked) != 1 || !strings.Contains(unchecked[0], "offline") || !strings.Contains(unchecked[0], "500 chunks") {
		t.Errorf("%q", unchecked)
	}
	if len(missing) != 1 || !strings.Contains(missing[0], id(77).String()) || !strings.Contains(missing[0], "healthy") {
		t.Errorf("%q", missing)
	}
	if probes := f.probes.Load(); probes > 2*(probeConcurrency+2) { // those that began before the first had failed
		t.Errorf("%d probes for %d chunks", probes, chunks)
	}
}

// A list spares the probes only of the chunks that it has, in groups whose shards are in their slots.
func TestListsLeaveDoubtsToProbes(t *testing.T) {
	t.Parallel()
	const chunks = 100
	for name, tc := range map[string]struct {
		prepare func(*fakeStore)
		probes  int64
	}{
		"settled":         {func(*fakeStore) {}, 1},
		"moving":          {func(f *fakeStore) { f.unsettled = true }, 2 * chunks},
		"lists that fail": {func(f *fakeStore) { f.failLists = errors.New("it is overloaded") }, 2 * chunks},
		"a disk is away":  {func(f *fakeStore) { f.endLists = errors.New("a disk is away") }, 1},
	} {
		for _, page := range []int{1, 7, chunks, 0} {
			f := newFakeStore(2)
			id := func(i int) object.ChunkID { return object.ChunkID{Owner: 1, Ordinal: uint32(1 + i)} }
			for i := range chunks {
				f.parts[1].chunks[id(i)], f.files[id(i)] = 1, true
				f.parts[1].extents = append(f.parts[1].extents, id(i))
			}
			f.remote = func(c object.ChunkID) map[string]error {
				if c == id(41) {
					return map[string]error{"a": nil, "b": object.Errorf(object.KindNotFound, "it is not there")}
				}
				return map[string]error{"a": nil, "b": nil}
			}
			tc.prepare(f)
			limits := ampleLimits
			limits.Page = page
			r, _ := runCheck(t, f, limits)
			if len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, id(41).String()+" is missing at node b") || f.probes.Load() != tc.probes {
				t.Errorf("%s, in pages of %d: %d probes found %v", name, page, f.probes.Load(), r.Problems)
			}
		}
	}
}

// A partition that records its own chunk as foreign adds the same to both sides of the sum, so the
// sum alone cannot reveal it.
func TestForeignRecordAtOwnerIsFound(t *testing.T) {
	t.Parallel()
	found := false
	for n := range 100 {
		f := consistentStore(4, 1, 1)
		corruptions["foreign reference without an extent"](f, f.parts[1], n)
		want := f.problems()
		found = found || len(want) > 0
		if r, _ := runCheck(t, f, Limits{Sums: 64, Rows: 10}); !slices.Equal(r.Problems, want) {
			t.Fatalf("place %d: found %v, wanted %v", n, r.Problems, want)
		}
	}
	if !found {
		t.Error("nothing was broken")
	}
}
