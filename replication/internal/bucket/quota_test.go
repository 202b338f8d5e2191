package bucket_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestUsageOfBuckets: whatever happens to files and directories, wherever they live, their bucket's usage follows.
func TestUsageOfBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 3, 3, 8)
		n, ctx := nodes[0], t.Context()
		BucketWithScheme(t, n, "one", object.DefaultScheme)
		BucketWithScheme(t, n, "two", object.DefaultScheme)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		const small, large = 1000, 100_000
		must(PutSize(n, ctx, "one", "small", small))
		must(PutSize(nodes[1], ctx, "one", "deep/er/large", large))
		WantUsage(t, n, "one", replication.BucketUsage{Bytes: small + large, Inodes: 4})
		must(PutSize(nodes[2], ctx, "one", "small", 2*small)) // replaced
		WantUsage(t, n, "one", replication.BucketUsage{Bytes: 2*small + large, Inodes: 4})
		_, err := n.Copy(ctx, "one", "deep/er/large", "two", "copy", replication.CopyOptions{})
		must(err)
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: large, Inodes: 1})

		// A file changes the bucket by a rename, and a directory with all that is in it.
		must(n.RenameObject(ctx, "one", "small", "two", "there/small", replication.RenameFlags{}))
		WantUsage(t, n, "one", replication.BucketUsage{Bytes: large, Inodes: 3})
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: 2*small + large, Inodes: 3})
		must(n.RenameObject(ctx, "one", "deep/", "two", "deep/", replication.RenameFlags{}))
		WantUsage(t, n, "one", replication.BucketUsage{})
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: 2*small + 2*large, Inodes: 6})

		// Two that change places: each counts where its name is.
		must(PutSize(n, ctx, "one", "here", small))
		must(n.RenameObject(ctx, "one", "here", "two", "there/small", replication.RenameFlags{Exchange: true}))
		WantUsage(t, n, "one", replication.BucketUsage{Bytes: 2 * small, Inodes: 1})
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: small + 2*large, Inodes: 6})
		must(n.RenameObject(ctx, "one", "here", "two", "there/small", replication.RenameFlags{Exchange: true}))
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: 2*small + 2*large, Inodes: 6})
		must(n.Delete(ctx, "one", "here", replication.Conditions{}))

		// In place: longer, shorter, a hole.
		o, err := n.Stat(ctx, "two", "copy")
		must(err)
		_, _, err = n.Write(ctx, o.Inode.ID, 0, bytes.NewReader(make([]byte, small)), replication.WriteOptions{Size: small, Append: true})
		must(err)
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: 3*small + 2*large, Inodes: 6})
		to := int64(small)
		_, err = n.SetAttr(ctx, o.Inode.ID, replication.SetAttr{Size: &to})
		must(err)
		WantUsage(t, n, "two", replication.BucketUsage{Bytes: 3*small + large, Inodes: 6})

		// The directory that was renamed stays without its files.
		for _, key := range []string{"copy", "there/small", "deep/er/large", "deep/"} {
			must(n.Delete(ctx, "two", key, replication.Conditions{}))
		}
		WantUsage(t, n, "two", replication.BucketUsage{})
		WaitFor(t, "a clean check", func() bool {
			r, err := n.Check(ctx)
			must(err)
			for _, p := range r.Problems {
				if p.Kind == replication.ProblemUsage {
					t.Fatal(p)
				}
			}
			return r.Open == 0
		})
	})
}

// TestQuota: what would take a bucket over its quota is refused, exactly, and nothing else is.
func TestQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 3, 3, 8)
		AwaitPlannedLeaders(t, nodes) // a sum does not wait long for a partition between two leaders
		n, ctx := nodes[0], t.Context()
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		BucketWithScheme(t, n, "other", object.DefaultScheme)
		const kib = 1 << 10
		if _, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: 100 * kib, Inodes: 5}); err != nil {
			t.Fatal(err)
		}
		try := func(want object.Kind, err error) {
			t.Helper()
			if want == 0 && err != nil || want != 0 && !object.IsKind(err, want) {
				t.Fatalf("%v, want kind %v", err, want)
			}
		}
		try(0, PutSize(n, ctx, "box", "one", 60*kib))
		try(object.KindQuota, PutSize(n, ctx, "box", "two", 41*kib))
		try(0, PutSize(n, ctx, "box", "two", 40*kib)) // the last byte
		try(object.KindQuota, PutSize(n, ctx, "box", "three", 1))
		try(0, PutSize(n, ctx, "box", "one", 60*kib)) // what it replaces goes
		try(0, PutSize(n, ctx, "box", "one", 10*kib))
		o, err := n.Stat(ctx, "box", "one")
		try(0, err)
		write := func(off, size int64) error {
			_, _, err := n.Write(ctx, o.Inode.ID, off, bytes.NewReader(make([]byte, size)), replication.WriteOptions{Size: size})
			return err
		}
		try(0, write(10*kib, 50*kib))
		try(0, write(0, 60*kib)) // over what is there
		try(object.KindQuota, write(60*kib, 1))
		try(object.KindQuota, write(59*kib, 2*kib))
		try(0, n.Delete(ctx, "box", "two", replication.Conditions{}))
		b, err := n.Bucket(ctx, "box")
		try(0, err)
		sparse, _, err := n.Create(ctx, b.Root, "sparse", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, true)
		try(0, err)
		at := func(ino object.InodeID, off, size int64) error {
			_, _, err := n.Write(ctx, ino, off, bytes.NewReader(make([]byte, size)), replication.WriteOptions{Size: size})
			return err
		}
		try(0, at(sparse.ID, 1000*kib, 40*kib))
		try(0, at(sparse.ID, 1010*kib, 20*kib)) // over what is there, behind a hole
		try(object.KindQuota, at(sparse.ID, 0, kib))
		_, err = n.Copy(ctx, "box", "sparse", "other", "sparse", replication.CopyOptions{})
		try(0, err)
		try(0, n.Delete(ctx, "box", "sparse", replication.Conditions{}))
		try(0, PutSize(n, ctx, "box", "a/b/c", 1)) // two directories
		try(0, PutSize(n, ctx, "box", "four", 1))
		try(object.KindQuota, PutSize(n, ctx, "box", "five", 1))
		try(object.KindQuota, PutSize(n, ctx, "box", "d/five", 1))
		_, _, err = n.Create(ctx, b.Root, "four", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, true)
		try(object.KindExists, err)
		_, _, err = n.Create(ctx, b.Root, "four", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, false)
		try(0, err) // is opened
		try(0, PutSize(n, ctx, "other", "large", 200*kib))
		try(object.KindQuota, n.RenameObject(ctx, "other", "large", "box", "four", replication.RenameFlags{}))
		_, err = n.Copy(ctx, "other", "large", "box", "four", replication.CopyOptions{})
		try(object.KindQuota, err)
		if u, err := n.UsageAt(ctx, o.Inode.ID); err != nil || u.TotalBytes != 100*kib || u.FreeBytes != 40*kib-2 || !u.Quota || u.FreeInodes != 0 {
			t.Fatalf("%+v %v", u, err)
		}
		if _, err := n.SetQuota(ctx, "box", replication.Quota{}); err != nil {
			t.Fatal(err)
		}
		try(0, PutSize(n, ctx, "box", "free", 200*kib))
	})
}

// TestQuotaUnderConcurrency: many who write at once, through all nodes, fill a quota exactly; what was
// refused is not there.
func TestQuotaUnderConcurrency(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 3, 3, 8)
		AwaitPlannedLeaders(t, nodes) // a sum does not wait long for a partition between two leaders
		ctx := t.Context()
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		const size, fit = 1000, 60
		if _, err := nodes[0].SetQuota(ctx, "box", replication.Quota{Bytes: size * fit}); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes { // each is to know it
			WaitFor(t, "the quota at every node", func() bool { b, err := n.Bucket(ctx, "box"); return err == nil && b.Quota.Bytes != 0 })
		}
		var g errgroup.Group
		g.SetLimit(9)
		taken := make([]bool, 3*fit)
		for i := range taken {
			g.Go(func() error {
				err := PutSize(nodes[i%3], ctx, "box", fmt.Sprintf("%d/%d", i%5, i), size)
				taken[i] = err == nil
				if err != nil && !object.IsKind(err, object.KindQuota) {
					return err
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		count := int64(0)
		for _, ok := range taken {
			if ok {
				count++
			}
		}
		if count != fit {
			t.Errorf("%d objects fit, not %d", count, fit)
		}
		if u := UsageOf(t, nodes[1], "box"); u.Bytes != count*size {
			t.Errorf("%d bytes are counted of %d objects", u.Bytes, count)
		}
		if err := PutSize(nodes[2], ctx, "box", "more", 1); !object.IsKind(err, object.KindQuota) || !strings.Contains(err.Error(), "bucket quota") {
			t.Errorf("one more: %v", err)
		}
	})
}
