package bucket_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

func TestRenameOfANewFileReportsOnlyWhatWasAnnounced(t *testing.T) {
	const copied, written, deleted = "ObjectCreated:Copy ", "ObjectCreated:Put ", "ObjectRemoved:Delete "
	rename := func(p Arrangement, from, to string) {
		Must(p, p.Node.Rename(p.Context(), p.Dir, from, p.Dir, to, replication.RenameFlags{}))
	}
	for name, c := range map[string]struct {
		do   func(Arrangement)
		want []string
	}{
		"saved": {func(p Arrangement) { rename(p, "t", "f") }, []string{copied + "f 3"}},
		"renamed twice": {func(p Arrangement) {
			rename(p, "t", "f")
			rename(p, "f", "g")
		}, []string{copied + "f 3", "REMOVED f", copied + "g 3"}},
		"written on": {func(p Arrangement) {
			rename(p, "t", "f")
			Must(p, p.Write(p.Context(), 3, "+"))
		}, []string{copied + "f 3", written + "f 4"}},
		"announced": {func(p Arrangement) {
			time.Sleep(time.Minute)
			rename(p, "t", "f")
		}, []string{written + "t 3", deleted + "t", copied + "f 3"}},
		"linked": {func(p Arrangement) {
			_, err := p.Node.Link(p.Context(), p.F, p.Dir, "l")
			Must(p, err)
			rename(p, "l", "f")
		}, []string{copied + "l 3", deleted + "l", copied + "f 3", written + "f 3", written + "t 3"}},
	} {
		for versioned, removed := range map[bool]string{false: deleted, true: "ObjectRemoved:DeleteMarkerCreated "} {
			t.Run(name, func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					n, ctx := NewNode(t)
					if versioned {
						Must(t, n.SetVersioning(ctx, "box", true))
					}
					MustPut(t, n, "f", []byte("o"))
					p, r := Arrangement{T: t, Node: n, Dir: BoxRoot(t, n)}, NewReceiver(t)
					r.Tell(t, n, "box", nil)
					p.F = NewFile(t, n, p.Dir, "t", "new").ID
					c.do(p)
					time.Sleep(2 * time.Minute)
					r.Wait(t, strings.Split(strings.ReplaceAll(strings.Join(c.want, ","), "REMOVED ", removed), ",")...)
				})
			})
		}
	}
}
