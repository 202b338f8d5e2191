//go:build systemd

package systemd

// byHand configures a node without setup, which systemd then runs as a dynamic user. The mount's line
// names no credentials: its helper must find root's, although systemd gives it no HOME.
const byHand = `mkdir -p /etc/bucketdb /mnt/photos ~/.config/bucketdb
(umask 077; printf 'access_key = root\nsecret_key = not-a-real-secret-0123456789\n' >~/.config/bucketdb/credentials)
printf 'id: n1\napi: 0.0.0.0:9080\n' >/etc/bucketdb/server.yaml
mkdir -p /etc/systemd/system/bucketdb.service.d
cat >/etc/systemd/system/bucketdb.service.d/root.conf <<END
[Service]
Environment=BUCKETDB_ROOT_USER=root BUCKETDB_ROOT_PASSWORD=not-a-real-secret-0123456789
END
echo 'bucketdb:photos /mnt/photos fuse.bucketdb writeback,allow_other,_netdev,nofail,x-systemd.after=bucketdb.target 0 0' >>/etc/fstab
systemctl daemon-reload
systemctl enable --now bucketdb
bucketdb mb photos
systemctl start mnt-photos.mount
echo lake >/mnt/photos/first
`

// upgradeUnderOpenFile runs a command that replaces the program. The node and the mount go on with
// the old one until they are told otherwise, and a file stays open through all of it.
func upgradeUnderOpenFile(m *machine, command string) {
	m.t.Helper()
	m.run(`node=$(pid bucketdb) mount=$(worker)
exec 3>/mnt/photos/log; echo before >&3
`+command+` 3>&-
test $(pid bucketdb) = $node; test $(worker) = $mount
test ! /proc/$node/exe -ef /usr/bin/bucketdb; test ! /proc/$mount/exe -ef /usr/bin/bucketdb
systemctl restart bucketdb; test /proc/$(pid bucketdb)/exe -ef /usr/bin/bucketdb
systemctl reload mnt-photos.mount; test /proc/$(worker)/exe -ef /usr/bin/bucketdb
echo after >&3; exec 3>&-
umount /mnt/photos
bucketdb cat photos/log`, "nothing was restarted", "before\nafter\n")
}

func debFromInstallToPurge(m *machine) {
	m.run(`dpkg --purge fuse3`) // the package's own helpers must suffice
	m.run(`dpkg -i /dist/first.deb
fails pgrep bucketdb; fails systemctl is-enabled bucketdb
test -z "$(systemd-analyze verify bucketdb.service bucketdb@1.service 2>&1)"`, "nothing was started")
	m.run(byHand)

	m.run(`node=$(pid bucketdb); systemctl reload bucketdb; test $(pid bucketdb) = $node`)
	m.await(`journalctl -u bucketdb | grep 'after SIGHUP'`)

	// The mount has queued changes when the machine goes down, so it must end before the node does.
	m.run(`mkdir /mnt/photos/queued; touch /mnt/photos/queued/{1..200}`)
	m.reboot()
	m.run(`systemctl is-active bucketdb mnt-photos.mount
test $(ls /mnt/photos/queued | wc -l) = 200
cat /mnt/photos/first`, "lake")
	m.run(`journalctl --boot=-1 --output=cat _PID=1 | grep -E '^(Unmounted mnt-photos|Stopping bucketdb.service)' | cut -d' ' -f1`, "Unmounted\nStopping\n")

	// needrestart runs after apt, and on Ubuntu restarts services without asking.
	upgradeUnderOpenFile(m, `{ dpkg -i /dist/second.deb; needrestart -r a -l; }`)

	m.run(`mount /mnt/photos; echo queued >/mnt/photos/last
fails dpkg --remove bucketdb 2>&1; systemctl is-active bucketdb; test -x /usr/bin/bucketdb
umount /mnt/photos`, "Unmount them")
	m.run(`dpkg --remove bucketdb; fails pgrep bucketdb; test ! -e /usr/bin/bucketdb`, "Stopping bucketdb.service", "remove its line")
	m.run(`sums() { find /etc/bucketdb /var/lib/bucketdb/ -type f -exec sha256sum {} + | sort; }
sums >before; grep -q /var/lib/bucketdb/metadata before
dpkg --purge bucketdb
sums | cmp - before
dpkg -i /dist/first.deb`)
	m.reboot()
	m.run(`cat /mnt/photos/first /mnt/photos/last`, "lake\nqueued")
}

// The package leaves a program and a unit alone that were installed by hand, and says so.
func debOverManualInstallation(m *machine) {
	m.run(`install /dist/unpacked/bucketdb /usr/local/bin/
install -m 644 /dist/unpacked/systemd/bucketdb.service /etc/systemd/system/
ln -s /usr/local/bin/bucketdb /sbin/mount.fuse.bucketdb
ln -s /usr/local/bin/bucketdb /sbin/umount.fuse.bucketdb
` + byHand)
	m.run(`node=$(pid bucketdb)
dpkg -i /dist/first.deb
test $(readlink /sbin/umount.fuse.bucketdb) = /usr/bin/bucketdb
umount /mnt/photos; mount /mnt/photos
dpkg --purge bucketdb
test $(pid bucketdb) = $node
cat /mnt/photos/first`, "/usr/local/bin/bucketdb hides", "/etc/systemd/system/bucketdb.service overrides", "ln -s /usr/local/bin/bucketdb /sbin/umount", "lake")

	// With the warnings' commands, the machine runs only the package's program.
	m.run(`dpkg -i /dist/first.deb
ln -sf /usr/bin/bucketdb /usr/local/bin/
rm /etc/systemd/system/bucketdb.service && systemctl daemon-reload
systemctl reenable bucketdb`)
	m.reboot()
	m.run(`test /proc/$(pid bucketdb)/exe -ef /usr/bin/bucketdb; cat /mnt/photos/first
dpkg -i /dist/second.deb >said; fails grep Warning said`, "lake")
}

// Debian's rpm knows of no installed package, so it cannot check dependencies.
func rpmFromInstallToErase(m *machine) {
	m.run(`rpm --install --nodeps /dist/first.rpm; fails pgrep bucketdb; rpm --verify --nodeps bucketdb`, "nothing was started")
	m.run(byHand)
	upgradeUnderOpenFile(m, `rpm --upgrade --nodeps /dist/second.rpm`)
	m.run(`mount /mnt/photos; fails rpm --erase bucketdb 2>&1; systemctl is-active bucketdb; umount /mnt/photos`, "Unmount them")
	m.run(`rpm --erase bucketdb; fails pgrep bucketdb; test ! -e /usr/bin/bucketdb`, "Stopping bucketdb.service")
	m.run(`rpm --install --nodeps /dist/first.rpm; systemctl start bucketdb; bucketdb cat photos/first`, "lake")
}
