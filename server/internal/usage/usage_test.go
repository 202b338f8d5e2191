package usage

import (
	"strconv"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestNearlyFullBucketsGetSeriesBeforeLargeOnes(t *testing.T) {
	buckets, stored := make([]replication.Bucket, 2*maxLabels), map[object.InodeID]replication.StoredInBucket{}
	for i := range buckets {
		var s replication.StoredInBucket
		s.Bytes = int64(i)
		buckets[i] = replication.Bucket{Name: strconv.Itoa(i), Root: object.InodeID(i)}
		stored[buckets[i].Root] = s
	}
	buckets[9].Quota.Bytes, buckets[5].Quota.Bytes = 10, 10
	if got := choose(buckets, stored); len(got) != maxLabels || got[0].Name != "9" || got[1].Name != "999" {
		t.Errorf("%d buckets, first %v", len(got), got[:2])
	}
}

func TestOwnerHasOnlyWhatEachBucketHas(t *testing.T) {
	sum := add(api.UsageFigures{Versions: new(int64(3)), Quota: api.Quota{Bytes: 1, Files: 2}}, api.UsageFigures{Quota: api.Quota{Bytes: 4}})
	if sum != (api.UsageFigures{Quota: api.Quota{Bytes: 5}}) {
		t.Errorf("%+v", sum)
	}
}
