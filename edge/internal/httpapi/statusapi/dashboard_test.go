package statusapi_test

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
)

type dashboardFixture struct {
	*apitest.Fixture
	home *statusapi.Home
}

// newDashboardFixture returns an API with a dashboard whose stream sends two events and ends: a full snapshot
// ("whole") and a ping.
func newDashboardFixture(t *testing.T) *dashboardFixture {
	t.Helper()
	fx := apitest.NewFixture(t)
	home := &statusapi.Home{
		Version:   "edge 1.2.3",
		Dashboard: &statusapi.Dashboard{Feed: fakeDashboard{}, Server: fakeDashboard{}},
	}
	statusapi.RegisterHome(fx.API, home)
	return &dashboardFixture{fx, home}
}

// fakeDashboard is the feed and the server of a dashboard.
type fakeDashboard struct{}

func (fakeDashboard) Subscribe(_ context.Context, write func([]byte) error) error {
	if err := write([]byte("event: whole\n\n")); err != nil {
		return err
	}
	return write([]byte("event: ping\n\n"))
}

func (fakeDashboard) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5001}
}

func TestLiveStreamIsForOperatorsOnly(t *testing.T) {
	t.Parallel()
	fx := newDashboardFixture(t)
	w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/live")
	if w.Code != 200 || w.Header().Get("Content-Type") != "text/event-stream" ||
		w.Body.String() != "event: whole\n\nevent: ping\n\n" || !w.Flushed {
		t.Errorf("an operator gets %d %v %s", w.Code, w.Header(), w.Body)
	}
	if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/live?once"); w.Code != 200 ||
		w.Body.String() != "event: whole\n\n" {
		t.Errorf("an operator who wants one message gets %d %s", w.Code, w.Body)
	}
	if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/live",
		"Sec-Fetch-Site: same-origin",
		"Referer: http://e/"); w.Code != 200 {
		t.Errorf("the page gets %d", w.Code)
	}
	for caller, w := range map[string]int{
		"an external caller": apitest.DoRequest(fx.API.InternalHandler(), apitest.ExternalPeer, "GET", "/live").Code,
		"a function":         apitest.DoRequest(fx.API.InternalHandler(), apitest.InternalPeer, "GET", "/live").Code,
		"a page of another site": apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/live",
			"Sec-Fetch-Site: cross-site").Code,
		"a function's sandboxed page": apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/live",
			"Origin: null",
			"Sec-Fetch-Site: cross-site").Code,
		"a DNS rebinding page": apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
			"http://evil.example/live").Code,
		"the public port": apitest.DoRequest(fx.API.PublicHandler(), apitest.LoopbackPeer, "GET", "/live").Code,
	} {
		if w != 404 {
			t.Errorf("%s gets %d", caller, w)
		}
	}
}

func TestDashboardFilesAreStaticAndHaveStrictCSP(t *testing.T) {
	t.Parallel()
	fx := newDashboardFixture(t)
	w := apitest.DoRequest(fx.API.InternalHandler(), apitest.ExternalPeer, "GET", "/", "Accept: text/html",
		"Sec-Fetch-Site: cross-site",
		"Sec-Fetch-Mode: navigate")
	page := w.Body.String()
	if w.Code != 200 || !strings.Contains(page, `src="front/app.js"`) {
		t.Errorf("GET / = %d %s, want 200 with the dashboard", w.Code, page)
	}
	if strings.Contains(page, "fibonacci") || strings.Contains(page, "1.2.3") {
		t.Errorf("GET / = %s, want neither a function nor the version in it", page)
	}
	if strings.Contains(page, "<script>") || strings.Contains(page, "style=") || strings.Contains(page, `="/`) {
		t.Errorf("there is an inline script or style, or an address that is not relative: %s", page)
	}
	for _, path := range []string{
		"/", "/front/app.js", "/front/worker.js", "/front/style.css", "/front/preact-htm.js", "/front/icon.svg",
	} {
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", path, "Accept: text/html")
		policy := w.Header().Get("Content-Security-Policy")
		for _, part := range []string{
			"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
		} {
			if w.Code != 200 || !strings.Contains(policy, part) || strings.Contains(policy, "unsafe") {
				t.Errorf("%s: %d, and its policy is %q", path, w.Code, policy)
			}
		}
		if revalidated := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", path, "Accept: text/html",
			"If-None-Match: "+w.Header().Get("Etag")); revalidated.Code != 304 {
			t.Errorf("%s is sent again: %d", path, revalidated.Code)
		}
	}
	for _, path := range []string{"/front/", "/front/nothing.js", "/front/../front.go", "/front/page/app.js"} {
		if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", path); w.Code != 404 {
			t.Errorf("GET %s: status = %d, want 404", path, w.Code)
		}
	}
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/front/app.js"); w.Code != 404 {
		t.Errorf("the public port has the page's files: %d", w.Code)
	}
}

// On the public port, / redirects a local operator's browser to the dashboard. Other callers get the list
// of functions.
func TestPublicRootRedirectsLocalOperatorsToDashboard(t *testing.T) {
	t.Parallel()
	fx := newDashboardFixture(t)
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.LoopbackPeer, "GET", "/",
		"Accept: text/html"); w.Code != 200 ||
		strings.Contains(w.Body.String(), "1.2.3") {
		t.Errorf("without OperatorsOnPublic: %d %s", w.Code, w.Body)
	}
	fx.API.AccessRules = access.Rules{
		InternalNetworks:  []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
		OperatorsOnPublic: true,
	}
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.LoopbackPeer, "GET", "/", "Accept: text/html")
	if w.Code != 307 || w.Header().Get("Location") != "http://e:5001/" {
		t.Errorf("a person on this machine gets %d %v", w.Code, w.Header())
	}
	for _, w := range []string{
		apitest.DoRequest(fx.API.PublicHandler(), apitest.LoopbackPeer, "GET", "/").Body.String(), // not a browser
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/", "Accept: text/html").Body.String(),
	} {
		if !strings.Contains(w, "fibonacci") {
			t.Errorf("GET / = %s, want the overview that lists fibonacci", w)
		}
	}
}
