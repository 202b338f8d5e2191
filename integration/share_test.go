package integration

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// A user with a role on one bucket syncs a tree into it, and shares a file with somebody who has no
// credentials.
func TestSyncAndShareWithCredentials(t *testing.T) {
	t.Parallel()
	s3, err := harness.FreeAddress()
	check(t, err)
	n, src := startNode(t, "--require-auth", "-s3", s3), t.TempDir()
	asRoot, keys := "--credentials-file="+filepath.Join(n.Metadata(), "root.credentials"), filepath.Join(t.TempDir(), "ana")
	asAna := "--credentials-file=" + keys
	cli(t, n, "mb", "box", asRoot)
	check(t, os.WriteFile(keys, []byte(cli(t, n, "user", "add", "ana", asRoot)), 0o600))
	cli(t, n, "grant", "ana", "box", "write", asRoot)
	sh(t, src, `mkdir dir; echo text > "dir/a file"; ln -s "a file" dir/link; ln -s dir link`)
	cli(t, n, "sync", src, "s3://box", asAna)
	if changes := cli(t, n, "sync", "-v", src, "s3://box", asAna); changes != "" {
		t.Errorf("a second sync changed:\n%s", changes)
	}

	link := strings.TrimSpace(cli(t, n, "share", "box/dir/a file", asAna))
	unsigned, _, _ := strings.Cut(link, "?")
	for url, allowed := range map[string]bool{link: true, unsigned: false} {
		resp, err := http.Get(url)
		check(t, err)
		body, err := io.ReadAll(resp.Body)
		check(t, err)
		resp.Body.Close()
		if (string(body) == "text\n") != allowed {
			t.Errorf("GET %s: %s: %s", url, resp.Status, body)
		}
	}

	if out, err := tryCLI(t, n, "ls", "box", asAna, "--endpoint", s3); err == nil || !strings.Contains(out, "is an S3 port") {
		t.Errorf("with the S3 port as the endpoint: %v\n%s", err, out)
	}
}
