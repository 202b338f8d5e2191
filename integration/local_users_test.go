package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

func TestDefaultNodeServesOnlyItsOwnUserAndRoot(t *testing.T) {
	need.Root(t)
	need.Command(t, "setpriv", "curl")
	at := addresses(t, 4)
	out := sh(t, t.TempDir(), `chmod 755 . ..; cp "$1" .; mkdir a b; chown 1000 a; chown 1001 b
as() { setpriv --reuid $1 --regid $1 --clear-groups env HOME=/nonexistent "${@:2}"; }
node() { exec setpriv --reuid $1 --regid $1 --clear-groups ./bucketdb server -partitions 2 -metadata $2/m -storage $2/c "${@:3}" >$2.log 2>&1; }
status() { as $1 curl -qs -o /dev/null -w '%{http_code} ' "${@:2}"; }
trap 'kill $(jobs -p); wait' EXIT
export BUCKETDB_ENDPOINT=http://$2
node 1000 a -id a -api $2 -http $3 &
as 1001 ./bucketdb health --wait 1m >/dev/null
as 1000 ./bucketdb mb box >/dev/null
key=$(sed -n 's/^access_key = //p' a/m/root.credentials) secret=$(sed -n 's/^secret_key = //p' a/m/root.credentials)
status 1000 http://$2/users; status 0 http://$2/users; status 1001 http://$2/users; status 1001 -u $key:$secret http://$2/users
as 1001 ./bucketdb ls 2>&1 || true
echo "secrets in the log: $(grep -c $secret a.log)"

node 1001 b -id b -api $4 -http $5 -join $3 &
until [[ $(./bucketdb health --endpoint http://$4 2>&1) = *"belongs to user 1000"* ]]; do test $SECONDS -lt 120; sleep 0.05; done
echo "nodes: $(./bucketdb cluster nodes | grep -c ' up ')"`, append([]string{bin(t)}, at...)...)
	wantWords(t, out, "200 200 401 200", "belongs to user 1001", "--credentials-file", "secrets in the log: 0", "nodes: 1")
}

func TestMemberFoundsNoClusterOnEmptyDirectories(t *testing.T) {
	for flag, name := range map[string]string{"--cluster-secret-file": "cluster.secret", "--config": "server.yaml"} {
		t.Run(name, func(t *testing.T) {
			settings := t.TempDir()
			check(t, os.WriteFile(filepath.Join(settings, "server.yaml"), []byte("zone: a\n"), 0o600))
			n := newNode(t, flag, filepath.Join(settings, name))
			n.Peer = addresses(t, 1)[0]
			check(t, n.Start(t.Context()))
			cli(t, n, "mb", "box")
			check(t, n.Stop())

			sh(t, n.Dir, "mkdir unmounted; mv metadata chunks unmounted")
			args := n.Command().Args[2:]
			wantWords(t, refused(t, args...), "node n1 belongs to a cluster", "mount its disks", "--join")
			sh(t, n.Dir, "test ! -e metadata; mv unmounted/* .")
			check(t, n.Start(t.Context()))
			wantWords(t, cli(t, n, "ls"), "box")
			check(t, n.Stop())

			// The error names the file that stands in the way of a new cluster.
			sh(t, n.Dir, "rm -r metadata chunks")
			_, advice, _ := strings.Cut(refused(t, args...), "remove ")
			check(t, os.Remove(strings.Fields(advice)[0]))
			check(t, n.Start(t.Context()))
		})
	}
}

func TestFirstNodeWithoutSettingsFoundsNoSecondCluster(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", filepath.Join(t.TempDir(), "not", "yet"))
	first, second, peers := newNode(t), newNode(t), addresses(t, 2)
	first.Peer = peers[0]
	second.ID, second.Peer, second.Join = "n2", peers[1], peers[:1]
	check(t, first.Start(t.Context()))
	check(t, second.Start(t.Context()))
	check(t, first.Stop())
	sh(t, first.Dir, "mkdir unmounted; mv metadata chunks unmounted")
	wantWords(t, refused(t, first.Command().Args[2:]...), "node n1 belongs to a cluster", "not/yet/bucketdb/n1-")
}

// In a mount namespace of the test's own, /dev/fuse is for everybody, as on most machines.
func TestRunGivesANormalUserAWritableMount(t *testing.T) {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "curl", "unshare", "ip", "setpriv", "fusermount3")
	root, err := harness.Root()
	check(t, err)
	const user = `scripts/run.sh >said 2>&1 &
trap 'kill %1; wait' EXIT
until grep -qs Ctrl-C said; do kill -0 %1; sleep 0.05; done
sed '1,/^Try/d; /^Ctrl-C/,$d' said | bash -e
bin/bucketdb mb other
cp -a scripts mnt/other/
diff -r scripts mnt/other/scripts`
	out := sh(t, root, `timeout 5m unshare --net --mount bash -euo pipefail -c 'ip link set lo up
mount -t tmpfs -o dev tmpfs /mnt; install -D "$1" /mnt/bin/bucketdb; cp -r scripts README.md /mnt; cd /mnt; chown -R 65534:65534 .
mknod -m 666 fuse c 10 229; mount --bind fuse /dev/fuse
HOME=/mnt BUCKETDB_PARTITIONS=4 setpriv --reuid 65534 --regid 65534 --clear-groups bash -euc "$2"' sh "$@"`, bin(t), user)
	wantWords(t, out, "# BucketDB")
}
