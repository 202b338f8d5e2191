package integration

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// This file changes a node's build, and inspects its directories from outside. What it lists was
// taken from the previous release, and must not grow with this build.

// These are the only files that a node adds while an upgrade is open. The previous release ignores them.
const upgradeFile, clockFile, scrubFile = "UPGRADE.json", "CLOCK.json", "SCRUB-DISKS.json"

const previousDirectoryFormat = 22

// previousPaths matches the files and directories that the previous release makes for a healthy
// node, relative to harness.Node.Dir.
func previousPaths() *regexp.Regexp {
	paths := []string{
		`metadata(/((STORE|CLUSTER|DISKS|SCRUB)\.json|DISKS\.lock|REPLICAS|DELEGATED|STOPPED))?`,
		`metadata/(root\.credentials|cluster\.secret(\.given)?)`,
		`metadata/badger(/(LOCK|FORMAT|CLEAN))?`,
		`metadata/badger/badger(/(LOCK|DISCARD|KEYREGISTRY|MANIFEST(-REWRITE)?|\d+\.(mem|sst|vlog)))?`,
		`metadata/replicas(/\d{4}\.(replica|\d+\.image))?`,
		`metadata/wal(/[0-9a-f]{16}\.wal)?`,
		`chunks(/(LOCK|STORE\.json))?`,
		`chunks/chunks(/[-0-9a-f]+){0,3}`,
		`chunks/(tmp|quarantine)(/[^/]+)?`,
		`chunks/packs(/[0-9a-f]{8}-[0-9a-f]{16})?`,
		`chunks/index(/(MANIFEST|(run|deleted)-[0-9a-f]{16}))?`,
		`metadata/(COMPARED\.json|CHECK|chunk-index(/.+)?)`,
	}
	return regexp.MustCompile("^(" + strings.Join(paths, "|") + ")$")
}

// previousFields lists the fields of each JSON file. The release ignores others, and then drops them.
func previousFields() map[string][]string {
	return map[string][]string{
		"STORE.json": {"version", "store", "partitions", "node", "cluster", "disk", "revision"},
		"CLUSTER.json": {"version", "cluster", "node", "store", "secrets", "peers", "former", "founding",
			"detached", "fenced", "registered", "attempts"},
		"DISKS.json": {"version", "metadata", "disks"},
		"SCRUB.json": {"ended", "next"},
	}
}

// switchBuild ends a node with its Stop or Kill while the upgrade is open, and starts the given build
// on what that leaves.
func switchBuild(t *testing.T, n *harness.Node, binary string, end func() error) {
	t.Helper()
	check(t, n.Replace(t.Context(), binary, func() error {
		check(t, end())
		wantPreviousFormat(t, n)
		return nil
	}))
}

// wantPreviousFormat checks that a stopped node has only the files and fields of the previous release.
func wantPreviousFormat(t *testing.T, n *harness.Node) {
	t.Helper()
	known, fields := previousPaths(), previousFields()
	check(t, fs.WalkDir(os.DirFS(n.Dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch final := strings.TrimSuffix(path, vfs.TempSuffix); {
		case final == ".", final == "log", final == "metadata/"+upgradeFile, final == "metadata/"+clockFile, final == "metadata/"+scrubFile: // the log is the harness's
		case !known.MatchString(final):
			t.Errorf("node %s has %s, which the previous release does not write", n.ID, path)
		case fields[entry.Name()] != nil:
			for field := range maps.Keys(readJSONFields(t, filepath.Join(n.Dir, path))) {
				if !slices.Contains(fields[entry.Name()], field) {
					t.Errorf("%s of node %s has the new field %q", path, n.ID, field)
				}
			}
		}
		return nil
	}))
	if format := directoryFormat(t, n); format > previousDirectoryFormat {
		t.Errorf("node %s has directory format %d before the upgrade is finished", n.ID, format)
	}
	if t.Failed() {
		t.FailNow()
	}
}

func readJSONFields(t *testing.T, path string) (fields map[string]json.RawMessage) {
	t.Helper()
	raw, err := os.ReadFile(path)
	check(t, err)
	check(t, json.Unmarshal(raw, &fields))
	return fields
}

func directoryFormat(t *testing.T, n *harness.Node) (format int) {
	t.Helper()
	check(t, json.Unmarshal(readJSONFields(t, filepath.Join(n.Metadata(), "STORE.json"))["version"], &format))
	return format
}

func hasUpgradeFile(t *testing.T, n *harness.Node) bool {
	t.Helper()
	_, err := os.Stat(filepath.Join(n.Metadata(), upgradeFile))
	if !errors.Is(err, fs.ErrNotExist) {
		check(t, err)
	}
	return err == nil
}

// wantRefusedByPrevious ends a node whose upgrade is finished. The previous release must refuse its
// directories and leave them unchanged. Then this build starts again.
func wantRefusedByPrevious(t *testing.T, n *harness.Node, end func() error) {
	t.Helper()
	check(t, end())
	before := contents(t, n.Dir)
	n.Binary = previousBinary(t)
	code, out := serveAndEnd(t, n)
	wantSame(t, "exit code of the previous release", code, 1)
	wantWords(t, out, n.Metadata(), "Run the version of bucketdb that wrote it, or a newer one")
	if !maps.Equal(contents(t, n.Dir), before) {
		t.Errorf("the previous release has changed the directories of node %s", n.ID)
	}
	n.Binary = bin(t)
	check(t, n.Start(t.Context()))
}
