package server

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestQuotaOfBuckets: a quota is given, shown and held to through REST; what cannot be one says why.
func TestQuotaOfBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		ctx := t.Context()
		f.want(201, "POST", "/buckets", `{"name":"box"}`)
		f.want(201, "PUT", "/objects/box/dir/k", strings.Repeat("k", 600))
		b, err := f.client.SetQuota(ctx, "box", api.Quota{Bytes: 1000, Files: 3})
		if err != nil || b.Quota == nil || *b.Quota != (api.Quota{Bytes: 1000, Files: 3}) || b.Usage == nil || *b.Usage != (api.BucketUsage{Bytes: 600, Files: 2}) {
			t.Fatalf("%+v, %v", b, err)
		}
		if a := f.want(507, "PUT", "/objects/box/more", strings.Repeat("m", 401)); !strings.Contains(a.body, "bucket quota") {
			t.Error(a.body)
		}
		f.want(201, "PUT", "/objects/box/more", strings.Repeat("m", 400))
		f.want(507, "PUT", "/objects/box/empty", "")

		for body, why := range map[string]string{
			`{}`:                     "can change only one setting",
			`{"quota":{"bytes":-1}}`: "negative",
			`{"quota":{"bytes":5},"storage":{"type":"replicated","copies":2}}`: "can change only one setting",
		} {
			if a := f.want(400, "PATCH", "/buckets/box", body); !strings.Contains(a.body, why) {
				t.Error(a.body)
			}
		}
		f.want(404, "PATCH", "/buckets/none", `{"quota":{"bytes":1}}`)

		// The capacity is that of the bucket, where it is asked for one.
		u, err := f.client.StatFS(ctx, object.InodeID(b.Root))
		if err != nil || u.TotalBytes != 1000 || u.FreeBytes != 0 || u.TotalInodes != 3 || !u.Quota {
			t.Errorf("%+v, %v", u, err)
		}
		if b, err = f.client.SetQuota(ctx, "box", api.Quota{}); err != nil || b.Quota != nil {
			t.Errorf("%+v, %v", b, err)
		}
		f.want(201, "PUT", "/objects/box/empty", "")
	})
}

// TestQuotaBindsTheOwner: whose bucket it is cannot give it more room.
func TestQuotaBindsTheOwner(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		f.want(201, "POST", "/buckets", `{"name":"box"}`, as(ana))
		f.want(200, "PATCH", "/buckets/box", `{"quota":{"bytes":5}}`, as(f.root))
		if a := f.want(403, "PATCH", "/buckets/box", `{"quota":{"bytes":5000}}`, as(ana)); !strings.Contains(a.body, "administrator") {
			t.Error(a.body)
		}
		f.want(507, "PUT", "/objects/box/k", "too much", as(ana))
		f.want(200, "PATCH", "/buckets/box", `{"storage":{"type":"replicated","copies":1}}`, as(ana))
		if err := f.client.Grant(t.Context(), "ana", api.Grant{Bucket: "*", Role: "owner"}); err != nil {
			t.Fatal(err)
		}
		f.want(200, "PATCH", "/buckets/box", `{"quota":{"bytes":5000}}`, as(ana))
	})
}

func TestBucketShowsItsUnfinishedData(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{}), t.Context()
		f.want(201, "POST", "/buckets", `{"name":"box"}`)
		f.want(200, "PATCH", "/buckets/box", `{"quota":{"bytes":10}}`)
		u, err := f.client.CreateUpload(ctx, "box", "key", api.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for number := 1; number <= 2; number++ {
			if _, err = f.client.PutPart(ctx, "box", "key", u.ID, number, strings.NewReader("a part"), 6); (err == nil) != (number == 1) {
				t.Errorf("part %d: %v", number, err)
			}
		}
		f.want(201, "PUT", "/objects/box/file", "old")
		f.want(204, "DELETE", "/objects/box/file", "")
		const want = `"unfinished":{"upload_bytes":6,"uploads":1,"nameless_bytes":3,"nameless_files":1}`
		if a := f.want(200, "GET", "/buckets/box", ""); !strings.Contains(a.body, want) {
			t.Error(a.body)
		}
	})
}
