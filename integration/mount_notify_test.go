package integration

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/inotify"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestNotifyReportsMountsAndS3(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.FUSE(t)
	address := addresses(t, 1)[0]
	n := startNode(t, "-s3", address, "-require-auth")
	admin, s3c := client(t, n, api.ClientOptions{Authorize: rootOf(t, n).Authorize()}), s3Client(address, rootOf(t, n))
	for _, c := range []struct {
		bucket    string
		versioned bool
		flags     []string
	}{{"plain", false, nil}, {"versioned", true, []string{"--uid-map", fmt.Sprint(os.Geteuid(), ":5000")}}, {"writeback", false, []string{"--writeback"}}} {
		t.Run(c.bucket, func(t *testing.T) {
			_, err := admin.CreateBucket(t.Context(), c.bucket, "")
			check(t, err)
			if c.versioned {
				_, err = s3c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &c.bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}})
				check(t, err)
			}
			check(t, admin.AddUser(t.Context(), c.bucket))
			check(t, admin.Grant(t.Context(), c.bucket, api.Grant{Bucket: api.Name(c.bucket), Role: "write"}))
			key, err := admin.AddKey(t.Context(), c.bucket, "")
			check(t, err)
			keyFile := filepath.Join(t.TempDir(), "key")
			check(t, os.WriteFile(keyFile, []byte(key.Text()), 0o600))
			flags := append([]string{"--credentials-file", keyFile}, c.flags...)
			other := mount(t, n, c.bucket, flags...)
			sh(t, other.Dir, `mkdir in; echo 1 > in/old; sync .`)
			m := mount(t, n, c.bucket, append(flags, "--notify")...)
			w, marks := inotify.Watch(t, m.Dir+"/in"), 0
			// heard returns the events up to a change that follows all earlier ones.
			heard := func() []string {
				marks++
				sh(t, other.Dir, `sync .; mkfifo in/$1`, fmt.Sprint("mark", marks))
				return w.Until(fmt.Sprint("CREATE mark", marks))
			}
			expect := func(want ...string) {
				t.Helper()
				for _, event := range want {
					w.Until(event)
				}
				heard()
			}
			for _, step := range [][]string{
				{"echo 2 >> old", "MODIFY old", "CLOSE_WRITE old"},
				{"echo 1 > f", "CREATE f", "MODIFY f", "CLOSE_WRITE f"},
				{"chmod 600 f", "ATTRIB f"},
				{"mv f g", "MOVED_FROM f", "MOVED_TO g"},
				{"ln -s g link", "CREATE link"},
				{"mkdir d", "CREATE d/"},
				{"chmod 700 d", "ATTRIB d/"},
				{"mv d e", "MOVED_FROM d/", "MOVED_TO e/"},
				{"rm g; rmdir e", "DELETE g", "DELETE e/"},
			} {
				sh(t, other.Dir+"/in", step[0])
				expect(step[1:]...)
			}
			for _, body := range []string{"first", "second"} {
				_, err := s3c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &c.bucket, Key: aws.String("in/object"), Body: strings.NewReader(body)})
				check(t, err)
				expect("CREATE object", "CLOSE_WRITE object")
				if got := sh(t, m.Dir, "cat in/object"); got != body {
					t.Errorf("content: %q, want %q", got, body)
				}
			}
			_, err = s3c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &c.bucket, Key: aws.String("in/object")})
			check(t, err)
			expect("DELETE object")

			for _, own := range []string{"echo 1 > own", "echo 2 >> own", "echo 3 > own", "chmod 600 own", "ln own own2", "mv own own3", "mkdir dir", "rm -r own2 own3 dir"} {
				sh(t, m.Dir+"/in", own+"; sync ..")
				w.Pending()
				if again := heard(); len(again) > 0 {
					t.Errorf("%s is reported again: %q", own, again)
				}
			}

			file := inotify.Watch(t, m.Dir+"/in/old")
			sh(t, other.Dir, "rm in/old")
			if expect("DELETE old"); !c.versioned {
				file.Until("DELETE_SELF ")
			}
			if stats := sh(t, m.Dir, "cat .stats"); !slices.Contains(strings.Split(stats, "\n"), `bucketdb_mount_notify_missed_total{reason="error"} 0`) {
				t.Error("some changes could not be replayed")
			}
		})
	}
}

// flood changes names in the root of the bucket "box" until the test ends.
func flood(t *testing.T, n *harness.Node) {
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	c := client(t, n, api.ClientOptions{})
	for writer := range 4 {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = c.Put(ctx, "box", fmt.Sprint(writer, "-", i%500), strings.NewReader("text"), api.PutOptions{}) // the watcher tells
			}
		})
	}
	t.Cleanup(func() { stop(); wg.Wait() })
}

// replaying returns a mount once it replays changes.
func replaying(t *testing.T, m *harness.Mount) *harness.Mount {
	t.Helper()
	w := inotify.Watch(t, m.Dir)
	events := 0
	eventually(t, "changes are replayed", func() bool { events += len(w.Pending()); return events > 20 })
	return m
}

// The replay holds a directory's lock while it waits for a lookup, and invalidations of that
// directory are due. Neither may keep the killed process from exiting.
func TestNotifyMountExitsWhenKilled(t *testing.T) {
	need.FUSE(t)
	need.Root(t)
	n := startNode(t, "-require-auth") // as a node behind a proxy must
	c, keyFile := client(t, n, api.ClientOptions{Authorize: rootOf(t, n).Authorize()}), filepath.Join(t.TempDir(), "key")
	check(t, os.WriteFile(keyFile, []byte(rootOf(t, n).Text()), 0o600))
	_, err := c.CreateBucket(t.Context(), "box", "")
	check(t, err)
	node, err := url.Parse(n.URL())
	check(t, err)
	var held atomic.Bool
	forward := httputil.NewSingleHostReverseProxy(node)
	forward.ErrorLog = log.New(io.Discard, "", 0)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.RequestURI, "unanswered") {
			held.Store(true)
			<-r.Context().Done()
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	m, err := harness.StartMount(t.Context(), bin(t), front.URL, "box", filepath.Join(t.TempDir(), "m"),
		"--credentials-file", keyFile, "--notify", "--no-delegations", "--no-leader-hints")
	check(t, err)
	t.Cleanup(func() { _ = m.Detach() }) // it reports the signal
	put := func(key string) {
		_, err := c.Put(t.Context(), "box", key, strings.NewReader("text"), api.PutOptions{})
		check(t, err)
	}
	put("unanswered")
	eventually(t, "the replay waits", held.Load)
	for i := range 20 {
		put(fmt.Sprint(i))
	}
	exited := make(chan error, 1)
	go func() { exited <- m.Kill() }()
	select {
	case err := <-exited:
		check(t, err)
	case <-time.After(20 * time.Second):
		t.Fatalf("the killed mount does not exit; aborting its connection: %v", unix.Unmount(m.Dir, unix.MNT_FORCE|unix.MNT_DETACH))
	}
}

func TestNotifyMountUnmountsDuringReplays(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Root(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	flood(t, n)
	for range 2 {
		check(t, replaying(t, mount(t, n, "box", "--notify")).Unmount())
		cli(t, n, "umount", replaying(t, mount(t, n, "box", "--notify")).Dir)
	}

	t.Log("in a PID namespace of its own")
	check(t, replaying(t, mountBy(t, harness.StartMountApart, n, "box", "--notify")).Unmount())
}
