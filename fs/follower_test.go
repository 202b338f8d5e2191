package fs_test

import (
	"context"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readNext returns the result of one read.
func readNext(fd, most int) (string, error) {
	buf := make([]byte, most)
	n, err := unix.Read(fd, buf)
	return string(buf[:max(n, 0)]), err
}

// A follower that opens the log before its writer does uses the page cache, on every kernel.
func TestEarlyFollowerGetsNoUnsentAppend(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	ino := cluster.PutRaw(root(t, cluster), "log", nil)
	awaitEventStream(t, cluster)
	follower, writer := openBare(t, dir+"/log", unix.O_RDONLY), openBare(t, dir+"/log", unix.O_WRONLY|unix.O_APPEND)
	_, err := unix.Write(writer, []byte("aaa"))
	ok(t, err)
	seen, err := readNext(follower, 3)
	ok(t, err)
	appendElsewhere(t, cluster, ino, "BBB")
	ok(t, unix.Fsync(writer))
	if held := content(t, cluster, "log"); seen != held[:3] {
		t.Errorf("the follower read %q, the log holds %q", seen, held)
	}
}

func TestFollowerGetsNoAppendThatIsMadeDuringItsRead(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.DirectIO = true })
	own, ino := openLog(t, dir, cluster, nil, os.O_APPEND)
	follower := openBare(t, dir+"/log", unix.O_RDONLY)
	line(t, own, "aaa")
	cluster.SetBefore(func(_ context.Context, op string) (err error) {
		if op == "write" {
			cluster.SetBefore(nil)
			_, err = own.WriteString("bbb")
		}
		return err
	})
	seen, err := readNext(follower, 100)
	ok(t, err)
	appendElsewhere(t, cluster, ino, "CCC")
	ok(t, own.Sync())
	if held := content(t, cluster, "log"); len(seen) < 3 || len(held) != 9 || !strings.HasPrefix(held, seen) {
		t.Errorf("the follower read %q, the log holds %q", seen, held)
	}
}

// refuseWrites has a quota refuse all writes.
func refuseWrites(cluster nodeClient) {
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op == "write" {
			return &object.Error{Kind: object.KindQuota}
		}
		return nil
	})
}

func TestFollowerGetsNoRefusedAppend(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.DirectIO = true })
	own, _ := openLog(t, dir, cluster, []byte("stored"), os.O_APPEND|os.O_RDWR)
	follower := openBare(t, dir+"/log", unix.O_RDONLY)
	refuseWrites(cluster)
	line(t, own, "new")
	expect := func(want string, wantErr error) {
		t.Helper()
		if got, err := readNext(follower, 100); got != want || err != wantErr {
			t.Errorf("the follower read %q (%v), want %q (%v)", got, err, want, wantErr)
		}
	}
	expect("stored", nil)
	expect("", unix.EDQUOT)
	_, err := own.ReadAt(make([]byte, len("storednew")), 0)
	ok(t, err)
	cluster.SetBefore(nil)
	expect("new", nil)
}
