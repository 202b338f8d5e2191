package integration

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// A mount of the release waits for the lock.
func TestHandoverKeepsALockInAHalfUpgradedClusterThatLosesANode(t *testing.T) {
	need.FUSE(t)
	old := releasedBinary(t, released.Latest)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, Binary: old, Args: []string{"-partitions", "2"}})
	upgraded := c.Nodes[2]
	check(t, upgraded.Stop())
	upgraded.Binary = bin(t)
	check(t, errors.Join(upgraded.Start(t.Context()), c.Settled(t.Context(), upgraded, 3, settleTime)))
	cli(t, upgraded, "mb", "box")
	m, other := keep(t, mountWithBinary(t, bin(t), c.Endpoints(0), "box")), mountWithBinary(t, old, c.Endpoints(0), "box")
	f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_RDWR)
	check(t, lockByte(f, unix.F_OFD_SETLK, unix.F_WRLCK, 0))
	rival, granted := openUntilEnd(t, other.Dir+"/f", os.O_RDWR), make(chan error, 1)
	go func() { granted <- lockByte(rival, unix.F_OFD_SETLKW, unix.F_WRLCK, 0) }()
	for i, step := range []func(){m.crash, func() { check(t, c.Nodes[0].Kill()); m.crash() }, m.upgrade} {
		step()
		writeText(t, f, "x")
		if check(t, f.Sync()); len(granted) > 0 {
			t.Fatalf("after step %d the rival's wait ends: %v", i, <-granted)
		}
	}
	check(t, errors.Join(f.Close(), <-granted))
	wantText(t, rival, "xxx")
}

// One endpoint is away.
func TestWritebackMountOfReleasedNodesWorksAfterACrash(t *testing.T) {
	n := newNode(t)
	n.Binary = releasedBinary(t, released.Latest)
	check(t, n.Start(t.Context()))
	cli(t, n, "mb", "box")
	away, err := harness.FreeAddress()
	check(t, err)
	need.FUSE(t)
	m := keep(t, mountWithBinary(t, bin(t), []string{n.URL(), "http://" + away}, "box", "--writeback"))
	m.crash()
	sh(t, m.Dir, `ls; mkdir d; cd d; for i in {1..20}; do { echo first >b$i; echo last; } >a$i; done; : >gone; rm gone; sync . ..`)
	if got := cli(t, n, "cat", "box/d/a20") + cli(t, n, "cat", "box/d/b20"); got != "last\nfirst\n" {
		t.Errorf("files that were written out of their order have %q", got)
	}
}

// The demotion waits for a mount with queued calls, which are then the successor's.
func TestHandoverOnBothSidesOfAMirror(t *testing.T) {
	need.Long(t)
	source, target, here, there := mirroredMounts(t)
	from, to := keep(t, here), keep(t, there)
	sh(t, here.Dir, "mkdir d; echo 1 >d/a; sync .")
	from.crash()
	sh(t, here.Dir, "echo 2 >d/b")
	from.upgrade()
	sh(t, here.Dir, "echo 3 >d/c")
	cli(t, source, "mirror", "demote", "work")
	for _, m := range []keptMount{from, to} {
		m.crash()
		m.upgrade()
		wantErrno(t, "a change on the read-only side", os.Mkdir(m.Dir+"/late", 0o700), unix.EROFS)
	}
	cli(t, target, "mirror", "promote", "work")
	if got := sh(t, there.Dir, "echo 4 >d/d; sync .; cat d/*"); got != "1\n2\n3\n4\n" {
		t.Errorf("the promoted side has %q", got)
	}
}
