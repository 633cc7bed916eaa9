package synccall

import (
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWaitingPage(t *testing.T) {
	t.Parallel()
	set := replica.NewSet(loadreport.NewTracker())
	set.Apply(&wire.FunctionRecord{Name: "<f>", Version: &wire.Version{Epoch: 1, Seq: 1}}, &function.Specification{})
	set.Apply(&wire.FunctionRecord{
		Name:    "bad",
		Version: &wire.Version{Epoch: 1, Seq: 1},
		Replicas: []*wire.Replica{
			{
				Name:       "bad-0",
				State:      wire.ReplicaState_REPLICA_STATE_STARTING,
				Detail:     "CrashLoopBackOff: no <key>",
				Cause:      "Crashed",
				CrashCount: 1,
			},
		},
	}, &function.Specification{})
	var page WaitingPage
	renderPage := func(name string, typicalStartTime time.Duration, showReason bool) (*httptest.ResponseRecorder, string) {
		f, _ := set.Get(name)
		w := httptest.NewRecorder()
		caller := access.NewPrincipal(access.Caller{}, access.Keys{IsOperator: showReason}, access.Settings{}, nil)
		page.write(w, f, typicalStartTime, &caller)
		body, script, _ := strings.Cut(strings.TrimSuffix(w.Body.String(), "</script>\n"), "<script>")
		hash := sha256.Sum256([]byte(script))
		isAllowed := strings.Contains(w.Header().Get("Content-Security-Policy"), base64.StdEncoding.EncodeToString(hash[:]))
		if !isAllowed || !strings.Contains(script, "location.reload()") {
			t.Errorf("the page would not reload at an address with a fragment: %v\n%s", w.Header(), script)
		}
		return w, body
	}
	w, body := renderPage("<f>", 0, false)
	if w.Code != 503 {
		t.Errorf("status of the waiting page = %d, want 503", w.Code)
	}
	if want := "&lt;f&gt; is waking"; !strings.Contains(body, want) {
		t.Errorf("waiting page = %q, want it to contain %q", body, want)
	}
	if strings.Contains(body, "<f>") {
		t.Errorf("waiting page = %q, want the name <f> escaped everywhere", body)
	}
	if strings.Contains(body, "takes") {
		t.Errorf("waiting page = %q, want no estimate without a typical start time", body)
	}
	if got := w.Header().Get("Refresh"); got != "1" {
		t.Errorf("Refresh = %q, want 1", got)
	}
	if got := w.Header().Get("Cache-Control"); got != "no-store" {
		t.Errorf("Cache-Control = %q, want no-store", got)
	}
	if got := w.Header().Get("Content-Security-Policy"); strings.Contains(got, "frame-ancestors") {
		t.Errorf("Content-Security-Policy = %q, want it to allow frames", got)
	}
	if got := w.Header().Get("Content-Type"); !strings.HasPrefix(got, "text/html") {
		t.Errorf("Content-Type = %q, want text/html", got)
	}
	if _, body := renderPage("<f>", 5600*time.Millisecond, false); !strings.Contains(body, "This usually takes about 6 seconds.") {
		t.Errorf("how long it takes: %s", body)
	}
	if _, body := renderPage("bad", time.Minute, false); !strings.Contains(body, "</strong> failed to start.") ||
		strings.Contains(body, "Crash") || strings.Contains(body, "takes") {
		t.Errorf("page for an external caller: %s", body)
	}
	if _, body := renderPage("bad", time.Minute, true); !strings.Contains(body, "CrashLoopBackOff: no &lt;key&gt;") {
		t.Errorf("page for an internal caller: %s", body)
	}

	file := filepath.Join(t.TempDir(), "waiting.html")
	loadTemplate := func(text string) (err error) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		page, err = ReadWaitingPage(file)
		return err
	}
	if err := loadTemplate(
		"<h1>{{.Function}}</h1>{{if .Fails}}no: {{.Reason}}{{else}}in {{.Seconds}} s{{end}}"); err != nil {
		t.Fatal(err)
	}
	if w, body := renderPage("<f>", 3*time.Second, false); body != "<h1>&lt;f&gt;</h1>in 3 s" || w.Code != 503 ||
		w.Header().Get("Refresh") != "1" {
		t.Errorf("custom page: %d %s", w.Code, body)
	}
	if _, body := renderPage("bad", 0, true); body != "<h1>bad</h1>no: Replica status: CrashLoopBackOff: no &lt;key&gt;." {
		t.Errorf("custom page for a failing function: %s", body)
	}
	for _, invalid := range []string{"{{if}}", "{{.Pods}}"} {
		if err := loadTemplate(invalid); err == nil || !strings.Contains(err.Error(), "EDGE_WAITING_PAGE_FILE") {
			t.Errorf("ReadWaitingPage() of %q = %v, want an error that names EDGE_WAITING_PAGE_FILE", invalid, err)
		}
	}
}

func TestOnlyWindowsAndFramesWantWaitingPage(t *testing.T) {
	t.Parallel()
	const html, navigate = "Accept: text/html", "Sec-Fetch-Mode: navigate"
	for name, c := range map[string]struct {
		method  string
		headers []string
		want    bool
	}{
		"window":                 {"GET", []string{html, navigate, "Sec-Fetch-Dest: document"}, true},
		"frame":                  {"GET", []string{html, navigate, "Sec-Fetch-Dest: iframe"}, true},
		"window over plain HTTP": {"GET", []string{html, "Upgrade-Insecure-Requests: 1"}, true},
		"form":                   {"POST", []string{html, navigate, "Sec-Fetch-Dest: document"}, false},
		"service worker":         {"GET", []string{html, navigate, "Sec-Fetch-Dest: empty"}, false},
		"preload for a worker":   {"GET", []string{html, navigate, "Service-Worker-Navigation-Preload: true"}, false},
		"script":                 {"GET", []string{html, "Sec-Fetch-Mode: cors"}, false},
		"script over plain HTTP": {"GET", []string{html}, false},
		"WebSocket":              {"GET", []string{html, navigate, "Upgrade: websocket"}, false},
	} {
		r := httptest.NewRequest(c.method, "/", nil)
		for _, line := range c.headers {
			key, value, _ := strings.Cut(line, ": ")
			r.Header.Set(key, value)
		}
		if got := wantsWaitingPage(r); got != c.want {
			t.Errorf("wantsWaitingPage() of a %s = %t, want %t", name, got, c.want)
		}
	}
}

func TestWaitingPageReplacesErrorsAfterWake(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		readyFor time.Duration
		status   int
		want     string
	}{
		{4 * time.Second, http.StatusNotFound, "waiting page"},
		{4 * time.Second, http.StatusBadGateway, "waiting page"},
		{4 * time.Second, http.StatusForbidden, "own response"},
		{6 * time.Second, http.StatusNotFound, "own response"},
		{6 * time.Second, http.StatusInternalServerError, "own response"},
	} {
		synctest.Test(t, func(t *testing.T) {
			set := replica.NewSet(loadreport.NewTracker())
			set.Apply(&wire.FunctionRecord{
				Name:    "web",
				Version: &wire.Version{Epoch: 1, Seq: 1},
				Replicas: []*wire.Replica{
					{Name: "web-0", Host: "127.0.0.1", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY},
				},
			}, &function.Specification{})
			f, _ := set.Get("web")
			time.Sleep(c.readyFor)
			recorder := httptest.NewRecorder()
			w := &startupErrorWriter{
				ResponseWriter:   recorder,
				function:         f,
				writeWaitingPage: func(w http.ResponseWriter) { _, _ = io.WriteString(w, "waiting page") },
			}
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, "own response")
			if got := recorder.Body.String(); got != c.want {
				t.Errorf("body for a %d of a replica ready for %v = %q, want %q", c.status, c.readyFor, got, c.want)
			}
		})
	}
}
