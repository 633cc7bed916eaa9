package tracing

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// exportedSpans returns the spans that an OTLP collector receives from a Tracer that record has used.
func exportedSpans(t *testing.T, record func(*Tracer)) (spans []*tracepb.Span) {
	t.Helper()
	var mu sync.Mutex
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var batch tracepb.TracesData // encoded like an export request
		if err := proto.Unmarshal(body, &batch); err != nil {
			t.Errorf("decoding the batch: %v", err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, resource := range batch.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				spans = append(spans, scope.GetSpans()...)
			}
		}
	}))
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	tracer := New(t.Context(), "edge-0", "dev", os.Getenv, slog.New(slog.DiscardHandler))
	record(tracer)
	if err := tracer.Close(); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	return spans
}

func TestInvalidUTF8DropsNoSpan(t *testing.T) {
	const invalid, repaired = "caf\xe9", "caf\uFFFD"
	for _, field := range []string{
		"method", "path", "function", "tracestate", "phase", "wait error", "replica", "call ID", "reason", "resource",
	} {
		t.Run(field, func(t *testing.T) {
			valueOf := func(name string) string {
				if name == field {
					return invalid
				}
				return "valid"
			}
			t.Setenv("OTEL_SERVICE_NAME", valueOf("resource"))
			spans := exportedSpans(t, func(tracer *Tracer) {
				r := httptest.NewRequest(http.MethodGet, "/", nil)
				r.Method = valueOf("method")
				r.Header.Set("Traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
				r.Header.Set("Tracestate", "vendor="+valueOf("tracestate"))
				r, request := tracer.StartRequest(r)
				RecordWait(r.Context(), Phase{valueOf("phase"), 1})
				RecordFailedWait(r.Context(), time.Now(), errors.New(valueOf("wait error")))
				request.End(valueOf("path"), valueOf("function"), http.StatusOK, false)
				_, attempt := tracer.StartAttempt(t.Context(), &wire.StoredRequest{},
					valueOf("function"), valueOf("replica"), valueOf("call ID"), 1)
				attempt.End(0, valueOf("reason"))
			})
			if len(spans) != 4 {
				t.Fatalf("the collector got %d spans, want 4", len(spans))
			}
			if field == "tracestate" || field == "resource" { // the first is discarded, and the second is not in a span
				return
			}
			encoded, _ := proto.Marshal(&tracepb.ScopeSpans{Spans: spans})
			if !strings.Contains(string(encoded), repaired) {
				t.Errorf("spans = %v, want them to contain %q", spans, repaired)
			}
		})
	}
}

func TestInvalidVariableIsLoggedWithoutItsValue(t *testing.T) {
	const secret = "s3cret"
	for _, c := range []struct{ name, value, wantStep string }{
		{"OTEL_EXPORTER_OTLP_HEADERS", "Authorization: Bearer " + secret, "parse headers"},
		{"OTEL_EXPORTER_OTLP_HEADERS", "Authorization: Basic " + secret + "==", "parse headers"},
		{"OTEL_EXPORTER_OTLP_TRACES_HEADERS", "Authorization=" + secret + "%zz", "escape header value"},
		{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://user:" + secret + "@127.0.0.1:port", "parse url"},
	} {
		t.Run(c.value, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1") // there is no span to send
			t.Setenv(c.name, c.value)
			var log strings.Builder
			tracer := New(t.Context(), "edge-0", "dev", os.Getenv, slog.New(slog.NewJSONHandler(&log, nil)))
			if err := tracer.Close(); err != nil {
				t.Error(err)
			}
			if want := `"step":"` + c.wantStep + `"`; !strings.Contains(log.String(), want) {
				t.Errorf("log = %q, want it to contain %q", log.String(), want)
			}
			if strings.Contains(log.String(), secret) {
				t.Errorf("log = %q, want it without %q", log.String(), secret)
			}
		})
	}
}
