package integration

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// startWithAuth starts a node that asks for credentials.
func startWithAuth(t *testing.T, args ...string) *harness.Node {
	need.FUSE(t)
	n := nodeIn(t, need.MemoryDir(t), args...)
	harness.RequireAuth(n)
	check(t, n.Start(t.Context()))
	return n
}

// deployBucket creates a bucket, and returns the flag with which a mount is its client.
func deployBucket(t *testing.T, n *harness.Node, b harness.Bucket, name string) string {
	key, err := n.CreateBuckets(t.Context(), b, name)
	path := filepath.Join(t.TempDir(), "credentials")
	check(t, errors.Join(err, os.WriteFile(path, []byte(key.Text()), 0o600)))
	return "--credentials-file=" + path
}

const routeGrant = "POST /fs/dirs/:inode/room"

// treeWork has the scripts whose requests are compared, and the most that root may need for an entry.
var treeWork = []struct {
	name, script string
	most         float64
}{
	{"cp -a", `cp -a "$1" tree; sync .`, 0.23},
	{"cold tar", `tar -cf "$2" tree`, 0.25},
	{"rm -rf", `rm -rf tree; sync .`, 0.35},
	{"rsync -a", `rsync -a "$1/" tree/; sync .`, 0.25},
}

func TestRequestCountsDoNotDependOnUserOrSettings(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.Command(t, "tar", "rsync")
	keys, archive := filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "tar")
	check(t, os.WriteFile(keys, []byte(cli(t, newNode(t), "encryption-key")), 0o600))
	n := startWithAuth(t, "--encryption-key-file", keys)
	admin := client(t, n, api.ClientOptions{})
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer receiver.Close()
	src, entries := goTree(t, "go")

	type row struct {
		harness.Bucket
		webhook, encryption bool
	}
	buckets := 0
	measure := func(t *testing.T, r row) (counts []map[string]int) {
		buckets++
		name := fmt.Sprint("box", buckets)
		as := deployBucket(t, n, r.Bucket, name)
		if r.webhook {
			_, err := admin.SetWebhook(t.Context(), name, api.Webhook{URL: receiver.URL})
			check(t, err)
		}
		if r.encryption {
			_, err := admin.SetEncryption(t.Context(), name, true)
			check(t, err)
		}
		m := mount(t, n, name, as, "--writeback")
		for i, work := range treeWork {
			if i == 1 {
				check(t, m.Unmount())
				m = mount(t, n, name, as, "--writeback")
			}
			start := time.Now()
			counts = append(counts, requestsOf(t, n, func() { sh(t, m.Dir, work.script, src, archive) }))
			// A grant is renewed by the clock, so a slow machine gets a renewal for each second.
			if grants := counts[i][routeGrant]; grants > 1 {
				counts[i][routeGrant] = max(1, grants-int(time.Since(start).Seconds()))
			}
			t.Logf("%s: %.3f for an entry: %v", work.name, float64(sumOf(counts[i]))/float64(entries), counts[i])
		}
		check(t, m.Unmount())
		sh(t, src, `tar -df "$1" --transform 's/^tree/./'`, archive)
		return counts
	}

	var plain []map[string]int
	for _, c := range []struct {
		name string
		row
	}{
		{"quota", row{Bucket: harness.Bucket{Quota: true}}},
		{"versioning", row{Bucket: harness.Bucket{Versioning: true}}},
		{"tenant", row{Bucket: harness.Bucket{Tenant: true}}},
		{"all", row{harness.Tenancy(), true, true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			// Batches fall due by the clock, so both rows are measured again if the machine's speed may
			// have changed. Each script has to pass once.
			failures := make([]error, len(treeWork))
			for i := range failures {
				failures[i] = errors.ErrUnsupported
			}
			check(t, harness.Poll(t.Context(), 3*time.Minute, func() error {
				if plain == nil {
					plain = measure(t, row{})
				}
				for i, counts := range measure(t, c.row) {
					switch work, base := treeWork[i], sumOf(plain[i]); {
					case failures[i] == nil:
					case float64(base) > work.most*float64(entries):
						failures[i] = fmt.Errorf("%s of %d entries by root took %v", work.name, entries, plain[i])
					case 10*sumOf(counts) > 12*base:
						failures[i] = fmt.Errorf("%s took %v, and by root in a plain bucket %v", work.name, counts, plain[i])
					default:
						failures[i] = nil
					}
				}
				err := errors.Join(failures...)
				if err != nil {
					plain = nil
				}
				return err
			}))
		})
	}
	cli(t, n, "cluster", "check")
}

func TestPOSIXSuiteAsTenant(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Root(t)
	n := newCluster(t, harness.ClusterOptions{Nodes: 3, Auth: true}).Nodes[1]
	as := deployBucket(t, n, harness.Tenancy(), "box")
	runPOSIXSuite(t, n, mount(t, n, "box", as, "--allow-other"), as)
}

func TestWritebackPOSIXAsTenant(t *testing.T) {
	need.Long(t)
	need.Root(t)
	n := startWithAuth(t)
	as := deployBucket(t, n, harness.Tenancy(), "box")
	m := mount(t, n, "box", as, "--writeback", "--allow-other")
	runPOSIXSuite(t, n, m, as)
	runGoFuseSuiteBriefly(t, m)
	cli(t, n, "cluster", "check")
}

func TestModelMountAsTenant(t *testing.T) {
	n := startWithAuth(t)
	as := deployBucket(t, n, harness.Tenancy(), "box")
	var names serial
	for _, flag := range []string{"--writeback=false", "--writeback"} {
		t.Run(flag, func(t *testing.T) {
			m := mount(t, n, "box", as, flag)
			checkModel(t, func(t *rapid.T) store {
				s := mountStore{filepath.Join(m.Dir, names.bucket())}
				if err := os.Mkdir(s.dir, 0o755); err != nil {
					t.Fatal(err)
				}
				return s
			})
			check(t, m.Unmount())
		})
	}
	cli(t, n, "cluster", "check")
}

func TestSavingAVersionLeavesTheCtime(t *testing.T) {
	t.Parallel()
	n := startWithAuth(t)
	m := mount(t, n, "box", deployBucket(t, n, harness.Tenancy(), "box"), "--cache-ttl", "0", "--versions")
	sh(t, m.Dir, `echo text > f; before=$(stat -c %z f); : >> f; [ "$(stat -c %z f)" = "$before" ]
		echo more >> f; [ "$(cat .versions/f/*)" = text ]`)
}
