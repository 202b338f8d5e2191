package health

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A node that has lost DISKS.json cannot tell that its lost chunks are on a disk it has forgotten.
func TestLostChunksNameTheCommandForAForgottenDisk(t *testing.T) {
	var s api.Cluster
	s.Progress.LostChunks = 1
	if text := strings.Join(outages(s), "; "); !strings.Contains(text, "'bucketdb disk add'") {
		t.Error(text)
	}
}
