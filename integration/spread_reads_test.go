package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// spreadChunk is a chunk size whose reads count as large.
const spreadChunk = 512 << 10

// spreadCluster has more nodes than copies, and the bucket "box".
type spreadCluster struct {
	nodes     []*served
	endpoints []string
	reads     atomic.Int64 // of content, by clients
}

func (c *spreadCluster) client(t *testing.T, endpoints ...string) *api.Client {
	client, err := api.NewClient(endpoints, api.ClientOptions{})
	check(t, err)
	t.Cleanup(client.Close)
	return client
}

// remoteReads counts the requests for chunks between the nodes.
func (c *spreadCluster) remoteReads() (sum int64) {
	for _, n := range c.nodes {
		sum += n.node.RemoteReads()
	}
	return sum
}

// put stores a file of random bytes.
func (c *spreadCluster) put(t *testing.T, key string, size int) (object.InodeID, []byte) {
	data := make([]byte, size)
	_, _ = testrand.Reader(uint64(size)).Read(data) // never fails
	o, err := c.client(t, c.endpoints[0]).Put(t.Context(), "box", key, bytes.NewReader(data), api.PutOptions{})
	check(t, err)
	return object.InodeID(o.Inode), data
}

func TestReadsWithMoreNodesThanCopies(t *testing.T) {
	need.Long(t)
	t.Parallel()
	c := &spreadCluster{nodes: servedCluster(t, 4, spreadChunk)}
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		v, err := c.nodes[0].node.View(t.Context())
		if err == nil && !v.Progress.Done() {
			err = fmt.Errorf("chunk groups are moving: %+v", v.Progress)
		}
		return err
	}))
	for _, n := range c.nodes {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/content") {
				c.reads.Add(1)
			}
			n.srv.Handler().ServeHTTP(w, r)
		}))
		t.Cleanup(srv.Close)
		c.endpoints = append(c.endpoints, srv.URL)
	}
	_, err := c.client(t, c.endpoints[0]).CreateBucket(t.Context(), "box", "")
	check(t, err)
	t.Run("fragments share requests", c.testFragments)
	t.Run("large reads go to their chunks", c.testChunkHints)
}

// testChunkHints reads a file over REST and in the compact encoding.
func (c *spreadCluster) testChunkHints(t *testing.T) {
	ino, want := c.put(t, "large", 12*spreadChunk)
	relayed := func(client *api.Client) int64 {
		before, got := c.remoteReads(), make([]byte, spreadChunk)
		for off := 0; off < len(want); off += spreadChunk {
			_, err := client.ReadRange(t.Context(), ino, int64(off), got, 0)
			if check(t, err); !bytes.Equal(got, want[off:off+spreadChunk]) {
				t.Fatalf("the bytes at %d are wrong", off)
			}
		}
		return c.remoteReads() - before
	}
	// The clients begin at a node that lacks some chunk.
	first := slices.IndexFunc(c.endpoints, func(endpoint string) bool { return relayed(c.client(t, endpoint)) > 0 })
	if first < 0 {
		t.Fatal("every node has every chunk")
	}
	var direct []string
	for _, n := range c.nodes {
		direct = append(direct, n.proxy.Addr())
	}
	for _, endpoints := range [][]string{c.endpoints, direct} {
		client := c.client(t, slices.Concat(endpoints[first:], endpoints[:first])...)
		check(t, harness.Poll(t.Context(), settleTime, func() error {
			if n := relayed(client); n > 0 {
				return fmt.Errorf("%d reads were relayed", n)
			}
			return nil
		}))
	}
}

// testFragments reads a file like a database's, through every node: each chunk is missing on one.
func (c *spreadCluster) testFragments(t *testing.T) {
	const page, pages = 4 << 10, 256
	ctx, writer := t.Context(), c.client(t, c.endpoints[0])
	ino, want := c.put(t, "fragmented", page*pages)
	var ranges []api.Range
	var changed []byte
	for at := 0; at < len(want); at += 2 * page {
		clear(want[at : at+page/2])
		ranges, changed = append(ranges, api.Range{Offset: int64(at), Length: page}), append(changed, want[at:at+page]...)
	}
	_, _, err := writer.WriteRanges(ctx, ino, ranges, changed, api.SetAttr{})
	check(t, err)
	_, _, err = writer.Write(ctx, ino, 5*page+7, strings.NewReader("embedded"), api.WriteOptions{})
	check(t, err)
	copy(want[5*page+7:], "embedded")
	_, _, err = writer.PunchRanges(ctx, ino, []api.Range{{Offset: 9 * page, Length: 3 * page}})
	check(t, err)
	clear(want[9*page : 12*page])

	// A stall causes hedges, so any one attempt counts.
	expect := func(t *testing.T, mostByClient int64, read func() ([]byte, error)) {
		check(t, harness.Poll(ctx, settleTime, func() error {
			byClient, remote := c.reads.Load(), c.remoteReads()
			got, err := read()
			if err == nil && !bytes.Equal(got, want) {
				t.Fatal("the file has the wrong bytes")
			}
			byClient, remote = c.reads.Load()-byClient, c.remoteReads()-remote
			t.Logf("%d requests by the client, and %d between nodes", byClient, remote)
			if err == nil && (byClient > mostByClient || remote > byClient*int64(len(c.nodes)-1)) {
				err = fmt.Errorf("%d extents took %d requests by the client, and %d between nodes", pages, byClient, remote)
			}
			return err
		}))
	}
	for _, endpoint := range c.endpoints {
		reader := c.client(t, endpoint)
		expect(t, 1, func() ([]byte, error) {
			got := make([]byte, len(want))
			_, err := reader.ReadRange(ctx, ino, 0, got, 0)
			return got, err
		})
	}
	t.Run("mount", func(t *testing.T) {
		need.FUSE(t)
		expect(t, 8, func() ([]byte, error) {
			dir := t.TempDir()
			m, err := fs.Mount(ctx, fs.Options{Backend: fs.NewBackend(writer), Bucket: "box", Dir: dir})
			check(t, err)
			defer func() { check(t, m.Unmount()) }()
			return os.ReadFile(filepath.Join(dir, "fragmented"))
		})
	})
}
