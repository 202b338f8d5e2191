package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const siteBuckets = 50

// siteClients are a mount and an S3 client, each with the key of its own user. In each bucket, each writes a
// numbered file and then that number, so any state that the bucket never had shows.
type siteClients struct {
	t    *testing.T
	keys [2]api.Credentials
	// done has the last number that each client has written in each bucket.
	done  [2][siteBuckets]atomic.Int64
	mount *harness.Mount
	s3    *s3.Client
}

var siteUsers = [2]string{"mount", "s3"}

func siteBucket(i int) string { return fmt.Sprintf("bucket-%02d", i) }

// connect gives the clients a site's address.
func (c *siteClients) connect(site *harness.Cluster) {
	file := filepath.Join(c.t.TempDir(), "credentials")
	check(c.t, os.WriteFile(file, []byte(c.keys[0].Text()), 0o600))
	m, err := harness.StartMount(c.t.Context(), bin(c.t), strings.Join(site.Endpoints(1), ","), "", filepath.Join(c.t.TempDir(), "mnt"), "--credentials-file="+file)
	check(c.t, err)
	c.t.Cleanup(func() { _ = m.Detach() }) // its site may be gone
	c.mount, c.s3 = m, s3Client(site.Nodes[2].S3, c.keys[1])
}

func (c *siteClients) write(ctx context.Context, client int, bucket, name, text string) error {
	if client == 0 {
		dir := filepath.Join(c.mount.Dir, bucket)
		if err := os.WriteFile(dir+"/new", []byte(text), 0o644); err != nil {
			return err
		}
		return os.Rename(dir+"/new", dir+"/mount-"+name)
	}
	_, err := c.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: new("s3/" + name + "/data"), Body: strings.NewReader(text)})
	return err
}

func (c *siteClients) read(client int, bucket, name string) (string, error) {
	if client == 0 {
		text, err := os.ReadFile(filepath.Join(c.mount.Dir, bucket, "mount-"+name))
		return string(text), err
	}
	out, err := c.s3.GetObject(c.t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: new("s3/" + name + "/data")})
	if err != nil {
		return "", err
	}
	defer out.Body.Close()
	text, err := io.ReadAll(out.Body)
	return string(text), err
}

func numberedFile(n int64) string { return strings.Repeat(fmt.Sprintln(n), 4000) }

// work has both clients write in all buckets for some turns, or until ctx ends.
func (c *siteClients) work(ctx context.Context, turns int) error {
	var errs [2]error
	var both sync.WaitGroup
	for client := range errs {
		both.Go(func() {
			for i := 0; i < turns*siteBuckets && errs[client] == nil && ctx.Err() == nil; i++ {
				bucket, n := siteBucket(i%siteBuckets), c.done[client][i%siteBuckets].Add(1)
				if errs[client] = c.write(ctx, client, bucket, fmt.Sprint(n), numberedFile(n)); errs[client] == nil {
					errs[client] = c.write(ctx, client, bucket, "last", fmt.Sprint(n))
				}
			}
		})
	}
	both.Wait()
	return errors.Join(errs[:]...)
}

// verify checks that each bucket is as it was at some instant, and has the clients continue from there.
func (c *siteClients) verify(nothingLost bool) {
	for i := range 2 * siteBuckets {
		client, bucket, done := i%2, siteBucket(i/2), &c.done[i%2][i/2]
		text, err := c.read(client, bucket, "last")
		last, _ := strconv.ParseInt(text, 10, 64)
		if written := done.Swap(last); last < 1 || last > written || nothingLost && last != written {
			c.t.Fatalf("%s of %s is at %q of %d: %v", bucket, siteUsers[client], text, written, err)
		}
		for n := int64(1); n <= last+2; n++ {
			if text, err := c.read(client, bucket, fmt.Sprint(n)); err == nil && (text != numberedFile(n) || n > last+1) || err != nil && n <= last {
				c.t.Fatalf("%s of %s is at %d, and its file %d has %d bytes: %v", bucket, siteUsers[client], last, n, len(text), err)
			}
		}
	}
}

// untilSent runs a command that reports a passing failure of a mirror, until it succeeds.
func untilSent(t *testing.T, site *harness.Cluster, args ...string) {
	t.Helper()
	check(t, harness.Poll(t.Context(), 3*time.Minute, func() error {
		if out, err := tryCLI(t, site.Nodes[0], args...); err != nil {
			return fmt.Errorf("%q: %w: %s", args, err, out)
		}
		return nil
	}))
}

// mirrorEverything runs the commands of "Setting it up" in docs/operate/sites.md.
func mirrorEverything(t *testing.T, from, to *harness.Cluster, key string) {
	credentials := filepath.Join(t.TempDir(), "dr.credentials")
	check(t, os.WriteFile(credentials, []byte(cli(t, to.Nodes[0], "user", "add", "other-site")), 0o600))
	cli(t, to.Nodes[0], "mirror", "accept", "other-site", "--buckets", "100", "--quota", "1G")
	cli(t, from.Nodes[0], "remote", "add", "other", "--endpoint", strings.Join(to.Endpoints(0), ","), "--credentials-file", credentials)
	untilSent(t, from, "mirror", "add", "*", "other", "--key-file", key, "--every", "5s")
}

func TestSiteIsLostAndRebuilt(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	t.Parallel()
	ctx, c, key := t.Context(), &siteClients{t: t}, filepath.Join(t.TempDir(), "site.key")
	newSite := func() (*harness.Cluster, *api.Client) {
		site := newCluster(t, harness.ClusterOptions{Nodes: 3, S3: true, Auth: true})
		admin, err := site.Client(0, api.ClientOptions{})
		check(t, err)
		t.Cleanup(admin.Close)
		return site, admin
	}
	first, admin := newSite()
	second, standby := newSite()
	mirrorEverything(t, first, second, key)
	for i, user := range siteUsers {
		c.keys[i] = api.NewCredentials()
		check(t, errors.Join(admin.AddUser(ctx, user), admin.ImportKey(ctx, user, c.keys[i])))
	}
	for i := range siteBuckets {
		_, err := admin.CreateBucket(ctx, siteBucket(i), "s3")
		check(t, errors.Join(err, admin.Grant(ctx, "mount", api.Grant{Bucket: api.Name(siteBucket(i)), Role: "write"})))
	}
	c.connect(first)
	check(t, c.work(ctx, 1))
	untilSent(t, first, "mirror", "add", "*", "other") // which waits for the last role to be sent
	awaitTurn := func(turn string, buckets int) {
		for i := range 2 * buckets {
			check(t, harness.Poll(ctx, 3*time.Minute, func() error {
				_, err := standby.Head(ctx, siteBucket(i/2), []string{"mount-" + turn, "s3/" + turn + "/data"}[i%2], api.Conditions{})
				return err
			}))
		}
	}
	awaitTurn("last", siteBuckets)

	loaded, stop := context.WithCancel(ctx)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() { _ = c.work(loaded, 1000) }) // it ends with the site
	awaitTurn("2", siteBuckets/5)
	for _, n := range first.Nodes {
		check(t, errors.Join(n.Kill(), n.Wipe()))
	}
	stop()
	check(t, c.mount.Kill())
	load.Wait()

	start := time.Now()
	cli(t, second.Nodes[0], "mirror", "promote", "*", "--key-file", key, "--yes")
	t.Logf("the promotion took %v", time.Since(start))
	c.connect(second)
	c.verify(false)

	rebuilt, _ := newSite()
	mirrorEverything(t, second, rebuilt, key)
	check(t, errors.Join(c.work(ctx, 1), c.mount.Unmount()))
	untilSent(t, second, "mirror", "demote", "*")
	cli(t, rebuilt.Nodes[0], "mirror", "promote", "*", "--key-file", key, "--yes")
	c.connect(rebuilt)
	c.verify(true)
	check(t, c.work(ctx, 1))
}
