package tree_test

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The audit aborts the uploads of a removed node, which may still be serving them. A client then
// retries with the same token.
func TestAbortedUploadCanBeRetried(t *testing.T) {
	t.Parallel()
	body := RandomBytes(1, 300_000)
	for name, send := range map[string]func(*Node, replication.Token, object.InodeID, io.Reader) error{
		"put": func(n *Node, token replication.Token, _ object.InodeID, r io.Reader) error {
			_, err := n.Put(replication.WithToken(context.Background(), token), "box", "file", r, replication.PutOptions{Size: int64(len(body))})
			return err
		},
		"write": func(n *Node, token replication.Token, file object.InodeID, r io.Reader) error {
			_, _, err := n.Write(replication.WithToken(context.Background(), token), file, 0, r, replication.WriteOptions{Size: int64(len(body))})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := NewNode(t)
				file, token := MustPut(t, n, "file", nil).Inode.ID, replication.Token{Session: types.RandomID(), Seq: 1}
				r, w := io.Pipe()
				defer w.Close()
				sent := make(chan error, 1)
				go func() { sent <- send(n, token, file, r) }()
				_, err := w.Write(body[:200_000])
				Must(t, err)
				WaitFor(t, "a chunk of the upload", func() bool { return len(CountFiles(t, n)) > 0 })
				chunk := CountFiles(t, n)[0]
				_, err = n.Parts.Coord.Apply(t.Context(), chunk.Owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: chunk.Upload}})
				Must(t, err)
				_, err = w.Write(body[200_000:])
				Must(t, err)
				Must(t, w.Close())
				if err := <-sent; !object.IsKind(err, object.KindUnavailable) {
					t.Errorf("the aborted upload: %v", err)
				}
				token.Retry = true
				Must(t, send(n, token, file, bytes.NewReader(body)))
				if !bytes.Equal(MustGet(t, n, "file"), body) {
					t.Error("the file lacks the body of the retry")
				}
			})
		})
	}
}

func TestCompletionOfAnEndedUpload(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		up, err := n.CreateUpload(ctx, "box", "m", replication.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		body := RandomBytes(4, 300000)
		p1, err := n.PutPart(ctx, "box", "m", up.ID, 1, bytes.NewReader(body), int64(len(body)))
		if err != nil {
			t.Fatal(err)
		}
		part, id, _, err := n.Parts.Multipart.Find(ctx, "box", "m", up.ID)
		if err != nil {
			t.Fatal(err)
		}
		// A second completion has looked the parts up, and is slow.
		sources, err := n.Parts.Multipart.SelectParts(ctx, part, id, []replication.Part{p1})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CompleteUpload(ctx, "box", "m", up.ID, []replication.Part{p1}, replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		p, err := n.Parts.Paths.Locate(ctx, "box", "m")
		if err != nil {
			t.Fatal(err)
		}
		_, err = n.Parts.Multipart.ShareParts(ctx, part, id, sources, nil, p.Dir.Partition())
		assert.Kind(t, err, object.KindNotFound)
		if !bytes.Equal(MustGet(t, n, "m"), body) {
			t.Fatal("the object changed")
		}
	})
}

func TestUploadOfManyPartsEndsWhateverHappens(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		up, err := n.CreateUpload(ctx, "box", "m", replication.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for i := 1; i <= 450; i++ {
			if _, err := n.PutPart(ctx, "box", "m", up.ID, i, strings.NewReader("part"), 4); err != nil {
				t.Fatal(err)
			}
		}
		part, id, _, err := n.Parts.Multipart.Find(ctx, "box", "m", up.ID)
		if err != nil {
			t.Fatal(err)
		}
		// The coordinator vanishes after the first entry of the abort.
		if _, err := n.Parts.Coord.Apply(ctx, part, &namespace.Command{EndUpload: &namespace.EndUpload{Upload: id}}); err != nil {
			t.Fatal(err)
		}
		_, err = n.PutPart(ctx, "box", "m", up.ID, 1, strings.NewReader("late"), 4)
		assert.Kind(t, err, object.KindNotFound)
		if err := n.Parts.Multipart.AbortAbandoned(t.Context()); err != nil {
			t.Fatal(err)
		}
		if r := CheckAtRest(t, n); r.Extents != 0 {
			t.Fatalf("%d extents are left", r.Extents)
		}
	})
}
