package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/internal/formats"
)

const maxColumns = 100

var (
	codeBlock = regexp.MustCompile("(?ms)^```.*?^```")
	codeSpan  = regexp.MustCompile("`[^`]+`")
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading   = regexp.MustCompile(`(?m)^#+ +(.*)$`)
	notAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

// files returns the contents of the repository's files that match any of some git pathspecs, by path.
func files(t *testing.T, pathspecs ...string) map[string]string {
	t.Helper()
	list, err := exec.Command("git", append([]string{"-c", "safe.directory=*", "-C", "..", "ls-files"}, pathspecs...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	contents := map[string]string{}
	for path := range strings.FieldsSeq(string(list)) {
		raw, err := os.ReadFile(filepath.Join("..", path))
		if err != nil && !os.IsNotExist(err) { // a deletion may not be staged yet
			t.Fatal(err)
		}
		contents[path] = string(raw)
	}
	if len(contents) < 10 {
		t.Fatalf("only %d files match %s", len(contents), pathspecs)
	}
	return contents
}

// anchors returns the anchors of a page's headings, as GitHub derives them.
func anchors(page string) (list []string) {
	for _, match := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		anchor := notAnchor.ReplaceAllString(strings.ToLower(match[1]), "")
		list = append(list, strings.ReplaceAll(anchor, " ", "-"))
	}
	return list
}

func TestLinksResolve(t *testing.T) {
	pages, count := files(t, "*.md"), 0
	for page, text := range pages {
		prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(text, ""), "")
		for _, match := range link.FindAllStringSubmatch(prose, -1) {
			path, anchor, _ := strings.Cut(match[1], "#")
			if strings.Contains(path, ":") {
				continue
			}
			count++
			target := page
			if path != "" {
				target = filepath.Join(filepath.Dir(page), path)
			}
			if _, err := os.Stat(filepath.Join("..", target)); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, match[1])
			} else if anchor != "" && !slices.Contains(anchors(pages[target]), anchor) {
				t.Errorf("%s links to %s, but the headings are %q", page, match[1], anchors(pages[target]))
			}
		}
	}
	if count < 20 {
		t.Errorf("only %d links were checked", count)
	}
}

func TestProseIsWrapped(t *testing.T) {
	for page, text := range files(t, "*.md") {
		for line := range strings.SplitSeq(codeBlock.ReplaceAllString(text, ""), "\n") {
			breakable := !strings.HasPrefix(line, "|") && !strings.Contains(line, "://")
			if breakable && utf8.RuneCountInString(line) > maxColumns {
				t.Errorf("%s has a line of more than %d columns: %s", page, maxColumns, line)
			}
		}
	}
}

func TestCitedTestsExist(t *testing.T) {
	declaration, citation := regexp.MustCompile(`\nfunc (Test\w+)\(`), regexp.MustCompile("`(Test\\w+)`")
	declared := map[string]bool{}
	for _, source := range files(t, "*_test.go") {
		for _, match := range declaration.FindAllStringSubmatch(source, -1) {
			declared[match[1]] = true
		}
	}
	for page, text := range files(t, "*.md") {
		for _, match := range citation.FindAllStringSubmatch(text, -1) {
			if !declared[match[1]] {
				t.Errorf("%s cites %s, which does not exist", page, match[1])
			}
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	pages := files(t, "docs/*.md")
	for page := range pages {
		name := strings.TrimPrefix(page, "docs/")
		if name != "README.md" && !strings.Contains(pages["docs/README.md"], "]("+name+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}

// TestSourceCitesPagesThatExist covers what messages, alerts, units and comments say, as in: see "Disks"
// in docs/operate/cluster.md.
func TestSourceCitesPagesThatExist(t *testing.T) {
	citation := regexp.MustCompile(`(?:"([^"\\\n]+)\\?"\s+(?:in|of)\s+(?://\s+)?)?\b(docs/[a-z0-9/-]+\.md)`)
	pages, count := files(t, "*.md"), 0
	for path, text := range files(t, "*.go", "*.js", "*.html", "*.yaml", "*.sh", "*.service", "*.mount", "*NOTES.txt", "Makefile") {
		for _, match := range citation.FindAllStringSubmatch(text, -1) {
			title, page := match[1], match[2]
			count++
			if _, found := pages[page]; !found {
				t.Errorf("%s cites %s, which does not exist", path, page)
			} else if title != "" && !regexp.MustCompile(`(?m)^#+ `+regexp.QuoteMeta(title)+`$`).MatchString(pages[page]) {
				t.Errorf("%s cites %q, which is no heading of %s", path, title, page)
			}
		}
	}
	if count < 20 {
		t.Errorf("only %d citations were checked", count)
	}
}

func TestOnlyPagesOnUpgradesNameOldReleases(t *testing.T) {
	release := regexp.MustCompile(`(?:^|[^\d.])(0\.\d+\.0)\b`)
	for page, text := range files(t, "docs/*.md") {
		if page == "docs/operate/upgrades.md" || page == "docs/develop/format.md" {
			continue
		}
		for _, match := range release.FindAllStringSubmatch(text, -1) {
			if match[1] != formats.Release {
				t.Errorf("%s names release %s: move that to docs/operate/upgrades.md", page, match[1])
			}
		}
	}
}
