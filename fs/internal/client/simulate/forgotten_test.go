package simulate

import (
	"math/rand/v2"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withAppender gives a test a holder with an unsent append, for which a second stands for half a day.
func withAppender(t *testing.T, run func(t *testing.T, r *rivals)) {
	sim.RunSerial(t, func(t *testing.T) {
		r := &rivals{scenario: &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0)), tokenLife: time.Second}}
		r.startCluster()
		r.holder, r.other = r.newProgram(r.mount("holder", false, r.users[0])), r.newProgram(r.mount("other", false, r.users[1]))
		defer r.holder.unmount()
		defer r.other.unmount()
		r.log = r.create("log")
		must(t, r.write(r.log, -1, "mine;"))
		run(t, r)
	})
}

// The append is stored and its response lost. The mount's machine then sleeps for two days.
func TestSuspendedMountDoesNotRepeatAForgottenAppend(t *testing.T) {
	withAppender(t, func(t *testing.T, r *rivals) {
		for _, n := range r.cluster.Nodes {
			sim.Net(t).Delay(n.Host, r.holder.host, time.Second)
		}
		synced := background(func() error { return r.holder.core.Sync(t.Context(), r.holder, r.log) })
		for stored := int64(0); stored == 0; time.Sleep(10 * time.Millisecond) {
			n, err := r.admin.GetAttr(t.Context(), r.log.File.ID)
			must(t, err)
			stored = n.Size
		}
		r.cutHolderOff()
		time.Sleep(2 * time.Second)
		r.holder.host.SetWallClockAhead(4 * api.RetryLimit)
		r.holder.forgotten.Store(true)
		for _, n := range r.cluster.Nodes {
			sim.Net(t).Drop(n.Host, r.holder.host)
		}
		sim.Net(t).Heal()
		if err := <-synced; !object.IsKind(err, object.KindIncomplete) {
			t.Errorf("fsync cannot know the outcome, and returns %v", err)
		}
		r.expectContent(map[string]string{"log": "mine;"})
	})
}

// The nodes refuse connections for days, and another mount is the first to append afterwards.
func TestAppendThatHasReachedNoNodeOutlastsAnyOutage(t *testing.T) {
	withAppender(t, func(t *testing.T, r *rivals) {
		for _, n := range r.cluster.Nodes {
			sim.Net(t).Refuse(r.holder.host, n.Host)
		}
		time.Sleep(time.Second)
		if r.holder.core.Sync(t.Context(), r.holder, r.log) == nil {
			t.Fatal("fsync has succeeded without the cluster")
		}
		r.other.open(r.at("log"), syscall.O_WRONLY, func(d descriptor) { d.write("other;", true) })
		time.Sleep(2 * time.Second)
		sim.Net(t).Heal()
		simcluster.Eventually(t, "the flush", func() error { return r.holder.core.Sync(t.Context(), r.holder, r.log) })
		r.expectContent(map[string]string{"log": "other;mine;"})
	})
}

func TestCreateOutlastsItsReservedInodeID(t *testing.T) {
	withAppender(t, func(t *testing.T, r *rivals) {
		r.holder.list(r.root)
		for i := range 8 {
			r.holder.forgotten.Store(i >= 4)
			r.holder.core.Release(r.create(strconv.Itoa(i)))
		}
	})
}
