package simhook

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// usedNames returns the names of this package that the product's code mentions.
func usedNames(t *testing.T) map[string]bool {
	used, mention := map[string]bool{}, regexp.MustCompile(`simhook\.(\w+)`)
	for _, dir := range []string{"fs", "internal/fingerprint", "internal/lifecycle", "replication", "server", "storage"} {
		err := filepath.WalkDir(filepath.Join("../..", dir), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && d.Name() == "search":
				return fs.SkipDir
			case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			source, err := os.ReadFile(path)
			for _, m := range mention.FindAllSubmatch(source, -1) {
				used[string(m[1])] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return used
}

func TestEveryNameIsListedAndUsed(t *testing.T) {
	listed := map[string]bool{}
	for p, chance := range Points {
		listed[string(p)] = chance > 0
	}
	for k, values := range Knobs {
		listed[string(k)] = len(values) > 0
	}
	for _, p := range Probes {
		listed[string(p)] = true
	}
	source, err := os.ReadFile("names.go")
	if err != nil {
		t.Fatal(err)
	}
	used, constants := usedNames(t), regexp.MustCompile(`(\w+) +(?:Point|Knob|Probe) = "(.*)"`).FindAllStringSubmatch(string(source), -1)
	for _, c := range constants {
		if !listed[c[2]] {
			t.Errorf("%s is not in its table", c[1])
		}
		if !used[c[1]] {
			t.Errorf("the product does not use %s", c[1])
		}
	}
	if entries := len(Points) + len(Knobs) + len(Probes); entries != len(constants) || entries != len(listed) {
		t.Errorf("%d constants have %d entries with %d different names", len(constants), entries, len(listed))
	}
}
