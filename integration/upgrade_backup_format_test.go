package integration

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestBackupOfFormat1ContinuesWithHistory(t *testing.T) {
	need.Long(t)
	previous, n, dir := previousBinary(t), startNode(t), filepath.Join(t.TempDir(), "backup")
	c := client(t, n, api.ClientOptions{})
	put := func(content string) {
		_, err := c.Put(t.Context(), "box", "file", strings.NewReader(content), api.PutOptions{})
		check(t, err)
	}
	cli(t, n, "mb", "box")
	cli(t, n, "bucket", "versioning", "box", "on")
	put("first")
	runBuild(t, previous, n, "backup", "create", dir, "--format", "1")
	flat := strings.Fields(cli(t, n, "backup", "list", dir))[0]
	put("second")
	cli(t, n, "backup", "create", dir)
	cli(t, n, "backup", "check", dir)

	cli(t, n, "backup", "restore", dir, "box", "--at", flat, "--as", "flat")
	if got := cli(t, n, "cat", "flat/file"); got != "first" {
		t.Errorf("the snapshot of format 1 has %q", got)
	}
	cli(t, n, "backup", "restore", dir, "box", "--as", "by-this-build")
	runBuild(t, previous, n, "backup", "restore", dir, "box", "--as", "by-the-release")
	for _, name := range []string{"by-this-build", "by-the-release"} {
		if want, got := cli(t, n, "versions", "box"), cli(t, n, "versions", name); strings.ReplaceAll(got, name+"/", "box/") != want {
			t.Errorf("the versions are\n%s\nwant\n%s", got, want)
		}
	}
}
