package transport

import (
	"context"
	"io"
	"net/http"
	"strconv"

	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Features are what a node says in its greeting that it understands, besides the version of the protocol: what others may do
// without, so that nodes of builds before and after work side by side.
const featureTraces = 1 << 0 // frameTracedCall

// nameOf is what a method is called in traces.
func (n *Node) nameOf(m uint16) string {
	if name := n.opt.Methods[m]; name != "" {
		return name
	}
	return "method " + strconv.Itoa(int(m))
}

// traceCall begins the span of a call to or from a node.
func (n *Node) traceCall(ctx context.Context, server bool, m uint16, peer string) (context.Context, tracing.Span) {
	if !tracing.Sampled(ctx) {
		return ctx, tracing.Span{}
	}
	kind := tracing.Client
	if server {
		kind = tracing.Server
	}
	ctx, span := tracing.Child(ctx, kind, n.nameOf(m))
	span.Text("rpc.system.name", "bucketdb")
	span.Text("rpc.method", n.nameOf(m))
	span.Text("bucketdb.peer", peer)
	return ctx, span
}

// tracedTransport makes a span of each bulk stream, where the request's context has one, and tells the other node of it.
type tracedTransport struct {
	*http.Transport
	node string
}

func (t *tracedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if !tracing.Sampled(ctx) {
		return t.Transport.RoundTrip(req)
	}
	ctx, span := tracing.Child(ctx, tracing.Client, req.Method)
	span.Text("http.request.method", req.Method)
	span.Text("server.address", t.node)
	span.Text("url.full", req.URL.String())
	req = req.Clone(ctx) // a RoundTripper leaves its request as it was
	tracing.Inject(ctx, req.Header)
	resp, err := t.Transport.RoundTrip(req)
	if err != nil {
		span.End(err)
		return nil, err
	}
	answered(span, resp.StatusCode, http.StatusBadRequest)
	resp.Body = &tracedBody{ReadCloser: resp.Body, span: span}
	return resp, nil
}

// answered notes a status, which is a failure from the given one on.
func answered(span tracing.Span, status, failed int) {
	span.Int("http.response.status_code", int64(status))
	if status >= failed {
		span.Fail(strconv.Itoa(status))
	}
}

// tracedBody ends the span of a stream when it is closed.
type tracedBody struct {
	io.ReadCloser
	span tracing.Span
}

func (b *tracedBody) Close() error {
	b.span.End(nil)
	return b.ReadCloser.Close()
}

// traceHTTP serves a bulk stream, in a span of its own where the other node told of one.
func traceHTTP(h http.Handler, rw http.ResponseWriter, r *http.Request) {
	ctx := tracing.Extract(r.Context(), r.Header)
	if !tracing.Sampled(ctx) {
		h.ServeHTTP(rw, r)
		return
	}
	peer, _ := PeerOf(ctx)
	ctx, span := tracing.Child(ctx, tracing.Server, r.Method)
	span.Text("http.request.method", r.Method)
	span.Text("bucketdb.peer", peer.Node)
	r = r.WithContext(ctx)
	status := &tracedAnswer{ResponseWriter: rw, status: http.StatusOK}
	defer func() {
		if r.Pattern != "" {
			span.Name(r.Pattern)
		}
		answered(span, status.status, http.StatusInternalServerError)
		span.End(nil)
	}()
	h.ServeHTTP(status, r)
}

// tracedAnswer remembers the status.
type tracedAnswer struct {
	http.ResponseWriter
	status int
}

func (a *tracedAnswer) WriteHeader(status int) {
	if status >= http.StatusOK { // others are interim
		a.status = status
	}
	a.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (a *tracedAnswer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// traced takes the trace off a call that has one.
func (s *session) traced(f frame) (context.Context, []byte, error) {
	if f.typ != frameTracedCall {
		return s.ctx, f.payload, nil
	}
	ctx, rest, ok := tracing.Read(s.ctx, f.payload)
	if !ok {
		return nil, nil, object.Errorf(object.KindInvalid, "a malformed trace from a peer")
	}
	return ctx, rest, nil
}
