//go:build guest

package integration

import (
	"path/filepath"
	"testing"
)

// systemd is the first process of namespaces of its own, and has no units but the packaged one.
func TestSystemdReloadsTheMountUnit(t *testing.T) {
	n := hostNode(t)
	cli(t, n, "mb", "photos")
	unit, err := filepath.Abs("../cmd/bucketdb/internal/service/units/mnt-photos.mount")
	check(t, err)
	const boot = `mount -t tmpfs run /run; mount -t tmpfs bin /usr/local; umount /sys/fs/cgroup; mount -t cgroup2 cgroup /sys/fs/cgroup
container=test SYSTEMD_UNIT_PATH=$PWD/units SYSTEMD_GENERATOR_PATH=/nowhere exec /usr/lib/systemd/systemd --unit=idle.target`
	const operate = `worker() { pgrep -nf '^[^ ]*bucketdb mount --worker'; }
install -D "$1" /usr/local/bin/bucketdb
systemctl start mnt-photos.mount
exec 3>/mnt/photos/log; echo started >&3
install "$1" /usr/local/bin/bucketdb; test ! /proc/$(worker)/exe -ef /usr/local/bin/bucketdb
systemctl reload mnt-photos.mount; test /proc/$(worker)/exe -ef /usr/local/bin/bucketdb
echo reloaded >&3
kill -KILL $(worker); stat -f /mnt/photos
echo restarted >&3; exec 3>&-
systemctl is-active mnt-photos.mount; systemctl stop mnt-photos.mount
test ! -e /mnt/photos/log`
	sh(t, t.TempDir(), `mkdir units; sed "s|http://127.0.0.1:9080|$2|" "$1" >units/mnt-photos.mount; echo '[Unit]' >units/idle.target
echo $$ >$(mktemp -d -p /sys/fs/cgroup)/cgroup.procs
unshare --pid --uts --cgroup --mount-proc --kill-child bash -ec "$3" &
trap "kill -KILL $!" EXIT
inside() { nsenter --mount --pid --target "$(pgrep -P $!)" "$@"; }
until inside systemctl is-active idle.target; do test $SECONDS -lt 180; done
inside bash -euxc "$4" bash "$5"`, unit, n.URL(), boot, operate, bin(t))
	if got := cli(t, n, "cat", "photos/log"); got != "started\nreloaded\nrestarted\n" {
		t.Errorf("the file has %q", got)
	}
}
