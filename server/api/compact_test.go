package api

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/internal/frames"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A compact read that gets no whole response ends in an error, or is repeated.
func TestCompactReadFailures(t *testing.T) {
	t.Parallel()
	head, _ := frames.Response{Status: 206, Length: 4, Header: http.Header{HeaderCluster: {"c"}, "Content-Range": {"bytes 0-3/4"}}}.Append(nil)
	once := ClientOptions{Retries: -1}
	for name, c := range map[string]struct {
		response     string
		ends, cancel bool // the connection, or the call's context, after the response
		opts         ClientOptions
		want         object.Kind
		takes        time.Duration
		repeated     bool
	}{
		"silence":           {opts: once, takes: DefaultAnswerTimeout, want: object.KindUnavailable},
		"a stalled body":    {response: string(head) + "da", opts: once, takes: DefaultIdleTimeout, want: object.KindUnavailable},
		"a body that ends":  {response: string(head) + "da", ends: true, opts: once, want: object.KindUnavailable},
		"a canceled call":   {cancel: true, want: object.KindCanceled},
		"another protocol":  {response: "HTTP/1.1 400 Bad Request\r\n\r\n", repeated: true},
		"a lost connection": {ends: true, repeated: true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var upgrades atomic.Int64
				node := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path != frames.Path {
						w.Header().Set(HeaderCluster, "c")
						w.Header().Set(frames.HeaderOffer, frames.Protocol)
						_, _ = io.WriteString(w, "data")
						return
					}
					upgrades.Add(1)
					conn, in, err := http.NewResponseController(w).Hijack()
					if err != nil {
						t.Error(err)
						return
					}
					defer conn.Close()
					_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: "+frames.Protocol+"\r\n\r\n")
					_, _ = frames.ReadRequest(in.Reader)
					_, _ = io.WriteString(conn, c.response)
					if c.cancel {
						cancel()
					}
					if !c.ends {
						_, _ = io.Copy(io.Discard, conn)
					}
				}))
				client := clientAt(t, []string{node.URL}, c.opts)
				client.compact.offers[0].made.Store(true)
				dst := make([]byte, 4)
				start := time.Now()
				n, err := client.ReadRange(ctx, 1, 0, dst, 0)
				if !c.repeated {
					wantElapsed(t, start, c.takes)
					if !object.IsKind(err, c.want) {
						t.Errorf("got %d bytes and %v, want %v", n, err, c.want)
					}
					return
				}
				if err == nil {
					n, err = client.ReadRange(ctx, 1, 0, dst, 0)
				}
				if err != nil || string(dst[:n]) != "data" || upgrades.Load() != 1 {
					t.Errorf("got %q and %v after %d upgrades, want one upgrade and then REST", dst[:n], err, upgrades.Load())
				}
			})
		})
	}
}
