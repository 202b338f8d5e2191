package fs_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// behindProxy is a cluster behind a proxy that limits request bodies.
type behindProxy struct {
	nodeClient
	limit   int64
	refused atomic.Int32
	passed  atomic.Int32
	failAt  atomic.Int32 // if not 0, writes that would pass are refused from this one on
	torn    atomic.Bool  // an append was not of whole records
}

const recordSize = 1000

func (p *behindProxy) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o api.WriteOptions) (*object.Inode, int64, error) {
	if o.Size > p.limit {
		p.refused.Add(1)
		return nil, 0, &object.Error{Kind: object.KindTooLarge}
	}
	if n, at := p.passed.Add(1), p.failAt.Load(); at > 0 && n >= at {
		return nil, 0, &object.Error{Kind: object.KindOverload}
	}
	if o.Append && o.Size%recordSize != 0 {
		p.torn.Store(true)
	}
	return p.nodeClient.Write(ctx, ino, off, body, o)
}

func TestRequestsShrinkAfterA413(t *testing.T) {
	data := testrand.Bytes(1, 300*recordSize)
	for name, tc := range map[string]struct {
		flags    int
		noDrafts bool
		want     string
	}{
		"overwrite":              {os.O_TRUNC, false, string(data)},
		"overwrite in place":     {0, false, string(data)},
		"overwrite with no room": {os.O_TRUNC, true, string(data)},
		"append":                 {os.O_APPEND, false, "old" + string(data)},
		"truncate and append":    {os.O_TRUNC | os.O_APPEND, false, string(data)},
	} {
		t.Run(name, func(t *testing.T) {
			proxy := &behindProxy{nodeClient: newCluster(t), limit: 100_000}
			if tc.noDrafts {
				proxy.WithoutDrafts()
			}
			dir, _ := mountOn(t, proxy, slowWriteback)
			var refused int32
			for round := range 2 {
				ok(t, os.WriteFile(dir+"/f", []byte("old"), 0o644))
				f, err := os.OpenFile(dir+"/f", os.O_WRONLY|tc.flags, 0)
				ok(t, err)
				for rest := bytes.NewBuffer(data); rest.Len() > 0; {
					_, err := f.Write(rest.Next(recordSize))
					ok(t, err)
				}
				ok(t, f.Close())
				if got := content(t, proxy.nodeClient, "f"); got != tc.want || proxy.torn.Load() {
					t.Fatalf("the cluster has %d bytes, want %d; torn records: %t", len(got), len(tc.want), proxy.torn.Load())
				}
				if round == 1 && proxy.refused.Load() != refused {
					t.Error("the limit was not remembered")
				}
				refused = proxy.refused.Load()
			}
		})
	}
}

func TestA413ForEverySizeIsAnError(t *testing.T) {
	proxy := &behindProxy{nodeClient: newCluster(t), limit: 100}
	dir, s := mountOn(t, proxy, slowWriteback)
	ok(t, os.WriteFile(dir+"/f", []byte("old"), 0o644))
	if err := os.WriteFile(dir+"/f", make([]byte, 100_000), 0o644); !errors.Is(err, syscall.EFBIG) {
		t.Errorf("got %v, want EFBIG", err)
	}
	// Or the unmount would try to flush it.
	eventually(t, "the file is released", func() bool { return fs.Writers(s) == 0 })
	if got := content(t, proxy.nodeClient, "f"); got != "old" {
		t.Errorf("the cluster has %d bytes instead of the old content", len(got))
	}
	wantLossReported(t, s)
}

func TestSplitWriteSurvivesARefusedPart(t *testing.T) {
	data := string(testrand.Bytes(1, 300*recordSize))
	old := strings.Repeat("o", 90*recordSize)
	for name, tc := range map[string]struct {
		flags int
		want  string
	}{
		"append":              {os.O_APPEND, old + data},
		"truncate and append": {os.O_TRUNC | os.O_APPEND, data},
	} {
		t.Run(name, func(t *testing.T) {
			proxy := &behindProxy{nodeClient: newCluster(t), limit: 100_000}
			dir, _ := mountOn(t, proxy, slowWriteback)
			ok(t, os.WriteFile(dir+"/f", []byte(old), 0o644))
			f, err := os.OpenFile(dir+"/f", os.O_WRONLY|tc.flags, 0)
			ok(t, err)
			defer f.Close()
			for rest := bytes.NewBufferString(data); rest.Len() > 0; {
				_, err := f.Write(rest.Next(recordSize))
				ok(t, err)
			}
			proxy.failAt.Store(proxy.passed.Load() + 2)
			if err := f.Sync(); err == nil {
				t.Error("fsync succeeded although the second part was refused")
			}
			if got := content(t, proxy.nodeClient, "f"); got != old && !strings.HasPrefix(tc.want, got) {
				t.Error("the cluster shows a mix of old and new content")
			}
			proxy.failAt.Store(0)
			ok(t, f.Sync())
			if got := content(t, proxy.nodeClient, "f"); got != tc.want || proxy.torn.Load() {
				t.Errorf("the cluster has %d bytes, want %d; torn records: %t", len(got), len(tc.want), proxy.torn.Load())
			}
		})
	}
}
