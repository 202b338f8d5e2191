package member

import (
	"encoding/json"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Nodes of different releases compare their digests during an upgrade.
func TestQuotaEntersTheDigestAsInThePreviousRelease(t *testing.T) {
	q := control.Quota{Bucket: 1, Bytes: 2, Inodes: 3, SnapshotBytes: 4}
	previous := struct {
		Bucket                       object.InodeID
		Bytes, Inodes, SnapshotBytes int64
	}{q.Bucket, q.Bytes, q.Inodes, q.SnapshotBytes}
	got, err := json.Marshal(q)
	if want, _ := json.Marshal(previous); err != nil || string(got) != string(want) {
		t.Errorf("the digest is of %s, want %s: %v", got, want, err)
	}
}
