package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fileState is what a crash leaves of a file.
type fileState struct {
	name string
	size int
	mode uint32
}

// fakeCluster has one directory, and records its state after each entry.
type fakeCluster struct {
	metacache.Client
	Delegated
	t   *testing.T
	dir object.InodeID

	mu       sync.Mutex // guards the fields below
	index    uint64
	reserved []uint64 // the entries whose inode IDs can be used
	files    map[object.InodeID]fileState
	states   []string
}

func (f *fakeCluster) lease() api.DelegationLease {
	return api.DelegationLease{Partition: f.dir.Partition(), Term: 1, Millis: 3_600_000}
}

func (f *fakeCluster) Delegate(context.Context, object.InodeID, uint64, string, int) (*api.DelegatedPage, error) {
	dir := &object.Inode{ID: f.dir, Type: object.TypeDirectory, Change: 1}
	return &api.DelegatedPage{Dir: api.Inode{Inode: dir}.Record(), Grant: &api.Delegation{Lease: f.lease(), Conditional: true}}, nil
}

func (f *fakeCluster) RenewDelegations(ctx context.Context, _ object.InodeID, r api.DelegationRenewal) (*api.DelegationsRenewed, error) {
	if r.WaitMillis > 0 {
		<-ctx.Done()
	}
	return &api.DelegationsRenewed{Leases: []api.DelegationLease{f.lease()}}, nil
}

func (f *fakeCluster) Unclaim(context.Context, []api.DirectoryClaim) error { return nil }

func (f *fakeCluster) ApplyBatch(_ context.Context, b api.Batch) (*api.BatchApplied, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	size := 0
	for _, k := range b.Calls {
		id := object.InodeID(k.Inode)
		switch size += len(k.Content); k.Op {
		case api.BatchCreate:
			if !slices.Contains(f.reserved, id.Born()) {
				f.t.Errorf("inode ID %s is not reserved", id)
			}
			f.files[id] = fileState{string(k.Name), k.Size, *cmp.Or(k.Attr.Mode, &k.Node.Mode)}
		case api.BatchRename:
			f.files[id] = fileState{string(k.NewName), f.files[id].size, f.files[id].mode}
		}
	}
	if len(b.Calls) > api.MaxBatchCalls || size > api.MaxBatchBytes {
		f.t.Errorf("a batch has %d calls and %d bytes", len(b.Calls), size)
	}
	if f.index++; b.Reserve {
		f.reserved = append(f.reserved[max(0, len(f.reserved)-1):], f.index)
	}
	f.states = append(f.states, fmt.Sprint(f.files))
	dir := &object.Inode{ID: f.dir, Type: object.TypeDirectory, Change: f.index}
	return &api.BatchApplied{Calls: len(b.Calls), Index: f.index, Entry: f.index, Attrs: []*api.Record{api.Inode{Inode: dir}.Record()}}, nil
}

func newCache(f *fakeCluster) *metacache.Cache {
	return metacache.New(metacache.Options{Client: f, Log: slog.New(slog.DiscardHandler), MemoryBytes: 64 << 20, Now: session.SinceBoot,
		Begin: func() (context.Context, func()) { return context.Background(), func() {} }})
}

// copier copies files as rsync does: a create, a write, a chmod and a rename.
type copier struct {
	step int
	ino  object.InodeID
}

// copyFiles interleaves the calls of some copiers at random. It checks that the state after each
// entry is that after some call, and returns how many calls could not be queued.
func copyFiles(t *testing.T, copiers, calls int) (sent int) {
	ctx, random := t.Context(), rand.New(rand.NewPCG(uint64(copiers), 0))
	fake := &fakeCluster{t: t, dir: object.NewInodeID(1, 1, 0), index: 1, files: map[object.InodeID]fileState{}}
	p := New(Options{Delegated: fake, Cache: newCache(fake), Writeback: true, PathOf: object.InodeID.String, OnApplied: func([]Applied) {},
		BatchToken: func(ctx context.Context) (context.Context, func()) { return ctx, func() {} },
		OnFailed:   func(f queue.Failed) { t.Errorf("a call has failed: %v", f.Cause) }})
	defer p.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, _, err := p.ReadDir(ctx, fake.dir, "", 1000, true)
	must(err)
	p.spaceKnown = true

	files, programs := map[object.InodeID]fileState{}, make([]copier, copiers)
	states := map[string]bool{fmt.Sprint(files): true}
	for i := range calls {
		program := &programs[random.IntN(copiers)]
		var n *object.Inode
		file, queued := files[program.ino], false
		switch program.step {
		case 0:
			file = fileState{name: fmt.Sprint(".tmp", i), mode: 0o600}
			p.mu.Lock()
			created, err := p.queueCreate(ctx, object.Spot{Dir: fake.dir, Name: file.name}, api.NewNode{Type: api.Type(object.TypeRegular), Mode: file.mode})
			p.mu.Unlock()
			if must(err); created == nil { // the first of a series
				continue
			}
			n, program.ino = created.Inode, created.Inode.ID
		case 1:
			if file.size = 10; random.IntN(50) == 0 {
				file.size = 1 + random.IntN(maxQueuedContent)
			}
			n, err = p.queueWrite(ctx, program.ino, make([]byte, file.size), api.WriteOptions{Size: int64(file.size)})
		case 2:
			file.mode = 0o644
			n, err = p.queueSetAttr(ctx, program.ino, api.SetAttr{Mode: &file.mode})
		case 3:
			from := object.Spot{Dir: fake.dir, Name: file.name}
			file.name = fmt.Sprint(i)
			queued, _, err = p.queueRename(ctx, from, object.Spot{Dir: fake.dir, Name: file.name}, api.RenameFlags{})
		}
		if must(err); n == nil && !queued {
			must(p.Drain(ctx))
			fake.files[program.ino] = file
			sent++
		}
		files[program.ino], program.step = file, (program.step+1)%4
		states[fmt.Sprint(files)] = true
	}
	must(p.Drain(ctx))
	for i, state := range fake.states {
		if !states[state] {
			t.Fatalf("no prefix of the calls leads to the state after entry %d", i)
		}
	}
	if fmt.Sprint(fake.files) != fmt.Sprint(files) {
		t.Error("the cluster lacks some calls")
	}
	return sent
}

func TestFullBatchLeavesTheLastFileOpen(t *testing.T) {
	// On a stalled machine a batch falls due in the middle of a file.
	for try := 1; ; try++ {
		sent := copyFiles(t, 1, 1600)
		if sent == 0 {
			return
		}
		if try == 10 {
			t.Fatalf("%d calls were not queued", sent)
		}
	}
}

func TestBatchesOfSeveralProgramsEndAtAPrefix(t *testing.T) {
	for copiers := 2; copiers <= 3; copiers++ {
		copyFiles(t, copiers, 1600)
	}
}

func TestQueueingResumesOnceTheDisksHaveSpace(t *testing.T) {
	fake := &fakeCluster{t: t, dir: object.NewInodeID(1, 1, 0)}
	p := New(Options{Delegated: fake, Cache: newCache(fake), Writeback: true})
	defer p.Close()
	if _, _, err := p.ReadDir(t.Context(), fake.dir, "", 1000, true); err != nil {
		t.Fatal(err)
	}
	file := &object.Inode{ID: object.NewInodeID(1, 2, 0), Type: object.TypeRegular, Room: new(int64(1))}
	_, err := p.Do(t.Context(), Op{Inode: file.ID}, func(context.Context, cluster.Backend) (*object.Inode, error) { return file, nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []*object.Inode{nil, file, {Type: object.TypeFIFO}} {
		if p.noteSpace(n); p.mayClaim() {
			t.Fatalf("calls are queued again after the create of %+v", n)
		}
	}
	if p.noteSpace(&object.Inode{Type: object.TypeRegular}); !p.mayClaim() {
		t.Error("no calls are queued although the disks have space again")
	}
}
