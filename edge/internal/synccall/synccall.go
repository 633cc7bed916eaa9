// Package synccall implements synchronous (sync) calls, in which the caller waits for the function's response. It
// picks a replica, waking the function first if necessary, and streams the request and the response through
// package proxy. If no replica becomes ready in time, the caller gets an error, a waiting page (for
// browsers), or has the call enqueued (Prefer: respond-async).
//
// A non-waking request is one that matches SlimFaas/NoWakePaths or SlimFaas/NoWakeUserAgents. It neither
// wakes the function nor keeps it awake.
//
// Package app registers the route, and requests arrive here already authorized.
//
// For 5 seconds after a cold start, the waiting page also replaces the function's 404 and 5xx responses.
package synccall

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/timescale"
)

// defaultTimeout applies to functions that do not set DefaultSync.HttpTimeout.
const defaultTimeout = 120 * time.Second

// Handler serves sync calls.
type Handler struct {
	Waker     *wake.Waker
	Forwarder *proxy.Forwarder
	// UpgradeSlots limits the open upgraded connections (WebSocket and the like) and TCP connections.
	UpgradeSlots *quota.Pool
	// EnqueueAsync submits the request as an async call.
	EnqueueAsync httpapi.Handler
	// WaitingPage is shown to browsers while a function starts.
	WaitingPage WaitingPage
	// Output, if not nil, adds the function's last output to the waiting page and to errors.
	Output *OutputReader
}

// Serve makes a sync call. It is an httpapi.Handler.
func (h *Handler) Serve(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	if r.Header["Upgrade"] != nil {
		if !h.acquireUpgradeSlot(w, info) {
			return
		}
		defer h.UpgradeSlots.Release(info.QuotaKey(), 1)
	}
	defer proxy.AwaitHandshakeTurn(r, info.Function, info.Caller.ViaProxy())()
	timeout := callTimeout(info.Function.Spec())
	if !shouldWake(r, info) {
		h.serveWithoutWake(w, r, info, timeout)
		return
	}
	noteCall(r, info)
	h.serveAndWake(w, r, info, waitPolicyFor(r, info, timeout))
}

// TryBeginCall is the non-blocking counterpart of Serve. It is for package eventloop, which proxies simple
// requests without a goroutine per connection. If a replica is available now and the response can be relayed
// unchanged, it returns a call that has reserved (leased) that replica. Otherwise it returns false, and the
// request must go to Serve.
func (h *Handler) TryBeginCall(r *http.Request, info *httpapi.RequestInfo) (proxy.Call, bool) {
	policy := waitPolicyFor(r, info, callTimeout(info.Function.Spec()))
	if r.Header["Upgrade"] != nil || !shouldWake(r, info) || policy.showWaitingPage || info.Function.Spec().H2C {
		return proxy.Call{}, false
	}
	var lease *replica.Lease
	var ok bool
	sessionAffinity := parseAffinity(r, info)
	if sessionAffinity == nil {
		lease, ok = wake.TryAcquire(info.Function)
	} else {
		// A timeout of 0 means that leaseReplica does not wait.
		lease, ok = sessionAffinity.leaseReplica(r.Context(), info, 0)
	}
	if !ok {
		return proxy.Call{}, false
	}
	if lease.UsePort(info.Port) != nil {
		lease.End()
		return proxy.Call{}, false
	}
	noteCall(r, info)
	return newProxyCall(r, info, info.ReceivedAt, lease, policy.callTimeout, sessionAffinity), true
}

// ContinueCall finishes a call that TryBeginCall started, on a goroutine that may block.
func (h *Handler) ContinueCall(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, call proxy.Call,
) {
	h.forwardWithFailover(w, r, info, loadreport.Sync, call)
}

// shouldWake reports whether a request wakes its function and keeps it awake.
func shouldWake(r *http.Request, info *httpapi.RequestInfo) bool {
	methodOrWebSocket := r.Method
	if r.Header["Upgrade"] != nil {
		methodOrWebSocket = function.KindWebSocket
	}
	userAgent := ""
	if userAgents := r.Header["User-Agent"]; len(userAgents) > 0 {
		userAgent = userAgents[0]
	}
	spec := info.Function.Spec()
	return spec.Wakes(methodOrWebSocket, info.Subpath, userAgent) && !spec.HasNoWakeHeader(r.Header)
}

// noteCall remembers a request that wakes its function or keeps it awake, for `slimfaas explain`.
//
// It is not inlined, for the same reason as callTimeout.
//
//go:noinline
func noteCall(r *http.Request, info *httpapi.RequestInfo) {
	info.Function.NoteCall(replica.Call{
		Kind:    function.ActivityRequest,
		At:      info.ReceivedAt,
		Client:  info.Caller.Addr,
		Request: r,
		Path:    info.Subpath,
	})
}

// callTimeout returns the function's timeout. It applies to the wait for a replica, and then again to the
// wait for the response header.
//
// It is not inlined, because its copy of spec would stay on the stack for as long as the call is open.
//
//go:noinline
func callTimeout(spec *function.Specification) time.Duration {
	if seconds := spec.Configuration.DefaultSync.HttpTimeout; seconds > 0 && spec.HasExplicitSyncTimeout() {
		return time.Duration(seconds) * time.Second
	}
	return timescale.Of(defaultTimeout)
}

// waitPolicy describes how long a call waits for a replica, and what the caller gets if none becomes ready.
type waitPolicy struct {
	callTimeout     time.Duration // the function's timeout
	maxWait         time.Duration // how long this call waits for a replica
	hasPreferWait   bool          // maxWait comes from Prefer: wait
	respondAsync    bool          // enqueue the call if the wait expires
	showWaitingPage bool          // show the waiting page if the wait expires
}

// edgePreferences returns the preferences that the edge applies to a sync call. There are none if the function
// handles the Prefer header itself.
func edgePreferences(r *http.Request, info *httpapi.RequestInfo) httpapi.Preferences {
	if info.Function.Spec().ForwardPrefer {
		return httpapi.Preferences{}
	}
	prefer := httpapi.ParsePreferences(r.Header["Prefer"])
	prefer.RespondAsync = prefer.RespondAsync && mayRespondAsync(r)
	return prefer
}

func waitPolicyFor(r *http.Request, info *httpapi.RequestInfo, timeout time.Duration) waitPolicy {
	prefer := edgePreferences(r, info)
	policy := waitPolicy{
		callTimeout:     timeout,
		maxWait:         timeout,
		respondAsync:    prefer.RespondAsync,
		showWaitingPage: info.Function.Spec().WaitingPage && wantsWaitingPage(r),
	}
	switch {
	case prefer.HasWait:
		policy.maxWait, policy.hasPreferWait = preferredWait(prefer, timeout), true
	case prefer.RespondAsync:
		policy.maxWait = 0
	case policy.showWaitingPage:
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
func (h *Handler) serveAndWake(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, policy waitPolicy) {
	if policy.showWaitingPage {
		w = &startupErrorWriter{
			ResponseWriter:   w,
			function:         info.Function,
			writeWaitingPage: func(w http.ResponseWriter) { h.writeWaitingPage(w, info) },
		}
	}
	sessionAffinity := parseAffinity(r, info)
	if lease, ok := sessionAffinity.leaseReplica(r.Context(), info, policy.maxWait); ok {
		h.forwardCall(w, r, info, lease, loadreport.Sync, policy.callTimeout, sessionAffinity)
		return
	}
	lease, waitTimes, err := h.acquire(r, info, policy)
	if err != nil {
		h.handleNoReplica(w, r, info, policy, err)
		return
	}
	if waitTimes != (replica.WaitTimes{}) {
		w.Header().Set("Server-Timing", waitTimes.ServerTiming())
	}
	h.forwardCall(w, r, info, lease, loadreport.Sync, policy.callTimeout, sessionAffinity)
}

// acquire leases any replica that takes the request, and waits for one as long as the policy says.
func (h *Handler) acquire(
	r *http.Request, info *httpapi.RequestInfo, policy waitPolicy,
) (*replica.Lease, replica.WaitTimes, error) {
	if lease, ok := wake.TryAcquire(info.Function); ok { // first, in case a drain begins just now
		return lease, replica.WaitTimes{}, nil
	}
	startedAt := time.Now()
	lease, waitTimes, err := h.awaitReplica(r, info, policy)
	if err == nil || policy.maxWait > 0 { // a caller that asked not to wait has no wait that could fail
		traceWait(r.Context(), startedAt, waitTimes, err)
	}
	return lease, waitTimes, err
}

// traceWait adds a wait that ends now to the call's trace: its phases if it got a replica, and otherwise its error.
func traceWait(ctx context.Context, startedAt time.Time, waitTimes replica.WaitTimes, err error) {
	switch {
	case err != nil:
		tracing.RecordFailedWait(ctx, startedAt, err)
	case waitTimes != (replica.WaitTimes{}):
		tracing.RecordWait(ctx,
			tracing.Phase{Name: "wake", Duration: waitTimes.Wake},
			tracing.Phase{Name: "start", Duration: waitTimes.Start},
			tracing.Phase{Name: "probe", Duration: waitTimes.Probe})
	}
}

// awaitReplica is the part of acquire for a function that has no free replica.
func (h *Handler) awaitReplica(
	r *http.Request, info *httpapi.RequestInfo, policy waitPolicy,
) (*replica.Lease, replica.WaitTimes, error) {
	if isFromGroupHolder(r.Context(), info.Function, info.Caller.Addr, connOf(r)) {
		return nil, replica.WaitTimes{}, replica.ErrCallerHoldsGroup
	}
	if info.Function.TakesNested() && !opensConnection(r) {
		return h.Waker.AcquireNested(r.Context(), info.Function, wake.DrainCall{
			Caller:          info.QuotaKey(),
			Origin:          nestedOrigin(r, info),
			CallTimeout:     policy.callTimeout,
			IgnoreCrashLoop: policy.hasPreferWait,
		}, policy.maxWait)
	}
	if policy.hasPreferWait {
		return h.Waker.AcquireDespiteCrashLoop(r.Context(), info.Function, info.QuotaKey(), policy.maxWait)
	}
	return h.Waker.Acquire(r.Context(), info.Function, info.QuotaKey(), policy.maxWait)
}

// handleNoReplica responds to a call that could not acquire a replica: it enqueues the call, shows the
// waiting page, or reports the error.
func (h *Handler) handleNoReplica(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, policy waitPolicy, err error,
) {
	isCrashLooping := errors.Is(err, replica.ErrCrashLoop)
	isNotReady := isCrashLooping || errors.Is(err, replica.ErrWaitTimeout) || errors.Is(err, replica.ErrCallerHoldsGroup)
	if policy.respondAsync &&
		(isNotReady || errors.Is(err, replica.ErrTooManyPending) || isKeptDown(err)) {
		// The edge has applied the preference, so the function must not see it. Otherwise the function might
		// respond with 202 and a location that its caller never learns.
		r.Header.Del("Prefer")
		w.Header().Set("Preference-Applied", "respond-async")
		// ExpectedUnavailable marks the unavailability as normal operation, not as a failure.
		info.ExpectedUnavailable = true
		h.EnqueueAsync(w, r, info)
		return
	}
	gaveUpBeforeTimeout := isNotReady && (isCrashLooping || policy.maxWait < policy.callTimeout)
	if gaveUpBeforeTimeout {
		info.ExpectedUnavailable = !isCrashLooping && len(info.Function.UsableReplicas()) == 0
		h.Waker.Wake(info.Function) // keep starting the function, because the caller will retry
	}
	if policy.showWaitingPage && (gaveUpBeforeTimeout || errors.Is(err, replica.ErrInvalidConfig)) {
		h.writeWaitingPage(w, info)
		return
	}
	if isNotReady && mayDeferEventSource(r) && awaitsGroup(info.Function) {
		deferEventSource(w, r)
		return
	}
	h.writeNoReplicaError(w, info, policy.maxWait, err)
}

func (h *Handler) writeWaitingPage(w http.ResponseWriter, info *httpapi.RequestInfo) {
	info.ExpectedUnavailable = true
	page := h.WaitingPage
	page.output = h.Output.read(info)
	page.dashboardLink = info.DashboardLink()
	page.write(w, info.Function, h.Waker.TypicalStartDuration(info.Function), &info.Caller)
}

// ServeAwaitReady responds with 204 once a replica of the function is ready, or with an error if wait expires
// first.
func (h *Handler) ServeAwaitReady(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, wait time.Duration,
) {
	if len(info.Function.UsableReplicas()) == 0 {
		if isFromGroupHolder(r.Context(), info.Function, info.Caller.Addr, connOf(r)) {
			h.writeNoReplicaError(w, info, 0, replica.ErrCallerHoldsGroup)
			return
		}
		lease, _, err := h.Waker.AcquireDespiteCrashLoop(r.Context(), info.Function, info.QuotaKey(), wait)
		if err == nil {
			lease.End()
		} else if errors.Is(err, replica.ErrUnreachable) {
			err = h.Waker.AwaitReportedReady(r.Context(), info.Function, info.QuotaKey(), wait)
		}
		if err != nil && len(info.Function.UsableReplicas()) == 0 { // with a ready replica, an error means that it is busy
			h.writeNoReplicaError(w, info, wait, err)
			return
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

// acquireUpgradeSlot takes a slot for an upgraded connection, or refuses the request and returns false. These
// connections are limited because they last as long as their callers like.
func (h *Handler) acquireUpgradeSlot(w http.ResponseWriter, info *httpapi.RequestInfo) bool {
	switch err := h.UpgradeSlots.Take(info.QuotaKey(), 1); {
	case err == nil:
		return true
	case errors.Is(err, quota.ErrCallerLimit):
		httpapi.RefuseOverQuota(w, "upgraded connections (WebSocket)")
	default:
		problem.Write(w, problem.Problem{
			Status:     http.StatusServiceUnavailable,
			Type:       problem.TypeFull,
			Title:      "Too many upgraded connections",
			RetryAfter: 5 * time.Second,
			Detail: "This edge has reached its limit of upgraded connections, such as WebSockets (EDGE_MAX_UPGRADED). " +
				"Retry later.",
		})
	}
	return false
}

// serveWithoutWake serves a non-waking request: one that is proxied only if a replica is already running.
func (h *Handler) serveWithoutWake(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, timeout time.Duration,
) {
	kind := loadreport.NonWaking
	if r.Header["Upgrade"] == nil && info.Function.Spec().IsHealthCheck(r.Method, info.Subpath) {
		kind = loadreport.HealthCheck
	}
	isWarmingUp := info.Function.IsWarmingUp() // read first, because it may end right after it has refused the lease
	lease, ok := tryLeaseWithoutWake(r, info, kind)
	if !ok && kind == loadreport.NonWaking && isReadyWithConcurrencyLimit(info.Function) {
		lease, ok = awaitSlot(r, info)
	}
	if !ok && isWarmingUp {
		lease, ok = h.awaitFreeReplica(r.Context(), info.Function, kind)
	}
	if !ok {
		lease, ok = info.Function.TryLeaseNested(nestedOrigin(r, info))
	}
	if !ok && mayDeferEventSource(r) && keepsReconnecting(info) {
		deferEventSource(w, r)
		return
	}
	if !ok && info.Function.PausedBy() != "" {
		// The 0 is the time spent waiting.
		h.writeNoReplicaError(w, info, 0, replica.ErrPaused)
		return
	}
	if !ok && info.Function.HasFullAcceptBacklog() {
		lease, ok = h.awaitFreeReplica(r.Context(), info.Function, kind)
		if !ok {
			problem.Write(w, proxy.DialTimeoutProblem(info.Function))
			return
		}
	}
	if !ok && isReadyWithConcurrencyLimit(info.Function) {
		problem.Write(w, concurrencyLimitProblem(info.Function))
		return
	}
	if !ok {
		info.ExpectedUnavailable = true
		writeAsleepResponse(w, r, info)
		return
	}
	h.forwardCall(w, r, info, lease, kind, timeout, nil) // no session affinity
}

// forwardCall proxies the request, starting with the replica of firstLease.
func (h *Handler) forwardCall(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo,
	firstLease *replica.Lease, loadKind loadreport.Kind, timeout time.Duration, sessionAffinity *affinity,
) {
	h.forwardWithFailover(w, r, info, loadKind, newProxyCall(r, info, time.Now(), firstLease, timeout, sessionAffinity))
}

// newProxyCall builds the proxy's description of a call whose first replica is already leased.
func newProxyCall(
	r *http.Request, info *httpapi.RequestInfo, startedAt time.Time, firstLease *replica.Lease, timeout time.Duration,
	sessionAffinity *affinity,
) proxy.Call {
	failoverTimeout := timeout // bounds redials and the wait for another replica
	if prefer := edgePreferences(r, info); prefer.HasWait {
		failoverTimeout = preferredWait(prefer, timeout)
	}
	return proxy.Call{
		Path:                 info.Subpath,
		Query:                info.Query,
		ForceQuery:           info.HasQuery,
		Prefix:               info.ForwardedPrefix(),
		Start:                startedAt,
		InitialLease:         firstLease,
		Port:                 info.Port,
		Client:               info.Caller.Addr,
		FailoverTimeout:      failoverTimeout,
		HeaderTimeout:        timeout,
		LiftBodyLimit:        info.LiftBodyLimit,
		KeepForwardedHeaders: info.Caller.ViaTrustedProxy,
		ViaProxy:             info.Caller.ViaProxy(),
		IsFromRelay:          info.IsFromRelay,
		StreamIdleTimeout:    info.Function.Spec().StreamIdleTimeout,
		OnResponse:           sessionAffinity.responseHook(r, info),
		Caller:               &info.Caller,
		ResponseTruncated:    &info.ResponseAborted,
		Stream:               &info.ResponseStream,
	}
}

// forwardWithFailover proxies a call. If a replica fails before it has received any part of the request, the
// call is retried on another replica.
func (h *Handler) forwardWithFailover(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, loadKind loadreport.Kind, call proxy.Call,
) {
	failoverDeadline := call.Start.Add(call.FailoverTimeout)
	leaseNextReplica := func(wasTried func(*replica.Replica) bool) (*replica.Lease, bool) {
		return info.Function.TryLeaseReplica(loadKind, wasTried)
	}
	call.TryNextLease = leaseNextReplica
	call.WaitForLease = func(backlogFull bool) (*replica.Lease, bool) {
		return h.waitForLease(r.Context(), info.Function, info.QuotaKey(), loadKind, failoverDeadline, backlogFull)
	}
	if h.Output != nil {
		call.AddOutput = func(p problem.Problem) problem.Problem { return h.Output.addTo(p, info) }
	}
	h.Forwarder.Serve(w, r, call)
}

// waitForLease waits for another chance after a call has failed to connect, and returns false if there is none.
// backlogFull reports that the call's own dial timed out. That counts even if other calls have connected since
// and have lifted the replica's dial cap, because the replica was only busy.
func (h *Handler) waitForLease(
	ctx context.Context, f *replica.Function, caller quota.Caller, loadKind loadreport.Kind, deadline time.Time,
	backlogFull bool,
) (*replica.Lease, bool) {
	isBusy := backlogFull || f.HasFullAcceptBacklog()
	if loadKind != loadreport.Sync {
		if !isBusy || !time.Now().Before(deadline) {
			return nil, false
		}
		return h.awaitFreeReplica(ctx, f, loadKind)
	}
	hasUsableReplica := len(f.PendingDependencies()) == 0 && slices.ContainsFunc(f.Replicas(), (*replica.Replica).Usable)
	if hasUsableReplica && (!time.Now().Before(deadline) || (!isBusy && !h.backOffIfRestarting(ctx, f, caller))) {
		return nil, false // all replicas were tried
	}
	// Either the replicas that refused the connection are no longer usable, or a usable replica is busy.
	// In both cases a replica may become available, so wait for one as a new call would.
	startedAt := time.Now()
	lease, waitTimes, err := h.Waker.Acquire(ctx, f, caller, deadline.Sub(startedAt))
	traceWait(ctx, startedAt, waitTimes, err)
	return lease, err == nil
}

const (
	// nonWakingWaitTimeout is how long a non-waking request waits for a busy replica.
	nonWakingWaitTimeout  = 3 * time.Second
	nonWakingPollInterval = 20 * time.Millisecond
	// nonWakingSlotTimeout is how long it waits for a concurrency slot.
	nonWakingSlotTimeout = time.Second
)

// awaitSlot asks the queue for a concurrency slot for a non-waking request, and polls until it can lease a replica.
func awaitSlot(r *http.Request, info *httpapi.RequestInfo) (*replica.Lease, bool) {
	defer info.Function.WantSlot()()
	deadline := time.Now().Add(nonWakingSlotTimeout)
	for time.Now().Before(deadline) && notify.Sleep(r.Context(), nonWakingPollInterval) {
		if lease, ok := tryLeaseWithoutWake(r, info, loadreport.NonWaking); ok {
			return lease, true
		}
	}
	return nil, false
}

// awaitFreeReplica polls until a replica can accept a non-waking request. It gives up once no replica is
// warming up or has a full TCP accept backlog, or after nonWakingWaitTimeout. It does not use the Waker, because
// requests that wait there wake the function.
func (h *Handler) awaitFreeReplica(
	ctx context.Context, f *replica.Function, kind loadreport.Kind,
) (*replica.Lease, bool) {
	deadline := time.Now().Add(nonWakingWaitTimeout)
	for time.Now().Before(deadline) && notify.Sleep(ctx, nonWakingPollInterval) {
		stillBusy := f.HasFullAcceptBacklog() || f.IsWarmingUp()
		if lease, ok := f.TryLeaseReplica(kind, nil); ok || !stillBusy {
			return lease, ok
		}
	}
	return nil, false
}

// reconnectDelay is the delay before retrying replicas that refuse connections.
const reconnectDelay = 100 * time.Millisecond

// backOffIfRestarting sleeps for reconnectDelay if the function's replicas probably refuse connections
// because they are restarting, and reports whether the call should then be tried again. Nothing has been sent
// yet, so the call may wait as if the function were asleep. It returns false at once if no restart is
// expected or too many requests are already pending.
func (h *Handler) backOffIfRestarting(ctx context.Context, f *replica.Function, caller quota.Caller) bool {
	if !f.MayBeRestarting() {
		return false
	}
	release, err := h.Waker.ReservePending(caller)
	if err != nil {
		return false
	}
	defer release()
	return notify.Sleep(ctx, reconnectDelay)
}
