package integration

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// TestDiagnose: the archive has what every node knows, and none of the secrets that were planted where they could get into it.
func TestDiagnose(t *testing.T) {
	need.Long(t)
	const chosen = `pass&word+of-root`
	dir := dataDir(t)
	c, err := harness.NewCluster(t.Context(), harness.ClusterOptions{Binary: bin(t), Dir: dir, Nodes: 2,
		Args: []string{"-partitions", "4", "--log-level", "debug", "--s3-domain", "x." + chosen}, // the wrong text in the wrong place
		Env:  []string{"BUCKETDB_ROOT_USER=root", "BUCKETDB_ROOT_PASSWORD=" + chosen}})
	check(t, err)
	t.Cleanup(func() { check(t, c.Close()) })
	check(t, c.Start(t.Context()))
	n := c.Nodes[0]
	asRoot := "--credentials-file=" + filepath.Join(dir, "root")
	root := api.Credentials{AccessKey: "root", SecretKey: chosen}
	check(t, os.WriteFile(filepath.Join(dir, "root"), []byte(root.Text()), 0o600))
	secret, err := os.ReadFile(n.Secret)
	check(t, err)
	ana, err := api.ParseCredentials(cli(t, n, "user", "add", "ana", asRoot))
	check(t, err)
	token := strings.TrimSpace(cli(t, n, "token", asRoot))
	cli(t, n, "mb", "box", asRoot)
	cli(t, n, "cp", "diagnose_test.go", "bd://box/shown", asRoot)
	ask := func(method, path string) string {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, n.URL()+path, http.NoBody)
		check(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		resp, err := http.DefaultTransport.RoundTrip(r)
		check(t, err)
		defer resp.Body.Close()
		said, err := io.ReadAll(resp.Body)
		check(t, err)
		return string(said)
	}
	_, signature, found := strings.Cut(ask("POST", "/objects/box/shown?share=60"), "X-Amz-Signature=")
	if !found {
		t.Fatal("the link to share has no signature")
	}
	signature = signature[:64]
	secrets := map[string]string{"cluster's secret": strings.TrimSpace(string(secret)), "root's password": chosen, "ana's key": ana.SecretKey, "token": token, "signature": signature}
	for what, s := range secrets { // who mistakes one for the name of an object has it in the log
		if what != "signature" { // which looks like a checksum, and is worth nothing without the rest of the link
			ask("GET", "/objects/box/"+url.PathEscape(s))
		}
		ask("GET", "/objects/box/"+url.PathEscape("x?X-Amz-Signature="+s))
	}

	archive := filepath.Join(dir, "all.tar.gz")
	cli(t, n, "diagnose", archive, asRoot)
	if code, said := exitCode(t, n, "diagnose", archive, asRoot); code != 1 || !strings.Contains(said, "does not exist yet") {
		t.Errorf("an archive that is there already: exit %d\n%s", code, said)
	}
	f, err := os.Open(archive)
	check(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	check(t, err)
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		check(t, err)
		text, err := io.ReadAll(r)
		check(t, err)
		files[h.Name] = string(text)
	}
	for _, node := range []string{"n1", "n2"} {
		for name, word := range map[string]string{"log.txt": "msg=ready", "settings.txt": "partitions = 4 (set)", "build.txt": "hashicorp/raft", "system.txt": "MemTotal", "metrics.txt": "bucketdb_ready 1",
			"goroutines.txt": "goroutine profile", "heap.pprof": "\x1f\x8b", "cluster.json": `"under_replicated"`, "partitions.json": `"leader"`} {
			if !strings.Contains(files[node+"/"+name], word) {
				t.Errorf("%s/%s has no %q in its %d bytes", node, name, word, len(files[node+"/"+name]))
			}
		}
	}
	if !strings.Contains(files["n1/log.txt"], "path=/objects/box/") {
		t.Error("the requests are not in the log: nothing was planted there")
	}
	for name, text := range files {
		if strings.HasSuffix(name, ".pprof") {
			z, err := gzip.NewReader(strings.NewReader(text))
			check(t, err)
			raw, err := io.ReadAll(z)
			check(t, err)
			text = string(raw)
		}
		for what, s := range secrets {
			for _, as := range []string{s, url.PathEscape(s), url.QueryEscape(s), strings.ReplaceAll(s, `"`, `\"`)} {
				if i := strings.Index(text, as); i >= 0 {
					t.Errorf("%s has the %s: %q", name, what, text[max(0, i-80):min(len(text), i+len(as)+20)])
				}
			}
		}
	}
}
