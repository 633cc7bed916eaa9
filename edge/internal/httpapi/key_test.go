package httpapi_test

import (
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAPIKeyRequirements(t *testing.T) {
	t.Parallel()
	keys := apitest.LoadKeys(t, "ci the-key-of-the-ci\npartner the-key-of-a-partner\n")
	const (
		ciKeyHeader      = "SlimFaas-Api-Key: the-key-of-the-ci"
		partnerKeyHeader = "SlimFaas-Api-Key: the-key-of-a-partner"
		bearer           = "Authorization: Bearer the-key-of-the-ci"
		unknownKeyHeader = "SlimFaas-Api-Key: the-key-of-nobody"
	)
	for _, c := range []struct {
		keys                 *apikey.Keys
		peer, target, header string
		status               int
	}{
		{nil, apitest.ExternalPeer, "/wake-function/fibonacci", "", 204},
		{nil, apitest.ExternalPeer, "/function/keyed/x", "", 401},
		{nil, apitest.ExternalPeer, "/function/keyed/x", ciKeyHeader, 401},
		{nil, apitest.InternalPeer, "/function/keyed/x", "", 200},
		{keys, apitest.ExternalPeer, "/wake-function/fibonacci", "", 401},
		{keys, apitest.ExternalPeer, "/wake-functions", unknownKeyHeader, 401},
		{keys, apitest.ExternalPeer, "/wake-functions", ciKeyHeader, 204},
		{keys, apitest.ExternalPeer, "/wake-function/fibonacci", bearer, 204},
		{keys, apitest.InternalPeer, "/wake-function/fibonacci", "", 204},
		{keys, apitest.ExternalPeer, "/publish-event/e", "", 401},
		{keys, apitest.ExternalPeer, "/publish-event/e", partnerKeyHeader, 200},
		{keys, apitest.ExternalPeer, "/function/fibonacci/x", "", 200},
		{keys, apitest.ExternalPeer, "/function/keyed/x", "", 401},
		{keys, apitest.ExternalPeer, "/function/keyed/x", bearer, 200},
		{keys, apitest.ExternalPeer, "/function/partners/x", ciKeyHeader, 403},
		{keys, apitest.ExternalPeer, "/function/partners/x", partnerKeyHeader, 200},
		{keys, apitest.ExternalPeer, "/function/nothing/x", "", 404},
		{keys, apitest.ExternalPeer, "/status-functions", "", 200},
	} {
		fx := apitest.NewFixture(t)
		fx.API.CallerKeys = c.keys
		fx.API.Handle(route.PublishEvent, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
			_, _ = io.WriteString(w, "published")
		})
		for name, holders := range map[string][]string{"keyed": nil, "partners": {"partner"}} {
			fx.Functions.Apply(&wire.FunctionRecord{Name: name, Namespace: "default", Version: &wire.Version{Epoch: 1, Seq: 1}},
				&function.Specification{RequireKey: true, KeyHolders: holders})
		}
		var headers []string
		if c.header != "" {
			headers = append(headers, c.header)
		}
		w := apitest.DoRequest(fx.API.PublicHandler(), c.peer, "GET", c.target, headers...)
		if w.Code != c.status {
			t.Errorf("%s from %s with %q and keys %v: %d, want %d", c.target, c.peer, c.header, c.keys != nil, w.Code, c.status)
		}
		if challenged := w.Header().Get("WWW-Authenticate") != ""; challenged != (w.Code == 401) {
			t.Errorf("%s: %d with WWW-Authenticate: %v", c.target, w.Code, challenged)
		}
	}
}

// If keys were forwarded, a public function could collect them and use them to call other functions.
func TestAPIKeysAreNotForwardedToFunctions(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.API.CallerKeys = apitest.LoadKeys(t, "ci the-key-of-the-ci\n")
	fx.API.OperatorKeys = apitest.LoadKeys(t, "root the-key-of-an-operator\n")
	var forwardedAuthorization []string
	fx.API.Handle(route.Function, func(_ http.ResponseWriter, r *http.Request, _ *httpapi.RequestInfo) {
		forwardedAuthorization = r.Header["Authorization"]
	})
	for _, peer := range []string{apitest.ExternalPeer, apitest.InternalPeer} {
		for header, want := range map[string][]string{
			"Authorization: Bearer the-key-of-the-ci":      nil,
			"Authorization: Bearer the-key-of-an-operator": nil,
			"Authorization: Bearer its-own-token":          {"Bearer its-own-token"},
		} {
			if w := apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", "/function/fibonacci/compute",
				header); w.Code != 200 ||
				!slices.Equal(forwardedAuthorization, want) {
				t.Errorf("from %s with %q: %d, and the function sees %q, want %q",
					peer, header, w.Code, forwardedAuthorization, want)
			}
		}
	}
}

func TestCallerKindAndIDAreSentToQueue(t *testing.T) {
	t.Parallel()
	keys := apitest.LoadKeys(t, "ci the-key-of-the-ci\npartner the-key-of-a-partner\n")
	fx := apitest.NewAsyncFixture(t)
	fx.API.CallerKeys = keys
	send := func(peer string, headers ...string) storedrequest.CallOptions {
		t.Helper()
		if w := apitest.DoRequest(fx.API.PublicHandler(), peer, "POST", "/async-function/fibonacci/x",
			headers...); w.Code != 202 {
			t.Fatalf("from %s with %q: %d %s", peer, headers, w.Code, w.Body)
		}
		return fx.LastOptions
	}
	const (
		ciKeyHeader = "SlimFaas-Api-Key: the-key-of-the-ci"
		alice       = "Authorization: Basic alice"
		bob         = "Authorization: Basic bob"
	)
	for _, c := range []struct {
		peer, header string
		want         wire.CallerKind
	}{
		{apitest.ExternalPeer, "X: y", wire.CallerKind_CALLER_KIND_OUTSIDE},
		{apitest.ExternalPeer, alice, wire.CallerKind_CALLER_KIND_OUTSIDE},
		{apitest.ExternalPeer, ciKeyHeader, wire.CallerKind_CALLER_KIND_KEY},
		{apitest.InternalPeer, "X: y", wire.CallerKind_CALLER_KIND_INTERNAL},
		{apitest.InternalPeer, "Origin: https://elsewhere.example", wire.CallerKind_CALLER_KIND_OUTSIDE},
	} {
		if got := send(c.peer, c.header).CallerKind; got != c.want {
			t.Errorf("from %s with %q: %v, want %v", c.peer, c.header, got, c.want)
		}
	}
	checkSameCaller := func(caseName string, same bool, first, second storedrequest.CallOptions) {
		t.Helper()
		if (first.Caller == second.Caller) != same {
			t.Errorf("%s: one caller is %v, want %v", caseName, !same, same)
		}
	}
	const otherPeer = "192.0.2.77:5"
	checkSameCaller("one address", true, send(apitest.ExternalPeer), send(apitest.ExternalPeer))
	checkSameCaller("two addresses", false, send(apitest.ExternalPeer), send(otherPeer))
	checkSameCaller("same IPv6 /64", true, send("[2001:db8::1]:5"), send("[2001:db8::2]:5"))
	checkSameCaller("different IPv6 /64s", false, send("[2001:db8::1]:5"), send("[2001:db8:0:1::1]:5"))
	checkSameCaller("one key from two addresses", true, send(apitest.ExternalPeer, ciKeyHeader), send(otherPeer,
		ciKeyHeader))
	checkSameCaller("two keys",
		false, send(apitest.ExternalPeer, ciKeyHeader), send(apitest.ExternalPeer,
			"Authorization: Bearer the-key-of-a-partner"))
	checkSameCaller("same Authorization from two addresses", true, send(apitest.ExternalPeer, alice), send(otherPeer,
		alice))
	checkSameCaller("different Authorization from one address", false, send(apitest.ExternalPeer, alice),
		send(apitest.ExternalPeer, bob))
}

func TestDelayIsLimitedWithoutAPIKey(t *testing.T) {
	t.Parallel()
	keys := apitest.LoadKeys(t, "ci the-key-of-the-ci\n")
	const (
		delayOneHour  = "SlimFaas-Delay: 1h"
		delayOneMonth = "SlimFaas-Delay: 720h"
		ciKeyHeader   = "SlimFaas-Api-Key: the-key-of-the-ci"
	)
	for _, c := range []struct {
		keys    *apikey.Keys
		peer    string
		headers []string
		status  int
	}{
		{nil, apitest.ExternalPeer, []string{delayOneMonth}, 202}, {keys, apitest.ExternalPeer, []string{delayOneHour}, 202},
		{keys, apitest.ExternalPeer, []string{delayOneMonth}, 403},
		{keys, apitest.ExternalPeer, []string{delayOneMonth, ciKeyHeader}, 202}, {keys, apitest.InternalPeer,
			[]string{delayOneMonth}, 202},
	} {
		fx := apitest.NewAsyncFixture(t)
		fx.API.CallerKeys = c.keys
		if w := apitest.DoRequest(fx.API.PublicHandler(), c.peer, "POST", "/async-function/fibonacci/x",
			c.headers...); w.Code != c.status {
			t.Errorf("%q from %s, keys %v: %d, want %d", c.headers, c.peer, c.keys != nil, w.Code, c.status)
		}
	}
}
