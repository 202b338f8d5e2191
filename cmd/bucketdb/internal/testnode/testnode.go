// Package testnode runs a real node in a test's process, for the tests of the commands.
package testnode

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is a running node. Its methods fail the test on an error.
type Node struct {
	*testing.T
	Addr   string
	Client *api.Client
}

// Start runs a node until the test ends. peer is its address for other nodes, or "".
func Start(t *testing.T, peer string, o server.Options) (Node, *replication.Node) {
	return serve(t, newConfig(t, peer), o)
}

// Guarded marks the test as parallel, and runs a node that requires credentials. Its client is root.
func Guarded(t *testing.T) Node { return guarded(t, newConfig(t, "")) }

// Encrypting is Guarded for a node that has an encryption key.
func Encrypting(t *testing.T) Node {
	config := newConfig(t, "")
	config.EncryptionKeyFile = filepath.Join(t.TempDir(), "keys")
	Node{T: t}.Check(os.WriteFile(config.EncryptionKeyFile, []byte("test:"+strings.Repeat("A", 43)+"="), 0o600))
	return guarded(t, config)
}

func guarded(t *testing.T, config replication.Config) Node {
	t.Parallel()
	root := api.Credentials{AccessKey: "ROOTKEY", SecretKey: "the-secret-of-root"}
	n, node := serve(t, config, server.Options{RequireAuth: true})
	n.Check(node.SetRoot(t.Context(), root.AccessKey, root.SecretKey, true))
	return n.As(root)
}

// Upgraded runs a node on a store with the formats of the previous release, so its upgrade is open.
func Upgraded(t *testing.T) Node {
	n, config := Node{T: t}, newConfig(t, "")
	previous := config
	previous.Env.Protocol = formats.PreviousProtocol
	node, err := replication.Open(t.Context(), previous)
	n.Check(err)
	n.Check(node.Close())
	n, _ = serve(t, config, server.Options{})
	return n
}

func newConfig(t *testing.T, peer string) replication.Config {
	return replication.Config{NodeID: "n1", Peer: peer, MetadataPath: t.TempDir(), StoragePaths: []string{t.TempDir()},
		Partitions: 4, ChunkSize: 64 << 10, BufferMemory: 8 << 20}
}

func serve(t *testing.T, config replication.Config, o server.Options) (Node, *replication.Node) {
	n := Node{T: t}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	n.Check(err)
	config.API = l.Addr().String()
	node, err := replication.Open(t.Context(), config)
	n.Check(err)
	t.Cleanup(func() { _ = node.Close() })
	s, err := server.New(node, o)
	n.Check(err)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Shutdown(t.Context()) })
	return n.At(l.Addr().String()), node
}

// New marks the test as parallel, and starts a node with the buckets "box" and "other".
func New(t *testing.T) Node {
	t.Parallel()
	n, _ := Start(t, "", server.Options{})
	for _, name := range []string{"box", "other"} {
		_, err := n.Client.CreateBucket(t.Context(), name, "")
		n.Check(err)
	}
	return n
}

// At returns the node as it is reached at an address.
func (n Node) At(addr string) Node { return n.connect(addr, api.ClientOptions{}) }

// As returns the node with a client that has credentials.
func (n Node) As(c api.Credentials) Node {
	return n.connect(n.Addr, api.ClientOptions{Authorize: c.Authorize()})
}

func (n Node) connect(addr string, o api.ClientOptions) Node {
	client, err := api.NewClient([]string{addr}, o)
	n.Check(err)
	n.Cleanup(client.Close)
	return Node{n.T, addr, client}
}

// Through returns the node behind a proxy. handle may pass a request on to the node.
func (n Node) Through(handle func(w http.ResponseWriter, r *http.Request, node http.Handler)) Node {
	node := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: n.Addr})
		r.Out.Header.Del("Upgrade") // the requests on such a connection would pass handle by
	}}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, node) }))
	n.Cleanup(srv.Close)
	return n.At(srv.Listener.Addr().String())
}

// Check ends the test unless err is nil.
func (n Node) Check(err error) {
	if n.Helper(); err != nil {
		n.Fatal(err)
	}
}

// Put stores objects whose content is their key, and directories for keys that end in "/".
func (n Node) Put(bucket string, keys ...string) {
	n.Helper()
	for _, key := range keys {
		content := key
		if strings.HasSuffix(key, "/") {
			content = ""
		}
		_, err := n.Client.Put(n.Context(), bucket, key, strings.NewReader(content), api.PutOptions{})
		n.Check(err)
	}
}

// Keys returns a bucket's first page of keys, separated by spaces. A missing bucket has none.
func (n Node) Keys(bucket string) string {
	page, err := n.Client.List(n.Context(), bucket, api.ListOptions{})
	if n.Helper(); !object.IsKind(err, object.KindBucketNotFound) {
		n.Check(err)
	}
	var keys []string
	for _, obj := range page.Objects {
		keys = append(keys, string(obj.Key))
	}
	return strings.Join(keys, " ")
}

// Shell runs a script in a local directory, and returns its output.
func (n Node) Shell(dir, script string) string {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if n.Helper(); err != nil {
		n.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}
