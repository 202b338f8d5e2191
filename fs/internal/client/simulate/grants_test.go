package simulate

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestWriteReportsTheQuotaWhenAllGrantsAreTaken(t *testing.T) {
	need.Long(t)
	sim.RunSerial(t, func(t *testing.T) {
		s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
		s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true}})
		s.addBucketAndUser()
		_, err := s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 10_000})
		must(t, err)
		for i := range namespace.MaxGrants {
			token := replication.Token{Session: object.ClientID{1, byte(i >> 8), byte(i)}, Seq: 1}
			_, err := s.cluster.Nodes[0].Store().Reserve(replication.WithToken(ctx, token), s.root, replication.ReserveOptions{Least: 1, Most: 1})
			must(t, err)
		}

		// What a node charges for itself needs none of the clients' grants.
		_, err = s.admin.MakeBucket(ctx, api.NewBucket{Name: "other"})
		must(t, err)
		_, err = s.admin.Put(ctx, "other", "moved", strings.NewReader("text"), api.PutOptions{})
		must(t, err)
		must(t, s.admin.RenameObject(ctx, "other", "moved", api.Target{Bucket: bucket, Key: "moved"}))

		for name, writeback := range map[string]bool{"default": false, "writeback": true} {
			p := s.newProgram(s.mount(name, writeback, s.users[1]))
			defer p.unmount()
			h := p.createOpen(t, object.Spot{Dir: s.root, Name: name})
			_, err = p.core.Write(ctx, h, content.Write{Data: make([]byte, 1000)})
			must(t, err)
			if _, err = p.core.Write(ctx, h, content.Write{Off: 1000, Data: make([]byte, 10_000)}); !object.IsKind(err, object.KindQuota) {
				t.Errorf("%s: a write over the quota: %v", name, err)
			}
		}
		if !strings.Contains(string(s.log.Bytes()), "too many mounts have reserved space") {
			t.Error("no mount has logged why it is slow")
		}
	})
}

func TestLinkIntoAFullBucketLosesNoAcceptedData(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
		s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true}})
		s.addBucketAndUser()
		for i, name := range []string{"of-root", "of-tenant"} {
			_, err := s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: int64(i+1) * 10_000})
			must(t, err)
			s.makeLimitedBucket(name, 100)
			p := s.newProgram(s.mount(name, false, s.users[i]))
			defer p.unmount()
			h := p.createOpen(t, object.Spot{Dir: s.root, Name: name})
			_, err = p.core.Write(ctx, h, content.Write{Data: make([]byte, 5000)})
			must(t, err)
			must(t, s.admin.LinkObject(ctx, bucket, name, api.Target{Bucket: api.Name(name), Key: "link"}))
			must(t, p.core.Sync(ctx, p, h))
			if size := p.fill(t, h, 5000); size != 10_000 {
				t.Errorf("%s: %d bytes were accepted, want all that its own quota allows", name, size)
			}
			file, err := s.admin.Lookup(ctx, s.root, name)
			if must(t, err); file.Size != 10_000 {
				t.Errorf("%s: %d bytes were stored", name, file.Size)
			}
		}
	})
}

func TestWriteThroughALinkReportsEachQuota(t *testing.T) {
	for name, c := range map[string]struct{ first, own int64 }{"first": {3000, 9000}, "own": {9000, 3000}} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
				s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true}})
				s.addBucketAndUser()
				s.makeLimitedBucket("first", c.first)
				_, err := s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: c.own})
				must(t, err)
				_, err = s.admin.Put(ctx, "first", "file", strings.NewReader(""), api.PutOptions{})
				must(t, errors.Join(err, s.admin.LinkObject(ctx, "first", "file", api.Target{Bucket: bucket, Key: "link"})))
				p := s.newProgram(s.mount(name, false, s.users[1]))
				defer p.unmount()
				accepted := p.fill(t, p.openToWrite(t, object.Spot{Dir: s.root, Name: "link"}), 0)
				file, err := s.admin.Lookup(ctx, s.root, "link")
				if must(t, err); accepted != 3000 || file.Size != accepted {
					t.Errorf("%d bytes were accepted and %d stored, want 3000", accepted, file.Size)
				}
			})
		})
	}
}

func TestOpenFileOfADeletedBucketStaysWritableWithinItsQuota(t *testing.T) {
	for i, name := range []string{"root", "tenant"} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
				s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true}})
				s.addBucketAndUser()
				_, err := s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 5000})
				must(t, err)
				p := s.newProgram(s.mount(name, false, s.users[i]))
				defer p.unmount()
				h := p.createOpen(t, object.Spot{Dir: s.root, Name: "file"})
				_, err = p.core.Write(ctx, h, content.Write{Data: make([]byte, 1000)})
				must(t, errors.Join(err, p.core.Sync(ctx, p, h)))
				time.Sleep(10 * time.Second) // of the simulated clock: the mount reports the file, and returns its grant
				must(t, errors.Join(s.admin.Delete(ctx, bucket, "file", api.Conditions{}), s.admin.DeleteBucket(ctx, bucket)))
				if size := p.fill(t, h, 1000); size != 6000 {
					t.Errorf("the file has grown to %d bytes, want its quota more than it had", size)
				}
			})
		})
	}
}

func (s *scenario) makeLimitedBucket(name string, quota int64) {
	_, err := s.admin.MakeBucket(s.t.Context(), api.NewBucket{Name: api.Name(name)})
	must(s.t, err)
	_, err = s.admin.SetQuota(s.t.Context(), name, api.Quota{Bytes: quota})
	must(s.t, err)
}

// fill extends a file until a quota refuses a write, and returns the size that was accepted.
func (p *program) fill(t *testing.T, h *content.Handle, size int64) int64 {
	for ; size < 30_000; size += 1000 {
		_, err := p.core.Write(t.Context(), h, content.Write{Off: size, Data: make([]byte, 1000)})
		if errors.Is(err, syscall.EDQUOT) || object.IsKind(err, object.KindQuota) {
			break
		}
		must(t, errors.Join(err, p.core.Sync(t.Context(), p, h)))
	}
	return size
}

func (p *program) openToWrite(t *testing.T, at object.Spot) *content.Handle {
	o, err := p.core.BeginOpen(p.ctx, p.lookup(at), syscall.O_WRONLY)
	must(t, err)
	h, err := p.core.Open(p.ctx, o, nil)
	must(t, err)
	return h
}

// The write needs more space than the mount's first request gets, unless a removal is committed at once.
func TestWriteThatWaitsForSpacePublishesNothing(t *testing.T) {
	const quota, oldSize = 10_000, 3000
	at := func(s *scenario, name string) object.Spot { return object.Spot{Dir: s.root, Name: name} }
	for name, c := range map[string]struct {
		size      int
		publishes bool
		occupy    func(s *scenario, writer, other *program)
	}{
		"another mount has the credit": {size: 6500, occupy: func(s *scenario, _, other *program) {
			other.create(at(s, "other"), func(d descriptor) { d.write("x", true) })
		}},
		"a removal frees it": {size: 6000, occupy: func(s *scenario, writer, _ *program) {
			writer.create(at(s, "removed"), func(d descriptor) { d.write(strings.Repeat("r", 4000), true) })
			writer.unlink(at(s, "removed"))
		}},
		"both versions do not fit": {size: 9000, publishes: true, occupy: func(*scenario, *program, *program) {}},
	} {
		for mode, writeback := range map[string]bool{"default": false, "writeback": true} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				sim.RunSerial(t, func(t *testing.T) {
					s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
					s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true}})
					s.addBucketAndUser()
					must(t, errorOf(s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: quota})))
					must(t, errorOf(s.admin.Put(ctx, bucket, "file", strings.NewReader(strings.Repeat("o", oldSize)), api.PutOptions{})))
					expectSize := func(when string, want int) {
						t.Helper()
						n, err := s.admin.Lookup(ctx, s.root, "file")
						if must(t, err); n.Size != int64(want) {
							t.Errorf("%s, other clients see %d bytes, want %d", when, n.Size, want)
						}
					}
					p, other := s.newProgram(s.mount("writer", writeback, s.users[0])), s.newProgram(s.mount("other", false, s.users[0]))
					defer p.unmount()
					defer other.unmount()
					c.occupy(s, p, other)
					p.open(at(s, "file"), syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) {
						must(t, errorOf(p.core.Write(ctx, d.handle, content.Write{Data: make([]byte, c.size)})))
						if !c.publishes {
							expectSize("before the close", oldSize)
						}
						must(t, p.core.Close(ctx, p, d.handle, owner))
					})
					must(t, errors.Join(p.failure, other.failure))
					expectSize("after the close", c.size)
				})
			})
		}
	}
}
