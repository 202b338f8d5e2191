package simulate

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nap is longer than a lease and than a new leader's wait before it reclaims.
const nap = 100 * time.Second

func TestSilentMountReturnsWithItsLocksAndData(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		r.holder.create(r.at("theirs"), func(d descriptor) { d.write("old", true) })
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

// The mount has no lock, so it returns under a new session.
func TestSilentMountKeepsItsNamelessFileAcrossRestarts(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx := r.holder.core, t.Context()
		must(t, errors.Join(core.Unlock(ctx, r.lock, wholeLock), r.write(r.data, 0, "nameless"), core.SyncAll(ctx)))
		r.holder.unlink(r.at("data"))
		must(t, core.SyncAll(ctx))
		r.cutHolderOff()
		time.Sleep(40 * time.Second)
		for _, n := range r.cluster.Nodes {
			n.Kill()
		}
		for _, n := range r.cluster.Nodes {
			n.Start()
		}
		time.Sleep(nap)
		sim.Net(t).Heal()

		must(t, r.write(r.data, 8, ", and kept"))
		simcluster.Eventually(t, "the flush", func() error { return core.Sync(ctx, r.holder, r.data) })
		if got, err := r.read(r.data); got != "nameless, and kept" || err != nil {
			t.Fatalf("the file has %q: %v", got, err)
		}
		must(t, core.Close(ctx, r.holder, r.data, owner))
		core.Release(r.data)
		simcluster.Eventually(t, "the closed file to go", func() error {
			if _, err := r.admin.GetAttr(ctx, r.data.File.ID); !object.IsKind(err, object.KindStale) {
				return fmt.Errorf("its attributes: %v", err)
			}
			return nil
		})
	})
}
