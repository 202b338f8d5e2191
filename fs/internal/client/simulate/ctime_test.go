package simulate

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// As git does, a program records what fstat shows before it closes a file.
func TestQueuedFilesKeepTheCtimeThatStatHasShown(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		shown, requests := map[object.InodeID]int64{}, p.changes.Load()
		const files = 60
		for i := range files {
			at := object.Spot{Dir: s.root, Name: fmt.Sprint(i)}
			h := p.createOpen(t, at)
			if time.Sleep(time.Millisecond); i == 30 { // its create is sent, so its content is a fill
				p.syncDir(s.root)
			}
			_, err := p.core.Write(p.ctx, h, content.Write{Data: []byte("data")})
			must(t, err)
			if i == 40 { // another call comes between its create and its rename
				p.mkdir(object.Spot{Dir: s.root, Name: subdir})
			}
			if i%10 == 0 && i != 30 {
				p.rename(at, object.Spot{Dir: s.root, Name: fmt.Sprint("renamed", i)})
			}
			n, _, err := p.core.GetAttr(p.ctx, h.File.ID)
			must(t, err)
			shown[n.ID] = n.Ctime
			p.core.Release(h)
		}
		if p.syncAll(); p.changes.Load()-requests > files/3 {
			t.Errorf("%d files took %d requests", files, p.changes.Load()-requests)
		}
		for ino, ctime := range shown {
			n, err := s.cluster.Nodes[0].Store().GetAttr(t.Context(), ino)
			if must(t, err); n.Ctime != ctime {
				t.Errorf("inode %s is stored with a ctime %v after the one that stat has shown", ino, time.Duration(n.Ctime-ctime))
			}
		}
	})
}
