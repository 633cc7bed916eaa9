package eventapi_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// holdTimeout is for how long the edge holds a publisher while a replica has no address.
const holdTimeout = 5 * time.Second

// startReplica lists a replica in another namespace than the fixture's. Without addresses, it is still starting.
func (f *eventsFixture) startReplica(addresses ...*wire.OwnAddress) {
	identity := &wire.Identity{Addresses: addresses}
	if len(addresses) == 0 {
		identity.Pending = true
		identity.PendingSinceUnixMs = time.Now().UnixMilli() + 1 // rounded up, to follow a connection just made
	}
	f.AddFunction("other", function.Specification{}, &wire.FunctionRecord{
		Namespace:       "blog",
		DesiredReplicas: 1,
		Replicas:        []*wire.Replica{{Name: "other-1", Identity: identity}},
	})
}

func TestOlderConnectionIsNotHeld(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ hasFastPath, usesHTTP2 bool }{
		"net/http":  {},
		"fast path": {hasFastPath: true},
		"HTTP/2":    {usesHTTP2: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fx := newEventsFixture(t)
			options := httpserver.Options{Handler: fx.API.PublicHandler(), Log: slog.New(slog.DiscardHandler), Plain: c.hasFastPath}
			server := httpserver.New(options)
			if err := server.Listen(t.Context(), "127.0.0.1:0"); err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancel(t.Context())
			stopped := make(chan error)
			go func() { stopped <- server.Run(ctx, testkit.Deadline) }()
			transport := &http.Transport{Protocols: &http.Protocols{}, MaxConnsPerHost: 1}
			transport.Protocols.SetHTTP1(!c.usesHTTP2)
			transport.Protocols.SetUnencryptedHTTP2(c.usesHTTP2)
			defer func() {
				transport.CloseIdleConnections()
				stop()
				<-stopped
			}()
			publish := func() time.Duration {
				start := time.Now()
				resp, err := (&http.Client{Transport: transport}).Get("http://" + server.Addr().String() + "/publish-event/reload")
				if err != nil {
					t.Fatal(err)
				}
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusNoContent {
					t.Fatalf("status = %d, want 204", resp.StatusCode)
				}
				return time.Since(start)
			}
			publish()
			fx.startReplica()
			if got := publish(); got >= holdTimeout {
				t.Errorf("an event took %v while a replica started, want no hold", got)
			}
		})
	}
}

func TestPublisherWithAPIKeyIsHeldUntilItsAddressIsKnown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const key = "0123456789abcdef0123"
		fx := newEventsFixture(t)
		fx.API.CallerKeys = apitest.LoadKeys(t, "ci "+key+"\n")
		fx.startReplica()
		time.AfterFunc(time.Second, func() { fx.startReplica(&wire.OwnAddress{Ip: "10.0.7.7"}) })
		w := apitest.DoRequest(fx.API.PublicHandler(), "10.0.7.7:4000", "POST", "/publish-event/inside",
			"SlimFaas-Api-Key: "+key)
		if w.Code != http.StatusNoContent {
			t.Errorf("status of a starting replica's private event = %d, want 204", w.Code)
		}
	})
}

func TestKnownGatewayIsNotHeld(t *testing.T) {
	t.Parallel()
	for peer, want := range map[string]time.Duration{"172.18.0.1:4000": 0, "172.18.0.9:4000": holdTimeout} {
		synctest.Test(t, func(t *testing.T) {
			fx := newEventsFixture(t)
			fx.API.AccessRules.OperatorGateway = func() netip.Addr { return netip.MustParseAddr("172.18.0.1") }
			fx.startReplica()
			start := time.Now()
			apitest.DoRequest(fx.API.PublicHandler(), peer, "POST", "/publish-event/reload")
			if got := time.Since(start); got != want {
				t.Errorf("the event of %s was held for %v, want %v", peer, got, want)
			}
		})
	}
}
