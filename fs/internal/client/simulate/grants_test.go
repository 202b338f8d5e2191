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
	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/internal/sim/simcluster"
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
			_, err := s.cluster.Nodes[0].Store().Reserve(replication.WithToken(ctx, token), s.root, replication.ReserveOptions{Least: 1, Most: 1, QuotaOnly: true})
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

func TestWriteReportsTheQuotaOfALinksBucket(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
		s.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, Log: &s.log, Server: server.Options{RequireAuth: true}})
		s.addBucketAndUser()
		// The tenant cannot reserve space in the other bucket, so only the end of the overdraft stops it.
		for i, c := range []struct {
			name string
			most int64
		}{{"of-root", 4000}, {"of-tenant", 5000}} {
			_, err := s.admin.MakeBucket(ctx, api.NewBucket{Name: api.Name(c.name)})
			must(t, err)
			_, err = s.admin.SetQuota(ctx, c.name, api.Quota{Bytes: 2500})
			must(t, err)
			p := s.newProgram(s.mount(c.name, false, s.users[i]))
			defer p.unmount()
			h := p.createOpen(t, object.Spot{Dir: s.root, Name: c.name})
			must(t, s.admin.LinkObject(ctx, bucket, c.name, api.Target{Bucket: api.Name(c.name), Key: "link"}))
			var accepted int64
			for accepted < 10_000 {
				if _, err = p.core.Write(ctx, h, content.Write{Off: accepted, Data: make([]byte, 1000)}); err != nil {
					break
				}
				accepted += 1000
				must(t, p.core.Sync(ctx, p, h))
				time.Sleep(2 * time.Second) // the node's tally expires
			}
			if !errors.Is(err, syscall.EDQUOT) && !object.IsKind(err, object.KindQuota) {
				t.Errorf("%s: the last write: %v", c.name, err)
			}
			file, err := s.admin.Lookup(ctx, s.root, c.name)
			if must(t, err); file.Size != accepted || accepted < 2000 || accepted > c.most {
				t.Errorf("%s: %d bytes were accepted and %d stored, want 2000 to %d", c.name, accepted, file.Size, c.most)
			}
		}
	})
}
