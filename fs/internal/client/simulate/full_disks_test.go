package simulate

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// startOneNode returns a scenario with a single node.
func startOneNode(t *testing.T) *scenario {
	s := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}
	s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true},
		Configure: func(c *replication.Config) { c.ChunkSize = 1 << 20 }})
	s.addBucketAndUser()
	return s
}

// leaveSpace fills the disks until so many bytes fit.
func (s *scenario) leaveSpace(bytes int64) {
	for _, node := range s.cluster.Nodes {
		node.LeaveSpace(bytes)
	}
	time.Sleep(15 * time.Second) // until no node has an older report
}

// inBothModes runs a test by default and with writeback, each on a node of its own.
func inBothModes(t *testing.T, test func(t *testing.T, s *scenario, writeback bool)) {
	for mode, writeback := range map[string]bool{"default": false, "writeback": true} {
		t.Run(mode, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) { test(t, startOneNode(t), writeback) })
		})
	}
}

func TestTenantGetsAFullDiskFromWrite(t *testing.T) {
	const space, piece = 24 << 20, 512 << 10
	for name, c := range map[string]struct{ quota, fileSize int64 }{
		"one file": {0, 4 * space}, "many files under a quota": {1 << 30, 2 * piece},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
				ctx, data := t.Context(), make([]byte, piece)
				rand.NewChaCha8([32]byte{}).Read(data)
				must(t, errorOf(s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: c.quota})))
				s.leaveSpace(space)
				p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
				defer p.unmount()
				u, err := p.core.StatFS(ctx, s.root)
				if must(t, err); u.FreeBytes > space {
					t.Errorf("df shows %d free bytes, but only %d fit", u.FreeBytes, space)
				}

				accepted, total := map[string]int64{}, 0
				var refusal error
				for refusal == nil && total < 2*space {
					name := fmt.Sprint(len(accepted))
					h := p.createOpen(t, object.Spot{Dir: s.root, Name: name})
					for accepted[name] = 0; refusal == nil && accepted[name] < c.fileSize; {
						if _, refusal = p.core.Write(ctx, h, content.Write{Off: accepted[name], Data: data}); refusal == nil {
							accepted[name], total = accepted[name]+piece, total+piece
						}
					}
					must(t, p.core.Close(ctx, p, h, owner))
					p.core.Release(h)
				}
				if !errors.Is(refusal, syscall.ENOSPC) || total < space/4*3 {
					t.Errorf("after %d of %d bytes, write returned %v", total, space, refusal)
				}
				must(t, p.core.SyncAll(ctx))
				for name, size := range accepted {
					n, err := s.admin.Lookup(ctx, s.root, name)
					if must(t, err); n.Size != size {
						t.Errorf("file %s has %d of its %d bytes", name, n.Size, size)
					}
				}
			})
		})
	}
}

// Chunks are immutable, so an overwrite needs space too.
func TestOverwriteGetsAFullDiskFromWrite(t *testing.T) {
	inBothModes(t, func(t *testing.T, s *scenario, writeback bool) {
		ctx, data, at := t.Context(), make([]byte, 2<<20), object.Spot{Dir: s.root, Name: "file"}
		rand.NewChaCha8([32]byte{}).Read(data)
		p := s.newProgram(s.mount("tenant", writeback, s.users[1]))
		defer p.unmount()
		p.create(at, func(d descriptor) { d.write(string(data), true) })
		s.leaveSpace(-replication.DefaultMetadataReserve - 4<<20) // also the margins, in which a write would still succeed
		p.open(at, syscall.O_WRONLY, func(d descriptor) {
			if _, err := p.core.Write(ctx, d.handle, content.Write{Data: data[1<<20:]}); !cluster.IsNoSpace(err) {
				t.Errorf("the write returns %v", err)
			}
			must(t, p.core.Close(ctx, p, d.handle, owner))
		})
		must(t, errors.Join(p.failure, p.core.Unlink(ctx, at), p.core.SyncAll(ctx)))
	})
}

func TestTenantReservesAtMostHalfOfTheDisks(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		const space, each = 1 << 30, 64 << 20
		s, ctx := &scenario{t: t}, t.Context()
		s.startCluster()
		s.leaveSpace(space)
		second, err := s.admin.MakeBucket(ctx, api.NewBucket{Name: "second"})
		must(t, errors.Join(err, s.admin.Grant(ctx, "tenant", api.Grant{Bucket: "second", Role: "write"})))

		reserved := int64(0)
		for i := range space / each { // each in a session of its own, through all nodes and in two buckets
			c := s.cluster.Client(sim.Net(t).Local, api.ClientOptions{Authorize: s.users[1].Authorize()}, s.cluster.Nodes[i%3])
			r, err := c.Reserve(ctx, []object.InodeID{s.root, object.InodeID(second.Root)}[i%2], each, each)
			must(t, err)
			reserved += r.Bytes
		}
		if reserved > space/2 || reserved < space/2-2*each {
			t.Errorf("the tenant has reserved %d of %d bytes", reserved, space)
		}
		r, err := s.admin.Reserve(ctx, s.root, space/3, space/3)
		if must(t, err); r.Bytes != space/3 {
			t.Errorf("another user has got %d bytes", r.Bytes)
		}
	})
}
