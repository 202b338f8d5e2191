package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestEcosystemDocs runs the commands of docs/ and examples/ as they are written: those of a page in one shell, in order, in what a fresh
// clone has after "make build", while "make run" runs there. What a fenced block is, its first line says:
//
//	```sh example            commands
//	```sh cluster            commands for scripts/run_cluster.sh, which then runs in place of "make run"
//	```sh docker             commands that TestEcosystemDocker runs, and the page's others after them
//	```sh machines           nodes that TestMachinesOfTheDocs starts; it runs "sh on machines" against them, and mounts "fstab"
//	```sh admin              a step of production.md, recovery.md or manual-setup.md, which followGuide runs
//	```sh on MACHINE…        the same, on n1, n2, n3 or the client; "yaml server" is the nodes' configuration
//	```yaml generated        settings that a test of cmd/bucketdb writes and loads
//	```text                  help that a test of cmd/bucketdb writes
//	```yaml prometheus       settings that TestEcosystemMonitoring has checked
//	```nginx                 settings that TestEcosystemNginx runs
//	```ini smb.conf          a share that TestEcosystemSamba serves, from the mount of "fstab gateway"
//	```exports               the same for the NFS tests of `make test-kernels`, with "sysctl" and "fstab client"
//	```mermaid               a diagram
//	```sh setup              commands that need the internet, which the others have not; they run first
//	```python example        a program
//	```output                what the block before it prints, where … is anything
//	```go of FILE            a part of a file, which another block runs
//	```sh not run: REASON    anything else
//
// A network of its own lets each page have the usual ports.
func TestEcosystemDocs(t *testing.T) {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "curl", "unshare", "ip", "aws", "s3cmd", "rclone", "python3", "node", "npm")
	root, err := harness.Root()
	check(t, err)
	for _, page := range pages(t) {
		raw, err := os.ReadFile(filepath.Join(root, page))
		check(t, err)
		if blocks := fences(string(raw)); filepath.Dir(page) != "." && len(blocks) > 0 { // the README has tests of its own
			t.Run(page, func(t *testing.T) { runPage(t, root, blocks) })
		}
	}
}

// pages are the Markdown files for those who use BucketDB, below the module's directory.
func pages(t *testing.T) (list []string) {
	t.Helper()
	root, err := harness.Root()
	check(t, err)
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "examples/*.md", "deploy/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		check(t, err)
		for _, path := range found {
			list = append(list, strings.TrimPrefix(path, root+"/"))
		}
	}
	if len(list) < 10 {
		t.Fatalf("there are only the pages %q", list)
	}
	return list
}

// fence is a fenced block of a Markdown text.
type fence struct {
	line       int
	info, text string // what follows the ``` that begins it; what is in it
}

func fences(text string) (list []fence) {
	var open *fence
	for i, line := range strings.Split(text, "\n") {
		info, isFence := strings.CutPrefix(line, "```")
		switch {
		case isFence && open == nil:
			open = &fence{line: i + 1, info: info}
		case isFence:
			list, open = append(list, *open), nil
		case open != nil:
			open.text += line + "\n"
		}
	}
	return list
}

// statusOnceGood prints the first status of a cluster whose health is good, or the last one after some
// minutes. A copy on its way, a change of leader or a node that is slow to answer each spoil it for a moment.
const statusOnceGood = `for _ in $(seq 600); do
	shown=$(bucketdb cluster status)
	if grep -q '^health  *good$' <<<"$shown"; then break; fi
	sleep 0.2
done
echo "$shown"
`

// runPage runs the blocks of a page and looks at what they print.
func runPage(t *testing.T, root string, blocks []fence) {
	dir := t.TempDir()
	t.Cleanup(func() { // what a page that failed left mounted
		_ = exec.Command("sh", "-c", `grep -o " $1/[^ ]*" /proc/mounts | xargs -r umount -l`, "sh", dir).Run()
	})
	sh(t, root, `cp -r README.md LICENSE go.mod go.sum scripts examples storage "$1" && mkdir "$1/bin" && ln -s "$2" "$1/bin/bucketdb"`, dir, bin(t))
	start, setup := "run.sh", ""
	var commands strings.Builder
	for i, b := range blocks {
		kind, file, _ := strings.Cut(b.info, " of ")
		said := announce(b)
		switch {
		case b.info == "sh example":
			commands.WriteString(said + b.text)
		case b.info == "sh cluster":
			start = "run_cluster.sh"
			commands.WriteString(said + strings.ReplaceAll(b.text, "bucketdb cluster status\n", statusOnceGood))
		case b.info == "sh setup":
			setup += b.text
		case b.info == "python example":
			commands.WriteString(said + "python3 - <<'END-OF-PROGRAM'\n" + b.text + "END-OF-PROGRAM\n")
		case b.info == "output" && i > 0, machinesOf(b) != nil, slices.Contains([]string{"sh docker", "sh machines", "sh on machines",
			"fstab", "yaml prometheus", "yaml server", "yaml generated", "text", "nginx", "mermaid",
			"fstab gateway", "fstab client", "exports", "sysctl", "ini smb.conf"}, b.info):
		case kind == "go" && file != "":
			source, err := os.ReadFile(filepath.Join(root, file))
			if err != nil || !strings.Contains(string(source), b.text) {
				t.Errorf("line %d: the block is not in %s, word for word (%v)", b.line, file, err)
			}
		case !regexp.MustCompile(`^\w+ not run: \w+`).MatchString(b.info):
			t.Errorf("line %d: a block is %q. Have it run, or say why not: TestEcosystemDocs tells how", b.line, b.info)
		}
	}
	sh(t, dir, setup)
	if commands.Len() == 0 {
		return
	}
	check(t, os.WriteFile(dir+"/page.sh", []byte(`export PATH="$PWD/bin:$PATH" HOME="$PWD/home" GOPATH="$(go env GOPATH)" GOCACHE="$(go env GOCACHE)"
unset "${!AWS_@}" "${!RCLONE_@}" "${!BUCKETDB_@}"
export BUCKETDB_PARTITIONS=8 # or the cluster takes a minute to spread them
mkdir home
ip link set lo up
scripts/`+start+` >started 2>&1 &
trap 'status=$?; kill $(jobs -p) || true; wait; [ $status = 0 ] || cat started; exit $status' EXIT
until grep -q Ctrl-C started; do kill -0 %1; sleep 0.05; done
`+strings.ReplaceAll(commands.String(), "curl -sS", "curl -sS --fail-with-body")), 0o600))
	out := sh(t, dir, "unshare --net bash -euo pipefail page.sh 2>&1")
	checkOutputs(t, blocks, out)
}

const blockMark = "-- block of line "

// announce returns a command that marks where the output of a block begins.
func announce(b fence) string { return fmt.Sprintf("echo '%s%d'\n", blockMark, b.line) }

// checkOutputs compares each "output" block with what the block before it printed.
func checkOutputs(t *testing.T, blocks []fence, out string) {
	t.Helper()
	for i, b := range blocks {
		if b.info != "output" {
			continue
		}
		_, printed, _ := strings.Cut(out, fmt.Sprintf("%s%d\n", blockMark, blocks[i-1].line))
		printed, _, _ = strings.Cut(printed, blockMark)
		want := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(b.text)), "…", ".*")
		if !regexp.MustCompile("^(?s:" + want + ")$").MatchString(strings.TrimSpace(printed)) {
			t.Errorf("line %d: the page says\n%s\nand the commands print\n%s", b.line, b.text, printed)
		}
	}
}

// TestManualNamesEveryFlag checks that the guides name each command, and each flag of the mount. The
// references are generated, so they have all.
func TestManualNamesEveryFlag(t *testing.T) {
	root, err := harness.Root()
	check(t, err)
	const command, flag = `(?m)^  ([a-z-]+)  +[A-Z]`, `(?m)^  (?:-\w,|   ) (--[a-z0-9-]+)`
	for _, c := range []struct{ args, pattern, pages string }{
		{"", command, "use/cli.md"},
		{"mount", flag, "operate/configuration.md use/mount.md"},
	} {
		text := sh(t, root+"/docs", "cat "+c.pages)
		help := sh(t, root, `"$1" `+c.args+" --help", bin(t))
		names := regexp.MustCompile(c.pattern).FindAllStringSubmatch(help, -1)
		if len(names) < 20 {
			t.Errorf("found only %q in:\n%s", names, help)
		}
		for _, match := range names {
			name := match[1]
			if strings.TrimLeft(name, "-") != "help" && !strings.Contains(text, "`"+name+"`") {
				t.Errorf("%s does not name %s", c.pages, name)
			}
		}
	}
}
