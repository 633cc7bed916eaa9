// Package tracing creates OpenTelemetry spans for requests and attempts, and propagates the trace context. It
// is the only package that imports OpenTelemetry. A nil Tracer creates no spans, and the caller's trace
// context then reaches the function unchanged.
//
// A trace shows where a call spent its time, including cold starts and retries, with the spans "call <function>",
// "wake", "start", "probe" and "try <function>", and "wait" for a wait that fails. The trace context is part of a
// stored request, so it survives retries and leader changes. All deliveries of an event share one span, to avoid
// creating thousands. Without an endpoint, tracing costs nothing.
//
// The edge creates all spans with the OpenTelemetry SDK, so that we do not have to maintain sampling, batching and
// export retries. Only OTLP over HTTP is supported, because every collector accepts it, and configuring gRPC produces a
// warning. The price is a larger program, and that time in the queue or the scaler appears as a gap.
package tracing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	instrumentationScope = "github.com/slimfaas/slimfaas/edge"
	// shutdownTimeout limits the final export in Close.
	shutdownTimeout = 2 * time.Second
)

// propagator reads and writes traceparent and tracestate.
var propagator propagation.TraceContext

// Tracer makes spans and exports them. Close it when done.
type Tracer struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
}

// New configures a Tracer from the standard OpenTelemetry variables, read with getenv and from the process
// environment. It returns nil if tracing is not requested or the configuration is unsupported. Clusters often
// inject these variables into every pod, so an unsupported value is only logged and never prevents startup.
func New(ctx context.Context, edgeName, version string, getenv func(string) string, log *slog.Logger) *Tracer {
	enabled, err := tracingEnabled(getenv)
	if err != nil {
		log.Warn("tracing disabled", "reason", err)
	}
	if err != nil || !enabled {
		return nil
	}
	if unsupported := unsupportedPropagators(getenv("OTEL_PROPAGATORS")); unsupported != "" {
		log.Warn("ignoring unsupported propagators; only W3C trace context is read", "OTEL_PROPAGATORS", unsupported)
	}
	// These come first, because the SDK reports invalid variables as it reads them, by default as plain text.
	otel.SetLogger(logr.New(sdkLogSink{log}))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("exporting traces failed", "err", err) }))
	exporter, err := otlptracehttp.New(ctx)
	if err != nil {
		log.Warn("tracing disabled", "reason", fmt.Errorf("OTEL_EXPORTER_OTLP_…: %w", err))
		return nil
	}
	res, err := resource.New(ctx,
		resource.WithAttributes(textAttribute("service.name", "slimfaas-edge"),
			textAttribute("service.instance.id", edgeName), textAttribute("service.version", version)),
		resource.WithFromEnv(),
	)
	if err != nil { // res still has the attributes that could be read
		log.Warn("ignoring invalid trace resource attributes", "OTEL_RESOURCE_ATTRIBUTES", err)
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(res))
	return &Tracer{provider: provider, tracer: provider.Tracer(instrumentationScope)}
}

// unsupportedPropagators returns the entries of a comma-separated list that the edge does not support.
func unsupportedPropagators(list string) string {
	var unsupported []string
	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		if name != "" && name != "tracecontext" && name != "baggage" {
			unsupported = append(unsupported, name)
		}
	}
	return strings.Join(unsupported, ", ")
}

// tracingEnabled reports whether the OpenTelemetry variables ask for traces to be exported. It returns an
// error if they name an unsupported exporter or protocol.
func tracingEnabled(getenv func(string) string) (bool, error) {
	if strings.EqualFold(getenv("OTEL_SDK_DISABLED"), "true") {
		return false, nil
	}
	hasEndpoint := getenv("OTEL_EXPORTER_OTLP_ENDPOINT") != "" || getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != ""
	switch exporter := getenv("OTEL_TRACES_EXPORTER"); exporter {
	case "none":
		return false, nil
	case "otlp":
		hasEndpoint = true
	case "":
	default:
		return false, fmt.Errorf("OTEL_TRACES_EXPORTER=%s: only otlp and none are supported", exporter)
	}
	for _, name := range []string{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		if protocol := getenv(name); hasEndpoint && protocol != "" {
			if protocol != "http/protobuf" {
				return false, fmt.Errorf("%s=%s: only http/protobuf is supported (collector port 4318)", name, protocol)
			}
			break
		}
	}
	return hasEndpoint, nil
}

// Close exports the remaining spans, waiting at most 2 s.
func (t *Tracer) Close() error {
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		return fmt.Errorf("exporting the last traces: %w", err)
	}
	return nil
}

// RequestSpan is the span of a caller's request.
type RequestSpan struct{ span trace.Span }

// StartRequest starts the span of a request, continuing the caller's trace if there is one. It writes the
// span's context into the request header, so that the function's spans become its children.
func (t *Tracer) StartRequest(r *http.Request) (*http.Request, RequestSpan) {
	if t == nil {
		return r, RequestSpan{}
	}
	ctx, span := t.tracer.Start(propagator.Extract(r.Context(), propagation.HeaderCarrier(r.Header)), r.Method,
		trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(textAttribute("http.request.method", r.Method)))
	r.Header.Del("Tracestate") // Inject writes it again, unless the trace is a new one
	propagator.Inject(ctx, propagation.HeaderCarrier(r.Header))
	return r.WithContext(ctx), RequestSpan{span}
}

// Attach returns r with the span in its context, for a request whose context has been replaced.
func (s RequestSpan) Attach(r *http.Request) *http.Request {
	if s.span == nil {
		return r
	}
	return r.WithContext(trace.ContextWithSpan(r.Context(), s.span))
}

// End ends the span. function is empty if the request matched none, status is 0 if no response was sent, and
// aborted means that the request failed because its response was cut short.
func (s RequestSpan) End(path, function string, status int, aborted bool) {
	if s.span == nil {
		return
	}
	if function != "" {
		s.span.SetName("call " + function)
		s.span.SetAttributes(textAttribute("slimfaas.function", function))
	}
	s.span.SetAttributes(textAttribute("url.path", path))
	if status != 0 {
		s.span.SetAttributes(attribute.Int("http.response.status_code", status))
	}
	switch {
	case aborted:
		s.span.SetStatus(codes.Error, "aborted")
	case status >= 500:
		s.span.SetStatus(codes.Error, "")
	}
	s.span.End()
}

// Phase is one part of a request's wait for a cold start, such as waking or probing.
type Phase struct {
	Name     string
	Duration time.Duration
}

// RecordWait adds a child span to the span in ctx for each phase. The phases are consecutive, and the last
// ends now.
func RecordWait(ctx context.Context, phases ...Phase) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return
	}
	phaseStart := time.Now()
	for _, p := range phases {
		phaseStart = phaseStart.Add(-p.Duration)
	}
	tracer := parent.TracerProvider().Tracer(instrumentationScope)
	for _, p := range phases {
		_, span := tracer.Start(ctx, p.Name, trace.WithTimestamp(phaseStart))
		phaseStart = phaseStart.Add(p.Duration)
		span.End(trace.WithTimestamp(phaseStart))
	}
}

// RecordFailedWait adds a child span to the span in ctx for a wait for a replica that ends now with err.
func RecordFailedWait(ctx context.Context, startedAt time.Time, err error) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return
	}
	_, span := parent.TracerProvider().Tracer(instrumentationScope).Start(ctx, "wait", trace.WithTimestamp(startedAt))
	reason := err.Error()
	if errors.Is(err, context.Canceled) {
		reason = "the caller left"
	}
	span.SetStatus(codes.Error, reason)
	span.End()
}

// AttemptSpan is the span of one attempt of an asynchronous call.
type AttemptSpan struct{ span trace.Span }

// StartAttempt starts the span of one attempt to deliver an async call, in the trace of the request that
// submitted the call. It returns the trace header fields to send to the function, or nil if the stored
// request's own fields apply.
func (t *Tracer) StartAttempt(
	ctx context.Context, request *wire.StoredRequest, function, replica, callID string, attemptNumber uint32,
) (http.Header, AttemptSpan) {
	if t == nil {
		return nil, AttemptSpan{}
	}
	header := http.Header{}
	for _, h := range request.GetHeaders() {
		if name := http.CanonicalHeaderKey(h.GetName()); name == "Traceparent" || name == "Tracestate" {
			header[name] = h.GetValues()
		}
	}
	ctx, span := t.tracer.Start(propagator.Extract(ctx, propagation.HeaderCarrier(header)), "try "+function,
		trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
			textAttribute("slimfaas.function", function), textAttribute("slimfaas.replica", replica),
			textAttribute("slimfaas.call", callID), attribute.Int64("slimfaas.try", int64(attemptNumber)),
		))
	propagator.Inject(ctx, propagation.HeaderCarrier(header))
	return header, AttemptSpan{span}
}

// End ends the span. reason optionally explains a failure, and status is 0 if there was no response.
func (s AttemptSpan) End(status uint32, reason string) {
	if s.span == nil {
		return
	}
	if status != 0 {
		s.span.SetAttributes(attribute.Int64("http.response.status_code", int64(status)))
	}
	if status == 0 || status >= 400 || reason != "" {
		s.span.SetStatus(codes.Error, reason)
	}
	s.span.End()
}

// textAttribute returns a string attribute in which invalid UTF-8 is replaced with U+FFFD. The exporter would send such
// a value as bytes, which a search for text does not find.
func textAttribute(key, value string) attribute.KeyValue {
	return attribute.String(key, strings.ToValidUTF8(value, "\uFFFD"))
}
