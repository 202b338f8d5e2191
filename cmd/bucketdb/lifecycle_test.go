package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestLifecycleCommand: rules are set by options or from a file, shown in words, and taken away; what the command prints as JSON it takes.
func TestLifecycleCommand(t *testing.T) {
	at, file := startSingleNode(t), filepath.Join(t.TempDir(), "rules")
	say := func(code int, want string, args ...string) string {
		t.Helper()
		got, out, errs := command(t, at, args...)
		if got != code || !strings.Contains(out+errs, want) {
			t.Errorf("%q: exit code %d, want %d and %q in\n%s%s", args, got, code, want, out, errs)
		}
		return out
	}
	rules := func(code int, want string, args ...string) string {
		t.Helper()
		return say(code, want, append([]string{"bucket", "lifecycle", "box"}, args...)...)
	}
	keep := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	say(0, "", "mb", "box")
	rules(0, "nothing expires")
	rules(0, "  objects after 30 days, uploads after 2 days under tmp/", "--days", "30", "--upload-days", "2", "--prefix", "tmp/")
	keep(`[{"id": "old", "version_days": 7, "keep_versions": 2, "tags": {"a": "b"}}, {"id": "new", "days": 5, "off": true, "above": 10}]`)
	rules(0, "old  versions after 7 days, except the last 2 tagged a=b\nnew  objects after 5 days larger than 10 bytes (off)", "--file", file, "--replace")
	keep(rules(0, `"version_days"`, "--json"))
	rules(0, "except the last 2", "--file", file)
	rules(1, "positive", "--days", "-1", "--add")
	rules(2, "--days", "--prefix", "tmp/")
	rules(2, "alone", "--none", "--days", "1")
	keep(`{"Rules": [{"ID": "aws", "Status": "Enabled", "Filter": {"Prefix": "log/"}, "Expiration": {"Days": 9}}]}`)
	rules(0, "aws  objects after 9 days under log/", "--file", file, "--add")
	keep(`[{"dayz": 5}]`)
	rules(2, "dayz", "--file", file)
	keep(`null`)
	rules(2, "null", "--file", file)
	keep(`[{"prefix": "a/", "days": 5, "prefix": ""}]`)
	rules(2, "twice", "--file", file)
	for _, empty := range [][]string{{"--prefix", "", "--days", "1"}, {"--file", ""}, {"--days", "0"}, {"--days", "1", "--upload-days", "0"}} { // a variable that is not set
		rules(2, "omit it", empty...)
	}
	rules(0, "except the last 2") // what was refused changed nothing
	keep(`[{"id": "a", "days": 1, "off": true}, {"id": "b, c", "days": 2, "off": true}, {"id": "d", "days": 3, "off": true}]`)
	rules(0, "(off)", "--file", file, "--replace")
	rules(1, `no lifecycle rule "e"`, "--on", "d,e")
	rules(2, "IDs", "--on", "")
	rules(2, "alone", "--on", "a", "--none")
	rules(0, "a     objects after 1 days\nb, c  objects after 2 days\nd     objects after 3 days (off)", "--on", `a,"b, c"`)
	rules(0, "nothing expires", "--none")
	rules(0, "[]", "--json")
	if got := describeLifecycle(nil); got[0][1] != "no rules visible to you" {
		t.Errorf("of rules that the node does not show it says %q", got)
	}
}

func TestLifecycleDropsNothingWithoutReplace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expect := expecter(t, startSingleNode(t), dir)
	writeTree(t, dir, map[string]string{
		"empty":    `[]`,
		"stored":   `[{"id": "a", "prefix": "a/", "days": 1, "off": true}, {"id": "b", "tags": {"k": "v"}, "version_days": 2, "keep_versions": 3}]`,
		"turns-on": `[{"id": "a", "prefix": "a/", "days": 1}, {"id": "b", "tags": {"k": "v"}, "version_days": 2, "keep_versions": 3}]`,
		"untagged": `[{"id": "a", "prefix": "a/", "days": 1, "off": true}, {"id": "b", "version_days": 2, "keep_versions": 3}]`,
		"edited":   `[{"days": 9}, {"tags": {"k": "v"}, "version_days": 5, "keep_versions": 3}, {"id": "a", "prefix": "c/", "days": 1, "off": true}]`,
	})
	const rules = "bucket lifecycle box "
	expect("mb box", exitOK, "")
	expect(rules+"--prefix tmp/ --days 30 --version-days 7", exitOK, "")
	id, _, _ := strings.Cut(expect(rules+"--prefix tmp/ --days 60 --version-days 7", exitOK, "objects after 60 days"), " ")
	for _, flags := range []string{"--upload-days 2", "--prefix tmp/ --days 60", "--days 60 --version-days 7", "--file @/empty", "--file @/stored"} {
		expect(rules+flags, exitFailure, "--replace")
	}
	for range 2 {
		said := expect(rules+"--add --upload-days 2", exitOK, id+"  objects after 60 days, versions after 7 days under tmp/\n")
		if strings.Count(said, "uploads after 2 days") != 1 {
			t.Errorf("after --add, the rules are:\n%s", said)
		}
	}
	expect(rules+"--add", exitUsage, "either")
	expect(rules+"--add --replace --days 1", exitUsage, "either")

	expect(rules+"--replace --file @/stored", exitOK, "(off)")
	expect(rules+"--file @/turns-on", exitFailure, "1 rule")
	expect(rules+"--file @/untagged", exitFailure, "tagged k=v")
	if said := expect(rules+"--file @/edited", exitOK, "under c/ (off)"); !regexp.MustCompile(`(?m)^b +versions after 5 days`).MatchString(said) {
		t.Errorf("the edited rule has lost its ID:\n%s", said)
	}
}
