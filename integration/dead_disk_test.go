package integration

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

var (
	printedServer  = regexp.MustCompile(`(?m)^  \S+ server --config (\S+) &$`)
	printedExport  = regexp.MustCompile(`(?m)^  export (BUCKETDB_CONFIG=\S+)$`)
	printedRemoval = regexp.MustCompile(`'bucketdb (cluster remove \S+)'`)
)

// TestMachineSurvivesDeadDisks sets one machine up, kills its disks under load, and replaces them. No
// write may fail or be lost. The last disks to die leave only what was rebuilt.
func TestMachineSurvivesDeadDisks(t *testing.T) {
	t.Run("copies", loseDisksWithCopies)
	t.Run("shards", loseDisksWithShards)
}

// Node 1 has the disks 1 and 4, with its metadata on the first. The others have one disk each.
func loseDisksWithCopies(t *testing.T) {
	t.Parallel()
	m := newDiskMachine(t, 4, 3, "replicated:3")
	l := m.startLoad()
	m.loseAndReplace(l, 1)
	m.loseAndReplace(l, 4)
	if out, err := m.try("disk", "replace", m.path(2), "--config", m.nodeOf(2).Config); err == nil || !strings.Contains(out, "has a node's metadata") {
		t.Fatalf("replacing a disk that works: %v\n%s", err, out)
	}
	m.startsEarly = true
	m.loseAndReplace(l, 2)
	m.lose(l, 3) // all that is left was rebuilt
	m.verify(l)
}

// Node 1 has the disks 1 and 7, with its metadata on the first. The others have one disk each.
func loseDisksWithShards(t *testing.T) {
	t.Parallel()
	m := newDiskMachine(t, 7, 6, "rs:4+2")
	l := m.startLoad()
	m.loseAndReplace(l, 2)
	m.loseAndReplace(l, 1)
	m.lose(l, 3)
	l.end()        // without two disks, writes may fail
	m.lose(nil, 4) // every read now needs the rebuilt shards
	m.replaceUnderNewNames(3, 4)
	m.keepFiles("after")
	m.verify(l)
}

// diskMachine is one machine whose disks are ext4 filesystems on loop devices. Disks and nodes are
// numbered from 1, and equal disks are dealt to the nodes in turn.
type diskMachine struct {
	t       *testing.T
	dir     string
	cluster *harness.Cluster
	env     []string // that setup prints for the administrator
	admin   *api.Client
	kept    map[string][]byte // the files in the bucket "kept"
	seed    uint64
	// startsEarly makes a node start on its new disk before the operator's command, as after a reboot.
	startsEarly bool
}

func newDiskMachine(t *testing.T, disks, nodes int, scheme string) *diskMachine {
	need.Long(t)
	need.Root(t)
	need.Command(t, "mount", "umount", "mkfs.ext4")
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		need.Skip(t, "there are no loop devices: %v", err)
	}
	m := &diskMachine{t: t, dir: dataDir(t), cluster: new(harness.Cluster), kept: map[string][]byte{}, seed: testrand.Seed(t)}
	for disk := 1; disk <= disks; disk++ {
		check(t, os.Mkdir(m.path(disk), 0o755))
		m.mountNewDisk(disk)
		t.Cleanup(func() { // t's context has ended by then
			if out, err := exec.Command("umount", "--lazy", m.path(disk)).CombinedOutput(); err != nil {
				t.Errorf("umount: %v %s", err, out)
			}
		})
	}
	t.Cleanup(func() {
		check(t, m.cluster.Close())
		if t.Failed() {
			t.Logf("the logs, whole in %s:\n%s", keepLogs(t, m.cluster), m.cluster.Logs(4<<10))
		}
	})
	m.setUp(disks, nodes)
	m.admin = anywhere(t, m.cluster, 0, api.ClientOptions{})
	wantWords(t, m.awaitHealth(), "it survives 1 node failure, and 0 zone failures")
	// The limits on moves suit real amounts of data. Here they would only add rounds to wait for.
	m.run("cluster", "settings", "group-moves=2048", "groups-per-node=2048")
	for _, name := range []string{"box", "kept"} {
		b, err := m.admin.CreateBucket(t.Context(), name, "")
		check(t, err)
		got, err := b.Storage.Scheme()
		check(t, err)
		wantSame(t, "the scheme of a new bucket", got.String(), scheme)
	}
	m.keepFiles("before")
	return m
}

// setUp runs 'bucketdb setup', and starts the nodes with the commands that it prints.
func (m *diskMachine) setUp(disks, nodes int) {
	t := m.t
	port, err := harness.FreePorts(3 * nodes)
	check(t, err)
	var paths []string
	for disk := 1; disk <= disks; disk++ {
		paths = append(paths, m.path(disk))
	}
	out := m.run("setup", "--root", m.dir, "--id", "host", "--address", "127.0.0.1", "--disk", strings.Join(paths, ","),
		"--nodes", fmt.Sprint(nodes), "--partitions", fmt.Sprint(clusterPartitions()),
		"--api-port", fmt.Sprint(port), "--s3-port", fmt.Sprint(port+nodes), "--peer-port", fmt.Sprint(port+2*nodes))
	configs, exported := printedServer.FindAllStringSubmatch(out, -1), printedExport.FindStringSubmatch(out)
	if len(configs) != nodes || exported == nil {
		t.Fatalf("setup printed other commands:\n%s", out)
	}
	m.env = exported[1:]
	text, err := os.ReadFile(filepath.Join(m.dir, "etc/bucketdb/root.credentials"))
	check(t, err)
	root, err := api.ParseCredentials(string(text))
	check(t, err)
	text, err = os.ReadFile(filepath.Join(m.dir, "etc/bucketdb/authority/ca.crt"))
	check(t, err)
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(text)
	for i, config := range configs {
		n := &harness.Node{Binary: bin(t), ID: fmt.Sprint("host-", i+1), Dir: t.TempDir(), API: fmt.Sprint("127.0.0.1:", port+i),
			Config: config[1], Root: root, RootCAs: authorities}
		check(t, n.Launch())
		m.cluster.Nodes = append(m.cluster.Nodes, n)
	}
}

func (m *diskMachine) path(disk int) string { return filepath.Join(m.dir, fmt.Sprint("disk", disk)) }

func (m *diskMachine) nodeOf(disk int) *harness.Node {
	return m.cluster.Nodes[(disk-1)%len(m.cluster.Nodes)]
}

func (m *diskMachine) hasMetadata(disk int) bool { return disk <= len(m.cluster.Nodes) }

// mountNewDisk mounts an empty filesystem. Its image is sparse, and ends with the mount.
func (m *diskMachine) mountNewDisk(disk int) {
	sh(m.t, m.dir, `truncate -s 4G image
		mkfs.ext4 -q -m 0 -J size=4 -E lazy_itable_init=1 image
		mount -o loop,noinit_itable image "$1"
		rm image`, m.path(disk))
}

// run runs a command in the administrator's shell.
func (m *diskMachine) run(args ...string) string {
	m.t.Helper()
	out, err := m.try(args...)
	if err != nil {
		m.t.Fatalf("bucketdb %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (m *diskMachine) try(args ...string) (string, error) {
	cmd := exec.CommandContext(m.t.Context(), bin(m.t), args...)
	cmd.Env = append(os.Environ(), m.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (m *diskMachine) awaitHealth() string {
	m.t.Helper()
	return m.run("health", "--nodes", fmt.Sprint(len(m.cluster.Nodes)), "--wait", settleTime.String())
}

// keepFiles writes files that stay: some in the metadata, some in packs and one of several chunks.
func (m *diskMachine) keepFiles(prefix string) {
	m.t.Helper()
	for i, size := range []int{100, 8 << 10, 8 << 10, 40 << 10, 40 << 10, 300 << 10, 300 << 10, 9 << 20} {
		key, body := fmt.Sprintf("%s-%d/file", prefix, i), testrand.Bytes(m.seed+uint64(len(m.kept)), size)
		_, err := m.admin.Put(m.t.Context(), "kept", key, bytes.NewReader(body), api.PutOptions{Size: int64(size)})
		check(m.t, err)
		m.kept[key] = body
	}
}

func (m *diskMachine) startLoad() *load {
	l := startPacedLoad(m.t, m.cluster, 3, m.seed, 10)
	m.t.Cleanup(func() { l.end() })
	m.awaitProgress(l)
	return l
}

// awaitProgress waits until each writer has made a few more changes.
func (m *diskMachine) awaitProgress(l *load) {
	m.t.Helper()
	for _, w := range l.writers {
		want := w.acknowledged.Load() + 3
		eventually(m.t, "the load to go on", func() bool { return w.acknowledged.Load() >= want || m.t.Failed() })
	}
	if m.t.Failed() {
		m.t.FailNow()
	}
}

// lose kills a disk: every call fails with EIO from then on. With a load, it checks that writes go on.
func (m *diskMachine) lose(l *load, disk int) {
	m.t.Helper()
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH
	start := time.Now()
	root, err := os.Open(m.path(disk))
	check(m.t, err)
	check(m.t, unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush))
	check(m.t, root.Close())
	if l != nil {
		m.keepFiles(fmt.Sprint("without", disk))
		m.awaitProgress(l)
	}
	check(m.t, readAll(m.t.Context(), m.admin, m.kept))
	eventually(m.t, "the status to name the node", func() bool {
		s, err := m.admin.Cluster(m.t.Context())
		return err == nil && strings.Contains(strings.Join(s.Health.Problems, "\n"), m.nodeOf(disk).ID)
	})
	eventually(m.t, "the status to stop counting on the disk", func() bool {
		s, err := m.admin.Cluster(m.t.Context())
		return err == nil && !slices.ContainsFunc(s.Disks, func(d api.Disk) bool { return strings.HasPrefix(d.Path, m.path(disk)+"/") && d.State == "ok" })
	})
	m.t.Logf("%6.2fs  served without disk %d", time.Since(start).Seconds(), disk)
}

// loseAndReplace follows "A dead disk of one machine" in docs/operate/recovery.md.
func (m *diskMachine) loseAndReplace(l *load, disk int) {
	m.t.Helper()
	m.lose(l, disk)
	t, n, start := m.t, m.nodeOf(disk), time.Now()
	out := m.swap(disk)
	if advised := printedRemoval.FindStringSubmatch(out); advised != nil {
		m.run(strings.Fields(advised[1])...)
	}
	if !n.Running() {
		check(t, n.Launch())
	}
	m.awaitHealth()
	t.Logf("%6.2fs  replaced disk %d", time.Since(start).Seconds(), disk)
}

// swap gives a node a new disk in place of a dead one, and returns what the command prints.
func (m *diskMachine) swap(disk int) string {
	t, n := m.t, m.nodeOf(disk)
	if m.hasMetadata(disk) {
		// It reports the failure of its disk, or has already crashed. It must not have to be killed.
		err := n.Stop()
		if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
			t.Fatal(err)
		}
	}
	sh(t, m.dir, `umount --lazy "$1"`, m.path(disk))
	m.mountNewDisk(disk)
	if m.startsEarly {
		check(t, n.Launch())
		eventually(t, "the cluster to refuse the empty node", func() bool { return strings.Contains(n.Log(4<<10), "belongs to another store") })
		check(t, n.Stop())
	}
	return m.run("disk", "replace", m.path(disk), "--config", n.Config)
}

// replaceUnderNewNames follows "Two dead disks" in docs/operate/recovery.md.
func (m *diskMachine) replaceUnderNewNames(disks ...int) {
	t, start := m.t, time.Now()
	for _, disk := range disks {
		n := m.nodeOf(disk)
		m.swap(disk)
		sh(t, m.dir, `sed -i 's/^id: .*/&b/' "$1"`, n.Config)
		check(t, n.Launch())
	}
	m.run("cluster", "settings", "gone-after=10s")
	for _, disk := range disks {
		check(t, harness.Poll(t.Context(), settleTime, func() error { return m.admin.RemoveNode(t.Context(), m.nodeOf(disk).ID) }))
	}
	m.run("cluster", "settings", "gone-after=10m")
	m.awaitHealth()
	t.Logf("%6.2fs  replaced the disks %v", time.Since(start).Seconds(), disks)
}

// verify ends the load, and compares all files with what was acknowledged.
func (m *diskMachine) verify(l *load) {
	ops, slowest := l.end()
	m.t.Logf("%d changes, of which the slowest took %s", ops, slowest.Round(time.Millisecond))
	for _, w := range l.writers {
		w.settle(m.t, m.admin)
	}
	check(m.t, readAll(m.t.Context(), m.admin, m.kept))
}
