package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This is no row of upgradeFeatures, because three nodes on one machine never doubt the date. A lone node
// does if its record is ahead. It is killed, so that the next build replays its entries.
func TestLockOutlastsADoubtedDateThroughUpgradeAndReturn(t *testing.T) {
	previous, current, s := previousBinary(t), bin(t), &gateStore{upgradeBase: latestBase()}
	c := newCluster(t, harness.ClusterOptions{Nodes: 1, Binary: previous, S3: true})
	s.nodes, s.s3Address = c.Nodes, c.Nodes[0].S3
	s.connect(t, c.Nodes[0])
	f := bucketFixture(s, "vault")
	_, err := f.rest.CreateBucket(t.Context(), f.bucket, "")
	check(t, err)
	writeObjectLock(t, f)
	lock := s3.PutObjectInput{ObjectLockMode: types.ObjectLockModeCompliance, ObjectLockRetainUntilDate: new(time.Now().AddDate(0, 0, 1))}
	id := *f.putS3(t, "key", []byte("kept"), lock).VersionId
	restartAndDelete := func(binary string) {
		t.Helper()
		restartWithBuild(t, c, binary, func(n *harness.Node) error {
			check(t, n.Kill())
			record := fmt.Appendf(nil, `{"counted":%q}`, time.Now().AddDate(1, 0, 0).Format(time.RFC3339))
			return os.WriteFile(filepath.Join(n.Metadata(), clockFile), record, 0o644)
		})
		status, err := f.rest.Cluster(t.Context())
		check(t, err)
		wantSame(t, "whether the node is in doubt", len(status.ClockWarnings) > 0, true)
		wantSame(t, "deleting the version", object.KindOf(f.rest.DeleteVersion(t.Context(), f.bucket, "key", id)), object.KindPermission)
		f.wantObject(t, "key", []byte("kept"))
	}
	for _, binary := range []string{current, previous, current} {
		restartAndDelete(binary)
	}
	finishUpgrade(t, c.Nodes)
	for range 2 {
		restartAndDelete(current)
	}
}
