package protect_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// A reader can give a backup's snapshot any name, and delete it again.
func TestFailbackLeavesNoCustomerKeyObjectToABackupSnapshot(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		first.noHistory = true
		first.putSecret("replaced")
		first.addMirror()
		first.awaitSent()
		first.switchTo(second)

		const ofBackup = "sse-c-of-a-backup"
		_, err := first.node().CreateBackupSnapshot(t.Context(), bucket, ofBackup, "reader")
		Must(t, err)
		second.put("replaced", []byte("plain"))
		second.awaitSent()
		Must(t, first.node().DeleteBackupSnapshot(t.Context(), bucket, ofBackup, "reader"))

		names := first.snapshots()
		i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, "sse-c-") })
		if i < 0 {
			t.Fatalf("none of the snapshots %q has the displaced object", names)
		}
		_, err = first.node().RestoreSnapshot(t.Context(), bucket, names[i], replication.RestoreOptions{As: "kept"})
		Must(t, err)
		first.wantSecret("kept", "replaced", "replaced")
	})
}
