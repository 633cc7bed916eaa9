package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// Workers is what /ws needs.
type Workers struct {
	// Accept takes the connection of a caller that may register.
	Accept func(http.ResponseWriter, *http.Request, worker.Applicant)
	// Open lets everybody register any name. A worker that needs this setting is external.
	Open bool
	// OnPublic answers /ws on the public and the internal listener, too.
	OnPublic bool
}

// HandleWorkers answers /ws, and returns the handler of the listener for workers.
func (a *API) HandleWorkers(o Workers) http.Handler {
	dialIn := func(w http.ResponseWriter, r *http.Request, in *Request) { a.dialIn(o, w, r, in) }
	if o.OnPublic {
		a.Handle(route.Worker, dialIn)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in := &Request{}
		a.finish(a.begin(w, r, in, false), in, func(w http.ResponseWriter, r *http.Request, in *Request) {
			w = a.read(w, r, in)
			switch {
			case w == nil:
			case in.Family == route.Worker:
				dialIn(w, r, in)
			case in.Family == route.NotBuilt:
				sayNotBuilt(w, r, in)
			default:
				Refuse(w, validate.NotFound())
			}
		})
	})
}

// dialIn decides who may register. Whoever registers a name gets its calls, with the callers' credentials.
func (a *API) dialIn(o Workers, w http.ResponseWriter, r *http.Request, in *Request) {
	if !worker.Asked(r) {
		badRequest(w, "Expected a WebSocket request.")
		return
	}
	// Clients cannot set headers, so the key may be in the URL.
	_, password, _ := r.BasicAuth()
	in.Holder = cmp.Or(in.Holder, a.Keys.Holder(password), a.Keys.Holder(r.URL.Query().Get("key")))
	if in.Holder == "" {
		a.awaitRun(r, in)
	}
	caller := in.Caller
	var namespaces []string
	if !caller.Page {
		namespaces = a.Functions.TrustedIn(caller.Addr)
	}
	who, keys := worker.Applicant{Counted: in.Counted()}, in.basis.keys
	switch {
	case len(namespaces) > 0:
		who = worker.Applicant{Namespace: namespaces[0]}
	case caller.Internal:
	case in.Holder != "":
		who.Holder, who.Open = in.Holder, o.Open
		who.Outdated = func() bool { return a.Keys.Version() != keys }
	case o.Open:
		who.Open = true
		// A trusted replica can connect before the table has its address. It must not stay external.
		who.Outdated = func() bool { return !caller.Page && a.Functions.Trusts(caller.Addr) }
	case !a.Synced():
		noTable(w)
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
	o.Accept(w, r, who)
}

// workersLimit is the limit for a body that goes to workers in one message of at most so many bytes.
func workersLimit(most int64, r *http.Request) message.Limit {
	return message.Limit{
		Bytes: protocol.Room(most, r.Host, r.RequestURI, r.Header),
		Setting: fmt.Sprintf("a worker takes messages of %d bytes; "+
			"if its client takes more, say so with ?maxMessage=BYTES in the worker's URL", most),
	}
}

// fitsWorkers lowers the limit of an async call to what the function's workers take. False: the call was refused.
func fitsWorkers(w http.ResponseWriter, r *http.Request, in *Request) bool {
	most := in.Function.Spec().MaxMessage
	if most == 0 {
		return true
	}
	if limit := workersLimit(most, r); limit.Bytes < in.limit.Bytes {
		in.limit = limit
	}
	if r.ContentLength > in.limit.Bytes {
		problem.Write(w, in.limit.TooLarge())
		return false
	}
	return true
}

// reachesWorkers refuses an event that is too large for a subscribed worker, and says false then.
func (o Events) reachesWorkers(w http.ResponseWriter, r *http.Request, in *Request, size int64) bool {
	if size < protocol.LeastMessage/4 || o.MaxMessage == nil {
		return true
	}
	most := o.MaxMessage(in.Name, in.Caller)
	if limit := workersLimit(most, r); most > 0 && size > limit.Bytes {
		problem.Write(w, limit.TooLarge())
		return false
	}
	return true
}
