package integration

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// writeSilentClient leaves a session and an open file that nobody renews. Until the upgrade is finished, both
// must end without a record of their lapse.
func writeSilentClient(t *testing.T, f recordFixture) {
	f.put(t, "file", nil)
	silent := client(t, f.node, api.ClientOptions{})
	_, err := silent.OpenLease(t.Context())
	check(t, err)
	check(t, silent.Hold(t.Context(), []object.InodeID{f.inode(t, "file")}))
}

func verifySilentClient(t *testing.T, f recordFixture) {
	conflict, err := f.rest.TestLock(t.Context(), f.inode(t, "file"), exclusiveRange())
	check(t, err)
	wantSame(t, "lock of a file that was only open", conflict, nil)
}
