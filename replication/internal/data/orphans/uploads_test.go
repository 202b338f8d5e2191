package orphans

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

func FuzzUploads(f *testing.F) {
	f.Add(make([]byte, 17), uint8(1))
	f.Add([]byte{}, uint8(0))
	au := &Auditor{Cluster: &member.Member{}}
	f.Fuzz(func(t *testing.T, b []byte, count uint8) {
		if list, err := decodeUploads(b, control.Incarnation{}, int(count)); err == nil && len(list) != int(count) {
			t.Errorf("%d results for %d uploads", len(list), count)
		}
		response, err := au.serveUploads(t.Context(), transport.Peer{}, b)
		if err != nil {
			return
		}
		if _, err := decodeUploads(response, control.Incarnation{}, len(b)/16); err != nil {
			t.Error(err)
		}
	})
}
