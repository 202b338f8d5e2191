package replication

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestRenameOfANewFileReportsOnlyWhatWasAnnounced(t *testing.T) {
	const copied, written, deleted = "ObjectCreated:Copy ", "ObjectCreated:Put ", "ObjectRemoved:Delete "
	rename := func(p arrangement, from, to string) {
		must(p, p.n.Rename(p.Context(), p.dir, from, p.dir, to, RenameFlags{}))
	}
	for name, c := range map[string]struct {
		do   func(arrangement)
		want []string
	}{
		"saved": {func(p arrangement) { rename(p, "t", "f") }, []string{copied + "f 3"}},
		"renamed twice": {func(p arrangement) {
			rename(p, "t", "f")
			rename(p, "f", "g")
		}, []string{copied + "f 3", "REMOVED f", copied + "g 3"}},
		"written on": {func(p arrangement) {
			rename(p, "t", "f")
			must(p, p.write(p.Context(), 3, "+"))
		}, []string{copied + "f 3", written + "f 4"}},
		"announced": {func(p arrangement) {
			time.Sleep(time.Minute)
			rename(p, "t", "f")
		}, []string{written + "t 3", deleted + "t", copied + "f 3"}},
		"linked": {func(p arrangement) {
			_, err := p.n.Link(p.Context(), p.f, p.dir, "l")
			must(p, err)
			rename(p, "l", "f")
		}, []string{copied + "l 3", deleted + "l", copied + "f 3", written + "f 3", written + "t 3"}},
	} {
		for versioned, removed := range map[bool]string{false: deleted, true: "ObjectRemoved:DeleteMarkerCreated "} {
			t.Run(name, func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					n, ctx := newNode(t)
					if versioned {
						must(t, n.SetVersioning(ctx, "box", true))
					}
					mustPut(t, n, "f", []byte("o"))
					p, r := arrangement{T: t, n: n, dir: boxRoot(t, n)}, newReceiver(t)
					r.tell(t, n, "box", nil)
					p.f = newFile(t, n, p.dir, "t", "new").ID
					c.do(p)
					time.Sleep(2 * time.Minute)
					r.wait(t, strings.Split(strings.ReplaceAll(strings.Join(c.want, ","), "REMOVED ", removed), ",")...)
				})
			})
		}
	}
}

func useTemporaryNames(t *testing.T, n *Node) {
	ctx, r := t.Context(), newReceiver(t)
	for _, bucket := range []string{"saved", "saved-with-versions"} {
		b, err := n.CreateBucket(ctx, bucket, "me")
		if must(t, err); bucket != "saved" {
			must(t, n.SetVersioning(ctx, bucket, true))
		}
		r.tell(t, n, bucket, nil)
		newFile(t, n, b.Root, "t", "new")
		must(t, n.Rename(ctx, b.Root, "t", b.Root, "f", RenameFlags{}))
		r.wait(t, "ObjectCreated:Copy f 3")
	}
}
