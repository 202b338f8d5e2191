package server

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// eventually polls a condition.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within a minute", what)
		}
	}
}

// closeWrite ends what a client sends, and leaves the connection open for the response.
func closeWrite(t *testing.T, conn net.Conn) {
	t.Helper()
	check(t, conn.(interface{ CloseWrite() error }).CloseWrite())
}

func answerOf(t *testing.T, conn net.Conn) *http.Response {
	t.Helper()
	check(t, conn.SetReadDeadline(time.Now().Add(2*DefaultIdleTimeout)))
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func TestTruncatedAndAbandonedUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		for _, size := range []int{100, 900000} {
			conn := sim.Dial(t, f.addr)
			fmt.Fprintf(conn, "PUT /objects/assets/cut HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size-1))
			closeWrite(t, conn)
			if resp := answerOf(t, conn); resp.StatusCode != 400 || resp.Header.Get(api.HeaderError) != "IncompleteBody" {
				t.Errorf("%d bytes: %d %v", size, resp.StatusCode, resp.Header)
			}
			conn = sim.Dial(t, f.addr) // this one goes away without a word
			fmt.Fprintf(conn, "PUT /objects/assets/cut HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size-1))
			eventually(t, "the upload begins", func() bool { return f.s.admission.SlotsInUse() > 0 })
			sim.Net(t).Drop(sim.Net(t).Local, f.host)
			eventually(t, "the upload ends", func() bool { return f.s.admission.SlotsInUse() == 0 })
		}
		conn := sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "PUT /objects/assets/cut HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n")
		closeWrite(t, conn)
		if resp := answerOf(t, conn); resp.StatusCode != 400 {
			t.Errorf("chunked: %d", resp.StatusCode)
		}
		f.want(404, "GET", "/objects/assets/cut", "")
	})
}

func TestExpectContinueIsJudgedFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{MaxObjectSize: 1000})
		for _, tc := range []struct {
			size   int
			header string
			want   int
		}{{2000, "", 413}, {5, "If-Match: unquoted\r\n", 400}, {5, "", 100}} {
			conn := sim.Dial(t, f.addr)
			fmt.Fprintf(conn, "PUT /objects/assets/e HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\nExpect: 100-continue\r\n%s\r\n", tc.size, tc.header)
			if got := answerOf(t, conn).StatusCode; got != tc.want {
				t.Errorf("%+v: %d", tc, got)
			}
			if tc.want == 100 {
				io.WriteString(conn, "hello")
				if got := answerOf(t, conn).StatusCode; got != 201 {
					t.Errorf("after the body: %d", got)
				}
			}
		}
	})
}

func TestSlowButSteadyIsServedAndStalledIsNot(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		conn := sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "PUT /objects/assets/slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 20\r\n\r\n")
		for range 20 { // over twice the idle timeout in all
			time.Sleep(DefaultIdleTimeout / 8)
			io.WriteString(conn, "x")
		}
		if resp := answerOf(t, conn); resp.StatusCode != 201 {
			t.Errorf("steady: %d", resp.StatusCode)
		}
		conn = sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "PUT /objects/assets/stalled HTTP/1.1\r\nHost: localhost\r\nContent-Length: 20\r\n\r\nxx")
		start := time.Now()
		if resp, took := answerOf(t, conn), time.Since(start); resp.StatusCode != 400 || took.Round(time.Second) != DefaultIdleTimeout+time.Second {
			t.Errorf("stalled: %d after %v", resp.StatusCode, took)
		}
		f.want(404, "GET", "/objects/assets/stalled", "")
	})
}

func TestReaderThatStallsIsCut(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		_, err := f.client.Put(context.Background(), "assets", "big", bytes.NewReader(make([]byte, 4<<20)), api.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		conn := sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "GET /objects/assets/big HTTP/1.1\r\nHost: localhost\r\n\r\n")
		time.Sleep(DefaultIdleTimeout)
		if f.s.admission.SlotsInUse() == 0 {
			t.Fatal("the read ended before the idle timeout")
		}
		time.Sleep(DefaultIdleTimeout/4 + time.Second) // the attempt that filled the buffers does not count
		if f.s.admission.SlotsInUse() != 0 {
			t.Error("the read goes on after the idle timeout")
		}
	})
}

// damage flips a bit in the middle of every chunk file.
func damage(t *testing.T, dir string) {
	t.Helper()
	list, err := chunktest.List(dir)
	for _, c := range list {
		err = errors.Join(err, c.Flip(c.Size/2, 1))
	}
	if err != nil || len(list) == 0 {
		t.Fatalf("%d chunks damaged, %v", len(list), err)
	}
}

func TestOverload(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{MaxInFlight: 1})
		conn := sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "PUT /objects/assets/slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n")
		eventually(t, "the first request runs", func() bool { return f.s.admission.SlotsInUse() > 0 })
		if a := f.want(503, "GET", "/buckets", ""); a.header.Get(api.HeaderError) != "Overload" || a.header.Get("Retry-After") == "" {
			t.Errorf("%v", a.header)
		}
		f.want(200, "GET", "/healthz", "")
		io.WriteString(conn, "hello")
		if resp := answerOf(t, conn); resp.StatusCode != 201 {
			t.Errorf("%d", resp.StatusCode)
		}
		f.want(200, "GET", "/buckets", "")
	})
}

func TestForeignPagesAreRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(403, "PUT", "/objects/assets/x", "x", "Origin: http://evil.example")
		f.want(403, "POST", "/buckets", `{"name":"x"}`, "Sec-Fetch-Site: cross-site")
		f.want(201, "PUT", "/objects/assets/x", "x", "Origin: http://"+f.addr)
	})
}

// A page whose name was made to resolve to the server (DNS rebinding) gets nothing, also where
// everybody else does. The names that an operator has said, and those that nobody else can own, work.
func TestHostNames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, anonymous := range []bool{false, true} {
			f := newFixture(t, Options{AllowAnonymous: anonymous, AllowHosts: []string{"N1:9080", "", "store.example.", "[fd00::1]:1"}})
			f.want(201, "PUT", "/objects/assets/x", "x")
			for host, want := range map[string]int{
				"rebound.example": 403, "rebound.example:9080": 403, "n2": 403, "localhost.evil.example": 403, "notlocalhost": 403, "127.0.0.1.evil.example:80": 403, "*": 403,
				"localhost": 200, "LocalHost:9080": 200, "bucket.localhost:1": 200, "127.0.0.1:1": 200, "10.1.2.3": 200, "[::1]:9080": 200, "[::1]": 200,
				"n1": 200, "N1:8000": 200, "store.example": 200, "STORE.example.:80": 200,
			} {
				for _, path := range []string{"/objects/assets/x", "/readyz"} {
					conn := sim.Dial(t, f.addr)
					fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", path, host)
					resp := answerOf(t, conn)
					body, err := io.ReadAll(resp.Body)
					if resp.StatusCode != want || err != nil {
						t.Errorf("%s, %s, anonymous %v: %d %s, %v", host, path, anonymous, resp.StatusCode, body, err)
					}
					if want == 403 && !strings.Contains(string(body), "--allow-host") {
						t.Errorf("%s: %s: it does not say what to do", host, body)
					}
				}
			}
		}
		f := newFixture(t, Options{AllowHosts: []string{AnyHost}})
		conn := sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "GET /readyz HTTP/1.1\r\nHost: any.example\r\n\r\n")
		if resp := answerOf(t, conn); resp.StatusCode != 200 {
			t.Errorf("any name was allowed: %d", resp.StatusCode)
		}
	})
}

// logBuffer is a log that tests can read.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestPanicsAndRequestIDs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		log := &logBuffer{}
		s, err := New(nil, Options{Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
		if err != nil {
			t.Fatal(err)
		}
		s.handle("GET", "/boom", rest.Exempt, rest.Public, func(c *gin.Context) error { panic("boom") }) // exempt: there is no node
		s.handle("GET", "/late", rest.Exempt, rest.Public, func(c *gin.Context) error {
			rest.Begin(c, 200, 10)
			c.Writer.WriteString("part")
			return object.Errorf(object.KindCorrupt, "a bad chunk in mid-body")
		})
		base, client := "http://"+serveOn(t, s, sim.Env(t)), &http.Client{Transport: sim.Transport(t)}
		req, _ := http.NewRequest("GET", base+"/boom", nil)
		req.Header.Set(api.HeaderRequestID, "my-id")
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != 500 || resp.Header.Get(api.HeaderRequestID) != "my-id" {
			t.Errorf("%d %v", resp.StatusCode, resp.Header)
		}
		eventually(t, "the panic is logged", func() bool {
			return strings.Contains(log.String(), "request_id=my-id") && strings.Contains(log.String(), "boom") && strings.Contains(log.String(), "stack=")
		})
		resp, err = client.Get(base + "/late")
		if err == nil { // its header may have left already
			defer resp.Body.Close()
			_, err = io.ReadAll(resp.Body)
		}
		if err == nil {
			t.Error("a body that broke off ended cleanly")
		}
		if s.admission.SlotsInUse() != 0 {
			t.Error("requests are still counted")
		}
	})
}

func TestShutdownLetsRequestsFinish(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		stream, err := f.client.Events(context.Background(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		conn := sim.Dial(t, f.addr)
		fmt.Fprintf(conn, "PUT /objects/assets/last HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\nhel")
		eventually(t, "the request runs", func() bool { return f.s.admission.SlotsInUse() > 0 })
		done := make(chan error, 1)
		go func() { done <- f.s.Shutdown(context.Background()) }()
		for {
			if _, err := stream.Next(); err != nil {
				break // the stream ends at once
			}
		}
		io.WriteString(conn, "lo")
		if resp := answerOf(t, conn); resp.StatusCode != 201 {
			t.Errorf("%d", resp.StatusCode)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		if obj, err := f.node.Stat(context.Background(), "assets", "last"); err != nil || obj.Inode.Size != 5 {
			t.Errorf("%+v, %v", obj, err)
		}
	})
}

func TestServeRefusesToBeOpenToAll(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, err := New(nil, Options{})
		if err != nil {
			t.Fatal(err)
		}
		l, err := sim.Env(t).ListenTCP(t.Context(), "0.0.0.0:0")
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Serve(l); !object.IsKind(err, object.KindPermission) {
			t.Errorf("%v", err)
		}
	})
}

func TestFlippedBitIsNeverServed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		f := newFixture(t, Options{}, realFilesIn(dir))
		f.want(201, "PUT", "/objects/assets/small", strings.Repeat("s", 100000))
		f.want(201, "PUT", "/objects/assets/large", strings.Repeat("0123456789abcdef", 200000))
		damage(t, dir)
		if a := f.want(500, "GET", "/objects/assets/small", ""); a.header.Get(api.HeaderError) != "Corrupt" {
			t.Errorf("%v", a.header)
		}
		resp, err := f.http.Get("http://" + f.addr + "/objects/assets/large")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		raw, err := io.ReadAll(resp.Body)
		if resp.StatusCode == 200 && err == nil {
			t.Errorf("%d bytes of a damaged object ended cleanly", len(raw))
		}
		f.want(200, "HEAD", "/objects/assets/large", "")
	})
}

// A server that has no node yet says what the start waits for, and serves once it has one.
func TestServerBeforeItsNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(201, "PUT", "/objects/assets/x", "x")
		what := ""
		s, err := New(nil, Options{Waiting: func() string { return what }})
		if err != nil {
			t.Fatal(err)
		}
		ask := func(path string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
			return w
		}
		for _, what = range []string{"", "it waits for the others"} {
			for path, want := range map[string]int{"/objects/assets/x": 503, "/cluster": 503, "/readyz": 503, "/events": 503, "/healthz": 200, "/openapi.json": 200, "/metrics": 200, "/nothing": 404} {
				w := ask(path)
				if w.Code != want || want == 503 && !(strings.Contains(w.Body.String(), "the node is starting") && strings.Contains(w.Body.String(), what)) {
					t.Errorf("%s: %d %.300s", path, w.Code, w.Body)
				}
				if path == "/metrics" && !strings.Contains(w.Body.String(), "bucketdb_ready 0") {
					t.Errorf("the metrics do not say that it is not ready: %.300s", w.Body)
				}
			}
		}
		s.Attach(f.node)
		if w := ask("/objects/assets/x"); w.Code != 200 || w.Body.String() != "x" || w.Header().Get(api.HeaderCluster) != f.node.ClusterID() {
			t.Errorf("with its node: %d %s", w.Code, w.Body)
		}
	})
}
