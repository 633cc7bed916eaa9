package synccall

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxRetryAfter caps the Retry-After header. Its value is estimated from the duration of the function's
// earlier starts, which may be far too long.
const maxRetryAfter = time.Minute

// crashRetryAfter is the Retry-After for a function in a crash loop, whose restarts are about 30 seconds
// apart.
const crashRetryAfter = 30 * time.Second

// writeNoReplicaError writes the error response for a call that got no replica after waiting for
// waitDuration.
func (h *Handler) writeNoReplicaError(
	w http.ResponseWriter, info *httpapi.RequestInfo, waitDuration time.Duration, err error,
) {
	f := info.Function
	p := problem.Problem{Status: http.StatusServiceUnavailable, Type: problem.TypeNoReplica, Title: "No replica ready"}
	remainingStartTime, hasEstimate := h.Waker.EstimateRemaining(f)
	retryAfter := func(fallback time.Duration) time.Duration {
		if hasEstimate {
			return min(max(remainingStartTime, time.Second), maxRetryAfter)
		}
		return fallback
	}
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		panic(http.ErrAbortHandler) // the caller disconnected, or the shutdown timed out
	case errors.Is(err, replica.ErrFunctionRemoved) && info.RoutedByHost && f.HasLeftVacantHost():
		info.ExpectedUnavailable = true
		p = httpapi.VacantHostProblem()
	case errors.Is(err, replica.ErrFunctionRemoved):
		httpapi.Refuse(w, validate.NotFound())
		return
	case errors.Is(err, quota.ErrCallerLimit):
		httpapi.RefuseOverQuota(w, "requests waiting for a replica")
		return
	case errors.Is(err, replica.ErrTooManyPending):
		p.Type, p.Title, p.RetryAfter = problem.TypeFull, "Too many pending requests", retryAfter(time.Second)
		p.Detail = "Too many requests are waiting for a replica of " + f.Name() + " (EDGE_PARKED_PER_FUNCTION, " +
			"EDGE_PARKED_TOTAL). Retry later."
	case errors.Is(err, replica.ErrPaused):
		info.ExpectedUnavailable = true
		p = httpapi.PausedProblem(f, info)
	case errors.Is(err, replica.ErrStopped):
		info.ExpectedUnavailable = true
		p = httpapi.StoppedProblem(f, info)
	case errors.Is(err, replica.ErrInvalidConfig):
		p.Type, p.Title = "urn:slimfaas:broken-function", "Invalid function configuration"
		p.Detail = f.Name() + " cannot start because its configuration is invalid. " + info.ExplainCommand(f.Name()) +
			" lists each problem and how to fix it."
		if path := f.Record().GetMissingPath(); path != "" {
			subject := "a path that it mounts"
			if info.Caller.May(access.SeeFailures) {
				subject = "the path " + path
			}
			p.Detail = f.Name() + " is not started, because " + subject + " is missing. " +
				"Its owner can mount the disk, or run `docker compose up -d` to start it without its data."
		}
	case errors.Is(err, replica.ErrUnreachable):
		p = httpapi.UnreachableProblem(f, info)
	case errors.Is(err, replica.ErrProjectStopping):
		info.ExpectedUnavailable = true
		p.Type, p.Title = "urn:slimfaas:broken-function", "Function is unreachable"
		p.Detail = f.Name() + " cannot be called, because its project is stopping. Async calls are kept for its next start."
	case errors.Is(err, replica.ErrCrashLoop):
		p.Title = "Function fails to start"
		p.RetryAfter = crashRetryAfter
		p.Detail = f.Name() + " crashed or timed out on each of its recent starts."
		p.Advice = f.Diagnosis(&info.Caller) + " SlimFaas keeps restarting it"
		if !f.Spec().ForwardPrefer {
			p.Advice += "; send Prefer: wait=60 to wait for the next attempt"
		}
		p.Advice = strings.TrimSpace(p.Advice + ". " + info.ExplainCommand(f.Name()) + " shows the reason.")
		p = h.Output.addTo(p, info)
	case errors.Is(err, replica.ErrCallerHoldsGroup):
		p.Title = "Caller holds the exclusive group"
		p.Detail = f.Name() + " can respond only after the calling function has stopped, because that holds the " +
			"exclusive group. Use /async-function/" + f.Name() + " without waiting for the result, or remove the caller's " +
			"SlimFaas/ExclusiveGroup."
	case isReadyWithConcurrencyLimit(f):
		p = concurrencyLimitProblem(f)
	case f.HasFullAcceptBacklog():
		p = proxy.DialTimeoutProblem(f)
	default:
		p.RetryAfter = retryAfter(5 * time.Second)
		h.Waker.ExpectRetry(f, p.RetryAfter)
		timeoutSource := "DefaultSync.HttpTimeout of SlimFaas/Configuration"
		if info.Family == route.WakeFunction {
			timeoutSource = "?wait="
		} else if !f.Spec().ForwardPrefer {
			timeoutSource += ", or Prefer: wait"
		}
		p.Detail = "No replica of " + f.Name() + " was ready within " + userinput.FormatDuration(waitDuration) +
			" (" + timeoutSource + ")."
		p.Advice = f.Diagnosis(&info.Caller)
		if holder := f.GroupHolderFor(info.Caller.May(access.SeeFailures)); holder != "" {
			p.Advice += " It is waiting for its turn in an exclusive group, which " + holder + " holds. If work " +
				"that keeps that member running waits for this call, a longer timeout does not help; make an async call instead."
		}
		if unready := f.PendingDependencies(); len(unready) > 0 && info.Caller.May(access.SeeFailures) {
			p.Detail += " It depends on " + strings.Join(unready, ", ") + " (not ready yet)."
		}
		p.Advice = strings.TrimSpace(p.Advice + " " + info.ExplainCommand(f.Name()) + " shows what it is waiting for.")
		p = h.Output.addTo(p, info)
	}
	problem.Write(w, p)
}

// isKeptDown reports whether err says that somebody keeps the function, or a dependency, from running on purpose.
func isKeptDown(err error) bool {
	return errors.Is(err, replica.ErrPaused) || errors.Is(err, replica.ErrStopped) ||
		errors.Is(err, replica.ErrProjectStopping)
}

// headerAsleep marks a response that the edge sent on behalf of a sleeping function.
const headerAsleep = "SlimFaas-Asleep"

// writeAsleepResponse responds to a request that must not wake its function, when the function has no ready
// replica. If the function is able to start, requests that its annotations identify as uptime monitors get a
// success status. All other requests get 503, so that crawlers and caches do not store this response as the
// function's content, and proxies do not take it for a login.
func writeAsleepResponse(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	f := info.Function
	if f.StoppedBy(time.Now()) != "" {
		problem.Write(w, httpapi.StoppedProblem(f, info))
		return
	}
	// status is the success status for an uptime monitor, or 0 for any other request.
	status := f.Spec().AsleepStatusFor(r.Method, info.Subpath, r.UserAgent())
	title, message := "Function is asleep", " is asleep and starts when it is called.\n"
	if f.Record().GetDesiredReplicas() > 0 {
		title = "Function is not ready yet"
		message = " is starting.\n"
	}
	mayAskForLogin := isForwardAuth(r) && !isVisitorsOwnRequest(r, f)
	if status == 0 || !f.CanStart() || mayAskForLogin {
		detail := "No replica of " + f.Name() + " is ready, and this request does not wake it " +
			"(SlimFaas/NoWakePaths, SlimFaas/NoWakeUserAgents)."
		if status != 0 && mayAskForLogin {
			detail += " With X-Forwarded-Method it may be a proxy's login check, so it gets no success status."
		}
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable,
			Type:   "urn:slimfaas:asleep",
			Title:  title,
			Detail: detail,
		})
		return
	}
	w.Header().Set(headerAsleep, "true")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	if status != http.StatusNoContent && status != http.StatusResetContent {
		_, _ = io.WriteString(w, f.Name()+message) // fails only if the caller is gone
	}
}

// isReadyWithConcurrencyLimit reports whether the function has ready replicas and limits their concurrent calls.
func isReadyWithConcurrencyLimit(f *replica.Function) bool {
	return f.HasSyncLimit() && len(f.UsableReplicas()) > 0
}

func concurrencyLimitProblem(f *replica.Function) problem.Problem {
	return problem.Problem{
		Status: http.StatusServiceUnavailable,
		Type:   problem.TypeFull,
		Title:  "Concurrency limit reached",
		Detail: "The request timed out waiting for a free concurrency slot of " + f.Name() + ". Retry later, or raise " +
			"SlimFaas/NumberParallelRequestSync or SlimFaas/NumberParallelRequestPerPodSync. Slots are assigned by the " +
			"queue's leader, so also check that the queue is available.",
		RetryAfter: time.Second,
	}
}
