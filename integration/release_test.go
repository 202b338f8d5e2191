package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// TestEcosystemRelease: two clones in different places make the same bytes, and what they make is whole.
func TestEcosystemRelease(t *testing.T) {
	need.Command(t, "git", "tar", "groff")
	root, err := harness.Root()
	check(t, err)
	if _, err := os.Stat(root + "/.git"); err != nil {
		need.Skip(t, "this is no clone of the repository: %v", err)
	}
	// Each further platform compiles everything again.
	t.Setenv("BUCKETDB_RELEASE_ARCH", need.Size("amd64", ""))
	var sums []string
	var dir string
	for range 2 {
		dir = t.TempDir()
		// A commit of what is here now, with a date that does not depend on the clock.
		sums = append(sums, sh(t, dir, `
git -C "$1" ls-files -co --exclude-standard -z | tar -C "$1" --null --ignore-failed-read -T - -c 2>/dev/null | tar x
export GIT_AUTHOR_DATE=2026-01-02T03:04:05Z GIT_COMMITTER_DATE=2026-01-02T03:04:05Z
git init -q && git add -A && git commit -qm release
scripts/release.sh`, root))
	}
	if sums[0] != sums[1] || strings.Count(sums[0], "\n") != need.Size(2, 10) {
		t.Fatalf("one build:\n%s\nthe other:\n%s", sums[0], sums[1])
	}
	said := sh(t, dir, `
(cd dist && sha256sum --quiet -c SHA256SUMS)
grep -q 'pkg:golang/github.com/hashicorp/raft@' dist/*linux-amd64.cdx.json
grep -q 'pkg:npm/uplot@' dist/*linux-amd64.cdx.json
tar xzf "dist/bucketdb-$1-linux-amd64.tar.gz" && cd "bucketdb-$1-linux-amd64"
ls LICENSE uPlot.LICENSE.txt README.md docs/quickstart.md completions/_bucketdb completions/bucketdb.fish completions/bucketdb.bash systemd/bucketdb.service >/dev/null
for page in man/*.1; do groff -man -Tutf8 -ww "$page" >/dev/null; done 2>&1 | head
grep -q '"Jan 2026"' man/bucketdb-cp.1
./bucketdb version; git rev-parse HEAD`, formats.Release)
	lines := strings.Split(strings.TrimSpace(said), "\n")
	if len(lines) != 6 || lines[0] != "bucketdb "+formats.Release || lines[1] != "commit   "+lines[5]+" 2026-01-02T03:04:05Z" {
		t.Errorf("the binary is of another commit, or the manual has mistakes:\n%s", said)
	}
}

// TestEcosystemCompletion: bash completes commands, flags, and names that the cluster knows.
func TestEcosystemCompletion(t *testing.T) {
	const completions = "/usr/share/bash-completion/bash_completion"
	if _, err := os.Stat(completions); err != nil {
		need.Skip(t, "bash-completion is not installed (scripts/setup.sh does it)")
	}
	n := startNode(t)
	cli(t, n, "mb", "photos", "music")
	cli(t, n, "cp", "release_test.go", "bd://photos/code/a.go")
	t.Setenv("BUCKETDB_ENDPOINT", n.URL())
	for _, c := range []struct{ line, want string }{
		{"bucketdb cluster reb", "rebalance"},
		{"bucketdb mount --cache-s", "--cache-size"},
		{"bucketdb ls ph", "photos/"},
		{"bucketdb cat photos/co", "photos/code/"},
		{"bucketdb cp bd://photos/code/", "//photos/code/a.go"}, // bash has taken "bd:" for a word of its own
		{"bucketdb rb mu", "music"},
		{"bucketdb cluster drain ", "n1"},
	} {
		got := sh(t, t.TempDir(), `
set +eu
PATH=$(dirname "$1"):$PATH
source `+completions+`
source <(bucketdb completion bash)
COMP_LINE=$2 COMP_POINT=${#2} COMP_TYPE=9 COMP_KEY=9
read -ra COMP_WORDS <<<"${2//:/ : }"
[[ $2 != *' ' ]] || COMP_WORDS+=("")
COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
__start_bucketdb 2>/dev/null # no shell is waiting for options of the completion
printf '%s\n' "${COMPREPLY[@]}"`, bin(t), c.line)
		if strings.TrimSpace(got) != c.want {
			t.Errorf("%q becomes %q, not %q", c.line, got, c.want)
		}
	}
}
