package layers

import (
	"slices"
	"strings"
	"testing"
)

// forUsers lists the packages that other programs are meant to import.
var forUsers = []string{"", "backup", "fs", "fs/fstest", "server", "server/api", "server/auth", "server/s3", "storage/object"}

func TestOtherExportedPackagesSayWhy(t *testing.T) {
	for _, p := range list(t) {
		name := relative(p.ImportPath)
		path := strings.Split(name, "/")
		if p.Name == "main" || len(p.GoFiles) == 0 || path[0] == "integration" || slices.Contains(path, "internal") {
			continue
		}
		if says := strings.Contains(p.Doc, "exported only for compatibility"); says == slices.Contains(forUsers, name) {
			t.Errorf("%s must be for users, or say that it is exported only for compatibility, or be internal: %q", p.ImportPath, p.Doc)
		}
	}
}
