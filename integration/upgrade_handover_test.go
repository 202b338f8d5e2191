package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Programs keep their files, their unflushed writes and their locks while the worker changes builds.
// The keeper stays that of the build that has mounted.
func TestMountPassesBetweenPreviousReleaseAndThisBuild(t *testing.T) {
	need.FUSE(t)
	previous, current := releasedBinary(t, released.Latest), bin(t)
	n := newNode(t)
	n.Binary = previous
	check(t, n.Start(t.Context()))
	for _, c := range []struct {
		name   string
		builds []string
		flags  []string
	}{
		{"default", []string{previous, current, previous, current}, nil},
		{"writeback", []string{previous, current, previous, current}, []string{"--writeback"}},
		{"new keeper", []string{current, previous, current}, []string{"--writeback"}},
	} {
		t.Run(c.name, func(t *testing.T) { passMountBetween(t, n, c.builds, c.flags) })
	}
}

// passMountBetween mounts with the first build, and hands the mount to each of the others in turn.
func passMountBetween(t *testing.T, n *harness.Node, builds, flags []string) {
	bucket, rest := ownBucket(t, n), client(t, n, api.ClientOptions{})
	m, other := keep(t, mountWithBinary(t, builds[0], []string{n.URL()}, bucket, flags...)), mount(t, n, bucket)
	log, unlinked := openUntilEnd(t, m.Dir+"/log", os.O_CREATE|os.O_RDWR), openUntilEnd(t, m.Dir+"/unlinked", os.O_CREATE|os.O_RDWR)
	check(t, errors.Join(os.Remove(unlinked.Name()), log.Sync(), lockByte(log, unix.F_OFD_SETLK, unix.F_WRLCK, 0)))
	rival, dir := openUntilEnd(t, other.Dir+"/log", os.O_RDWR), openUntilEnd(t, m.Dir, os.O_RDONLY)

	written := ""
	for i, binary := range builds[1:] {
		step := fmt.Sprint(i)
		written += step
		writeText(t, log, step)
		writeText(t, unlinked, step)
		check(t, os.WriteFile(filepath.Join(m.Dir, step), seededBytes(step, 20_000), 0o644))

		_, err := m.run("%q mount --upgrade %q", binary, m.Dir)
		check(t, err)
		running, errRunning := os.Stat(fmt.Sprintf("/proc/%d/exe", m.Worker()))
		wanted, errWanted := os.Stat(binary)
		if check(t, errors.Join(errRunning, errWanted)); !os.SameFile(running, wanted) {
			t.Fatalf("after step %d, the worker does not run %s", i, binary)
		}

		wantText(t, log, written)
		wantText(t, unlinked, written)
		check(t, errors.Join(log.Sync(), dir.Sync(), unix.Faccessat(int(dir.Fd()), step, unix.R_OK, 0)))
		wantObjectBytes(t, rest, bucket, "log", []byte(written))
		wantObjectBytes(t, rest, bucket, step, seededBytes(step, 20_000))
		wantErrno(t, "the rival's lock", lockByte(rival, unix.F_OFD_SETLK, unix.F_WRLCK, 0), unix.EAGAIN)
	}
	check(t, errors.Join(log.Close(), unlinked.Close(), dir.Close()))
	check(t, lockByte(rival, unix.F_OFD_SETLKW, unix.F_WRLCK, 0))
	check(t, m.Unmount())
}
