package httpapi_test

import (
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// loadKeys loads API keys from a temporary file with the given content.
func loadKeys(t *testing.T, lines string) *apikey.Keys {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := apikey.Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestAPIKeyRequirements(t *testing.T) {
	t.Parallel()
	keys := loadKeys(t, "ci the-key-of-the-ci\npartner the-key-of-a-partner\n")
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
		{nil, externalPeer, "/wake-function/fibonacci", "", 204},
		{nil, externalPeer, "/function/keyed/x", "", 401},
		{nil, externalPeer, "/function/keyed/x", ciKeyHeader, 401},
		{nil, internalPeer, "/function/keyed/x", "", 200},
		{keys, externalPeer, "/wake-function/fibonacci", "", 401},
		{keys, externalPeer, "/wake-functions", unknownKeyHeader, 401},
		{keys, externalPeer, "/wake-functions", ciKeyHeader, 204},
		{keys, externalPeer, "/wake-function/fibonacci", bearer, 204},
		{keys, internalPeer, "/wake-function/fibonacci", "", 204},
		{keys, externalPeer, "/publish-event/e", "", 401},
		{keys, externalPeer, "/publish-event/e", partnerKeyHeader, 200},
		{keys, externalPeer, "/function/fibonacci/x", "", 200},
		{keys, externalPeer, "/function/keyed/x", "", 401},
		{keys, externalPeer, "/function/keyed/x", bearer, 200},
		{keys, externalPeer, "/function/partners/x", ciKeyHeader, 403},
		{keys, externalPeer, "/function/partners/x", partnerKeyHeader, 200},
		{keys, externalPeer, "/function/nothing/x", "", 404},
		{keys, externalPeer, "/status-functions", "", 200},
	} {
		fx := newFixture(t)
		fx.api.CallerKeys = c.keys
		fx.api.Handle(route.PublishEvent, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
			_, _ = io.WriteString(w, "published")
		})
		for name, holders := range map[string][]string{"keyed": nil, "partners": {"partner"}} {
			fx.functions.Apply(&wire.FunctionRecord{Name: name, Namespace: "default", Version: &wire.Version{Epoch: 1, Seq: 1}},
				&function.Specification{RequireKey: true, KeyHolders: holders})
		}
		var headers []string
		if c.header != "" {
			headers = append(headers, c.header)
		}
		w := doRequest(fx.api.PublicHandler(), c.peer, "GET", c.target, headers...)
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
	fx := newFixture(t)
	fx.api.CallerKeys = loadKeys(t, "ci the-key-of-the-ci\n")
	fx.api.OperatorKeys = loadKeys(t, "root the-key-of-an-operator\n")
	var forwardedAuthorization []string
	fx.api.Handle(route.Function, func(_ http.ResponseWriter, r *http.Request, _ *httpapi.RequestInfo) {
		forwardedAuthorization = r.Header["Authorization"]
	})
	for _, peer := range []string{externalPeer, internalPeer} {
		for header, want := range map[string][]string{
			"Authorization: Bearer the-key-of-the-ci":      nil,
			"Authorization: Bearer the-key-of-an-operator": nil,
			"Authorization: Bearer its-own-token":          {"Bearer its-own-token"},
		} {
			if w := doRequest(fx.api.PublicHandler(), peer, "GET", "/function/fibonacci/compute", header); w.Code != 200 ||
				!slices.Equal(forwardedAuthorization, want) {
				t.Errorf("from %s with %q: %d, and the function sees %q, want %q",
					peer, header, w.Code, forwardedAuthorization, want)
			}
		}
	}
}

func TestCallerKindAndIDAreSentToQueue(t *testing.T) {
	t.Parallel()
	keys := loadKeys(t, "ci the-key-of-the-ci\npartner the-key-of-a-partner\n")
	fx := newAsyncFixture(t)
	fx.api.CallerKeys = keys
	send := func(peer string, headers ...string) message.CallOptions {
		t.Helper()
		if w := doRequest(fx.api.PublicHandler(), peer, "POST", "/async-function/fibonacci/x", headers...); w.Code != 202 {
			t.Fatalf("from %s with %q: %d %s", peer, headers, w.Code, w.Body)
		}
		return fx.lastOptions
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
		{externalPeer, "X: y", wire.CallerKind_CALLER_KIND_OUTSIDE},
		{externalPeer, alice, wire.CallerKind_CALLER_KIND_OUTSIDE},
		{externalPeer, ciKeyHeader, wire.CallerKind_CALLER_KIND_KEY},
		{internalPeer, "X: y", wire.CallerKind_CALLER_KIND_INTERNAL},
		{internalPeer, "Origin: https://elsewhere.example", wire.CallerKind_CALLER_KIND_OUTSIDE},
	} {
		if got := send(c.peer, c.header).CallerKind; got != c.want {
			t.Errorf("from %s with %q: %v, want %v", c.peer, c.header, got, c.want)
		}
	}
	checkSameCaller := func(caseName string, same bool, first, second message.CallOptions) {
		t.Helper()
		if (first.Caller == second.Caller) != same {
			t.Errorf("%s: one caller is %v, want %v", caseName, !same, same)
		}
	}
	const otherPeer = "192.0.2.77:5"
	checkSameCaller("one address", true, send(externalPeer), send(externalPeer))
	checkSameCaller("two addresses", false, send(externalPeer), send(otherPeer))
	checkSameCaller("same IPv6 /64", true, send("[2001:db8::1]:5"), send("[2001:db8::2]:5"))
	checkSameCaller("different IPv6 /64s", false, send("[2001:db8::1]:5"), send("[2001:db8:0:1::1]:5"))
	checkSameCaller("one key from two addresses", true, send(externalPeer, ciKeyHeader), send(otherPeer, ciKeyHeader))
	checkSameCaller("two keys",
		false, send(externalPeer, ciKeyHeader), send(externalPeer, "Authorization: Bearer the-key-of-a-partner"))
	checkSameCaller("same Authorization from two addresses", true, send(externalPeer, alice), send(otherPeer, alice))
	checkSameCaller("different Authorization from one address", false, send(externalPeer, alice), send(externalPeer, bob))
}

func TestDelayIsLimitedWithoutAPIKey(t *testing.T) {
	t.Parallel()
	keys := loadKeys(t, "ci the-key-of-the-ci\n")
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
		{nil, externalPeer, []string{delayOneMonth}, 202}, {keys, externalPeer, []string{delayOneHour}, 202},
		{keys, externalPeer, []string{delayOneMonth}, 403},
		{keys, externalPeer, []string{delayOneMonth, ciKeyHeader}, 202}, {keys, internalPeer, []string{delayOneMonth}, 202},
	} {
		fx := newAsyncFixture(t)
		fx.api.CallerKeys = c.keys
		if w := doRequest(fx.api.PublicHandler(), c.peer, "POST", "/async-function/fibonacci/x",
			c.headers...); w.Code != c.status {
			t.Errorf("%q from %s, keys %v: %d, want %d", c.headers, c.peer, c.keys != nil, w.Code, c.status)
		}
	}
}
