package simulate

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unfenceable is a cluster whose nodes cannot fence a crashed worker, as those of 0.3.0.
type unfenceable struct{ cluster.REST }

func (unfenceable) FenceSession(context.Context, object.ClientID, uint64) error {
	time.Sleep(time.Second) // on the simulated clock, so that a program's call begins first
	return object.Errorf(object.KindNotSupported, "no node has the route")
}

// The successor ends the session instead. A call that waits meanwhile must go under the next one.
func TestCallsWaitForTheNextSessionIfNodesCannotFence(t *testing.T) {
	t.Parallel()
	for name, writeback := range map[string]bool{"default": false, "writeback": true} {
		t.Run(name, func(t *testing.T) {
			withKeptProgram(t, &scenario{quota: true, cannotFence: true}, writeback, func(p *keptProgram) {
				p.check(errorOf(p.admin.SetVersioning(p.ctx, bucket, true)))
				k, dir := p.kept, p.newDir(object.Spot{Dir: p.root, Name: "dir"})
				at := func(name string) object.Spot { return object.Spot{Dir: dir, Name: name} }
				file, source := p.closeFile(p.newFile(at("file"), "text")), p.closeFile(p.newFile(at("source"), "other"+strings.Repeat("!", 64<<10)))
				regular := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
				closed := func(h *client.Handle, _ client.Entry, err error) error {
					if err == nil {
						p.closeFile(h)
					}
					return err
				}
				for _, call := range []struct {
					name string
					run  func() error
				}{
					{"mkdir", func() error {
						return errorOf(k.Make(p.ctx, at("sub"), api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755}))
					}},
					{"create", func() error { return closed(k.Create(p.ctx, at("new"), regular, syscall.O_RDWR|syscall.O_EXCL)) }},
					{"tmpfile", func() error { return closed(k.Tmpfile(p.ctx, dir, regular, syscall.O_RDWR)) }},
					{"link", func() error { return errorOf(k.Link(p.ctx, file, at("link"))) }},
					{"rename", func() error { return k.Rename(p.ctx, at("link"), at("moved"), api.RenameFlags{}) }},
					{"unlink", func() error { return k.Unlink(p.ctx, at("moved")) }},
					{"chmod", func() error {
						return errorOf(k.SetAttr(p.ctx, p, file, client.AttrChange{SetAttr: api.SetAttr{Mode: new(uint32(0o600))}}))
					}},
					{"rewrite", func() error {
						h := p.reopen(file, syscall.O_WRONLY|syscall.O_TRUNC)
						p.put(h, 0, "second")
						p.closeFile(h)
						return nil
					}},
					{"copy", func() error {
						src, dst := p.reopen(source, syscall.O_RDONLY), p.reopen(file, syscall.O_WRONLY|syscall.O_TRUNC)
						k.Kill() // the opens may have waited for the fence
						err := errorOf(k.Copy(p.ctx, p, src, client.Reading{}, dst, 0, 5))
						p.closeFile(dst)
						p.closeFile(src)
						return err
					}},
					{"append", func() error {
						h := p.reopen(file, syscall.O_WRONLY|syscall.O_APPEND)
						p.put(h, -1, " text")
						p.closeFile(h)
						return nil
					}},
				} {
					p.check(k.SyncAll(p.ctx))
					k.Kill()
					if err := call.run(); err != nil {
						t.Errorf("%s: %v", call.name, err)
					}
				}
				p.check(k.SyncAll(p.ctx))
				p.wantNames(dir, "file", "new", "source", "sub")
				n, err := p.admin.GetAttr(p.ctx, file)
				if p.check(err); n.Mode != 0o600 || p.storedText(n) != "other text" {
					t.Errorf("the file has the mode %o and the text %q", n.Mode, p.storedText(n))
				}
			})
		})
	}
}
