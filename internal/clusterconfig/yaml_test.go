package clusterconfig_test

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fixture(t testing.TB, name string) string {
	t.Helper()
	raw, err := os.ReadFile("testdata/" + name)
	must(t, err)
	return string(raw)
}

func parse(t testing.TB, text string) *clusterconfig.Document {
	t.Helper()
	key, err := clusterconfig.ParseKey([]byte("\ufeff" + strings.ReplaceAll(strings.ToLower(fixture(t, "test.key")), "\n", " \r\n")))
	must(t, err)
	d, err := clusterconfig.Parse([]byte(text), key)
	must(t, err)
	return d
}

func yamlOf(t testing.TB, d *clusterconfig.Document) string {
	t.Helper()
	text, err := d.YAML()
	must(t, err)
	return string(text)
}

func TestFilesOfFormat1AreStillRead(t *testing.T) {
	for _, name := range []string{"everything.yaml", "secrets-sealed.yaml", "everything.age"} {
		if got := yamlOf(t, parse(t, fixture(t, name))); got != fixture(t, "everything.yaml") {
			t.Errorf("%s has\n%s", name, got)
		}
	}
}

func TestFileGivesTheSameHoweverItWasSaved(t *testing.T) {
	text := fixture(t, "secrets-sealed.yaml")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	must(t, err)
	for name, variant := range map[string]string{
		"Windows":   "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"UTF-16":    wide,
		"no quotes": strings.NewReplacer(`"2030-01-01"`, "2030-01-01", `"2030"`, "2030", `"007"`, "007").Replace(text),
		"capitals":  regexp.MustCompile(`\b(format|users|grants|days):|: (read|zstd|enabled|governance|replicated|true)`).ReplaceAllStringFunc(text, strings.ToUpper),
	} {
		if got := yamlOf(t, parse(t, variant)); got != fixture(t, "everything.yaml") {
			t.Errorf("%s gives\n%s", name, got)
		}
	}
}

func TestBadFileNamesTheCause(t *testing.T) {
	const head = "format: 1\n"
	other, _, err := clusterconfig.NewKey()
	must(t, err)
	for _, c := range [][2]string{
		{"", "empty"}, {"users: {}", "format: 1"}, {"format: 2\nnew: 1", "format 2"}, {head + "---\n" + head, "more than one"},
		{head + "user: {}", "line 2: user: unknown field"}, {head + "users: {}\nUsers: {}", "twice"}, {head + "users: {a: {}, a: {}}", "already defined"},
		{head + "users: {root: {}}", "root's credentials"}, {head + "users: {a: {grants: {b: admin}}}", `"admin"`},
		{head + "users: {a: {keys: {KEY: 1234-5678}}, b: {keys: {KEY: 1234-5678}}}", "both"},
		{head + "buckets: {Photos: {}}", "capital"}, {head + "buckets: {abc: {quota: {bytes: 010}}}", "bytes"},
		{head + "buckets: {abc: {lifecycle: [{prefix: , days: 1}]}}", "null"}, {head + "buckets: {abc: {cors: [{origins: [a]}]}}", "AllowedMethod"},
		{head + "users: {a: {keys: {KEY: (not\u00a0shown)}}}", "placeholder"}, {head + "users: {a: {keys: {KEY: <redacted>}}}", "placeholder"},
		{head + "users:\n\tana: {}", "line 3: found character that cannot start any token"},
		{head + "users:\n  \u00a0ana: {}", "line 3 has a no-break space"},
		{"format:\u00a01\nusers: {}", "line 1 has a no-break space"},
		{head + "buckets:\n  abc:\n    policy: |\n      {\n      \t\u00a0}\n\tdef: {}", "found a tab character"},
		{head + "users:\n  quota: {}\n  ana:\n    grants: {}\n    quota: {}", "line 6: users.ana.quota: unknown field"},
		{head + "buckets:\n  abc:\n    quota:\n      files: 1\n      bytes: 1X", "line 6: buckets.abc.quota.bytes: expected a whole number, not a string"},
		{head + "buckets:\n  abc:\n    lifecycle:\n    - days: 1\n    - prefix: a\n      dais: 1", "line 7: buckets.abc.lifecycle[1].dais: unknown field"},
		{head + "users:\n  root: {}\n  ana:\n    grants:\n      a: read\n      b: admin", "line 7: user ana"},
		{"```yaml\n" + head + "```", "cannot start any token"}, {head + "users: {{name}}", "line 2: a name must be text"},
		{head + "settings: {hold: false}", "recovery"}, {fixture(t, "secrets-sealed.yaml"), "another key"},
	} {
		if _, err := clusterconfig.Parse([]byte(c[0]), other); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.80q: got %v, want %s", c[0], err, c[1])
		}
	}
}

// FuzzYAML checks that any text survives as a name and as a value, and that any file is planned or refused.
func FuzzYAML(f *testing.F) {
	for _, seed := range []string{fixture(f, "everything.yaml"), "<<", " a\n\tb\r\n", "null", "1e3", "\x7f\u0085\ufeff", "a\n  b\n", "format: 1\nusers:"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := clusterconfig.Parse([]byte(text), nil); err == nil {
			empty := clusterconfig.Cluster{Document: clusterconfig.New()}
			_, _ = empty.Compare(d, clusterconfig.Options{Prune: true})
			empty.TakeOver(clusterconfig.Takeover{From: d, Arrived: map[string]string{"photos": "photos-2"}})
		}
		d := clusterconfig.New()
		d.Buckets["photos"] = clusterconfig.Bucket{Policy: text, Tags: map[string]string{text: text}}
		if again, err := clusterconfig.Parse([]byte(yamlOf(t, d)), nil); err != nil || utf8.ValidString(text) && !bytes.Equal(again.JSON(), d.JSON()) {
			t.Errorf("%q does not survive: %v\n%s", text, err, yamlOf(t, d))
		}
	})
}
