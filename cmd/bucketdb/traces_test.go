package main

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/tracing"
)

// TestEndWithoutCollector: a collector that takes a request and never answers does not hold up the end.
func TestEndWithoutCollector(t *testing.T) {
	asked, ended := make(chan struct{}, 10), make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked <- struct{}{}; <-ended }))
	defer srv.Close()
	defer close(ended)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", srv.URL)
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000") // ms: nobody but us gives up
	t.Setenv("OTEL_BSP_EXPORT_TIMEOUT", "3600000")
	end := startTraces(os.LookupEnv, slog.New(slog.DiscardHandler), "test", "n1")
	_, span := tracing.Root(t.Context(), tracing.Internal, "step")
	if !span.Recording() {
		t.Fatal("no traces are made")
	}
	span.End(nil)
	end()
	<-asked
	if tracing.On() {
		t.Error("traces are made after the end")
	}
}

func TestWantsTraces(t *testing.T) {
	for settings, want := range map[string]string{
		"": "off",
		"SERVICE_NAME=x RESOURCE_ATTRIBUTES=a=b TRACES_SAMPLER=always_on":                                              "off",
		"EXPORTER_OTLP_ENDPOINT=http://c:4318":                                                                         "on",
		"EXPORTER_OTLP_TRACES_ENDPOINT=http://c:4318/v1/traces":                                                        "on",
		"TRACES_EXPORTER=otlp":                                                                                         "on",
		"TRACES_EXPORTER=none EXPORTER_OTLP_ENDPOINT=http://c:4318":                                                    "off",
		"SDK_DISABLED=true EXPORTER_OTLP_ENDPOINT=http://c:4318":                                                       "off",
		"TRACES_EXPORTER=zipkin":                                                                                       "off: OTEL_TRACES_EXPORTER is zipkin",
		"EXPORTER_OTLP_PROTOCOL=grpc EXPORTER_OTLP_ENDPOINT=http://c:4317":                                             "off: OTEL_EXPORTER_OTLP_PROTOCOL is grpc",
		"EXPORTER_OTLP_PROTOCOL=grpc EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf EXPORTER_OTLP_ENDPOINT=http://c:4318": "on",
	} {
		env := func(name string) (string, bool) {
			for s := range strings.FieldsSeq(settings) {
				if k, v, _ := strings.Cut(s, "="); "OTEL_"+k == name {
					return v, true
				}
			}
			return "", false
		}
		on, wrong := wantsTraces(env)
		got := map[bool]string{true: "on", false: "off"}[on]
		if wrong != "" {
			got += ": " + wrong
		}
		if !strings.HasPrefix(got, want) || wrong != "" && !strings.Contains(want, ":") {
			t.Errorf("%s: %s, want %s", settings, got, want)
		}
	}
}
