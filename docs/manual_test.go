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
)

const maxColumns = 100

var (
	codeBlock = regexp.MustCompile("(?ms)^```.*?^```")
	codeSpan  = regexp.MustCompile("`[^`]+`")
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading   = regexp.MustCompile(`(?m)^#+ +(.*)$`)
	notAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

// files returns the contents of the repository's files that match a git pathspec, by path.
func files(t *testing.T, pathspec string) map[string]string {
	t.Helper()
	list, err := exec.Command("git", "-c", "safe.directory=*", "-C", "..", "ls-files", pathspec).Output()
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
		t.Fatalf("only %d files match %s", len(contents), pathspec)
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
