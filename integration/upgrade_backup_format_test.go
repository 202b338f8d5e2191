package integration

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestPreviousReleaseRemovesNothingFromABackupOfFormat2(t *testing.T) {
	need.Long(t)
	previous, n, home := previousBinary(t), startNode(t), t.TempDir()
	dir, encrypted, key := filepath.Join(home, "plain"), filepath.Join(home, "encrypted"), filepath.Join(home, "key")
	c := client(t, n, api.ClientOptions{})
	put := func(content string) {
		_, err := c.Put(t.Context(), "box", "file", strings.NewReader(content), api.PutOptions{})
		check(t, err)
	}
	cli(t, n, "mb", "box")
	cli(t, n, "mb", "other")
	cli(t, n, "bucket", "versioning", "box", "on")
	put("only a noncurrent version has this")
	put("current")
	runBuild(t, previous, n, "backup", "create", dir)

	// Until it is asked, this build leaves the directory to the release.
	wantWords(t, cli(t, n, "backup", "create", dir), "--format 2")
	wantWords(t, runBuild(t, previous, n, "backup", "forget", dir, "--keep-last", "1"), "removed 2 of 4")
	runBuild(t, previous, n, "backup", "restore", dir, "box", "--as", "by-the-release")

	cli(t, n, "backup", "create", dir, "box", "--format", "2")
	cli(t, n, "backup", "key", key)
	cli(t, n, "backup", "create", encrypted, "--backup-key", key)
	before := sh(t, home, "find . | sort")
	for _, c := range []struct {
		says string
		args []string
	}{
		{"has format 2", []string{"forget", dir, "--keep-last", "1"}},
		{"has format 2", []string{"forget", dir, "other", "--keep-last", "1"}},
		{"has no backup", []string{"forget", encrypted, "--keep-last", "1"}},
		{"contains other files", []string{"create", encrypted}},
	} {
		out, err := buildCommand(t, previous, n, append([]string{"backup"}, c.args...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), c.says) {
			t.Errorf("%q: %v: %s", c.args, err, out)
		}
	}
	if after := sh(t, home, "find . | sort"); after != before {
		t.Errorf("the release has changed\n%s\nto\n%s", before, after)
	}

	// What the release adds later has no history, so it expires none.
	runBuild(t, previous, n, "backup", "create", dir, "box")
	cli(t, n, "backup", "forget", dir, "--keep-last", "1")
	withHistory := strings.Fields(cli(t, n, "backup", "list", dir))[0]
	cli(t, n, "backup", "restore", dir, "box", "--at", withHistory, "--as", "back")
	if want, got := cli(t, n, "versions", "box"), cli(t, n, "versions", "back"); strings.ReplaceAll(got, "back/", "box/") != want {
		t.Errorf("the versions are\n%s\nwant\n%s", got, want)
	}
}
