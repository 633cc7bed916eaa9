package dataapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestDataNamespaceByCaller(t *testing.T) {
	t.Parallel()
	const (
		peerInNamespaceA        = "10.1.0.1"
		peerInOwnNamespace      = "10.1.0.2"
		peerTrustingAll         = "10.1.0.3"
		peerWithoutOwnNamespace = "10.1.0.4"
		peerInTwoNamespaces     = "10.1.0.5"
		keyHeader               = "SlimFaas-Api-Key: " +
			"0123456789abcdef0123"
		crossSiteHeader = "Sec-Fetch-Site: cross-site"
	)
	for _, c := range []struct {
		dataIsPublic, keysConfigured bool
		peer, query, header          string
		want                         string
	}{
		{peer: apitest.ExternalPeer, want: "404"},
		{peer: apitest.ExternalPeer, keysConfigured: true, header: keyHeader, want: "404"},
		{peer: apitest.ExternalPeer, query: "namespace=a", want: "404"},
		{peer: apitest.UntrustedPeer, want: "404"},
		{peer: peerInNamespaceA, want: "of:a"},
		{peer: peerInNamespaceA, keysConfigured: true, want: "of:a"},
		{peer: peerInNamespaceA, header: crossSiteHeader, want: "404"},
		{peer: peerInNamespaceA, query: "namespace=a", want: "of:a"},
		{peer: peerInNamespaceA, query: "namespace=b", want: "404"},
		{peer: peerInNamespaceA, query: "NameSpace=home", want: "404"},
		{peer: peerInOwnNamespace, want: "of:"},
		{peer: peerInOwnNamespace, query: "namespace=a", want: "404"},
		{peer: peerTrustingAll, want: "of:"},
		{peer: peerWithoutOwnNamespace, want: "503"},
		{peer: peerInTwoNamespaces, want: "503"},
		{peer: apitest.LoopbackPeer, want: "of:"},
		{peer: apitest.LoopbackPeer, header: crossSiteHeader, want: "404"},
		{peer: apitest.LoopbackPeer, query: "namespace=a", want: "of:a"},
		{peer: apitest.LoopbackPeer, query: "namespace=home", want: "of:"},
		{peer: apitest.LoopbackPeer, query: "namespace=a%00b", want: "400"},
		{dataIsPublic: true, peer: apitest.ExternalPeer, want: "of:"},
		{dataIsPublic: true, peer: apitest.ExternalPeer, header: crossSiteHeader, want: "of:"},
		{dataIsPublic: true, peer: apitest.ExternalPeer, query: "namespace=a", want: "404"},
		{dataIsPublic: true, peer: apitest.ExternalPeer, keysConfigured: true, want: "401"},
		{dataIsPublic: true, peer: apitest.ExternalPeer, keysConfigured: true, header: keyHeader, want: "of:"},
		{dataIsPublic: true, peer: apitest.ExternalPeer, keysConfigured: true, header: keyHeader, query: "namespace=a",
			want: "404"},
		{dataIsPublic: true, peer: peerInNamespaceA, keysConfigured: true, want: "of:"},
		{dataIsPublic: true, peer: apitest.LoopbackPeer, query: "namespace=a", want: "of:a"},
	} {
		fx := apitest.NewFixture(t)
		for i, f := range []struct {
			host   string
			record *wire.FunctionRecord
		}{
			{peerInNamespaceA, &wire.FunctionRecord{Namespace: "a", OwnNamespace: "home"}},
			{peerInOwnNamespace, &wire.FunctionRecord{Namespace: "home", OwnNamespace: "home"}},
			{peerTrustingAll, &wire.FunctionRecord{Namespace: "b", OwnNamespace: "home", TrustsOtherNamespaces: true}},
			{peerWithoutOwnNamespace, &wire.FunctionRecord{Namespace: "home"}},
			{peerInTwoNamespaces, &wire.FunctionRecord{Namespace: "a", OwnNamespace: "home"}},
			{peerInTwoNamespaces, &wire.FunctionRecord{Namespace: "b", OwnNamespace: "home"}},
		} {
			f.record.Replicas = []*wire.Replica{{Name: "r", Host: f.host, State: wire.ReplicaState_REPLICA_STATE_READY}}
			fx.AddFunction(fmt.Sprint("f", i), function.Specification{}, f.record)
		}
		if c.keysConfigured {
			fx.API.CallerKeys = apitest.LoadKeys(t, "ci 0123456789abcdef0123\n")
		}
		fx.RegisterDataRoutes(c.dataIsPublic, nil)
		listener, peer := fx.API.PublicHandler(), strings.TrimSuffix(c.peer, ":4000")+":4000"
		if c.peer == apitest.LoopbackPeer {
			listener = fx.API.InternalHandler()
		}
		for _, request := range []string{
			"GET /data/sets", "GET /data/sets/a", "POST /data/sets", "POST /DATA/Sets/a/", "DELETE /data/sets/a",
			"POST /data/sets/a/incr", "GET /data/hashsets", "POST /data/hashsets", "GET /data/hashsets/a",
			"DELETE /data/hashsets/a", "GET /data/files", "POST /data/files", "GET /data/files/a", "DELETE /data/files/a",
		} {
			method, path, _ := strings.Cut(request, " ")
			w := apitest.DoRequest(listener, peer, method, path+"?"+c.query, strings.FieldsFunc(c.header, func(rune) bool {
				return false
			})...)
			got := fmt.Sprint(w.Code)
			if w.Code == http.StatusOK {
				got = w.Body.String()
			}
			if got != c.want {
				t.Errorf("%s, %+v: got %q, want %q; response: %d %s", request, c, got, c.want, w.Code, w.Body)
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
		fx := apitest.NewFixture(t)
		fx.RegisterDataRoutes(true, queueErr)
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/data/sets/a/incr")
		body := w.Body.String()
		if w.Code != want.status {
			t.Errorf("queue error %v: status = %d, want %d", queueErr, w.Code, want.status)
		}
		if got := w.Header().Get("Outcome"); got != want.outcome {
			t.Errorf("queue error %v: Outcome = %q, want %q", queueErr, got, want.outcome)
		}
		if !strings.Contains(body, `"outcome":"`+want.outcome) || !strings.Contains(body, want.detail) {
			t.Errorf("queue error %v: body = %s, want the outcome %q and %q", queueErr, body, want.outcome, want.detail)
		}
	}
}
