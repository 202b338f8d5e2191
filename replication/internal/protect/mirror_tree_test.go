package protect_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// tree describes all that has to arrive of each key of a bucket.
type tree map[string]string

// readTree reads a bucket by inode, as a mount does, and checks that a listing by key agrees.
func readTree(ctx context.Context, n *replication.Node) (tree, error) {
	b, err := n.Bucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	found, dirs, first, files := tree{}, map[string]object.InodeID{"": b.Root}, map[object.InodeID]string{}, 0
	for todo := []string{""}; len(todo) > 0; todo = todo[1:] {
		entries, _, err := n.AllEntries(ctx, dirs[todo[0]], "", replication.MaxListLimit)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			key, a := todo[0]+e.Name, e.Attr
			text := fmt.Sprintf("type %d mode %o owner %d:%d mtime %d xattrs %q meta %q implicit %t", a.Type, a.Mode, a.UID, a.GID, a.Mtime, a.Xattrs, a.Meta, a.Implicit)
			if a.IsDir() {
				found[key+"/"], dirs[key+"/"], todo = text, e.Inode, append(todo, key+"/")
				continue
			}
			sum, err := contentSum(ctx, n, a)
			if first[e.Inode] = cmp.Or(first[e.Inode], key); err != nil {
				return nil, err
			}
			found[key] = fmt.Sprintf("%s size %d md5 %x etag %s type %q target %q is %q", text, a.Size, sum, a.ETag(), a.ContentType, a.Target, first[e.Inode])
			if a.Type == object.TypeRegular {
				files++
			}
		}
	}
	page, err := n.List(ctx, bucket, replication.ListOptions{Limit: replication.MaxListLimit})
	for _, o := range page.Objects {
		if o.Inode.Type == object.TypeRegular && strings.Contains(found[o.Key], "etag "+o.Inode.ETag()) {
			files--
		} else if o.Inode.Type == object.TypeRegular {
			return nil, fmt.Errorf("the listing has %q, which the directories have as %q", o.Key, found[o.Key])
		}
	}
	if err == nil && files != 0 {
		err = fmt.Errorf("the listing lacks %d files", files)
	}
	return found, err
}

func contentSum(ctx context.Context, n *replication.Node, a *object.Inode) ([]byte, error) {
	if a.Type != object.TypeRegular {
		return nil, nil
	}
	r, err := n.OpenInode(ctx, a.ID)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	sum := md5.New()
	err = r.WriteRange(ctx, sum, 0, a.Size)
	return sum.Sum(nil), err
}

// tree returns what a site's readers get. It reads again if a new point has arrived meanwhile.
func (s *site) tree() (found tree) {
	s.t.Helper()
	point := func() string {
		m, _ := s.node().Mirror(s.t.Context(), bucket) // there may be none
		return m.Snapshot
	}
	simcluster.Eventually(s.t, "a tree that stands still", func() (err error) {
		before := point()
		if found, err = readTree(s.t.Context(), s.node()); before != point() {
			return fmt.Errorf("it has moved on from %q", before)
		}
		if !object.IsKind(err, object.KindUnavailable) && !object.IsKind(err, object.KindTimeout) {
			Must(s.t, err)
		}
		return err
	})
	return found
}

// shows fails unless a site's readers get one of some trees.
func (s *site) shows(trees ...tree) {
	s.t.Helper()
	if got := s.tree(); !slices.ContainsFunc(trees, func(want tree) bool { return maps.Equal(got, want) }) {
		wantTree(s.t, got, trees[0])
	}
}

func wantTree(t testing.TB, got, want tree) {
	t.Helper()
	all := maps.Clone(got)
	maps.Copy(all, want)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if got[key] != want[key] {
			t.Errorf("key %q:\n got %s\nwant %s", key, got[key], want[key])
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}

// changeEveryWay makes the nth of a series of changes, each of which needs every phase of a transfer.
func (s *site) changeEveryWay(n int) {
	s.t.Helper()
	ctx, node := s.t.Context(), s.node()
	name := func(format string, back int) string { return fmt.Sprintf(format, n-back) }
	if n == 0 {
		s.put("moved0/sub/file", testrand.Bytes(1, 70_000))
		s.put("large", testrand.Bytes(2, 200_000))
		s.put("file0", testrand.Bytes(3, 100_000))
	} else {
		s.rename(name("moved%d/", 1), name("moved%d/", 0))
		s.rename(name("file%d", 1), name("file%d", 0))
		s.remove(name("brief%d/sub/file", 1), name("link%d", 1))
	}
	s.put(name("brief%d/sub/file", 0), testrand.Bytes(uint64(n), 100))
	Must(s.t, node.LinkObject(ctx, bucket, name("brief%d/sub/file", 0), bucket, name("link%d", 0)))
	s.write("large", int64(n)*1000, testrand.Bytes(uint64(n), 5000))
	s.write(name("moved%d/sub/file", 0), 10, []byte(name("%d", 0)))
}

// changer changes a bucket at random, among few names.
type changer struct{ *rand.Rand }

func (c changer) pick(list ...string) string { return list[c.IntN(len(list))] }
func (c changer) dir() string                { return c.pick("a/", "b/", "c/") + c.pick("", "", "a/", "b/", "a/c/") }
func (c changer) file() string               { return c.pick("", c.dir(), c.dir()) + c.pick("f", "g", "h", "a") }

func (c changer) data() []byte {
	return testrand.Bytes(c.Uint64(), c.IntN([]int{100, 20_000, 200_000}[c.IntN(3)]))
}

// run tries some changes, of which the bucket's state refuses many.
func (c changer) run(s *site, count int) {
	s.t.Helper()
	for range count {
		switch err := c.change(s.t.Context(), s.node()); object.KindOf(err) {
		case object.KindNotFound, object.KindExists, object.KindNotEmpty, object.KindLoop, object.KindIsDirectory, object.KindNotDirectory,
			object.KindInvalid, object.KindUnavailable, object.KindTimeout:
		default:
			Must(s.t, err)
		}
	}
}

func (c changer) change(ctx context.Context, n *replication.Node) (err error) {
	switch data := c.data(); c.IntN(24) {
	case 0, 1, 2, 3:
		_, err = n.Put(ctx, bucket, c.file(), bytes.NewReader(data), replication.PutOptions{Size: int64(len(data)),
			ContentType: c.pick("", "text/plain"), Meta: map[string]string{"k": c.file()}})
	case 4:
		_, err = n.Put(ctx, bucket, c.dir(), bytes.NewReader(nil), replication.PutOptions{})
	case 5, 6, 7:
		err = n.Delete(ctx, bucket, c.pick(c.file(), c.file(), c.dir()), replication.Conditions{})
	case 8, 9:
		err = n.RenameObject(ctx, bucket, c.file(), bucket, c.file(), replication.RenameFlags{Exchange: c.IntN(3) == 0})
	case 10, 11, 12:
		err = n.RenameObject(ctx, bucket, c.dir(), bucket, c.dir(), replication.RenameFlags{Exchange: c.IntN(3) == 0})
	case 13, 14:
		err = n.LinkObject(ctx, bucket, c.file(), bucket, c.file())
	case 15:
		_, err = n.Copy(ctx, bucket, c.file(), bucket, c.file(), replication.CopyOptions{})
	case 16:
		var dir *object.Inode
		if dir, err = n.Resolve(ctx, bucket, c.dir()); err == nil {
			_, _, err = n.Create(ctx, dir.ID, "s", replication.NewNode{Type: object.TypeSymlink, Mode: 0o777, Target: c.file()}, true)
		}
	default:
		var file *object.Inode
		if file, err = n.Resolve(ctx, bucket, c.file()); err == nil {
			err = c.changeInPlace(ctx, n, file, data)
		}
	}
	return err
}

func (c changer) changeInPlace(ctx context.Context, n *replication.Node, file *object.Inode, data []byte) (err error) {
	switch off := c.Int64N(file.Size + 100); c.IntN(7) {
	case 0:
		_, err = n.SetAttr(ctx, file.ID, replication.SetAttr{Size: new(off * c.Int64N(3))})
	case 1:
		_, err = n.SetAttr(ctx, file.ID, replication.SetAttr{Mode: new(c.Uint32N(0o10000)), UID: new(c.Uint32N(5))})
	case 2:
		err = n.SetXattr(ctx, file.ID, "user."+c.pick("x", "y"), []byte(c.file()), false, false)
	case 3:
		_, err = n.Punch(ctx, file.ID, off, int64(len(data))+1, false)
	default:
		_, _, err = n.Write(ctx, file.ID, off, bytes.NewReader(data), replication.WriteOptions{Size: int64(len(data))})
	}
	return err
}
