package synccall

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html"
	"html/template"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
)

// waitingPageDelay is how long a browser waits before it gets the waiting page. Most functions are awake by
// then, so the page is not shown.
const waitingPageDelay = 700 * time.Millisecond

var (
	//go:embed waitingpage.js
	waitingPageScript string
	//go:embed waitingpage.css
	waitingPageStyle string

	waitingPageScriptHash = sha256.Sum256([]byte(waitingPageScript))
	// waitingPagePolicy lets no other script run, also in a custom page. It omits frame-ancestors, so that a frame can
	// show the page and reload it.
	waitingPagePolicy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; font-src data:; " +
		"script-src 'sha256-" + base64.StdEncoding.EncodeToString(waitingPageScriptHash[:]) + "'"
)

// wantsWaitingPage reports whether a window or a frame loads the response itself. A service worker that fetches a
// navigation, or has it preloaded, could store the waiting page and show it instead of the application.
func wantsWaitingPage(r *http.Request) bool {
	if r.Method != http.MethodGet || r.Header["Upgrade"] != nil || !httpapi.IsNavigation(r.Header) {
		return false
	}
	isForServiceWorker := r.Header.Get("Sec-Fetch-Dest") == "empty" || r.Header["Service-Worker-Navigation-Preload"] != nil
	return !isForServiceWorker
}

// WaitingPage renders the page that browsers get while a function starts. The zero value renders the built-in
// page.
type WaitingPage struct {
	customTemplate *template.Template
	// These are set on a copy, for one response.
	output, dashboardLink string
}

// WaitingPageData is the data that is available to a custom waiting page template.
type WaitingPageData struct {
	Function string
	Seconds  int    // typical duration of a cold start, or 0 if unknown
	Fails    bool   // the function fails to start
	Reason   string // why the start fails; empty unless the caller is internal
	Holder   string // the member of an exclusive group for which the function waits, or empty
	Output   string // the function's last lines of output (EDGE_SHOW_OUTPUT); empty unless the caller is internal

	hasTimedOut   bool
	dashboardLink string // see httpapi.RequestInfo.DashboardLink
}

// ReadWaitingPage parses an html/template file and executes it once with sample data. If file is empty, it
// returns the built-in page.
func ReadWaitingPage(file string) (p WaitingPage, err error) {
	if file == "" {
		return p, nil
	}
	p.customTemplate, err = template.ParseFiles(file)
	if err != nil {
		return p, fmt.Errorf("reading EDGE_WAITING_PAGE_FILE: %w", err)
	}
	for _, w := range []WaitingPageData{
		{Function: "f"}, {Function: "f", Seconds: 2}, {Function: "f", Fails: true, Reason: "why"},
		{Function: "f", Holder: "g"}, {Function: "f", Output: "text"},
	} {
		if err := p.customTemplate.Execute(io.Discard, w); err != nil {
			return p, fmt.Errorf("invalid template in EDGE_WAITING_PAGE_FILE: %w", err)
		}
	}
	return p, nil
}

// write sends the page, which reloads every second until the function responds. The 503 status keeps it out
// of caches and search engines. typicalStartTime is 0 if unknown.
func (p WaitingPage) write(
	w http.ResponseWriter, f *replica.Function, typicalStartTime time.Duration, caller *access.Principal,
) {
	httpapi.SetPageHeaders(w)
	h := w.Header()
	h.Set("Retry-After", "1")
	h.Set("Refresh", "1")
	data := WaitingPageData{
		Function:      f.Name(),
		Fails:         f.FailsToStart(),
		Holder:        f.GroupHolderFor(caller.May(access.SeeFailures)),
		Output:        p.output,
		dashboardLink: p.dashboardLink,
		hasTimedOut:   f.StartHistory().CrashCause == function.CauseStartTimeout,
	}
	if seconds := math.Round(typicalStartTime.Seconds()); seconds > 1 && !data.Fails {
		data.Seconds = int(seconds)
	}
	if data.Fails {
		data.Reason = strings.TrimSpace(f.Diagnosis(caller))
	}
	h.Set("Content-Security-Policy", waitingPagePolicy)
	w.WriteHeader(http.StatusServiceUnavailable)
	if p.customTemplate != nil {
		_ = p.customTemplate.Execute(w, data) // ReadWaitingPage has tested the template, and the status is already sent
	} else {
		_, _ = io.WriteString(w, renderBuiltinPage(data))
	}
	_, _ = io.WriteString(w, "<script>"+waitingPageScript+"</script>\n")
}

func renderBuiltinPage(data WaitingPageData) string {
	class := "starting"
	state := "is waking up"
	detail := "It was asleep because nobody was using it."
	switch {
	case data.Fails:
		class = "failed"
		state = "failed to start"
		detail = "If this continues, contact the site's administrator."
		if data.Reason != "" || data.Output != "" || data.dashboardLink != "" {
			detail = "" // the reader is the administrator
		}
	case data.Holder != "":
		state = "is waiting for its turn"
		detail = "It starts after " + data.Holder + " has stopped."
	case data.Seconds > 0:
		detail = fmt.Sprintf("This usually takes about %d seconds.", data.Seconds)
	case data.Output != "":
		detail = "It does not accept requests yet." // a file watcher keeps running after the application has crashed
	}
	reason := ""
	if data.Output != "" {
		class += " with-output"
		reason = "<p>Last output:</p><pre>" + html.EscapeString(data.Output) + "</pre>"
	}
	if diagnosis := "<pre>" + html.EscapeString(data.Reason) + "</pre>"; data.Reason != "" && data.hasTimedOut {
		reason += diagnosis // it has no error line, but only advice
	} else if data.Reason != "" {
		reason = diagnosis + reason
	}
	reason += httpapi.RenderDashboardLink(data.dashboardLink)
	head := `<meta http-equiv="refresh" content="1"><link rel="icon" href="data:,"><style>` + waitingPageStyle + "</style>"
	return httpapi.HTMLPageStart(data.Function+" "+state, head) + fmt.Sprintf(`<main class="%s">
<div class="icon" aria-hidden="true"></div>
<h1><strong>%s</strong> %s.</h1>
<p>%s</p>%s
<p class="note"><span id="slimfaas-elapsed"></span> This page reloads automatically.</p>
</main>
`, class, html.EscapeString(data.Function), state, html.EscapeString(detail), reason)
}

// startupErrorWriter replaces a 404 or 5xx response of a function that has just been woken with the waiting
// page.
type startupErrorWriter struct {
	http.ResponseWriter
	function         *replica.Function
	writeWaitingPage func(http.ResponseWriter)
	wroteHeader      bool
	responseReplaced bool
}

// WriteHeader implements http.ResponseWriter.
func (w *startupErrorWriter) WriteHeader(status int) {
	if status < http.StatusOK || w.wroteHeader {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.wroteHeader = true
	w.responseReplaced = (status == http.StatusNotFound || status >= http.StatusInternalServerError) &&
		w.function.WokeWithin(replica.StartupGracePeriod)
	if !w.responseReplaced {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	clear(w.Header())
	w.writeWaitingPage(w.ResponseWriter)
}

func (w *startupErrorWriter) Write(p []byte) (int, error) {
	if w.responseReplaced {
		return len(p), nil // discard the replaced response's body
	}
	w.wroteHeader = true
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *startupErrorWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
