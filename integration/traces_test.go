package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// span is one that a collector got.
type span struct {
	trace          trace.TraceID
	id, parent     trace.SpanID
	name, node     string
	attrs, about   map[string]string // about: of the process
	failed, server bool
}

func (s span) String() string {
	return fmt.Sprintf("%s %s<%s %s %v", s.node, s.id, s.parent, s.name, s.attrs)
}

// spanCollector takes spans by OTLP/HTTP, as the collector of OpenTelemetry does.
type spanCollector struct {
	mu       sync.Mutex // guards what follows
	spans    []span
	requests int
	bad      error
}

func startCollector(t *testing.T, l net.Listener) *spanCollector {
	c := &spanCollector{}
	srv := &http.Server{Handler: c, ReadHeaderTimeout: time.Minute}
	go func() { _ = srv.Serve(l) }() // until it is closed
	t.Cleanup(func() { _ = srv.Close() })
	return c
}

func (c *spanCollector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(r.Body)
	var req collector.ExportTraceServiceRequest
	err = errors.Join(err, proto.Unmarshal(raw, &req))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	if r.URL.Path != "/v1/traces" || err != nil {
		c.bad = errors.Join(c.bad, fmt.Errorf("%s %s: %w", r.Method, r.URL, err))
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	for _, of := range req.ResourceSpans {
		about := texts(of.Resource.Attributes)
		for _, scope := range of.ScopeSpans {
			for _, s := range scope.Spans {
				one := span{trace: trace.TraceID(s.TraceId), id: trace.SpanID(s.SpanId), name: s.Name, node: about["service.instance.id"], attrs: texts(s.Attributes), about: about,
					failed: s.Status.GetCode() == 2, server: s.Kind == 2}
				copy(one.parent[:], s.ParentSpanId)
				c.spans = append(c.spans, one)
			}
		}
	}
	w.Header().Set("Content-Type", "application/x-protobuf") // an empty answer is all taken
}

func texts(list []*common.KeyValue) map[string]string {
	m := map[string]string{}
	for _, kv := range list {
		if m[kv.Key] = kv.Value.GetStringValue(); m[kv.Key] == "" {
			m[kv.Key] = fmt.Sprint(kv.Value.GetIntValue())
		}
	}
	return m
}

// got is the spans of a trace by their ids, once every span's parent is there, each call has a span at the node that was asked, and enough finds what it looks for.
func (c *spanCollector) got(t *testing.T, id trace.TraceID, above trace.SpanID, enough func(map[trace.SpanID]span) error) map[trace.SpanID]span {
	t.Helper()
	var found map[trace.SpanID]span
	err := harness.Poll(t.Context(), time.Minute, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		found = map[trace.SpanID]span{}
		for _, s := range c.spans {
			if s.trace == id {
				found[s.id] = s
			}
		}
		for _, s := range found {
			if _, there := found[s.parent]; !there && s.parent != above {
				return fmt.Errorf("the parent of %v is missing", s)
			}
			if peer := s.attrs["bucketdb.peer"]; peer != "" && !s.server && !s.failed && !hasAt(found, s.id, peer) {
				return fmt.Errorf("%v has no span at %s", s, peer)
			}
		}
		return errors.Join(c.bad, enough(found))
	})
	if err != nil {
		t.Errorf("%v; the trace is:", err)
		for _, s := range found {
			t.Log(s)
		}
		t.FailNow()
	}
	return found
}

// hasAt reports whether a span has one below it at a node.
func hasAt(spans map[trace.SpanID]span, id trace.SpanID, node string) bool {
	for _, s := range spans {
		if s.parent == id && s.node == node {
			return true
		}
	}
	return false
}

// below reports whether a span is below one that satisfies ok.
func below(spans map[trace.SpanID]span, s span, ok func(span) bool) bool {
	for p, there := spans[s.parent]; there; p, there = spans[p.parent] {
		if ok(p) {
			return true
		}
	}
	return false
}

// caller is the span of a client that asks, which no collector hears of.
func caller(n byte) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1, n}, SpanID: trace.SpanID{2, n}, TraceFlags: trace.FlagsSampled})
}

func traceparent(sc trace.SpanContext) string {
	return fmt.Sprintf("00-%s-%s-01", sc.TraceID(), sc.SpanID())
}

// TestTraces: a PUT and a GET of a client that has a trace go on with it, through the node that was asked to the disks of the others.
func TestTraces(t *testing.T) {
	need.Long(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	spans := startCollector(t, l)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, Env: []string{"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + l.Addr().String(), "OTEL_BSP_SCHEDULE_DELAY=50",
		"OTEL_SERVICE_NAME=store", "OTEL_RESOURCE_ATTRIBUTES=deployment.environment.name=test"}})
	client := client(t, c.Nodes[0], api.ClientOptions{}) // it cannot move to another node
	_, err = client.CreateBucket(t.Context(), "box", "")
	check(t, err)

	put := caller(1)
	body := bytes.Repeat([]byte("0123456789abcdef"), 32<<10)
	_, err = client.Put(trace.ContextWithRemoteSpanContext(t.Context(), put), "box", "secret-name", bytes.NewReader(body), api.PutOptions{})
	check(t, err)
	found := spans.got(t, put.TraceID(), put.SpanID(), func(found map[trace.SpanID]span) error {
		door, writers, commits := 0, map[string]bool{}, 0
		for _, s := range found {
			switch s.name {
			case "PUT /objects/:bucket/*key":
				door++
				if s.parent != put.SpanID() || s.node != "n1" || !s.server || s.attrs["http.response.status_code"] != "201" || s.attrs["bucketdb.request_id"] == "" {
					return fmt.Errorf("not as it should be: %v", s)
				}
			case "chunk.write":
				writers[s.node] = true
				if s.node != "n1" && !below(found, s, func(p span) bool { return p.node == s.node && p.server && p.name == "PUT /chunks/{id}" }) {
					return fmt.Errorf("not below a request of its node: %v", s)
				}
			case "raft.commit":
				commits++
			}
		}
		if door != 1 || len(writers) < 2 || commits == 0 {
			return fmt.Errorf("%d requests, writers %v, %d commits", door, writers, commits)
		}
		return nil
	})
	for _, s := range found {
		if s.about["service.name"] != "store" || s.about["deployment.environment.name"] != "test" {
			t.Errorf("%v is of %v", s, s.about)
		}
		if strings.Contains(s.String(), "secret-name") {
			t.Errorf("%v names an object, and the log does not", s)
		}
	}

	// Of the three nodes two do not lead, and ask another.
	others := 0
	for i, n := range c.Nodes {
		get := caller(byte(10 + i))
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL()+"/objects/box/secret-name", nil)
		check(t, err)
		req.Header.Set("traceparent", traceparent(get))
		resp, err := http.DefaultClient.Do(req)
		check(t, err)
		read, err := io.ReadAll(resp.Body)
		check(t, errors.Join(err, resp.Body.Close()))
		if !bytes.Equal(read, body) {
			t.Fatalf("read %d bytes: %s", len(read), resp.Status)
		}
		found := spans.got(t, get.TraceID(), get.SpanID(), func(found map[trace.SpanID]span) error {
			for _, s := range found {
				if s.parent == get.SpanID() && s.node == n.ID && s.attrs["bucketdb.request_id"] == resp.Header.Get(api.HeaderRequestID) {
					return nil
				}
			}
			return errors.New("the request is missing")
		})
		for _, s := range found {
			if s.node != n.ID {
				others++
			}
		}
	}
	if others == 0 {
		t.Error("no GET was seen at another node than that which was asked")
	}

	// A mount begins traces of its own.
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+l.Addr().String())
	m := mount(t, c.Nodes[0], "box")
	check(t, os.WriteFile(filepath.Join(m.Dir, "file"), body, 0o644))
	check(t, m.Unmount())
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		spans.mu.Lock()
		defer spans.mu.Unlock()
		for _, s := range spans.spans {
			if s.name == "PUT /fs/inodes/:inode/content" && s.node == "n1" && slices.ContainsFunc(spans.spans, func(p span) bool {
				return p.id == s.parent && p.trace == s.trace && p.about["service.name"] == "bucketdb-mount"
			}) {
				return nil
			}
		}
		return fmt.Errorf("of %d spans none is of a write of the mount", len(spans.spans))
	}))
}

// TestNoTraces: a node that was not told to sends nothing, not even to where OpenTelemetry would without a word; told to, it does.
func TestNoTraces(t *testing.T) {
	c := newCluster(t, harness.ClusterOptions{Nodes: 1, Spaces: true})
	n := c.Nodes[0]
	l, err := listenIn(n.Space, "127.0.0.1:4318")
	check(t, err)
	spans := startCollector(t, l)
	ask := func() {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL()+"/buckets", nil)
		check(t, err)
		req.Header.Set("traceparent", traceparent(caller(1)))
		resp, err := http.DefaultClient.Do(req)
		check(t, err)
		check(t, resp.Body.Close())
		check(t, n.Stop()) // which sends what there is
	}
	ask()
	spans.mu.Lock()
	if spans.requests != 0 {
		t.Errorf("the collector got %d requests: %v", spans.requests, spans.spans)
	}
	spans.mu.Unlock()
	n.Env = append(n.Env, "OTEL_TRACES_EXPORTER=otlp", "OTEL_EXPORTER_OTLP_INSECURE=true")
	check(t, n.Start(t.Context()))
	ask()
	spans.got(t, caller(1).TraceID(), caller(1).SpanID(), func(found map[trace.SpanID]span) error {
		if len(found) == 0 {
			return errors.New("no span came")
		}
		return nil
	})
}

// listenIn listens in a network namespace.
func listenIn(space, addr string) (l net.Listener, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
		var f *os.File
		if f, err = os.Open("/var/run/netns/" + space); err != nil {
			return
		}
		defer f.Close()
		if err = unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err == nil {
			l, err = new(net.ListenConfig).Listen(context.Background(), "tcp", addr)
		}
	}()
	<-done
	return l, err
}
