package streamapi_test

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/streamapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// streamFixture is an API whose queue records the last message, or fails with err.
type streamFixture struct {
	apitest.Fixture
	published *wire.PublishMessage
	response  *wire.StreamResponse // to any other request
	err       error
}

func newStreamFixture() *streamFixture {
	fx := &streamFixture{Fixture: apitest.Fixture{Functions: replica.NewSet(loadreport.NewTracker())}}
	fx.API = httpapi.New(httpapi.Options{
		Functions:     fx.Functions,
		RequestLimits: validate.Limits{MaxHeaderBytes: 16 << 10, MaxURIBytes: 12 << 10},
		MaxBodyBytes:  100,
		FunctionTable: &apitest.FunctionTable{},
	})
	streamapi.Register(fx.API, &streamapi.Routes{
		Queue:         fx,
		DownloadSlots: quota.NewPool("downloads", 1, quota.Rule{}),
		Budget:        storedrequest.NewBudget(10, 1<<20, quota.Rule{}),
		Log:           slog.New(slog.DiscardHandler),
	})
	return fx
}

func (f *streamFixture) Publish(_ context.Context, m *wire.PublishMessage) (*wire.OpResult, error) {
	f.published = m
	return &wire.OpResult{Code: wire.Code_CODE_OK, Id: []byte("id")}, f.err
}

func (f *streamFixture) ForwardStreamRequest(context.Context, *wire.StreamRequest) (*wire.StreamResponse, error) {
	return f.response, f.err
}

func (f *streamFixture) addReplica(name, namespace, host string, trust function.Trust) {
	f.AddFunction(name, function.Specification{DefaultTrust: trust}, &wire.FunctionRecord{
		Namespace:    namespace,
		OwnNamespace: "home",
		Replicas:     []*wire.Replica{{Name: "r", Host: host, Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY}},
	})
}

func TestPublisherIdentityAndCredentials(t *testing.T) {
	t.Parallel()
	fx := newStreamFixture()
	// credentials says who gets them: "subscribers", the name of one namespace, or nobody.
	expect := func(peer string, caller *wire.StreamCaller, credentials string, headers ...string) {
		t.Helper()
		w := apitest.DoRequest(fx.API.PublicHandler(), peer, "POST", "/publish-stream/orders", append(headers,
			"Cookie: a=b")...)
		var stored wire.StoredRequest
		if w.Code != http.StatusAccepted {
			t.Fatalf("publishing from %s: status = %d, want 202; body: %s", peer, w.Code, w.Body)
		}
		if err := proto.Unmarshal(fx.published.GetPayload(), &stored); err != nil {
			t.Fatalf("decoding the message from %s: %v, want no error", peer, err)
		}
		got := stored.GetPublisher().GetCredentialsNamespace()
		if slices.ContainsFunc(stored.GetHeaders(), func(h *wire.Header) bool { return h.GetName() == "Cookie" }) {
			got = "subscribers"
		}
		if got != credentials || got == "" && strings.Contains(string(fx.published.GetPayload()), "a=b") ||
			!proto.Equal(fx.published.GetCaller(), caller) || stored.GetPublisher().GetExternal() == caller.GetTrusted() {
			t.Errorf("%s with %q: caller %v, credentials for %q, %v", peer, headers, fx.published.GetCaller(), got, &stored)
		}
	}
	fx.addReplica("billing", "a", "10.1.0.1", function.Trusted)
	fx.addReplica("plugin", "a", "10.1.0.2", function.Untrusted)
	expect(apitest.ExternalPeer, &wire.StreamCaller{}, "a")

	fx.addReplica("system", "home", "10.1.0.3", function.Trusted)
	expect(apitest.ExternalPeer, &wire.StreamCaller{}, "")
	expect(apitest.ExternalPeer, &wire.StreamCaller{}, "subscribers", "SlimFaas-Forward-Credentials: true")
	untrusted := &wire.StreamCaller{InNamespace: true, Namespace: "a", Environment: "a"}
	expect("10.1.0.1:1", &wire.StreamCaller{InNamespace: true, Namespace: "a", Environment: "a", Trusted: true}, "subscribers")
	expect("10.1.0.1:1", untrusted, "subscribers", "Sec-Fetch-Site: cross-site")
	expect("10.1.0.2:1", untrusted, "subscribers")
	expect("10.1.0.3:1", &wire.StreamCaller{InNamespace: true, Environment: "home", Trusted: true}, "subscribers")
	fx.SetEnvironment("a", false, "10.1.0.4:1")
	expect("10.1.0.4:1", &wire.StreamCaller{Environment: "a"}, "a")

	fx.addReplica("twin", "b", "10.1.0.1", function.Trusted)
	if w := apitest.DoRequest(fx.API.PublicHandler(), "10.1.0.1:1", "POST", "/publish-stream/orders"); w.Code != 503 {
		t.Errorf("an address in two namespaces: %d %s", w.Code, w.Body)
	}
}

func TestLatePodPublishesNoMessageToProduction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newStreamFixture()
		fx.KeepNamespacesApart(&wire.NamespaceRules{DefaultNamespace: "prod"})
		fx.SetEnvironment("pr-1", true)
		fx.SetUnassignedAddresses(nil, nil)
		w := apitest.DoRequest(fx.API.PublicHandler(), "10.2.0.7:4000", "POST", "/publish-stream/orders")
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "orders@pr-1") || fx.published != nil {
			t.Errorf("got %d %s and the message %v, want 503 with orders@pr-1 and none", w.Code, w.Body, fx.published)
		}
	})
}

func TestAPIKeyIsNotStoredWithMessage(t *testing.T) {
	t.Parallel()
	key := strings.Repeat("k", 20)
	fx := newStreamFixture()
	fx.API.CallerKeys = apitest.LoadKeys(t, "ci "+key+"\n")
	for _, header := range []string{"SlimFaas-Api-Key: ", "Authorization: Bearer "} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/publish-stream/orders",
			header+key, "SlimFaas-Forward-Credentials: true")
		if w.Code != http.StatusAccepted || strings.Contains(fx.published.String(), key) {
			t.Errorf("%sstatus %d, and the queue gets %v", header, w.Code, fx.published)
		}
	}
}

func TestStreamErrorsOfTheQueue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err           error
		status        int
		outcome, text string
	}{
		{queueclient.ErrLeaderTooOld, 503, "none", "older release"},
		{queueclient.ErrNoLeader, 503, "none", "no quorum"},
		{queueclient.ErrOutcomeUnknown, 503, "unknown", "may or may not"},
		{queueclient.ErrFull, 429, "none", "Retry later"},
	} {
		fx := newStreamFixture()
		fx.err = c.err
		for method, target := range map[string]string{"POST": "/publish-stream/orders", "DELETE": "/data/streams/orders"} {
			w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, method, target)
			if w.Code != c.status || w.Header().Get("Outcome") != c.outcome || w.Header().Get("Retry-After") == "" ||
				!strings.Contains(w.Body.String(), c.text) || !strings.Contains(w.Body.String(), `"EarliestMessageId":null`) {
				t.Errorf("%s after %v: %d %v %s", method, c.err, w.Code, w.Header(), w.Body)
			}
		}
	}
}

func TestHeadOfMessageBodyHasOnlyItsSize(t *testing.T) {
	t.Parallel()
	fx := newStreamFixture()
	fx.response = &wire.StreamResponse{Answer: &wire.AskResponse{Status: 200, Body: []byte("first chunk")}, BodySize: 5000}
	w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "HEAD", "/data/streams/orders/messages/id/body")
	if w.Code != 200 {
		t.Errorf("HEAD of a large message: status = %d, want 200; body: %s", w.Code, w.Body)
	}
	if got := w.Header().Get("Content-Length"); got != "5000" {
		t.Errorf("HEAD of a large message: Content-Length = %q, want 5000", got)
	}
	if w.Body.Len() != 0 {
		t.Errorf("HEAD of a large message: body = %.100q, want none", w.Body)
	}
}

func TestIdempotencyKeyFollowsAudience(t *testing.T) {
	t.Parallel()
	fx := newStreamFixture()
	keyOf := func(peer string) string {
		t.Helper()
		w := apitest.DoRequest(fx.API.InternalHandler(), peer, "POST", "/publish-stream/orders", "Idempotency-Key: q")
		if w.Code != http.StatusAccepted {
			t.Fatalf("publishing from %s: status = %d, want 202; body: %s", peer, w.Code, w.Body)
		}
		return string(fx.published.GetKey())
	}
	asleep := keyOf(apitest.LoopbackPeer)
	fx.addReplica("local", "home", "127.0.0.1", function.Trusted)
	if keyOf(apitest.LoopbackPeer) != asleep {
		t.Error("the key of a local publisher changed when a replica started")
	}

	fx.addReplica("system", "home", "10.1.0.1", function.Trusted)
	fx.addReplica("billing", "a", "10.1.0.2", function.Trusted)
	seen := []string{asleep}
	for _, peer := range []string{"10.1.0.1:1", "10.1.0.2:1"} {
		key := keyOf(peer)
		if slices.Contains(seen, key) {
			t.Errorf("%s shares its key with another audience", peer)
		}
		seen = append(seen, key)
	}
}

func TestProducerTokenConfinesKeyToItsAttempt(t *testing.T) {
	t.Parallel()
	const standard, own = "Idempotency-Key: k", "SlimFaas-Idempotency-Key: k"
	id := callid.New()
	first := "SlimFaas-Producer-Token: " + storedrequest.NewProducerToken(id, 0, 1)
	second := "SlimFaas-Producer-Token: " + storedrequest.NewProducerToken(id, 1, 2)
	fx := newStreamFixture()
	publish := func(headers ...string) (key, warning string) {
		t.Helper()
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "POST", "/publish-stream/s", headers...)
		if w.Code != http.StatusAccepted {
			t.Fatalf("publishing with %q: status = %d, want 202; body: %s", headers, w.Code, w.Body)
		}
		return string(fx.published.GetKey()), w.Header().Get("Warning")
	}
	for _, c := range []struct {
		a, b         []string
		wantSameKeys bool
	}{
		{[]string{own}, []string{own}, true},
		{[]string{own}, []string{standard}, true},
		{[]string{own, first}, []string{own, first}, true},
		{[]string{own, first}, []string{own, second}, false},
		{[]string{own, first}, []string{own}, false},
		{[]string{standard, first}, []string{standard, second}, true},
		{[]string{standard, own}, []string{standard, own + strings.Repeat("é", 255)}, false},
	} {
		a, _ := publish(c.a...)
		b, _ := publish(c.b...)
		if a == "" || b == "" || (a == b) != c.wantSameKeys {
			t.Errorf("keys for %q and %q = %x and %x, want two keys; equal: %t", c.a, c.b, a, b, c.wantSameKeys)
		}
	}
	for want, headers := range map[string][]string{
		"SlimFaas-Producer-Token must be": {own, "SlimFaas-Producer-Token: undefined"},
		"1 to 256 characters":             {own + strings.Repeat("k", 256)},
	} {
		if key, warning := publish(headers...); key != "" || !strings.Contains(warning, want) {
			t.Errorf("with %q: key = %x and Warning = %q, want no key and %q", headers, key, warning, want)
		}
	}
}

func TestReplicaIsExternalToTheStreamOfAnotherNamespace(t *testing.T) {
	t.Parallel()
	fx := newStreamFixture()
	fx.KeepNamespacesApart(&wire.NamespaceRules{})
	for name, want := range map[string]*wire.StreamCaller{
		"orders@pr-1": {InNamespace: true, Namespace: "pr-1", Environment: "pr-1", Trusted: true},
		"orders@prod": {},
	} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.PreviewReplica, "POST", "/publish-stream/"+name)
		if got := fx.published.GetCaller(); w.Code != http.StatusAccepted || !proto.Equal(got, want) {
			t.Errorf("publishing to %s = %d as {%v}, want 202 as {%v}", name, w.Code, got, want)
		}
	}
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.PreviewReplica, "GET", "/data/streams/orders@prod")
	apitest.WantProblem(t, "reading the stream of another namespace", w, http.StatusNotFound)
}
