package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/proxy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// mirrorTo mirrors the bucket work of one node into another's, over a slow link.
func mirrorTo(t *testing.T, source, target *harness.Node) {
	link, err := proxy.NewDelay(target.API, 50*time.Millisecond)
	check(t, err)
	t.Cleanup(link.Close)
	credentials := filepath.Join(t.TempDir(), "dr.credentials")
	check(t, os.WriteFile(credentials, []byte(cli(t, target, "user", "add", "site")), 0o600))
	cli(t, target, "grant", "site", "work", "mirror")
	cli(t, source, "remote", "add", "dr", "--endpoint", "http://"+link.Addr(), "--credentials-file", credentials)
	cli(t, source, "mirror", "add", "work", "dr/work", "--every", "1s")
}

// mirroredMounts returns two nodes with a mirror between their tenants' buckets, and a mount of each.
func mirroredMounts(t *testing.T) (source, target *harness.Node, here, there *harness.Mount) {
	source, target = startWithAuth(t), startWithAuth(t)
	need.FUSE(t)
	here, err := harness.StartMount(t.Context(), bin(t), source.URL(), "work", filepath.Join(t.TempDir(), "mnt"), deployBucket(t, source, harness.Tenancy(), "work"))
	check(t, err)
	t.Cleanup(func() { _ = here.Detach() }) // a test may have killed it
	there = mount(t, target, "work", deployBucket(t, target, harness.Tenancy(), "work"))
	mirrorTo(t, source, target)
	return source, target, here, there
}

func TestTargetHasASoundDatabaseAndRepositoryAfterTheSourceIsKilled(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.Command(t, "sqlite3", "git")
	source, target, here, there := mirroredMounts(t)
	sh(t, here.Dir, `sqlite3 db "CREATE TABLE account(id INTEGER PRIMARY KEY, balance INT, filler BLOB); CREATE INDEX richest ON account(balance);
		WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM n WHERE i < 99) INSERT INTO account SELECT i, 0, randomblob(1000) FROM n;"
		git init -q repo; cd repo; git config core.fsync all; git config gc.auto 0`)
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var load sync.WaitGroup
	for _, script := range []string{
		`for ((i = 1; ; i++)); do sqlite3 db "BEGIN; UPDATE account SET balance = balance - 1, filler = randomblob(1000) WHERE id = $i % 100;
			UPDATE account SET balance = balance + 1 WHERE id = $i * 37 % 100; COMMIT;"; [ $i != 3 ] || touch db.begun; done`,
		`cd repo; for ((i = 1; ; i++)); do mkdir -p d$((i % 5)); head -c 3000 /dev/urandom > d$((i % 5))/f$((i % 7)); git add .; git commit -qm $i
			[ $i != 3 ] || touch ../repo.begun; done`,
	} {
		load.Go(func() { _ = shell(working, here.Dir, script).Run() }) // it ends with the source
	}
	check(t, harness.Poll(t.Context(), 2*time.Minute, func() error {
		_, db := os.Stat(filepath.Join(there.Dir, "db.begun"))
		_, repo := os.Stat(filepath.Join(there.Dir, "repo.begun"))
		return errors.Join(db, repo)
	}))
	wantErrno(t, "a write to the target", os.WriteFile(filepath.Join(there.Dir, "new"), nil, 0o600), syscall.EROFS)
	const requests = "bucketdb_http_requests_total"
	served, err := source.Counter(t.Context(), requests)
	check(t, err)
	moment := served + float64(testrand.New(t).IntN(1000))
	check(t, harness.Poll(t.Context(), 2*time.Minute, func() error {
		if now, err := source.Counter(t.Context(), requests); err != nil || now < moment {
			return fmt.Errorf("the source has served %v of %v requests: %v", now, moment, err)
		}
		return nil
	}))
	check(t, source.Kill())
	stop()
	check(t, here.Kill())
	load.Wait()

	cli(t, target, "mirror", "promote", "work")
	if out := sh(t, there.Dir, `sqlite3 db "PRAGMA integrity_check; SELECT sum(balance), count(*) FROM account;"`); strings.TrimSpace(out) != "ok\n0|100" {
		t.Errorf("SQLite says %q", out)
	}
	sh(t, there.Dir, `cd repo; git fsck --full --strict; [ $(git rev-list --count HEAD) -ge 3 ]; find .git -name '*.lock' -delete; git commit -q --allow-empty -m on`)
}

func TestPlannedSwitchKeepsWhatMountsHaveQueued(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.Command(t, "rsync")
	source, target, here, there := mirroredMounts(t)
	tree, _ := goTree(t, "text")
	const differences = `rsync -aHn --checksum --delete --itemize-changes "$1/" tree/`
	sh(t, here.Dir, `cp -a "$1" tree`, tree)
	cli(t, source, "mirror", "demote", "work")
	wantErrno(t, "a write to the demoted source", os.Mkdir(filepath.Join(here.Dir, "late"), 0o700), syscall.EROFS)
	cli(t, target, "mirror", "promote", "work")
	if out := sh(t, there.Dir, differences, tree); out != "" {
		t.Fatalf("the target differs:\n%s", out)
	}

	sh(t, there.Dir, `mv tree/template tree/moved; echo back > tree/moved/doc.go; rm -r tree/scanner`)
	mirrorTo(t, target, source)
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		if out, err := shell(t.Context(), here.Dir, differences, filepath.Join(there.Dir, "tree")).CombinedOutput(); err != nil || len(out) > 0 {
			return fmt.Errorf("the old source's mount differs: %v\n%s", err, out)
		}
		return nil
	}))
	if out := cli(t, target, "mirror", "verify", "work"); !strings.Contains(out, ": 0 differences") {
		t.Errorf("mirror verify says %s", out)
	}
	for _, command := range [][]string{{"mirror", "status"}, {"cluster", "status"}} {
		if out := cli(t, target, command...); !strings.Contains(out, "sending, target dr/work") || !strings.Contains(out, "last success") {
			t.Errorf("%s says:\n%s", command, out)
		}
	}
	metrics, err := source.Metrics(t.Context())
	check(t, err)
	defer metrics.Body.Close()
	if text, err := io.ReadAll(metrics.Body); err != nil || !strings.Contains(string(text), `bucketdb_mirror_lag_seconds{bucket="work"}`) {
		t.Errorf("the metrics have no lag: %v", err)
	}
	cli(t, source, "mirror", "rm", "work")
	check(t, os.Mkdir(filepath.Join(here.Dir, "late"), 0o700))
	if list, err := client(t, source, api.ClientOptions{}).Mirrors(t.Context()); len(list) > 0 || err != nil {
		t.Errorf("there are still the mirrors %+v: %v", list, err)
	}
}
