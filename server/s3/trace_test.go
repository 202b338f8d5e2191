package s3

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"go.opentelemetry.io/otel/codes"
	traces "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/server"
)

// TestTraces: a request has a span named after its operation, below that of the client; log and span lead to each other; a link's signature stays out.
func TestTraces(t *testing.T) {
	// Not parallel: the tracer is process-wide, and would record the requests of other tests.
	sim.RunSerial(t, func(t *testing.T) {
		log := &lines{}
		f := newFixture(t, func(o *server.Options) {
			o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		})
		recorder := tracetest.NewSpanRecorder()
		tracing.Use(traces.NewTracerProvider(traces.WithSpanProcessor(recorder)))
		defer tracing.Use(nil)
		link, err := sdk.NewPresignClient(f.Client).PresignGetObject(t.Context(), &sdk.GetObjectInput{Bucket: aws.String("box"), Key: aws.String("nothing")})
		if err != nil {
			t.Fatal(err)
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, link.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		const above = "0af7651916cd43dd8448eb211c80319c"
		req.Header.Set("traceparent", "00-"+above+"-b7ad6b7169203331-01")
		resp, err := f.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		log.await(t, "trace_id="+above)
		if err := f.s.Shutdown(t.Context()); err != nil { // the span ends after the answer
			t.Fatal(err)
		}
		var found int
		for _, s := range recorder.Ended() {
			if s.Name() != "S3.GetObject" {
				continue
			}
			found++
			attrs := map[string]string{}
			for _, a := range s.Attributes() {
				attrs[string(a.Key)] = a.Value.String()
				if strings.Contains(a.Value.String(), "Signature") {
					t.Errorf("%s is %s", a.Key, a.Value.String())
				}
			}
			if s.SpanContext().TraceID().String() != above || s.Parent().SpanID().String() != "b7ad6b7169203331" || s.Status().Code != codes.Unset ||
				attrs["url.path"] != "/box/nothing" || attrs["http.response.status_code"] != "404" || attrs["bucketdb.request_id"] != resp.Header.Get(headerID) {
				t.Errorf("%v of %v, status %v: %v", s.SpanContext(), s.Parent(), s.Status(), attrs)
			}
		}
		if found != 1 {
			t.Errorf("%d spans of the request", found)
		}
	})
}
