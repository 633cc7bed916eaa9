// Package call implements sync calls. It picks a replica, waking the function first if necessary, and streams
// the request and the response through package proxy. If no replica becomes ready in time, the caller gets an
// error, a waiting page (for browsers), or has the call enqueued (Prefer: respond-async).
//
// A non-waking request is one that matches SlimFaas/NoWakePaths or SlimFaas/NoWakeUserAgents. It neither
// wakes the function nor keeps it awake.
//
// The route is registered by httpapi.API.HandleSync, and requests arrive here already authorized.
package call

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// defaultTimeout applies to functions that do not set DefaultSync.HttpTimeout.
const defaultTimeout = 120 * time.Second

// Handler serves sync calls.
type Handler struct {
	Waker     *wake.Waker
	Forwarder *proxy.Forwarder
	// Upgraded limits the open upgraded connections (WebSocket and the like).
	Upgraded *quota.Pool
	// Enqueue submits the request as an async call.
	Enqueue httpapi.Handler
	// WaitingPage is shown to browsers while a function starts.
	WaitingPage WaitingPage
}

// Serve makes a sync call. It is an httpapi.Handler.
func (h *Handler) Serve(w http.ResponseWriter, r *http.Request, in *httpapi.Request) {
	if r.Header["Upgrade"] != nil {
		if !h.acquireUpgradeSlot(w, in) {
			return
		}
		defer h.Upgraded.Release(in.QuotaKey(), 1)
	}
	timeout := callTimeout(in.Function.Spec())
	if !shouldWake(r, in) {
		h.serveWithoutWake(w, r, in, timeout)
		return
	}
	h.serveAndWake(w, r, in, waitPolicyFor(r, in, timeout))
}

// TryBegin is the non-blocking counterpart of Serve for the event loop. If a replica is available now and the
// response can be relayed unchanged, it returns a call that holds a lease on that replica. Otherwise it
// returns false, and the request must go to Serve.
func (h *Handler) TryBegin(r *http.Request, in *httpapi.Request) (proxy.Call, bool) {
	policy := waitPolicyFor(r, in, callTimeout(in.Function.Spec()))
	if r.Header["Upgrade"] != nil || !shouldWake(r, in) || policy.showPage {
		return proxy.Call{}, false
	}
	var lease *replica.Lease
	var ok bool
	sticky := parseAffinity(r, in.Function.Spec())
	if sticky == nil {
		lease, ok = wake.TryAcquire(in.Function)
	} else {
		in.MarkModified() // the affinity token may have been removed from the header
		lease, ok = sticky.leaseReplica(r.Context(), in, 0)
	}
	if !ok {
		return proxy.Call{}, false
	}
	return newProxyCall(r, in, in.Start, lease, policy.timeout, sticky), true
}

// Continue finishes a call that TryBegin started, on a goroutine that may block.
func (h *Handler) Continue(w http.ResponseWriter, r *http.Request, in *httpapi.Request, call proxy.Call) {
	h.forwardWithFailover(w, r, in, load.Sync, call)
}

// shouldWake reports whether a request wakes its function and keeps it awake.
func shouldWake(r *http.Request, in *httpapi.Request) bool {
	kind := r.Method
	if r.Header["Upgrade"] != nil {
		kind = function.KindWebSocket
	}
	agent := ""
	if agents := r.Header["User-Agent"]; len(agents) > 0 {
		agent = agents[0]
	}
	return in.Function.Spec().Wakes(kind, in.Rest, agent)
}

// callTimeout returns the function's timeout. It applies to the wait for a replica, and then again to the
// wait for the response header.
func callTimeout(spec *function.Specification) time.Duration {
	if seconds := spec.Configuration.DefaultSync.HttpTimeout; seconds > 0 {
		return time.Duration(seconds) * time.Second
	}
	return defaultTimeout
}

// waitPolicy describes how long a call waits for a replica, and what the caller gets if none becomes ready.
type waitPolicy struct {
	timeout      time.Duration // the function's timeout
	maxWait      time.Duration // how long this call waits for a replica
	explicitWait bool          // maxWait comes from Prefer: wait
	respondAsync bool          // enqueue the call if the wait expires
	showPage     bool          // show the waiting page if the wait expires
}

func waitPolicyFor(r *http.Request, in *httpapi.Request, timeout time.Duration) waitPolicy {
	prefer := httpapi.ParsePreferences(r.Header["Prefer"])
	policy := waitPolicy{
		timeout: timeout, maxWait: timeout, respondAsync: prefer.Async,
		showPage: in.Function.Spec().WaitingPage && httpapi.WantsPage(r),
	}
	switch {
	case prefer.HasWait:
		policy.maxWait, policy.explicitWait = preferredWait(prefer, timeout), true
	case prefer.Async:
		policy.maxWait = 0
	case policy.showPage:
		policy.maxWait = min(timeout, waitingPageDelay)
	}
	return policy
}

// maxPreferredWait caps Prefer: wait, unless the function's timeout is longer.
const maxPreferredWait = time.Minute

// preferredWait returns how long a caller who sent Prefer: wait waits for a replica.
func preferredWait(prefer httpapi.Preferences, timeout time.Duration) time.Duration {
	return min(prefer.Wait, max(timeout, maxPreferredWait))
}

// serveAndWake serves a request that wakes its function and keeps it awake.
func (h *Handler) serveAndWake(w http.ResponseWriter, r *http.Request, in *httpapi.Request, policy waitPolicy) {
	if policy.showPage {
		w = &startupErrorWriter{
			ResponseWriter: w, function: in.Function, writePage: func(w http.ResponseWriter) { h.writeWaitingPage(w, in) },
		}
	}
	sticky := parseAffinity(r, in.Function.Spec())
	if lease, ok := sticky.leaseReplica(r.Context(), in, policy.maxWait); ok {
		h.forwardCall(w, r, in, lease, load.Sync, policy.timeout, sticky)
		return
	}
	acquire := h.Waker.Acquire
	if policy.explicitWait {
		acquire = h.Waker.AcquireDespiteCrashLoop
	}
	lease, waited, err := acquire(r.Context(), in.Function, in.QuotaKey(), policy.maxWait)
	if err != nil {
		h.handleNoReplica(w, r, in, policy, err)
		return
	}
	if waited != (replica.WaitTimes{}) {
		w.Header().Set("Server-Timing", waited.ServerTiming())
		tracing.RecordWait(r.Context(),
			tracing.Phase{Name: "wake", Duration: waited.Wake},
			tracing.Phase{Name: "start", Duration: waited.Start},
			tracing.Phase{Name: "probe", Duration: waited.Probe})
	}
	h.forwardCall(w, r, in, lease, load.Sync, policy.timeout, sticky)
}

// handleNoReplica responds to a call that could not acquire a replica: it enqueues the call, shows the
// waiting page, or reports the error.
func (h *Handler) handleNoReplica(
	w http.ResponseWriter, r *http.Request, in *httpapi.Request, policy waitPolicy, err error,
) {
	crashes := errors.Is(err, replica.ErrCrashLoop)
	notReady := crashes || errors.Is(err, replica.ErrWaitTimeout)
	if policy.respondAsync &&
		(notReady || errors.Is(err, replica.ErrTooManyPending) || errors.Is(err, replica.ErrPaused)) {
		// The edge has applied the preference. A function that saw the header might respond with 202 too,
		// which for an async call would mean that a callback follows.
		r.Header.Del("Prefer")
		w.Header().Set("Preference-Applied", "respond-async")
		in.ExpectedUnavailable = true
		h.Enqueue(w, r, in)
		return
	}
	returnsEarly := notReady && (crashes || policy.maxWait < policy.timeout)
	if returnsEarly {
		in.ExpectedUnavailable = !crashes && len(in.Function.Ready()) == 0
		h.Waker.Wake(in.Function) // keep starting the function, because the caller will retry
	}
	if policy.showPage && (returnsEarly || errors.Is(err, replica.ErrInvalidConfig)) {
		h.writeWaitingPage(w, in)
		return
	}
	h.writeNoReplicaError(w, in, policy.maxWait, err)
}

func (h *Handler) writeWaitingPage(w http.ResponseWriter, in *httpapi.Request) {
	in.ExpectedUnavailable = true
	h.WaitingPage.write(w, in.Function, h.Waker.TypicalStart(in.Function), in.Caller.Internal)
}

// Await responds with 204 once a replica of the function is ready, or with an error if wait expires first.
func (h *Handler) Await(w http.ResponseWriter, r *http.Request, in *httpapi.Request, wait time.Duration) {
	if len(in.Function.Ready()) == 0 {
		lease, _, err := h.Waker.AcquireDespiteCrashLoop(r.Context(), in.Function, in.QuotaKey(), wait)
		if err == nil {
			lease.End()
		} else if len(in.Function.Ready()) == 0 { // otherwise replicas are ready, but all busy
			h.writeNoReplicaError(w, in, wait, err)
			return
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

// acquireUpgradeSlot takes a slot for an upgraded connection, or refuses the request and returns false. These
// connections are limited because they last as long as their callers like.
func (h *Handler) acquireUpgradeSlot(w http.ResponseWriter, in *httpapi.Request) bool {
	switch err := h.Upgraded.Take(in.QuotaKey(), 1); {
	case err == nil:
		return true
	case errors.Is(err, quota.ErrCallerLimit):
		httpapi.RefuseOverQuota(w, "upgraded connections (WebSocket)")
	default:
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: problem.TypeFull, Title: "Too many upgraded connections",
			RetryAfter: 5 * time.Second,
			Detail:     "As many connections are upgraded (WebSocket and the like) as this edge allows (EDGE_MAX_UPGRADED).",
		})
	}
	return false
}

// serveWithoutWake serves a non-waking request.
func (h *Handler) serveWithoutWake(w http.ResponseWriter, r *http.Request, in *httpapi.Request, timeout time.Duration) {
	lease, ok := in.Function.Choose(load.NonWaking, nil)
	if !ok && in.Function.PausedBy() != "" {
		h.writeNoReplicaError(w, in, 0, replica.ErrPaused)
		return
	}
	if !ok && in.Function.HasFullBacklog() {
		lease, ok = h.awaitFreeReplica(r.Context(), in.Function)
		if !ok {
			problem.Write(w, proxy.DialTimedOut(in.Function))
			return
		}
	}
	if !ok && hasConcurrencyLimit(in.Function) {
		problem.Write(w, concurrencyLimitProblem(in.Function))
		return
	}
	if !ok {
		in.ExpectedUnavailable = true
		writeAsleep(w, r, in.Function)
		return
	}
	h.forwardCall(w, r, in, lease, load.NonWaking, timeout, nil)
}

// forwardCall proxies the request, starting with the replica that is leased by first.
func (h *Handler) forwardCall(
	w http.ResponseWriter, r *http.Request, in *httpapi.Request,
	first *replica.Lease, kind load.Kind, timeout time.Duration, sticky *affinity,
) {
	h.forwardWithFailover(w, r, in, kind, newProxyCall(r, in, time.Now(), first, timeout, sticky))
}

// newProxyCall builds the proxy's description of a call whose first replica is already leased.
func newProxyCall(
	r *http.Request, in *httpapi.Request, began time.Time, first *replica.Lease, timeout time.Duration, sticky *affinity,
) proxy.Call {
	retryTimeout := timeout // bounds the wait for another replica, or for a retry
	if prefer := httpapi.ParsePreferences(r.Header["Prefer"]); prefer.HasWait {
		retryTimeout = preferredWait(prefer, timeout)
	}
	return proxy.Call{
		Path: in.Rest, Query: in.Query, ForceQuery: in.HasQuery, Prefix: in.Prefix(),
		Start: began, First: first,
		ConnectTimeout: retryTimeout,
		HeaderTimeout:  timeout,
		KeepForwarded:  in.Caller.ViaProxy,
		StreamIdle:     in.Function.Spec().StreamIdleTimeout,
		OnResponse:     sticky.responseHook(r, in),
		Internal:       in.Caller.Internal,
		Truncated:      &in.ResponseAborted,
	}
}

// forwardWithFailover proxies a call. It fails over to other replicas as long as none has received any of the
// request.
func (h *Handler) forwardWithFailover(
	w http.ResponseWriter, r *http.Request, in *httpapi.Request, kind load.Kind, call proxy.Call,
) {
	began, retryTimeout := call.Start, call.ConnectTimeout
	next := func(tried func(*replica.Replica) bool) (*replica.Lease, bool) { return in.Function.Choose(kind, tried) }
	wait := func() (*replica.Lease, bool) {
		if kind != load.Sync {
			return h.awaitFreeReplica(r.Context(), in.Function)
		}
		usable := len(in.Function.PendingDependencies()) == 0 &&
			slices.ContainsFunc(in.Function.Replicas(), (*replica.Replica).Usable)
		if usable && (time.Since(began) >= retryTimeout ||
			!in.Function.HasFullBacklog() && !h.waitForRestart(r.Context(), in)) {
			return nil, false // all replicas were tried
		}
		// The replicas that refused the connection are gone or were never ready, or a replica is busy. Wait
		// for a replica as a new call would.
		lease, _, err := h.Waker.Acquire(r.Context(), in.Function, in.QuotaKey(), retryTimeout-time.Since(began))
		return lease, err == nil
	}
	call.Next, call.Wait = next, wait
	h.Forwarder.Serve(w, r, call)
}

const (
	// nonWakingTimeout is how long a non-waking request waits for a busy replica.
	nonWakingTimeout      = 3 * time.Second
	nonWakingPollInterval = 20 * time.Millisecond
)

// awaitFreeReplica polls for a replica on behalf of a non-waking request. The request is not counted as
// pending, because pending requests wake the function.
func (h *Handler) awaitFreeReplica(ctx context.Context, f *replica.Function) (*replica.Lease, bool) {
	for began := time.Now(); f.HasFullBacklog() && time.Since(began) < nonWakingTimeout &&
		notify.Pause(ctx, nonWakingPollInterval); {
		if lease, ok := f.Choose(load.NonWaking, nil); ok {
			return lease, true
		}
	}
	return nil, false
}

// reconnectDelay is the delay before retrying replicas that refuse connections.
const reconnectDelay = 100 * time.Millisecond

// waitForRestart waits briefly for a function whose replicas all refuse connections because they are
// restarting. Nothing has been sent yet, so the call may wait as if the function were asleep. It returns
// false if no restart is expected or too many requests are already pending.
func (h *Handler) waitForRestart(ctx context.Context, in *httpapi.Request) bool {
	if !in.Function.MayBeRestarting() {
		return false
	}
	release, err := h.Waker.ReservePending(in.QuotaKey())
	if err != nil {
		return false
	}
	defer release()
	return notify.Pause(ctx, reconnectDelay)
}
