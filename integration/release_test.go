package integration

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// TestEcosystemRelease: two clones in different places make the same bytes, and what they make is whole.
func TestEcosystemRelease(t *testing.T) {
	need.Command(t, "git", "tar", "groff", "dpkg-deb", "rpm")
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
	if sums[0] != sums[1] || strings.Count(sums[0], "\n") != need.Size(4, 14) {
		t.Fatalf("one build:\n%s\nthe other:\n%s", sums[0], sums[1])
	}
	said := sh(t, dir, `
(cd dist && sha256sum --quiet -c SHA256SUMS)
grep -q 'pkg:golang/github.com/hashicorp/raft@' dist/*linux-amd64.cdx.json
grep -q 'pkg:npm/uplot@' dist/*linux-amd64.cdx.json
tar xzf "dist/bucketdb-$1-linux-amd64.tar.gz" && cd "bucketdb-$1-linux-amd64"
ls LICENSE uPlot.LICENSE.txt README.md docs/start/quickstart.md completions/_bucketdb completions/bucketdb.fish completions/bucketdb.bash systemd/bucketdb{.service,@.service,.target} >/dev/null
for page in man/*.1; do groff -man -Tutf8 -ww "$page" >/dev/null; done 2>&1 | head
grep -q '"Jan 2026"' man/bucketdb-cp.1
./bucketdb version; git rev-parse HEAD`, formats.Release)
	lines := strings.Split(strings.TrimSpace(said), "\n")
	if len(lines) != 6 || lines[0] != "bucketdb "+formats.Release || lines[1] != "commit   "+lines[5]+" 2026-01-02T03:04:05Z" {
		t.Errorf("the binary is of another commit, or the manual has mistakes:\n%s", said)
	}
	checkPackages(t, dir)
}

// checkPackages examines the packages of the release in dir. "make test-systemd" installs them.
func checkPackages(t *testing.T, dir string) {
	t.Helper()
	deb, rpm := "dist/bucketdb_"+formats.Release+"-1_amd64.deb", "dist/bucketdb-"+formats.Release+"-1.x86_64.rpm"
	common := []string{
		"-rwxr-xr-x /usr/bin/bucketdb",
		"lrwxrwxrwx /usr/sbin/mount.fuse.bucketdb /usr/bin/bucketdb",
		"lrwxrwxrwx /usr/sbin/umount.fuse.bucketdb /usr/bin/bucketdb",
		"-rw-r--r-- /usr/lib/systemd/system/bucketdb.service",
		"-rw-r--r-- /usr/lib/systemd/system/bucketdb@.service",
		"-rw-r--r-- /usr/lib/systemd/system/bucketdb.target",
		"-rw-r--r-- /usr/share/man/man1/bucketdb-cp.1.gz",
		"-rw-r--r-- /usr/share/bash-completion/completions/bucketdb",
		"-rw-r--r-- /usr/share/fish/vendor_completions.d/bucketdb.fish",
		"-rw-r--r-- /usr/share/doc/bucketdb/docs/operate/upgrades.md",
	}
	for _, p := range []struct {
		file, list string
		own        []string
	}{
		{deb, `dpkg-deb --contents "$1" | awk '{ print $1, substr($6, 2), $8 }'`,
			[]string{"-rw-r--r-- /usr/share/zsh/vendor-completions/_bucketdb", "-rw-r--r-- /usr/share/doc/bucketdb/copyright"}},
		// nfpm gives a link in an .rpm no permissions, and Linux ignores those of links.
		{rpm, `rpm --dbpath "$PWD/rpmdb" -qp --queryformat '[%{FILEMODES:perms} %{FILENAMES} %{FILELINKTOS}\n]' "$1" | sed 's/^l-*/lrwxrwxrwx/'`,
			[]string{"-rw-r--r-- /usr/share/zsh/site-functions/_bucketdb", "-rw-r--r-- /usr/share/licenses/bucketdb/LICENSE"}},
	} {
		missing := slices.Concat(common, p.own)
		for line := range strings.Lines(sh(t, dir, p.list, p.file)) {
			line = strings.TrimSpace(line)
			missing = slices.DeleteFunc(missing, func(want string) bool { return want == line })
			if strings.Contains(line, " /var") || strings.Contains(line, " /etc/bucketdb") {
				t.Errorf("%s owns what its removal must leave: %s", p.file, line)
			}
		}
		if len(missing) > 0 {
			t.Errorf("%s lacks %q", p.file, missing)
		}
	}
	got := sh(t, dir, `dpkg-deb --extract "$1" deb && cmp deb/usr/bin/bucketdb bucketdb-*-linux-amd64/bucketdb
grep -h ^ExecStart= deb/usr/lib/systemd/system/*.service | cut -d' ' -f1`, deb)
	if got != strings.Repeat("ExecStart=/usr/bin/bucketdb\n", 2) {
		t.Errorf("the packaged units run:\n%s", got)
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
