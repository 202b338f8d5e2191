package layers

import (
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// shared lists the packages that are not public, and are outside internal only because another top-level directory
// imports them. They change freely.
var shared = []string{
	"cmd/bucketdb/sites", "docs",
	"replication", "replication/control", "replication/namespace", "replication/placement", "replication/recovery",
	"replication/steward", "replication/transport",
	"server", "server/auth", "server/s3",
	"storage/chunk", "storage/erasure", "storage/meta", "storage/vfs",
}

func TestNewPackagesAreInternal(t *testing.T) {
	for _, p := range list(t) {
		name := relative(p.ImportPath)
		path := strings.Split(name, "/")
		if p.Name == "main" || len(p.GoFiles) == 0 || path[0] == "integration" || slices.Contains(path, "internal") {
			continue
		}
		if !slices.Contains(released.PublicPackages(), name) && !slices.Contains(shared, name) {
			t.Errorf("%s can be imported by other programs: move it under an internal directory", p.ImportPath)
		}
	}
}

func TestReplicationImportsOnlyTheClientFromServer(t *testing.T) {
	for _, p := range list(t) {
		if !strings.HasPrefix(relative(p.ImportPath), "replication") {
			continue
		}
		for _, imported := range p.Imports {
			if name := relative(imported); strings.HasPrefix(name, "server") && name != "server/api" {
				t.Errorf("%s imports %s", p.ImportPath, imported)
			}
		}
	}
}
