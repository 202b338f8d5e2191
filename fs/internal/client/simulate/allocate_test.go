package simulate

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The mount has had no event yet, so its cached size ends before the hole.
func TestHoleReachesWhatAnotherClientHasAppended(t *testing.T) {
	need.Long(t)
	withRivals(t, func(t *testing.T, r *rivals) {
		p, ctx := r.holder, t.Context()
		for name, size := range map[string]*int64{"unchanged": nil, "extended": new(int64(12))} {
			h := r.create(name)
			must(t, r.write(h, 0, "ours"))
			must(t, p.core.Sync(ctx, p, h))
			if size != nil {
				_, err := p.core.Writer.SetAttr(ctx, h.File, api.SetAttr{Size: size}, true)
				must(t, err)
			}
			stored, stamp := h.File.State().Stored, p.core.Cache.Stamp()
			_, _, err := r.cluster.Nodes[0].Store().Write(ctx, h.File.ID, 0, strings.NewReader("appended"), replication.WriteOptions{Size: 8, Append: true})
			must(t, err)
			p.core.Cache.Put(stored, stamp)
			must(t, p.core.Allocate(ctx, p, h, content.Allocation{Off: 6, Length: 3, Zero: true, KeepSize: true}))
			must(t, p.core.Sync(ctx, p, h))
			r.expectContent(map[string]string{name: "oursap\x00\x00\x00ded"})
		}
	})
}
