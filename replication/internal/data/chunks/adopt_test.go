package chunks

import (
	"context"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// managerOfA returns as much of the manager of node "a" as adopting a map needs.
func managerOfA() *Manager {
	mgr := &Manager{Deps: Deps{Cluster: &member.Member{}, Orphans: &orphans.Auditor{}}, Placement: &Placement{}}
	mgr.Cluster.NodeID = "a"
	mgr.Moves.open(1<<20, 0)
	return mgr
}

// mapWith has one chunk group with one holder.
func mapWith(epoch uint64, holder placement.NodeID, aIsGone bool) *control.State {
	l := &placement.Layout{Epoch: epoch, Width: 1, Groups: []placement.Group{{Holders: []placement.NodeID{holder}, Since: epoch}}}
	s := &control.State{Nodes: []control.Node{{ID: "a", Gone: aIsGone}}, Layouts: []*control.Layout{{Layout: l}}}
	s.Epoch = epoch
	return s
}

func TestNodeThatMissedAFailoverPushesItsLateUploads(t *testing.T) {
	mgr, before, rebuilt := managerOfA(), mapWith(1, "a", false), mapWith(2, "b", true)
	mgr.AdoptPlacement(nil, before)()
	mgr.AdoptPlacement(before, rebuilt)()
	if mgr.Moves.oldUploadsEnded.Load() == nil {
		t.Error("the node has lost a group, and does not watch its uploads")
	}
	<-mgr.Moves.drop
	wake := mgr.AdoptPlacement(rebuilt, mapWith(3, "b", false))
	if len(mgr.Moves.Compare) > 0 {
		t.Error("a comparison may begin while the node still counts as gone")
	}
	wake()
	if len(mgr.Moves.drop) == 0 || len(mgr.Moves.Compare) == 0 {
		t.Error("the node is back, and does not both push and compare its chunks")
	}
}

func TestComparisonFollowsTheAdoptedPlacement(t *testing.T) {
	mgr, old := managerOfA(), mapWith(1, "b", false)
	mgr.Cluster.Adopt(old)
	mgr.AdoptPlacement(old, mapWith(2, "a", false))()
	if !mgr.hasAnySlot() {
		t.Error("the comparison would skip the node's first slot")
	}
}

func TestFruitlessComparisonsRestInProportion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			left       deficit
			fetches    bool
			took, want time.Duration
		}{
			{deficit{lost: 1}, false, time.Second, retryInterval},
			{deficit{lost: 1}, false, time.Minute, lostIdleFactor * time.Minute},
			{deficit{lost: 1}, false, time.Hour, compareInterval},
			{deficit{lost: 1}, true, time.Minute, retryInterval},
			{deficit{lost: 1, chunks: 1}, false, time.Minute, retryInterval},
		} {
			mgr := managerOfA()
			mgr.Cluster.SetAlone(false)
			next, _ := mgr.compareTask(func(context.Context) (bool, error) {
				time.Sleep(c.took)
				if c.fetches {
					mgr.Moves.changed.Add(1)
				}
				mgr.Moves.counts.backlog.change(1, func(d *deficit) { *d = c.left })
				return true, nil
			}).Step(t.Context())
			if next != c.want {
				t.Errorf("%+v: the next pass is in %v", c, next)
			}
		}
	})
}
