package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// overlayLower makes the lower layer.
const overlayLower = `
mkdir -p gone/deep emptied/sub moved/sub kept
for f in edit chmod remove rename over linked gone/deep/f emptied/f emptied/sub/f moved/f moved/sub/f kept/a kept/b; do echo $f > $f; done
head -c 3000000 /dev/zero | tr '\0' x > large; ln -s edit symlink; mkfifo fifo`

// overlayChanges copies up, removes, renames and hides what the lower layer has.
const overlayChanges = `
echo more >> edit; echo end >> large; chmod 600 chmod fifo; chown -h 7:8 chmod symlink; ln linked second
rm remove; rm -r gone
mv rename renamed; echo again > rename; mv rename kept/a; mv over kept/b; mv kept/b over
rm -r emptied; mkdir emptied; echo new > emptied/new
mv moved kept/moved; rm kept/moved/sub/f; mkdir moved; mv moved gone
for i in $(seq 20); do mkdir -p new/$i; echo $i > new/$i/f; mv new/$i/f new/$i/g; done; rm -r new/1*`

// overlayTree prints names, attributes and contents.
const overlayTree = `find . -printf '%p %y %m %U:%G %l\n' | sort; find . -type f | sort | xargs md5sum`

// mountOverlay mounts an overlay whose upper and work directories are in dir.
func mountOverlay(t *testing.T, lower, dir, options string) (merged string, unmount func()) {
	t.Helper()
	merged = t.TempDir()
	sh(t, dir, "mkdir -p upper work")
	err := unix.Mount("overlay", merged, "overlay", 0, "lowerdir="+lower+",upperdir="+dir+"/upper,workdir="+dir+"/work,"+options)
	if errors.Is(err, unix.ENODEV) {
		need.Skip(t, "the kernel has no overlayfs")
	}
	check(t, err)
	t.Cleanup(func() { _ = unix.Unmount(merged, unix.MNT_DETACH) }) // if the test has failed
	return merged, func() { check(t, unix.Unmount(merged, 0)) }
}

func TestMountIsTheUpperDirectoryOfAnOverlay(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	n, lower, plain := startNode(t), t.TempDir(), t.TempDir()
	sh(t, lower, overlayLower)
	want := sh(t, plain, overlayLower+overlayChanges+"\n"+overlayTree)
	_, want, _ = strings.Cut(want, "\n") // the root has the upper directory's mode
	for name, c := range map[string]struct {
		flags   []string
		options string
	}{
		"default":   {nil, "redirect_dir=off"},
		"sync":      {[]string{"--sync"}, "userxattr"},
		"writeback": {[]string{"--writeback"}, "redirect_dir=on"},
	} {
		t.Run(name, func(t *testing.T) {
			cli(t, n, "mb", name)
			expect := func(when, merged string) {
				t.Helper()
				if _, got, _ := strings.Cut(sh(t, merged, overlayTree), "\n"); got != want {
					t.Errorf("%s:\n%s", when, lineDiff(t, want, got))
				}
			}
			first := mount(t, n, name, c.flags...)
			merged, unmount := mountOverlay(t, lower, first.Dir, c.options)
			sh(t, merged, overlayChanges)
			expect("after the changes", merged)
			unmount()
			check(t, first.Unmount())

			second := mount(t, n, name, c.flags...)
			if info, err := os.Lstat(filepath.Join(second.Dir, "upper/rename")); err != nil || info.Mode() != os.ModeDevice|os.ModeCharDevice {
				t.Errorf("a renamed lower file has left %v: %v", info, err)
			}
			merged, unmount = mountOverlay(t, lower, second.Dir, c.options)
			expect("on another mount", merged)
			unmount()
			check(t, second.Unmount())
		})
	}
	cli(t, n, "cluster", "check")
}

// A copy-up keeps setuid, setgid and capabilities. A chown through the overlay clears them.
func TestOverlayCopyUpKeepsPrivileges(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	n, lower := startNode(t), t.TempDir()
	sh(t, lower, "for f in touched renamed chowned later; do echo $f > $f; chown 7:8 $f; chmod 6755 $f; done")
	netRaw := append([]byte{1, 0, 0, 2, 0, 0x20, 0, 0}, make([]byte, 12)...)
	for _, name := range []string{"touched", "renamed", "chowned", "later"} {
		check(t, unix.Setxattr(filepath.Join(lower, name), "security.capability", netRaw, 0))
	}
	for bucket, flags := range map[string][]string{"default": nil, "writeback": {"--writeback"}} {
		cli(t, n, "mb", bucket)
		merged, unmount := mountOverlay(t, lower, mount(t, n, bucket, flags...).Dir, "redirect_dir=off")
		sh(t, merged, "touch -c touched; mv renamed moved; chown 7:8 chowned; chmod 6755 later; chown 7:8 later")
		for name, want := range map[string]uint32{"touched": 0o6755, "moved": 0o6755, "chowned": 0o755, "later": 0o755} {
			var st unix.Stat_t
			check(t, unix.Stat(filepath.Join(merged, name), &st))
			_, err := unix.Getxattr(filepath.Join(merged, name), "security.capability", nil)
			if st.Mode&0o7777 != want || st.Uid != 7 || (err == nil) != (want == 0o6755) {
				t.Errorf("%s: %s has mode %o, want %o, and owner %d; reading its capabilities: %v", bucket, name, st.Mode&0o7777, want, st.Uid, err)
			}
		}
		unmount()
	}
}

// Both mounts have the directory cached, and the file's create may still be queued.
func TestEveryMountSeesAWhiteout(t *testing.T) {
	t.Parallel()
	n, other := mounted(t)
	for i, flags := range [][]string{nil, {"--writeback"}} {
		m, dir := mount(t, n, "box", flags...), strconv.Itoa(i)
		sh(t, m.Dir, `mkdir -p $1/dir; echo seen > $1/seen; sync $1`, dir)
		sh(t, other.Dir, `ls -l $1; cat $1/seen`, dir)
		for _, name := range []string{"new", "seen", "dir"} {
			from := filepath.Join(m.Dir, dir, name)
			if name == "new" {
				sh(t, m.Dir, `ls -l $1; echo new > $1/new`, dir)
			}
			check(t, unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, from+"2", unix.RENAME_WHITEOUT))
			sh(t, m.Dir, `test -c "$1"`, from)
		}
		const list, want = `find $1 -mindepth 1 -printf '%f:%y\n' | sort | xargs`, "dir2:d dir:c new2:f new:c seen2:f seen:c\n"
		if got := sh(t, m.Dir, list, dir); got != want {
			t.Errorf("with %q, the mount lists %q", flags, got)
		}
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			if got := sh(t, other.Dir, list, dir); got != want {
				return fmt.Errorf("with %q, another mount lists %q", flags, got)
			}
			return nil
		}))
	}
}
