package e2e

import (
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// spanCollector is an OTLP/HTTP collector that keeps the spans it receives.
type spanCollector struct {
	mu    sync.Mutex
	spans []*trace.Span // guarded by mu
}

func (c *spanCollector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(r.Body)
	var request collector.ExportTraceServiceRequest
	if err != nil || r.URL.Path != "/v1/traces" || proto.Unmarshal(raw, &request) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range request.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			c.spans = append(c.spans, scope.GetSpans()...)
		}
	}
}

// spansOfTrace returns the spans of one trace, grouped by name.
func (c *spanCollector) spansOfTrace(id string) map[string][]*trace.Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	spansByName := map[string][]*trace.Span{}
	for _, s := range c.spans {
		if hex.EncodeToString(s.GetTraceId()) == id {
			spansByName[s.GetName()] = append(spansByName[s.GetName()], s)
		}
	}
	return spansByName
}

// A cold call and an async call with two attempts must each join their caller's trace. The trace context that
// the function receives must refer to an exported span.
func TestTraceContextPropagatesToFunction(t *testing.T) {
	parallelAfterSharedCluster(t)
	traces := &spanCollector{}
	server := httptest.NewServer(traces)
	defer server.Close()
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"OTEL_EXPORTER_OTLP_ENDPOINT=" + server.URL, "OTEL_BSP_SCHEDULE_DELAY=100"},
		Functions: rec.FunctionsYAML(harness.Function{
			Name: "traced",
			Annotations: map[string]string{
				"Configuration": `{"DefaultAsync":{"TimeoutRetries":[0],"HttpStatusRetries":[500]}}`,
			},
		}),
	})
	const coldTraceID, asyncTraceID = "0af7651916cd43dd8448eb211c80319c", "1af7651916cd43dd8448eb211c80319c"
	const callerSpanID = "b7ad6b7169203331"
	traceHeader := func(id string) http.Header {
		return http.Header{"Traceparent": {"00-" + id + "-" + callerSpanID + "-01"}, "Tracestate": {"a=b"}}
	}
	status, body, err := c.Do(0, http.MethodGet, "/function/traced/cold", traceHeader(coldTraceID), nil)
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
		t.Fatal(err)
	}
	status, body, err = c.Do(0, http.MethodPost, "/async-function/traced/async?first=500&key=once",
		traceHeader(asyncTraceID), nil)
	if err := harness.CheckStatus(status, 202, body, err); err != nil {
		t.Fatal(err)
	}
	c.Eventually(10*time.Second, "all spans are exported", func() error {
		coldSpans, asyncSpans := traces.spansOfTrace(coldTraceID), traces.spansOfTrace(asyncTraceID)
		if len(coldSpans["call traced"]) != 1 || len(coldSpans["start"]) != 1 || len(asyncSpans["call traced"]) != 1 ||
			len(asyncSpans["try traced"]) != 2 {
			return fmt.Errorf("cold %v, async %v", coldSpans, asyncSpans)
		}
		return nil
	})
	traceIDBySpanID := map[string]string{} // the spans that may be the function's parent
	for _, id := range []string{coldTraceID, asyncTraceID} {
		spans := traces.spansOfTrace(id)
		call := spans["call traced"][0]
		if got := hex.EncodeToString(call.GetParentSpanId()); got != callerSpanID {
			t.Errorf("the call's span has the parent %s", got)
		}
		if id == coldTraceID {
			traceIDBySpanID[hex.EncodeToString(call.GetSpanId())] = id
		}
		for name, children := range spans {
			for _, child := range children {
				if name != "call traced" && string(child.GetParentSpanId()) != string(call.GetSpanId()) {
					t.Errorf("%s is not a child of the call's span", name)
				}
			}
		}
		for _, attempt := range spans["try traced"] {
			traceIDBySpanID[hex.EncodeToString(attempt.GetSpanId())] = id
		}
	}
	referencedSpanIDs := map[string]bool{}
	for _, r := range rec.Requests(t, "traced") {
		fields := strings.Split(r.Header.Get("Traceparent"), "-")
		if len(fields) != 4 || traceIDBySpanID[fields[2]] != fields[1] || r.Header.Get("Tracestate") != "a=b" {
			t.Errorf("%s received Traceparent %q and Tracestate %q, want an exported span as the parent, and a=b",
				r.URI, r.Header.Get("Traceparent"), r.Header.Get("Tracestate"))
			continue
		}
		referencedSpanIDs[fields[2]] = true
	}
	if len(referencedSpanIDs) != len(traceIDBySpanID) {
		t.Errorf("the function saw %d of %d parent spans", len(referencedSpanIDs), len(traceIDBySpanID))
	}
}
