package fs_test

import (
	"context"
	"os"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/fstest"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// clusterEnv gives every test the fake cluster if it is "fake".
const clusterEnv = "BUCKETDB_TEST_CLUSTER"

// hook runs around an operation of the cluster, and may fail it.
type hook = func(ctx context.Context, op string) error

// testCluster is a cluster with the bucket "box" that a test can disturb. fstest.Fake documents the methods.
type testCluster interface {
	fs.Backend
	Another() fs.Backend
	PutRaw(dir object.InodeID, name string, body []byte) object.InodeID
	Content(ino object.InodeID) []byte
	EndSession(id object.ClientID)
	WithoutDrafts()

	SetBefore(hook)
	SetAfter(hook)
	Calls() map[string]int
	Held() int
	Tokens() int

	HoldEvents(late bool)
	BreakEvents()
	SilenceEvents()
	Heard() bool
}

// fakeUsers has the names of the tests that use the fake, as their subtests do.
var fakeUsers sync.Map

// newCluster returns a real node, unless the test has asked for the fake.
func newCluster(t *testing.T) testCluster { return newClusterWithLease(t, 30*time.Second) }

// newClusterWithLease also sets how long an open-file reference lasts without a renewal.
func newClusterWithLease(t *testing.T, lease time.Duration) testCluster {
	t.Helper()
	if onNode(t) {
		return startNode(t, lease)
	}
	fake := fstest.NewFake("box")
	fake.SetLease(lease)
	return fake
}

// onNode reports whether newCluster returns a real node.
func onNode(t *testing.T) bool {
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if _, fake := fakeUsers.Load(name); fake {
			return false
		}
	}
	return os.Getenv(clusterEnv) != "fake"
}

// onlyOnFake gives a test the fake, which grants no delegations. It must precede newCluster.
func onlyOnFake(t *testing.T, why string) {
	t.Log("on the fake cluster:", why)
	fakeUsers.Store(t.Name(), true)
}

// costlyOnNode is onlyOnFake for a test with thousands of commits, unless the tests have their full sizes.
func costlyOnNode(t *testing.T) {
	if !need.Full() {
		onlyOnFake(t, "on a real node it needs BUCKETDB_FULL=1")
	}
}

// onBoth runs a test that expects different things of the fake and of a real node.
func onBoth(t *testing.T, test func(*testing.T)) {
	t.Run("fake", func(t *testing.T) {
		fakeUsers.Store(t.Name(), true)
		test(t)
	})
	if onNode(t) {
		t.Run("node", test)
	}
}
