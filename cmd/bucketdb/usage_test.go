package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestUsagePrintsTablesCSVAndJSON(t *testing.T) {
	s := newSession(t)
	_, err := s.Client.CreateBucket(t.Context(), "007", "=1+1")
	s.Check(err)
	s.ok("bucket", "quota", "007", "--files", "6")
	s.Put("007", "a")
	for args, want := range map[string]string{
		"":                 `(?s)^BUCKET +OWNER .*\n007 +\S+ .* 17%\nbox +- .*\nOWNER +BUCKETS .*\n- +2 `,
		"--csv":            `^bucket,owner,bytes,.*\n'007,'=1\+1,\d+,1,0,0,0,0,0,6,0\nbox,,.*\nother,.*\n$`,
		"--csv --by owner": `^owner,buckets,bytes,.*\n,2,.*\n'=1\+1,1,.*\n$`,
		"--json":           `"bucket": ?"007",\s*"owner": ?"=1\+1"`,
		"--by size":        "give bucket or owner",
		"--csv --json":     "either --csv or --json",
	} {
		if _, out, errs := s.run(strings.Fields("usage " + args)...); !regexp.MustCompile(want).MatchString(out + errs) {
			t.Errorf("usage %s:\n%s%s", args, out, errs)
		}
	}
}

func TestNamesStayTextInASpreadsheet(t *testing.T) {
	for _, name := range []string{"=A1", "+1", "-ana", "@ana", " =A1", "1e5", "2024-01-02", "mar-2024", "TRUE", "'ana"} {
		if got := spreadsheetText(name); got != "'"+name {
			t.Errorf("%q becomes %q", name, got)
		}
	}
	for name, want := range map[string]string{"": "", "marketing": "marketing", "corp:ana": "corp:ana", "a;=A1": "a;'=A1"} {
		if got := spreadsheetText(name); got != want {
			t.Errorf("%q becomes %q", name, got)
		}
	}
	if got := spreadsheetText("a\t=A1\r\n=A1\x1b"); strings.ContainsAny(got, "\t\r\n\x1b") {
		t.Errorf("control characters remain: %q", got)
	}
}
