package httpapi_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/dataapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// registerDataRoutes registers the /data routes with a fake queue. If queueErr is nil, the queue responds with "of:"
// and the namespace of the request.
func (f *fixture) registerDataRoutes(public bool, queueErr error) {
	rule := quota.Rule{Percent: 100}
	dataapi.Register(f.api, dataapi.Routes{
		IsPublic: public, Log: slog.New(slog.DiscardHandler),
		ValueBudget: message.NewBudget(10, 1<<20, rule), FileBudget: message.NewBudget(10, 1<<20, rule),
		SendToQueue: func(_ context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
			return &wire.DataResponse{Answer: &wire.AskResponse{Status: 200, Body: []byte("of:" + r.GetNamespace())}}, queueErr
		},
	})
}

func TestDataNamespaceByCaller(t *testing.T) {
	t.Parallel()
	const (
		peerInNamespaceA    = "10.1.0.1"
		peerInOwnNamespace  = "10.1.0.2"
		peerTrustingAll     = "10.1.0.3"
		peerOfOlderScaler   = "10.1.0.4"
		peerInTwoNamespaces = "10.1.0.5"
		keyHeader           = "SlimFaas-Api-Key: " +
			"0123456789abcdef0123"
		crossSiteHeader = "Sec-Fetch-Site: cross-site"
	)
	for _, c := range []struct {
		dataIsPublic, keysConfigured bool
		peer, query, header          string
		want                         string
	}{
		{peer: externalPeer, want: "404"},
		{peer: externalPeer, keysConfigured: true, header: keyHeader, want: "404"},
		{peer: externalPeer, query: "namespace=a", want: "404"},
		{peer: untrustedPeer, want: "404"},
		{peer: peerInNamespaceA, want: "of:a"},
		{peer: peerInNamespaceA, keysConfigured: true, want: "of:a"},
		{peer: peerInNamespaceA, header: crossSiteHeader, want: "404"},
		{peer: peerInNamespaceA, query: "namespace=a", want: "of:a"},
		{peer: peerInNamespaceA, query: "namespace=b", want: "404"},
		{peer: peerInNamespaceA, query: "NameSpace=home", want: "404"},
		{peer: peerInOwnNamespace, want: "of:"},
		{peer: peerInOwnNamespace, query: "namespace=a", want: "404"},
		{peer: peerTrustingAll, want: "of:"},
		{peer: peerOfOlderScaler, want: "503"},
		{peer: peerInTwoNamespaces, want: "503"},
		{peer: loopbackPeer, want: "of:"},
		{peer: loopbackPeer, header: crossSiteHeader, want: "404"},
		{peer: loopbackPeer, query: "namespace=a", want: "of:a"},
		{peer: loopbackPeer, query: "namespace=home", want: "of:"},
		{peer: loopbackPeer, query: "namespace=a%00b", want: "400"},
		{dataIsPublic: true, peer: externalPeer, want: "of:"},
		{dataIsPublic: true, peer: externalPeer, header: crossSiteHeader, want: "of:"},
		{dataIsPublic: true, peer: externalPeer, query: "namespace=a", want: "404"},
		{dataIsPublic: true, peer: externalPeer, keysConfigured: true, want: "401"},
		{dataIsPublic: true, peer: externalPeer, keysConfigured: true, header: keyHeader, want: "of:"},
		{dataIsPublic: true, peer: externalPeer, keysConfigured: true, header: keyHeader, query: "namespace=a", want: "404"},
		{dataIsPublic: true, peer: peerInNamespaceA, keysConfigured: true, want: "of:"},
		{dataIsPublic: true, peer: loopbackPeer, query: "namespace=a", want: "of:a"},
	} {
		fx := newFixture(t)
		for i, f := range []struct {
			host   string
			record *wire.FunctionRecord
		}{
			{peerInNamespaceA, &wire.FunctionRecord{Namespace: "a", OwnNamespace: "home"}},
			{peerInOwnNamespace, &wire.FunctionRecord{Namespace: "home", OwnNamespace: "home"}},
			{peerTrustingAll, &wire.FunctionRecord{Namespace: "b", OwnNamespace: "home", TrustsOtherNamespaces: true}},
			{peerOfOlderScaler, &wire.FunctionRecord{Namespace: "home"}},
			{peerInTwoNamespaces, &wire.FunctionRecord{Namespace: "a", OwnNamespace: "home"}},
			{peerInTwoNamespaces, &wire.FunctionRecord{Namespace: "b", OwnNamespace: "home"}},
		} {
			f.record.Replicas = []*wire.Replica{{Name: "r", Host: f.host, State: wire.ReplicaState_REPLICA_STATE_READY}}
			fx.addFunction(fmt.Sprint("f", i), function.Specification{}, f.record)
		}
		if c.keysConfigured {
			fx.api.CallerKeys = loadKeys(t, "ci 0123456789abcdef0123\n")
		}
		fx.registerDataRoutes(c.dataIsPublic, nil)
		listener, peer := fx.api.PublicHandler(), strings.TrimSuffix(c.peer, ":4000")+":4000"
		if c.peer == loopbackPeer {
			listener = fx.api.InternalHandler()
		}
		for _, request := range []string{
			"GET /data/sets", "GET /data/sets/a", "POST /data/sets", "POST /DATA/Sets/a/", "DELETE /data/sets/a",
			"POST /data/sets/a/incr", "GET /data/hashsets", "POST /data/hashsets", "GET /data/hashsets/a",
			"DELETE /data/hashsets/a", "GET /data/files", "POST /data/files", "GET /data/files/a", "DELETE /data/files/a",
		} {
			method, path, _ := strings.Cut(request, " ")
			w := doRequest(listener, peer, method, path+"?"+c.query, strings.FieldsFunc(c.header, func(rune) bool {
				return false
			})...)
			got := fmt.Sprint(w.Code)
			if w.Code == http.StatusOK {
				got = w.Body.String()
			}
			if got != c.want {
				t.Errorf("%s, %+v: %d %s", request, c, w.Code, w.Body)
			}
		}
	}
}

func TestFailedDataWriteReportsOutcome(t *testing.T) {
	t.Parallel()
	for queueErr, want := range map[error]struct {
		status          int
		outcome, detail string
	}{
		queueclient.ErrOutcomeUnknown: {503, "unknown", "Idempotency-Key"},
		queueclient.ErrNoLeader:       {503, "none", "SlimData is unavailable"},
		queueclient.ErrLeaderTooOld:   {503, "none", "older release"},
		queueclient.ErrFull:           {429, "none", "SlimData is busy"},
	} {
		fx := newFixture(t)
		fx.registerDataRoutes(true, queueErr)
		w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/data/sets/a/incr")
		if body := w.Body.String(); w.Code != want.status || w.Header().Get("Outcome") != want.outcome ||
			!strings.Contains(body, `"outcome":"`+want.outcome) || !strings.Contains(body, want.detail) {
			t.Errorf("%v: %d %s", queueErr, w.Code, body)
		}
	}
}
