package nodetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// UsageOf is what a bucket holds by the count, which the checker holds against its inodes.
func UsageOf(t *testing.T, n *Node, bucket string) replication.BucketUsage {
	t.Helper()
	b, err := n.Bucket(t.Context(), bucket)
	if err != nil {
		t.Fatal(err)
	}
	var u replication.BucketUsage
	WaitFor(t, "every partition to report its usage in time", func() bool {
		u, err = n.BucketUsage(t.Context(), b)
		return !types.IsTransient(err)
	})
	Must(t, err)
	return u
}

// WantUsage waits until a bucket has a usage.
func WantUsage(t *testing.T, n *Node, bucket string, want replication.BucketUsage) {
	t.Helper()
	var last replication.BucketUsage
	defer func() {
		if last != want {
			t.Logf("it holds %+v", last)
		}
	}()
	WaitFor(t, fmt.Sprintf("%s to hold %+v", bucket, want), func() bool {
		last = UsageOf(t, n, bucket)
		return last == want
	})
}

// LimitBox sets the quota of the bucket "box", and returns its root once all nodes know that.
func LimitBox(t *testing.T, nodes []*Node, q replication.Quota) (root object.InodeID) {
	t.Helper()
	MustChange(t, nodes[0], func(ctx context.Context) error {
		b, err := nodes[0].SetQuota(ctx, "box", q)
		root = b.Root
		return err
	})
	for _, n := range nodes {
		WaitFor(t, "the quota at every node", func() bool { return n.Parts.Cluster.Quota(root) == q })
	}
	return root
}

// Grantee is a client that reserves space before it appends to a file of its own.
type Grantee struct {
	t          *testing.T
	Token      replication.Token
	Root, File object.InodeID
}

// NewGrantee creates a directory with the file of a new client.
func NewGrantee(t *testing.T, n *Node, root object.InodeID, name string) *Grantee {
	return &Grantee{t, replication.Token{Session: types.RandomID()}, root, NewFile(t, n, newDir(t, n, root, name).ID, "file", "").ID}
}

// Next returns the client's next token.
func (g *Grantee) Next() replication.Token {
	g.Token.Seq++
	return g.Token
}

// Reserve requests between least and most bytes.
func (g *Grantee) Reserve(n *Node, least, most int64) (replication.Reservation, error) {
	return n.Reserve(replication.WithToken(g.t.Context(), g.Next()), g.Root, replication.ReserveOptions{Least: least, Most: most})
}

// WantReserved compares the result of Reserve.
func (g *Grantee) WantReserved(n *Node, least, most int64, want replication.Reservation) {
	g.t.Helper()
	want.Anywhere, want.Granted = true, true
	if got, err := g.Reserve(n, least, most); err != nil || got != want {
		g.t.Fatalf("asked for %d to %d, got %+v, %v, want %+v", least, most, got, err, want)
	}
}

// Send appends zeros under a given token.
func (g *Grantee) Send(n *Node, token replication.Token, size int64) error {
	_, _, err := n.Write(replication.WithToken(g.t.Context(), token), g.File, 0, bytes.NewReader(make([]byte, size)), replication.WriteOptions{Size: size, Append: true})
	return err
}

// Write appends zeros under the next token.
func (g *Grantee) Write(n *Node, size int64) error { return g.Send(n, g.Next(), size) }

// Keep renews the grant every second, as a mount does, until stop is called.
func (g *Grantee) Keep(n *Node, least, most int64) (stop func()) {
	var renewing sync.WaitGroup
	var stopped atomic.Bool
	renewing.Go(func() {
		for ; !stopped.Load(); time.Sleep(time.Second) {
			if r, err := g.Reserve(n, least, most); err != nil || r.Bytes < least {
				g.t.Errorf("a renewal: %+v, %v", r, err)
			}
		}
	})
	return func() { stopped.Store(true); renewing.Wait() }
}

// UnlinkOpen removes the name of a grantee's file, which its session keeps open.
func UnlinkOpen(t *testing.T, n *Node, g *Grantee, name string) {
	t.Helper()
	dir, err := n.Lookup(t.Context(), g.Root, name)
	Must(t, err)
	Must(t, n.Hold(t.Context(), g.Token.Session, []object.InodeID{g.File}))
	Must(t, n.Unlink(t.Context(), dir.ID, "file"))
}

// MarkBucket moves a new directory into a bucket, which marks it until the verifier's next run.
func MarkBucket(t *testing.T, n *Node, bucket string) {
	t.Helper()
	ctx, dir := t.Context(), object.ClientID(types.RandomID()).String()+"/"
	if _, err := n.CreateBucket(ctx, "origin", "me"); !object.IsKind(err, object.KindBucketExists) {
		Must(t, err)
	}
	Must(t, errors.Join(PutSize(n, ctx, "origin", dir, 0), n.RenameObject(ctx, "origin", dir, bucket, dir, replication.RenameFlags{})))
}

// RemoveWhileMarked creates a file, opens it, and removes it so that it loses its label.
func RemoveWhileMarked(t *testing.T, n *Node, bucket string, size int) (file object.InodeID, release func()) {
	t.Helper()
	o, err := n.Put(t.Context(), bucket, "file", bytes.NewReader(make([]byte, size)), replication.PutOptions{Size: int64(size)})
	Must(t, err)
	file, release = o.Inode.ID, HoldOpen(t, n, o.Inode.ID)
	MarkBucket(t, n, bucket)
	Must(t, n.Delete(t.Context(), bucket, "file", replication.Conditions{}))
	WaitFor(t, "the last link to go", func() bool { return AttrOf(t, n, file).Nlink == 0 })
	if label := AttrOf(t, n, file).Bucket; label != 0 {
		t.Fatalf("the file is still labeled %s", label)
	}
	return file, release
}
