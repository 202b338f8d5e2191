package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file shows that this build's clients work with nodes of the previous release, and that the
// release can use what those clients leave on their machine.

// startBuild starts a single node of the given build, which requires credentials.
func startBuild(t *testing.T, binary string, args ...string) *harness.Node {
	t.Helper()
	n := newNode(t, args...)
	n.Binary = binary
	harness.RequireAuth(n)
	check(t, n.Start(t.Context()))
	return n
}

// buildCommand is a command of the given build for a node, without credentials.
func buildCommand(t *testing.T, binary string, n *harness.Node, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), "BUCKETDB_ENDPOINT="+n.URL())
	return cmd
}

// runBuild runs a command of the given build as root, and returns its output. It must succeed.
func runBuild(t *testing.T, binary string, n *harness.Node, args ...string) string {
	t.Helper()
	cmd := buildCommand(t, binary, n, args...)
	if n.Root.AccessKey != "" {
		cmd.Env = append(cmd.Env, "BUCKETDB_ACCESS_KEY="+n.Root.AccessKey, "BUCKETDB_SECRET_KEY="+n.Root.SecretKey)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func TestNewCommandsWorkWithPreviousRelease(t *testing.T) {
	need.Long(t)
	n, dir := startBuild(t, previousBinary(t), gateChunkFlag), t.TempDir()
	sh(t, dir, `mkdir -p site/img; echo first > site/index; echo second > changed; head -c 600000 /dev/urandom > site/img/logo`)
	for _, command := range []struct{ line, says string }{
		{"health", "ready"},
		{"mb web", ""},
		{"bucket versioning web on", ""},
		{"bucket quota web --files 1000", ""},
		{"bucket compression web zstd", ""},
		{"bucket compression web", "zstd"},
		{"stat web", "0 of 1000"},
		{"cp -r DIR/site bd://web/", ""},
		{"snapshot create web first", "first"},
		{"cp DIR/changed bd://web/site/index", ""},
		{"versions web/site/index", "site/index"},
		{"mv web/site/img/ web/site/moved", ""},
		{"snapshot create web second", "second"},
		{"snapshot diff web first second", "site/index"},
		{"cat web/site/index", "second"},
		{"snapshot restore web first --as clone", ""},
		{"cat clone/site/index", "first"},
		{"snapshot ls web", "second"},
		{"snapshot rm web first second", ""},
		{"sync bd://clone/site DIR/download", ""},
		{"sync DIR/site bd://web/live", ""},
		{"ls -r web", "live/img/logo"},
		{"find web --larger 500K", "site/moved/logo"},
		{"du web/live", "600006"},
		{"tree web", "logo"},
		{"share web/live/index", n.URL()},
		{"backup create DIR/backup clone", "clone"},
		{"backup restore DIR/backup clone --as restored", ""},
		{"cat restored/site/index", "first"},
		{"rm -r web/live", ""},
		{"rb --force clone", ""},
		{"user add ana", ""},
		{"grant ana web read", ""},
		{"user list", "web"},
		{"provider list", ""},
		{"mirror status", ""},
		{"disk list", n.Storage()},
		{"cluster status", n.ID},
		{"cluster nodes", n.ID},
		{"cluster partitions", n.ID},
		{"cluster clients", ""},
		{"cluster settings", "gone"},
		{"cluster check", ""},
		{"cluster upgrade", released.Latest.Name()},
	} {
		args := strings.Fields(command.line)
		for i := range args {
			args[i] = strings.Replace(args[i], "DIR", dir, 1)
		}
		if out := cli(t, n, args...); !strings.Contains(out, command.says) {
			t.Errorf("%q is not in the output of %s:\n%s", command.says, command.line, out)
		}
	}
	sh(t, dir, `diff -r site download`)
}

func TestNewMountsWorkWithPreviousRelease(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Command(t, "flock")
	n := startBuild(t, previousBinary(t))
	tree, _ := goTree(t, "text")
	for bucket, flags := range map[string][]string{"default": nil, "writeback": {"--writeback"}} {
		t.Run(bucket, func(t *testing.T) {
			as := deployBucket(t, n, harness.Tenancy(), bucket)
			m := mountWithBinary(t, bin(t), []string{n.URL()}, bucket, append(flags, as)...)
			witness := mount(t, n, bucket, as, "--cache-ttl", "0")
			const edit = `cp -a "$1" tree; chmod -R u+w tree; cd tree
				mv template moved; rm -r scanner; ln moved/doc.go linked; ln -s moved/doc.go symlink
				echo appended >> linked; truncate -s 100 moved/exec.go; chmod 600 moved/exec.go
				printf patched | dd of=moved/exec_test.go bs=1 seek=30000 conv=notrunc status=none; sync .`
			const list = `find tree ! -type d -printf '%p %y %m %n %s\n' | sort`
			local := t.TempDir()
			sh(t, local, edit, tree)
			sh(t, m.Dir, edit, tree)
			for _, dir := range []string{m.Dir, witness.Dir} {
				sh(t, dir, `diff -r "$1/tree" tree`, local)
				wantSame(t, "the files in "+dir, sh(t, dir, list), sh(t, local, list))
			}
			sh(t, m.Dir, `flock tree/linked flock --nonblock --conflict-exit-code 0 "$1/tree/linked" false`, witness.Dir)
			sh(t, m.Dir, `rm -r tree; sync .; [ -z "$(ls "$1")" ]`, witness.Dir)
			check(t, m.Unmount())
		})
	}
	verifyInvariants(t, []*harness.Node{n})
}

func TestPreviousReleaseUsesAndRenewsNewLogin(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	previous, issuer := previousBinary(t), testissuer.Start(t, inject.Env{})
	n := startBuild(t, previous)
	admin := client(t, n, api.ClientOptions{})
	cli(t, n, "mb", "box")
	_, err := admin.Put(t.Context(), "box", "note", strings.NewReader("text"), api.PutOptions{})
	check(t, err)
	check(t, admin.SetProvider(t.Context(), "corp", api.ProviderSettings{Issuer: issuer.URL,
		ClientID: testissuer.ClientID, ClientSecret: testissuer.ClientSecret, MaxSession: 5}))
	cli(t, n, "provider", "grant", "corp", "box", "read", "groups=staff")

	// This build issues the session and stores it. Then the node and the client both return.
	switchBuild(t, n, bin(t), n.Stop)
	path := filepath.Join(t.TempDir(), "login")
	as := "--credentials-file=" + path
	approveLogin(t, buildCommand(t, bin(t), n, "login", as), issuer)
	stored, err := os.ReadFile(path)
	check(t, err)
	switchBuild(t, n, previous, n.Stop)

	read := func(binary string) {
		if out, err := buildCommand(t, binary, n, "cat", "box/note", as).CombinedOutput(); err != nil || string(out) != "text" {
			t.Fatalf("%s with the login: %v\n%s", binary, err, out)
		}
	}
	eventually(t, "the previous release to renew the login", func() bool {
		read(previous)
		now, err := os.ReadFile(path)
		check(t, err)
		return !bytes.Equal(now, stored)
	})
	read(bin(t))
	wantFileBytes(t, filepath.Join(mount(t, n, "box", as).Dir, "note"), []byte("text"))
}

// approveLogin runs a login command, and signs in at the provider when the command asks for that.
func approveLogin(t *testing.T, login *exec.Cmd, issuer *testissuer.Issuer) {
	t.Helper()
	out, err := login.StdoutPipe()
	login.Stderr = login.Stdout
	check(t, errors.Join(err, login.Start()))
	lines := bufio.NewReader(out)
	prompt, promptErr := lines.ReadString('\n')
	issuer.Approve(nil)
	rest, err := io.ReadAll(lines)
	if err := cmp.Or(login.Wait(), promptErr, err); err != nil {
		t.Fatalf("%s: %v\n%s%s", login, err, prompt, rest)
	}
}

func TestPreviousReleaseReadsFromNewDiskCache(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	previous := previousBinary(t)
	n := startBuild(t, previous)
	flags := []string{deployBucket(t, n, harness.Bucket{}, "box"), "--cache-dir", t.TempDir(), "--cache-size", "100M"}
	files, total := map[string][]byte{}, 0
	for _, size := range []int{300_000, 9<<20 + 12345} {
		key := fmt.Sprint(size)
		files[key], total = seededBytes(key, size), total+size
		_, err := client(t, n, api.ClientOptions{}).Put(t.Context(), "box", key, bytes.NewReader(files[key]), api.PutOptions{})
		check(t, err)
	}
	filling := mountWithBinary(t, bin(t), []string{n.URL()}, "box", flags...)
	cli(t, n, "warmup", filling.Dir)
	check(t, filling.Unmount())

	m, sent := mountWithBinary(t, previous, []string{n.URL()}, "box", flags...), sentToMounts(t, n)
	for key, content := range files {
		wantFileBytes(t, filepath.Join(m.Dir, key), content)
	}
	if hits := stat(t, m.Dir, "bucketdb_mount_cache_hit_bytes_total"); hits < float64(total) {
		t.Errorf("%.0f of %d bytes came from the cache directory", hits, total)
	}
	if sent = sentToMounts(t, n) - sent; sent > 50_000 { // names and attributes
		t.Errorf("the node sent %d bytes to the mount", sent)
	}
}

// The backup is of a store that has this build's newest format.
func TestPreviousReleaseRestoresAndContinuesNewBackup(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	previous, dir := previousBinary(t), filepath.Join(t.TempDir(), "backup")
	source, target := startGateNode(t, bin(t)), startGateNode(t, previous)
	target.restored = true

	source.mountAll(t)
	var records []*writtenRecord
	for _, kind := range recordKinds(baseAt(released.Second)) {
		if kind.inBackup {
			records = append(records, &writtenRecord{kind: kind, bucket: kind.name})
			source.run(t, "mb", kind.name)
			kind.write(t, recordFixture{source, records[len(records)-1]})
		}
	}
	check(t, source.mount.Unmount())
	source.run(t, "mb", historyBucket)
	history := bucketFixture(source, historyBucket)
	for _, key := range []string{"changed", "deleted", "unchanged"} {
		history.put(t, key, seededBytes(key, 20_000))
	}
	source.run(t, "backup", "create", dir, "--without-encryption")
	check(t, source.rest.Delete(t.Context(), historyBucket, "deleted", api.Conditions{}))
	source.run(t, "backup", "create", dir, historyBucket)

	target.run(t, "backup", "check", dir)
	target.run(t, "backup", "restore", dir)
	target.mountAll(t)
	verifyRecords(t, "restored", target, records)
	wantSeededObjects(t, bucketFixture(target, historyBucket), map[string]string{"changed": "changed", "unchanged": "unchanged"})

	history.put(t, "changed", seededBytes("changed again", 20_000))
	wantWords(t, runBuild(t, previous, source.node, "backup", "create", dir, historyBucket), "19.5 KiB read") // one object of two
	for name, s := range map[string]*gateStore{"by-this-build": source, "by-the-release": target} {
		s.run(t, "backup", "check", dir)
		s.run(t, "backup", "restore", dir, historyBucket, "--as", name)
		wantSeededObjects(t, bucketFixture(s, name), map[string]string{"changed": "changed again", "unchanged": "unchanged"})
	}
}

// startGateNode starts a single node of the given build, with S3 and a master key of its own.
func startGateNode(t *testing.T, binary string) *gateStore {
	t.Helper()
	s := &gateStore{upgradeBase: latestBase(), keyFile: filepath.Join(t.TempDir(), "keys"), s3Address: addresses(t, 1)[0]}
	writeMasterKey(t, binary, s.keyFile)
	n := newNode(t, gateChunkFlag, "--encryption-key-file", s.keyFile)
	n.Binary, n.S3 = binary, s.s3Address
	check(t, n.Start(t.Context()))
	s.connect(t, n)
	return s
}
