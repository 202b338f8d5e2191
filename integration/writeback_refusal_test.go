package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lose has the cluster refuse a queued call on the name "taken" in a new directory: it freezes the
// mount after calls, and lets another client interfere. The files "earlier" and "later" are queued
// around the calls, and committed when it returns.
func (q queueing) lose(t *testing.T, prepare, calls, interfere func(dir string)) (dir string) {
	t.Helper()
	// A batch that was in flight at the freeze may be first, and then nothing fails.
	check(t, harness.Poll(t.Context(), 2*time.Minute, func() error {
		var later object.InodeID
		dir, later = q.queued(t, true, func(dir string) object.InodeID {
			prepare(dir)
			q.write(t, dir+"/earlier", "kept")
			calls(dir)
			return q.write(t, dir+"/later", "kept")
		})
		interfere(dir)
		check(t, q.mount.Resume())
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			_, err := q.api.GetAttr(t.Context(), later)
			return err
		}))
		if !strings.Contains(q.mount.Log(1<<20), "path="+q.path(dir, "taken")) {
			return errors.New("the log does not name the lost file")
		}
		return nil
	}))
	return dir
}

// take puts an object under the name "taken".
func (q queueing) take(t *testing.T) func(dir string) {
	return func(dir string) {
		_, err := q.api.Put(t.Context(), "box", dir+"/taken", strings.NewReader("theirs"), api.PutOptions{Size: 6})
		check(t, err)
	}
}

// loseCreate has the cluster refuse the create of "taken".
func (q queueing) loseCreate(t *testing.T) (dir string) {
	return q.lose(t, func(string) {}, func(dir string) { q.write(t, dir+"/taken", "ours") }, q.take(t))
}

// removable writes files, and removes others so that the mount queues the next unlinks.
func (q queueing) removable(t *testing.T, names ...string) func(dir string) {
	return func(dir string) {
		for _, name := range append(names, "0", "1", "2", "3") {
			q.write(t, dir+"/"+name, "old")
		}
		check(t, errors.Join(syncPath(q.path(dir)), os.Remove(q.path(dir, "0")), os.Remove(q.path(dir, "1"))))
	}
}

func wantEIO(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("%s: %v, want EIO", what, err)
	}
}

func TestWritebackReportsALateFailure(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	unrelated := q.newDir(t)
	dir := q.loseCreate(t)
	check(t, errors.Join(syncPath(q.path(unrelated)), syncPath(q.path(unrelated, "first")), syncPath(q.path(dir, "later"))))
	for _, path := range []string{q.path(dir, "taken"), q.path(dir)} {
		wantEIO(t, "fsync of "+path, syncPath(path))
		check(t, syncPath(path))
	}
	if got := q.read(t, dir+"/earlier") + q.read(t, dir+"/taken") + q.read(t, dir+"/later"); got != "kepttheirskept" {
		t.Errorf("the files have %q", got)
	}
	if got, err := os.ReadFile(q.path(dir, "taken")); err != nil || string(got) != "theirs" {
		t.Errorf("the mount reads %q, %v", got, err)
	}
	if code, out := exitCode(t, q.node, "umount", q.mount.Dir); code == 0 || !strings.Contains(out, "not all of its data is stored") {
		t.Errorf("umount: exit code %d, %s", code, out)
	}

	q.loseCreate(t)
	if err := q.mount.Unmount(); err == nil {
		t.Error("the mount has exited with code 0")
	}
}

func TestWritebackUnlinkLeavesANewerFile(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	other := mount(t, q.node, "box")
	dir := q.lose(t, q.removable(t, "taken"), func(dir string) { check(t, os.Remove(q.path(dir, "taken"))) },
		func(dir string) { check(t, os.WriteFile(filepath.Join(other.Dir, dir, "taken"), []byte("new"), 0o644)) })
	if got := q.read(t, dir+"/taken"); got != "new" {
		t.Errorf("the rewritten file has %q", got)
	}
	wantEIO(t, "fsync of the directory", syncPath(q.path(dir)))
}

func TestWritebackKeepsAFileWhoseRenameIsRefused(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	dir := q.lose(t, q.removable(t, "target"), func(dir string) {
		q.write(t, dir+"/taken", "ours")
		check(t, os.Remove(q.path(dir, "target")))
		q.write(t, dir+"/temporary", "new")
		check(t, os.Rename(q.path(dir, "temporary"), q.path(dir, "target")))
	}, q.take(t))
	if got := q.read(t, dir+"/target") + q.read(t, dir+"/temporary"); got != "oldnew" {
		t.Errorf("the files have %q", got)
	}
	wantEIO(t, "fsync of the directory", syncPath(q.path(dir)))
}

func TestWritebackDestroysNothingAfterARefusal(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	for report, path := range map[string]func(dir string) string{
		"the directory":   func(dir string) string { return q.path(dir) },
		"the mount point": func(string) string { return q.mount.Dir },
	} {
		dir := q.lose(t, q.removable(t, "source", "spare"), func(dir string) {
			q.write(t, dir+"/taken", "a copy of the source")
			check(t, os.Remove(q.path(dir, "source")))
		}, q.take(t))
		source := q.path(dir, "source")
		f, err := os.OpenFile(source, os.O_WRONLY, 0)
		check(t, err)
		wantEIO(t, "ftruncate", f.Truncate(1))
		wantEIO(t, "a hole", unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 2))
		check(t, f.Close())
		wantEIO(t, "unlink", os.Remove(source))
		wantEIO(t, "truncate", os.Truncate(source, 0))
		wantEIO(t, "O_TRUNC", os.WriteFile(source, nil, 0o644))
		wantEIO(t, "a replacing rename", os.Rename(q.path(dir, "spare"), source))
		wantEIO(t, "a rename of the other client's file", os.Rename(q.path(dir, "taken"), q.path(dir, "published")))
		check(t, os.Rename(q.path(dir, "spare"), q.path(dir, "unused")))
		if got := q.read(t, dir+"/source"); got != "old" {
			t.Errorf("the source has %q", got)
		}
		wantEIO(t, "fsync of "+report, syncPath(path(dir)))
		check(t, errors.Join(os.Remove(source), os.WriteFile(q.path(dir, "taken"), []byte("again"), 0o644), syncPath(q.path(dir, "taken"))))
	}
}

// umount(8) runs in a mount namespace of its own, in which the test can install the helper.
func TestUmountWaitsForQueuedCallsThroughItsHelper(t *testing.T) {
	t.Parallel()
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "unshare")
	n, work := startNode(t), t.TempDir()
	cli(t, n, "mb", "box")
	out := sh(t, work, `unshare --mount bash -o pipefail -euc '
		mount -t tmpfs helpers /sbin/; mount -t tmpfs tables /run; mkdir mnt
		start() { "$1" mount box mnt --endpoint "$2" --writeback --background --log-file log 2>&1; }
		start "$@" | grep -c "ln -s .* /sbin/umount.fuse.bucketdb"; "$1" umount mnt
		printf "#!/bin/bash\necho helper; exec -a umount.fuse.bucketdb %q \"\$@\"" "$1" >/sbin/umount.fuse.bucketdb
		chmod +x /sbin/umount.fuse.bucketdb
		for path in mnt "$PWD/mnt"; do
			start "$@" >said; grep -c warning said || true
			ls mnt >/dev/null; dir=$(mktemp -d -p mnt); for i in 1 2 3 4; do echo text >$dir/$i; done
			inode=$(stat -c %i $dir/4); [ "$(umount "$path")" = helper ]; if mountpoint -q mnt; then exit 1; fi; echo "$inode"
		done' bash "$@"`, bin(t), n.URL())
	var warnings [3]int
	var inodes [2]object.InodeID
	_, err := fmt.Sscan(out, &warnings[0], &warnings[1], &inodes[0], &warnings[2], &inodes[1])
	if check(t, err); warnings != [3]int{1, 0, 0} {
		t.Errorf("the mounts without and with the helper gave %v warnings", warnings)
	}
	for _, ino := range inodes {
		_, err := client(t, n, api.ClientOptions{}).GetAttr(t.Context(), ino)
		check(t, err)
	}
}
