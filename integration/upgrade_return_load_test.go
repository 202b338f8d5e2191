package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The load is light, because it runs through a long test, and all that it writes is read again.
const (
	upgradeLoadPace = 500 * time.Millisecond // between two files of a mount, or two objects through S3
	upgradeRESTRate = 4                      // changes per second of each REST client
)

// upgradeLoad writes through every API while nodes change their build. Its mounts stay mounted.
type upgradeLoad struct {
	nodes  []*harness.Node
	rest   *load
	mounts []*mountLoad // in pairs of the previous release and this build
	s3     []*s3Load
}

func startUpgradeLoad(t *testing.T, c *harness.Cluster) *upgradeLoad {
	t.Helper()
	_, err := c.Nodes[0].CreateBuckets(t.Context(), harness.Bucket{}, "box", mountLoadBucket, s3LoadBucket)
	check(t, err)
	l := &upgradeLoad{nodes: c.Nodes}
	for i, m := range []struct {
		name, binary string
		flags        []string
	}{
		{"old", previousBinary(t), nil},
		{"new", bin(t), nil},
		{"old-writeback", previousBinary(t), []string{"--writeback"}},
		{"new-writeback", bin(t), []string{"--writeback"}},
	} {
		mount := mountWithBinary(t, m.binary, c.Endpoints(i), mountLoadBucket, m.flags...)
		l.mounts = append(l.mounts, startPacedMountLoad(t, m.name, mount, upgradeLoadPace))
	}
	for _, n := range c.Nodes {
		l.s3 = append(l.s3, startS3Load(t, n, rootOf(t, c.Nodes[0])))
	}
	l.rest = startPacedLoad(t, c, len(c.Nodes), testrand.Seed(t), upgradeRESTRate)
	t.Cleanup(func() { l.rest.end() })
	return l
}

// awaitProgress returns when every client has made further writes, and each mount has seen those of
// the other build. All nodes must be running.
func (l *upgradeLoad) awaitProgress(t *testing.T) {
	t.Helper()
	l.rest.end()
	l.rest.resume() // which sends each writer to its own node again
	counters := map[string]*atomic.Int64{}
	for _, w := range l.rest.writers {
		counters["the REST client "+w.prefix] = &w.acknowledged
	}
	for _, m := range l.mounts {
		counters["the "+m.name+" mount"] = &m.files
	}
	for _, w := range l.s3 {
		counters["S3 at node "+w.node] = &w.objects
	}
	goals := map[string]int64{}
	for name, counter := range counters {
		goals[name] = counter.Load() + 3 // one may be under way, and the others have both sizes
	}
	for name, counter := range counters {
		eventually(t, "writes through "+name, func() bool { return counter.Load() >= goals[name] || t.Failed() })
	}
	if t.Failed() {
		t.FailNow()
	}
	concurrently(t, "visible", l.mounts, func(t *testing.T, i int, m *mountLoad) { m.verifyVisibleTo(t, l.mounts[i^1]) })
}

// concurrently runs a subtest for each item, all at once, and ends the test if it has failed.
func concurrently[T any](t *testing.T, name string, items []T, run func(t *testing.T, i int, item T)) {
	t.Helper()
	var subtests sync.WaitGroup
	for i, item := range items {
		subtests.Go(func() { t.Run(name, func(t *testing.T) { run(t, i, item) }) })
	}
	if subtests.Wait(); t.Failed() {
		t.FailNow()
	}
}

// node returns one of the nodes for any number.
func (l *upgradeLoad) node(i int) *harness.Node { return l.nodes[i%len(l.nodes)] }

// verifyAcknowledged reads all that was acknowledged so far. The load continues.
func (l *upgradeLoad) verifyAcknowledged(t *testing.T) {
	t.Helper()
	l.rest.end()
	verifyAll(t, l.nodes[0], l.rest.writers)
	concurrently(t, "files", l.mounts, func(t *testing.T, i int, m *mountLoad) { m.verifyFiles(t, l.node(i+1)) })
	concurrently(t, "objects", l.s3, func(t *testing.T, i int, w *s3Load) { w.verify(t, l.node(i+1)) })
	l.rest.resume()
}

// stopAndVerify ends the load, and reads all that it has written.
func (l *upgradeLoad) stopAndVerify(t *testing.T) {
	t.Helper()
	changes, slowest := l.rest.end()
	t.Logf("%d REST changes; the slowest took %s", changes, slowest.Round(time.Millisecond))
	for _, m := range l.mounts {
		m.stop()
		t.Logf("%d files through the %s mount", m.files.Load(), m.name)
	}
	for _, w := range l.s3 {
		w.stop()
		t.Logf("%d objects through S3 at node %s", w.objects.Load(), w.node)
	}
	for _, n := range l.nodes {
		verifyAll(t, n, l.rest.writers)
	}
	concurrently(t, "files", l.mounts, func(t *testing.T, i int, m *mountLoad) { m.verifyStored(t, l.node(i)) })
	concurrently(t, "objects", l.s3, func(t *testing.T, i int, w *s3Load) { w.verify(t, l.node(i+2)) })
}

const s3LoadBucket = "objects"

// s3Load puts numbered objects through one node until it is stopped. S3 clients have no failover, so
// it repeats a request while that node is down or unavailable.
type s3Load struct {
	node    string
	objects atomic.Int64 // acknowledged
	stop    func()       // returns when the writer has ended; may be called again
}

func startS3Load(t *testing.T, n *harness.Node, as api.Credentials) *s3Load {
	l, c := &s3Load{node: n.ID}, s3Client(n.S3, as)
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := l.run(ctx, c); ctx.Err() == nil {
			t.Errorf("S3 at node %s: %v", l.node, err)
		}
	})
	l.stop = func() { cancel(); writer.Wait() }
	t.Cleanup(l.stop)
	return l
}

func (l *s3Load) run(ctx context.Context, c *s3.Client) error {
	for pace := time.Tick(upgradeLoadPace); ; l.objects.Add(1) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pace:
		}
		var refusal error
		i := l.objects.Load()
		err := harness.Poll(ctx, upgradeTimeout, func() error {
			_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(s3LoadBucket), Key: aws.String(l.key(i)), Body: bytes.NewReader(l.content(i))},
				func(o *s3.Options) { o.Retryer = aws.NopRetryer{} })
			if isS3Outage(err) {
				return err
			}
			refusal = err
			return nil
		})
		if err := errors.Join(err, refusal); err != nil {
			return err
		}
	}
}

// isS3Outage reports whether a request got no response, or was told to come back.
func isS3Outage(err error) bool {
	var response interface{ HTTPStatusCode() int }
	if !errors.As(err, &response) {
		return err != nil
	}
	return response.HTTPStatusCode() == 0 || response.HTTPStatusCode() == http.StatusServiceUnavailable
}

func (l *s3Load) key(i int64) string { return fmt.Sprintf("%s/%d", l.node, i) }

// content alternates between an inline object and a chunked one.
func (l *s3Load) content(i int64) []byte { return seededBytes(l.key(i), []int{100, 20_000}[i%2]) }

// verify reads every acknowledged object from a node.
func (l *s3Load) verify(t *testing.T, n *harness.Node) {
	t.Helper()
	wantNumberedObjects(t, n, s3LoadBucket, l.objects.Load(), l.key, l.content)
}
