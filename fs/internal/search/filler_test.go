package search

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	tenantFillsDisks feature = "tenant-fills-disks"
	// fillPrefix begins the names of the filler's files, which are outside the arenas.
	fillPrefix = "fill"
	// fillSlack is how much more than was free the filler writes at most. Logs and others' files free space too.
	fillSlack = 16 << 20
)

// filler is a program on the mount of a user of one bucket. It copies files until the disks are full and,
// like a shell, believes what write returns.
type filler struct {
	process
	rng      *rand.Rand
	accepted map[string][]byte // by name
	total    int64
	// refusal is the error that has ended the copying, and late the first one from a close or the final sync.
	refusal, late error
}

// fillDisks leaves little space on all disks, and has a tenant use it up beside the other clients.
func (n *nemesis) fillDisks(s *site) {
	if !n.turns.TryAcquire(1) {
		return
	}
	defer n.turns.Release(1)
	if s != n.source.Load() {
		return
	}
	disturbed := slices.ContainsFunc(s.timeline.since(time.Now()), func(d disturbance) bool {
		return d.impact > absent && feature(d.name) != tenantFillsDisks
	}) || slices.ContainsFunc(s.nodes(), func(node *simcluster.Node) bool { return !node.Running() })
	space := pick[int64](n.rng, 1<<20, 3<<20, 10<<20)
	for _, node := range s.cluster.Nodes {
		node.LeaveSpace(space)
	}
	n.sleep(3 * time.Second) // the nodes measure their disks, and poll each other
	f := s.fill(branch(n.rng), space)
	for _, node := range s.cluster.Nodes {
		node.Disk.LeaveFree(0)
	}
	if f != nil {
		f.check(disturbed)
		s.vet("removing the filler's files", s.purge(bucket, fillPrefix))
	}
}

// fill runs a filler and ends its mount. It returns nil if that has not started.
func (s *site) fill(rng *rand.Rand, space int64) *filler {
	m := s.mountAs("tenant", s.tenant, pick(rng, defaultMounts, writebackMounts), rng, s.has(workerKills))
	if m == nil {
		return nil
	}
	defer m.unmount()
	m.arena.Store(&arena{History: &model.History{Clock: &s.clock}}) // takes the notes of its steps, and is never checked
	f := &filler{process: process{mount: m}, rng: rng, accepted: map[string][]byte{}}
	s.checkFreeSpace(m)
	for f.refusal == nil && f.total < 2*space+fillSlack { // shards take less space than copies
		f.refusal = f.copyFile(s.unique(fillPrefix), pick(rng, 100_000, 700_000, 6<<20))
	}
	f.late = cmp.Or(f.late, m.core.SyncAll(s.ctx))
	if u, err := s.admin.StatFS(s.ctx, s.bucketRoot); err == nil && f.refusal == nil && u.FreeBytes == 0 {
		s.failf("write accepts data although the disks are full", "%s has taken %d bytes, and %d were free", m.Name, f.total, space)
	}
	s.note("FILLED", "mount", m.Name, "free", space, "accepted", f.total, "refusal", f.refusal, "late", f.late)
	return f
}

// checkFreeSpace compares a mount's df with what root sees, which may have changed a little meanwhile.
func (s *site) checkFreeSpace(m *mount) {
	before, first := s.admin.StatFS(s.ctx, s.bucketRoot)
	shown, err := m.core.Worker().Pipeline.StatFS(s.ctx, s.bucketRoot)
	if errors.Join(first, err) == nil && before.FreeBytes < 1<<30 && shown.FreeBytes > before.FreeBytes+fillSlack {
		s.failf("df shows space that is not there", "%s sees %d free bytes, and root %d", m.Name, shown.FreeBytes, before.FreeBytes)
	}
}

// copyFile writes a new file, and returns the error of its create or of a write.
func (f *filler) copyFile(name string, size int) error {
	ctx, node := f.ctx(), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	h, _, err := f.core.Create(ctx, object.Spot{Dir: f.site.bucketRoot, Name: name}, node, syscall.O_WRONLY|syscall.O_EXCL)
	if err != nil {
		return err
	}
	defer f.core.Release(h)
	noise, appends := rand.NewChaCha8([32]byte{byte(f.rng.Uint32())}), oneIn(f.rng, 3)
	for off := 0; off < size && err == nil; off = len(f.accepted[name]) {
		data := make([]byte, min(size-off, pick(f.rng, 50_000, 128<<10, 1<<20)))
		noise.Read(data) // never fails, and does not compress
		if _, err = f.core.Write(ctx, h, content.Write{Off: int64(off), Data: data, Append: appends}); err == nil {
			f.accepted[name], f.total = append(f.accepted[name], data...), f.total+int64(len(data))
		}
		if f.site.has(workerKills) && oneIn(f.rng, 30) {
			f.killWorker()
		}
	}
	f.late = cmp.Or(f.late, f.core.Close(ctx, f, h, owner))
	return err
}

// check requires that all is stored which write has accepted. After other faults, an error will do instead.
func (f *filler) check(disturbed bool) {
	s := f.site
	if !disturbed && cluster.IsNoSpace(f.late) {
		s.failf("a lack of space is reported only after write", "%s: %v", f.Name, f.late)
	}
	if f.late != nil || f.crashed.Load() {
		if !disturbed {
			s.vet("storing what "+f.Name+" has accepted", f.late)
		}
		return
	}
	for name, want := range f.accepted {
		var stored []byte
		read := s.persist("reading "+name, func() error {
			r, err := s.admin.Get(s.ctx, bucket, name, api.GetOptions{})
			if err == nil {
				defer r.Close()
				stored, err = io.ReadAll(r)
			}
			return ignoring(err, object.KindNotFound)
		})
		// A write that has failed without a verdict may still be stored.
		if read && !bytes.HasPrefix(stored, want) {
			s.failf("data that write has accepted is lost silently", "%s has %d bytes, of %d that %s has accepted", name, len(stored), len(want), f.Name)
		}
	}
}
