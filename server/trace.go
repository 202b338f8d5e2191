package server

import (
	"net"
	"net/http"
	"strconv"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/tracing"
)

// trace begins a request's span, with OpenTelemetry's HTTP attributes, and adds it to the context.
// It omits the query, which may hold a signature, and the names of objects (see logRequest).
func (s *Server) trace(c *gin.Context, name, route, id string) tracing.Span {
	r := c.Request
	ctx, span := tracing.Root(tracing.Extract(r.Context(), r.Header), tracing.Server, name)
	c.Request = r.WithContext(ctx)
	if !span.Recording() {
		return span
	}
	span.Text("bucketdb.request_id", id)
	span.Text("http.request.method", r.Method)
	if route != "" {
		span.Text("http.route", route)
	}
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	span.Text("url.scheme", scheme)
	span.Text("server.address", hostOf(r.Host))
	span.Text("network.protocol.version", strconv.Itoa(r.ProtoMajor)+"."+strconv.Itoa(r.ProtoMinor))
	if agent := r.UserAgent(); agent != "" {
		span.Text("user_agent.original", agent)
	}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		span.Text("client.address", host)
	}
	return span
}

// endTrace ends a request's span. A client's error is not a failure, but an aborted response is.
func endTrace(c *gin.Context, span tracing.Span, err error, aborted bool) {
	if !span.Recording() {
		return
	}
	status := c.Writer.Status()
	span.Int("http.response.status_code", int64(status))
	if size := c.Writer.Size(); size > 0 {
		span.Int("http.response.body.size", int64(size))
	}
	if !aborted && status < http.StatusInternalServerError {
		err = nil
	}
	span.End(err)
}
