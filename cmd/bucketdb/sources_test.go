package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// leavesOf lists the files and empty directories below dir.
func leavesOf(t *testing.T, dir string) string {
	t.Helper()
	var names []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !d.IsDir() {
			names = append(names, name)
		} else if entries, _ := os.ReadDir(filepath.Join(dir, name)); len(entries) == 0 {
			names = append(names, name+"/")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(names, " ")
}

// expecter runs command lines against a node. Their words are separated by spaces, and @ is dir.
func expecter(t *testing.T, node, dir string) func(line string, code int, says string) string {
	return func(line string, wantCode int, says string) string {
		t.Helper()
		args := strings.Split(line, " ")
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "@", dir)
		}
		var out, errs strings.Builder
		code := run(t.Context(), args, streams{in: strings.NewReader("\x1b\xff"), out: &out, err: &errs}, envOf(map[string]string{"BUCKETDB_ENDPOINT": node}))
		said := out.String() + errs.String()
		if code != wantCode || !strings.Contains(said, says) {
			t.Errorf("%q: exit code %d, want %d and %q in:\n%s", line, code, wantCode, says, said)
		}
		return said
	}
}

func TestSourcesOfEveryKind(t *testing.T) {
	t.Parallel()
	node, dir := startSingleNode(t), t.TempDir()
	expect := expecter(t, node, dir)
	writeTree(t, dir, map[string]string{"a/f": "A", "a/void/": "", "b/f": "B", "empty/": "", "into/": ""})
	if err := os.Symlink("b", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	expect("mb src", 0, "")
	expect("cp -r @/a @/b @/empty bd://src/", 0, "")
	if got := keysIn(t, node, "src"); got != "a/f a/void/ b/f empty/" {
		t.Fatalf("the bucket has %q", got)
	}

	for i, c := range []struct{ sources, target, want string }{
		{"@/a/.", "", "f void/"},
		{"@/link", "/", "link/f"},
		{"@/empty", "/new", "new/"},
		{"bd://src/a bd://src/b/", "", "a/f a/void/ b/f"},
		{"bd://src/empty", "/", "empty/"},
		{"bd://src/a/f", "/d/", "d/f"},
		{"bd://src", "", "a/f a/void/ b/f empty/"},
	} {
		bucket := fmt.Sprint("case", i)
		expect("mb "+bucket, 0, "")
		expect("cp -r "+c.sources+" bd://"+bucket+c.target, 0, "")
		if got := keysIn(t, node, bucket); got != c.want {
			t.Errorf("cp -r %s BUCKET%s made %q, want %q", c.sources, c.target, got, c.want)
		}
	}
	expect("cp -r bd://src/a bd://src/empty/ bd://src/b/f bd://case1 @/into", 0, "")
	if got, want := leavesOf(t, dir+"/into"), "a/f a/void/ case1/link/f empty/ f"; got != want {
		t.Errorf("downloaded %q, want %q", got, want)
	}

	const missing, isDir = "no such object or directory", "is a directory"
	for line, says := range map[string]string{
		"cp -r bd://src/none @/x":             missing,
		"cp -r bd://src/a/f/ bd://case0/":     missing,
		"cp -r @/empty/. bd://none":           "no bucket",
		"cp bd://src/a @/x":                   isDir,
		"cp bd://src/a bd://case0/x":          isDir,
		"cp bd://src/empty/ -":                isDir,
		"cp @/a/f @/b/f bd://case0/":          "would both be copied",
		"cp bd://src/a/f bd://src/b/f @/into": "would both be copied",
		"cat src/empty/":                      isDir,
		"cat src/a":                           isDir,
		"stat src/a":                          isDir,
		"mv src/a src/c":                      "end its name in /",
		"rm -r src/none":                      missing,
		"rm -r src/a/f/":                      missing,
		"rm -f src/a":                         isDir,
		"rm src/a/":                           isDir,
		"ls src/none":                         missing,
		"versions src/none":                   missing,
	} {
		expect(line, exitFailure, says)
	}
	expect("cp -r bd://src/a bd://src/a/", exitUsage, "into itself")
	expect("cp @/b/f bd://src/b", 0, "")
	expect("cp -r bd://src/b @/x", exitFailure, "both an object and a directory")
	expect("rm -rf src/none", 0, "")
	expect("rm -r src/b", 0, "")
	expect("rm src/empty/", 0, "")
	if got := keysIn(t, node, "src"); got != "a/f a/void/" {
		t.Errorf("the bucket has %q", got)
	}

	client := clientOf(t, node)
	b, err := client.Bucket(t.Context(), "src")
	if err == nil {
		_, _, err = client.Make(t.Context(), object.InodeID(b.Root), "link", api.NewNode{Type: api.Type(object.TypeSymlink), Target: "a/f"})
	}
	if err != nil {
		t.Fatal(err)
	}
	expect("cp bd://src/link @/x", exitFailure, "symlink")
	expect("cat src/link", exitFailure, "symlink")

	expect("bucket versioning src on", 0, "")
	expect("cp @/b/f bd://src/a/f", 0, "")
	expect("rb --force src", 0, "")
}

func TestBackupPathsAreNotPatterns(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), `disk [2026]*\`)
	expect := expecter(t, startSingleNode(t), dir)
	expect("backup create @", exitFailure, "no buckets to back up")
	expect("backup check @", exitFailure, "there is no snapshot")
	expect("mb box", 0, "")
	expect("cp - bd://box/f", 0, "")
	expect("backup create @", 0, "")
	expect("backup list @", 0, "box")
	expect("backup restore @ b?x", exitFailure, "no such snapshot")
	expect("backup restore @ box --as again", 0, "")
	expect("cat again/f", 0, "\x1b\xff")
	expect("backup check @", 0, "is intact")

	writeTree(t, dir, map[string]string{"snapshots/killed/20260101T000000.000Z.jsonl.partial": ""})
	expect("rb --force box", 0, "")
	expect("backup restore @", exitFailure, "missing: killed: this bucket has no completed backup")
	if err := errors.Join(os.RemoveAll(dir+"/data"), os.Mkdir(dir+"/data", 0o700)); err != nil {
		t.Fatal(err)
	}
	expect("backup check @", exitFailure, "2 files of the backup are damaged or missing")
}

func TestNamesAreEscapedInOutput(t *testing.T) {
	t.Parallel()
	const name, quoted = "a\nb\x1b[31m\u009b\u202e'", `$'a\nb\u001b[31m\u009b\u202e\''`
	expect := expecter(t, startSingleNode(t), t.TempDir())
	expect("mb odd", 0, "")
	expect("bucket versioning odd on", 0, "")
	expect("cp - bd://odd/"+name, 0, "")
	for _, c := range []struct {
		line string
		code int
		says string
	}{
		{"ls odd", 0, quoted},
		{"ls --json odd", 0, `\u009b`},
		{"versions odd", 0, quoted},
		{"stat odd/" + name, 0, quoted},
		{"cp -rv bd://odd @", 0, quoted[2:]},
		{"bucket lifecycle odd --days 1 --prefix a\nb", 0, `a\nb`},
		{"cat odd/x" + name, exitFailure, `xa\nb\u001b`},
		{"cp @/x" + name + " bd://odd", exitFailure, `xa\nb\u001b`},
		{"__complete ls odd/", 0, ""},
	} {
		said := expect(c.line, c.code, c.says)
		if strings.ContainsAny(said, "\x1b\u009b\u202e") || strings.Contains(said, "a\nb") {
			t.Errorf("%q prints %q", c.line, said)
		}
	}
	var listed api.Object
	if err := json.Unmarshal([]byte(expect("ls --json odd", 0, "")), &listed); err != nil || listed.Key != name {
		t.Errorf("JSON has the key %q, %v", listed.Key, err)
	}
}

func clientOf(t *testing.T, node string) *api.Client {
	t.Helper()
	client, err := api.NewClient([]string{node}, api.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// keysIn lists a bucket; one that does not exist has no keys.
func keysIn(t *testing.T, node, bucket string) string {
	t.Helper()
	var keys []string
	for obj, err := range remote.List(t.Context(), clientOf(t, node), remote.Location{Bucket: bucket}, "") {
		if object.IsKind(err, object.KindBucketNotFound) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(obj.Key))
	}
	return strings.Join(keys, " ")
}

// writeTree makes files below dir; a name that ends in / is a directory.
func writeTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		parent, file := filepath.Split(name)
		err := os.MkdirAll(filepath.Join(dir, parent), 0o755)
		if err == nil && file != "" {
			err = os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func envOf(vars map[string]string) lookupEnv {
	return func(name string) (string, bool) { v, ok := vars[name]; return v, ok }
}
