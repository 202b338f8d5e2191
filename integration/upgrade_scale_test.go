package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kinds of a large store: packs, added partitions and split directories.

// packedObjects has chunks of both forms that a pack stores: with frames, and paged.
func (f recordFixture) packedObjects() map[string][]byte {
	return map[string][]byte{"small": f.content("small", 20_000), "large": f.content("large", 250_000)}
}

func writePacks(t *testing.T, f recordFixture) {
	for key, content := range f.packedObjects() {
		f.put(t, key, content)
	}
	for _, n := range f.nodes {
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error { return f.packedAt(t, n) }))
		if f.place == inWAL { // the shutdown has indexed the first set, and only a scan finds this one
			_, err := os.Stat(filepath.Join(n.Storage(), "index", "MANIFEST"))
			check(t, err)
		}
	}
}

// packedAt fails unless the node's packs contain every object.
func (f recordFixture) packedAt(t *testing.T, n *harness.Node) error {
	paths, err := filepath.Glob(filepath.Join(n.Storage(), "packs", "*"))
	check(t, err)
	var packs []byte
	for _, path := range paths {
		pack, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		packs = append(packs, pack...)
	}
	for key, content := range f.packedObjects() {
		if !bytes.Contains(packs, content[:64]) {
			return fmt.Errorf("none of the %d packs of node %s has %s/%s", len(paths), n.ID, f.bucket, key)
		}
	}
	return nil
}

func verifyPacks(t *testing.T, f recordFixture) {
	for _, n := range f.nodes {
		check(t, f.packedAt(t, n))
		for key, content := range f.packedObjects() {
			wantObjectBytes(t, client(t, n, api.ClientOptions{}), f.bucket, key, content)
		}
	}
	// Another node's copy would mask a record that this build cannot read.
	status, err := f.rest.ClusterNodes(t.Context())
	check(t, err)
	for _, n := range status.Nodes {
		wantSame(t, "corrupt chunks of "+n.ID, n.Chunks.Corrupt, 0)
	}
}

// addedPartition is the one that the record adds to the cluster.
func (f recordFixture) addedPartition() object.PartitionID {
	return gatePartitions + map[string]object.PartitionID{inTables: 1, inWAL: 2}[f.place]
}

// writeAddedPartition adds a partition, and stores a file in it.
func writeAddedPartition(t *testing.T, f recordFixture) {
	check(t, f.rest.Grow(t.Context(), int(f.addedPartition())))
	eventually(t, "the added partition", func() bool {
		status, err := f.rest.Cluster(t.Context())
		return err == nil && status.Progress.Adding == 0 && status.Progress.Done
	})
	f.keys = []string{f.putInAddedPartition(t, "old")}
}

// putInAddedPartition stores a file in one new directory after another, until one is in that partition.
func (f recordFixture) putInAddedPartition(t *testing.T, prefix string) (key string) {
	t.Helper()
	tries := 0
	eventually(t, "a directory in the added partition", func() bool {
		tries++
		key = fmt.Sprint(prefix, tries, "/file")
		return object.InodeID(f.put(t, key, f.content(key, 20_000)).Inode).Partition() == f.addedPartition()
	})
	return key
}

func verifyAddedPartition(t *testing.T, f recordFixture) {
	placement, err := f.rest.ClusterPartitions(t.Context())
	check(t, err)
	wantSame(t, "partitions, with the control group", len(placement.Partitions), 1+gatePartitions+2)
	f.keys = append(f.keys, f.putInAddedPartition(t, f.phase()))
	for _, key := range f.keys {
		wantSame(t, "partition of "+key, f.inode(t, key).Partition(), f.addedPartition())
		wantFileBytes(t, f.path(key), f.content(key, 20_000))
	}
}

// A split needs so many names that it is no row of recordKinds. The previous release also reads what
// this build has changed in the fragments.
func TestReleasedSplitDirectoryOpensWhole(t *testing.T) {
	verifyReleasedSplitDirectory(t, latestBase())
}

func verifyReleasedSplitDirectory(t *testing.T, base upgradeBase) {
	need.Long(t)
	need.FUSE(t)
	s := &gateStore{upgradeBase: base}
	c := s.startReleasedCluster(t)
	f := recordFixture{s, writeSplitDirectory(t, s)}
	verify := func(suffix string) {
		s.mountAll(t)
		verifySplitDirectory(t, f, suffix)
		check(t, s.mount.Unmount())
	}
	restartWithBuild(t, c, s.founder(t), (*harness.Node).Stop) // which flushes the split to Badger's tables
	changeSplitDirectory(t, f, inWAL)
	restartWithBuild(t, c, bin(t), (*harness.Node).Kill)
	verify("open")
	restartWithBuild(t, c, previousBinary(t), (*harness.Node).Kill)
	verify("returned")
	restartWithBuild(t, c, bin(t), (*harness.Node).Kill)
	s.finishUpgrade(t)
	verify("finished")
	verifyInvariants(t, c.Nodes[:1])
}

// writeSplitDirectory fills a bucket's root until it is split. That takes too long to do twice, so
// only changeSplitDirectory leaves its entries in the log.
func writeSplitDirectory(t *testing.T, s *gateStore) *writtenRecord {
	f := recordFixture{s, &writtenRecord{place: inTables, bucket: "split"}}
	_, err := s.rest.CreateBucket(t.Context(), f.bucket, "")
	check(t, err)
	eventually(t, "a large directory", func() bool {
		f.createEmptyFiles(t, splitFrom+splitFrom/8) // a leader counts the names after every splitFrom/8 changes
		return len(f.keys) >= splitFrom
	})
	tries := 0
	eventually(t, "the split", func() bool {
		tries++
		return f.spreads(t, fmt.Sprint("old", tries))
	})
	return f.writtenRecord
}

// changeSplitDirectory renames files from before the split, most to another fragment, and adds some.
func changeSplitDirectory(t *testing.T, f recordFixture, suffix string) {
	t.Helper()
	for i, key := range f.keys[:8] {
		f.keys[i] = key + "-" + suffix
		check(t, f.rest.RenameObject(t.Context(), f.bucket, key, api.Target{Key: api.Name(f.keys[i])}))
	}
	if !f.spreads(t, suffix) {
		t.Error("the directory is not split: all its new files are in one partition")
	}
}

// createEmptyFiles creates the files that the bucket's root lacks to have so many.
func (f recordFixture) createEmptyFiles(t *testing.T, count int) {
	var names []string
	for i := len(f.keys); i < count; i++ {
		names = append(names, fmt.Sprint(i))
	}
	ctx, root := f.asHolder(t)
	if f.takesBatches() {
		names = f.createInBatches(t, names)
	} else {
		createInLogs(ctx, t, f.rest, root, names)
	}
	f.keys = append(f.keys, names...)
}

// spreads adds files to the bucket's root, and reports whether they are in several partitions. Their
// names sort last, so they go to the fragments only when all the others have moved there.
func (f recordFixture) spreads(t *testing.T, prefix string) bool {
	partitions := map[object.PartitionID]bool{}
	for i := range 16 {
		key := fmt.Sprint("~", prefix, "-", i)
		partitions[object.InodeID(f.put(t, key, []byte(key)).Inode).Partition()] = true
		f.keys = append(f.keys, key)
	}
	return len(partitions) > 1
}

// verifySplitDirectory reads the directory, and changes it with new names that have the suffix.
func verifySplitDirectory(t *testing.T, f recordFixture, suffix string) {
	inFragment := f.keys[len(f.keys)-1]
	wantFileBytes(t, f.path(inFragment), []byte(inFragment))
	changeSplitDirectory(t, f, suffix)
	var listed []string
	for options := (api.ListOptions{}); ; {
		page, err := f.rest.List(t.Context(), f.bucket, options)
		check(t, err)
		for _, o := range page.Objects {
			listed = append(listed, string(o.Key))
		}
		if options.Cursor = page.Cursor; page.Cursor == "" {
			break
		}
	}
	if !slices.Equal(listed, slices.Sorted(slices.Values(f.keys))) {
		t.Errorf("the %d listed names differ from the %d written", len(listed), len(f.keys))
	}
}
