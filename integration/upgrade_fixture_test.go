package integration

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Small chunks keep an object of several chunks cheap.
const (
	gateChunkFlag = "--chunk-size=256K"
	inlineSize    = 1000
	chunkedSize   = 300_000
)

// gatePartitions is the number of data partitions with which the cluster is founded.
const gatePartitions = 4

// gateStore is a cluster or a single node with a client for each frontend.
type gateStore struct {
	upgradeBase      // that wrote it
	archived    bool // it is written for testdata/stores, or comes from there
	finished    bool // the upgrade to this build
	restored    bool // from a backup

	dir       string          // has the nodes, their keys and the backups
	nodes     []*harness.Node // of the cluster
	node      *harness.Node   // serves all clients; the mount and the CLI use its binary
	keyFile   string          // master keys for server-side encryption
	s3Address string
	rest      *api.Client
	s3        *s3.Client // as root
	mount     *harness.Mount
	webhooks  *webhookSink
}

// writtenRecord is one written instance of a kind, with the names that the server chose for it.
// All other expected values are constants or derive from the bucket's name.
type writtenRecord struct {
	kind   recordKind
	place  string // inTables or inWAL
	bucket string

	etags        map[string]string // by key
	versionIDs   []string          // oldest first
	uploadID     string
	draft        object.InodeID
	key, revoked api.Credentials
	session      *api.Client     // outlives the servers
	tokenCtx     context.Context // carries the idempotency token of a completed request
	marked       api.ID          // the file that a holder may unlink
	reserved     api.ID          // the first inode ID that is reserved for a holder
	keys         []string        // those that the bucket must have, where they depend on the server
	signIns      signIns
	url          string // of the webhook or the identity provider
}

// recordFixture is a record together with the store in which it is written or verified.
type recordFixture struct {
	*gateStore
	*writtenRecord
}

// startReleasedCluster starts three released nodes, the fewest that Reed-Solomon 2+1 needs.
func (s *gateStore) startReleasedCluster(t *testing.T) *harness.Cluster {
	t.Helper()
	s.dir, s.webhooks = dataDir(t), startWebhookSink(t, s.env())
	c := s.newCluster(t, s.founder(t))
	writeMasterKey(t, s.founder(t), s.keyFile)
	if s.archived {
		moveToArchiveHost(c.Nodes...)
	}
	check(t, c.Start(t.Context()))
	check(t, c.Settled(t.Context(), c.Nodes[0], 3, settleTime))
	s.enter(t, c)
	s.connect(t, c.Nodes[0])
	return c
}

// newCluster describes the nodes in the store's directory, and does not start them.
func (s *gateStore) newCluster(t *testing.T, binary string) *harness.Cluster {
	t.Helper()
	s.keyFile, s.s3Address = filepath.Join(s.dir, "keys"), addresses(t, 1)[0]
	c, err := harness.NewCluster(t.Context(), harness.ClusterOptions{Nodes: 3, Binary: binary, Dir: s.dir,
		Args: []string{"-partitions", fmt.Sprint(gatePartitions), gateChunkFlag, "--encryption-key-file", s.keyFile}})
	check(t, err)
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the logs, whole in %s:\n%s", keepLogs(t, c), c.Logs(4<<10))
		}
	})
	s.nodes, c.Nodes[0].S3 = c.Nodes, s.s3Address
	return c
}

// uses reports whether the store's node has adopted a feature.
func (s *gateStore) uses(t *testing.T, f formats.Feature) bool {
	return directoryFormat(t, s.node) >= f.Directory()
}

func writeMasterKey(t *testing.T, binary, path string) {
	t.Helper()
	key, err := exec.CommandContext(t.Context(), binary, "encryption-key").Output()
	check(t, err)
	check(t, os.WriteFile(path, key, 0o600))
}

func (s *gateStore) connect(t *testing.T, n *harness.Node) {
	t.Helper()
	s.node, s.rest, s.s3 = n, client(t, n, api.ClientOptions{}), s3Client(s.s3Address, rootOf(t, n))
}

// mountAll mounts all buckets with the build that the node runs.
func (s *gateStore) mountAll(t *testing.T) {
	t.Helper()
	s.mount = mountWithBinary(t, s.node.Binary, []string{s.node.URL()}, "")
}

// run runs the CLI of the build that the node runs. The command must succeed.
func (s *gateStore) run(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), s.node.Binary, args...)
	cmd.Env = append(os.Environ(), "BUCKETDB_ENDPOINT="+s.node.URL())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// phase is a name that differs between the verifications before and after the upgrade is finished.
func (s *gateStore) phase() string {
	if s.finished {
		return "finished"
	}
	return "held"
}

// path is the location of a key in the mount.
func (f recordFixture) path(key string) string { return filepath.Join(f.mount.Dir, f.bucket, key) }

// content is different for each bucket and name.
func (f recordFixture) content(name string, size int) []byte {
	return f.seeded(f.bucket+"/"+name, size)
}

func (f recordFixture) put(t *testing.T, key string, content []byte) api.Object {
	t.Helper()
	obj, err := f.rest.Put(t.Context(), f.bucket, key, bytes.NewReader(content), api.PutOptions{})
	check(t, err)
	return obj
}

func (f recordFixture) wantObject(t *testing.T, key string, want []byte) {
	t.Helper()
	wantObjectBytes(t, f.rest, f.bucket, key, want)
}

// wantKeys checks the complete listing of the bucket.
func (f recordFixture) wantKeys(t *testing.T, want ...string) {
	t.Helper()
	page, err := f.rest.List(t.Context(), f.bucket, api.ListOptions{})
	check(t, err)
	var got []string
	for _, obj := range page.Objects {
		got = append(got, string(obj.Key))
	}
	wantSame(t, "keys", got, want)
}

func (f recordFixture) inode(t *testing.T, key string) object.InodeID {
	t.Helper()
	inode, err := f.rest.Attributes(t.Context(), f.bucket, key)
	check(t, err)
	return inode.ID
}

func (f recordFixture) bucketInfo(t *testing.T) api.Bucket {
	t.Helper()
	b, err := f.rest.Bucket(t.Context(), f.bucket)
	check(t, err)
	return b
}

// seeded is incompressible, unless the store must make a small archive.
func (s *gateStore) seeded(seed string, size int) []byte {
	const period = 67 // a prime, so that a misplaced page or shard differs
	if s.archived {
		return bytes.Repeat(seededBytes(seed, period), size/period+1)[:size:size]
	}
	return seededBytes(seed, size)
}

func seededBytes(seed string, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(seed))).Read(b) // never fails
	return b
}

func wantSame[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// wantStream reads r to its end and closes it.
func wantStream(t *testing.T, what string, r io.ReadCloser, want []byte) {
	t.Helper()
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil {
		t.Errorf("%s: %v", what, err)
	} else if !bytes.Equal(got, want) {
		t.Errorf("%s: the %d bytes read differ from the %d written", what, len(got), len(want))
	}
}

func wantObjectBytes(t *testing.T, c *api.Client, bucket, key string, want []byte) {
	t.Helper()
	r, err := c.Get(t.Context(), bucket, key, api.GetOptions{})
	check(t, err)
	wantStream(t, bucket+"/"+key, r, want)
}

func wantFileBytes(t *testing.T, path string, want []byte) {
	t.Helper()
	f, err := os.Open(path)
	check(t, err)
	wantStream(t, path, f, want)
}

func wantErrorKind(t *testing.T, what string, err error, want object.Kind) {
	t.Helper()
	if !object.IsKind(err, want) {
		t.Errorf("%s: got error %v, want %s", what, err, want)
	}
}

func wantS3ErrorCode(t *testing.T, what string, err error, want string) {
	t.Helper()
	var response interface{ ErrorCode() string }
	if !errors.As(err, &response) || response.ErrorCode() != want {
		t.Errorf("%s: got error %v, want %s", what, err, want)
	}
}
