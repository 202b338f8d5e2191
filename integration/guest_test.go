//go:build guest

package integration

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A mount logs once the features that the table does not mark "yes" for its kernel, and no others.
func TestManualListsWhatTheKernelLacks(t *testing.T) {
	n, series := hostNode(t), os.Getenv("BUCKETDB_TEST_KERNEL")
	manual, err := os.ReadFile("../docs/mount.md")
	check(t, err)
	_, section, _ := strings.Cut(string(manual), "\n## Kernels\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := regexp.MustCompile(`(?m)^\| .*`).FindAllString(section, -1)
	if len(rows) < 3 {
		t.Fatalf("the section Kernels has no table: %q", section)
	}
	column := slices.Index(strings.Split(rows[0], " | "), series)
	if column < 0 {
		t.Fatalf("the table has no column for %s", series)
	}
	var want []string
	for _, row := range rows[2:] {
		if cells := strings.Split(row, " | "); cells[column] != "yes" {
			want = append(want, regexp.MustCompile(`\w+`).FindAllString(cells[0], -1)...)
		}
	}

	cli(t, n, "mb", "box")
	log := mount(t, n, "box").Log(1 << 20)
	lines := regexp.MustCompile(`lacks=(\S+)`).FindAllStringSubmatch(log, -1)
	if len(lines) != 1 || lines[0][1] != strings.Join(want, ",") {
		t.Errorf("by the manual Linux %s lacks %v, but the mount logs:\n%s", series, want, log)
	}
}
