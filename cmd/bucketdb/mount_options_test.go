//go:build linux

package main

import (
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

func TestFromMount(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		// By way of mount.fuse3(8), and linked as /sbin/mount.fuse.bucketdb.
		{"bucketdb /mnt -o rw,dev,suid", "mount --background -o rw,dev,suid -- /mnt"},
		{"bucketdb:a/b /mnt -o ro", "mount --background -o ro -- a/b /mnt"},
		{"box /mnt -n -s -v -o ro -t fuse.bucketdb", "mount --background -o ro -- box /mnt"},
		// What people type.
		{"ls /mnt -o x", "ls /mnt -o x"},
		{"lss /mnt", "lss /mnt"},
		{"lss mnt -o x", "lss mnt -o x"},
		{"lss /mnt -o", "lss /mnt -o"},
		{"lss /mnt -r -o x", "lss /mnt -r -o x"},
		{"-id n1 -api x", "-id n1 -api x"},
	} {
		if got := fromMount(newRoot(streams{}, noEnv), strings.Fields(c.in)); !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%q became %q, not %q", c.in, strings.Join(got, " "), c.want)
		}
	}
}

func TestMountOptions(t *testing.T) {
	a := &app{env: noEnv}
	c := a.mountCommand()
	if err := c.ParseFlags([]string{"-o", "ro,noauto,_netdev,x-systemd.automount,endpoint=http://a:1,endpoint=http://b:2,allow_other", "-o", "cache_ttl=5s,uid-map=1000:0"}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"read-only": "true", "allow-other": "true", "cache-ttl": "5s", "no-exec": "false", "uid-map": "[1000:0]"} {
		if got := c.Flags().Lookup(name).Value.String(); got != want {
			t.Errorf("--%s is %s, not %s", name, got, want)
		}
	}
	if !slices.Equal(a.endpoints, []string{"http://a:1", "http://b:2"}) {
		t.Errorf("endpoints %q", a.endpoints)
	}
	for line, says := range map[string]string{
		"mount -o nonsense /mnt":            `no option "nonsense"`,
		"mount -o endpoint /mnt":            "needs a value",
		"mount -o cache_ttl=x /mnt":         "cache_ttl=x",
		"mount -o options=ro /mnt":          "no option",
		"mount --hard --op-timeout 1s /mnt": "hard",
		"mount -o cache_size=1G /mnt":       "--cache-dir",
		"mount -o uid=no-such-user /mnt":    "--uid",
		"mount -o gid=-1 /mnt":              "--gid",
		"mount --uid-map 1 /mnt":            "LOCAL:STORED",
		"mount --gid-map 1:2:3:4 /mnt":      "LOCAL:STORED",
		"mount --uid-map 1:-2 /mnt":         "LOCAL:STORED",
		"mount --metrics 0.0.0.0:1 /mnt":    "loopback address",
		"mount --metrics 1 /mnt":            "loopback address",
	} {
		if code, _, errs := try(t, noEnv, strings.Fields(line)...); code != exitUsage || !strings.Contains(errs, says) {
			t.Errorf("%q: exit %d, %s\nwant in it: %s", line, code, errs, says)
		}
	}
}

func TestGenericMountOptions(t *testing.T) {
	t.Parallel()
	c := (&app{env: noEnv}).mountCommand()
	if err := c.ParseFlags([]string{"-o", "rw,strictatime,sync,dirsync,nosymfollow,uid=root,gid=100,noexec,exec,X-mount.mkdir,iversion,silent"}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"strict-atime": "true", "sync": "true", "no-symfollow": "true", "uid": "root", "gid": "100", "no-exec": "false"} {
		if got := c.Flags().Lookup(name).Value.String(); got != want {
			t.Errorf("--%s is %s, not %s", name, got, want)
		}
	}
	if c.Flags().Changed("read-only") {
		t.Error("the rw that mount(8) adds would override the settings file")
	}
	o, err := (&mountFlags{owner: "root", group: "100", sync: true, strictAtime: true}).options([]string{"/mnt"})
	if err != nil || *o.Owner != 0 || *o.Group != 100 || !o.Sync || !o.StrictAtime {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestFromUmount(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"/sbin/umount.fuse.bucketdb /mnt -n -t fuse.bucketdb": "umount -- /mnt",
		"umount.fuse.bucketdb /mnt -l":                        "umount --lazy -- /mnt",
		"umount.fuse.bucketdb /mnt -l -f":                     "umount --lazy --force -- /mnt",
		"bucketdb ls -l":                                      "ls -l",
	} {
		if got := strings.Join(fromUmount(strings.Fields(in)), " "); got != want {
			t.Errorf("%q became %q, not %q", in, got, want)
		}
	}
}

func TestIDMap(t *testing.T) {
	m, err := idMap("uid-map", []string{"1000:0", "100000:5:65536"})
	if want := (fs.IDMap{{Local: 1000, Stored: 0, Count: 1}, {Local: 100000, Stored: 5, Count: 65536}}); err != nil || !slices.Equal(m, want) {
		t.Errorf("%v, %v", m, err)
	}
}

// systemd starts a mount's helper without HOME.
func TestLogFileWithoutHome(t *testing.T) {
	t.Setenv("HOME", "")
	t.Setenv("XDG_CACHE_HOME", "")
	me, err := user.Current()
	if err != nil {
		need.Skip(t, "this user has no home: %v", err)
	}
	if dir, err := cacheDir(); err != nil || dir != filepath.Join(me.HomeDir, ".cache") {
		t.Errorf("%q, %v", dir, err)
	}
}
