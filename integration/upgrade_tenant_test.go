package integration

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestUpgradeUnderTenants upgrades the nodes while the mounts of a user of one bucket, of both
// builds, keep working. Afterwards the user reaches by inode ID what is in that bucket, and no more.
func TestUpgradeUnderTenants(t *testing.T) {
	need.FUSE(t)
	oldBinary, newBinary := previousBinary(t), bin(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, Binary: oldBinary, Auth: true})
	as := deployBucket(t, c.Nodes[0], harness.Bucket{Tenant: true, Quota: true}, mountLoadBucket)
	all := mountWithBinary(t, oldBinary, c.Endpoints(0), "", deployBucket(t, c.Nodes[0], harness.Bucket{}, "other"))
	sh(t, all.Dir, `mkdir -p other/in/sub files/out/sub
		echo in > other/in/sub/f; echo out > files/out/sub/f; echo both > other/both
		mv other/in files/; mv files/out other/; ln other/both files/both`)
	check(t, all.Unmount())

	loads := []*mountLoad{
		startMountLoad(t, "old", mountWithBinary(t, oldBinary, c.Endpoints(0), mountLoadBucket, as)),
		startMountLoad(t, "new", mountWithBinary(t, newBinary, c.Endpoints(1), mountLoadBucket, as, "--writeback")),
	}
	wantMoved := func(dir string) {
		wantFileBytes(t, filepath.Join(dir, "in/sub/f"), []byte("in\n"))
		wantFileBytes(t, filepath.Join(dir, "both"), []byte("both\n"))
	}
	exercise := func() {
		awaitProgress(t, loads)
		for i, l := range loads {
			l.verifyVisibleTo(t, loads[i^1])
			wantMoved(l.root)
			useUnlinkedFile(t, filepath.Join(l.root, l.name))
		}
	}
	exercise()
	for _, n := range c.Nodes {
		check(t, n.Stop())
		n.Binary = newBinary
		check(t, n.Start(t.Context()))
		check(t, c.Settled(t.Context(), n, 3, settleTime))
		exercise()
	}
	admin := anywhere(t, c, 0, api.ClientOptions{})
	key, err := admin.AddKey(t.Context(), mountLoadBucket, "")
	check(t, err)
	tenant := anywhere(t, c, 0, api.ClientOptions{Authorize: key.Authorize()})
	eventually(t, "verified labels", func() bool {
		login, loginErr := tenant.WhoAmI(t.Context())
		status, err := admin.Cluster(t.Context())
		return loginErr == nil && login.Labels && err == nil && status.Labels == nil
	})
	exercise()

	for _, file := range []struct {
		bucket, key string
		open        bool
	}{{mountLoadBucket, "in/sub/f", true}, {"other", "out/sub/f", false}} {
		o, err := admin.Head(t.Context(), file.bucket, file.key, api.Conditions{})
		check(t, err)
		if _, err := tenant.GetAttr(t.Context(), object.InodeID(o.Inode)); (err == nil) != file.open {
			t.Errorf("%s/%s by its ID, without a path hint: %v", file.bucket, file.key, err)
		}
	}
	fresh := mountWithBinary(t, newBinary, c.Endpoints(2), mountLoadBucket, as, "--writeback")
	wantMoved(fresh.Dir)
	check(t, os.Mkdir(filepath.Join(fresh.Dir, "fresh"), 0o755))
	if names := useUnlinkedFile(t, filepath.Join(fresh.Dir, "fresh")); len(names) > 0 {
		t.Errorf("an unlinked file has the name %v", names)
	}
	for _, l := range loads {
		l.stop()
		l.verifyStored(t, c.Nodes[0])
	}
	verifyInvariants(t, c.Nodes)
}

// useUnlinkedFile writes and reads a file after unlinking it, and returns the names that dir had then.
func useUnlinkedFile(t *testing.T, dir string) []os.DirEntry {
	t.Helper()
	f, err := os.CreateTemp(dir, "unlinked")
	check(t, err)
	defer f.Close()
	check(t, f.Sync())
	check(t, os.Remove(f.Name()))
	_, err = f.WriteString("text")
	check(t, err)
	check(t, f.Sync())
	if got, err := io.ReadAll(io.NewSectionReader(f, 0, 10)); err != nil || string(got) != "text" {
		t.Errorf("the unlinked file in %s has %q: %v", dir, got, err)
	}
	names, err := os.ReadDir(dir)
	check(t, err)
	return names
}
