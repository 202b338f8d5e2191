package simulate

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/internal/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const bucket = "shared"

// scenario is a cluster of three nodes with three mounts, which suffer each fault in turn.
type scenario struct {
	seed      uint64
	log       sim.Log
	histories []*history
	length    time.Duration // in simulated time

	t          *testing.T
	rng        *rand.Rand
	cluster    *simcluster.Cluster
	admin      *api.Client
	root       object.InodeID
	users      []api.Credentials // the root user, and one of the bucket
	mounts     [3]*mount
	mounted    int
	unmounting sync.WaitGroup
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

func (s *scenario) simulate(t *testing.T) {
	start := time.Now()
	s.t, s.rng = t, rand.New(rand.NewPCG(s.seed, 0))
	s.startCluster()
	defer func() {
		for i := range s.mounts {
			s.unmount(i)
		}
		s.unmounting.Wait()
	}()
	for _, i := range s.rng.Perm(len(faults)) {
		s.round(faults[i])
	}
	s.readAgain()
	s.length = time.Since(start)
}

// splits reports whether the cluster splits directories of two names.
func (s *scenario) splits() bool { return s.seed%3 == 0 }

// split has an empty directory split.
func (s *scenario) split(dir object.InodeID) {
	t, ctx, file := s.t, s.t.Context(), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	for _, name := range []string{"x", "y"} {
		_, _, err := s.admin.Make(ctx, dir, name, file)
		must(t, err)
	}
	simcluster.Eventually(t, "the split", func() error {
		n, err := s.cluster.Nodes[0].Store().GetAttr(ctx, dir)
		if err == nil && (n.Split == nil || !n.Split.Moved.All) {
			err = fmt.Errorf("it is at %+v", n.Split)
		}
		return err
	})
	for _, name := range []string{"x", "y"} {
		_, err := s.admin.Remove(ctx, dir, name)
		must(t, err)
	}
}

func (s *scenario) startCluster() {
	t, ctx := s.t, s.t.Context()
	large, partitions := 0, 2
	if s.splits() {
		large, partitions = 2, 3
	}
	s.cluster = simcluster.Start(t, simcluster.Options{Log: &s.log, Server: server.Options{RequireAuth: true},
		LargeDirectory: large, Configure: func(c *replication.Config) { c.Partitions = partitions }})
	root := s.cluster.RootCredentials()
	s.admin = s.cluster.Client(sim.Net(t).Local, api.ClientOptions{Authorize: root.Authorize()})
	b, err := s.admin.MakeBucket(ctx, api.NewBucket{Name: bucket})
	must(t, err)
	if s.seed%2 == 0 {
		_, err = s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 1 << 30})
		must(t, err)
	}
	must(t, s.admin.AddUser(ctx, "tenant"))
	must(t, s.admin.Grant(ctx, "tenant", api.Grant{Bucket: bucket, Role: "write"}))
	tenant, err := s.admin.AddKey(ctx, "tenant", "")
	must(t, err)
	s.root, s.users = object.InodeID(b.Root), []api.Credentials{root, tenant}
	time.Sleep(2 * time.Second) // each node learns of the user by itself
}

// remount replaces the mounts that have crashed, and some others. The first has Writeback, and the
// last has not.
func (s *scenario) remount() {
	for i, m := range s.mounts {
		if again := s.rng.IntN(5) == 0; m != nil && !m.crashed.Load() && !again {
			continue
		}
		s.unmount(i)
		s.mounted++
		user, writeback := s.rng.IntN(len(s.users)), i == 0 || i == 1 && s.rng.IntN(2) == 0
		name := fmt.Sprint([]string{"root", "tenant"}[user], s.mounted)
		if writeback {
			name += "-writeback"
		}
		s.mounts[i] = s.mount(name, writeback, s.users[user])
	}
}

func (s *scenario) unmount(i int) {
	if m := s.mounts[i]; m != nil {
		s.mounts[i] = nil
		s.unmounting.Go(m.unmount)
	}
}

func (s *scenario) newProgram(m *mount) *program {
	h := m.history.Load()
	return &program{process: &process{mount: m, ctx: s.t.Context()}, id: fmt.Sprint("p", h.tick()), dirs: h.dirs, reach: sharedNames,
		rng: rand.New(rand.NewPCG(s.rng.Uint64(), 0))}
}

// round lets the mounts compete in two new directories during a fault.
func (s *scenario) round(f fault) {
	s.remount()
	h, victim := &history{fault: f, exposed: map[*mount]bool{}}, s.mounts[pick(s.rng, 0, 0, 0, 0, 0, 0, 1, 2)]
	for i := range 2 {
		dir, _, err := s.admin.Make(s.t.Context(), s.root, fmt.Sprint(len(s.histories), "-", i), api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
		must(s.t, err)
		if h.dirs = append(h.dirs, dir.ID); s.splits() && s.rng.IntN(4) > 0 { // the others may be split in the round
			s.split(dir.ID)
		}
	}
	s.histories = append(s.histories, h)
	for _, m := range s.mounts {
		m.history.Store(h)
		h.exposed[m] = m.writeback && (f.exposes == everybody || f.exposes == theVictim && m == victim)
	}
	var programs sync.WaitGroup
	defer programs.Wait()
	// If the others change every name, no call behind a refused one can succeed.
	victimTasks, otherTasks, reach := queuedTasks, allTasks, pick(s.rng, 2, 2, sharedNames)
	kind := s.rng.IntN(8)
	switch kind {
	case 0, 1:
		victimTasks, otherTasks = removingTasks, changingTasks
	case 2, 3:
		victimTasks, otherTasks = pruningTasks, growingTasks
	case 4:
		victimTasks, otherTasks, reach = fillingTasks, changingTasks, sharedNames
	}
	s.newProgram(victim).populate(2 <= kind && kind != 4)
	// A victim gets the claims for queueing only while it is alone, so the others usually wait.
	struck, due, waits := make(chan struct{}), s.startVictim(&programs, victim, victimTasks), s.rng.IntN(6) > 0
	for _, m := range s.mounts {
		count := 1
		if m == victim {
			count = 0
		}
		if !m.writeback {
			count++
		}
		for range count {
			p := s.newProgram(m)
			p.reach = reach
			programs.Go(func() {
				if waits {
					<-struck
				}
				p.run(otherTasks, 6, 300*time.Millisecond)
			})
		}
	}
	<-due
	close(struck)
	log := slog.New(slog.NewTextHandler(&s.log, nil)).With("fault", f.name, "victim", victim.name, "round", len(s.histories))
	log.Info("FAULT begins")
	f.run(s, victim)
	log.Info("FAULT ends")
	programs.Wait()
	s.awaitRecovery()
	s.settle(h)
}

// startVictim starts a program, and returns a channel that is closed when the fault is due: after
// some of its changes. It goes on with more of those, and then with all tasks.
func (s *scenario) startVictim(programs *sync.WaitGroup, m *mount, tasks []task) <-chan struct{} {
	p, due, left := s.newProgram(m), make(chan struct{}), 2+s.rng.IntN(9)
	strike := sync.OnceFunc(func() {
		close(due)
		time.Sleep(time.Microsecond)
	})
	p.changed = func() {
		if left--; left == 0 {
			strike()
		}
	}
	programs.Go(func() {
		p.run(tasks, 5, 20*time.Millisecond)
		strike()
		p.run(allTasks, 8, 300*time.Millisecond)
	})
	return due
}

// awaitRecovery waits until every node serves again and takes writes.
func (s *scenario) awaitRecovery() {
	for _, node := range s.cluster.Nodes {
		must(s.t, node.AwaitStart())
		simcluster.Eventually(s.t, node.Name+" to be ready", node.Store().Ready)
	}
	s.cluster.AwaitPlan()
	if s.histories[len(s.histories)-1].fault.failsCalls {
		time.Sleep(10 * time.Second) // until the nodes have measured their disks again
	}
}

// settle makes each mount report its losses, and then read all that remains.
func (s *scenario) settle(h *history) {
	for _, m := range s.mounts {
		p := s.newProgram(m)
		if m.writeback && p.oneIn(2) {
			syncFiles(p, p.someNames())
			p.syncDir(h.dirs[1])
			p.syncDir(h.dirs[0])
		}
		if !m.crashed.Load() && !p.syncAll() && !p.syncAll() {
			s.t.Fatalf("sync fails again on %s after the fault has ended", m.name)
		}
		p.forget()
	}
	for _, m := range s.mounts {
		s.readDirs(m, h)
	}
}

func (s *scenario) readDirs(m *mount, h *history) {
	m.history.Store(h)
	p := s.newProgram(m)
	for _, dir := range h.dirs {
		p.readTree(dir)
	}
	if p.forget(); p.failures > 0 {
		s.t.Errorf("%s fails reads after %q has ended", m.name, h.fault.name)
	}
}

// readAgain adds to each history what a new mount finds after all later faults.
func (s *scenario) readAgain() {
	m := s.mount("last", false, s.users[0])
	defer m.unmount()
	for _, h := range s.histories {
		s.readDirs(m, h)
	}
}
