package integration

import (
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the rows of upgradeFeatures that change the whole cluster, once at each stage.

// stageRepairRate differs from stage to stage, and is too high to delay anything.
func (f recordFixture) stageRepairRate() int64 {
	return 1<<30 + int64(crc32.ChecksumIEEE([]byte(f.bucket)))
}

func writeRepairRate(t *testing.T, f recordFixture) {
	_, err := f.rest.Configure(t.Context(), api.SettingsChange{RepairRate: aws.Int64(f.stageRepairRate())})
	check(t, err)
}

func verifyRepairRate(t *testing.T, f recordFixture) {
	settings, err := f.rest.ClusterSettings(t.Context())
	check(t, err)
	wantSame(t, "repair_rate", settings.RepairRate, f.stageRepairRate())
}

func (f recordFixture) lastPartition(t *testing.T) object.PartitionID {
	t.Helper()
	placement, err := f.rest.ClusterPartitions(t.Context())
	check(t, err)
	return placement.Partitions[len(placement.Partitions)-1].ID
}

// writeGrowth adds a partition, and stores a file in it.
func writeGrowth(t *testing.T, f recordFixture) {
	added := f.lastPartition(t) + 1
	check(t, f.rest.Grow(t.Context(), int(added)))
	eventually(t, "the added partition to open", func() bool {
		status, err := f.rest.Cluster(t.Context())
		return err == nil && status.Progress.Adding == 0 && f.lastPartition(t) == added
	})
	f.fillLastPartition(t, "written")
}

func verifyGrowth(t *testing.T, f recordFixture) {
	wantSame(t, "partition of the file", f.inode(t, "written/file").Partition(), f.lastPartition(t))
	wantFileBytes(t, f.path("written/file"), f.content("written", 20_000))
	f.fillLastPartition(t, "verified")
}

// fillLastPartition stores DIR/file in the last partition, which a new directory gets by chance.
func (f recordFixture) fillLastPartition(t *testing.T, dir string) {
	t.Helper()
	last, root, tries := f.lastPartition(t), object.InodeID(f.bucketInfo(t).Root), 0
	eventually(t, "a directory in the last partition", func() bool {
		tries++
		return object.InodeID(f.put(t, fmt.Sprint(dir, tries, "/empty"), nil).Inode).Partition() == last
	})
	check(t, f.rest.Rename(t.Context(), root, fmt.Sprint(dir, tries), root, dir, api.RenameFlags{}))
	f.put(t, dir+"/file", f.content(dir, 20_000))
}
