// Package tracing has what the others need of OpenTelemetry to
// make spans and to hand them from node to node. Without Use, which the program calls when it was
// configured to, nothing is made, and asking costs one atomic load.
//
// The provider is ours and not OpenTelemetry's global one: Badger would begin a trace there for each of its compactions. A program that
// has the library in it, and wants the library's spans below its own, calls Use(otel.GetTracerProvider()).
package tracing

import (
	"context"
	"encoding/binary"
	"net/http"
	"strings"
	"sync/atomic"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Scope names this program's spans among those of others.
const Scope = "github.com/skshohagmiah/bucketdb"

// Kinds of spans.
const (
	Internal = trace.SpanKindInternal
	Server   = trace.SpanKindServer
	Client   = trace.SpanKindClient
)

var tracer atomic.Pointer[trace.Tracer]

// Use has the whole process make its spans with p from now on; nil: it makes none any more.
func Use(p trace.TracerProvider) {
	if p == nil {
		tracer.Store(nil)
		return
	}
	t := p.Tracer(Scope)
	tracer.Store(&t)
}

// On reports whether spans are made.
func On() bool { return tracer.Load() != nil }

// Span is a step of a trace. The zero Span is none, and takes everything at no cost.
type Span struct{ s trace.Span }

// Root begins a span that may be the first of its trace, or go on with one that the context has. Whether it is recorded the sampler says.
func Root(ctx context.Context, kind trace.SpanKind, name string) (context.Context, Span) {
	t := tracer.Load()
	if t == nil {
		return ctx, Span{}
	}
	ctx, s := (*t).Start(ctx, name, trace.WithSpanKind(kind))
	return ctx, Span{s}
}

// Child begins a span below the one that the context has. Where that is none, or not recorded, there is none: what a node does on its own
// account makes no traces.
func Child(ctx context.Context, kind trace.SpanKind, name string) (context.Context, Span) {
	if !Sampled(ctx) {
		return ctx, Span{}
	}
	return Root(ctx, kind, name)
}

// Sampled reports whether spans are made below that of the context.
func Sampled(ctx context.Context) bool {
	return On() && trace.SpanContextFromContext(ctx).IsSampled()
}

// Carry is the context to with the span of the context from, for work that outlives its caller.
func Carry(to, from context.Context) context.Context {
	if !Sampled(from) {
		return to
	}
	return trace.ContextWithSpan(to, trace.SpanFromContext(from))
}

// Recording reports whether it is worth to work out attributes.
func (s Span) Recording() bool { return s.s != nil && s.s.IsRecording() }

// TraceID names the trace, as it is written in logs; "": it is not recorded.
func (s Span) TraceID() string {
	if !s.Recording() {
		return ""
	}
	return s.s.SpanContext().TraceID().String()
}

// Name replaces the name.
func (s Span) Name(name string) {
	if s.s != nil {
		s.s.SetName(name)
	}
}

// maxText bounds an attribute, and maxState what others add to a trace, in bytes: strangers choose them, and thousands of spans wait to be sent.
const (
	maxText  = 1 << 10
	maxState = 512 // as much as the W3C has everybody pass on
)

// Text sets an attribute. A stranger's may be no UTF-8, and the exporter would lose all spans that are sent with it.
func (s Span) Text(name, value string) {
	if s.s != nil {
		s.s.SetAttributes(attribute.String(name, strings.ToValidUTF8(value[:min(len(value), maxText)], "\uFFFD")))
	}
}

// Int sets an attribute.
func (s Span) Int(name string, value int64) {
	if s.s != nil {
		s.s.SetAttributes(attribute.Int64(name, value))
	}
}

// Fail marks the span as failed; kind says how, in few words of a small set. Messages of errors stay out: they name objects.
func (s Span) Fail(kind string) {
	if s.s != nil {
		s.s.SetAttributes(attribute.String("error.type", kind))
		s.s.SetStatus(codes.Error, kind)
	}
}

// End ends the span, failed where there is an error.
func (s Span) End(err error) {
	if s.s == nil {
		return
	}
	if err != nil {
		s.Fail(object.KindOf(err).String())
	}
	s.s.End()
}

var w3c propagation.TraceContext

// Inject adds the W3C headers (traceparent, tracestate) of the span that the context has, whoever made it.
func Inject(ctx context.Context, h http.Header) {
	if trace.SpanContextFromContext(ctx).IsValid() {
		w3c.Inject(ctx, propagation.HeaderCarrier(h))
	}
}

// Extract is the context with the span that a request's headers name, if any.
func Extract(ctx context.Context, h http.Header) context.Context {
	if !On() {
		return ctx
	}
	ctx = w3c.Extract(ctx, propagation.HeaderCarrier(h))
	if sc := trace.SpanContextFromContext(ctx); len(sc.TraceState().String()) > maxState {
		ctx = trace.ContextWithRemoteSpanContext(ctx, sc.WithTraceState(trace.TraceState{}))
	}
	return ctx
}

// linkLength is that of what Append writes, without the state.
const linkLength = 16 + 8 + 1

// Append writes the context's span in the binary form that goes between nodes: trace, span, flags, and the state's length and text.
func Append(ctx context.Context, b []byte) []byte {
	sc := trace.SpanContextFromContext(ctx)
	t, s, state := sc.TraceID(), sc.SpanID(), sc.TraceState().String()
	if len(state) > maxState {
		state = ""
	}
	b = append(append(append(b, t[:]...), s[:]...), byte(sc.TraceFlags()))
	return append(binary.AppendUvarint(b, uint64(len(state))), state...)
}

// Read reads what Append wrote at the beginning of b, and returns the context with it, and the rest of b. ok is false when there is no such thing.
func Read(ctx context.Context, b []byte) (_ context.Context, rest []byte, ok bool) {
	if len(b) < linkLength {
		return ctx, b, false
	}
	c := trace.SpanContextConfig{TraceID: trace.TraceID(b[:16]), SpanID: trace.SpanID(b[16:24]), TraceFlags: trace.TraceFlags(b[24]), Remote: true}
	n, k := binary.Uvarint(b[linkLength:])
	rest = b[linkLength+max(k, 0):]
	if k <= 0 || n > uint64(len(rest)) {
		return ctx, b, false
	}
	c.TraceState, _ = trace.ParseTraceState(string(rest[:n])) // what is no state is left out, as the W3C has it
	if On() {
		ctx = trace.ContextWithRemoteSpanContext(ctx, trace.NewSpanContext(c))
	}
	return ctx, rest[n:], true
}
