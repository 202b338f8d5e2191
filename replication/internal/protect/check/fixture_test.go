package check

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fakeStore is an in-memory store for tests to check.
type fakeStore struct {
	parts []*fakePartition // by PartitionID
	files map[object.ChunkID]bool
	busy  map[object.UploadID]bool
	fail  error // returned by the file listing after the first file
	// remote returns the other replica nodes' responses about a chunk. It is nil if there are none.
	remote func(object.ChunkID) map[string]error
	// batches counts the times that views were opened.
	batches int
	probes  atomic.Int64 // counts the requests to other nodes about single chunks
	// Another node's list fails with failLists at its start, and with endLists at its end.
	failLists, endLists error
	unsettled           bool // of every chunk
}

type fakePartition struct {
	id       object.PartitionID
	inodes   []object.Inode
	dentries []fakeDentry
	extents  []object.ChunkID
	chunks   map[object.ChunkID]int
	foreign  map[object.ChunkID]fakeForeignRef
	release  []object.ChunkID
	garbage  int
	open     int // open views
}

type fakeDentry struct {
	dir object.InodeID
	object.Dentry
}

type fakeForeignRef struct{ refs, held int }

func newFakeStore(parts int) *fakeStore {
	f := &fakeStore{files: map[object.ChunkID]bool{}, busy: map[object.UploadID]bool{}}
	for p := range parts {
		f.parts = append(f.parts, &fakePartition{id: object.PartitionID(p), chunks: map[object.ChunkID]int{},
			foreign: map[object.ChunkID]fakeForeignRef{}})
	}
	return f
}

func (f *fakeStore) partitions() (list []object.PartitionID) {
	for _, p := range f.parts {
		list = append(list, p.id)
	}
	return list
}

func (f *fakeStore) views(_ context.Context, parts []object.PartitionID) (list []targetView, err error) {
	f.batches++
	for _, p := range parts {
		f.parts[p].open++
		list = append(list, f.parts[p])
	}
	return list, nil
}

func (f *fakeStore) owners() (list []object.PartitionID, err error) {
	for id := range f.files {
		list = append(list, id.Owner)
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

func (f *fakeStore) filesOf(owner object.PartitionID) (list []object.ChunkID) {
	for id := range f.files {
		if id.Owner == owner {
			list = append(list, id)
		}
	}
	slices.SortFunc(list, object.ChunkID.Compare)
	return list
}

func (f *fakeStore) chunkState(_ context.Context, id object.ChunkID) (live, releasing bool, err error) {
	if int(id.Owner) >= len(f.parts) {
		return false, false, nil
	}
	p := f.parts[id.Owner]
	return p.chunks[id] > 0, slices.Contains(p.release, id), nil
}

func (f *fakeStore) onDisk(id object.ChunkID) (bool, error) { return f.files[id], nil }

func (*fakeStore) beginSearch() func() error { return func() error { return nil } }

func (f *fakeStore) uploading(_ context.Context, u object.UploadID) (bool, error) {
	return f.busy[u], nil
}

func (f *fakeStore) replicas(c copies.Chunk) site {
	if f.remote == nil {
		return site{here: true}
	}
	return site{here: true, elsewhere: true, others: slices.Sorted(maps.Keys(f.remote(c.ID))), unsettled: f.unsettled}
}

func (*fakeStore) nodeCount() int { return 3 }

// list takes a node's files from f.remote. Any response but KindNotFound fails the request.
func (f *fakeStore) list(_ context.Context, node string, after, end object.ChunkID, limit int, fn func(object.ChunkID)) error {
	if f.failLists != nil {
		return f.failLists
	}
	for _, id := range f.filesOf(end.Owner) {
		if id.Compare(after) <= 0 || id.Compare(end) > 0 || limit == 0 {
			continue
		}
		if err := f.remote(id)[node]; err == nil {
			fn(id)
			limit--
		} else if !object.IsKind(err, object.KindNotFound) {
			return err
		}
	}
	return f.endLists
}

func (*fakeStore) isObtainable(context.Context, copies.Chunk) bool { return false }

func (*fakeStore) isGone(string) bool { return false }

func (f *fakeStore) probe(_ context.Context, c copies.Chunk, include func(string) bool) (list []copies.Holding, err error) {
	for node, nodeErr := range f.remote(c.ID) {
		if include(node) {
			f.probes.Add(1)
			list = append(list, copies.Holding{Node: node, Now: true, Err: nodeErr})
		}
	}
	return list, nil
}

// fakeTarget adds the method files, whose name is also a field of fakeStore.
type fakeTarget struct{ *fakeStore }

func (f fakeTarget) files(_ context.Context, owner object.PartitionID, fn func(object.ChunkID) error) error {
	for _, id := range f.filesOf(owner) {
		if err := fn(id); err != nil {
			return err
		}
		if f.fail != nil {
			return f.fail
		}
	}
	return nil
}

func (p *fakePartition) Close() { p.open-- }

// Walk visits the records in the order of a partition's keys.
func (p *fakePartition) Walk(ctx context.Context, to namespace.Visitor) error {
	for _, id := range slices.SortedFunc(maps.Keys(p.chunks), object.ChunkID.Compare) {
		to.Chunk(namespace.ChunkRef{ID: id}, p.chunks[id])
	}
	for _, e := range p.dentries {
		to.Dentry(e.dir, e.Dentry, false)
	}
	for _, id := range p.extents {
		to.Extent(object.Extent{Chunk: id})
	}
	for id, r := range p.foreign {
		to.Foreign(id, r.refs, r.held)
	}
	for _, i := range p.inodes {
		to.Inode(i, false)
	}
	for range p.garbage {
		to.Garbage()
	}
	for _, id := range p.release {
		to.Releasing(id)
	}
	return ctx.Err()
}

// problems computes, entirely in memory, what a check must find.
func (f *fakeStore) problems() []Problem {
	var list []Problem
	add := func(k ProblemKind, format string, args ...any) {
		list = append(list, Problem{k, fmt.Sprintf(format, args...)})
	}
	f.nameProblems(add)
	f.chunkProblems(add)
	slices.SortFunc(list, func(a, b Problem) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Text, b.Text)) })
	return list
}

func (f *fakeStore) nameProblems(add func(k ProblemKind, format string, args ...any)) {
	inodes, names, subdirs, garbage := map[object.InodeID]object.Inode{}, map[object.InodeID][]fakeDentry{}, map[object.InodeID]int{}, 0
	for _, p := range f.parts {
		garbage += p.garbage
		for _, i := range p.inodes {
			inodes[i.ID] = i
			if i.ID.Partition() != p.id {
				add(ProblemNames, "inode %s is filed in partition %d", i.ID, p.id)
			}
		}
		for _, e := range p.dentries {
			names[e.Inode] = append(names[e.Inode], e)
			if e.Type == object.TypeDirectory {
				subdirs[e.dir]++
			}
			if e.dir.Partition() != p.id {
				add(ProblemNames, "entry %q of directory %s is filed in partition %d", e.Name, e.dir, p.id)
			}
		}
	}
	for id, of := range names {
		last, other := of[len(of)-1], fakeDentry{}
		for n := 1; n < len(of); n++ {
			if of[n].Type != of[n-1].Type {
				other = of[n-1]
			}
		}
		if other.dir != 0 {
			add(ProblemNames, "inode %s is of type %d by its name in directory %s, of type %d by its name in directory %s",
				id, other.Type, other.dir, last.Type, last.dir)
		}
		if _, ok := inodes[id]; !ok {
			add(ProblemNames, "a name in directory %s leads to inode %s, which does not exist", last.dir, id)
		}
	}
	for id, i := range inodes {
		of := names[id]
		var last fakeDentry
		if len(of) > 0 {
			last = of[len(of)-1]
		}
		dir, root := i.Type == object.TypeDirectory, id == object.RootInode
		switch wrong := len(of) > 0 && last.Type != i.Type; {
		case dir && (root && len(of) != 0 || !root && len(of) != 1):
			add(ProblemNames, "directory %s has %d names", id, len(of))
		case dir && wrong:
			add(ProblemNames, "directory %s is of type %d by its name in directory %s", id, last.Type, last.dir)
		case dir && int(i.Nlink) != 2+subdirs[id]:
			add(ProblemNames, "directory %s has a link count of %d and %d subdirectories", id, i.Nlink, subdirs[id])
		case dir:
		case int(i.Nlink) != len(of):
			add(ProblemNames, "file %s has a link count of %d and %d names", id, i.Nlink, len(of))
		case len(of) == 0 && garbage == 0:
			add(ProblemNames, "inode %s has no name and is not garbage", id)
		case wrong:
			add(ProblemNames, "inode %s is of type %d, its name in directory %s says %d", id, i.Type, last.dir, last.Type)
		}
	}
}

func (f *fakeStore) chunkProblems(add func(k ProblemKind, format string, args ...any)) {
	recs, want, lost := map[chunkAt]int{}, map[chunkAt]int{}, map[object.ChunkID]bool{}
	for _, p := range f.parts {
		for _, id := range p.extents {
			want[chunkAt{p.id, id}]++
			lost[id] = !f.files[id]
		}
		for id, refs := range p.chunks {
			recs[chunkAt{p.id, id}] = refs
			lost[id] = !f.files[id]
		}
		for id, r := range p.foreign {
			recs[chunkAt{p.id, id}] = r.refs
			want[chunkAt{id.Owner, id}] += r.held
		}
	}
	for at, n := range recs {
		if want[at] == 0 && n != 0 {
			add(ProblemReferences, "chunk %s: partition %d counts %d references, nothing names it", at.ID, at.Part, n)
		}
	}
	for at, n := range want {
		if n != 0 && recs[at] != n {
			add(ProblemReferences, "chunk %s: partition %d counts %d references, there are %d", at.ID, at.Part, recs[at], n)
		}
	}
	for id, is := range lost {
		if is {
			add(ProblemMissing, "chunk %s is missing on disk", id)
		}
	}
	for id := range f.files {
		live, releasing, _ := f.chunkState(context.Background(), id)
		if !live && !releasing && !f.busy[id.Upload] {
			add(ProblemStray, "chunk %s is on disk but has no record", id)
		}
	}
}
