package transport

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
)

// TestTraces: calls and bulk streams have a span at both ends, and a node of a build before this gets calls as it knows them.
func TestTraces(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		a, b, _ := pair(t)
		b.HandleCall(testMethod, func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) {
			return []byte(trace.SpanContextFromContext(ctx).TraceID().String()), nil
		})
		mux := http.NewServeMux()
		mux.HandleFunc("PUT /things/{id}", func(rw http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(rw, r.Body)
		})
		b.HandleHTTP(mux)
		recorder := tracetest.NewSpanRecorder()
		tracing.Use(sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder)))
		defer tracing.Use(nil)
		ctx, root := tracing.Root(t.Context(), tracing.Internal, "root")
		id := trace.SpanContextFromContext(ctx).TraceID().String()
		call := func(ctx context.Context, want string) {
			t.Helper()
			got, err := a.Call(ctx, "b", testMethod, []byte("x"))
			must(t, err)
			if string(got) != want {
				t.Errorf("the handler saw the trace %s, want %s", got, want)
			}
		}
		none := trace.TraceID{}.String()
		call(t.Context(), none)
		call(ctx, id)
		p, err := a.peer("b")
		must(t, err)
		l, err := p.call.get(ctx, false)
		must(t, err)
		if l.w.features != featureTraces {
			t.Errorf("b has the features %b", l.w.features)
		}
		l.w.features = 0
		call(ctx, none)

		req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://b/things/1", strings.NewReader("body"))
		must(t, err)
		resp, err := a.HTTPClient("b").Do(req)
		must(t, err)
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "body" {
			t.Errorf("%q, %v", body, err)
		}
		must(t, resp.Body.Close())
		if len(req.Header) != 0 {
			t.Errorf("the caller's request was changed: %v", req.Header)
		}
		root.End(nil)

		var names []string
		eventually(t, "all spans end", func() bool {
			names = nil
			spans := recorder.Ended()
			for _, s := range spans {
				above := "?"
				for _, p := range spans {
					if p.SpanContext().SpanID() == s.Parent().SpanID() {
						above = p.Name() + " " + p.SpanKind().String()
					}
				}
				names = append(names, s.Name()+" "+s.SpanKind().String()+" < "+above)
			}
			return len(names) == 6
		})
		for _, want := range []string{"method 7 client < root internal", "method 7 server < method 7 client", "PUT client < root internal", "PUT /things/{id} server < PUT client"} {
			if !strings.Contains(strings.Join(names, "\n"), want) {
				t.Errorf("there is no %q in %q", want, names)
			}
		}
	})
}

// TestGreetingOfBefore: nodes of builds before this say nothing of features.
func TestGreetingOfBefore(t *testing.T) {
	f := hello{min: 3, max: 4, role: roleCall, peer: Peer{Node: "b"}, features: featureTraces, revision: 2}.encode(frameHello)[frameHeader:]
	for missing, want := range []struct{ features, revision uint64 }{{featureTraces, 2}, {featureTraces, 0}, {0, 0}} {
		if h, err := decodeHello(f[:len(f)-missing]); err != nil || h.features != want.features || h.revision != want.revision || h.peer.Node != "b" {
			t.Errorf("%+v, %v; want %+v", h, err, want)
		}
	}
}
