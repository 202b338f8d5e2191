package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// guidePrelude gives one shell the addresses of the guide's machines, and stands in for systemd and
// the nodes' user. $machine is the machine whose commands run.
const guidePrelude = `unset "${!BUCKETDB_@}"
top=$PWD
export HOME=$top PATH="$1:$PATH" LIBMOUNT_FSTAB=$top/client/etc/fstab BUCKETDB_PARTITIONS=4
mount --bind "$1" /usr/local/sbin; mount -t tmpfs tmpfs /mnt; ip link set lo up
for i in 1 2 3; do ip addr add 10.0.0.$i/32 dev lo; mkdir -p n$i/var/lib; done
mkdir -p client/etc client/sbin
trap '[ $? = 0 ] || tail -n 5 "$top"/n*/log' EXIT
trap 'echo "failed on $machine: $BASH_COMMAND"' ERR
declare -A pid
systemctl() {
	case $* in
	"enable --now bucketdb")
		bucketdb server --config "$top/$machine/etc/bucketdb/server.yaml" >>"$top/$machine/log" 2>&1 &
		pid[$machine]=$!
		bucketdb health --endpoint "https://10.0.0.${machine#n}:9080" --ca-file "$top/site/ca.crt" --wait 5m ;;
	"stop bucketdb" | "disable --now bucketdb") kill "${pid[$machine]}"; wait "${pid[$machine]}" ;;
	*) false ;;
	esac
}
runuser() { "${@:4}"; }
`

// A node that was starved a moment ago is not ready for some seconds, so that question is repeated.
var asksForReadiness = regexp.MustCompile(`(?m)^curl .*grep \^bucketdb_ready$`)

const untilReady = `for _ in $$(seq 600); do shown=$$(${0}); if [ "$$shown" = "bucketdb_ready 1" ]; then break; fi; sleep 0.2; done
echo "$$shown"`

// TestEcosystemProductionGuide follows docs/production.md and then docs/recovery.md. Each machine's
// system directories are below a directory of its own, and all share the files that the pages copy.
func TestEcosystemProductionGuide(t *testing.T) {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "curl", "unshare", "ip", "mount.fuse3", "openssl")
	root, err := harness.Root()
	check(t, err)
	dir := t.TempDir()
	blocks := fences(sh(t, root, "cat docs/production.md docs/recovery.md"))
	script := guidePrelude
	for _, b := range blocks {
		script += announce(b)
		for _, machine := range machinesOf(b) {
			script += "machine=" + machine + "\n" + onMachine(dir, machine, asksForReadiness.ReplaceAllString(b.text, untilReady))
		}
		if b.info == "yaml server" {
			script += writeConfigs(dir, b.text)
		}
	}
	check(t, os.WriteFile(dir+"/page.sh", []byte(script), 0o600))
	out := sh(t, dir, `unshare --net --mount --pid --fork --kill-child --mount-proc bash -euo pipefail page.sh "$1" 2>&1`, filepath.Dir(bin(t)))
	checkOutputs(t, blocks, out)
}

// machinesOf returns the machines on which a step of the guide runs, or nil for any other block.
func machinesOf(b fence) []string {
	if !regexp.MustCompile(`^sh (admin|on client|on( n[123])+)$`).MatchString(b.info) {
		return nil
	}
	return strings.Fields(strings.TrimPrefix(strings.TrimPrefix(b.info, "sh "), "on "))
}

// onMachine moves the system directories that a text names below the machine's directory.
func onMachine(dir, machine, text string) string {
	top := filepath.Join(dir, machine)
	return strings.NewReplacer("/etc/", top+"/etc/", "/var/lib/", top+"/var/lib/", "/sbin/", top+"/sbin/",
		" -o bucketdb", "", "curl -sS", "curl -sS --fail-with-body").Replace(text)
}

// writeConfigs returns commands that give each node the configuration of n1, with its own name and address.
func writeConfigs(dir, config string) (commands string) {
	for i := 1; i <= 3; i++ {
		node := fmt.Sprintf("n%d", i)
		own := strings.NewReplacer("id: n1", "id: "+node, ": 10.0.0.1:", fmt.Sprintf(": 10.0.0.%d:", i)).Replace(config)
		commands += onMachine(dir, node, "cat >/etc/bucketdb/server.yaml <<'END'\n"+own+"END\n")
	}
	return commands
}
