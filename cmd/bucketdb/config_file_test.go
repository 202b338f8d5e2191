package main

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestFileMeansWhatFlagsMean(t *testing.T) {
	t.Parallel()
	env := envOf(map[string]string{"HOME": "/home/ana", "BUCKETDB_DEFAULT_METADATA": "/unit"})
	for _, c := range []struct {
		file, text, flag string
		want             []string
	}{
		{"c.yaml", `storage: "My Data"`, "storage", []string{"My Data"}},
		{"c.yaml", "storage: d1, d2", "storage", []string{"d1", "d2"}},
		{"c.yaml", `storage: ["a,b", ~/c]`, "storage", []string{"a,b", "/home/ana/c"}},
		{"c.yaml", "join:\n- a:1,b:2\n- c:3", "join", []string{"a:1", "b:2", "c:3"}},
		{"c.yaml", "audit-log: ~/log", "audit-log", []string{"/home/ana/log"}},
		{"c.yaml", "metadata: /a\u00a0b \u00a0", "metadata", []string{"/a\u00a0b"}},
		{"c.yaml", "storage: \u00a0/a\u200b", "storage", []string{"/a"}},
		{"c.yaml", "id: 01", "id", []string{"01"}},
		{"c.yaml", "zone: 2026-01-01", "zone", []string{"2026-01-01"}},
		{"c.yaml", "partitions: 010", "partitions", []string{"10"}},
		{"c.yaml", "zone: &z a\n---\nid: b", "id", []string{"b"}},
		{"c.yaml", "id:\n# nothing", "id", []string{"n1"}},
		{"c.yaml", "", "metadata", []string{"/unit"}},
		{"c.yaml", "metadata: /file", "metadata", []string{"/file"}},
		{"c.toml", "\ufeffid = 1.10", "id", []string{"1.10"}},
		{"c.toml", "require-auth = true", "require-auth", []string{"true"}},
		{"c.toml", "storage = [ # disks\n'a', # one\n\"b\"]", "storage", []string{"a", "b"}},
		{"c.json", "\ufeff" + `{"id": 1.10}`, "id", []string{"1.10"}},
		{"c.toml", "chunk-size = 8_388_608", "chunk-size", []string{"8M"}},
		{"c.toml", "chunk-size = 0x800000", "chunk-size", []string{"8M"}},
		{"c.toml", "weight = 5e1", "weight", []string{"50"}},
		{"c.yaml", "chunk-size: 8_388_608", "chunk-size", []string{"8M"}},
		{"c.yaml", "chunk-size: 0x800000", "chunk-size", []string{"8M"}},
		{"c.yaml", "weight: 50.0", "weight", []string{"50"}},
		{"c.yaml", "idle-timeout: 0.0", "idle-timeout", []string{"0s"}},
		{"c.yaml", "id: 0x10", "id", []string{"0x10"}},
		{"c.json", `{"max-object-size": 1e9}`, "max-object-size", []string{"1000000000"}},
		{"c.json", `{"chunk-size": 8388608.0}`, "chunk-size", []string{"8M"}},
		{"c.yaml", "tls-cert: ~", "tls-cert", []string{""}},
		{"c.yaml", "audit-log: ~", "audit-log", []string{""}},
		{"c.yaml", "join: a:1 b:2", "join", []string{"a:1", "b:2"}},
		{"c.yaml", "join: |\n  a:1\n  b:2, c:3\n", "join", []string{"a:1", "b:2", "c:3"}},
		{"c.toml", `allow-host = "a\tb"`, "allow-host", []string{"a", "b"}},
		{"c.json", `{"s3-domain": ["a b", "c"]}`, "s3-domain", []string{"a", "b", "c"}},
		{"c.JSON", `{"storage": "a,b"}`, "storage", []string{"a", "b"}},
	} {
		cmd, err := settled(t, env, "--config", write(t, c.file, c.text))
		if got := valuesOf(cmd.Flags().Lookup(c.flag)); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s %q: %s is %q, %v; want %q", c.file, c.text, c.flag, got, err, c.want)
		}
	}
	cmd, err := settled(t, env, "--storage=~/a,~/b")
	if got := valuesOf(cmd.Flags().Lookup("storage")); err != nil || !slices.Equal(got, []string{"/home/ana/a", "/home/ana/b"}) {
		t.Errorf("on the command line: %q, %v", got, err)
	}
}

func TestListsInTheEnvironment(t *testing.T) {
	t.Parallel()
	cmd, err := settled(t, envOf(map[string]string{"BUCKETDB_JOIN": "a:1 b:2\nc:3, d:4", "BUCKETDB_STORAGE": "My Data"}))
	for flag, want := range map[string][]string{"join": {"a:1", "b:2", "c:3", "d:4"}, "storage": {"My Data"}} {
		if got := valuesOf(cmd.Flags().Lookup(flag)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s is %q, %v; want %q", flag, got, err, want)
		}
	}
	if _, err := settled(t, envOf(map[string]string{"BUCKETDB_STORAGE": "a\nb"})); err == nil || !strings.Contains(err.Error(), "several lines") {
		t.Errorf("directories on two lines: %v", err)
	}
}

func TestAmbiguousSettingsAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{"d1/quarantine/": "", "unit/STORE.json": "", "spaced /": "", "pasted\u00a0/": ""})
	env := envOf(map[string]string{"BUCKETDB_DEFAULT_METADATA": filepath.Join(dir, "unit")})
	for _, c := range []struct{ file, text, says string }{
		{"c.yaml", "audit-log: [a, b]", "audit-log: it takes one value"},
		{"c.json", `{"audit-log": []}`, "audit-log: it takes one value"},
		{"c.yaml", "id: a\nID: b", "id is set twice"},
		{"c.json", `{"id": "a", "id": "b"}`, "id is set twice"},
		{"c.json", "{\n\"id\": \"a\",\n}", "line 3"},
		{"c.toml", "[server]\nid = 'a'", "sections are not supported"},
		{"c.toml", "id = 'é'\nzone =\u00a0'a'", "line 2: unexpected character U+00A0"},
		{"c.toml", "zone\u00a0= 'a'", "line 1: unexpected character U+00A0"},
		{"c.toml", "zone = “a”", "line 1: unexpected character U+201C"},
		{"c.yaml", "id: a\njoin:\n\t- a:1", "line 3: found character that cannot start any token"},
		{"c.yaml", "id: a\n\tweight: 1", "found a tab character"},
		{"c.yaml", "id:\u00a0a", "line 1 has a no-break space"},
		{"c.yaml", "id: a\nweight:\u00a01\njoin: a:1", "line 2 has a no-break space"},
		{"c.yaml", "storage:\n-\u00a0d1\n-\u00a0d2", "line 2 has a no-break space"},
		{"c.yaml", "zone: a\u00a0# the first", "line 1 has a no-break space"},
		{"c.yaml", "id: a\n\u00a0weight: 1", "line 2 has a no-break space"},
		{"c.yaml", "id: a\nweight: heavy", "line 2: weight"},
		{"c.yaml", "id: a\nwieght: 1", "line 2: unknown setting"},
		{"c.toml", "id = 'a'\nwieght = 1", "line 2: unknown setting"},
		{"c.json", "{\n\"wieght\": 1}", "line 2: unknown setting"},
		{"c.yaml", "id: a\n# caf\xe9\n", "line 2 has a character in another encoding"},
		{"c.json", "{\"metadata\": \"caf\xe9\"}", "line 1 has a character in another encoding"},
		{"c.yaml", "metadata: " + dir + "/pasted\u00a0", "exists too"},
		{"c.yaml", "id:a", "a space after the colon"},
		{"c.yaml", "storage: |\n  a\n  b", "several lines"},
		{"c.yaml", "storage: $HOME/data", "not expanded"},
		{"c.yaml", "weight: 1.5", `"1.5"`},
		{"c.yaml", "chunk-size: .inf", "not a size"},
		{"c.json", `{"chunk-size": 1e30}`, "not a size"},
		{"c.json", `{"chunk-size": "1e6"}`, "not a size"},
		{"c.yaml", "metadata: ~", "null in YAML"},
		{"c.yaml", "storage: ~", "null in YAML"},
		{"c.yaml", "storage: ~/data", "HOME is not set"},
		// What an earlier release made of these holds data.
		{"c.yaml", "storage: " + dir + "/d1 " + dir + "/d2", "the node's data is in"},
		{"c.yaml", "metadata: " + dir + "/new", "the node's data is in"},
		{"c.yaml", `storage: ["` + dir + `/spaced "]`, "exists too"},
	} {
		if _, err := settled(t, env, "--config", write(t, c.file, c.text)); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s %q: %v; want in it: %s", c.file, c.text, err, c.says)
		}
	}
}

func TestBadLogSettingNamesItsLine(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"log-level", "log-format"} {
		root := newRoot(streams{out: io.Discard, err: io.Discard}, envOf(nil))
		root.SetArgs([]string{"ls", "--config", write(t, "c.yaml", "id: a\n"+name+": loud")})
		if err, want := root.Execute(), "c.yaml: line 2: "+name+` is "loud"`; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want in it: %s", err, want)
		}
	}
}

func TestBadNodeSettingNamesItsLine(t *testing.T) {
	t.Parallel()
	for name, value := range map[string]string{"compression": "gzip", "rf": "-1", "weight": "0", "partitions": "0", "chunk-size": "1K", "join": "host"} {
		root := newRoot(streams{out: io.Discard, err: io.Discard}, envOf(nil))
		root.SetArgs([]string{"server", "--config", write(t, "c.yaml", "id: a\n"+name+": "+value)})
		if err, want := root.Execute(), "c.yaml: line 2: "+name; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want in it: %s", err, want)
		}
	}
}

func FuzzConfigFile(f *testing.F) {
	for _, s := range []string{"", "---", "id: &a [*a]", "a: b\n? [c]\n: d", `id = ["a", 1]`, "a.b = 1", `{"id": [null, 1]}`, "[", "null"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		for _, extension := range []string{".yaml", ".toml", ".json"} {
			settings, _ := configParser(extension)(text)
			for _, s := range settings {
				if !s.list && len(s.values) != 1 {
					t.Errorf("%s: %+v", extension, s)
				}
			}
		}
	})
}
