package fs_test

import (
	"flag"
	"log/slog"
	"os"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/fstest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
)

func TestMain(m *testing.M) {
	fstest.Child()
	// A step of the models is a handful of system calls: fewer runs than rapid's
	// 100 keep the package quick. -rapid.checks asks for more.
	if err := flag.Set("rapid.checks", "20"); err != nil {
		panic(err)
	}
	os.Exit(isolate.Run(m, isolate.Order{First: []string{
		"TestUnlinkedFileOutlivesItsLease", "TestExitWaitsForSlowCluster", "TestExitDoesNotHangOnUnresponsiveCluster", "TestSlowFlushDoesNotTimeOut",
	}}))
}

// mount mounts a new cluster's bucket "box".
func mount(t *testing.T, set func(*fs.Options)) (string, nodeClient, *fs.Server) {
	t.Helper()
	cluster := newCluster(t)
	dir, s := mountOn(t, cluster, set)
	eventually(t, "events come, without which nothing is believed for long", func() bool { return fs.UsesFullTTL(s) })
	return dir, cluster, s
}

func mountOn(t *testing.T, b fs.Backend, set func(*fs.Options)) (string, *fs.Server) {
	t.Helper()
	need.FUSE(t)
	dir := t.TempDir()
	o := fs.Options{Backend: b, Bucket: "box", Dir: dir, Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))}
	if set != nil {
		set(&o)
	}
	o.Backend = forMount(o.Backend)
	s, err := fs.Mount(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Unmount(); err != nil {
			t.Error(err)
		}
	})
	return dir, s
}

// withAndWithoutDelegations runs a test that expects different requests in the two cases.
func withAndWithoutDelegations(t *testing.T, test func(t *testing.T, delegated bool)) {
	t.Run("delegations", func(t *testing.T) { test(t, true) })
	t.Run("no delegations", func(t *testing.T) { test(t, false) })
}

func TestPOSIX(t *testing.T) {
	dir, _, _ := mount(t, nil)
	fstest.POSIXCalls(t, dir)
}

// A program's own Backend may lack every optional method: delegations, ranges, names and fingerprints.
func TestPOSIXOnAMinimalBackend(t *testing.T) {
	dir, _ := mountOn(t, struct{ fs.Backend }{newCluster(t)}, nil)
	fstest.POSIXCalls(t, dir)
}

func TestPOSIXInLargeDirectories(t *testing.T) {
	need.Long(t)
	dir, _, _ := mount(t, nil)
	fstest.POSIXLargeDirectories(t, dir)
}
