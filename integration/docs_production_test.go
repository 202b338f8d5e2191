package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// guideStandIns stand in for systemd and the nodes' user. $1 is the machine's log, and $2 its address.
const guideStandIns = `log=$1 address=$2
systemctl() {
	case $* in
	"enable --now bucketdb")
		bucketdb server --config /etc/bucketdb/server.yaml >>"$log" 2>&1 </dev/null &
		echo $! >/run/nodes
		bucketdb health --local --api "$address:9080" --wait 5m >/dev/null ;;
	"stop bucketdb" | "disable --now bucketdb") ` + stopNodes + ` ;;
	*) false ;;
	esac
}
runuser() { "${@:4}"; }
`

// A node that was starved a moment ago is not ready for some seconds, so that question is repeated.
var asksForReadiness = regexp.MustCompile(`(?m)^curl .*grep \^bucketdb_ready$`)

const untilReady = `for _ in $$(seq 600); do shown=$$(${0}); if [ "$$shown" = "bucketdb_ready 1" ]; then break; fi; sleep 0.2; done
echo "$$shown"`

func TestEcosystemProductionGuide(t *testing.T) {
	followGuide(t, "docs/start/production.md docs/operate/recovery.md")
}

func TestEcosystemManualSetup(t *testing.T) { followGuide(t, "docs/start/manual-setup.md") }

var printedToken = regexp.MustCompile(`bdb(join|connect)1\.\S+`)

// followGuide runs the steps of some pages on three nodes and a client. The administrator is on n1. Each
// TOKEN is the oldest that a step has printed and none has used.
func followGuide(t *testing.T, pages string) {
	need.Command(t, "curl", "mount.fuse3", "openssl")
	root, err := harness.Root()
	check(t, err)
	hosts := newHosts(t, "n1", "n2", "n3", "client")
	hosts["admin"] = hosts["n1"]
	blocks := fences(sh(t, root, "cat "+pages))
	adapt := strings.NewReplacer(" -o bucketdb", "", "curl -sS", "curl -sS --fail-with-body", "/srv/backups", "backups")
	var out string
	var tokens []string
	for _, b := range blocks {
		out += fmt.Sprintf("%s%d\n", blockMark, b.line)
		for _, machine := range machinesOf(b) {
			h, script := hosts[machine], adapt.Replace(asksForReadiness.ReplaceAllString(b.text, untilReady))
			if strings.Contains(script, "TOKEN") {
				script, tokens = strings.Replace(script, "TOKEN", tokens[0], 1), tokens[1:]
			}
			var shown string
			if strings.Contains(script, "bucketdb setup") {
				shown = h.setUp(script)
			} else {
				shown = h.run(guideStandIns+script, h.logFile(), h.address)
			}
			out, tokens = out+shown, append(tokens, printedToken.FindAllString(shown, -1)...)
		}
		if b.info == "yaml server" {
			writeConfigs(hosts, b.text)
		}
	}
	checkOutputs(t, blocks, out)
}

// machinesOf returns the machines on which a step of the guide runs, or nil for any other block.
func machinesOf(b fence) []string {
	if !regexp.MustCompile(`^sh (admin|on client|on( n[123])+)$`).MatchString(b.info) {
		return nil
	}
	return strings.Fields(strings.TrimPrefix(strings.TrimPrefix(b.info, "sh "), "on "))
}

// writeConfigs gives each node the configuration of n1, with its own name and address.
func writeConfigs(hosts map[string]*host, config string) {
	for _, name := range []string{"n1", "n2", "n3"} {
		h := hosts[name]
		h.run(`echo "$1" >/etc/bucketdb/server.yaml`, strings.NewReplacer("id: n1", "id: "+name, ": 10.0.0.1:", ": "+h.address+":").Replace(config))
	}
}
