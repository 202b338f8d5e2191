package integration

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestEncryption: what a mount writes into a bucket with default encryption is on no disk as it was written, is read through
// every door, and says through S3 that it is encrypted. What a client keeps the key of opens nowhere else.
func TestEncryption(t *testing.T) {
	need.Long(t)
	keys := filepath.Join(t.TempDir(), "keys")
	line, err := tryCLI(t, newNode(t), "encryption-key")
	check(t, err)
	check(t, os.WriteFile(keys, []byte(line), 0o600))
	address := addresses(t, 1)[0]
	n := startNode(t, "-s3", address, "--encryption-key-file", keys, "--compression", "none")
	c, box := s3Client(address, rootOf(t, n)), aws.String("box")
	_, err = c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: box})
	check(t, err)
	_, err = c.PutBucketEncryption(t.Context(), &s3.PutBucketEncryptionInput{Bucket: box, ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{
		Rules: []types.ServerSideEncryptionRule{{ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAes256}}}}})
	check(t, err)

	m := mount(t, n, "box")
	sh(t, m.Dir, `
		mkdir dir
		for i in $(seq 30000); do echo "nobody reads line $i"; done > dir/large
		echo "nobody reads line 0" > dir/small
		cp dir/large dir/copy
		echo "nobody reads line x" >> dir/copy
		printf patched | dd of=dir/copy bs=1 seek=100003 conv=notrunc 2>/dev/null
		sync dir/*`)
	want, err := os.ReadFile(filepath.Join(m.Dir, "dir", "copy"))
	check(t, err)
	if string(want[100003:100010]) != "patched" || !bytes.HasSuffix(want, []byte("30000\nnobody reads line x\n")) {
		t.Errorf("the mount reads what it did not write: %q", want[max(0, len(want)-100):])
	}
	if got := cli(t, n, "cat", "box/dir/copy"); got != string(want) {
		t.Error("REST reads something else than the mount")
	}
	head, err := c.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: box, Key: aws.String("dir/small")})
	check(t, err)
	if head.ServerSideEncryption != types.ServerSideEncryptionAes256 {
		t.Errorf("S3 says that a file of the mount is encrypted with %q", head.ServerSideEncryption)
	}

	// A key of 32 times "k".
	aes, key, sum := aws.String("AES256"), aws.String("a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s="), aws.String("mT2HRsMGJ5IX5C+0rreZ8Q==")
	_, err = c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: box, Key: aws.String("mine"), Body: strings.NewReader("nobody reads this"),
		SSECustomerAlgorithm: aes, SSECustomerKey: key, SSECustomerKeyMD5: sum})
	check(t, err)
	if _, err := os.ReadFile(filepath.Join(m.Dir, "mine")); !errors.Is(err, syscall.EACCES) {
		t.Errorf("the mount reads what a client keeps the key of: %v", err)
	}
	if _, err := os.OpenFile(filepath.Join(m.Dir, "mine"), os.O_WRONLY|os.O_TRUNC, 0); !errors.Is(err, syscall.EACCES) {
		t.Errorf("the mount opens for writing what a client keeps the key of: %v", err)
	}
	if err := syncPath(m.Dir); err != nil {
		t.Errorf("sync after the refused open, which has lost nothing: %v", err)
	}
	mine, err := c.GetObject(t.Context(), &s3.GetObjectInput{Bucket: box, Key: aws.String("mine"), SSECustomerAlgorithm: aes, SSECustomerKey: key, SSECustomerKeyMD5: sum})
	check(t, err)
	defer mine.Body.Close()
	if raw, err := io.ReadAll(mine.Body); err != nil || string(raw) != "nobody reads this" {
		t.Errorf("it has %q by now: %v", raw, err)
	}
	if out, err := tryCLI(t, n, "cat", "box/mine"); err == nil || !strings.Contains(out, "SSE-C") {
		t.Errorf("REST reads what a client keeps the key of: %v\n%s", err, out)
	}

	// A backup has the plain contents but for that one, which it names; a restore has them encrypted again, or tells what is missing.
	saved := filepath.Join(t.TempDir(), "saved")
	if out, err := tryCLI(t, n, "backup", "create", saved, "box", "--without-encryption"); err == nil || !strings.Contains(out, "mine") || !strings.Contains(out, "SSE-C") {
		t.Errorf("a backup without an object that it cannot read: %v\n%s", err, out)
	}
	out, _ := tryCLI(t, n, "backup", "create", saved, "box", "--without-encryption") // of the changes alone
	wantWords(t, out, "missing: mine", "SSE-C", " 0 B read")
	if out, err := tryCLI(t, n, "backup", "restore", saved, "box", "--as", "again"); err == nil || !strings.Contains(out, "1 name is missing") {
		t.Errorf("a restore that lacks one: %v\n%s", err, out)
	}
	if out := cli(t, n, "bucket", "encryption", "again"); !strings.Contains(out, "on") || cli(t, n, "cat", "again/dir/copy") != string(want) {
		t.Errorf("what was restored is another bucket: %s", out)
	}
	without := startNode(t)
	if out, err := tryCLI(t, without, "backup", "restore", saved, "box"); err == nil || !strings.Contains(out, "--encryption-key-file") {
		t.Errorf("a restore where nothing can be encrypted: %v\n%s", err, out)
	}
	out, _ = tryCLI(t, without, "backup", "restore", saved, "box", "--as", "plain", "--without-encryption")
	if wantWords(t, out, "1 name is missing"); cli(t, without, "cat", "plain/dir/copy") != string(want) {
		t.Error("what was restored --without-encryption is something else")
	}
	if out, err := tryCLI(t, without, "cat", "box/dir/copy"); err == nil {
		t.Errorf("a refused restore has stored %d bytes of plaintext", len(out))
	}
	_, _ = tryCLI(t, without, "backup", "restore", saved, "box", "--without-encryption") // that one is missing, again
	if cli(t, without, "cat", "box/dir/copy") != string(want) {
		t.Error("what was restored without encryption is something else")
	}

	check(t, m.Unmount())
	check(t, n.Stop())
	for _, dir := range []string{n.Metadata(), n.Storage()} {
		check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			raw, err := os.ReadFile(path)
			if bytes.Contains(raw, []byte("nobody reads")) {
				t.Errorf("%s has plain bytes of an encrypted file", path)
			}
			return err
		}))
	}
}
