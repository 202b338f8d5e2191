package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestEcosystemSetupFromThePrintedCommands takes three machines and a client from the binary to rsync onto
// a mount over TLS. After the first command, it types only what a command has printed.
func TestEcosystemSetupFromThePrintedCommands(t *testing.T) {
	need.Command(t, "rsync", "mount.fuse3", "aws", "rclone")
	hosts := newHosts(t, "n1", "n2", "n3", "client")
	n1, client := hosts["n1"], hosts["client"]
	out := n1.setUp("bucketdb setup")
	joins := printed(out, `bucketdb setup --join .*`)
	if len(joins) != 2 {
		t.Fatalf("want two tokens in:\n%s", out)
	}
	hosts["n2"].setUp(joins[0])
	hosts["n3"].setUp(joins[1])
	invitation := n1.run(strings.Join(printed(out, `bucketdb (?:health|mb|user|grant|invite) .*`), "\n"))
	connected := client.run(regexp.MustCompile(`(?m)^bucketdb connect .*`).FindString(invitation))
	wantWords(t, client.run(strings.Join(printed(connected, `(?:bucketdb ls|mkdir|bucketdb mount).*`), "\n")), "files")
	client.run(`mkdir -p tree/sub; head -c 3000000 /dev/urandom >tree/large; echo small >tree/sub/small
rsync -a tree /mnt/bucketdb/files/; bucketdb umount /mnt/bucketdb`)

	settings := connected[strings.Index(connected, "[profile bucketdb]")-2:]
	aws, rclone, _ := strings.Cut(settings, "  [bucketdb]")
	client.run(`secret=$(sed -n 's/^secret_key = //p' ~/.config/bucketdb/client.credentials); mkdir -p ~/.aws ~/.config/rclone
echo "${1/SECRET-KEY/$secret}" >~/.aws/config; echo "${2/SECRET-KEY/$secret}" >~/.config/rclone/rclone.conf`,
		strings.Join(printed(aws, ".*"), "\n"), "[bucketdb]\n"+strings.Join(printed(rclone, ".*"), "\n"))
	for _, program := range []string{"aws", "rclone"} {
		command := regexp.MustCompile(program + `\s[^']*`).FindString(connected[strings.Index(connected, "For '"+program):])
		wantWords(t, client.run(strings.ReplaceAll(command, "\n", " ")), "files")
	}

	wantWords(t, n1.run("bucketdb user limits --json"), `"buckets":0`, `"public":false`, `"requests_per_second":5000`)
	n1.stop()
	client.run(`echo "$1" >>/etc/fstab; mount /mnt/bucketdb; diff -r tree /mnt/bucketdb/files/tree
echo more >/mnt/bucketdb/files/more; umount /mnt/bucketdb`, printed(connected, `bucketdb /mnt/.*`)[0])

	replaceAuthority(client, hosts["n2"], hosts["n3"])

	// Without its store, the first machine must not create a second cluster.
	n1.refuses("rm -r /var/lib/bucketdb/*; bucketdb server --config /etc/bucketdb/server.yaml", "join only itself")
}

// replaceAuthority follows docs/operate/security.md under a mount, which has to connect again afterwards.
func replaceAuthority(client *host, nodes ...*host) {
	client.run("mount /mnt/bucketdb; cp ~/.config/bucketdb/ca.crt old.crt; bucketdb cert --dir new; cat new/ca.crt >>~/.config/bucketdb/ca.crt")
	for _, n := range nodes {
		n.run("cat new/ca.crt >>/etc/bucketdb/authority/ca.crt; cat new/ca.key >/etc/bucketdb/authority/ca.key")
		n.run("bucketdb health --endpoint https://$1:9080 --ca-file new/ca.crt --wait 5m; cat new/ca.crt >/etc/bucketdb/authority/ca.crt", n.address)
		client.refuses("bucketdb health --ca-file old.crt --endpoint https://"+n.address+":9080", "cannot verify")
	}
	client.run("cat new/ca.crt >~/.config/bucketdb/ca.crt")
	for _, n := range nodes {
		n.stop()
		n.start("bucketdb server --config /etc/bucketdb/server.yaml &")
	}
	nodes[0].run("bucketdb health --endpoint https://$1:9080,https://$2:9080 --wait 5m", nodes[0].address, nodes[1].address)
	client.run("echo later >/mnt/bucketdb/files/later; umount /mnt/bucketdb; bucketdb cat files/later")
}

// snapshotOfFiles prints the name, the mode and the content's hash of everything that setup writes.
const snapshotOfFiles = `find /etc/bucketdb /var/lib/bucketdb ~/.config -name metadata -prune -o -name chunks -prune -o \
	-printf '%p %m ' -type f -exec sha256sum {} \; 2>/dev/null || true`

func TestSetupChecksFirstAndOverwritesNothing(t *testing.T) {
	hosts := newHosts(t, "n1", "n2", "n3")
	n1, n2, n3 := hosts["n1"], hosts["n2"], hosts["n3"]
	unchanged := func(h *host, do func()) {
		t.Helper()
		before := h.run(snapshotOfFiles)
		do()
		if after := h.run(snapshotOfFiles); after != before {
			t.Errorf("the files of %s have changed from\n%s\nto\n%s", h.name, before, after)
		}
	}
	n1.run("mkdir -p /mnt/{a,b,c,used/bucketdb/chunks/x}; for d in a b c; do mount -t tmpfs -o size=4g tmpfs /mnt/$d; done; mkdir /mnt/a/sub")
	unchanged(n1, func() {
		wantWords(t, n1.run("bucketdb setup --dry-run"), "10.0.0.1:9080", "nothing was changed")
		n1.refuses("bucketdb setup --join ''", "give one token")
		n1.refuses("bucketdb setup --disk /mnt/missing", "neither formats nor mounts")
		n1.refuses("bucketdb setup --disk /mnt/used", "not empty")
		n1.refuses("mkdir -p /mnt/other/bucketdb/data; bucketdb setup --disk /mnt/other", "not empty")
		n1.refuses("bucketdb setup --disk /mnt/a,/mnt/a/sub", "same device")
		n1.refuses("bucketdb setup --disk /mnt/a,/mnt/b,/mnt/c", "--nodes 3", "three copies", "memory")
		n1.refuses("bucketdb setup --disk /mnt/a,/mnt/b --nodes 3", "cannot run 3 nodes")
		n1.refuses("bucketdb setup --disk /mnt/b --metadata /mnt/b", "overlap")
		n1.refuses("bucketdb setup --s3-port 9080", "in use")
		n1.refuses("bucketdb setup --address 10.0.0.2", "an address of this machine")
		n1.refuses("ip addr add 10.0.1.1/24 dev eth0; trap 'ip addr del 10.0.1.1/24 dev eth0' EXIT; bucketdb setup", "2 addresses")
	})
	n3.run("mkdir /etc/bucketdb; echo 'id: mine' >/etc/bucketdb/server.yaml")
	unchanged(n3, func() { n3.refuses("bucketdb setup", "setup did not create") })
	n3.run("rm /etc/bucketdb/server.yaml")

	joins := printed(n1.setUp("bucketdb setup"), `bucketdb setup --join .*`)
	unchanged(n1, func() {
		n1.run("bucketdb setup")
		n1.refuses("bucketdb setup --disk /mnt/a", "overwrites no configuration")
		n1.refuses(joins[0], "cannot join")
	})
	n1.stop()
	n1.run("bucketdb encryption-key >keys; echo \"encryption-key-file: $PWD/keys\" >>/etc/bucketdb/server.yaml")
	n1.setUp("bucketdb setup")
	unchanged(n2, func() {
		n2.run(joins[0] + " --dry-run")
		n2.refuses(joins[0]+" --id n1", "already has a node named n1")
	})
	n2.setUp(fmt.Sprintf(`odd='/mnt/a: #b ü'; mkdir "$odd"; echo %s | bucketdb setup --join-file - --disk "$odd"`, joins[0]))
	n2.run("cmp keys /etc/bucketdb/encryption.keys; test -d /mnt/a:*/bucketdb/chunks/quarantine")
	unchanged(n2, func() { n2.run(joins[0] + "; bucketdb setup") })
	unchanged(n3, func() { n3.refuses(joins[0], "already been used") })

	// A joiner that was interrupted after it had bound its token repeats that, although its name is taken by now.
	n2.run(`rm -r /etc/bucketdb/{authority,server.yaml}; sed -i 's/"ready"/"planned"/' /etc/bucketdb/setup.json`)
	n2.refuses("bucketdb setup", "with its token")
	n2.run(joins[0] + "; bucketdb health --nodes 2 --wait 5m; grep -q encryption-key-file /etc/bucketdb/server.yaml")

	invitation := n1.run("bucketdb user add ana --no-key; bucketdb invite client ana 2>/dev/null")
	wantWords(t, n3.run("mkdir -p /mnt/bucketdb/chunks; "+invitation), "bucketdb mount /mnt/bucketdb2 ")

	n1.run(`printf 'access_key = root\nsecret_key = another-secret-of-root\n' >/etc/bucketdb/root.credentials; kill -HUP $(cat /run/nodes)`)
	eventually(t, "root's new key", func() bool { _, err := n1.try("bucketdb user list"); return err == nil })
	unchanged(n3, func() { n3.refuses(joins[1], "has been revoked") })
}

// A founder is killed at ever later moments, until a run succeeds. It must have created one cluster.
func TestSetupResumesAfterAKill(t *testing.T) {
	n1 := newHosts(t, "n1")["n1"]
	n1.run(`for ms in 5 10 20 30 45 60 80 100 130 170 220 300 400 550 750; do
	timeout --foreground -s KILL "$(printf '0.%03d' $ms)" bucketdb setup >/dev/null 2>&1 || [[ $? =~ ^(124|137)$ ]]
	while pgrep -x bucketdb >/dev/null; do sleep 0.02; done
done`)
	n1.setUp("bucketdb setup")
	n1.run("bucketdb mb box")
	n1.stop()
	// Timing may have spared the latest moment, between the founding and its record.
	n1.run(`sed -i 's/"ready"/"configured"/' /etc/bucketdb/setup.json`)
	wantWords(t, n1.setUp("bucketdb setup"), "Creating the cluster", "bucketdb setup --join")
	wantWords(t, n1.run("bucketdb ls"), "box")
}
