package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestHandoverKeepsWhatIsOpen(t *testing.T) {
	need.Root(t)
	n := startNode(t)
	eitherWay(t, func(t *testing.T, replace func(keptMount)) {
		bucket, bind := ownBucket(t, n), t.TempDir()
		m := keep(t, mount(t, n, bucket, "--versions"))
		sh(t, m.Dir, `mkdir dir gone below; echo -n old >dir/f; echo -n nameless >u; mkfifo fifo; mount -t tmpfs none below; : >below/x; mount --bind dir "$1"`, bind)
		t.Cleanup(func() { check(t, errors.Join(unix.Unmount(bind, 0), unix.Unmount(m.Dir+"/below", 0))) })
		unlinked, fifo, gone := openUntilEnd(t, m.Dir+"/u", os.O_RDWR|os.O_APPEND), openUntilEnd(t, m.Dir+"/fifo", os.O_RDWR), openUntilEnd(t, m.Dir+"/gone", 0)
		check(t, errors.Join(os.Remove(unlinked.Name()), os.Remove(fifo.Name()), os.Remove(gone.Name())))
		cli(t, n, "snapshot", "create", bucket, "s")
		cli(t, n, "bucket", "versioning", bucket, "on")
		check(t, os.WriteFile(m.Dir+"/dir/f", []byte("new"), 0o644))
		versions, _ := filepath.Glob(m.Dir + "/dir/.versions/f/*")
		if len(versions) != 1 {
			t.Fatalf("the versions are %q", versions)
		}
		files := map[*os.File]string{openUntilEnd(t, versions[0], 0): "old", openUntilEnd(t, m.Dir+"/.snapshots/s/dir/f", 0): "old", openUntilEnd(t, bind+"/f", 0): "new"}
		dirs := []*os.File{openUntilEnd(t, m.Dir+"/.snapshots/s/dir", 0), openUntilEnd(t, m.Dir+"/dir/.versions", 0), openUntilEnd(t, bind, 0)}
		check(t, os.WriteFile(m.Dir+"/mapped", []byte("before"), 0o644))
		mapping, err := unix.Mmap(int(openUntilEnd(t, m.Dir+"/mapped", os.O_RDWR).Fd()), 0, 6, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		check(t, err)
		defer unix.Munmap(mapping)

		replace(m)
		copy(mapping, "after!")
		check(t, unix.Msync(mapping, unix.MS_SYNC))
		sh(t, m.Dir, "ls -lR .snapshots .versions") // new nodes must not get the IDs of the old ones
		replace(m)

		writeText(t, unlinked, " still")
		check(t, unlinked.Sync())
		files[unlinked] = "nameless still"
		for f, want := range files {
			wantText(t, f, want)
		}
		for _, dir := range dirs {
			if names, err := dir.Readdirnames(0); err != nil || !slices.Equal(names, []string{"f"}) {
				t.Errorf("%s has %q: %v", dir.Name(), names, err)
			}
		}
		for _, f := range []*os.File{fifo, gone} {
			check(t, unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, new(unix.Statx_t)))
		}
		if stored := cli(t, n, "cat", bucket+"/mapped"); stored != "after!" || string(mapping) != stored {
			t.Errorf("the mapping has %q, and the cluster %q", mapping, stored)
		}
		if got := sh(t, m.Dir, "ls below; echo -n third >dir/f; cat dir/.versions/f/*; sync ."); got != "x\noldnew" {
			t.Errorf("the mount below and the versions are %q", got)
		}
		used, err := m.KeeperMemory()
		if t.Logf("the keeper takes %d KiB", used>>10); err != nil || used > 15<<20 && os.Getenv("BUCKETDB_RACE_BINARY") == "" {
			t.Errorf("that is too much: %v", err)
		}
	})
}

// The listing's position is a name that is gone by then.
func TestHandoverContinuesAListing(t *testing.T) {
	n := startNode(t)
	eitherWay(t, func(t *testing.T, replace func(keptMount)) {
		m := keep(t, mount(t, n, ownBucket(t, n)))
		want := strings.Fields(sh(t, m.Dir, "touch f{10..39}; ls"))
		dir, buf := openUntilEnd(t, m.Dir, 0), make([]byte, 300)
		var got []string
		for len(got) <= len(want) {
			size, err := unix.Getdents(int(dir.Fd()), buf)
			if check(t, err); size == 0 {
				break
			}
			_, _, got = unix.ParseDirent(buf[:size], -1, got)
			check(t, os.Remove(m.Dir+"/"+got[len(got)-1]))
			replace(m)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the listing has %q", got)
		}
	})
}

func TestListingOmitsItsOwnOutputAcrossHandovers(t *testing.T) {
	n := startNode(t)
	eitherWay(t, func(t *testing.T, replace func(keptMount)) {
		m := keep(t, mount(t, n, ownBucket(t, n)))
		want := strings.Fields(sh(t, m.Dir, "touch f{10..69}; ls"))
		dir, buf := openUntilEnd(t, m.Dir, 0), make([]byte, 1000)
		var got []string
		for len(got) <= len(want) {
			size, err := unix.Getdents(int(dir.Fd()), buf)
			if check(t, err); size == 0 {
				break
			}
			_, _, names := unix.ParseDirent(buf[:size], -1, nil)
			for i, name := range names {
				if i == len(names)-1 { // the successor adds a name before it has listed any
					replace(m)
				}
				check(t, os.Rename(m.Dir+"/"+name, m.Dir+"/seen_"+name))
			}
			got = append(got, names...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the listing has %q", got)
		}
		_, err := dir.Seek(0, 0)
		check(t, err)
		if names, err := dir.Readdirnames(0); err != nil || len(names) != len(want) {
			t.Errorf("after a rewind it has %q: %v", names, err)
		}
	})
}

func lockByte(f *os.File, cmd int, kind int16, at int64) error {
	for {
		if err := unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: kind, Start: at, Len: 1}); err != unix.EINTR {
			return err
		}
	}
}

func TestHandoverKeepsLocksAndWaiters(t *testing.T) {
	n := startNode(t)
	eitherWay(t, func(t *testing.T, replace func(keptMount)) {
		bucket := ownBucket(t, n)
		m, other := keep(t, mount(t, n, bucket)), mount(t, n, bucket)
		holder := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_RDWR)
		waiter, rival := openUntilEnd(t, m.Dir+"/f", os.O_RDWR), openUntilEnd(t, other.Dir+"/f", os.O_RDWR)
		check(t, errors.Join(lockByte(holder, unix.F_OFD_SETLK, unix.F_WRLCK, 0), unix.Flock(int(holder.Fd()), unix.LOCK_EX)))
		impatient := shell(t.Context(), m.Dir, "exec flock f true")
		check(t, impatient.Start())
		granted := make(chan error, 1)
		go func() { granted <- lockByte(waiter, unix.F_OFD_SETLKW, unix.F_WRLCK, 0) }()
		soon(t, "two waiters", func() bool { waiting, _ := n.Counter(t.Context(), "bucketdb_lock_waits"); return waiting == 2 })
		busy := openUntilEnd(t, m.Dir+"/cached", os.O_CREATE|os.O_RDWR)
		for range 40 { // so that the mount keeps them
			check(t, errors.Join(lockByte(busy, unix.F_OFD_SETLK, unix.F_WRLCK, 0), lockByte(busy, unix.F_OFD_SETLK, unix.F_WRLCK, 5),
				lockByte(busy, unix.F_OFD_SETLK, unix.F_UNLCK, 0), lockByte(busy, unix.F_OFD_SETLK, unix.F_RDLCK, 5)))
		}

		replace(m)
		replace(m)

		cached := openUntilEnd(t, other.Dir+"/cached", os.O_RDWR)
		check(t, errors.Join(lockByte(cached, unix.F_OFD_SETLKW, unix.F_WRLCK, 0), lockByte(cached, unix.F_OFD_SETLKW, unix.F_RDLCK, 5)))
		for i, err := range []error{lockByte(rival, unix.F_OFD_SETLK, unix.F_RDLCK, 0), unix.Flock(int(rival.Fd()), unix.LOCK_SH|unix.LOCK_NB),
			lockByte(cached, unix.F_OFD_SETLK, unix.F_WRLCK, 5)} {
			if err != unix.EAGAIN {
				t.Errorf("another mount asks for lock %d: %v", i, err)
			}
		}
		check(t, impatient.Process.Signal(syscall.SIGTERM))
		if wantFailure(t, "a waiter that got a signal", impatient.Wait(), "terminated"); len(granted) > 0 {
			t.Fatalf("the waiter has returned early: %v", <-granted)
		}
		writeText(t, holder, "done")
		check(t, errors.Join(holder.Close(), <-granted))
		wantText(t, waiter, "done")
	})
}

// The successor has never been asked for these inodes.
func TestHandoverLeavesNothingStale(t *testing.T) {
	n := startNode(t)
	bucket, c := ownBucket(t, n), client(t, n, api.ClientOptions{})
	m := keep(t, mount(t, n, bucket, "--cache-ttl=1h"))
	for _, name := range []string{"during", "after"} {
		sh(t, m.Dir, `mkdir $1; cd $1; echo -n old | tee open removed replaced; ls -l`, name)
		f := openUntilEnd(t, m.Dir+"/"+name+"/open", 0)
		if wantText(t, f, "old"); name == "after" {
			m.upgrade()
			sh(t, m.Dir, `ls -l after`)
			m.crash()
		} else {
			check(t, m.Pause())
		}
		file, err := c.Resolve(t.Context(), bucket, name+"/open")
		check(t, err)
		_, _, err = c.Write(t.Context(), file.ID, 0, strings.NewReader("new"), api.WriteOptions{})
		check(t, err)
		_, err = m.run(`export BUCKETDB_ENDPOINT=%s; "$1" rm %[2]s/removed && "$1" cp /etc/passwd bd://%[2]s/replaced`, n.URL(), bucket+"/"+name)
		if check(t, err); name == "during" {
			m.crash()
		}
		soon(t, "the changes to show", func() bool {
			text := make([]byte, 3)
			_, _ = f.ReadAt(text, 0)
			_, removed := os.Stat(m.Dir + "/" + name + "/removed")
			replaced, err := os.Stat(m.Dir + "/" + name + "/replaced")
			return string(text) == "new" && errors.Is(removed, os.ErrNotExist) && err == nil && replaced.Size() > 3
		})
	}
}

func TestUpgradeStoresBufferedAndQueuedData(t *testing.T) {
	n := startNode(t)
	bucket := ownBucket(t, n)
	m := keep(t, mount(t, n, bucket, "--writeback", "--overwrite-delay=30m"))
	sh(t, m.Dir, "echo -n before >f; sync .")
	f := openUntilEnd(t, m.Dir+"/f", os.O_RDWR)
	writeText(t, f, "aft")
	for i := range 50 {
		check(t, os.WriteFile(fmt.Sprint(m.Dir, "/q", i), []byte("x"), 0o644))
	}
	m.upgrade()
	writeText(t, f, "er!")
	check(t, errors.Join(f.Close(), m.Unmount()))
	if got := sh(t, mount(t, n, bucket).Dir, "cat f q*"); got != "after!"+strings.Repeat("x", 50) {
		t.Errorf("the files have %q", got)
	}
}

func TestUpgradeChangesOptionsOrSaysWhyNot(t *testing.T) {
	n, foreign, local := startNode(t), startNode(t), t.TempDir()
	bucket := ownBucket(t, n)
	cli(t, foreign, "mb", bucket)
	metrics, err := harness.FreeAddress()
	check(t, err)
	check(t, os.WriteFile(local+"/mount.yaml", []byte("uid: 4321\nhard: true\n"), 0o600))
	m := keep(t, mount(t, n, bucket, "--config", local+"/mount.yaml", "--metrics", metrics))
	check(t, os.Remove(local+"/mount.yaml"))
	f, worker := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_RDWR), m.Worker()
	for flags, cause := range map[string]string{
		"--endpoint " + foreign.URL(): "same cluster", "--read-only": "cannot change read-only", "--local-locks": "cannot change local-locks",
		"--direct-io": "mount again", "--memory 1M": "at least 128MiB", "--credentials-file /nowhere": "/nowhere", "--cache-size 1G": "needs --cache-dir",
		"--cache-dir " + m.Dir + "/c": "into the mount", "--ca-file " + f.Name(): "in the mount itself", "--keeper-dir " + local: "no keeper",
	} {
		wantFailure(t, flags, m.tryUpgrade(flags), cause)
	}
	check(t, n.Pause())
	wantFailure(t, "without the cluster", m.tryUpgrade("--op-timeout 1s"), "cannot start")
	check(t, n.Resume())
	if writeText(t, f, "one"); m.Worker() != worker {
		t.Error("a refused upgrade has replaced the process")
	}

	// The node moves, and the new program is deleted once it runs.
	check(t, errors.Join(f.Sync(), n.Stop()))
	n.API, err = harness.FreeAddress()
	check(t, errors.Join(err, n.Start(t.Context())))
	_, err = m.run(`cd %s && cp "$1" next && BUCKETDB_READ_ONLY=true ./next mount --upgrade %s --endpoint %s --cache-dir cache && rm next`, local, m.Dir, n.URL())
	check(t, err)
	m.crash()
	if program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", m.Worker())); program != local+"/next (deleted)" {
		t.Errorf("the worker runs %s", program)
	}
	writeText(t, f, "two")
	check(t, f.Sync())
	sh(t, m.Dir, `test $(stat -c %u f) = 4321; head -c 1M /dev/urandom >g; "$1" warmup g; test "$(du -sk "$2" | cut -f1)" -ge 1024`, bin(t), local+"/cache")
	soon(t, "the metrics", func() bool {
		crashes, _ := (&harness.Node{API: metrics}).Counter(t.Context(), "bucketdb_mount_crashes_total")
		return crashes == 1
	})
}

func TestUpgradeThatMustFlushIsRefusedWhileDataCannotBeStored(t *testing.T) {
	n := startNode(t)
	bucket := ownBucket(t, n)
	m := keep(t, mount(t, n, bucket, "--overwrite-delay=30m"))
	check(t, os.WriteFile(m.Dir+"/f", []byte("old"), 0o644))
	f, data, c := openUntilEnd(t, m.Dir+"/f", os.O_RDWR), bytes.Repeat([]byte("new!"), 1<<19), client(t, n, api.ClientOptions{})
	writeText(t, f, string(data))
	b, err := c.SetQuota(t.Context(), bucket, api.Quota{Bytes: 1 << 10})
	check(t, err)
	takeGrace(t, c, object.InodeID(b.Root))
	wantFailure(t, "an upgrade to another mode", m.tryUpgrade("--writeback"), "cannot store what programs have written")
	m.upgrade()
	_, err = c.SetQuota(t.Context(), bucket, api.Quota{})
	check(t, errors.Join(err, m.tryUpgrade("--writeback")))
	wantText(t, f, string(data))
}

// systemctl reload of a mount unit runs mount -o remount.
func TestRemountUpgradesIfSomethingDiffers(t *testing.T) {
	need.Root(t)
	n, m := mounted(t)
	next := filepath.Join(t.TempDir(), "bucketdb")
	sh(t, "/", `cp "$1" "$2"`, bin(t), next)
	for _, c := range []struct {
		program, options string
		upgrades         bool
	}{{bin(t), "noexec,relatime", false}, {next, "rw", true}, {next, "rw", false}, {next, "versions", true}, {next, "versions", false}} {
		before := m.Worker()
		if sh(t, "/", `"$1" bucketdb:box "$2" -o "remount,endpoint=$3,$4"`, c.program, m.Dir, n.URL(), c.options); m.Worker() != before != c.upgrades {
			t.Errorf("%+v does not hold", c)
		}
	}
}

func TestOnlyOwnerAndRootTakeAMountOver(t *testing.T) {
	need.Root(t)
	need.Command(t, "setpriv", "fusermount3")
	n, dir := startNode(t, "--allow-anonymous"), t.TempDir()
	sh(t, dir, `chmod 755 . ..; cp "$1" .; mkdir home home/m; chown -R 1000 home
		mount -t tmpfs none "$(mktemp -d -p .)"; cp -a /dev/fuse tmp*/; chmod 666 tmp*/fuse; trap 'umount -l tmp*' EXIT
		unshare --mount bash -euxc 'mount --bind tmp*/fuse /dev/fuse
			as() { setpriv --reuid $1 --regid $1 --clear-groups env HOME=$PWD/home "${@:2}"; }
			as 1000 ./bucketdb mount "$1" home/m --endpoint "$2" --background --log-file home/log; trap "umount -l home/m" EXIT
			as 1001 ./bucketdb mount --upgrade home/m 2>&1 | grep "only root and the mount.s owner"
			as 1000 ./bucketdb mount --upgrade home/m
			./bucketdb mount --upgrade home/m
			as 1000 ls home/m
			test "$(stat -c %u /proc/$(grep -o "pid=[0-9]*" home/log | tail -1 | cut -d= -f2))" = 1000' sh "$2" "$3"`, bin(t), ownBucket(t, n), n.URL())
}

func TestHandoverOfOtherKindsOfMounts(t *testing.T) {
	need.Root(t)
	n, first := mounted(t)
	sh(t, first.Dir, "mkdir d; head -c 1M /dev/urandom >d/f")
	cli(t, n, "snapshot", "create", "box", "s")
	want := sh(t, first.Dir, "cat d/f")
	covered := filepath.Join(t.TempDir(), "mnt")
	caching, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "box/d", covered, "--cache-dir", covered+"/cache")
	check(t, err)
	t.Cleanup(func() { check(t, caching.Detach()) })
	for _, m := range []*harness.Mount{mount(t, n, "box/.snapshots/s/d"), mount(t, n, "box/d", "--export"), mount(t, n, "box/d", "--direct-io", "--local-locks", "--read-only"),
		mountBy(t, harness.StartMountApart, n, "box/d"), caching} {
		kept := keep(t, m)
		f := openUntilEnd(t, m.Dir+"/f", 0)
		kept.upgrade()
		kept.crash()
		wantText(t, f, want)
	}
	if got := sh(t, covered, `"$1" warmup . >/dev/null; ls`, bin(t)); got != "f\n" {
		t.Errorf("the mount that covers its cache has %q", got)
	}
}

func TestHandoverOfARestrictedUser(t *testing.T) {
	n := startNode(t, "-require-auth")
	n.Root = rootOf(t, n)
	admin, keys := client(t, n, api.ClientOptions{Authorize: n.Root.Authorize()}), t.TempDir()
	cli(t, n, "mb", "box")
	check(t, errors.Join(admin.AddUser(t.Context(), "ana"), admin.Grant(t.Context(), "ana", api.Grant{Bucket: "box", Role: "write"})))
	_, err := admin.SetQuota(t.Context(), "box", api.Quota{Bytes: 4 << 20})
	check(t, err)
	key, err := admin.AddKey(t.Context(), "ana", "")
	check(t, errors.Join(err, os.WriteFile(keys+"/first", []byte(key.Text()), 0o600)))
	m := keep(t, mount(t, n, "box", "--credentials-file", keys+"/first", "--writeback"))
	f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_RDWR)
	writeText(t, f, "one ")
	check(t, errors.Join(lockByte(f, unix.F_OFD_SETLK, unix.F_WRLCK, 0), os.Remove(f.Name()), f.Sync()))
	m.crash()
	writeText(t, f, "two ")
	check(t, f.Sync())
	key, err = admin.AddKey(t.Context(), "ana", key.AccessKey) // which revokes the first
	check(t, errors.Join(err, os.WriteFile(keys+"/second", []byte(key.Text()), 0o600)))
	check(t, m.tryUpgrade("--credentials-file "+keys+"/second"))
	writeText(t, f, "three")
	check(t, f.Sync())
	wantText(t, f, "one two three")
	wantFailure(t, "a write beyond the quota", os.WriteFile(m.Dir+"/large", make([]byte, 8<<20), 0o644), "quota")
}
