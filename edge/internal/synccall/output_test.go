package synccall_test

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyInternalCallersSeeOutput(t *testing.T) {
	t.Parallel()
	crashing := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	defer crashing.Close()
	config := edgetest.Config{ConfigureCalls: func(h *synccall.Handler) {
		h.Output = &synccall.OutputReader{Queue: fixedLog(strings.Repeat("é", 50_000) + "\n\x1b[31mSyntaxError\x1b[0m: <b>\n")}
	}}
	for status, replicas := range map[int][]string{503: nil, 502: {crashing.Listener.Addr().String()}} {
		for peer, want := range map[string]bool{"127.0.0.4:1": true, "127.0.0.5:1": false} {
			r := httptest.NewRequest(http.MethodGet, "/function/app/", nil)
			r.Host = "localhost"
			r.RemoteAddr = peer
			r.Header = http.Header{"Prefer": {"wait=0"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Site": {"none"}}
			if replicas != nil {
				r.Header.Del("Prefer")
			}
			w := httptest.NewRecorder()
			edgetest.Start(t, config, replicas...).API.PublicHandler().ServeHTTP(w, r)
			body := w.Body.String()
			if w.Code != status || strings.Contains(body, "SyntaxError: &lt;b&gt;") != want || len(body) > 16<<10 {
				t.Errorf("%s got %d with %d bytes, want %d: %.1000s", peer, w.Code, len(body), status, body)
			}
		}
	}
}

// startWithOutput starts an edge as `slimfaas up` does. Its function has the given annotations and no replica.
func startWithOutput(t *testing.T, annotations map[string]string) *edgetest.Edge {
	t.Helper()
	e := edgetest.Start(t, edgetest.Config{
		ConfigureAPI: func(o *httpapi.Options) {
			o.InternalPort = func() int { return 30031 }
			o.HasDashboard = true
		},
		ConfigureCalls: func(h *synccall.Handler) {
			h.Output = &synccall.OutputReader{Queue: fixedLog("SyntaxError")}
		},
	})
	spec, problems := function.Parse("app", annotations)
	if len(problems) > 0 {
		t.Fatalf("parsing the annotations %v: %v", annotations, problems)
	}
	e.Functions.Apply(&wire.FunctionRecord{
		Name:            "app",
		Version:         &wire.Version{Epoch: 1, Seq: 2},
		DesiredReplicas: 1,
		Replicas: []*wire.Replica{{
			Name: "app-0", State: wire.ReplicaState_REPLICA_STATE_PENDING, Detail: "start timed out; raise the timeout",
			Cause: string(function.CauseStartTimeout), CrashCount: 1,
		}},
	}, &spec)
	return e
}

// navigate sends Chromium's headers for a typed URL from an internal address. changes alternate between the name of
// a header and another value.
func navigate(e *edgetest.Edge, method, url string, changes ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, url, nil)
	r.RemoteAddr = "127.0.0.4:1"
	r.Header = http.Header{
		"User-Agent": {"Mozilla/5.0"}, "Accept": {"text/html"}, "Prefer": {"wait=0"},
		"Sec-Fetch-Site": {"none"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Dest": {"document"},
	}
	for i := 0; i < len(changes); i += 2 {
		r.Header.Set(changes[i], changes[i+1])
	}
	r.RemoteAddr = cmp.Or(r.Header.Get("Peer"), r.RemoteAddr)
	w := httptest.NewRecorder()
	e.API.PublicHandler().ServeHTTP(w, r)
	return w
}

func TestPagesForThisMachineLinkToDashboard(t *testing.T) {
	t.Parallel()
	const own, local = "http://app.localhost/", "127.0.0.1:1"
	const link = `<a href="http://127.0.0.1:30031/#f=app"`
	for _, hasWaitingPage := range []string{"true", "false"} {
		e := startWithOutput(t, map[string]string{
			"SlimFaas/Host": "app.localhost,tunnel.example.com", "SlimFaas/WaitingPage": hasWaitingPage,
		})
		e.API.AccessRules.InternalNetworks = []netip.Prefix{netip.MustParsePrefix("127.0.0.4/32")}
		for name, c := range map[string]struct {
			response             *httptest.ResponseRecorder
			wantOutput, wantLink bool
		}{
			"internal caller":  {navigate(e, "GET", own), true, false},
			"typed address":    {navigate(e, "GET", own, "Peer", local), false, true},
			"reload":           {navigate(e, "GET", own, "Peer", local, "Sec-Fetch-Site", "same-origin"), false, true},
			"dashboard's link": {navigate(e, "GET", own, "Peer", local, "Sec-Fetch-Site", "cross-site"), false, true},
			"proxy's visitor":  {navigate(e, "GET", own, "Peer", local, "X-Forwarded-For", "203.0.113.7"), false, false},
			"tunnel's visitor": {navigate(e, "GET", "http://tunnel.example.com/", "Peer", local), false, false},
			"external address": {navigate(e, "GET", own, "Peer", "203.0.113.7:1"), false, false},
		} {
			body := c.response.Body.String()
			hasOutput := strings.Contains(body, "SyntaxError") || strings.Contains(body, "raise the timeout")
			if c.response.Code != http.StatusServiceUnavailable || hasOutput != c.wantOutput ||
				strings.Contains(body, link) != c.wantLink {
				t.Errorf("%s, waiting page %s: got %d %s, want 503 with output: %t, and a link: %t",
					name, hasWaitingPage, c.response.Code, body, c.wantOutput, c.wantLink)
			}
		}
	}
}

func TestOnlyProgramsGetDirectionsToTheInternalListener(t *testing.T) {
	t.Parallel()
	e := startWithOutput(t, map[string]string{"SlimFaas/DefaultVisibility": "Private"})
	for _, c := range []struct {
		site, mode     string
		wantDirections bool
	}{{"", "", true}, {"same-origin", "cors", false}, {"none", "navigate", false}} {
		body := navigate(e, "GET", "http://localhost/function/app/", "Peer", "127.0.0.1:1", "User-Agent", "client",
			"Sec-Fetch-Site", c.site, "Sec-Fetch-Mode", c.mode).Body.String()
		if got := strings.Contains(body, "127.0.0.1:30031"); got != c.wantDirections {
			t.Errorf("Sec-Fetch-Site %q: the 404 names the internal port: %t, want %t; body: %s",
				c.site, got, c.wantDirections, body)
		}
	}
}

func TestErrorPageEndsWithAdvice(t *testing.T) {
	t.Parallel()
	e := startWithOutput(t, map[string]string{"SlimFaas/Host": "app.localhost"})
	page := navigate(e, "GET", "http://app.localhost/").Body.String()
	if !regexp.MustCompile(`(?s)No replica of app was ready.*SyntaxError.*raise the timeout.*slimfaas explain app`).
		MatchString(page) {
		t.Errorf("want the failure, the output and the advice in this order: %s", page)
	}
	body := navigate(e, "GET", "http://app.localhost/", "Sec-Fetch-Site", "none", "Sec-Fetch-Mode", "").Body.String()
	if !regexp.MustCompile(`"detail":"No replica of app [^"]*\). Replica status: [^"]*waiting for\."`).MatchString(body) {
		t.Errorf("JSON must have the advice in its detail: %s", body)
	}
}

// fixedLog is the output of every function.
type fixedLog string

func (l fixedLog) ReadLog(_ context.Context, _ *wire.ReadLogRequest, w io.Writer) error {
	_, err := io.WriteString(w, string(l))
	return err
}
