package integration

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// One site stays on the previous release. The other upgrades, returns, upgrades again and finishes.
// Mirrors start in both directions and switch sites, both during the hold and after it.
func TestMirrorsWorkWithPreviousRelease(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	previous := previousBinary(t)
	stays, upgrades := startMirrorSite(t, previous), startMirrorSite(t, previous)
	stays.addRemote(t, upgrades)
	upgrades.addRemote(t, stays)

	var mirrors []*siteMirror
	changeAll := func(stage string) {
		for _, m := range mirrors {
			m.change(t, stage)
		}
		for _, m := range mirrors {
			m.verify(t)
		}
	}
	startAndSwitch := func(stage string) {
		started := []*siteMirror{
			startSiteMirror(t, stage+"-outbound", upgrades, stays),
			startSiteMirror(t, stage+"-inbound", stays, upgrades),
		}
		mirrors = append(mirrors, started...)
		changeAll(stage)
		for _, m := range started {
			m.switchSites(t)
		}
		changeAll(stage + "-switched")
	}

	n := upgrades.node
	switchBuild(t, n, bin(t), n.Stop)
	holdUpgrade(t, n, true)
	awaitUpgradeState(t, []*harness.Node{n}, api.UpgradeHeld)
	startAndSwitch("held")

	switchBuild(t, n, previous, n.Kill)
	changeAll("returned")

	switchBuild(t, n, bin(t), n.Stop)
	finishUpgrade(t, []*harness.Node{n})
	startAndSwitch("finished")
	verifyInvariants(t, []*harness.Node{stays.node, upgrades.node})
}

// mirrorSite is a single node with a mount of all its buckets. Commands use the node's build.
type mirrorSite struct {
	node  *harness.Node
	mount *harness.Mount
}

// mirrorUser is the name of both the other site's user and the remote that leads to that site.
const mirrorUser = "other-site"

func startMirrorSite(t *testing.T, binary string) *mirrorSite {
	n, credentials := startBuild(t, binary, gateChunkFlag), filepath.Join(t.TempDir(), "root")
	check(t, os.WriteFile(credentials, []byte(n.Root.Text()), 0o600))
	return &mirrorSite{n, mount(t, n, "", "--credentials-file", credentials)}
}

func (s *mirrorSite) run(t *testing.T, args ...string) string {
	t.Helper()
	return runBuild(t, s.node.Binary, s.node, args...)
}

func (s *mirrorSite) addRemote(t *testing.T, other *mirrorSite) {
	credentials := filepath.Join(t.TempDir(), "credentials")
	check(t, os.WriteFile(credentials, []byte(other.run(t, "user", "add", mirrorUser)), 0o600))
	s.run(t, "remote", "add", mirrorUser, "--endpoint", other.node.URL(), "--credentials-file", credentials)
}

// siteMirror is a mirror between two buckets of the same name.
type siteMirror struct {
	bucket         string
	source, target *mirrorSite
}

func startSiteMirror(t *testing.T, bucket string, source, target *mirrorSite) *siteMirror {
	m := &siteMirror{bucket, source, target}
	for _, s := range []*mirrorSite{source, target} {
		s.run(t, "mb", bucket)
		s.run(t, "grant", mirrorUser, bucket, "mirror")
	}
	sh(t, m.dir(source), `mkdir current; head -c 600000 /dev/urandom > large; echo first > current/doomed`)
	m.add(t)
	m.verify(t)
	return m
}

func (m *siteMirror) dir(s *mirrorSite) string { return filepath.Join(s.mount.Dir, m.bucket) }

func (m *siteMirror) add(t *testing.T) {
	m.source.run(t, "mirror", "add", m.bucket, mirrorUser+"/"+m.bucket, "--every", "1s")
}

// change renames a directory, removes, creates and links files, and overwrites part of one.
func (m *siteMirror) change(t *testing.T, stage string) {
	sh(t, m.dir(m.source), `rm current/doomed; mv current "before-$1"; mkdir -m 750 current; echo "$1" > current/doomed
		head -c 20000 /dev/urandom > current/file; ln current/file "link-$1"; ln -s ../large current/symlink
		printf "$1" | dd of=large bs=1 seek=300000 conv=notrunc status=none`, stage)
}

// verify waits until the target shows the source's files, and then has the source compare the rest.
func (m *siteMirror) verify(t *testing.T) {
	t.Helper()
	want, err := treeOf(m.dir(m.source))
	check(t, err)
	source := client(t, m.source.node, api.ClientOptions{})
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		got, err := treeOf(m.dir(m.target))
		if err != nil || !maps.Equal(got, want) {
			status, _ := source.Mirror(t.Context(), m.bucket) // only for the message
			return fmt.Errorf("the target of %+v differs, with the names %q: %v", status, slices.Sorted(maps.Keys(got)), err)
		}
		// The source learns of a complete point after the target shows it.
		if status, err := source.Mirror(t.Context(), m.bucket); err != nil || status.Snapshot == "" || status.Transferring {
			return fmt.Errorf("the source has not completed the point: %+v, %v", status, err)
		}
		return nil
	}))
	wantWords(t, m.source.run(t, "mirror", "verify", m.bucket), ": 0 differences")
	wantErrno(t, "a write to the target of "+m.bucket, os.Mkdir(filepath.Join(m.dir(m.target), "new"), 0o755), syscall.EROFS)
}

// switchSites makes a planned switch, which must bring along the last write, and reverses the mirror.
func (m *siteMirror) switchSites(t *testing.T) {
	last := seededBytes(m.bucket, 20_000)
	check(t, os.WriteFile(filepath.Join(m.dir(m.source), "last"), last, 0o644))
	m.source.run(t, "mirror", "demote", m.bucket)
	m.target.run(t, "mirror", "promote", m.bucket)
	m.source, m.target = m.target, m.source
	wantObjectBytes(t, client(t, m.source.node, api.ClientOptions{}), m.bucket, "last", last)
	m.add(t)
}
