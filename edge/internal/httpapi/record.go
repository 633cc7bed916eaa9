package httpapi

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// endRequest counts and logs a request, and ends its tracing span. responseCompleted is false if the response
// was aborted.
func (a *API) endRequest(r *http.Request, info *RequestInfo, responseCompleted bool) {
	a.countRequest(r, info, time.Since(info.ReceivedAt), responseCompleted)
	if a.AccessLog == nil && a.Tracer == nil {
		return
	}
	a.logRequest(r, info, !responseCompleted)
	functionName := ""
	if info.Function != nil {
		functionName = info.Function.Name()
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	info.span.End(path, functionName, info.writer.Status, info.isAborted(responseCompleted))
}

// isAborted reports whether an incomplete response makes the request a failure. An event stream or an upgraded
// connection has no end of its own, so it fails only if the function breaks it.
func (info *RequestInfo) isAborted(responseCompleted bool) bool {
	if responseCompleted {
		return false
	}
	return !info.ResponseStream.IsStanding || info.ResponseStream.IsBroken
}

// countRequest updates the request metrics. Like SlimFaas for .NET, it skips monitoring requests and requests
// that were refused because of CPU overload.
func (a *API) countRequest(r *http.Request, info *RequestInfo, duration time.Duration, responseCompleted bool) {
	if a.RequestCounters == nil || info.wasShed || isMonitoringRoute(info.Family) {
		return
	}
	statusClass := counters.StatusClassOf(info.writer.Status)
	switch {
	case info.isAborted(responseCompleted):
		statusClass = counters.Aborted
	// The handler wrote a status, so statusClass is already right.
	case info.writer.Status != 0:
	case r.Header["Upgrade"] != nil:
		statusClass = counters.Informational // the connection was hijacked
	default:
		statusClass = counters.Successful // net/http answers 200 if a handler writes nothing
	}
	latency := info.ResponseStream.MetricLatency(info.ReceivedAt, duration)
	a.RequestCounters.Record(info.Family, r.Method, statusClass, latency)
	if info.Function != nil && info.Family == route.Function {
		info.Function.Calls.RecordMetric(counters.Sync, statusClass, latency)
		info.addToSummary(statusClass, duration)
		info.recordOutcome(duration, responseCompleted)
	}
}

// addToSummary adds a sync call to its function's counters for the dashboard and the statistics.
func (info *RequestInfo) addToSummary(class counters.StatusClass, duration time.Duration) {
	latency, isLongLived := info.ResponseStream.Latency(info.ReceivedAt, duration)
	if isLongLived && !info.ResponseAborted { // such a stream normally ends when its caller leaves
		class = counters.StatusClassOf(cmp.Or(info.writer.Status, http.StatusSwitchingProtocols))
	}
	info.Function.Calls.RecordSummary(class, latency)
}

// isMonitoringRoute reports whether f is /health, /ready or /metrics. Such requests are not logged or
// counted.
func isMonitoringRoute(f route.Family) bool {
	return f == route.Health || f == route.Ready || f == route.Metrics
}

// logRequest writes a request to the access log.
func (a *API) logRequest(r *http.Request, info *RequestInfo, aborted bool) {
	if a.AccessLog == nil || isMonitoringRoute(info.Family) {
		return
	}
	entry := accesslog.Entry{
		Start:     info.ReceivedAt,
		Method:    r.Method,
		UserAgent: r.UserAgent(),
		Status:    info.writer.Status,
		BodyBytes: info.writer.BodyBytes,
		Aborted:   aborted,
		TraceID:   accesslog.TraceID(r.Header.Get("Traceparent")),
	}
	entry.Path, _, _ = strings.Cut(r.RequestURI, "?")
	if info.Caller.Addr.IsValid() {
		entry.ClientAddr = info.Caller.Addr.String()
	}
	if info.Function != nil {
		entry.Function = info.Function.Name()
	}
	a.AccessLog.Write(entry)
}

// abandonedCallThreshold is how long a caller must have waited for its disconnect to count as a failed call.
// A caller that disconnects earlier is assumed to have lost interest.
const abandonedCallThreshold = 4 * time.Second

// recordOutcome records the status of a sync call, from which package health computes the function's failure
// rate. responseCompleted is false if the response was aborted. A missing or incomplete response is recorded
// as status 0.
func (info *RequestInfo) recordOutcome(duration time.Duration, responseCompleted bool) {
	outcomes := &info.Function.Outcomes
	switch {
	// The edge responded in place of a sleeping or starting function, so there is no outcome to record.
	case info.ExpectedUnavailable:
	case info.ResponseAborted:
		outcomes.Record(0)
	case responseCompleted || info.writer.Status != 0: // a caller that leaves a stream or WebSocket did get a response
		outcomes.Record(cmp.Or(info.writer.Status, http.StatusOK))
	case duration > abandonedCallThreshold:
		outcomes.Record(0)
	}
}
