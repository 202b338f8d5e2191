package top

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTopRanksUsersAndBuckets(t *testing.T) {
	parse := func(page string) samples {
		s, err := parseSamples(strings.NewReader(metricsPage(1) + page + "\n"))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	before := parse(`bucketdb_user_requests_total{user="ana"} 10
bucketdb_user_requests_total{user="idle"} 10
bucketdb_bucket_requests_total{bucket="ana"} 1
bucketdb_series_omitted{kind="bucket_traffic"} 1`)
	after := parse(`bucketdb_user_requests_total{user="ana"} 15
bucketdb_user_requests_total{user="idle"} 10
bucketdb_user_requests_total{user="new"} 1
bucketdb_user_errors_total{user="ana",status="4xx"} 2
bucketdb_user_sent_bytes_total{user="new"} 1e6
bucketdb_bucket_requests_total{bucket="ana"} 4
bucketdb_bucket_requests_total{bucket="was-omitted"} 1e9`)
	node := &source{rates: after.ratesSince(before, time.Second)}
	r := clusterReport([]*source{node, node})
	if !slices.Equal(r.Users, []Tenant{{Name: "new", Rate: 2, Sent: 2e6}, {Name: "ana", Rate: 10, Refused: 4}}) ||
		!slices.Equal(r.Buckets, []Tenant{{Name: "ana", Rate: 6}}) {
		t.Errorf("users %+v, buckets %+v", r.Users, r.Buckets)
	}
}
