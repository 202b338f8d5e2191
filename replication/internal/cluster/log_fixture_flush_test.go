package cluster_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useConditionalFlushes has a mount write beside another client's changes, and over each kind of them.
func useConditionalFlushes(t *testing.T, n *Node) {
	ctx, dir := t.Context(), Mkdirs(t, n, "flushes")
	file := NewFile(t, n, dir, "file", "0123456789")
	flush := func(off int64, permissions bool) error {
		f := replication.Flush{Inode: file.ID, Seen: file.Change, Bytes: [][2]int64{{off, off + 1}}, Permissions: permissions}
		_, _, err := n.Write(replication.WithFlush(replication.WithMount(ctx, 25), f), file.ID, off, strings.NewReader("m"), replication.WriteOptions{Size: 1})
		return err
	}
	overtaken := func(err error) {
		if n.Parts.Cluster.Uses(formats.Rules25) {
			assert.Kind(t, err, object.KindOvertaken)
		} else {
			Must(t, err)
		}
	}
	for i := range 12 { // they fill the trail
		WriteAt(t, n, file.ID, 10+i, []byte("x"))
	}
	var err error
	file, err = n.GetAttr(ctx, file.ID)
	Must(t, err)
	WriteAt(t, n, file.ID, 5, []byte("x"))
	Must(t, flush(0, true))
	Must(t, flush(0, true))
	overtaken(flush(5, false))
	_, err = n.Punch(ctx, file.ID, 100, 0, true)
	Must(t, err)
	overtaken(flush(99, false))
	_, err = n.SetAttr(ctx, file.ID, replication.SetAttr{Mode: new(uint32(0o600))})
	Must(t, err)
	overtaken(flush(0, true))
	Must(t, n.Hold(ctx, object.ClientID{26}, []object.InodeID{file.ID}))
	Must(t, n.Unlink(ctx, dir, "file"))
	overtaken(flush(0, false))
	Must(t, n.Release(ctx, object.ClientID{26}, []object.InodeID{file.ID}))
}
