// Package call is the sync call: it finds a replica, at once or after a wake, and streams the request to it and the answer back.
// If the wait gets too long, the caller gets a page, a place in the queue or the reason, as the request prefers.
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
	proxy "github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// defaultPatience holds where a specification has no DefaultSync.HttpTimeout.
const defaultPatience = 120 * time.Second

// Handler answers sync calls.
type Handler struct {
	Waker     *wake.Waker
	Forwarder *proxy.Forwarder
	// Upgraded limits the open upgraded connections (WebSocket and the like).
	Upgraded *quota.Pool
	// Enqueue answers a request as an async call.
	Enqueue httpapi.Handler
	// Page is what people see while a function starts.
	Page WaitingPage
}

// Serve answers /function. It is an httpapi.Handler.
func (c *Handler) Serve(w http.ResponseWriter, r *http.Request, in *httpapi.Request) {
	if r.Header["Upgrade"] != nil {
		if !c.mayUpgrade(w, in) {
			return
		}
		defer c.Upgraded.Give(in.Counted(), 1)
	}
	patience := patienceOf(in.Function.Spec())
	if !wakes(r, in) {
		c.quietly(w, r, in, patience)
		return
	}
	c.wakingly(w, r, in, termsOf(r, in, patience))
}

// AtOnce begins the call that Serve would make, if that call needs no wait and the function's answer goes to the caller
// as it is. The call has the lease of a replica. False: nothing was done, and the request is for Serve.
func (c *Handler) AtOnce(r *http.Request, in *httpapi.Request) (proxy.Call, bool) {
	t := termsOf(r, in, patienceOf(in.Function.Spec()))
	if r.Header["Upgrade"] != nil || !wakes(r, in) || t.page {
		return proxy.Call{}, false
	}
	var lease *replica.Lease
	var ok bool
	stays := affinityOf(r, in.Function.Spec())
	if stays == nil {
		lease, ok = wake.AtOnce(in.Function)
	} else {
		in.Changed() // the mark may have been taken out
		lease, ok = stays.stay(r.Context(), in, 0)
	}
	if !ok {
		return proxy.Call{}, false
	}
	return callOf(r, in, in.Began, lease, t.patience, stays), true
}

// Continue goes on with a call of AtOnce, and waits where that is needed.
func (c *Handler) Continue(w http.ResponseWriter, r *http.Request, in *httpapi.Request, call proxy.Call) {
	c.persist(w, r, in, load.Sync, call)
}

// wakes says whether a request wakes its function, and keeps the function awake.
func wakes(r *http.Request, in *httpapi.Request) bool {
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

// patienceOf returns how long callers wait for a replica, and then again for the head of the
// answer.
func patienceOf(spec *function.Specification) time.Duration {
	if seconds := spec.Configuration.DefaultSync.HttpTimeout; seconds > 0 {
		return time.Duration(seconds) * time.Second
	}
	return defaultPatience
}

// terms say how a call waits for a replica, and what its caller gets if none comes.
type terms struct {
	patience time.Duration // the function's timeout
	wait     time.Duration // how long this caller waits
	insists  bool          // the caller asked for this wait
	async    bool          // the caller prefers enqueueing to waiting
	page     bool          // the caller is a browser, and gets a page that reloads
}

func termsOf(r *http.Request, in *httpapi.Request, patience time.Duration) terms {
	prefer := httpapi.PreferencesOf(r.Header["Prefer"])
	t := terms{patience: patience, wait: patience, async: prefer.Async, page: in.Function.Spec().WaitingPage && httpapi.WantsPage(r)}
	switch {
	case prefer.Limited:
		t.wait, t.insists = preferredWait(prefer, patience), true
	case prefer.Async:
		t.wait = 0
	case t.page:
		t.wait = min(patience, pageAfter)
	}
	return t
}

// longestWait is the longest wait for a replica that a caller may ask for, unless the function
// allows more.
const longestWait = time.Minute

// preferredWait returns how long a caller who sent Prefer: wait waits for a replica.
func preferredWait(prefer httpapi.Preferences, patience time.Duration) time.Duration {
	return min(prefer.Wait, max(patience, longestWait))
}

// wakingly answers a request that wakes its function, and keeps it awake.
func (c *Handler) wakingly(w http.ResponseWriter, r *http.Request, in *httpapi.Request, t terms) {
	if t.page {
		w = &beginning{ResponseWriter: w, function: in.Function, page: func(w http.ResponseWriter) { c.showPage(w, in) }}
	}
	stays := affinityOf(r, in.Function.Spec())
	if lease, ok := stays.stay(r.Context(), in, t.wait); ok {
		c.forward(w, r, in, lease, load.Sync, t.patience, stays)
		return
	}
	acquire := c.Waker.Acquire
	if t.insists {
		acquire = c.Waker.Insist
	}
	lease, waited, err := acquire(r.Context(), in.Function, in.Counted(), t.wait)
	if err != nil {
		c.withoutReplica(w, r, in, t, err)
		return
	}
	if waited != (replica.Waited{}) {
		w.Header().Set("Server-Timing", waited.ServerTiming())
		tracing.Waited(r.Context(),
			tracing.Phase{Name: "wake", Took: waited.Wake},
			tracing.Phase{Name: "start", Took: waited.Start},
			tracing.Phase{Name: "probe", Took: waited.Probe})
	}
	c.forward(w, r, in, lease, load.Sync, t.patience, stays)
}

// withoutReplica answers a call that got no replica: with a place in the queue, the waiting page, or the reason.
func (c *Handler) withoutReplica(w http.ResponseWriter, r *http.Request, in *httpapi.Request, t terms, err error) {
	crashes := errors.Is(err, replica.ErrCrashes)
	late := crashes || errors.Is(err, replica.ErrNotInTime)
	if t.async && (late || errors.Is(err, replica.ErrParkedFull) || errors.Is(err, replica.ErrPaused)) {
		// The edge has honoured the preference. A function that saw the header would answer 202,
		// which promises a callback here.
		r.Header.Del("Prefer")
		w.Header().Set("Preference-Applied", "respond-async")
		in.Excused = true
		c.Enqueue(w, r, in)
		return
	}
	early := late && (crashes || t.wait < t.patience)
	if early {
		in.Excused = !crashes && len(in.Function.Ready()) == 0
		c.Waker.Wake(in.Function) // the start goes on, because the caller will come again
	}
	if t.page && (early || errors.Is(err, replica.ErrBroken)) {
		c.showPage(w, in)
		return
	}
	c.refuse(w, in, t.wait, err)
}

func (c *Handler) showPage(w http.ResponseWriter, in *httpapi.Request) {
	in.Excused = true
	c.Page.write(w, in.Function, c.Waker.Typical(in.Function), in.Caller.Internal)
}

// Await answers 204 when a replica of the function is ready. If wait passes first, Await answers
// with the reason.
func (c *Handler) Await(w http.ResponseWriter, r *http.Request, in *httpapi.Request, wait time.Duration) {
	if len(in.Function.Ready()) == 0 {
		lease, _, err := c.Waker.Insist(r.Context(), in.Function, in.Counted(), wait)
		if err == nil {
			lease.End()
		} else if len(in.Function.Ready()) == 0 { // otherwise replicas are ready, but all busy
			c.refuse(w, in, wait, err)
			return
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

// mayUpgrade takes a place among the upgraded connections, or answers why there is none. Their number is limited because they last as
// long as their callers like.
func (c *Handler) mayUpgrade(w http.ResponseWriter, in *httpapi.Request) bool {
	switch err := c.Upgraded.Take(in.Counted(), 1); {
	case err == nil:
		return true
	case errors.Is(err, quota.ErrShare):
		httpapi.TooMuch(w, "upgraded connections (WebSocket)")
	default:
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: problem.TypeFull, Title: "Too many upgraded connections",
			RetryAfter: 5 * time.Second,
			Detail:     "As many connections are upgraded (WebSocket and the like) as this edge allows (EDGE_MAX_UPGRADED).",
		})
	}
	return false
}

// quietly answers a request that neither wakes the function nor keeps it awake.
func (c *Handler) quietly(w http.ResponseWriter, r *http.Request, in *httpapi.Request, patience time.Duration) {
	lease, ok := in.Function.Choose(load.Quiet, nil)
	if !ok && in.Function.PausedBy() != "" {
		c.refuse(w, in, 0, replica.ErrPaused)
		return
	}
	if !ok && in.Function.Full() {
		if lease, ok = c.awaitPlace(r.Context(), in.Function); !ok {
			problem.Write(w, proxy.DialTimedOut(in.Function))
			return
		}
	}
	if !ok && atLimit(in.Function) {
		problem.Write(w, limitReached(in.Function))
		return
	}
	if !ok {
		in.Excused = true
		asleep(w, r, in.Function)
		return
	}
	c.forward(w, r, in, lease, load.Quiet, patience, nil)
}

// forward sends the request to the first replica.
func (c *Handler) forward(
	w http.ResponseWriter, r *http.Request, in *httpapi.Request,
	first *replica.Lease, kind load.Kind, patience time.Duration, stays *affinity,
) {
	c.persist(w, r, in, kind, callOf(r, in, time.Now(), first, patience, stays))
}

// callOf describes the call of the first replica.
func callOf(
	r *http.Request, in *httpapi.Request, began time.Time, first *replica.Lease, patience time.Duration, stays *affinity,
) proxy.Call {
	within := patience // bounds the wait for another replica, or for a retry
	if prefer := httpapi.PreferencesOf(r.Header["Prefer"]); prefer.Limited {
		within = preferredWait(prefer, patience)
	}
	return proxy.Call{
		Path: in.Rest, Query: in.Query, Mark: in.Mark, Prefix: in.Prefix(),
		Began: began, First: first,
		Patience:      within,
		HeaderTimeout: patience,
		KeepForwarded: in.Caller.ViaProxy,
		StreamIdle:    in.Function.Spec().StreamIdleTimeout,
		Answered:      stays.answered(r, in),
		Internal:      in.Caller.Internal,
		BrokeOff:      &in.BrokeOff,
	}
}

// persist makes a call. Other replicas are tried as long as no replica has received a byte.
func (c *Handler) persist(
	w http.ResponseWriter, r *http.Request, in *httpapi.Request, kind load.Kind, call proxy.Call,
) {
	began, within := call.Began, call.Patience
	next := func(tried func(*replica.Replica) bool) (*replica.Lease, bool) { return in.Function.Choose(kind, tried) }
	wait := func() (*replica.Lease, bool) {
		if kind != load.Sync {
			return c.awaitPlace(r.Context(), in.Function)
		}
		usable := len(in.Function.Awaited()) == 0 && slices.ContainsFunc(in.Function.Replicas(), (*replica.Replica).Usable)
		if usable && (time.Since(began) >= within || !in.Function.Full() && !c.comesBack(r.Context(), in)) {
			return nil, false // all replicas were tried
		}
		// The replicas that refused the call are gone, or were never ready, or a replica is busy.
		// So the call waits for a replica like a new call.
		lease, _, err := c.Waker.Acquire(r.Context(), in.Function, in.Counted(), within-time.Since(began))
		return lease, err == nil
	}
	call.Next, call.Wait = next, wait
	c.Forwarder.Serve(w, r, call)
}

const (
	// quietlyWithin is how long a request that does not keep its function awake waits for a busy replica.
	quietlyWithin = 3 * time.Second
	quietlyEvery  = 20 * time.Millisecond
)

// awaitPlace waits for a busy replica. The request is not counted as waiting, because waiting
// requests wake the function.
func (c *Handler) awaitPlace(ctx context.Context, f *replica.Function) (*replica.Lease, bool) {
	for began := time.Now(); f.Full() && time.Since(began) < quietlyWithin && notify.Pause(ctx, quietlyEvery); {
		if lease, ok := f.Choose(load.Quiet, nil); ok {
			return lease, true
		}
	}
	return nil, false
}

// againAfter is how long a replica that refuses connections is left alone.
const againAfter = 100 * time.Millisecond

// comesBack waits a moment for a function whose replicas all refuse connections, because they are being started again. Nothing was
// sent yet, so the call may wait as if the function slept. False: the replicas do not come back, or too many calls wait already.
func (c *Handler) comesBack(ctx context.Context, in *httpapi.Request) bool {
	if !in.Function.ComesBack() {
		return false
	}
	leave, err := c.Waker.Hold(in.Counted())
	if err != nil {
		return false
	}
	defer leave()
	return notify.Pause(ctx, againAfter)
}
