package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// Workers holds the dependencies of /ws, where workers connect.
type Workers struct {
	// Accept takes over the connection of an authorized worker.
	Accept func(http.ResponseWriter, *http.Request, worker.Identity)
	// Open lets anyone register any name. A worker that is admitted only by this setting counts as external.
	Open bool
	// OnPublic serves /ws on the public and internal listeners too.
	OnPublic bool
}

// HandleWorkers registers /ws, and returns the handler for the workers' own listener.
func (a *API) HandleWorkers(o Workers) http.Handler {
	connect := func(w http.ResponseWriter, r *http.Request, in *Request) { a.serveWorkerConnect(o, w, r, in) }
	if o.OnPublic {
		a.Handle(route.Worker, connect)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in := &Request{}
		a.runHandler(a.beginRequest(w, r, in, false), in, func(w http.ResponseWriter, r *http.Request, in *Request) {
			w = a.resolveRequest(w, r, in)
			switch {
			case w == nil:
			case in.Family == route.Worker:
				connect(w, r, in)
			case in.Family == route.NotBuilt:
				serveNotBuilt(w, r, in)
			default:
				Refuse(w, validate.NotFound())
			}
		})
	})
}

// serveWorkerConnect authenticates a worker and passes its connection to o.Accept. The check matters because
// a worker receives the calls of the name that it registers, including the callers' credentials.
func (a *API) serveWorkerConnect(o Workers, w http.ResponseWriter, r *http.Request, in *Request) {
	if !worker.IsUpgradeRequest(r) {
		badRequest(w, "Expected a WebSocket request.")
		return
	}
	// WebSocket clients often cannot set headers, so the key may be in the URL.
	_, password, _ := r.BasicAuth()
	in.KeyHolder = cmp.Or(in.KeyHolder, a.Keys.Holder(password), a.Keys.Holder(r.URL.Query().Get("key")))
	if in.KeyHolder == "" {
		a.awaitJobRunAddress(r, in)
	}
	caller := in.Caller
	var namespaces []string
	if !caller.FromWebPage {
		namespaces = a.Functions.TrustedIn(caller.Addr)
	}
	applicant, keysVersion := worker.Identity{QuotaCaller: in.QuotaKey()}, in.inputs.keys
	switch {
	case len(namespaces) > 0:
		applicant = worker.Identity{Namespace: namespaces[0]}
	case caller.Internal:
	case in.KeyHolder != "":
		applicant.Holder, applicant.AllowExternal = in.KeyHolder, o.Open
		applicant.Outdated = func() bool { return a.Keys.Version() != keysVersion }
	case o.Open:
		applicant.AllowExternal = true
		// A trusted replica can connect before the table has its address. It must not stay external.
		applicant.Outdated = func() bool { return !caller.FromWebPage && a.Functions.Trusts(caller.Addr) }
	case !a.Synced():
		refuseNotSynced(w)
		return
	default:
		w.Header().Set("WWW-Authenticate", `Bearer realm="slimfaas"`)
		problem.Write(w, problem.Problem{
			Status: http.StatusUnauthorized, Type: "urn:slimfaas:key-required", Title: "A key is required",
			Detail: "A worker from outside shows a key of EDGE_API_KEYS_FILE, as ws://name:key@host/ws or as ?key=. " +
				"EDGE_WORKERS gives names to the key's holder.",
		})
		return
	}
	o.Accept(w, r, applicant)
}

// workerBodyLimit returns the body limit for r, given that the whole request must fit into a message of
// maxMessage bytes.
func workerBodyLimit(maxMessage int64, r *http.Request) message.Limit {
	return message.Limit{
		Bytes: protocol.MaxBodySize(maxMessage, r.Host, r.RequestURI, r.Header),
		Setting: fmt.Sprintf("a worker takes messages of %d bytes; "+
			"if its client takes more, say so with ?maxMessage=BYTES in the worker's URL", maxMessage),
	}
}

// checkCallFitsWorkers lowers the body limit of an async call to what the function's workers accept. If
// Content-Length exceeds it, it refuses the request and returns false.
func checkCallFitsWorkers(w http.ResponseWriter, r *http.Request, in *Request) bool {
	maxMessage := in.Function.Spec().MaxMessage
	if maxMessage == 0 {
		return true
	}
	if limit := workerBodyLimit(maxMessage, r); limit.Bytes < in.bodyLimit.Bytes {
		in.bodyLimit = limit
	}
	if r.ContentLength > in.bodyLimit.Bytes {
		problem.Write(w, in.bodyLimit.TooLarge())
		return false
	}
	return true
}

// checkEventFitsWorkers refuses an event that is too large for a subscribed worker, and returns false in that
// case.
func (e Events) checkEventFitsWorkers(w http.ResponseWriter, r *http.Request, in *Request, size int64) bool {
	if size < protocol.MinMessageLimit/4 || e.MaxMessage == nil {
		return true
	}
	maxMessage := e.MaxMessage(in.Name, in.Caller)
	if limit := workerBodyLimit(maxMessage, r); maxMessage > 0 && size > limit.Bytes {
		problem.Write(w, limit.TooLarge())
		return false
	}
	return true
}
