package proxy

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReasonBytes caps the explanation that internal callers get for an invalid response, which may quote that
// response.
const maxReasonBytes = 300

// mayHaveRun tells a caller what can have become of a request that was sent and got no response.
const mayHaveRun = "The function may have run. An idempotent request without a body, such as a GET, is retried and " +
	"may have run more than once. No other request is retried."

// callerDisconnected reports whether the HTTP client has disconnected. A canceled request context does not
// prove that: net/http also cancels it when the read deadline of a slow body expires, before the goroutine
// that reads the body has recorded the cause. This method therefore waits for that goroutine first.
func (x *exchange) callerDisconnected() bool {
	if x.inbound.Context().Err() == nil && !x.disconnectWatch.Disconnected() {
		return false
	}
	if x.body != nil {
		x.waitForBodyReader(bodyDrainTimeout)
	}
	return !x.bodyTooSlow.Load()
}

// DialTimeoutProblem returns the problem to report when the ready replicas of f accepted no connection in time.
// They count as busy if this edge has connected to one of them before, and as unreachable otherwise.
func DialTimeoutProblem(f *replica.Function) problem.Problem {
	functionName := f.Name()
	if f.NeverReached() {
		return problem.Problem{
			Status: http.StatusServiceUnavailable,
			Type:   "urn:slimfaas:unreachable",
			Title:  "Function unreachable",
			Detail: "No ready replica of " + functionName +
				" has ever accepted a connection from this edge; nothing was sent.",
			Advice:     "Check that no network policy or firewall blocks traffic from the edges to the function's port.",
			RetryAfter: time.Second,
		}
	}
	return problem.Problem{
		Status: http.StatusServiceUnavailable,
		Type:   problem.TypeFull,
		Title:  "Function busy",
		Detail: "No ready replica of " + functionName + " accepted the connection in time, so the request was not sent.",
		Advice: "The replicas get more concurrent requests than they can handle. Set " +
			"SlimFaas/NumberParallelRequestPerPodSync to the number that one replica can handle, such as \"1\", so that " +
			"other requests wait in order.",
		RetryAfter: time.Second,
	}
}

func (x *exchange) tooLargeProblem(err *http.MaxBytesError) problem.Problem {
	return storedrequest.SyncLimit(x.lease.Function.Spec().MaxBodySize, err.Limit).TooLargeProblem()
}

// h2cAdvice names the setting for a server that cannot read HTTP/1.1. It is empty if that would not change the call.
func (x *exchange) h2cAdvice() string {
	if x.lease.SpeaksH2C() || x.lease.IsWorker() || x.lease.UsesSecondaryPort() || x.replay != nil {
		return ""
	}
	return "If the function speaks only HTTP/2, set HttpTransport.Protocol of SlimFaas/Configuration to H2c."
}

// writeError sends the caller a problem response for a call that got no response from its function. Nothing
// must have been written to w yet.
func (f *Forwarder) writeError(w http.ResponseWriter, x *exchange, err error) {
	if x.callerDisconnected() {
		panic(http.ErrAbortHandler) // the caller has gone
	}
	var tooLargeErr *http.MaxBytesError
	replicaFailed := false
	p := problem.Problem{
		Type:   "urn:slimfaas:bad-gateway",
		Title:  "Function closed the connection",
		Status: http.StatusBadGateway,
		Detail: "The connection to the replica closed before the response headers arrived. " + mayHaveRun,
	}
	switch {
	case errors.As(err, &tooLargeErr):
		p = x.tooLargeProblem(tooLargeErr)
	case x.bodyTooSlow.Load():
		storedrequest.SkipRestOfBody(w, x.inbound)
		p = problem.Problem{
			Type:   "urn:slimfaas:body-too-slow",
			Title:  "Request body too slow",
			Status: http.StatusRequestTimeout,
			Detail: "The request body stalled for " + userinput.FormatDuration(x.callerIdleTimeout) +
				" (SlimFaas/CallerIdleTimeout, EDGE_CALLER_IDLE_TIMEOUT) or arrived at less than 512 bytes per second. " +
				"The function received an incomplete request.",
		}
	case x.bodyUnreadable.Load():
		storedrequest.SkipRestOfBody(w, x.inbound)
		p = problem.Problem{
			Type:   "urn:slimfaas:bad-request",
			Title:  "Invalid request body",
			Status: http.StatusBadRequest,
			Detail: "The request body was truncated, or its chunks or trailers are malformed. A chunk's size line must " +
				"have no blanks before a semicolon. The function received an incomplete request.",
		}
	case errors.Is(err, errHeaderTimeout):
		replicaFailed = true
		p = problem.Problem{
			Type:   "urn:slimfaas:timeout",
			Title:  "Function timed out",
			Status: http.StatusGatewayTimeout,
			Detail: "The function sent no response headers within " + userinput.FormatDuration(x.HeaderTimeout) + ".",
			Advice: "To allow more time, raise DefaultSync.HttpTimeout of SlimFaas/Configuration.",
		}
	case errors.Is(err, errRefused):
		p.Title = "Function refused the call"
		p.Detail = "The replica refused the call without processing it (GOAWAY or REFUSED_STREAM), either repeatedly or " +
			"after more than 64 KiB of the request had been sent."
		p.Advice = "Retry the call."
	case errors.Is(err, errAcceptTimeout):
		p = DialTimeoutProblem(x.lease.Function)
	case errors.Is(err, replica.ErrForbiddenTarget):
		p.Title = "Replica port not allowed"
		p.Detail = "This port leads to a port of SlimFaas itself, or to a replica " +
			"that has no address of its own, so the request was not sent."
		p.Advice = "Check the replica port in SlimFaas/Listen."
	case errors.Is(err, errAllRefused):
		p = problem.Problem{
			RetryAfter: time.Second,
			Type:       "urn:slimfaas:unreachable",
			Title:      "No replica accepted the connection",
			Status:     http.StatusServiceUnavailable,
			Detail:     "Every ready replica refused the connection or did not accept it in time, so the request was not sent.",
			Advice:     wire.Suggester{}.Command("explain", x.lease.Function.Name()) + " shows the state of the replicas.",
		}
		p.Advice = strings.TrimSpace(x.lease.Function.Diagnosis(x.Caller) + " " + p.Advice)
	case errors.Is(err, upstream.ErrNotHTTP2):
		p.Title = "Invalid response from function"
		p.Detail = "The function does not speak HTTP/2."
		p.Advice = "Remove HttpTransport.Protocol from SlimFaas/Configuration, or set SlimFaas/Port to its h2c port."
	case errors.Is(err, upstream.ErrInvalidResponse): // not held against the replica: one bad request may cause this
		p.Title = "Invalid response from function"
		p.Detail = "The function ran, but its response is not valid HTTP and cannot be forwarded."
		p.Advice = x.h2cAdvice()
		if x.Caller != nil && x.Caller.May(access.SeeFailures) {
			text := printable.String(err.Error())
			p.Detail += " " + truncate.ValidPrefix(text, maxReasonBytes)
		}
	default:
		replicaFailed = true
		if notice := x.lease.StopNotice(x.inbound.Context()); notice != "" {
			p.Detail = notice + ". " + mayHaveRun
		} else {
			p.Advice = strings.TrimSpace("Check the function's logs. " + x.h2cAdvice())
		}
	}
	if replicaFailed {
		x.lease.MarkFailed()
	}
	f.log.Info("no response from function", "fn", x.lease.Function.Name(), "replica", x.lease.Name,
		"status", p.Status, "err", err)
	if x.AddOutput != nil && p.Status >= http.StatusInternalServerError {
		p = x.AddOutput(p)
	}
	problem.Write(w, p)
}
