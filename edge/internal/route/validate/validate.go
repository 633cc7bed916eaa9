// Package validate checks the method, target and header of a request, and returns either its route or a
// refusal. It rejects what net/http accepts but SlimFaas does not, before a function or the queue sees it.
// The package also has the CORS and host name policies. It does no I/O.
package validate

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
)

// MaxHeaders is the maximum number of header fields in a request, as in SlimFaas for .NET.
const MaxHeaders = 100

// Limits holds the size limits of a request, in bytes. Zero means no limit.
type Limits struct {
	MaxHeaderBytes int // names and values together
	MaxURIBytes    int // path and query, as sent
}

// Request holds the parts of an HTTP request that Check inspects.
type Request struct {
	Method string
	Target string              // the request target as sent
	Header map[string][]string // keyed by canonical field name
	// HostFunction is the name of the function that has claimed the request's host name with the annotation
	// SlimFaas/Host. The request then goes to that function whatever its path. If it is empty, Target selects
	// the route.
	HostFunction string
}

// Refusal describes why a request is rejected, in the terms of a problem+json response. The zero value means
// that the request is accepted.
type Refusal struct {
	Status int
	Type   string // the problem type, without the prefix urn:slimfaas:
	Title  string
	Detail string
	Allow  []string // the allowed methods, for status 405
}

// Check validates a request and returns its route. If the Refusal is zero, the route exists and allows the
// method.
func Check(request Request, limits Limits) (route.Route, Refusal) {
	if refusal := checkSize(request, limits); refusal.Status != 0 {
		return route.Route{}, refusal
	}
	if strings.ContainsRune(request.Target, 0) {
		return route.Route{}, badRequest("The request target contains a NUL byte.")
	}
	r := route.Parse(request.Target)
	if request.HostFunction != "" {
		r = route.ParseForHost(request.HostFunction, request.Target)
	}
	if request.Method == "CONNECT" || request.Target == "*" {
		return r, methodNotAllowed(request.Method, route.Function.Methods())
	}
	if r.Family == route.Unknown {
		return r, NotFound()
	}
	needsValidName := r.Family.CallsFunction() || r.Family == route.AsyncCallback
	if needsValidName && !function.ValidName(strings.ToLower(r.Name)) { // worker names are case-insensitive
		return r, NotFound()
	}
	if r.Family.AllowsMethod(request.Method) {
		return r, Refusal{}
	}
	refusal := methodNotAllowed(request.Method, r.Family.Methods())
	if r.Family == route.Counter {
		// A counter's path is /data/sets/{id}/{operation}, so a caller may have reached it with an ID that
		// contains a slash. The text below duplicates data.IDRule, whose package does I/O.
		refusal.Detail += " An ID cannot contain a slash. An ID must consist of 1 to 200 letters, digits, dots, " +
			"underscores and hyphens."
	}
	return r, refusal
}

// NotFound returns the refusal for anything that does not exist or that the caller may not see. The two cases
// must be indistinguishable.
func NotFound() Refusal {
	return Refusal{
		Status: 404,
		Type:   "not-found",
		Title:  "Not found",
		Detail: "This path does not exist, or the caller may not access it. GET /status-functions lists the functions.",
	}
}

func badRequest(detail string) Refusal {
	return Refusal{Status: 400, Type: "bad-request", Title: "Bad request", Detail: detail}
}

func methodNotAllowed(method string, allowedMethods []string) Refusal {
	return Refusal{
		Status: 405,
		Type:   "method-not-allowed",
		Title:  "Method not allowed",
		Allow:  allowedMethods,
		Detail: "This route does not support " + method + ". Allowed methods: " + strings.Join(allowedMethods, ", ") + ".",
	}
}

func checkSize(request Request, limits Limits) Refusal {
	if limits.MaxURIBytes > 0 && len(request.Target) > limits.MaxURIBytes {
		return Refusal{
			Status: 414,
			Type:   "uri-too-long",
			Title:  "URI too long",
			Detail: fmt.Sprintf(
				"The path and query together exceed the limit of %d bytes (EDGE_MAX_URI_BYTES).", limits.MaxURIBytes),
		}
	}
	fieldCount, headerBytes := 0, 0
	for name, values := range request.Header {
		for _, v := range values {
			fieldCount++
			headerBytes += len(name) + len(v)
		}
	}
	if fieldCount > MaxHeaders || (limits.MaxHeaderBytes > 0 && headerBytes > limits.MaxHeaderBytes) {
		return Refusal{
			Status: 431,
			Type:   "headers-too-large",
			Title:  "Request header fields too large",
			Detail: fmt.Sprintf("The request exceeds the limit of %d header lines or %d header bytes (EDGE_MAX_HEADER_BYTES).",
				MaxHeaders, limits.MaxHeaderBytes),
		}
	}
	return Refusal{}
}
