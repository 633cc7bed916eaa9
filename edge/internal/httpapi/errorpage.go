package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/streams"
)

// responseWriter wraps the HTTP server's writer for every request. It records the response's status and size
// for the access log, and renders the edge's errors as HTML if a browser will display them, or as a gRPC status.
type responseWriter struct {
	accesslog.Writer
	requestHeader http.Header
	info          *RequestInfo // holds this writer
	// addsStreamFields gives every problem the fields that the errors of stream routes have.
	addsStreamFields bool
	isGRPC           bool
	linksToDashboard bool // see RequestInfo.OfferDashboardLink
}

var _ problem.Renderer = (*responseWriter)(nil)

// useGRPC makes w report errors as a gRPC status. It still records their HTTP status, for logs, metrics and traces.
func (w *responseWriter) useGRPC() {
	w.isGRPC = true
	w.ResponseWriter = &grpcwire.Writer{ResponseWriter: w.ResponseWriter}
}

// RenderProblem implements problem.Renderer.
func (w *responseWriter) RenderProblem(p problem.Problem, header http.Header) (body []byte, ok bool) {
	directions := cmp.Or(w.info.fullNameAdvice(p), w.directionsFor(p))
	p.Advice = strings.TrimSpace(p.Advice + " " + directions)
	if w.isGRPC {
		return problem.Render(w.ResponseWriter, p)
	}
	header.Add("Vary", "Sec-Fetch-Mode, Upgrade-Insecure-Requests, Accept")
	if !IsNavigation(w.requestHeader) {
		switch {
		case w.addsStreamFields:
			return problem.Encode(streams.WithErrorFields(p)), true
		case directions != "":
			return problem.Encode(p), true
		}
		return nil, false
	}
	header.Set("Content-Type", "text/html; charset=utf-8")
	// The policy omits frame-ancestors, so that the error page can be shown in a frame.
	header.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	link := ""
	if w.linksToDashboard {
		link = w.info.DashboardLink()
	}
	return renderErrorPage(p, link), true
}

// directionsFor tells an external caller on this machine where private things are served. The text is the same for
// what does not exist. A browser gets no address, because the internal port refuses the requests of web pages too.
func (w *responseWriter) directionsFor(p problem.Problem) string {
	if w.info == nil {
		return ""
	}
	address := w.info.internalURL()
	if address == "" || (p.Status != http.StatusNotFound && p.Status != http.StatusUnauthorized) {
		return ""
	}
	const onlyPublic = "This port serves only what is public."
	if w.info.Caller.IsFromWebPage() || IsNavigation(w.requestHeader) {
		return onlyPublic
	}
	return onlyPublic + " On this machine, " + address + " serves the rest."
}

// IsNavigation reports whether a browser will show the response as a document.
//
// Browsers send Sec-Fetch-Mode only over TLS and to localhost. Elsewhere, a navigation is recognized
// by Upgrade-Insecure-Requests. Accept alone would not do: Java's HttpURLConnection asks for text/html.
func IsNavigation(header http.Header) bool {
	if mode := header.Get("Sec-Fetch-Mode"); mode != "" {
		return mode == "navigate"
	}
	return header.Get("Upgrade-Insecure-Requests") == "1" && acceptsHTML(header)
}

// OutputField is the field of a problem that holds the function's last lines of output.
const OutputField = "output"

// OfferDashboardLink is for an error whose cause is in the function's output. If the caller has a DashboardLink, the
// error page shows it.
func (info *RequestInfo) OfferDashboardLink() { info.writer.linksToDashboard = true }

// RenderDashboardLink returns the paragraph for a result of DashboardLink, which is empty if that is.
func RenderDashboardLink(link string) string {
	if link == "" {
		return ""
	}
	return `<p><a href="` + html.EscapeString(link) + `" target="_top">See the function's output in the dashboard</a></p>`
}

// renderErrorPage shows the failure first, then the function's output or a link to it, and the advice last.
func renderErrorPage(p problem.Problem, dashboardLink string) []byte {
	var b strings.Builder
	writeParagraph := func(text string) {
		if text != "" {
			fmt.Fprintf(&b, "<p style=\"white-space:pre-wrap;overflow-wrap:anywhere\">%s</p>\n", html.EscapeString(text))
		}
	}
	b.WriteString(HTMLPageStart(fmt.Sprintf("%d %s", p.Status, p.Title), ""))
	fmt.Fprintf(&b, "<main><h1>%s</h1>\n", html.EscapeString(p.Title))
	writeParagraph(p.Detail)
	if output, ok := p.Extra[OutputField].(string); ok {
		fmt.Fprintf(&b, "<p>Last output:</p><pre style=\"overflow-x:auto\">%s</pre>\n", html.EscapeString(output))
	} else {
		b.WriteString(RenderDashboardLink(dashboardLink))
	}
	writeParagraph(p.Advice)
	footer := fmt.Sprintf("SlimFaas · %d %s", p.Status, http.StatusText(p.Status))
	if p.Type != "" {
		footer += " · " + p.Type
	}
	fmt.Fprintf(&b, "<hr><p><small>%s</small></p></main></body></html>\n", html.EscapeString(footer))
	return []byte(b.String())
}

// writeEncodedResponse sends a response that a SlimFaas component has already encoded as JSON. An error body
// is either an RFC 9457 problem or a JSON string such as "Invalid id.". If a browser would display such an
// error, it gets the HTML error page instead.
func writeEncodedResponse(w http.ResponseWriter, status int, body []byte) {
	if p, ok := decodeErrorBody(status, body); ok {
		if rendered, ok := problem.Render(w, p); ok {
			body = rendered
		}
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the caller is gone
}

// decodeErrorBody converts an error response to a problem. ok is false if status is not an error, or if body
// is neither a problem nor a JSON string.
func decodeErrorBody(status int, body []byte) (p problem.Problem, ok bool) {
	if status < http.StatusBadRequest {
		return p, false
	}
	p = problem.Problem{Status: status, Title: http.StatusText(status)}
	if json.Unmarshal(body, &p) == nil {
		return p, json.Unmarshal(body, &p.Extra) == nil // keeps the fields that a Problem does not name
	}
	return p, json.Unmarshal(body, &p.Detail) == nil
}

// OmitStreamFields is for a response whose error already has the fields of stream errors.
func (info *RequestInfo) OmitStreamFields() { info.writer.addsStreamFields = false }
