package fs_test

import (
	"context"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/fstest"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// clusterEnv restricts the tests to one kind of cluster, "fake" or "node".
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

// ranOnNode has the tests that have run on a real node, and fakeOnly the top-level names that must not.
var ranOnNode, fakeOnly sync.Map

// newCluster returns the fake, which grants no delegations. A test's first call runs that whole test
// beforehand in another process, in which newCluster returns a real node.
func newCluster(t *testing.T) testCluster { return newClusterWithLease(t, 30*time.Second) }

// newClusterWithLease also sets how long an open-file reference lasts without a renewal.
func newClusterWithLease(t *testing.T, lease time.Duration) testCluster {
	t.Helper()
	if onNode() {
		return startNode(t, lease)
	}
	name, _, _ := strings.Cut(t.Name(), "/")
	_, excluded := fakeOnly.Load(name)
	if _, ran := ranOnNode.LoadOrStore(t, true); !ran && !excluded && os.Getenv(clusterEnv) != "fake" {
		runOnNode(t)
	}
	fake := fstest.NewFake("box")
	fake.SetLease(lease)
	return fake
}

func onNode() bool { return os.Getenv(clusterEnv) == "node" }

// onlyOnFake keeps a top-level test off real nodes. It must precede newCluster.
func onlyOnFake(t *testing.T, why string) {
	if fakeOnly.Store(t.Name(), true); onNode() {
		t.Skip(why)
	}
}

// costlyOnNode is onlyOnFake for a test with thousands of commits, unless the tests have their full sizes.
func costlyOnNode(t *testing.T) {
	if !need.Full() {
		onlyOnFake(t, "on a real node it needs BUCKETDB_FULL=1")
	}
}

func runOnNode(t *testing.T) {
	t.Helper()
	binary, err := os.Executable()
	ok(t, err)
	name, below, isSubtest := strings.Cut(t.Name(), "/")
	test := isolate.Test{Binary: binary, Name: name, Env: []string{clusterEnv + "=node"}}
	if isSubtest {
		test.Subtests = "^" + strings.ReplaceAll(regexp.QuoteMeta(below), "/", "$/^") + "$"
	}
	if name == "TestPOSIX" && !need.Full() { // as costlyOnNode, for subtests of package fstest
		test.Args = append(test.Args, "-test.skip=TestPOSIX/(large|seek_in)_directory")
	}
	if testing.Short() {
		test.Args = append(test.Args, "-test.short")
	}
	ctx := t.Context()
	if deadline, ok := t.Deadline(); ok { // the child's timeout comes first, because it prints the stacks
		test.Args = append(test.Args, "-test.timeout="+(time.Until(deadline)*3/4).String())
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*7/8)
		defer cancel()
	}
	if out, err := test.Run(ctx); err != nil || strings.Contains(string(out), "no tests to run") {
		t.Errorf("with %s=node: %v\n%s", clusterEnv, err, out)
	}
}
