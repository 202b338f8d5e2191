package replication

import (
	"bytes"
	"context"
	"io"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The audit aborts the uploads of a removed node, which may still be serving them. A client then
// retries with the same token.
func TestAbortedUploadCanBeRetried(t *testing.T) {
	t.Parallel()
	body := randomBytes(1, 300_000)
	for name, send := range map[string]func(*Node, Token, object.InodeID, io.Reader) error{
		"put": func(n *Node, token Token, _ object.InodeID, r io.Reader) error {
			_, err := n.Put(WithToken(context.Background(), token), "box", "file", r, PutOptions{Size: int64(len(body))})
			return err
		},
		"write": func(n *Node, token Token, file object.InodeID, r io.Reader) error {
			_, _, err := n.Write(WithToken(context.Background(), token), file, 0, r, WriteOptions{Size: int64(len(body))})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := newNode(t)
				file, token := mustPut(t, n, "file", nil).Inode.ID, Token{Session: types.RandomID(), Seq: 1}
				must(t, n.coord.Require(t.Context(), formats.Delegations))
				r, w := io.Pipe()
				defer w.Close()
				sent := make(chan error, 1)
				go func() { sent <- send(n, token, file, r) }()
				_, err := w.Write(body[:200_000])
				must(t, err)
				waitFor(t, "a chunk of the upload", func() bool { return len(countFiles(t, n)) > 0 })
				chunk := countFiles(t, n)[0]
				_, err = n.coord.Apply(t.Context(), chunk.Owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: chunk.Upload}})
				must(t, err)
				_, err = w.Write(body[200_000:])
				must(t, err)
				must(t, w.Close())
				if err := <-sent; !object.IsKind(err, object.KindUnavailable) {
					t.Errorf("the aborted upload: %v", err)
				}
				token.Retry = true
				must(t, send(n, token, file, bytes.NewReader(body)))
				if !bytes.Equal(mustGet(t, n, "file"), body) {
					t.Error("the file lacks the body of the retry")
				}
			})
		})
	}
}
