package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// everything makes what a filesystem can hold.
const everything = `
mkdir -p tree/sub tree/empty tree/shared
printf 'one\n' > tree/one; chmod 4751 tree/one; chown 12:34 tree/one; ln tree/one tree/sub/another; ln tree/one tree/zlast
ln -s ../nowhere tree/link; touch -h -d '2001-02-03 04:05:06.123456789Z' tree/link
mkfifo tree/pipe; mknod tree/null c 1 3; mknod tree/disk b 7 300
head -c 70M /dev/urandom > tree/large
truncate -s 64M tree/holes; printf middle | dd of=tree/holes bs=1 seek=30M conv=notrunc status=none
: > tree/nothing; printf x > "tree/$(printf 'not \377 UTF-8')"; printf y > 'tree/with "quotes"'
python3 -c '
import os, struct
acl = lambda *list: struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *e) for e in list)
few = acl((1, 6, 2**32-1), (2, 6, 12), (4, 4, 2**32-1), (8, 4, 34), (16, 6, 2**32-1), (32, 0, 2**32-1)) # acl(5): owner, user 12, group, group 34, mask, others
os.setxattr("tree/one", "user.note", b"some text")
os.setxattr("tree/with \"quotes\"", "user.big", b"b" * 20000)
os.setxattr("tree/large", "system.posix_acl_access", few)
os.setxattr("tree/shared", "system.posix_acl_default", few)'
printf z > tree/shared/inherits
touch -a -d '2003-04-05 06:07:08.987654321Z' tree/large; touch -d '1969-04-05 06:07:08.987654321Z' tree/nothing tree/empty; chmod 1777 tree/empty`

// differences lists what rsync would change to make two trees the same, contents, attributes and all.
func differences(t *testing.T, from, to string, args ...string) string {
	t.Helper()
	return sh(t, t.TempDir(), `from=$1 to=$2; shift 2; rsync -aHAX --checksum --delete --dry-run --itemize-changes "$@" "$from/" "$to/"`, append([]string{from, to}, args...)...)
}

// TestBackupUnderLoad saves a bucket while clients write into it, and brings it back in another cluster.
func TestBackupUnderLoad(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "rsync", "python3")
	address := addresses(t, 2)
	n, other := startNode(t, "-s3", address[0]), startNode(t, "-s3", address[1])
	cli(t, n, "mb", "box", "--owner", "ana", "--scheme", "replicated:2")
	cli(t, n, "bucket", "quota", "box", "--files", "100000")
	m := mount(t, n, "box")
	sh(t, m.Dir, everything)
	c, box := client(t, n, api.ClientOptions{}), aws.String("box")
	for _, key := range []string{"odd/a", "odd/a/b", "odd//b", "odd/../c", "odd/" + strings.Repeat("long", 80) + "/x"} { // no path leads to some
		_, err := c.Put(t.Context(), "box", key, strings.NewReader(key), api.PutOptions{Meta: map[string]string{"key": key}})
		check(t, err)
	}
	s := s3Client(address[0], rootOf(t, n))
	_, err := s.PutObject(t.Context(), &s3.PutObjectInput{Bucket: box, Key: aws.String("s3/object"), Body: strings.NewReader("by S3"), ContentType: aws.String("text/x-test"),
		CacheControl: aws.String("no-store"), Metadata: map[string]string{"who": "ana"}, Tagging: aws.String("a=b&c=d")})
	check(t, err)
	policy := `{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::box/public/*"}}`
	_, err = s.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: box, Policy: &policy})
	check(t, err)

	dir := filepath.Join(t.TempDir(), "backup")
	stop := writeAll(t, c)
	out := cli(t, n, "backup", "create", dir, "box")
	stop()
	wantWords(t, out, "box: ", "names")
	cli(t, other, "backup", "restore", dir, "--public")
	cli(t, n, "backup", "restore", dir, "box", "--as", "again", "--public")
	wantWords(t, cli(t, other, "stat", "box"), "ana", "replicated:2", "100000")

	for i, at := range []*harness.Mount{mount(t, other, "box"), mount(t, n, "again")} {
		if got := sh(t, at.Dir, `stat -c %x tree/large`); !strings.HasPrefix(got, "2003-04-05 06:07:08.987654321") { // before it is read
			t.Errorf("it was read last on %s", got)
		}
		if diff := differences(t, m.Dir, at.Dir, "--exclude", "/load"); diff != "" {
			t.Errorf("restore %d:\n%s", i, diff)
		}
		oneVersionEach(t, filepath.Join(at.Dir, "load"))
		if got := strings.TrimSpace(sh(t, at.Dir, `stat -c %b tree/holes`)); len(got) > 3 {
			t.Errorf("%s blocks are in use of a file of holes", got)
		}
	}
	back := client(t, other, api.ClientOptions{})
	want, got := keys(t, c, "box"), keys(t, back, "box")
	if want != got || !strings.Contains(got, "odd//b") {
		t.Errorf("there were\n%s, and now there are\n%s", want, got)
	}
	s2 := s3Client(address[1], rootOf(t, other))
	obj, err := s2.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: box, Key: aws.String("s3/object")})
	check(t, err)
	if *obj.ContentType != "text/x-test" || *obj.CacheControl != "no-store" || obj.Metadata["who"] != "ana" || *obj.TagCount != 2 || len(*obj.ETag) != 34 {
		t.Errorf("%+v", obj)
	}
	p, err := s2.GetBucketPolicy(t.Context(), &s3.GetBucketPolicyInput{Bucket: box})
	check(t, err)
	if *p.Policy != policy {
		t.Errorf("%s", *p.Policy)
	}
	p, err = s.GetBucketPolicy(t.Context(), &s3.GetBucketPolicyInput{Bucket: aws.String("again")})
	check(t, err)
	wantWords(t, *p.Policy, "arn:aws:s3:::again/public/*")

	// Without BucketDB. (Other filesystems take smaller attributes.)
	files := filepath.Join(t.TempDir(), "files")
	sh(t, dir, `python3 extract.py --allow-suid --allow-dev box "$1" || true`, files)
	if diff := differences(t, m.Dir+"/tree", files+"/tree", "--exclude", "/with*"); diff != "" {
		t.Errorf("extract.py:\n%s", diff)
	}

	// A restore replaces nothing, and damage is found.
	if code, out := exitCode(t, n, "backup", "restore", dir, "box"); code != 1 || !strings.Contains(out, "--as") {
		t.Errorf("%d %s", code, out)
	}
	wantWords(t, cli(t, n, "backup", "check", dir), "is intact")
	sh(t, dir, `f=$(find data -type f -size +60M | head -1); printf damage | dd of="$f" conv=notrunc status=none`)
	if code, out := exitCode(t, n, "backup", "check", dir); code != 1 || !strings.Contains(out, "damaged") {
		t.Errorf("%d %s", code, out)
	}
	if code, out := exitCode(t, n, "backup", "restore", dir, "--as", "damaged", "box"); code != 1 || !strings.Contains(out, "damaged") {
		t.Errorf("%d %s", code, out)
	}
	// What is moved away is read again, though its file did not change.
	sh(t, dir, `rm "$(find data -type f -size +60M | head -1)"`)
	cli(t, n, "backup", "create", dir, "box")
	wantWords(t, cli(t, n, "backup", "check", dir), "is intact")
}

func keys(t *testing.T, c *api.Client, bucket string) string {
	t.Helper()
	var b strings.Builder
	for o := (api.ListOptions{}); ; {
		page, err := c.List(t.Context(), bucket, o)
		check(t, err)
		for _, obj := range page.Objects {
			if !strings.HasPrefix(string(obj.Key), "load") {
				fmt.Fprintln(&b, obj.Key, obj.Size, obj.Modified, obj.Meta)
			}
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			return b.String()
		}
	}
}

// writeAll has clients write whole versions of files, each of one letter, until stop is called.
func writeAll(t *testing.T, c *api.Client) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var g sync.WaitGroup
	first := make(chan struct{}, 3)
	for i := range 3 {
		g.Go(func() {
			pace := rate.NewLimiter(need.Size(2, rate.Inf), 1) // or the load takes all processors
			for round := 0; pace.Wait(ctx) == nil; round++ {
				body := bytes.Repeat([]byte{'a' + byte(round%26)}, []int{1 << 10, 3 << 20, 9 << 20}[i]+round)
				_, err := c.Put(ctx, "box", fmt.Sprintf("load/%d", i), bytes.NewReader(body), api.PutOptions{})
				if err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
				if round == 0 {
					first <- struct{}{}
				}
			}
		})
	}
	for range 3 {
		<-first
	}
	return func() { cancel(); g.Wait() }
}

// oneVersionEach: each file is of one letter, and as long as belongs to it.
func oneVersionEach(t *testing.T, dir string) {
	t.Helper()
	for i, size := range []int{1 << 10, 3 << 20, 9 << 20} {
		raw, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(i)))
		check(t, err)
		if len(raw) < size || !bytes.Equal(raw, bytes.Repeat(raw[:1], len(raw))) || int(raw[0]-'a') != (len(raw)-size)%26 {
			t.Errorf("file %d is no version of itself: %d bytes, from %q on", i, len(raw), raw[:min(1, len(raw))])
		}
	}
}

// entriesIn counts the entries that the lines of a snapshot stand for.
func entriesIn(raw []byte) (entries int) {
	for text := range bytes.Lines(raw) {
		var line struct{ Segment struct{ Entries int } }
		if json.Unmarshal(text, &line) == nil {
			entries += max(line.Segment.Entries, 1)
		}
	}
	return entries
}

// TestBackupGoesOn: a backup that was killed is gone on with, and the next one reads only what changed.
func TestBackupGoesOn(t *testing.T) {
	need.Long(t)
	n := startNode(t)
	c := client(t, n, api.ClientOptions{})
	_, err := c.CreateBucket(t.Context(), "box", "")
	check(t, err)
	const files = 300
	put := func(i int, text string) {
		_, err := c.Put(t.Context(), "box", fmt.Sprintf("dir/%03d", i), strings.NewReader(text), api.PutOptions{})
		check(t, err)
	}
	for i := range files {
		put(i, fmt.Sprint("file ", i))
	}

	// A door that lets some requests for files in, and then none.
	target, err := url.Parse(n.URL())
	check(t, err)
	pass := httputil.NewSingleHostReverseProxy(target)
	var asked, limit atomic.Int64
	frontend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		forFile := strings.HasPrefix(r.URL.Path, "/fs/inodes/") || strings.HasSuffix(r.URL.Path, "/inode")
		if forFile && asked.Add(1) > limit.Load() {
			<-r.Context().Done()
			return
		}
		r.Header["X-Forwarded-For"] = nil // the node asks for no credentials
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(frontend.Close)
	dir := filepath.Join(t.TempDir(), "backup")
	backup := func() *exec.Cmd {
		return exec.Command(bin(t), "backup", "create", dir, "--endpoint", frontend.URL)
	}

	limit.Store(200)
	killed := backup()
	check(t, killed.Start())
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		left, err := filepath.Glob(filepath.Join(dir, "snapshots", "box", "*.partial"))
		if err != nil || len(left) == 0 {
			return fmt.Errorf("it has not begun: %v", err)
		}
		raw, err := os.ReadFile(left[0])
		if lines := entriesIn(raw); err == nil && lines < 150 {
			err = fmt.Errorf("%d lines", lines)
		}
		return err
	}))
	check(t, killed.Process.Kill())
	_ = killed.Wait() // it was killed
	wantSnapshots := func(when string, want int) {
		t.Helper()
		if list, err := c.Snapshots(t.Context(), "box", false); err != nil || len(list) != want {
			t.Errorf("%s the bucket has the snapshots %v, want %d: %v", when, list, want, err)
		}
	}
	wantSnapshots("after a kill", 1)
	cli(t, n, "backup", "create", filepath.Join(t.TempDir(), "another"), "--keep-no-snapshot")
	wantSnapshots("after a backup to another directory", 1)

	asked.Store(0)
	limit.Store(0)
	interrupted := backup()
	check(t, interrupted.Start())
	eventually(t, "the backup to read", func() bool { return asked.Load() > 0 })
	check(t, interrupted.Process.Signal(os.Interrupt))
	if interrupted.Wait() == nil {
		t.Error("an interrupted backup succeeded")
	}
	wantSnapshots("after an interrupt", 0)

	// each says how many files were asked for
	run := func() int64 {
		asked.Store(0)
		limit.Store(1 << 30)
		out, err := backup().CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return asked.Load()
	}
	if n := run(); n > files-100 {
		t.Errorf("after a kill with at least 150 names done, %d files were asked for again", n)
	}
	put(7, "changed")
	check(t, c.Delete(t.Context(), "box", "dir/008", api.Conditions{}))
	if n := run(); n > 10 {
		t.Errorf("for one change %d files were asked for", n)
	}
	wantSnapshots("in the end", 1)
	cli(t, n, "backup", "restore", dir, "box", "--as", "back")
	if want, got := keys(t, c, "box"), keys(t, c, "back"); want != got {
		t.Errorf("there were\n%s, and now there are\n%s", want, got)
	}
	for i, want := range map[int]string{6: "file 6", 7: "changed", 299: "file 299"} {
		if got := cli(t, n, "cat", fmt.Sprintf("back/dir/%03d", i)); got != want {
			t.Errorf("%d is %q", i, got)
		}
	}
	first := strings.Fields(cli(t, n, "backup", "list", dir))[0]
	cli(t, n, "backup", "restore", dir, "box", "--at", first, "--as", "first")
	if got := cli(t, n, "cat", "first/dir/007", "first/dir/008"); got != "file 7file 8" {
		t.Errorf("the first snapshot has %q", got)
	}
}
