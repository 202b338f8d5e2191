package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The debt lasts for hours, so what ends at all was not held back.
func TestMsyncBeyondTheCreditWaitsUntilALockIsReturned(t *testing.T) {
	t.Parallel()
	n, ctx := startWithAuth(t), t.Context()
	as, admin := deployBucket(t, n, harness.Bucket{Tenant: true}, "box"), client(t, n, api.ClientOptions{})
	m, data := mount(t, n, "box", as), testrand.Bytes(1, 1<<20)
	sh(t, m.Dir, "truncate -s 1M mapped; truncate -s 1100M sparse")
	f, err := os.OpenFile(filepath.Join(m.Dir, "mapped"), os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	check(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	mapping, err := unix.Mmap(int(f.Fd()), 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, err)
	defer func() { check(t, unix.Munmap(mapping)) }()
	check(t, unix.Mlock(mapping)) // reading a page would pause

	limit := func(rate int64) {
		check(t, admin.SetLimits(ctx, api.LimitsChange{User: "box", Set: api.Limits{BytesPerSecond: &rate}}))
	}
	limit(4 << 10)
	defer limit(api.Unlimited)
	text, err := os.ReadFile(strings.TrimPrefix(as, "--credentials-file="))
	check(t, err)
	key, err := api.ParseCredentials(string(text))
	check(t, err)
	careless, debt := client(t, n, api.ClientOptions{Authorize: key.Authorize()}), new(credit.Account)
	defer debt.Urge()()
	sparse, err := admin.Resolve(ctx, "box", "sparse")
	check(t, err)
	eventually(t, "the limit to apply", func() bool {
		_, err := careless.GetAttr(credit.With(ctx, debt), sparse.ID)
		return err == nil && debt.BytesPerSecond() > 0
	})
	for buf, off := make([]byte, 20<<20), int64(0); off < sparse.Size; off += int64(len(buf)) {
		_, err := careless.ReadRange(credit.With(ctx, debt), sparse.ID, off, buf, 0)
		check(t, err)
	}

	copy(mapping, data)
	synced, downgraded := make(chan error, 1), make(chan error, 1)
	go func() { synced <- unix.Msync(mapping, unix.MS_SYNC) }()
	eventually(t, "the flush to be refused", func() bool {
		page, err := metricsText(t, n)
		return err == nil && !strings.Contains(page, "bucketdb_http_requests_throttled_total 0\n")
	})
	if len(synced) > 0 {
		t.Fatalf("msync has not waited: %v", <-synced)
	}
	go func() { downgraded <- unix.Flock(int(f.Fd()), unix.LOCK_SH) }()
	eventually(t, "the downgrade and msync to end", func() bool { return len(synced)+len(downgraded) == 2 })
	check(t, <-synced)
	check(t, <-downgraded)
	stored, err := admin.Resolve(ctx, "box", "mapped")
	check(t, err)
	got := make([]byte, len(data))
	if _, err := admin.ReadRange(ctx, stored.ID, 0, got, 0); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the cluster has other data: %v", err)
	}
}
