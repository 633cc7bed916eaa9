package httpapi_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newEnvironmentsFixture returns an API whose sync calls respond with the function's name.
func newEnvironmentsFixture(t testing.TB, rules *wire.NamespaceRules) *apitest.Fixture {
	t.Helper()
	fx := apitest.NewFixture(t)
	fx.KeepNamespacesApart(rules)
	public, private := function.Default(), function.Default()
	private.DefaultVisibility = function.Private
	for _, name := range []string{"api.prod", "api.pr-1", "api.own", "auth.own", "payout.prod", "mail.prod", "draft.pr-1"} {
		fx.AddWorkload(name, public)
	}
	fx.AddWorkload("db.prod", private)
	fx.AddWorkload("db.pr-1", private)
	for _, name := range []string{"pdf.prod", "pdf.pr-1", "mail.own", "only.prod", "ocr.prod", "thumbs.pr-1"} {
		_, namespace, _ := strings.Cut(name, ".")
		fx.AddWorkers(name, namespace, public)
	}
	fx.AddWorkers("ocr.pr-1", "pr-1", private)
	fx.AddWorkers("old", "prod", public)
	writeName := func(w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
		_, _ = io.WriteString(w, info.Function.Name())
		w.Header().Set("Prefix", info.ForwardedPrefix())
	}
	fx.API.Handle(route.Function, writeName)
	return fx
}

// outcomeOf returns the function that a request reaches, or else the status.
func outcomeOf(fx *apitest.Fixture, peer, target string, headers ...string) string {
	w := apitest.DoRequest(fx.API.PublicHandler(), peer, http.MethodPost, target, headers...)
	if w.Code != http.StatusOK {
		return strconv.Itoa(w.Code)
	}
	return w.Body.String()
}

func TestNameMeansTheFunctionInTheCallersNamespace(t *testing.T) {
	t.Parallel()
	const unassigned = apitest.ExternalPeer
	shared, inOwn := &wire.NamespaceRules{}, &wire.NamespaceRules{OwnIsEnvironment: true}
	withDefault, withPreview := &wire.NamespaceRules{DefaultNamespace: "prod"}, &wire.NamespaceRules{Previews: []string{"pr-1"}}
	for _, c := range []struct {
		rules            *wire.NamespaceRules
		peer, name, want string
	}{
		{inOwn, apitest.PreviewReplica, "api", "api.pr-1"},
		{inOwn, apitest.PreviewPod, "api", "api.pr-1"},
		{inOwn, apitest.ProductionPod, "api", "api.prod"},
		{inOwn, apitest.PreviewPod, "auth", "404"},
		{withDefault, apitest.PreviewPod, "payout", "404"},
		{inOwn, apitest.PreviewPod, "auth.own", "auth.own"},
		{inOwn, apitest.PreviewReplica, "db", "db.pr-1"},
		{inOwn, apitest.PreviewPod, "db", "404"},
		{inOwn, apitest.PreviewReplica, "db.prod", "404"},
		{withDefault, unassigned, "api", "api.own"},
		{withDefault, apitest.UnassignedPod, "payout", "payout.prod"},
		{withDefault, unassigned, "mail", "mail.own"},
		{withDefault, unassigned, "draft", "404"},
		{withDefault, unassigned, "thumbs", "404"},
		{shared, unassigned, "payout", "404"},
		{shared, unassigned, "thumbs", "thumbs.pr-1"},
		{&wire.NamespaceRules{DefaultNamespace: "pr-1", Previews: []string{"pr-1"}}, unassigned, "draft", "404"},
		{shared, apitest.PreviewPod, "PDF", "pdf.pr-1"},
		{shared, apitest.PreviewPod, "PDF.prod", "pdf.prod"},
		{shared, apitest.PreviewPod, "only", "404"},
		{shared, apitest.PreviewPod, "mail", "mail.own"},
		{inOwn, apitest.PreviewPod, "mail", "404"},
		{shared, apitest.ProductionPod, "old", "old"},
		{shared, apitest.PreviewPod, "old", "404"},
		{shared, apitest.PreviewPod, "old.prod", "old"},
		{shared, unassigned, "old", "old"},
		{shared, unassigned, "only", "only.prod"},
		{shared, unassigned, "pdf", "409"},
		{shared, unassigned, "ocr", "ocr.prod"},
		{withDefault, unassigned, "pdf", "pdf.prod"},
		{withPreview, unassigned, "pdf", "pdf.prod"},
		{&wire.NamespaceRules{AreJoined: true, DefaultNamespace: "prod"}, unassigned, "pdf", "pdf.prod"},
		{&wire.NamespaceRules{AreJoined: true}, apitest.PreviewReplica, "api", "api.own"},
	} {
		fx := newEnvironmentsFixture(t, c.rules)
		if got := outcomeOf(fx, c.peer, "/function/"+c.name+"/"); got != c.want {
			t.Errorf("%v: %s from %s = %s, want %s", c.rules, c.name, c.peer, got, c.want)
		}
	}
}

func TestKnownPodDoesNotReachDefaultNamespaceByShortName(t *testing.T) {
	t.Parallel()
	fx := newEnvironmentsFixture(t, &wire.NamespaceRules{DefaultNamespace: "prod"})
	const pod = apitest.UnassignedPod
	fx.AddFunction(environment.AddressesRecord, function.Default(), &wire.FunctionRecord{
		UnassignedAddresses: &wire.UnassignedAddresses{Pods: [][]byte{netip.MustParseAddrPort(pod).Addr().AsSlice()}},
	})
	fx.API.Handle(route.AsyncCallback, func(w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
		_, _ = io.WriteString(w, info.Name)
	})
	for _, c := range []struct {
		peer, target string
		headers      []string
		want         string
	}{
		{pod, "/function/payout/", nil, "404"},
		{pod, "/function/payout/", []string{"X-Forwarded-For: 203.0.113.7"}, "payout.prod"},
		{pod, "/function/payout.prod/", nil, "payout.prod"},
		{pod, "/function/auth/", nil, "auth.own"},
		{pod, "/function/pdf/", nil, "pdf.prod"},
		{pod, "/async-function-callback/payout/id/success", nil, "payout.prod"},
		{apitest.ExternalPeer, "/function/payout/", nil, "payout.prod"},
	} {
		if got := outcomeOf(fx, c.peer, c.target, c.headers...); got != c.want {
			t.Errorf("%s from %s with %q = %s, want %s", c.target, c.peer, c.headers, got, c.want)
		}
	}
	w := apitest.DoRequest(fx.API.PublicHandler(), pod, http.MethodGet, "/function/payout/")
	if !strings.Contains(w.Body.String(), "payout.NAMESPACE") {
		t.Errorf("body of the 404 = %s, want the form of the full name", w.Body)
	}
}

func TestNotFoundSaysHowToWriteAFullName(t *testing.T) {
	t.Parallel()
	fx := newEnvironmentsFixture(t, &wire.NamespaceRules{DefaultNamespace: "prod"})
	for name, want := range map[string]bool{"draft": true, "db": true, "mistyped": true, "draft.prod": false} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, http.MethodGet, "/function/"+name+"/")
		if got := strings.Contains(w.Body.String(), name+".NAMESPACE"); w.Code != http.StatusNotFound || got != want {
			t.Errorf("%s gets %d %s, want 404, with a full name: %t", name, w.Code, w.Body, want)
		}
	}
}

func TestOnlyTheAddressDecidesTheNamespace(t *testing.T) {
	t.Parallel()
	fx := newEnvironmentsFixture(t, &wire.NamespaceRules{OwnIsEnvironment: true})
	relayed := []string{"X-Forwarded-For: 10.1.0.1", "User-Agent: Mozilla/5.0", "Sec-Fetch-Site: same-origin"}
	if got := outcomeOf(fx, apitest.PreviewPod, "/function/api/", relayed...); got != "api.pr-1" {
		t.Errorf("a relayed call reaches %s, want api.pr-1", got)
	}
	if got := outcomeOf(fx, apitest.ProxyPeer, "/function/api/", "X-Forwarded-For: 10.2.0.1"); got != "api.pr-1" {
		t.Errorf("a call through a trusted proxy reaches %s, want api.pr-1", got)
	}
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.PreviewPod, http.MethodGet, "/function/api/x")
	if got := w.Header().Get("Prefix"); got != "/function/api" {
		t.Errorf("forwarded prefix = %q, want /function/api", got)
	}
	w = apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, http.MethodGet, "/function/pdf/")
	if want := "pdf.pr-1 or pdf.prod"; !strings.Contains(w.Body.String(), want) {
		t.Errorf("response to an ambiguous name = %s, want %q in it", w.Body, want)
	}
	// The record of the address's new owner arrives first.
	fx.SetEnvironment("prod", false, apitest.PreviewPod)
	fx.SetEnvironment("pr-1", false)
	if got := outcomeOf(fx, apitest.PreviewPod, "/function/api/"); got != "api.prod" {
		t.Errorf("a call from a reassigned address reaches %s, want api.prod", got)
	}
}

func TestNewPodWaitsForItsNamespace(t *testing.T) {
	t.Parallel()
	const newPod, reportDelay = "10.2.0.7:4000", 700 * time.Millisecond
	for _, c := range []struct {
		name, awaitingNamespace, peer, function, want string
		wantDelay                                     time.Duration
	}{
		{"the pod", "pr-1", newPod, "api", "api.pr-1", reportDelay},
		{"the pod, for a name that is only there", "pr-1", newPod, "web", "web.pr-1", reportDelay},
		{"an unassigned pod", "pr-1", apitest.UnassignedPod, "api", "api.own", reportDelay},
		{"a full name", "pr-1", newPod, "api.own", "api.own", 0},
		{"a worker that serves all", "pr-1", apitest.UnassignedPod, "mail", "mail.own", 0},
		{"a known pod", "pr-1", apitest.ProductionPod, "api", "api.prod", 0},
		{"a visitor from the internet", "pr-1", apitest.ExternalPeer, "api", "api.own", 0},
		{"a pod to which the name means the same", "own", newPod, "api", "api.own", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			fx := newEnvironmentsFixture(t, &wire.NamespaceRules{OwnIsEnvironment: c.function != "mail"})
			fx.SetEnvironment(c.awaitingNamespace, true)
			defer time.AfterFunc(reportDelay, func() { fx.SetEnvironment(c.awaitingNamespace, false, newPod) }).Stop()
			startedAt := time.Now()
			got := outcomeOf(fx, c.peer, "/function/"+c.function+"/")
			if delay := time.Since(startedAt); got != c.want || delay != c.wantDelay {
				t.Errorf("%s reaches %s after %s, want %s after %s", c.name, got, delay, c.want, c.wantDelay)
			}
		})
	}
}

func TestCallerThatMayBeALatePodIsRefused(t *testing.T) {
	t.Parallel()
	const caller, wait = apitest.UnassignedPod, 5 * time.Second
	node := []string{"192.168.0.1:1"}
	for _, c := range []struct {
		name, function, header string
		hasCalled              bool // before the pod was scheduled
		known, released        []string
		podAge                 time.Duration
		want                   string
		wantDelay              time.Duration
	}{
		{name: "an unknown caller", want: "503", wantDelay: wait},
		{name: "the pod has pulled its image for minutes", podAge: 4 * time.Minute, want: "503", wantDelay: wait},
		{name: "the pod is stuck", podAge: 5 * time.Minute, want: "payout.prod", wantDelay: wait},
		{name: "a full name", function: "payout.prod", want: "payout.prod"},
		{name: "a relayed request", header: "X-Forwarded-For: 192.0.2.1", want: "payout.prod", wantDelay: wait},
		{name: "another proxy header", header: "X-Real-IP: 192.0.2.1", want: "503", wantDelay: wait},
		{name: "a known pod or node", known: []string{"10.8.0.1:1", caller, "10.9.0.2:1"}, want: "payout.prod"},
		{name: "an earlier caller", hasCalled: true, known: node, want: "payout.prod"},
		{name: "an earlier caller, with unwatched namespaces", hasCalled: true, want: "payout.prod", wantDelay: wait},
		{name: "an ended pod's address", hasCalled: true, known: node, released: []string{caller}, want: "503", wantDelay: wait},
	} {
		synctest.Test(t, func(t *testing.T) {
			fx := newEnvironmentsFixture(t, &wire.NamespaceRules{DefaultNamespace: "prod"})
			if c.hasCalled {
				outcomeOf(fx, caller, "/function/api.prod/")
			}
			time.Sleep(time.Hour)
			fx.SetEnvironment("pr-1", true)
			fx.SetUnassignedAddresses(c.known, c.released)
			time.Sleep(c.podAge)
			target, header := "/function/"+cmp.Or(c.function, "payout")+"/", cmp.Or(c.header, "A: b")
			startedAt := time.Now()
			got := outcomeOf(fx, caller, target, header)
			if delay := time.Since(startedAt); got != c.want || delay != c.wantDelay {
				t.Errorf("%s: got %s after %s, want %s after %s", c.name, got, delay, c.want, c.wantDelay)
			}
			time.Sleep(20 * time.Second) // the edge no longer waits for this address
			if got := outcomeOf(fx, caller, target, header); got != c.want {
				t.Errorf("%s: the next request got %s, want %s", c.name, got, c.want)
			}
		})
	}
}

func TestLatePodIsToldTheFullNameAndServedOnceItIsKnown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const pod = "10.2.0.7:4000"
		fx := newEnvironmentsFixture(t, &wire.NamespaceRules{DefaultNamespace: "prod"})
		fx.SetEnvironment("pr-1", true)
		fx.SetUnassignedAddresses(nil, nil)
		w := apitest.DoRequest(fx.API.PublicHandler(), pod, http.MethodGet, "/function/web/")
		if want := "web.pr-1 or web.prod"; !strings.Contains(w.Body.String(), want) || w.Header().Get("Retry-After") == "" {
			t.Errorf("response = %s with the header %v, want %q and Retry-After", w.Body, w.Header(), want)
		}
		fx.SetEnvironment("pr-1", false, pod)
		if got := outcomeOf(fx, pod, "/function/web/"); got != "web.pr-1" {
			t.Errorf("the retry reaches %s, want web.pr-1", got)
		}
	})
}

// A scaler of b51776335 does not say which addresses are known, so the edge would refuse every Ingress controller.
func TestNobodyIsRefusedUnderAScalerThatListsNoAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newEnvironmentsFixture(t, &wire.NamespaceRules{})
		fx.SetEnvironment("pr-1", true)
		if got := outcomeOf(fx, apitest.UnassignedPod, "/function/api/"); got != "api.own" {
			t.Errorf("the call reaches %s, want api.own", got)
		}
	})
}

func TestEventLoopPassesOnACallerThatMustWait(t *testing.T) {
	t.Parallel()
	fx := newEnvironmentsFixture(t, &wire.NamespaceRules{OwnIsEnvironment: true})
	fx.SetEnvironment("pr-1", true)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for peer, wantAdmitted := range map[string]bool{apitest.UnassignedPod: false, apitest.ProductionPod: true} {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/function/api/", nil)
		r.RemoteAddr = peer
		if got := fx.API.AdmitSyncCall(httptest.NewRecorder(), r, &httpapi.RequestInfo{}) != nil; got != wantAdmitted {
			t.Errorf("the call from %s is admitted = %t, want %t", peer, got, wantAdmitted)
		}
	}
}

// BenchmarkAdmitByName compares the two forms of a name, from a pod among 200 environments.
func BenchmarkAdmitByName(b *testing.B) {
	fx := newEnvironmentsFixture(b, &wire.NamespaceRules{})
	for i := 2; i < 200; i++ {
		fx.SetEnvironment(fmt.Sprint("pr-", i), false, fmt.Sprintf("10.3.0.%d:1", i))
		fx.AddWorkload(fmt.Sprint("api.pr-", i), function.Default())
	}
	for _, name := range []string{"api", "api.pr-1"} {
		b.Run(name, func(b *testing.B) {
			r := httptest.NewRequestWithContext(b.Context(), http.MethodGet, "/function/"+name+"/", nil)
			r.RemoteAddr = apitest.PreviewPod
			w, info := httptest.NewRecorder(), &httpapi.RequestInfo{}
			b.ReportAllocs()
			for b.Loop() {
				if fx.API.AdmitSyncCall(w, r, info) == nil {
					b.Fatalf("the call is refused: %s", w.Body)
				}
			}
		})
	}
}
