package integration

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// TestAwayNodeCatchesUp: a node hangs while objects are written, for longer than anybody goes on
// telling it of each. Nobody forgets that: the cluster says all the time how many copies are
// missing, and the node fetches them as soon as it is back, though no process starts anew.
func TestAwayNodeCatchesUp(t *testing.T) {
	need.Long(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	cl := anywhere(t, c, 0, api.ClientOptions{})
	_, err := cl.CreateBucket(t.Context(), "box", "")
	check(t, err)
	away, objects := c.Nodes[2], need.Size(20, 500)
	check(t, away.Pause())
	rng, body := testrand.Reader(8), make([]byte, 300<<10)
	for i := range objects {
		_, _ = rng.Read(body)
		_, err := cl.Put(t.Context(), "box", fmt.Sprint(i), bytes.NewReader(body), api.PutOptions{})
		check(t, err)
	}
	errSlow := errors.New("a node that runs was too slow to tell what it knows")
	missing := func() error {
		s, err := cl.Cluster(t.Context())
		if slices.ContainsFunc(s.Nodes, func(n api.ClusterNode) bool { return n.ID != away.ID && !n.Reachable }) {
			return errSlow
		}
		if err == nil && s.Progress.ReportsToGo < int64(objects) {
			err = fmt.Errorf("of %d missing copies only %d are known", objects, s.Progress.ReportsToGo)
		}
		return err
	}
	check(t, harness.Poll(t.Context(), settleTime, missing))
	for look, over := time.NewTicker(time.Second), time.After(need.Size(30*time.Second, 4*time.Minute)); over != nil; {
		select { // it must stay so
		case <-look.C:
			if err := missing(); !errors.Is(err, errSlow) {
				check(t, err)
			}
		case <-over:
			over = nil
			look.Stop()
		}
	}
	check(t, away.Resume())
	back := time.Now()
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		at, err := holders(c.Nodes)
		if err != nil {
			return err
		}
		for name, list := range at {
			if len(list) != 3 {
				return fmt.Errorf("chunk %s has %d copies", name, len(list))
			}
		}
		s, err := cl.Cluster(t.Context())
		if err == nil && s.Progress.ReportsToGo+s.Progress.ShortChunks > 0 {
			err = fmt.Errorf("%d copies are said to be missing that are there", s.Progress.ReportsToGo+s.Progress.ShortChunks)
		}
		if err == nil && len(at) != objects {
			err = errors.New("there are other chunks than were written")
		}
		return err
	}))
	t.Logf("all copies were there %v after the node was back", time.Since(back).Round(time.Second))
}
