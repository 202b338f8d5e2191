package simulate

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
)

// nap is longer than a lease and than a new leader's wait before it reclaims.
const nap = 100 * time.Second

func TestSilentMountReturnsWithItsLocksAndData(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		r.other.create(r.at("theirs"), func(d descriptor) { d.write("old", true) })
		r.holder.read(r.at("theirs"))
		closed := r.closeFiles()
		r.cutHolderOff()
		must(t, errors.Join(r.write(r.data, 0, "unsent"), r.write(r.log, -1, "appended")))
		time.Sleep(nap)
		r.other.open(r.at("theirs"), syscall.O_WRONLY, func(d descriptor) { d.write("new", true) })
		sim.Net(t).Heal()

		simcluster.Eventually(t, "the flush", func() error { return core.Sync(ctx, r.holder, r.data) })
		must(t, errors.Join(r.write(r.lock, 0, "LOCKED"), core.SyncAll(ctx)))
		r.expectLocked()
		r.expectContent(map[string]string{"lock": "LOCKED", "data": "unsent", "log": "appended", closed: "closed"})
		if got, _ := r.holder.read(r.at("theirs")); got != "new" {
			t.Errorf("the mount reads %q of a file that was changed meanwhile", got)
		}
	})
}
