package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// fileEvents counts a webhook's distinct events about files, by "EVENT KEY".
type fileEvents struct {
	mu     sync.Mutex
	ids    map[string]bool
	counts map[string]int
}

func (e *fileEvents) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var m struct{ EventName, Key string }
	e.mu.Lock()
	defer e.mu.Unlock()
	if id := r.Header.Get("Webhook-Id"); json.NewDecoder(r.Body).Decode(&m) == nil && !e.ids[id] && !strings.HasSuffix(m.Key, "/") {
		e.ids[id] = true
		e.counts[m.EventName+" "+m.Key]++
	}
}

func (e *fileEvents) under(prefix string) map[string]int {
	e.mu.Lock()
	defer e.mu.Unlock()
	counts := maps.Clone(e.counts)
	maps.DeleteFunc(counts, func(event string, _ int) bool { return !strings.Contains(event, " "+prefix) })
	return counts
}

func TestBucketSettingsCostAMountNoRequests(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.FUSE(t)
	keys, src, ctx := filepath.Join(t.TempDir(), "keys"), t.TempDir(), t.Context()
	line, err := tryCLI(t, newNode(t), "encryption-key")
	check(t, err)
	check(t, os.WriteFile(keys, []byte(line), 0o600))
	n := nodeIn(t, need.MemoryDir(t), "--encryption-key-file", keys)
	check(t, n.Start(ctx))
	events := &fileEvents{ids: map[string]bool{}, counts: map[string]int{}}
	receiver := httptest.NewServer(events)
	defer receiver.Close()
	cli(t, n, "mb", "plain")
	cli(t, n, "mb", "all")
	cli(t, n, "bucket", "versioning", "all", "on")
	cli(t, n, "bucket", "encryption", "all", "on")
	cli(t, n, "bucket", "webhook", "all", receiver.URL)
	const files = 6 * 30
	sh(t, src, `for d in a b c d e f; do mkdir -p $d/0; head -c 40000 /dev/urandom > $d/large; : > $d/0/empty
		for i in $(seq 28); do echo $d$i > $d/$i; done; done`)

	// cost runs a script on a new mount of a bucket.
	cost := func(bucket, script, dir string, flags ...string) (sum int) {
		m := mount(t, n, bucket, flags...)
		counts := requestsOf(t, n, func() { sh(t, m.Dir, script+`; sync .`, src, dir) })
		check(t, m.Unmount())
		for _, count := range counts {
			sum += count
		}
		t.Logf("%s in %s: %d requests: %v", script, bucket, sum, counts)
		return sum
	}
	attempts := 0
	// On a slow machine leases lapse and batches fall due, which costs requests in either bucket.
	compare := func(most int, flags []string, scripts ...string) (dir string) {
		t.Helper()
		check(t, harness.Poll(ctx, 2*time.Minute, func() error {
			attempts++
			dir = fmt.Sprint("tree", attempts)
			for _, script := range scripts {
				if plain, all := cost("plain", script, dir, flags...), cost("all", script, dir, flags...); all > min(most, plain*12/10+2) {
					return fmt.Errorf("%s takes %d requests, and %d in a plain bucket", script, all, plain)
				}
			}
			return nil
		}))
		return dir
	}
	versionsIn := func(dir string) (versions, markers int) {
		page, err := client(t, n, api.ClientOptions{}).Versions(ctx, "all", api.ListOptions{Prefix: dir + "/"})
		check(t, err)
		for _, v := range page.Versions {
			if v.Marker {
				markers++
			} else if !strings.HasSuffix(string(v.Object.Key), "/") {
				versions++
			}
		}
		return versions, markers
	}
	writeback := []string{"--writeback"}
	copied := []string{compare(files/2, writeback, `cp -a "$1" $2`, `tar c $2 | wc -c`), compare(files*5/2, nil, `cp -a "$1" $2`)}
	if versions, markers := versionsIn(compare(files/2, writeback, `cp -a "$1" $2`, `rm -rf $2`)); versions != files || markers != files {
		t.Errorf("%d removed files have %d versions and %d delete markers", files, versions, markers)
	}

	t.Log("a queued file that is changed in place")
	cost("all", `mkdir $2; cd $2; for f in a b c d opened; do echo 1 > $f; done; echo 2 >> opened
		for f in e f g h truncated; do echo 1 > $f; done; perl -e 'truncate "truncated", 1 or die'`, "changed", writeback...)
	if versions, _ := versionsIn("changed"); versions != 12 {
		t.Errorf("ten files, of which two were changed, have %d versions", versions)
	}

	for _, dir := range copied {
		if versions, _ := versionsIn(dir); versions != files {
			t.Errorf("%d files in %s have %d versions", files, dir, versions)
		}
		check(t, harness.Poll(ctx, 2*time.Minute, func() error {
			if got := len(events.under("all/" + dir + "/")); got < files {
				return fmt.Errorf("%d of %d events have come", got, files)
			}
			return nil
		}))
		for event, count := range events.under("all/" + dir + "/") {
			if count != 1 || !strings.HasPrefix(event, "s3:ObjectCreated:Put ") {
				t.Errorf("%s has come %d times", event, count)
			}
		}
	}
	sh(t, mount(t, n, "all").Dir, `diff -r "$1" $2`, src, copied[0])
	cli(t, n, "cluster", "check")
}
