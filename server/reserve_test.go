package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keepGrant renews a grant every second, as a mount does, until stop is called.
func keepGrant(t *testing.T, ctx context.Context, c *api.Client, dir object.InodeID, want api.ReserveRequest) (stop func()) {
	var renewing sync.WaitGroup
	var stopped atomic.Bool
	renewing.Go(func() {
		for time.Sleep(time.Second); !stopped.Load(); time.Sleep(time.Second) {
			if _, err := c.ReserveFiles(ctx, dir, want); err != nil {
				t.Errorf("a renewal: %v", err)
			}
		}
	})
	return func() { stopped.Store(true); renewing.Wait() }
}

func TestGrantBelongsToItsUserSecretAndBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		clients := map[string]*api.Client{}
		for _, user := range []string{"ana", "ben"} {
			clients[user] = clientAt(t, f.addr, api.ClientOptions{Authorize: f.user(user).Authorize()})
			f.grant(user, "*", "write")
		}
		ana, ben := clients["ana"], clients["ben"]
		ctx := api.WithGrant(t.Context(), strings.Repeat("a", 32))
		files := map[string]*object.Inode{}
		for _, bucket := range []string{"one", "two"} {
			f.want(201, "POST", "/buckets", `{"name":"`+bucket+`"}`, as(f.root))
			b, err := f.client.SetQuota(t.Context(), bucket, api.Quota{Bytes: 1000})
			check(t, err)
			files[bucket], _, err = ana.Create(ctx, object.InodeID(b.Root), "file", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o666})
			if check(t, err); files[bucket].RoomIn != object.InodeID(b.Root) {
				t.Fatalf("the new file is %+v", files[bucket])
			}
		}
		write := func(ctx context.Context, c *api.Client, bucket string) error {
			_, _, err := c.Append(ctx, files[bucket].ID, bytes.NewReader(make([]byte, 1000)), api.WriteOptions{Size: 1000})
			return err
		}
		check(t, write(ctx, ben, "two"))
		if r, err := ana.Reserve(ctx, files["one"].RoomIn, 1000, 1000); err != nil || r.Bytes != 1000 {
			t.Fatalf("%+v, %v", r, err)
		}
		_, err := ben.Reserve(ctx, files["one"].RoomIn, 0, 0)
		check(t, err)
		stop := keepGrant(t, ctx, ana, files["one"].RoomIn, api.ReserveRequest{Least: 1000, Most: 1000})
		for what, err := range map[string]error{
			"another user":   write(ctx, ben, "one"),
			"another secret": write(api.WithGrant(ctx, strings.Repeat("b", 32)), ana, "one"),
			"no grant":       write(api.WithGrant(ctx, ""), ana, "one"),
			"another bucket": write(ctx, ana, "two"),
		} {
			if !object.IsKind(err, object.KindQuota) {
				t.Errorf("a write of %s: %v", what, err)
			}
		}
		stop()
		if err := write(api.WithGrant(ctx, "short"), ana, "one"); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("a malformed secret: %v", err)
		}
		check(t, ana.NewSession())
		check(t, write(ctx, ana, "one"))
	})
}

func TestLogSpendsItsMountsGrant(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		b := newLogWriter(newFixture(t, Options{}))
		_, err := b.client.SetQuota(t.Context(), "assets", api.Quota{Bytes: 1000, Files: 4})
		check(t, err)
		claim := api.ClaimRequest{Dirs: []api.WantedClaim{{Dir: b.dir}}}
		if resp, err := b.client.Claim(b.ctx, claim); err != nil || resp.Dirs[0].Held {
			t.Errorf("the claim of a mount without grants: %+v, %v", resp, err)
		}
		b.ctx = api.WithGrant(b.ctx, strings.Repeat("b", 32))
		want := api.ReserveRequest{Least: 3, Most: 3, LeastFiles: 3, MostFiles: 9}
		r, err := b.client.ReserveFiles(b.ctx, object.InodeID(b.dir), want)
		if err != nil || r.Bytes != 3 || r.Files != 3 {
			t.Fatalf("%+v, %v", r, err)
		}
		stop := keepGrant(t, b.ctx, b.client, object.InodeID(b.dir), want)
		b.want(507, "PUT", "/objects/assets/other", "")
		stop()
		b.wantApplied(3, b.file("a"), b.file("b"), b.file("c"))
		b.wantRefused(object.KindQuota, b.file("d"))
	})
}

// The mount runs in this process, so that the race detector sees its grant.
func TestTenantsQueueStaysWithinItsQuota(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	const size, fit = 1000, 200
	f, dir := newFixture(t, Options{RequireAuth: true}), t.TempDir()
	ana := clientAt(t, f.addr, api.ClientOptions{Authorize: f.user("ana").Authorize()})
	f.grant("ana", "assets", "write")
	_, err := f.client.SetQuota(t.Context(), "assets", api.Quota{Bytes: size * fit, Files: 2 * fit})
	check(t, err)
	m, err := fs.Mount(t.Context(), fs.Options{Backend: fs.NewBackend(ana), Bucket: "assets", Dir: dir, Writeback: true})
	check(t, err)
	defer func() { check(t, m.Unmount()) }()
	write := func(name string, flag int) error {
		file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|flag, 0o644)
		if err != nil {
			return err
		}
		_, err = file.Write(make([]byte, size))
		if err := file.Close(); err != nil {
			t.Errorf("closing %s: %v", name, err)
		}
		return err
	}
	var programs sync.WaitGroup
	var accepted atomic.Int64
	for i := range 4 {
		check(t, os.Mkdir(filepath.Join(dir, fmt.Sprint(i)), 0o755))
		programs.Go(func() {
			var err error
			for k := 0; err == nil && k <= fit; k++ {
				if err = write(fmt.Sprint(i, "/", k), os.O_CREATE); err == nil {
					accepted.Add(1)
				}
			}
			if !errors.Is(err, syscall.EDQUOT) {
				t.Errorf("program %d has ended with %v", i, err)
			}
		})
	}
	programs.Wait()
	if err := write(".", unix.O_TMPFILE); !errors.Is(err, syscall.EDQUOT) && !errors.Is(err, syscall.EOPNOTSUPP) {
		t.Errorf("a write to a file without a name: %v", err)
	}
	check(t, m.Sync(t.Context()))
	if b, err := f.client.Bucket(t.Context(), "assets"); err != nil || accepted.Load() != fit || b.Usage.Bytes != size*fit {
		t.Errorf("%d files were accepted, and the bucket has %+v, %v", accepted.Load(), b.Usage, err)
	}
}
