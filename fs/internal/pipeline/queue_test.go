package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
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
	states   []uint64
}

func (f *fakeCluster) lease() api.DelegationLease {
	return api.DelegationLease{Partition: f.dir.Partition(), Term: 1, Millis: 3_600_000}
}

func (f *fakeCluster) Delegate(context.Context, object.InodeID, uint64, string, int) (*api.DelegatedPage, error) {
	dir := &object.Inode{ID: f.dir, Type: object.TypeDirectory, Change: 1}
	return &api.DelegatedPage{Dir: api.Inode{Inode: dir}.Record(), Grant: &api.Delegation{Lease: f.lease(), Conditional: true, Log: true}}, nil
}

func (f *fakeCluster) RenewDelegations(ctx context.Context, _ object.InodeID, r api.DelegationRenewal) (*api.DelegationsRenewed, error) {
	if r.WaitMillis > 0 {
		<-ctx.Done()
	}
	return &api.DelegationsRenewed{Leases: []api.DelegationLease{f.lease()}}, nil
}

func (f *fakeCluster) Unclaim(context.Context, []api.DirectoryClaim) error { return nil }

func (f *fakeCluster) Claim(_ context.Context, r api.ClaimRequest) (*api.Claimed, error) {
	return &api.Claimed{Dirs: slices.Repeat([]api.GrantedClaim{{Held: true}}, len(r.Dirs))}, nil
}

// ApplyLog commits each step as a run.
func (f *fakeCluster) ApplyLog(_ context.Context, l api.Log) (*api.LogApplied, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out, changed := &api.LogApplied{Steps: len(l.Steps)}, map[object.InodeID]bool{}
	for _, s := range l.Steps {
		id := object.InodeID(s.Inode)
		file := f.files[id]
		switch f.index++; s.Op {
		case api.StepReserve:
			f.reserved = append(f.reserved[max(0, len(f.reserved)-1):], f.index)
		case api.StepCreate:
			if !slices.Contains(f.reserved, id.Born()) {
				f.t.Errorf("inode ID %s is not reserved", id)
			}
			file = fileState{string(s.Name), s.Size, s.Node.Mode}
		case api.StepWrite:
			file.size = s.Size
		case api.StepRename:
			file.name = string(s.NewName)
		}
		if file.mode = *cmp.Or(s.Attr.Mode, &file.mode); id != 0 {
			f.files[id], changed[id] = file, true
		}
		f.states, out.Runs = append(f.states, digest(f.files)), append(out.Runs, api.LogRun{Steps: 1, Partition: f.dir.Partition(), Index: f.index})
	}
	out.Attrs = []*api.Record{{ID: api.ID(f.dir), Type: api.Type(object.TypeDirectory), Change: f.index}}
	for id := range changed {
		out.Attrs = append(out.Attrs, &api.Record{ID: api.ID(id), Type: api.Type(object.TypeRegular), Nlink: 1, Size: int64(f.files[id].size), Change: f.index})
	}
	return out, nil
}

var digestSeed = maphash.MakeSeed()

func digest(files map[object.InodeID]fileState) (sum uint64) {
	for id, f := range files {
		sum += maphash.Comparable(digestSeed, f) * uint64(id|1)
	}
	return sum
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

// Every call of some interleaved copiers is queued, and the state after each step is that after some call.
func TestStepsOfSeveralProgramsLeaveAPrefix(t *testing.T) {
	for copiers := 1; copiers <= 3; copiers++ {
		t.Run(fmt.Sprint(copiers), func(t *testing.T) { copyFiles(t, copiers, 2400) })
	}
}

func copyFiles(t *testing.T, copiers, calls int) {
	ctx, random := t.Context(), rand.New(rand.NewPCG(uint64(copiers), 0))
	fake := &fakeCluster{t: t, dir: object.NewInodeID(1, 1, 0), index: 1, files: map[object.InodeID]fileState{}}
	tokens, err := api.NewClient([]string{"127.0.0.1:1"}, api.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p := New(Options{Delegated: fake, Cache: newCache(fake), Arena: arena.New(nil), Writeback: true, CheckContent: isIntact, StepToken: tokens.Keep, TokenLife: time.Hour,
		PathOf: object.InodeID.String, NamesOf: func(object.InodeID) []object.Spot { return nil }, OnCommit: func(Commit) {},
		OnFailed: func(f queue.Failed) { t.Errorf("a step has failed: %v", f.Cause) }})
	defer p.Close()

	files, programs := map[object.InodeID]fileState{}, make([]copier, copiers)
	states := map[uint64]bool{digest(files): true}
	for i := range calls { // a call that is not queued panics, since there is no Backend
		program := &programs[random.IntN(copiers)]
		file := files[program.ino]
		switch program.step {
		case 0:
			file = fileState{name: fmt.Sprint(".tmp", i), mode: 0o600}
			var created *Created
			if created, err = p.Create(ctx, object.Spot{Dir: fake.dir, Name: file.name}, api.NewNode{Type: api.Type(object.TypeRegular), Mode: file.mode}, true); err == nil {
				program.ino = created.Inode.ID
			}
		case 1:
			if file.size = 10; random.IntN(50) == 0 {
				file.size = 1 + random.IntN(200<<10)
			}
			data := p.Arena.Get(file.size)
			data.Append(make([]byte, file.size))
			_, err = p.QueueFlush(ctx, program.ino, Flush{Ranges: []api.Range{{Length: int64(file.size)}}, Data: []*arena.Buffer{data},
				IsCanceled: func() bool { return false }})
			data.Release()
		case 2:
			file.mode = 0o644
			_, err = p.SetAttr(ctx, program.ino, api.SetAttr{Mode: new(file.mode)})
		case 3:
			from := object.Spot{Dir: fake.dir, Name: file.name}
			file.name = fmt.Sprint(i)
			_, err = p.Rename(ctx, from, object.Spot{Dir: fake.dir, Name: file.name}, api.RenameFlags{}, 0, func() error { return nil })
		}
		if err != nil {
			t.Fatal(err)
		}
		files[program.ino], program.step = file, (program.step+1)%4
		states[digest(files)] = true
	}
	if err := p.Drain(ctx); err != nil {
		t.Fatal(err)
	}
	for i, state := range fake.states {
		if !states[state] {
			t.Fatalf("no prefix of the calls leads to the state after step %d", i)
		}
	}
	if digest(fake.files) != digest(files) {
		t.Error("the cluster lacks some calls")
	}
}

func TestQueueingResumesOnceTheDisksHaveSpace(t *testing.T) {
	fake := &fakeCluster{t: t, dir: object.NewInodeID(1, 1, 0)}
	p := New(Options{Delegated: fake, Cache: newCache(fake), Writeback: true, CheckContent: isIntact})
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
		if p.noteSpace(n); !p.lowSpace {
			t.Fatalf("calls are queued again after the create of %+v", n)
		}
	}
	if p.noteSpace(&object.Inode{Type: object.TypeRegular}); p.lowSpace {
		t.Error("no calls are queued although the disks have space again")
	}
}

func isIntact(object.InodeID) error { return nil }
