package server

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/frames"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var httpRequestLine = regexp.MustCompile(`^[A-Z]+ /fs/(inodes|dirs)/.* HTTP/1.1$`)

// tappedListener counts the HTTP requests for files and directories that its connections receive.
type tappedListener struct {
	net.Listener
	restReads *atomic.Int64
}

type tappedConn struct {
	net.Conn
	restReads *atomic.Int64
}

func (l tappedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return tappedConn{conn, l.restReads}, err
}

func (c tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if line, _, _ := bytes.Cut(b[:n], []byte("\r\n")); httpRequestLine.Match(line) {
		c.restReads.Add(1)
	}
	return n, err
}

// tapped serves on a further address, and counts the requests for files that arrive there as HTTP.
func tapped(t *testing.T, s *Server) (addr string, restReads *atomic.Int64) {
	l := sim.Listen(t)
	restReads = new(atomic.Int64)
	go func() { _ = s.Serve(tappedListener{l, restReads}) }() // until the server's shutdown
	return l.Addr().String(), restReads
}

// wantRange reads n bytes at off, and compares them with the file's content.
func wantRange(ctx context.Context, t *testing.T, c *api.Client, ino object.InodeID, content []byte, off, n int) {
	t.Helper()
	got := make([]byte, n)
	m, err := c.ReadRange(ctx, ino, int64(off), got, 0)
	if want := content[min(off, len(content)):min(off+n, len(content))]; err != nil || !bytes.Equal(got[:m], want) {
		t.Fatalf("%d bytes at %d: got %d, want %d; %v", n, off, m, len(want), err)
	}
}

// fileOnANode returns a node that requires authentication, and a file of several chunks on it.
func fileOnANode(t *testing.T) (f *fixture, file *object.Inode, content []byte) {
	f, content = newFixture(t, Options{RequireAuth: true}), testrand.Bytes(1, 4*testChunk+77)
	return f, f.putBytes("file", content), content
}

func TestCompactReads(t *testing.T) {
	t.Parallel()
	t.Run("results and errors are those of REST", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			f, file, content := fileOnANode(t)
			// A mount's contexts all have its grant.
			ctx, root := api.WithGrant(t.Context(), strings.Repeat("a", 32)), api.ClientOptions{Authorize: f.root.Authorize()}
			addr, restReads := tapped(t, f.s)
			c := clientAt(t, addr, root)
			for _, r := range [][2]int{{0, 1}, {5, 4096}, {testChunk - 1, 2}, {9, 16<<10 + 1}, {0, 2 * len(content)}, {len(content) - 1, 9}, {len(content), 1}} {
				wantRange(ctx, t, c, file.ID, content, r[0], r[1])
			}
			wantRange(ctx, t, c, f.putBytes("empty", nil).ID, nil, 0, 1)
			for kind, read := range map[object.Kind]struct {
				ino     object.InodeID
				version uint64
			}{object.KindPrecondition: {file.ID, file.Version + 1}, object.KindStale: {file.ID + 1<<20, 0}, object.KindInvalid: {0, 0}} {
				if _, err := c.ReadRange(ctx, read.ino, 0, make([]byte, 1), read.version); !object.IsKind(err, kind) {
					t.Errorf("got %v, want %v", err, kind)
				}
			}
			if n := restReads.Load(); n != 1 {
				t.Errorf("%d reads used REST, want only the first", n)
			}
		})
	})

	t.Run("every read is authorized", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			f := newFixture(t, Options{RequireAuth: true})
			addr, restReads := tapped(t, f.s)
			ana, hers := f.user("ana"), f.target("assets")
			f.grant("ana", "assets", "read")
			c := clientAt(t, addr, api.ClientOptions{Authorize: ana.Authorize()})
			ctx := api.WithWays(t.Context(), func(object.InodeID) []object.Spot { return []object.Spot{{Dir: hers.dir, Name: hers.name}} })
			allowed := func() { t.Helper(); wantRange(ctx, t, c, hers.file, []byte("hidden-content"), 1, 4) }
			refused := func(what string, ino object.InodeID, kind object.Kind) {
				t.Helper()
				if _, err := c.ReadRange(ctx, ino, 0, make([]byte, 1), 0); !object.IsKind(err, kind) {
					t.Errorf("%s: got %v, want %v", what, err, kind)
				}
			}
			allowed()
			allowed()
			_, err := f.client.CreateBucket(ctx, "secret", "admin")
			check(t, err)
			refused("another bucket", f.target("secret").file, object.KindStale)
			f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/hidden*'}`)
			refused("a new Deny", hers.file, object.KindPermission)
			check(t, f.client.RemoveKey(ctx, "ana", ana.AccessKey))
			refused("a removed key", hers.file, object.KindUnauthenticated)
			if n := restReads.Load(); n != 2 {
				t.Errorf("%d reads used REST, want the first, and the last once it was refused", n)
			}
		})
	})

	t.Run("intermediaries see every read", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			f, file, content := fileOnANode(t)
			ctx, root := t.Context(), api.ClientOptions{Authorize: f.root.Authorize()}
			proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: f.addr})
			proxy.Transport = f.http.Transport
			silent := &httputil.ReverseProxy{Transport: f.http.Transport, Rewrite: func(r *httputil.ProxyRequest) {
				r.SetURL(&url.URL{Scheme: "http", Host: f.addr})
				r.Out.Header.Del("Upgrade")
			}}
			for name, c := range map[string]struct {
				handler  http.Handler
				requests int64
			}{"a wrapper": {f.s.Handler(), 4}, "a proxy": {proxy, 4}, "an unannounced proxy, with one upgrade": {silent, 5}} {
				var requests atomic.Int64
				front := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					requests.Add(1)
					c.handler.ServeHTTP(w, r)
				}))
				client := clientAt(t, front.URL, root)
				for off := range 4 {
					wantRange(ctx, t, client, file.ID, content, off, 9)
				}
				if n := requests.Load(); n != c.requests {
					t.Errorf("%s saw %d requests, want %d", name, n, c.requests)
				}
			}
			f.want(400, "GET", frames.Path, "", as(f.root))
			f.want(501, "GET", frames.Path, "", as(f.root), "Upgrade: "+frames.Protocol, "Via: 1.1 proxy")
		})
	})

	t.Run("a malformed message ends the connection", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			f := newFixture(t, Options{RequireAuth: true})
			conn := sim.Dial(t, f.addr)
			check(t, conn.SetDeadline(time.Now().Add(time.Second)))
			_, err := io.WriteString(conn, "GET /fs/reads HTTP/1.1\r\nHost: localhost\r\nUpgrade: "+frames.Protocol+"\r\n"+as(f.root)+"\r\n\r\n"+
				strings.Repeat("\xff", 30))
			check(t, err)
			if got, err := io.ReadAll(conn); err != nil || !bytes.HasPrefix(got, []byte("HTTP/1.1 101 ")) || !bytes.HasSuffix(got, []byte("\r\n\r\n")) {
				t.Errorf("got %q, %v", got, err)
			}
		})
	})

	t.Run("shutdown closes the connections", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			f, file, content := fileOnANode(t)
			ctx := t.Context()
			s, err := New(f.node, Options{AllowAnonymous: true})
			check(t, err)
			addr, _ := tapped(t, s)
			c := clientAt(t, addr, api.ClientOptions{Retries: -1})
			wantRange(ctx, t, c, file.ID, content, 0, 9)
			wantRange(ctx, t, c, file.ID, content, 0, 9)
			if n := s.connections.Len(); n != 1 {
				t.Errorf("%d connections are counted, want the upgraded one", n)
			}
			check(t, s.Shutdown(ctx))
			if _, err := c.ReadRange(ctx, file.ID, 0, make([]byte, 1), 0); !object.IsKind(err, object.KindUnavailable) {
				t.Errorf("a read after the shutdown: %v", err)
			}
		})
	})
}

// upgraded returns a connection that speaks a protocol.
func (f *fixture) upgraded(protocol string) (net.Conn, *bufio.Reader) {
	conn := sim.Dial(f.t, f.addr)
	_, err := io.WriteString(conn, "GET /fs/reads HTTP/1.1\r\nHost: localhost\r\nUpgrade: "+protocol+"\r\n"+as(f.root)+"\r\n\r\n")
	check(f.t, err)
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, nil)
	if check(f.t, err); resp.StatusCode != http.StatusSwitchingProtocols {
		f.t.Fatalf("the upgrade gets %s", resp.Status)
	}
	return conn, in
}

// sendFrame sends root's request without a body.
func (f *fixture) sendFrame(conn net.Conn, method, target string, header http.Header) {
	name, value, _ := strings.Cut(as(f.root), ": ")
	header.Set(name, value)
	message, _ := frames.Request{Method: method, Target: target, Header: header}.Append(nil)
	_, err := conn.Write(message)
	check(f.t, err)
}

func TestCompactChangesAreThoseOfREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var audit logBuffer
		f := newFixture(t, Options{RequireAuth: true, Audit: slog.NewJSONHandler(&audit, nil)})
		addr, overHTTP := tapped(t, f.s)
		ana, hers, ctx := f.user("ana"), f.target("assets"), t.Context()
		f.grant("ana", "assets", "write")
		c := clientAt(t, addr, api.ClientOptions{Authorize: ana.Authorize()})
		_, err := c.GetAttr(ctx, hers.file)
		check(t, err)

		for _, size := range []int{0, 1, 8 << 10, 32<<10 - 1} {
			data := testrand.Bytes(uint64(size), size)
			_, _, err = c.Write(ctx, hers.file, 0, bytes.NewReader(data), api.WriteOptions{})
			check(t, err)
			wantRange(ctx, t, c, hers.file, data, 0, size)
		}
		check(t, c.Rename(ctx, hers.dir, hers.name, hers.dir, "a name\xff?&", api.RenameFlags{}))
		if !strings.Contains(audit.String(), "/rename") {
			t.Errorf("the response has come before the audit record: %s", audit.String())
		}
		if err := c.Unlink(ctx, hers.dir, hers.name); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("removing the old name returns %v", err)
		}
		f.grant("ana", "assets", "read")
		if err := c.Unlink(ctx, hers.dir, "a name\xff?&"); !object.IsKind(err, object.KindPermission) {
			t.Errorf("a reader's unlink returns %v", err)
		}
		if n := overHTTP.Load(); n != 1 {
			t.Errorf("%d requests used HTTP, want only the first", n)
		}
	})
}

func TestCompactRequestEndsWhenItsClientLeaves(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		begun, ended := make(chan struct{}), make(chan time.Time, 1)
		f.s.handle("GET", "/fs/slow", rest.Exempt, rest.Member, func(c *gin.Context) error {
			begun <- struct{}{}
			err := wait.Sleep(c.Request.Context(), time.Minute)
			ended <- time.Now()
			return f.s.io.NoContent(c, err)
		})
		conn, in := f.upgraded(frames.Protocol)
		for range 3 { // longer than the connection may be idle
			f.sendFrame(conn, "GET", "/fs/slow", http.Header{})
			<-begun
			<-ended
			if r, err := frames.ReadResponse(in); err != nil || r.Status != http.StatusNoContent {
				t.Fatalf("a client that waits gets %+v, %v", r, err)
			}
		}
		f.sendFrame(conn, "GET", "/fs/slow", http.Header{})
		<-begun
		left := time.Now()
		check(t, conn.Close())
		if took := (<-ended).Sub(left); took > time.Second {
			t.Errorf("the request has outlasted its client by %v", took)
		}
	})
}

func TestCompactConnectionIsNotUpgradedAgain(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		conn, in := f.upgraded(frames.Protocol)
		f.sendFrame(conn, "GET", frames.Path, http.Header{"Upgrade": {frames.Protocol}})
		if r, err := frames.ReadResponse(in); err != nil || r.Status != http.StatusNotImplemented {
			t.Errorf("got %+v, %v", r, err)
		}
	})
}

// A client of 0.4.0 stays with HTTP unless the first offer is its own encoding.
func TestOnlyFramesAreOffered(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, file, _ := fileOnANode(t)
		resp := f.want(200, "GET", "/fs/inodes/"+file.ID.String()+"/content", "", as(f.root))
		if got := resp.header.Values(frames.HeaderOffer); !slices.Equal(got, []string{frames.Protocol}) {
			t.Errorf("the offers are %q", got)
		}
		f.want(400, "GET", frames.Path, "", as(f.root), "Upgrade: bucketdb-reads/1")
	})
}

// Range reads of a large file follow its changes, although the node caches its extents.
func TestRangeReadsFollowChanges(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{}, func(c *replication.Config) { c.ChunkSize = 2 << 20 })
		ctx, r := t.Context(), rand.New(rand.NewPCG(3, 4))
		content := noise(r, 5<<20)
		ino := f.putBytes("file", content).ID
		compare := func() {
			t.Helper()
			for range 2 {
				for _, off := range []int{0, 2<<20 - 100, 4<<20 - 100, 4 << 20, 5<<20 - 100} {
					wantRange(ctx, t, f.client, ino, content, off, 200)
				}
			}
		}
		compare()
		for _, w := range [][2]int64{{0, 64 << 10}, {4 << 20, 10}, {2<<20 - 50, 64 << 10}} {
			data := noise(r, w[1])
			_, _, err := f.client.Write(ctx, ino, w[0], bytes.NewReader(data), api.WriteOptions{})
			check(t, err)
			copy(content[w[0]:], data)
			compare()
		}
		_, err := f.client.Punch(ctx, ino, 0, 3<<20, false)
		check(t, err)
		clear(content[:3<<20])
		compare()
	})
}

// A renewal may need a new connection, and must not be held back by the rates of other requests.
func TestKeyRateSparesUpgrades(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, Rates: auth.NewRates(5)})
		f.root = f.neighbor("ana")
		for range 20 {
			conn, _ := f.upgraded(frames.Protocol)
			check(t, conn.Close())
		}
	})
}
