package main

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
)

// traceFlush bounds the wait at the end for a collector that does not take the last spans.
const traceFlush = 3 * time.Second

// startTraces sends traces where OpenTelemetry's own variables ask for that, and returns what ends it. Whatever is wrong with them or with the
// collector is a line in the log, and no more: spans wait in a bounded queue (OTEL_BSP_MAX_QUEUE_SIZE), and those that find no room are dropped.
func startTraces(env lookupEnv, logger *slog.Logger, service, instance string) (end func()) {
	log := logger.With("component", "traces")
	on, wrong := wantsTraces(env)
	if wrong != "" {
		log.Warn("tracing is disabled: " + wrong)
	}
	if !on {
		return func() {}
	}
	often := rate.Sometimes{First: 1, Interval: time.Minute}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		often.Do(func() {
			log.Warn("cannot export traces; nothing else is affected. Is the collector reachable?", "error", err)
		})
	}))
	otel.SetLogger(logr.FromSlogHandler(log.Handler()))
	ctx := context.Background()
	exporter, err := otlptracehttp.New(ctx) // it connects when there is something to send
	if err != nil {
		log.Warn("tracing is disabled", "error", err)
		return func() {}
	}
	about, err := resource.New(ctx, resource.WithHost(), resource.WithTelemetrySDK(), resource.WithAttributes(attribute.String("service.name", service),
		attribute.String("service.version", formats.Release), attribute.String("service.instance.id", instance)), resource.WithFromEnv())
	if err != nil { // it has what could be found out
		log.Warn("some trace resource attributes are missing", "error", err)
	}
	p := trace.NewTracerProvider(trace.WithBatcher(exporter), trace.WithResource(about))
	tracing.Use(p)
	log.Info("tracing is enabled", "service", service)
	return func() {
		tracing.Use(nil)
		ctx, cancel := context.WithTimeout(ctx, traceFlush)
		defer cancel()
		if err := p.Shutdown(ctx); err != nil {
			log.Warn("the last traces were not exported", "error", err)
		}
	}
}

// wantsTraces reports whether the environment names somebody who takes traces, and what is wrong with it, if anything. Unlike OpenTelemetry's default
// they are not sent to this machine where nothing is set.
func wantsTraces(env lookupEnv) (on bool, wrong string) {
	value := func(names ...string) string {
		var v string
		for _, name := range names {
			one, _ := env("OTEL_" + name)
			v = cmp.Or(v, strings.TrimSpace(one))
		}
		return v
	}
	exporter := value("TRACES_EXPORTER")
	switch {
	case strings.EqualFold(value("SDK_DISABLED"), "true"), exporter == "none":
		return false, ""
	case exporter == "" && value("EXPORTER_OTLP_TRACES_ENDPOINT", "EXPORTER_OTLP_ENDPOINT") == "":
		return false, ""
	case exporter != "" && exporter != "otlp":
		return false, "OTEL_TRACES_EXPORTER is " + exporter + ", but only otlp and none are supported"
	case value("EXPORTER_OTLP_TRACES_PROTOCOL", "EXPORTER_OTLP_PROTOCOL") == "grpc":
		return false, "OTEL_EXPORTER_OTLP_PROTOCOL is grpc, but only http/protobuf is supported (collectors listen for it on port 4318)"
	}
	return true, ""
}
