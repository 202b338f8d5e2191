//go:build full

package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file shows how this build works with what a release before the latest lacks.

// A node of the first release cannot parse such a policy, and would deny everything in the bucket.
func TestOlderReleaseInAClusterRefusesExtendedPolicies(t *testing.T) {
	s := &gateStore{upgradeBase: baseAt(released.First)}
	c := s.startReleasedCluster(t)
	gateway, bucket := c.Nodes[0], "box"
	check(t, gateway.Stop())
	gateway.Binary = bin(t)
	check(t, gateway.Start(t.Context()))
	check(t, c.Settled(t.Context(), gateway, 3, settleTime))
	_, err := s.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
	check(t, err)
	put := func(rest string) error {
		policy := `{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": "*",
			"Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/` + rest + `}}`
		_, err := s.s3.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: &policy})
		return err
	}
	check(t, put(`*"`))
	for _, rest := range []string{`${aws:username}/*"`, `*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}`} {
		err := put(rest)
		wantS3ErrorCode(t, rest, err, "MalformedPolicy")
		wantWords(t, fmt.Sprint(err), "upgrade all nodes first")
	}
}

// The releases before whiteouts must not take such a rename for a plain one.
func TestOlderReleaseRefusesAWhiteout(t *testing.T) {
	t.Parallel()
	for _, release := range []released.Release{released.First, released.Second} {
		ctx, n := t.Context(), newNode(t)
		n.Binary = releasedBinary(t, release)
		check(t, n.Start(ctx))
		c := client(t, n, api.ClientOptions{})
		b, err := c.CreateBucket(ctx, "box", "")
		check(t, err)
		_, err = c.Put(ctx, "box", "from", strings.NewReader("text"), api.PutOptions{})
		check(t, err)
		root := object.InodeID(b.Root)
		if err := c.Rename(ctx, root, "from", root, "to", api.RenameFlags{Whiteout: true}); !object.IsKind(err, object.KindNotSupported) {
			t.Errorf("%s responds %v", release.Name(), err)
		}
		if file, err := c.Lookup(ctx, root, "from"); err != nil || file.Type != object.TypeRegular {
			t.Errorf("%s leaves %+v at the old name: %v", release.Name(), file, err)
		}
	}
}

// 0.3.0 does not keep the versions that a point displaces.
func TestOlderReleaseTakesAReversedMirrorOnlyAfterASnapshot(t *testing.T) {
	need.FUSE(t)
	older, newer := startMirrorSite(t, releasedBinary(t, released.Third)), startMirrorSite(t, bin(t))
	older.addRemote(t, newer)
	newer.addRemote(t, older)
	m := startSiteMirror(t, "work", older, newer)
	older.run(t, "bucket", "versioning", m.bucket, "on")
	older.run(t, "mirror", "demote", m.bucket)
	newer.run(t, "mirror", "promote", m.bucket)
	m.source, m.target = newer, older

	_, err := client(t, newer.node, api.ClientOptions{}).SetMirror(t.Context(), m.bucket,
		api.MirrorSettings{Remote: mirrorUser, RemoteBucket: m.bucket, EverySeconds: 1})
	wantWords(t, fmt.Sprint(err), "bucketdb snapshot create work")
	older.run(t, "snapshot", "create", m.bucket)
	m.add(t)
	m.change(t, "reversed")
	m.verify(t)
}

// This upgrades a cluster with a large directory, in which
// mounts of the release keep creating and renaming files while it is split.
func TestOlderReleaseMountsWorkThroughASplit(t *testing.T) {
	need.FUSE(t)
	oldBinary := releasedBinary(t, released.Second)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, Binary: oldBinary})
	f, keys := newFlatBucket(t, c), flatKeys("", splitFrom, false)
	batched := f.fill(keys[:splitFrom-splitFrom/32], false) // which is much quicker than a PUT for each
	f.send(keys[len(batched):], f.put)
	upgrade := func(n *harness.Node) {
		check(t, n.Stop())
		n.Binary = bin(t)
		check(t, n.Start(t.Context()))
		check(t, c.Settled(t.Context(), n, 3, settleTime))
	}
	upgrade(c.Nodes[0])
	upgrade(c.Nodes[1])
	// Each load creates its files in the large directory, and renames them out of it.
	mounts := []*mountLoad{
		startMountLoad(t, "old", mountWithBinary(t, oldBinary, c.Endpoints(0), mountLoadBucket)),
		startMountLoad(t, "old-writeback", mountWithBinary(t, oldBinary, c.Endpoints(1), mountLoadBucket, "--writeback")),
	}
	awaitProgress(t, mounts)
	upgrade(c.Nodes[2]) // no split begins before this
	eventually(t, "the split", f.isSplit)
	awaitProgress(t, mounts)
	for i, m := range mounts {
		m.verifyVisibleTo(t, mounts[i^1])
	}
	for _, m := range mounts {
		m.stop()
		m.verifyStored(t, c.Nodes[2])
	}

	keys = slices.Sorted(slices.Values(append(keys, "old", "old-writeback")))
	for i, m := range mounts {
		entries, err := os.ReadDir(m.root)
		check(t, err)
		if !slices.EqualFunc(entries, keys, func(e os.DirEntry, key string) bool { return e.Name() == key }) {
			t.Fatalf("the %s mount lists %d names, want %d", m.name, len(entries), len(keys))
		}
		sh(t, m.root, `echo new > "$1" && mv "$1" moved && ln moved linked && mkdir made && mv made other && rmdir other && rm moved && mv linked "$1"`, keys[i])
		wantFileBytes(t, filepath.Join(m.root, keys[i]), []byte("new\n"))
		eventually(t, "the mount's changes", func() bool {
			o, err := f.clients[2].Head(t.Context(), mountLoadBucket, keys[i], api.Conditions{})
			return err == nil && o.Size == 4
		})
	}
	// A mount of this build queues there, and the old ones see that.
	queueing := mountWithBinary(t, bin(t), c.Endpoints(2), mountLoadBucket, "--writeback").Dir
	sh(t, queueing, `ls >/dev/null && for i in $(seq 40); do echo $i > t$i && mv t$i queued$i; done && rm queued1? "$1"`, keys[2])
	for _, m := range mounts {
		wantFileBytes(t, filepath.Join(m.root, "queued40"), []byte("40\n"))
		sh(t, m.root, `! test -e queued19`)
	}
	verifyInvariants(t, c.Nodes)
}

func TestOlderReleaseKeeperDiesAndItsWorkerStoresItsData(t *testing.T) {
	need.FUSE(t)
	previous, n := releasedBinary(t, released.Fourth), startNode(t, "-partitions", "1")
	bucket := ownBucket(t, n)
	m := keep(t, mountWithBinary(t, previous, []string{n.URL()}, bucket, "--writeback"))
	_, err := m.run("%q mount --upgrade %q", bin(t), m.Dir)
	check(t, err)
	f, worker := openUntilEnd(t, m.Dir+"/open", os.O_CREATE|os.O_WRONLY), m.Worker()
	writeText(t, f, "open")
	check(t, os.WriteFile(m.Dir+"/closed", []byte("closed"), 0o644))
	// The keeper ignores SIGHUP if the tests run under nohup.
	check(t, errors.Join(unix.Kill(worker, unix.SIGHUP), unix.Kill(m.Pid(), unix.SIGKILL)))
	wantFailure(t, "the keeper", m.Wait(), "killed")
	soon(t, "the mount's end", func() bool { return unix.Statfs(m.Dir, new(unix.Statfs_t)) == unix.ENOTCONN })
	for _, name := range []string{"open", "closed"} {
		wantObjectBytes(t, client(t, n, api.ClientOptions{}), bucket, name, []byte(name))
	}
}

func TestOlderReleaseTargetGetsItsHistoryAfterTheUpgrade(t *testing.T) {
	t.Setenv(baseEnv, released.Fourth.Name())
	need.FUSE(t)
	source, target := startMirrorSite(t, bin(t)), startMirrorSite(t, previousBinary(t))
	source.addRemote(t, target)
	target.addRemote(t, source)
	m := startSiteMirror(t, "work", source, target)
	source.run(t, "bucket", "versioning", m.bucket, "on")
	m.change(t, "versioned")
	m.verify(t)
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		if status := source.run(t, "mirror", "status", m.bucket); !strings.Contains(status, "NOT CARRIED YET: ") {
			return fmt.Errorf("the status does not say what is missing:\n%s", status)
		}
		return nil
	}))

	switchBuild(t, target.node, bin(t), target.node.Stop)
	finishUpgrade(t, []*harness.Node{target.node})
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		if status, err := client(t, source.node, api.ClientOptions{}).Mirror(t.Context(), m.bucket); err != nil || !status.HasHistory {
			return fmt.Errorf("the mirror is %+v: %v", status, err)
		}
		return nil
	}))
	m.verify(t)
	if got, want := versionOf(t, client(t, target.node, api.ClientOptions{}), m.bucket, "large", 1),
		versionOf(t, client(t, source.node, api.ClientOptions{}), m.bucket, "large", 1); got != want {
		t.Errorf("the noncurrent version is %s, want %s", got, want)
	}
}
