//go:build systemd

package systemd

import "fmt"

// mountDisks mounts the machine's three disks at dirs, now and at each boot. A space is \040.
func mountDisks(m *machine, dirs ...string) {
	m.t.Helper()
	for i, dir := range dirs {
		m.run(fmt.Sprintf(`echo '/hardware/%d %s none bind,nofail,x-mount.mkdir 0 0' >>/etc/fstab`, i+1, dir))
	}
	m.run(`mount --all; systemctl daemon-reload`)
}

// killDisk makes every call on a disk fail from the next boot on. A FUSE mount without a server
// stands in for the dead filesystem.
func killDisk(m *machine, dir string) {
	m.t.Helper()
	m.run(`cat >/etc/systemd/system/dead-disk.service <<END
[Unit]
RequiresMountsFor=` + dir + `
Before=bucketdb.service bucketdb@1.service bucketdb@2.service bucketdb@3.service
[Service]
Type=oneshot
ExecStart=bash -c 'mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0,allow_other dead ` + dir + ` 3<>/dev/fuse'
[Install]
WantedBy=multi-user.target
END
systemctl enable dead-disk`)
}

// connectAndMount gives root a second connection as a user, and mounts with the line that it prints.
const connectAndMount = `bucketdb mb photos
bucketdb user add gallery --no-key
bucketdb grant gallery photos write
bucketdb invite client gallery | sed -n 's/^ *bucketdb connect //p' >token
bucketdb connect --dir /etc/gallery --from-file token | sed -n 's/^ *\(.* fuse.bucketdb .*\)/\1/p' >>/etc/fstab
mkdir /mnt/bucketdb
systemctl daemon-reload; systemctl start mnt-bucketdb.mount
head -c 9M /dev/urandom >original; cp original /mnt/bucketdb/photos/copy
`

func setupOfThreeNodesSurvivesADeadDisk(m *machine) {
	mountDisks(m, "/srv/disk1", "/srv/disk2", "/srv/disk3")
	m.run(`dpkg -i /dist/first.deb
bucketdb setup --address 127.0.0.1 --partitions 4 --disk /srv/disk1,/srv/disk2,/srv/disk3 --nodes 3
test ! -e /etc/systemd/system/bucketdb@.service
test -z "$(systemd-analyze verify bucketdb@1.service 2>&1)"
test $(pgrep -cu bucketdb) = 3
` + connectAndMount)
	m.reboot()
	m.run(`systemctl is-active bucketdb@{1,2,3}; cmp original /mnt/bucketdb/photos/copy`)
	m.run(`journalctl --boot=-1 --output=cat _PID=1 | grep -E '^(Unmounted mnt-bucketdb|Stopping bucketdb@)' | cut -d' ' -f1`,
		"Unmounted\nStopping\nStopping\nStopping\n")

	killDisk(m, "/srv/disk1")
	m.reboot()
	m.run(`fails ls /srv/disk1; fails systemctl is-active bucketdb@1
cmp original /mnt/bucketdb/photos/copy; cp original /mnt/bucketdb/photos/degraded`)

	m.run(`umount /mnt/bucketdb; dpkg --purge bucketdb; fails pgrep -u bucketdb
id bucketdb; test -s /etc/bucketdb/root.credentials
umount /srv/disk1; systemctl disable dead-disk; dpkg -i /dist/first.deb`, "Stopping bucketdb@3.service")
	m.reboot()
	m.run(`bucketdb health --nodes 3 --wait 2m; cmp original /mnt/bucketdb/photos/degraded`)
}

func setupWithoutDisksTakesOneLater(m *machine) {
	m.run(`dpkg -i /dist/first.deb; bucketdb setup --address 127.0.0.1 --partitions 4`)
	mountDisks(m, "/srv/disk1")
	m.run(`install -d -o bucketdb /srv/disk1/chunks
runuser -u bucketdb -- bucketdb disk add /srv/disk1/chunks --config /etc/bucketdb/server.yaml
test -s /srv/disk1/chunks/STORE.json`)
	m.reboot()
	m.run(`bucketdb health --nodes 1 --wait 2m; bucketdb disk list`, "/srv/disk1/chunks")
}

// Without a package, setup writes the unit. The paths are such that the drop-in must quote them.
func setupFromTheBareProgram(m *machine) {
	mountDisks(m, `/srv/fast\040100%`, `/home/disk\0402`, "/srv/disk-3")
	const setup = `bucketdb setup --address 127.0.0.1 --partitions 4 --metadata '/srv/fast 100%/metadata' --disk '/home/disk 2,/srv/disk-3'`
	m.run(`cp /dist/unpacked/bucketdb .; fails ./`+setup+` 2>&1; test ! -e /etc/bucketdb`, "install bucketdb /usr/local/bin/")
	m.run(`install bucketdb /usr/local/bin/; ln -s /usr/local/bin/bucketdb /sbin/umount.fuse.bucketdb
old=/etc/systemd/system/bucketdb.service.d/10-setup.conf
install -D /dev/null $old; fails `+setup+` 2>&1; test ! -e /etc/bucketdb; rm $old`, "left from an earlier setup")
	m.run(setup + `
test -z "$(systemd-analyze verify bucketdb.service 2>&1)"
` + connectAndMount)
	m.reboot()
	m.run(`cmp original /mnt/bucketdb/photos/copy; systemctl show --property=After bucketdb`, "x2d3.mount")

	// Setup reports why a node does not start, and can be repeated once that is fixed.
	m.run(`umount /mnt/bucketdb; systemctl stop bucketdb
echo 'misspelled: 1' >>/etc/bucketdb/server.yaml; fails bucketdb setup 2>&1
sed -i /^misspelled/d /etc/bucketdb/server.yaml; bucketdb setup`, "bucketdb.service keeps restarting", "misspelled")

	killDisk(m, "/srv/disk-3")
	m.reboot()
	m.run(`fails ls /srv/disk-3; cp original /mnt/bucketdb/photos/degraded`)

	// Without its metadata disk the node does not start, and writes nothing in the disk's place.
	m.run(`sed -i 's|^/hardware/1 |/proc/missing |' /etc/fstab`)
	m.reboot()
	m.run(`fails pgrep -u bucketdb; test -z "$(ls -A '/srv/fast 100%')"; journalctl --boot -u bucketdb`, "Dependency failed")
}
