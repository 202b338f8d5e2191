package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestUsageReportShowsOnlyReadableBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
		ana, data := as(f.user("ana")), strings.Repeat("x", 64<<10)
		f.limit(`{"user":"ana","set":{"quota_bytes":1000000}}`)
		f.want(201, "POST", "/buckets", `{"name":"plain"}`, ana)
		f.want(201, "POST", "/buckets", `{"name":"versioned"}`, ana)
		f.want(200, "PATCH", "/buckets/versioned", `{"versioning":true}`, ana)
		for _, key := range []string{"plain/a", "plain/b", "versioned/a", "versioned/a", "versioned/d/e/b"} {
			f.want(201, "PUT", "/objects/"+key, data, ana)
		}
		f.want(201, "POST", "/buckets/plain/snapshots", `{"name":"s"}`, ana)
		f.want(204, "DELETE", "/objects/plain/b", "", ana)
		f.want(204, "DELETE", "/objects/versioned/d/e/b", "", ana)
		upload, err := f.s.node.CreateUpload(ctx, "plain", "c", replication.PutOptions{})
		check(t, err)
		_, err = f.s.node.StorePart(ctx, "plain", "c", upload.ID, 1, strings.NewReader(data), replication.PartOptions{Size: int64(len(data))})
		check(t, err)
		var r api.UsageReport
		eventually(t, "the snapshot to retain the deleted file", func() bool {
			time.Sleep(time.Second)
			r, err = f.client.UsageReport(ctx)
			check(t, err)
			return r.Buckets[1].SnapshotBytes > 0
		})
		for _, got := range r.Buckets {
			b, err := f.client.Bucket(ctx, string(got.Bucket))
			if check(t, err); *b.Usage != (api.BucketUsage{Bytes: got.Bytes, Files: got.Files, SnapshotBytes: got.SnapshotBytes}) {
				t.Errorf("the report has %+v, and the bucket %+v", got, b.Usage)
			}
		}
		if o := r.Owners[1]; o.Owner != "ana" || o.Buckets != 2 || o.Bytes != 4*64<<10 || *o.Versions != 3 || o.Quota.Bytes != 2e6 || o.UploadBytes != 64<<10 {
			t.Errorf("the second owner is %+v, with %d versions", o, *o.Versions)
		}
		f.mentions(f.want(200, "GET", "/usage", "", ana), "plain", "!assets", "!admin")
		f.mentions(f.want(200, "GET", "/metrics", "", as(f.root)), `bucket_bytes{bucket="plain"} 65536`, `bucket_versions{bucket="versioned"} 3`,
			`bucket_snapshot_bytes{bucket="plain"} 65536`, `bucket_upload_bytes{bucket="plain"} 65536`, `bucket_quota_bytes{bucket="plain"} 1e+06`)
	})
}

func TestTrafficCountsByUserAndBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana, root := as(f.user("ana")), as(f.root)
		metrics := func(pieces ...string) {
			t.Helper()
			time.Sleep(time.Millisecond) // requests are recorded after their responses
			f.mentions(f.want(200, "GET", "/metrics", "", root), pieces...)
		}
		f.want(201, "POST", "/buckets", `{"name":"mine"}`, ana)
		f.want(201, "PUT", "/objects/mine/x", strings.Repeat("x", 1000), ana)
		f.want(401, "GET", "/objects/mine/x", "")
		f.want(404, "GET", "/objects/no-such-bucket/x", "", root)
		f.want(401, "GET", "/buckets", "", as(api.Credentials{AccessKey: "no-such-user", SecretKey: "wrong-secret"}))
		metrics(`user_requests_total{user="ana"} 2`, `user_errors_total{status="4xx",user="(anonymous)"} 2`,
			`bucket_requests_total{bucket="mine"} 2`, `bucket_received_bytes_total{bucket="mine"} 1000`, "!no-such")

		x, err := f.s.node.Stat(t.Context(), "mine", "x")
		check(t, err)
		file, dir, requests := x.Inode.ID.String(), x.Inode.Bucket.String(), 2
		for _, user := range []string{root, ana} {
			f.want(404, "GET", "/fs/dirs/"+dir+"/entry?name=none", "", user)
			f.want(200, "GET", "/fs/dirs/"+dir+"/entries", "", user)
			f.want(200, "GET", "/fs/inodes/"+file+"/content", "", user)
			f.want(200, "GET", "/fs/contents?inodes="+file, "", user)
			f.want(200, "PUT", "/fs/inodes/"+file+"/content?append", "12345", user)
			requests += 5
			metrics(fmt.Sprint(`bucket_requests_total{bucket="mine"} `, requests, "\n"))
		}
		f.mentions(f.want(200, "GET", "/cluster/busiest?minutes=5", "", root), `"name":"mine","requests":12,"refused":3`, `"received":1010`, `"name":"ana"`)
		f.want(400, "GET", "/cluster/busiest?minutes=0", "", root)
		f.want(403, "GET", "/cluster/busiest", "", ana)
		f.want(403, "GET", "/metrics", "", ana)

		f.want(204, "DELETE", "/objects/mine/x", "", ana)
		f.want(204, "DELETE", "/buckets/mine", "", ana)
		time.Sleep(time.Second)
		metrics(`!bucket="mine"`)
	})
}
