package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// batcher sends batches as a holder that has reserved inode IDs in the bucket "assets".
type batcher struct {
	*fixture
	ctx       context.Context
	dir, next api.ID
}

func newBatcher(f *fixture) *batcher {
	f.putBytes("old", []byte("old"))
	dir, err := f.client.Resolve(f.t.Context(), "assets", "")
	check(f.t, err)
	b := &batcher{fixture: f, dir: api.ID(dir.ID), ctx: api.WithHolder(f.t.Context(), &api.Holder{ID: strings.Repeat("a", 32)})}
	resp, err := f.client.ApplyBatch(b.ctx, api.Batch{Conditional: true, Reserve: true, Calls: []api.BatchCall{{Op: api.BatchClaim, Dir: b.dir}}})
	check(f.t, err)
	b.next = api.ID(object.NewInodeID(dir.ID.Partition(), resp.Index, 1))
	return b
}

func (b *batcher) create(dir api.ID, name string, typ object.FileType, content []byte) api.BatchCall {
	b.next++
	return api.BatchCall{Op: api.BatchCreate, Dir: dir, Name: api.Name(name), Inode: b.next,
		Node: &api.NewNode{Type: api.Type(typ), Mode: 0o755}, Size: len(content), Content: content}
}

func (b *batcher) file(name string) api.BatchCall {
	return b.create(b.dir, name, object.TypeRegular, []byte(name))
}

func (b *batcher) wantApplied(want int, calls ...api.BatchCall) *api.BatchApplied {
	b.t.Helper()
	resp, err := b.client.ApplyBatch(b.ctx, api.Batch{Calls: calls})
	if check(b.t, err); resp.Calls != want {
		b.t.Fatalf("%d calls were applied, want %d", resp.Calls, want)
	}
	return resp
}

func (b *batcher) wantRefused(kind object.Kind, calls ...api.BatchCall) {
	b.t.Helper()
	if _, err := b.client.ApplyBatch(b.ctx, api.Batch{Calls: calls}); !object.IsKind(err, kind) {
		b.t.Errorf("got %v, want kind %s", err, kind)
	}
}

func TestBatchAppliesAPrefixInOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		check(t, os.WriteFile(keys, []byte("one:"+strings.Repeat("A", 43)+"=\n"), 0o600))
		b := newBatcher(newFixture(t, Options{}, func(c *replication.Config) { c.EncryptionKeyFile = keys }))
		_, err := b.client.SetEncryption(t.Context(), "assets", true)
		check(t, err)
		content := noise(rand.New(rand.NewPCG(1, 2)), 100<<10)
		sub := b.create(b.dir, "sub", object.TypeDirectory, nil)
		large, small := b.create(sub.Inode, "large", object.TypeRegular, content), b.file("small")
		resp := b.wantApplied(3, sub, large, small)
		for _, r := range resp.Attrs {
			n, err := b.node.GetAttr(t.Context(), r.Inode().ID)
			if check(t, err); n.Change != resp.Index || n.IsDir() == (n.SSE != nil) {
				t.Errorf("the entry %d has left %+v", resp.Index, n)
			}
		}
		if len(resp.Attrs) != 4 {
			t.Errorf("the response has %d inodes", len(resp.Attrs))
		}
		b.wantContent(object.InodeID(large.Inode), content)

		t.Log("a refusal ends the batch, and calls by name apply only to their own file")
		first, taken, last := b.file("first"), b.file("old"), b.file("last")
		b.wantApplied(1, first, taken, last)
		b.wantRefused(object.KindExists, taken, last)
		b.wantRefused(object.KindConflict, api.BatchCall{Op: api.BatchUnlink, Dir: b.dir, Name: "old", Inode: taken.Inode})
		b.wantRefused(object.KindConflict, api.BatchCall{Op: api.BatchRename, Dir: b.dir, Name: "old", NewName: "new", Inode: taken.Inode})
		b.wantRefused(object.KindExists, api.BatchCall{Op: api.BatchRename, Dir: b.dir, Name: "first", NewName: "old", Inode: first.Inode})

		t.Log("a repeated request returns its first result")
		ctx, token := b.client.Keep(b.ctx)
		defer token.Done()
		b.ctx = ctx
		more := b.create(b.dir, "more", object.TypeRegular, content)
		b.wantApplied(2, last, more)
		b.wantApplied(2, last, more)
		b.wantContent(object.InodeID(more.Inode), content)
	})
}

func TestBatchKeepsVersionsAndQuotas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		b := newBatcher(newFixture(t, Options{}))
		f := b.file("f")
		b.wantApplied(1, f)
		_, err := b.client.SetVersioning(t.Context(), "assets", true)
		check(t, err)
		sub := b.create(b.dir, "sub", object.TypeDirectory, nil)
		b.wantApplied(2, api.BatchCall{Op: api.BatchUnlink, Dir: b.dir, Name: "f", Inode: f.Inode}, sub)
		if versions, _, err := b.client.EarlierVersions(t.Context(), object.InodeID(b.dir), "f", "", 10); err != nil || len(versions) != 1 {
			t.Errorf("the unlink has kept %d versions, %v", len(versions), err)
		}
		for name, saves := range map[string]bool{"older": false, "newer": true} {
			made, err := b.client.CreateDelegated(b.ctx, object.InodeID(b.dir), name, api.DelegatedCreate{Claim: true, Conditional: true,
				SavesVersions: saves, Seq: 1, Node: api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755}}, nil)
			if check(t, err); (made.Page.Grant.Claim != 0) != saves {
				t.Errorf("the directory of the %s mount has claim %d", name, made.Page.Grant.Claim)
			}
		}
		_, err = b.client.SetQuota(t.Context(), "assets", api.Quota{Bytes: 1000})
		check(t, err)
		b.wantRefused(object.KindQuota, b.create(sub.Inode, "large", object.TypeRegular, make([]byte, 2000)))
	})
}

func TestBatchRefusesBadInput(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		b := newBatcher(newFixture(t, Options{}))
		for _, spoil := range []func(*api.BatchCall){
			func(c *api.BatchCall) { c.Op = "chmod" },
			func(c *api.BatchCall) { c.Name = "a/b" },
			func(c *api.BatchCall) { c.Dir = api.ID(object.RootInode) },
			func(c *api.BatchCall) { c.Inode = 0 },
			func(c *api.BatchCall) { c.Inode += 1000 },
			func(c *api.BatchCall) { c.Node = nil },
			func(c *api.BatchCall) { c.Node.Type = api.Type(object.TypeDirectory) },
			func(c *api.BatchCall) { c.Size++ },
			func(c *api.BatchCall) { c.Size-- },
			func(c *api.BatchCall) { c.Attr.Meta = map[string]string{"owner": "me"} },
		} {
			call := b.file("f")
			spoil(&call)
			b.wantRefused(object.KindInvalid, call)
		}
		b.wantRefused(object.KindInvalid)
		b.wantRefused(object.KindTooLarge, b.create(b.dir, "f", object.TypeRegular, make([]byte, api.MaxBatchBytes)))
	})
}

func TestBatchAppliesTheCallsBeforeOneThatWouldHideSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		b := newBatcher(newFixture(t, Options{}))
		_, err := b.client.CreateSnapshot(t.Context(), "assets", "s")
		check(t, err)
		first, hiding := b.file("first"), b.file(".snapshots")
		if resp := b.wantApplied(1, first, hiding); resp.Index != 0 {
			t.Errorf("a part of the batch has the index %d, which stands for all of it", resp.Index)
		}
		b.wantRefused(object.KindReadOnly, hiding)
	})
}

// Such a mount would defer creates without --writeback, and queue unlinks without a condition.
func TestOlderMountGetsNoClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		b := newBatcher(newFixture(t, Options{}))
		for _, conditional := range []bool{false, true} {
			create := func(typ object.FileType) *api.DelegatedCreated {
				out, err := b.client.CreateDelegated(b.ctx, object.InodeID(b.dir), fmt.Sprint(typ, conditional), api.DelegatedCreate{
					Node: api.NewNode{Type: api.Type(typ), Mode: 0o755}, Claim: true, Conditional: conditional}, nil)
				check(t, err)
				return out
			}
			dir := object.InodeID(create(object.TypeDirectory).Attr.ID)
			var grant *api.Delegation
			check(t, harness.Poll(t.Context(), time.Minute, func() error {
				page, err := b.client.Delegate(b.ctx, dir, 1, "", 1)
				if check(t, err); page.Grant == nil {
					return errors.New("no grant")
				}
				grant = page.Grant
				return nil
			}))
			batch, err := b.client.ApplyBatch(b.ctx, api.Batch{Conditional: conditional, Calls: []api.BatchCall{{Op: api.BatchClaim, Dir: b.dir}}})
			check(t, err)
			got := [...]bool{create(object.TypeRegular).Claimed, grant.Claim != 0, batch.Index != 0}
			if got != [...]bool{conditional, conditional, conditional} {
				t.Errorf("conditional is %t, and a create, a mkdir and a batch claimed: %v", conditional, got)
			}
		}
	})
}

func TestBatchEndsBeforeACallThatOvertakesTheRest(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		b := newBatcher(newFixture(t, Options{}))
		_, err := b.client.CreateSnapshot(t.Context(), "assets", "s") // which reserves a name
		check(t, err)
		first, done, refused := b.file("first"), b.file("done"), b.file(api.SnapshotsDir)
		done.Overtakes = 1
		b.wantApplied(1, first, done, refused)
		b.wantApplied(1, done, refused) // which is not lost with the other
	})
}
