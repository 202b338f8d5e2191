package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func wantErrno(t *testing.T, what string, err error, want syscall.Errno) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestSnapshotsOnMount(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "rsync", "python3")
	n := startNode(t)
	c := client(t, n, api.ClientOptions{})
	all := mount(t, n, "")
	sh(t, all.Dir, `mkdir box plain plain/.snapshots`)
	box := filepath.Join(all.Dir, "box")
	sh(t, box, strings.ReplaceAll(everything, "70M", "5M")+"\ncp /bin/true suid; chmod 4755 suid; cp /bin/true true")
	for _, key := range []string{"odd/a", "odd/a/b", "odd//b", "odd/../c", "odd/" + strings.Repeat("long", 80) + "/x"} {
		_, err := c.Put(t.Context(), "box", key, strings.NewReader(key), api.PutOptions{})
		check(t, err)
	}
	_, err := os.Stat(box + "/.snapshots")
	wantErrno(t, "without snapshots", err, syscall.ENOENT)
	for _, bucket := range []string{"box", "plain"} {
		for _, name := range []string{"one", "two"} {
			_, err := c.CreateSnapshot(t.Context(), bucket, name)
			check(t, err)
		}
	}
	one := box + "/.snapshots/one"
	if diff := differences(t, box, one); diff != "" {
		t.Errorf("the snapshot differs:\n%s", diff)
	}
	if got := sh(t, all.Dir, `ls -A box box/.snapshots plain/.snapshots | xargs`); got != "box: odd suid tree true box/.snapshots: one two plain/.snapshots:\n" {
		t.Errorf("the listings are %q", got)
	}
	sh(t, box, `s=.snapshots; test $s/one/tree/one -ef $s/one/tree/zlast; test ! tree/one -ef $s/one/tree/one
test ! $s/one/tree/one -ef $s/two/tree/one; test ! -e tree/.snapshots; flock -s $s/one/true $s/one/true`)
	_, err = os.StartProcess(one+"/suid", []string{"suid"}, &os.ProcAttr{})
	wantErrno(t, "a setuid program", err, syscall.EACCES)

	file := one + "/tree/one"
	for what, err := range map[string]error{
		"write": os.WriteFile(file, nil, 0o644), "create": os.WriteFile(one+"/new", nil, 0o644),
		"chmod": os.Chmod(file, 0), "unlink": syscall.Unlink(file), "setxattr": syscall.Setxattr(file, "user.a", nil, 0),
		"link": os.Link(file, box+"/link"), "rename": os.Rename(file, box+"/moved"),
		"mkdir": os.Mkdir(box+"/.snapshots/three", 0o755), "rmdir": syscall.Rmdir(one),
		"rmdir .snapshots": syscall.Rmdir(box + "/.snapshots"), "replace .snapshots": syscall.Rename(box+"/odd", box+"/.snapshots"),
	} {
		wantErrno(t, what, err, syscall.EROFS)
	}

	t.Log("rm -rf leaves the snapshots, and cp restores from them")
	sh(t, all.Dir, `if rm -rf box; then exit 1; fi; test -z "$(ls -A box)"; cp -a box/.snapshots/one/tree box/
test "$(stat -c %b box/tree/holes)" -lt 1000`)
	if diff := differences(t, one+"/tree", box+"/tree"); diff != "" {
		t.Errorf("the copy differs:\n%s", diff)
	}
	sh(t, mount(t, n, "box/tree").Dir, `test ! -e .snapshots`)

	t.Log("a snapshot is deleted, and its name reused")
	open, err := os.Open(box + "/.snapshots/two/tree/large")
	check(t, err)
	defer open.Close()
	check(t, c.DeleteSnapshot(t.Context(), "box", "two"))
	_, err = c.CreateSnapshot(t.Context(), "box", "two")
	check(t, err)
	_, err = open.Read(make([]byte, 1))
	wantErrno(t, "reading", err, syscall.ESTALE)
	eventually(t, "the name to lead to the new snapshot", func() bool {
		names, _ := os.ReadDir(box + "/.snapshots/two")
		return len(names) == 1
	})
	check(t, errors.Join(c.DeleteSnapshot(t.Context(), "box", "one"), c.DeleteSnapshot(t.Context(), "box", "two")))
	eventually(t, "the name to be free", func() bool { return os.Mkdir(box+"/.snapshots", 0o755) == nil })
	check(t, syscall.Rmdir(box+"/.snapshots"))
}

func TestSnapshotHasQueuedFiles(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	const files = 20
	dir, _ := q.queued(t, false, func(dir string) (last object.InodeID) {
		for i := range files {
			last = q.write(t, fmt.Sprint(dir, "/", i), fmt.Sprint("file ", i))
		}
		return last
	})
	_, err := q.api.CreateSnapshot(t.Context(), "box", "now")
	check(t, err)
	for i := range files {
		if got, err := os.ReadFile(q.path(".snapshots/now", dir, fmt.Sprint(i))); string(got) != fmt.Sprint("file ", i) {
			t.Errorf("file %d is %q: %v", i, got, err)
		}
	}
}

// A user who may only read cannot take snapshots, but can use them.
func TestSnapshotsForReaders(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.FUSE(t)
	n, dir := startNode(t, "--require-auth"), t.TempDir()
	rootFile := filepath.Join(n.Metadata(), "root.credentials")
	text, err := os.ReadFile(rootFile)
	check(t, err)
	root, err := api.ParseCredentials(string(text))
	check(t, err)
	c := client(t, n, api.ClientOptions{Authorize: root.Authorize()})
	asRoot, asAna := "--credentials-file="+rootFile, "--credentials-file="+dir+"/ana"
	cli(t, n, "mb", "box", asRoot)
	check(t, os.WriteFile(dir+"/ana", []byte(cli(t, n, "user", "add", "ana", asRoot)), 0o600))
	cli(t, n, "grant", "ana", "box", "read", asRoot)
	for _, name := range []string{"old", "new"} {
		_, err := c.Put(t.Context(), "box", "dir/file", strings.NewReader(name), api.PutOptions{})
		check(t, err)
		_, err = c.CreateSnapshot(t.Context(), "box", name)
		check(t, err)
	}
	if got := sh(t, mount(t, n, "", asAna).Dir, `cat box/.snapshots/*/dir/*`); got != "newold" {
		t.Errorf("the snapshots have %q", got)
	}

	cli(t, n, "grant", "ana", "*", "read", asRoot)
	cli(t, n, "backup", "create", dir+"/old", "box", "--from-snapshot", "old", asAna)
	if code, out := exitCode(t, n, "backup", "create", dir+"/old", "box", "--from-snapshot", "none", asAna); code != 1 || !strings.Contains(out, "snapshot ls") {
		t.Errorf("a backup of a missing snapshot: %d %s", code, out)
	}
	stop := writeAll(t, c)
	out := cli(t, n, "backup", "create", dir+"/new", "box", asAna)
	stop()
	if strings.Contains(out, "warning") {
		t.Errorf("a reader of all buckets gets no consistent backup: %s", out)
	}

	// A policy binds reads of a snapshot, but must not cost a backup its files.
	check(t, c.SetPolicy(t.Context(), "box", []byte(`{"Version": "2012-10-17", "Statement": [
		{"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/dir/file"}]}`)))
	wantWords(t, cli(t, n, "backup", "create", dir+"/denied", "box", "--allow-inconsistent", asRoot), "file by file", "policy")
	cli(t, n, "backup", "check", dir+"/denied")
	check(t, c.DeletePolicy(t.Context(), "box"))

	for _, name := range []string{"old", "new"} {
		cli(t, n, "backup", "restore", dir+"/"+name, "box", "--as", name, asRoot)
		if got := cli(t, n, "cat", name+"/dir/file", asRoot); got != name {
			t.Errorf("the backup %s has %q", name, got)
		}
	}
	oneVersionEach(t, mount(t, n, "new/load", asRoot).Dir)
}

func TestMountOfASnapshot(t *testing.T) {
	t.Parallel()
	need.FUSE(t)
	need.Root(t)
	n, ctx := startNode(t), t.Context()
	c := client(t, n, api.ClientOptions{})
	_, err := c.CreateBucket(ctx, "box", "")
	check(t, err)
	put := func(key, text string) {
		_, err := c.Put(ctx, "box", key, strings.NewReader(text), api.PutOptions{})
		check(t, err)
	}
	put("home/d/f", "old")
	_, err = c.CreateSnapshot(ctx, "box", "monday")
	check(t, err)
	put("home/d/f", "new")
	put("later", "new")

	whole, home := mount(t, n, "box/.snapshots/monday"), mount(t, n, "box/.snapshots/monday/home")
	if got := sh(t, whole.Dir, `ls -A; cat home/d/f "$1"/d/f; df . >/dev/null; test -e .stats`, home.Dir); got != "home\noldold" {
		t.Errorf("the mounts show %q", got)
	}
	wantErrno(t, "a create", os.WriteFile(whole.Dir+"/new", nil, 0o644), syscall.EROFS)
	check(t, syscall.Mount("", whole.Dir, "", syscall.MS_REMOUNT, ""))
	wantErrno(t, "a create after a remount", os.WriteFile(whole.Dir+"/new", nil, 0o644), syscall.EROFS)
	wantErrno(t, "a chmod after a remount", os.Chmod(whole.Dir, 0o700), syscall.EROFS)

	check(t, c.DeleteSnapshot(ctx, "box", "monday"))
	eventually(t, "the deleted snapshot to be stale", func() bool {
		_, err := os.ReadDir(home.Dir)
		return errors.Is(err, syscall.ESTALE)
	})
}
