package tracing

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"unicode/utf8"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
)

func record(t *testing.T) *tracetest.SpanRecorder {
	r := tracetest.NewSpanRecorder()
	Use(sdk.NewTracerProvider(sdk.WithSpanProcessor(r)))
	t.Cleanup(func() { Use(nil) })
	return r
}

// TestNothingCostsNothing: what stands on the way of every small read and write allocates nothing where no traces are made.
func TestNothingCostsNothing(t *testing.T) {
	ctx, h, failed := t.Context(), http.Header{"Traceparent": {"00-0102030405060708090a0b0c0d0e0f10-0102030405060708-01"}}, errors.New("failed")
	if n := testing.AllocsPerRun(100, func() {
		ctx := Carry(Extract(ctx, h), ctx)
		ctx, root := Root(ctx, Server, "request")
		ctx, span := Child(ctx, Internal, "step")
		span.Text("a", "b")
		span.Int("c", 1<<40)
		if span.Recording() || root.TraceID() != "" || Sampled(ctx) {
			t.Error("there is a span")
		}
		Inject(ctx, h)
		span.End(failed)
		root.End(nil)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestChildren(t *testing.T) {
	r := record(t)
	if _, span := Child(t.Context(), Internal, "alone"); span.Recording() {
		t.Error("a span without one above it")
	}
	ctx, root := Root(t.Context(), Server, "request")
	other := t.Context()
	_, late := Child(Carry(other, ctx), Internal, "late")
	late.End(errors.New("box/secret is gone"))
	root.Text("agent", "\xff"+strings.Repeat("ä", maxText))
	root.End(nil)
	ended := r.Ended()
	if len(ended) != 2 || ended[0].Parent().SpanID() != ended[1].SpanContext().SpanID() {
		t.Fatalf("%v", ended)
	}
	if agent := ended[1].Attributes()[0].Value.AsString(); !utf8.ValidString(agent) || len(agent) > maxText+4 || !strings.Contains(agent, "ää") {
		t.Errorf("a stranger's text became %q", agent)
	}
	if s := ended[0].Status(); s.Description != "Internal" {
		t.Errorf("status %v: of an error the trace gets the kind", s)
	}
}

// TestWire: a span survives the way to another node in both forms.
func TestWire(t *testing.T) {
	record(t)
	state, err := trace.ParseTraceState("vendor=1,other=2")
	if err != nil {
		t.Fatal(err)
	}
	sc := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled, TraceState: state, Remote: true})
	ctx := trace.ContextWithRemoteSpanContext(t.Context(), sc)
	b := append(Append(ctx, []byte("x")), "rest"...)
	got, rest, ok := Read(t.Context(), b[1:])
	if !ok || string(rest) != "rest" || !trace.SpanContextFromContext(got).Equal(sc) {
		t.Errorf("%v, %q, %v", trace.SpanContextFromContext(got), rest, ok)
	}
	for n := range len(b) - len("xrest") {
		if _, _, ok := Read(t.Context(), b[1:1+n]); ok {
			t.Errorf("the first %d bytes are taken for the whole", n)
		}
	}
	long, err := trace.ParseTraceState("a=" + strings.Repeat("x", 250) + ",b=" + strings.Repeat("x", 250) + ",c=" + strings.Repeat("x", 250))
	if err != nil {
		t.Fatal(err)
	}
	if b := Append(trace.ContextWithRemoteSpanContext(t.Context(), sc.WithTraceState(long)), nil); len(b) > 100 {
		t.Errorf("a call gets %d bytes of trace", len(b))
	}
	h := http.Header{}
	Inject(ctx, h)
	if got := trace.SpanContextFromContext(Extract(t.Context(), h)); !got.Equal(sc) || !strings.HasPrefix(h.Get("traceparent"), "00-01") {
		t.Errorf("%v of %v", got, h)
	}
}
