package integration

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	historyBucket = "history" // changes between the two backups
	erasureBucket = erasureKind + "-" + inTables
)

// releasedBackup is a backup directory with two runs of the released CLI in it.
type releasedBackup struct {
	dir           string
	firstSnapshot string // of historyBucket
}

func bucketFixture(s *gateStore, bucket string) recordFixture {
	return recordFixture{s, &writtenRecord{bucket: bucket}}
}

func restorableRecords(records []*writtenRecord) []*writtenRecord {
	return slices.DeleteFunc(slices.Clone(records), func(r *writtenRecord) bool { return !r.kind.inBackup })
}

func bucketNames(records []*writtenRecord) (names []string) {
	for _, r := range records {
		names = append(names, r.bucket)
	}
	return names
}

func (b *releasedBackup) create(t *testing.T, s *gateStore, records []*writtenRecord) {
	t.Helper()
	args := []string{"backup", "create", b.dir, historyBucket, erasureBucket}
	s.run(t, append(args, bucketNames(restorableRecords(records))...)...)
}

func (b *releasedBackup) writeFull(t *testing.T, s *gateStore, records []*writtenRecord) {
	_, err := s.rest.CreateBucket(t.Context(), historyBucket, "")
	check(t, err)
	f := bucketFixture(s, historyBucket)
	for _, key := range []string{"changed", "deleted", "unchanged"} {
		f.put(t, key, f.seeded(key, 20_000))
	}
	b.create(t, s, records)

	snapshots, err := filepath.Glob(filepath.Join(b.dir, "snapshots", historyBucket, "*.jsonl"))
	if err != nil || len(snapshots) != 1 {
		t.Fatalf("snapshots after the first backup: %q, %v", snapshots, err)
	}
	b.firstSnapshot = strings.TrimSuffix(filepath.Base(snapshots[0]), ".jsonl")
}

func (b *releasedBackup) writeIncremental(t *testing.T, s *gateStore, records []*writtenRecord) {
	f := bucketFixture(s, historyBucket)
	f.put(t, "added", f.seeded("added", 20_000))
	f.put(t, "changed", f.seeded("changed again", 20_000))
	check(t, s.rest.Delete(t.Context(), historyBucket, "deleted", api.Conditions{}))
	b.create(t, s, records)
}

// verify checks the backup with this build, restores it to an empty node, and continues it.
func (b *releasedBackup) verify(t *testing.T, cluster *gateStore, records []*writtenRecord) {
	cluster.run(t, "backup", "check", b.dir)

	// The new node has a master key of its own: a backup must not depend on the cluster's.
	s := &gateStore{upgradeBase: cluster.upgradeBase, archived: cluster.archived, restored: true, keyFile: filepath.Join(t.TempDir(), "keys"), s3Address: addresses(t, 1)[0]}
	writeMasterKey(t, bin(t), s.keyFile)
	s.connect(t, startNode(t, "-partitions", "2", "-s3", s.s3Address, "--encryption-key-file", s.keyFile))
	records = restorableRecords(records)
	s.run(t, append([]string{"backup", "restore", "--public", b.dir, historyBucket}, bucketNames(records)...)...)
	s.mountAll(t)
	verifyRecords(t, "restored", s, records)
	wantSeededObjects(t, bucketFixture(s, historyBucket),
		map[string]string{"added": "added", "changed": "changed again", "unchanged": "unchanged"})

	s.run(t, "backup", "restore", b.dir, historyBucket, "--at", b.firstSnapshot, "--as", "first")
	wantSeededObjects(t, bucketFixture(s, "first"),
		map[string]string{"changed": "changed", "deleted": "deleted", "unchanged": "unchanged"})

	// Reed-Solomon needs the three nodes.
	cluster.run(t, "backup", "restore", b.dir, erasureBucket, "--as", "restored")
	verifyErasureCoded(t, bucketFixture(cluster, "restored"))

	cluster.run(t, "backup", "create", b.dir, historyBucket)
	cluster.run(t, "backup", "check", b.dir)
}

// wantSeededObjects checks that the bucket has exactly these keys, each with its seed's content.
func wantSeededObjects(t *testing.T, f recordFixture, seeds map[string]string) {
	t.Helper()
	f.wantKeys(t, slices.Sorted(maps.Keys(seeds))...)
	for key, seed := range seeds {
		f.wantObject(t, key, f.seeded(seed, 20_000))
	}
}
