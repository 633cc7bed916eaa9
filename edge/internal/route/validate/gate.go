// Package validate decides whether a request is acceptable at all: method, target, headers, protocol. It answers with the route
// it is for or with a refusal. Pure; everything net/http lets through that we do not want is stopped here, before a function
// or the queue hears of it.
package validate

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
)

// MaxHeaders is how many header lines a request may have, as upstream's server allows.
const MaxHeaders = 100

// Limits of one request, in bytes. 0: any size.
type Limits struct {
	Header int // names and values together
	URI    int // path and query, as sent
}

// Head is what the gate looks at.
type Head struct {
	Method string
	Target string              // the request target as sent
	Header map[string][]string // canonical names
	// Function whose own the request's host name is; empty: the target says what it is for.
	Function string
}

// Refusal says why a request is not taken, ready for problem+json. Status 0 is no refusal.
type Refusal struct {
	Status int
	Type   string // behind urn:slimfaas:
	Title  string
	Detail string
	Allow  []string // with 405
}

// Check decides. With a zero Refusal the route is one the edge answers, by a method it takes there.
func Check(h Head, limits Limits) (route.Route, Refusal) {
	if refused := size(h, limits); refused.Status != 0 {
		return route.Route{}, refused
	}
	if strings.ContainsRune(h.Target, 0) {
		return route.Route{}, bad("the request target contains a NUL")
	}
	r := route.Parse(h.Target)
	if h.Function != "" {
		r = route.Own(h.Function, h.Target)
	}
	if h.Method == "CONNECT" || h.Target == "*" {
		return r, method(h.Method, route.Function.Methods())
	}
	if r.Family == route.Unknown {
		return r, NotFound()
	}
	if r.Family.OfFunction() && !function.ValidName(strings.ToLower(r.Name)) { // workers are found in any case
		return r, NotFound()
	}
	if r.Family.Takes(h.Method) {
		return r, Refusal{}
	}
	refused := method(h.Method, r.Family.Methods())
	if r.Family == route.Counter { // the rule repeats data.IDRule, which a pure package cannot import
		refused.Detail += " An id cannot contain a slash. An id has 1 to 200 letters, digits, dots, underscores and hyphens."
	}
	return r, refused
}

// NotFound is the one answer for what does not exist and for what the caller may not see.
func NotFound() Refusal {
	return Refusal{
		Status: 404, Type: "not-found", Title: "Not found",
		Detail: "There is nothing at this path, or it is not for this caller. GET /status-functions lists the functions.",
	}
}

func bad(detail string) Refusal {
	return Refusal{Status: 400, Type: "bad-request", Title: "Bad request", Detail: detail}
}

func method(m string, allow []string) Refusal {
	return Refusal{
		Status: 405, Type: "method-not-allowed", Title: "Method not allowed", Allow: allow,
		Detail: m + " is not answered here; " + strings.Join(allow, ", ") + " is.",
	}
}

func size(h Head, limits Limits) Refusal {
	if limits.URI > 0 && len(h.Target) > limits.URI {
		return Refusal{
			Status: 414, Type: "uri-too-long", Title: "URI too long",
			Detail: fmt.Sprintf("Path and query may have %d bytes together (EDGE_MAX_URI_BYTES).", limits.URI),
		}
	}
	count, bytes := 0, 0
	for name, values := range h.Header {
		for _, v := range values {
			count++
			bytes += len(name) + len(v)
		}
	}
	if count > MaxHeaders || limits.Header > 0 && bytes > limits.Header {
		return Refusal{
			Status: 431, Type: "headers-too-large", Title: "Request header fields too large",
			Detail: fmt.Sprintf("A request may have %d header lines of %d bytes together (EDGE_MAX_HEADER_BYTES).", MaxHeaders, limits.Header),
		}
	}
	return Refusal{}
}
