package integration

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	// filesWithVersions leaves versions in the ways that only a mount has.
	filesWithVersions = `
mkdir -p tree/sub tree/empty; cd tree
echo first > edited; echo second >> edited; echo third > saved.tmp; echo old > saved; mv saved.tmp saved
echo linked > one; chmod 4751 one; chown 12:34 one; ln one sub/another; ln -s ../nowhere link
truncate -s 3M holes; printf middle | dd of=holes bs=1 seek=1M conv=notrunc status=none
python3 -c 'import os; os.setxattr("edited", "user.note", b"some text")'
echo doomed > sub/removed; rm sub/removed; touch -d '2001-02-03 04:05:06.123456789Z' saved`
	changedFiles = `cd tree; printf changed | dd of=holes bs=1 seek=2M conv=notrunc status=none; rm edited; mv sub moved`

	// versionsOnAMount lists the noncurrent versions of a directory with their contents.
	versionsOnAMount = `cd tree/.versions; find . -type f -exec sha256sum {} + | sort`
)

// copier is a way to copy all buckets of a store. Each call of send is killed several times.
type copier struct {
	name string
	send func()
	// finish returns the store that serves the copy.
	finish func() importSide
	// throughS3 means that it sees only what S3 shows of a file.
	throughS3 bool
	// lacks runs it once more, for a store with an SSE-C object, and returns the exit code and the output.
	lacks func() (int, string)
}

// The rule of all copies: each has everything, or says what it lacks.
func TestCopiesHaveEverything(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "rsync", "python3")
	source := startImportSide(t)
	change := source.fill()
	files := mount(t, source.node, "records", "--versions")
	sh(t, files.Dir, filesWithVersions)
	standby := startImportSide(t)
	copiers := []copier{mirrorCopier(source, standby), backupCopier(source), importCopier(source)}
	for _, c := range copiers {
		c.send()
	}
	change()
	sh(t, files.Dir, changedFiles)
	for _, c := range copiers {
		t.Log("through the", c.name)
		c.send()
		copied := c.finish()
		copied.equals(source)
		there := mount(t, copied.node, "records", "--versions", "--credentials-file", filepath.Join(copied.node.Metadata(), "root.credentials"))
		if got, want := sh(t, there.Dir, versionsOnAMount), sh(t, files.Dir, versionsOnAMount); got != want || want == "" {
			t.Errorf("the %s has the versions\n%swant\n%s", c.name, got, want)
		}
		var ignored []string
		if c.throughS3 {
			ignored = []string{"--no-perms", "--no-owner", "--no-group", "--no-times", "--no-hard-links", "--no-xattrs", "--no-acls", "--exclude", "link"}
		}
		if diff := differences(t, files.Dir, there.Dir, ignored...); diff != "" {
			t.Errorf("the mount of the %s differs:\n%s", c.name, diff)
		}
	}

	key := bytes.Repeat([]byte{7}, 32)
	sum := md5.Sum(key)
	algorithm, encoded, digest := "AES256", base64.StdEncoding.EncodeToString(key), base64.StdEncoding.EncodeToString(sum[:])
	source.put("mixed", "sealed", "secret", func(in *s3.PutObjectInput) {
		in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = &algorithm, &encoded, &digest
	})
	for _, c := range copiers[1:] {
		if code, out := c.lacks(); code != 1 || !strings.Contains(out, "sealed") || !strings.Contains(out, "customer") || strings.Contains(out, "other IDs") {
			t.Errorf("the %s of an SSE-C object exits with %d:\n%s", c.name, code, out)
		}
	}
	cli(t, standby.node, "mirror", "demote", "*", "--yes") // the promotion was a rehearsal
	awaitMirrors(source)
	sealed, err := standby.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: new("mixed"), Key: new("sealed"),
		SSECustomerAlgorithm: &algorithm, SSECustomerKey: &encoded, SSECustomerKeyMD5: &digest})
	check(t, err)
	if content, err := io.ReadAll(sealed.Body); errors.Join(err, sealed.Body.Close()) != nil || string(content) != "secret" {
		t.Errorf("the mirror's SSE-C object has %q: %v", content, err)
	}
}

// awaitMirrors waits until both buckets have completed a point that was taken after the call.
func awaitMirrors(source importSide) {
	c, start := client(source, source.node, api.ClientOptions{}), time.Now()
	check(source, harness.Poll(source.Context(), 2*time.Minute, func() error {
		for _, bucket := range []string{"records", "mixed"} {
			asked := time.Now()
			if m, err := c.Mirror(source.Context(), bucket); err != nil || m.Snapshot == "" || m.Failing || m.LagSeconds >= asked.Sub(start).Seconds() {
				return fmt.Errorf("the mirror is %+v: %v", m, err)
			}
		}
		return nil
	}))
}

// mirrorCopier kills the nodes of both sites in turn.
func mirrorCopier(source, standby importSide) copier {
	t, dir := source.T, source.TempDir()
	front, credentials, key := startKiller(t, standby.node.API), filepath.Join(dir, "credentials"), filepath.Join(dir, "site.key")
	check(t, os.WriteFile(credentials, []byte(cli(t, standby.node, "user", "add", "site")), 0o600))
	cli(t, standby.node, "mirror", "accept", "site", "--buckets", "10", "--quota", "1G")
	authority := filepath.Join(dir, "ca.crt")
	check(t, os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.secure.Certificate().Raw}), 0o600))
	cli(t, source.node, "remote", "add", "dr", "--endpoint", front.secure.URL, "--ca-file", authority, "--credentials-file", credentials)
	cli(t, source.node, "mirror", "add", "*", "dr", "--key-file", key, "--every", "1s")
	return copier{
		name: "mirror",
		send: func() {
			for _, n := range []*harness.Node{standby.node, source.node} {
				front.left.Store(5)
				<-front.due
				check(t, n.Kill())
				check(t, n.Start(t.Context()))
			}
			awaitMirrors(source)
		},
		finish: func() importSide {
			wantWords(t, cli(t, source.node, "mirror", "verify", "*"), "0 differences")
			cli(t, standby.node, "mirror", "promote", "*", "--key-file", key, "--yes")
			return standby
		},
	}
}

// backupCopier encrypts the backup.
func backupCopier(source importSide) copier {
	t, dir, key := source.T, filepath.Join(source.TempDir(), "backup"), filepath.Join(source.TempDir(), "key")
	cli(t, source.node, "backup", "key", key)
	withKills := func(n *harness.Node, step int64, verb string) {
		front := startKiller(t, n.API)
		front.run(4, step, func() *exec.Cmd {
			return exec.CommandContext(t.Context(), bin(t), "backup", verb, dir, "--backup-key", key, "--endpoint", "http://"+front.address,
				"--credentials-file", filepath.Join(n.Metadata(), "root.credentials"))
		})
	}
	return copier{
		name: "backup",
		send: func() { withKills(source.node, 3, "create") },
		finish: func() importSide {
			restored := startImportSide(t)
			withKills(restored.node, 5, "restore")
			return restored
		},
		lacks: func() (int, string) { return exitCode(t, source.node, "backup", "create", dir, "--backup-key", key) },
	}
}

func importCopier(source importSide) copier {
	here, front := startImportSide(source.T), startKiller(source.T, source.address)
	source.address = front.address
	return copier{
		name:      "import",
		throughS3: true,
		send:      func() { front.run(16, 7, func() *exec.Cmd { return here.importCommand(source, "--all") }) },
		finish: func() importSide {
			here.imports(source, 0, "verified", "--all", "--verify")
			return here
		},
		lacks: func() (int, string) {
			cmd := here.importCommand(source, "--all")
			out, _ := cmd.CombinedOutput() // the exit code tells
			return cmd.ProcessState.ExitCode(), string(out)
		},
	}
}
