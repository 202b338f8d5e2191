package integration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// upgradeTimeout bounds each wait of the upgrade tests.
const upgradeTimeout = 2 * time.Minute

// TestUpgrade replaces three released nodes by this build, one at a time, while REST clients, a
// released mount and a mount of this build keep writing. No operation fails, every client makes
// progress with every mix of builds, and no acknowledged write is lost.
func TestUpgrade(t *testing.T) {
	need.FUSE(t)
	seed := testrand.Seed(t)
	oldBinary, newBinary := releasedBinary(t), bin(t)

	// Tracing is on, so requests between nodes carry trace context. Every export fails.
	collector := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(collector.Close)
	c := newCluster(t, harness.ClusterOptions{
		Nodes:  3,
		Binary: oldBinary,
		Args:   []string{"-partitions", "4"},
		Env:    []string{"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL},
	})
	for _, bucket := range []string{"box", mountLoadBucket} {
		_, err := anywhere(t, c, 0, api.ClientOptions{}).CreateBucket(t.Context(), bucket, "")
		check(t, err)
	}
	oldMount := startMountLoad(t, "old", mountWithBinary(t, oldBinary, c.Endpoints(0), mountLoadBucket))
	newMount := startMountLoad(t, "new", mountWithBinary(t, newBinary, c.Endpoints(1), mountLoadBucket))
	l := startLoad(t, c, 3, seed)
	defer l.end()

	exercise := func() {
		awaitEveryWriter(t, l)
		oldMount.awaitProgress(t)
		newMount.awaitProgress(t)
		oldMount.verifyVisibleTo(t, newMount)
		newMount.verifyVisibleTo(t, oldMount)
	}
	exercise()
	for _, n := range c.Nodes {
		l.resume()
		check(t, n.Stop())
		n.Binary = newBinary
		check(t, n.Start(t.Context()))
		check(t, c.Settled(t.Context(), n, 3, settleTime))
		if t.Failed() {
			t.FailNow()
		}
		exercise()
	}

	ops, slowest := l.end()
	oldMount.stop()
	newMount.stop()
	t.Logf("%d REST changes, the slowest took %s; %d files by the old mount, %d by the new one",
		ops, slowest.Round(time.Millisecond), oldMount.files.Load(), newMount.files.Load())
	for _, n := range c.Nodes {
		verifyAll(t, n, l.writers)
	}
	oldMount.verifyStored(t, c.Nodes[1])
	newMount.verifyStored(t, c.Nodes[2])
	verifyInvariants(t, c.Nodes)
}

// awaitEveryWriter returns, with the load stopped, when each writer has completed several more
// operations. Writer i sends to node i after a resume, so every node serves some of them.
func awaitEveryWriter(t *testing.T, l *load) {
	t.Helper()
	const operations = 5
	l.end() // the counters may be read only while the load is stopped
	goals := make([]int, len(l.writers))
	for i, w := range l.writers {
		goals[i] = w.acknowledged + operations
	}
	l.resume()
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		if l.end(); t.Failed() {
			t.FailNow()
		}
		for i, w := range l.writers {
			if w.acknowledged < goals[i] {
				defer l.resume()
				return fmt.Errorf("writer %s completed %d of %d operations", w.prefix, w.acknowledged, goals[i])
			}
		}
		return nil
	}))
}

// verifyInvariants runs the consistency check on each node. A check may report an operation that
// is still in flight, so it is repeated until it is clean.
func verifyInvariants(t *testing.T, nodes []*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		c := client(t, n, api.ClientOptions{AnswerTimeout: upgradeTimeout})
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
			result, err := c.Check(t.Context())
			if err == nil && (!result.OK || result.Inodes == 0) {
				return fmt.Errorf("check of node %s: %+v", n.ID, result)
			}
			return err
		}))
	}
}

func releasedBinary(t *testing.T) string {
	t.Helper()
	path, err := released.Binary(t.Context())
	check(t, err)
	return path
}

// mountWithBinary mounts target ("" is all buckets) with the given build until the test ends.
func mountWithBinary(t *testing.T, binary string, endpoints []string, target string) *harness.Mount {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "mnt")
	m, err := harness.StartMount(t.Context(), binary, strings.Join(endpoints, ","), target, dir)
	check(t, err)
	t.Cleanup(func() {
		if err := m.Detach(); err != nil && !t.Failed() {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("log of the mount by %s:\n%s", binary, m.Log(8<<10))
		}
	})
	return m
}
