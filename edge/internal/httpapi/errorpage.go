package httpapi

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/streams"
)

// responseWriter wraps the HTTP server's writer for every request. It records the response's status and size
// for the access log, and renders the edge's errors as HTML if a browser will display them, or as a gRPC status.
type responseWriter struct {
	accesslog.Writer
	requestHeader http.Header
	// addsStreamFields gives every problem the fields that the errors of stream routes have.
	addsStreamFields bool
	isGRPC           bool
	linksToOutput    bool // see RequestInfo.OfferOutputLink
}

var _ problem.Renderer = (*responseWriter)(nil)

// useGRPC makes w report errors as a gRPC status. It still records their HTTP status, for logs, metrics and traces.
func (w *responseWriter) useGRPC() {
	w.isGRPC = true
	w.ResponseWriter = &grpcwire.Writer{ResponseWriter: w.ResponseWriter}
}

// RenderProblem implements problem.Renderer.
func (w *responseWriter) RenderProblem(p problem.Problem, header http.Header) (body []byte, ok bool) {
	if w.isGRPC {
		return problem.Render(w.ResponseWriter, p)
	}
	header.Add("Vary", "Sec-Fetch-Mode, Upgrade-Insecure-Requests, Accept")
	if !IsNavigation(w.requestHeader) {
		if w.addsStreamFields {
			return problem.Encode(streams.WithErrorFields(p)), true
		}
		return nil, false
	}
	header.Set("Content-Type", "text/html; charset=utf-8")
	// The policy omits frame-ancestors, so that the error page can be shown in a frame.
	header.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	return renderErrorPage(p, w.linksToOutput), true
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

// OfferOutputLink is for an error whose output the caller may not see because another site, such as the dashboard, has
// linked to it. If the page's own link would show the output, the error page gets one.
func (info *RequestInfo) OfferOutputLink() { info.writer.linksToOutput = info.ownLinkSeesFailures }

// renderErrorPage shows the failure first, then the function's output or a link to it, and the advice last.
func renderErrorPage(p problem.Problem, linksToOutput bool) []byte {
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
	} else if linksToOutput {
		b.WriteString("<p><a href=\"\">Show the function's output</a></p>\n")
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
	ok = json.Unmarshal(body, &p) == nil || json.Unmarshal(body, &p.Detail) == nil
	return p, ok
}

// OmitStreamFields is for a response whose error already has the fields of stream errors.
func (info *RequestInfo) OmitStreamFields() { info.writer.addsStreamFields = false }
