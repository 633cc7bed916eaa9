package call

import (
	"fmt"
	"html"
	"html/template"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// waitingPageDelay is how long a browser waits before it gets the waiting page. Most functions are awake by
// then, so the page is not shown.
const waitingPageDelay = 700 * time.Millisecond

// WaitingPage renders the page that browsers get while a function starts. The zero value renders the built-in
// page.
type WaitingPage struct{ customTemplate *template.Template }

// WaitingPageData is the data that is available to a custom waiting page template.
type WaitingPageData struct {
	Function string
	Seconds  int    // typical duration of a cold start, or 0 if unknown
	Fails    bool   // the function fails to start
	Reason   string // why the start fails; empty unless the caller is internal
	Holder   string // the member of an exclusive group for which the function waits, or empty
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
		{Function: "f", Holder: "g"},
	} {
		if err := p.customTemplate.Execute(io.Discard, w); err != nil {
			return p, fmt.Errorf("invalid template in EDGE_WAITING_PAGE_FILE: %w", err)
		}
	}
	return p, nil
}

// write sends the page, which reloads every second until the function responds. The 503 status keeps it out
// of caches and search engines. typicalStartTime is 0 if unknown. showReason must be true only for callers
// who may learn why a start fails.
func (p WaitingPage) write(
	w http.ResponseWriter, f *replica.Function, typicalStartTime time.Duration, showReason bool,
) {
	httpapi.SetPageHeaders(w)
	h := w.Header()
	h.Set("Retry-After", "1")
	h.Set("Refresh", "1")
	data := WaitingPageData{Function: f.Name(), Fails: f.FailsToStart(), Holder: f.GroupHolderFor(showReason)}
	if seconds := math.Round(typicalStartTime.Seconds()); seconds > 1 && !data.Fails {
		data.Seconds = int(seconds)
	}
	if data.Fails && showReason {
		data.Reason = strings.TrimSpace(f.Diagnosis())
	}
	if p.customTemplate != nil {
		h.Set("Content-Security-Policy",
			"default-src 'none'; style-src 'unsafe-inline'; img-src data:; font-src data:; frame-ancestors 'none'")
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = p.customTemplate.Execute(w, data) // ReadWaitingPage has tested the template, and the status is already sent
		return
	}
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, renderBuiltinPage(data))
}

func renderBuiltinPage(data WaitingPageData) string {
	title, text := data.Function+" is waking up", " was asleep and is waking up."
	if data.Seconds > 0 {
		text += fmt.Sprintf(" This usually takes about %d seconds.", data.Seconds)
	}
	if data.Holder != "" {
		title, text = data.Function+" is waiting for its turn", " is waiting for its turn, and starts after "+
			data.Holder+" has stopped."
	}
	if data.Fails {
		title, text = data.Function+" failed to start",
			" failed to start. If this continues, contact the site's administrator."
		if data.Reason != "" {
			text += " " + data.Reason
		}
	}
	return httpapi.HTMLPageStart(title, `<meta http-equiv="refresh" content="1">`) + "<p><strong>" +
		html.EscapeString(data.Function) + "</strong>" + html.EscapeString(text) + " This page reloads " +
		"automatically.</p></body></html>\n"
}

// startupGracePeriod is how long after a wake a function's errors are attributed to its startup. Many
// applications register their routes a few seconds after they report healthy.
const startupGracePeriod = 5 * time.Second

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
		w.function.WokeWithin(startupGracePeriod)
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
