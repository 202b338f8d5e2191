package s3

import (
	"encoding/json"
	"encoding/xml"
	"reflect"
	"testing"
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
