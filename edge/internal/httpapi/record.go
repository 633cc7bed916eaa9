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

// endRequest counts and logs a request, and ends its span. completed is false if the response was aborted.
func (a *API) endRequest(r *http.Request, in *Request, completed bool) {
	a.countRequest(r, in, time.Since(in.Start), completed)
	if a.AccessLog == nil && a.Tracer == nil {
		return
	}
	a.logRequest(r, in, !completed)
	name := ""
	if in.Function != nil {
		name = in.Function.Name()
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	in.span.End(path, name, in.writer.Status, !completed)
}

// countRequest updates the request metrics. Like SlimFaas for .NET, it skips monitoring requests and requests
// that were shed.
func (a *API) countRequest(r *http.Request, in *Request, duration time.Duration, completed bool) {
	if a.Requests == nil || in.wasShed || isMonitoringRoute(in.Family) {
		return
	}
	class := counters.ClassOf(in.writer.Status)
	switch {
	case !completed:
		class = counters.Aborted
	case in.writer.Status != 0:
	case r.Header["Upgrade"] != nil:
		class = counters.Informational // the connection was hijacked
	default:
		class = counters.Successful // net/http answers 200 if a handler writes nothing
	}
	a.Requests.Count(in.Family, r.Method, class, duration)
	if in.Function != nil && in.Family == route.Function {
		in.Function.Calls.Count(counters.Sync, class, duration)
		in.recordOutcome(duration, completed)
	}
}

// isMonitoringRoute reports whether f is /health, /ready or /metrics. Such requests are not logged or
// counted.
func isMonitoringRoute(f route.Family) bool {
	return f == route.Health || f == route.Ready || f == route.Metrics
}

// logRequest writes a request to the access log.
func (a *API) logRequest(r *http.Request, in *Request, aborted bool) {
	if a.AccessLog == nil || isMonitoringRoute(in.Family) {
		return
	}
	e := accesslog.Entry{
		Start: in.Start, Method: r.Method, UserAgent: r.UserAgent(), Status: in.writer.Status, Bytes: in.writer.Bytes,
		Aborted: aborted, Trace: accesslog.TraceID(r.Header.Get("Traceparent")),
	}
	e.Path, _, _ = strings.Cut(r.RequestURI, "?")
	if in.Caller.Addr.IsValid() {
		e.Caller = in.Caller.Addr.String()
	}
	if in.Function != nil {
		e.Function = in.Function.Name()
	}
	a.AccessLog.Write(e)
}

// abandonedCallThreshold is how long a caller must have waited for its disconnect to count as a failed call.
// A caller that disconnects earlier is assumed to have lost interest.
const abandonedCallThreshold = 4 * time.Second

// recordOutcome records the result of a sync call for the detection of health issues. completed is false if
// the response was aborted. Status 0 stands for a missing or incomplete response.
func (in *Request) recordOutcome(duration time.Duration, completed bool) {
	outcomes := &in.Function.Outcomes
	switch {
	case in.ExpectedUnavailable:
	case in.ResponseAborted:
		outcomes.Record(0)
	case completed || in.writer.Status != 0: // a caller that leaves a stream or WebSocket did get a response
		outcomes.Record(cmp.Or(in.writer.Status, http.StatusOK))
	case duration > abandonedCallThreshold:
		outcomes.Record(0)
	}
}
