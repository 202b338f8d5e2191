package s3

import (
	"encoding/json"
	"encoding/xml"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
)

// TestEntriesAsXML: what is written by hand is what encoding/xml writes.
func TestEntriesAsXML(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", "plain/a-b_c.txt", `"'&<>`, "tab\tline\nreturn\r", "ä\u00a0€𝄞", "bad\xff\x00\x01\ufffe", " ", "~\x7f"} {
		for _, e := range []entry{
			{Key: key, LastModified: stamp(0), ETag: quote("x"), Size: 1 << 40, StorageClass: standard},
			{Key: key, ETag: quote(key), ChecksumAlgorithm: "CRC32", ChecksumType: fullObject, Owner: &owner{key, "b"}},
		} {
			want, err := xml.Marshal(struct {
				XMLName xml.Name `xml:"Contents"`
				entry
			}{entry: e})
			if got := e.append([]byte("before"), "Contents"); err != nil || string(got) != "before"+string(want) {
				t.Errorf("%q:\n got %s\nwant %s %v", key, got, want, err)
			}
		}
	}
}

// TestUsualRecords: what is read by hand is what encoding/json reads, and what most objects have is read so.
func TestUsualRecords(t *testing.T) {
	t.Parallel()
	whole := record{ETag: "0cc175b9c0f1b6a831c399e269772661", Checksum: "CRC64NVME:AA+/aa==", Whole: true}
	raw, err := json.Marshal(whole)
	if err != nil {
		t.Fatal(err)
	}
	if r, ok := usualRecord(string(raw)); !ok || !reflect.DeepEqual(r, whole) {
		t.Errorf("%s is read as %+v, %v", raw, r, ok)
	}
	for _, raw := range []string{"", "{}", `{"etag":"x","checksum":"y"}`, `{"etag":"x","checksum":"y\\","whole":true}`, `{"etag":"\u0041","checksum":"y","whole":true}`,
		`{"etag":"x","checksum":"y","upload":"z","whole":true}`, `{"etag":"x","etag":"z","checksum":"y","whole":true}`, "{\"etag\":\"\xff\",\"checksum\":\"y\",\"whole\":true}",
		`{"etag":"x","checksum":"y","checksum":"z","whole":true}`, `{"etag":"","checksum":"","whole":true}`} {
		var want record
		bad := json.Unmarshal([]byte(raw), &want)
		if r, ok := usualRecord(raw); ok && (bad != nil || !reflect.DeepEqual(r, want)) {
			t.Errorf("%s is read as %+v, not %+v (%v)", raw, r, want, bad)
		}
	}
}

func TestStampHasMilliseconds(t *testing.T) {
	t.Parallel()
	for _, ns := range []int64{0, -1, 999_999, 1e6, 12e6, 1_700_000_000_123_999_999, math.MaxInt64, math.MinInt64} {
		if got, want := stamp(ns), time.Unix(0, ns).UTC().Format("2006-01-02T15:04:05.000Z"); got != want {
			t.Errorf("%d: got %s, want %s", ns, got, want)
		}
	}
}

func TestUploadsPagePastPrefixOfRawKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for _, key := range []string{"a/\xffx", "b"} {
			if _, err := f.node.CreateUpload(t.Context(), "box", key, replication.PutOptions{RawKey: true}); err != nil {
				t.Fatal(err)
			}
		}
		page, err := f.ListMultipartUploads(t.Context(), &sdk.ListMultipartUploadsInput{
			Bucket: new("box"), Delimiter: new("/"), KeyMarker: new("a/"), MaxUploads: new(int32(1))})
		if err != nil || len(page.CommonPrefixes) != 0 || len(page.Uploads) != 1 {
			t.Fatalf("the page after the prefix a/ is %+v, %v", page, err)
		}
	})
}

func TestUploadsAdvancePastManyRawKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		keys := []string{"b\xff", "b\xff", "c\xc3/x", "d"}
		for i := range 3 * uploadsPerEntry { // more than one request reads
			keys = append(keys, "a/\xff"+strings.Repeat("x", i+1))
		}
		for _, key := range keys {
			if _, err := f.node.CreateUpload(t.Context(), "box", key, replication.PutOptions{RawKey: true}); err != nil {
				t.Fatal(err)
			}
		}
		in := &sdk.ListMultipartUploadsInput{Bucket: box, Delimiter: new("/"), MaxUploads: new(int32(1))}
		for i := range 5 {
			page, err := f.ListMultipartUploads(t.Context(), in)
			if err != nil || len(page.CommonPrefixes)+len(page.Uploads) != 1 || *page.IsTruncated != (i < 4) {
				t.Fatalf("page %d is %+v, %v", i, page, err)
			}
			in.KeyMarker, in.UploadIdMarker = page.NextKeyMarker, page.NextUploadIdMarker
		}
	})
}
