package fs_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestClearingAppendFlagAllowsPwrite(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	f := appendTo(t, dir, "0123456789")
	ok(t, f.Sync())
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	ok(t, err)
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags&^unix.O_APPEND)
	ok(t, err)
	if _, err := unix.Pwrite(int(f.Fd()), []byte("AB"), 2); err != nil {
		t.Fatal(err)
	}
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); got != "01AB456789" {
		t.Errorf("%q", got)
	}
}

func TestSettingAppendFlagKeepsRemoteAppends(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	ino := cluster.PutRaw(root(t, cluster), "log", []byte("0123456789"))
	f, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY, 0)
	ok(t, err)
	defer f.Close()
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	ok(t, err)
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags|unix.O_APPEND)
	ok(t, err)
	_, err = f.WriteString("mine\n")
	ok(t, err)
	// Another mount appends before this one flushes
	if _, _, err := cluster.Write(t.Context(), ino, 0, strings.NewReader("other\n"), api.WriteOptions{Append: true}); err != nil {
		t.Fatal(err)
	}
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); got != "0123456789other\nmine\n" {
		t.Errorf("%q", got)
	}
}

// losesAppends has a mount flush soon, and give up an append whose outcome it does not learn at once.
func losesAppends(o *fs.Options) {
	o.WritebackDelay = 20 * time.Millisecond
	fs.WithExpiredTokens(o)
}

// failingAmidChanges fails the mount's writes, and each time has another client change the file "log" and
// restore its content. The file's version then says nothing of those writes.
func failingAmidChanges(t testing.TB, cluster nodeClient, kind object.Kind) func(context.Context, string) error {
	return func(ctx context.Context, op string) error {
		if op != "write" || ctx.Value(elsewhere{}) != nil {
			return nil
		}
		n, err := cluster.Lookup(ctx, root(t, cluster), "log")
		if err == nil {
			appendElsewhere(t, cluster, n.ID, "other")
			_, err = cluster.SetAttr(context.Background(), n.ID, api.SetAttr{Size: &n.Size})
		}
		if err != nil {
			t.Error(err)
		}
		return &object.Error{Kind: kind}
	}
}

func TestChildExitDoesNotConsumeAppendError(t *testing.T) {
	for name, ends := range map[string]func(*os.File) error{"fsync": (*os.File).Sync, "close": (*os.File).Close} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, losesAppends)
			cluster.SetBefore(failingAmidChanges(t, cluster, object.KindUnavailable))
			cluster.Calls()
			f := appendTo(t, dir, "line\n")
			eventually(t, "the flush was tried", func() bool { return cluster.Calls()["write"] > 0 })
			cluster.SetBefore(nil)
			c := exec.Command("true")
			c.Stdout = f
			ok(t, child.Run(c))
			if err := ends(f); err == nil {
				t.Errorf("%s succeeded, the cluster holds %q", name, content(t, cluster, "log"))
			}
			if name == "close" {
				wantLossReported(t, s)
			}
		})
	}
}

func TestOtherCloseDoesNotConsumeAppendError(t *testing.T) {
	dir, cluster, _ := mount(t, losesAppends)
	cluster.SetBefore(failingAmidChanges(t, cluster, object.KindUnavailable))
	cluster.Calls()
	f := appendTo(t, dir, "line\n")
	eventually(t, "the flush was tried", func() bool { return cluster.Calls()["write"] > 0 })
	cluster.SetBefore(nil)
	g, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY, 0)
	ok(t, err)
	t.Log("close of the other:", g.Close())
	if err := f.Sync(); err == nil {
		t.Errorf("fsync succeeded, the cluster holds %q", content(t, cluster, "log"))
	}
}
