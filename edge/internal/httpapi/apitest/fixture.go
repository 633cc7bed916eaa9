// Package apitest has the fixtures that the tests of the request pipeline and of its handlers share.
package apitest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/wakeapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The addresses of callers.
const (
	ExternalPeer  = "203.0.113.5:4000"
	InternalPeer  = "10.0.0.1:4000"  // the address of a replica
	ProxyPeer     = "192.0.2.1:4000" // the address of a trusted proxy
	LoopbackPeer  = "127.0.0.1:4000"
	UntrustedPeer = "10.0.0.9:4000" // the address of an untrusted function's replica
)

// Fixture is an API with a few functions and stub handlers that record their calls.
type Fixture struct {
	API            *httpapi.API
	Functions      *replica.Set
	FunctionTable  FunctionTable // also decides whether /ready succeeds
	WokenFunctions []string
	SyncCalls      []string // function and path of each sync call
}

// NewFixture returns an API with these functions:
//   - fibonacci is public, has some private paths, and has a ready replica at InternalPeer.
//   - secret is private and has no replicas.
//   - shady is untrusted and has a replica at UntrustedPeer.
//   - my.dotted has a dot in its name, which is not a namespace separator.
func NewFixture(t testing.TB) *Fixture {
	t.Helper()
	fx := &Fixture{Functions: replica.NewSet(loadreport.NewTracker())}
	addFunction := fx.AddFunction
	ready := &wire.Replica{Name: "r", Host: "10.0.0.1", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY}
	addFunction("fibonacci", function.Specification{PathsStartWithVisibility: []function.PathRule{
		{Path: "/compute", Visibility: function.Public}, {Path: "/private", Visibility: function.Private},
		{Path: "/noprefix", Visibility: function.Public}, {Path: "/Admin", Visibility: function.Private},
	}}, &wire.FunctionRecord{
		Namespace:       "default",
		DesiredReplicas: 2,
		Kind:            "Deployment",
		Replicas: []*wire.Replica{
			ready, {Name: "s", Host: "10.0.0.2", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_STARTING},
		},
	})
	addFunction("secret", function.Specification{DefaultVisibility: function.Private}, &wire.FunctionRecord{
		Kind:      "StatefulSet",
		Namespace: "default",
	})
	addFunction("shady", function.Specification{DefaultTrust: function.Untrusted},
		&wire.FunctionRecord{
			Namespace: "other",
			Replicas: []*wire.Replica{
				{Name: "u", Host: "10.0.0.9", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY},
			},
		})
	addFunction("my.dotted", function.Specification{}, &wire.FunctionRecord{})
	fx.API = httpapi.New(httpapi.Options{
		Functions:     fx.Functions,
		RequestLimits: validate.Limits{MaxHeaderBytes: 16 << 10, MaxURIBytes: 12 << 10},
		MaxBodyBytes:  100,
		Cors:          validate.NewCors("*"),
		AccessRules:   access.Rules{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}},
		FunctionTable: &fx.FunctionTable,
	})
	fx.API.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
		fx.SyncCalls = append(fx.SyncCalls, info.Function.Name()+" "+info.Subpath)
		_, _ = io.WriteString(w, "called")
	})
	fx.API.Handle(route.Cluster, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		_, _ = io.WriteString(w, "cluster")
	})
	statusapi.Register(fx.API)
	wakeapi.Register(fx.API, fx, fx)
	statusapi.RegisterHealth(fx.API, func() error {
		if fx.FunctionTable.NotSynced {
			return io.EOF
		}
		return nil
	}, http.NotFoundHandler())
	return fx
}

// Wake implements wakeapi.Waker.
func (f *Fixture) Wake(woken *replica.Function) {
	f.WokenFunctions = append(f.WokenFunctions, woken.Name())
}

// ServeAwaitReady implements wakeapi.Calls. It responds with the function's name and the wait.
func (f *Fixture) ServeAwaitReady(
	w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo, wait time.Duration,
) {
	_, _ = fmt.Fprint(w, info.Function.Name(), " ", wait)
}

// AddFunction adds a function to the function table.
func (f *Fixture) AddFunction(name string, spec function.Specification, rec *wire.FunctionRecord) {
	rec.Name = name
	rec.Version = &wire.Version{Epoch: 1, Seq: 1}
	f.Functions.Apply(rec, &spec)
}

// AddWebhookFunction adds a function with its own host name, async paths and body limit.
func (f *Fixture) AddWebhookFunction() {
	f.AddFunction("hooks", function.Specification{
		Hosts:         []string{"hooks.example"},
		AsyncPaths:    []string{"hook", "keel"},
		AsyncStatuses: map[string]int{"keel": 200},
		MaxBodySize:   200,
		AsyncExcept: []function.RequestFilter{
			{Path: "hook/check"}, {Query: "validationToken"}, {Header: "Aeg-Event-Type", Value: "SubscriptionValidation"},
		},
	}, &wire.FunctionRecord{})
}

// DoRequest serves a request from the address peer. Each header has the form "Name: value".
func DoRequest(h http.Handler, peer, method, target string, headers ...string) *httptest.ResponseRecorder {
	raw := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: e\r\n%s\r\n", method, target, strings.Join(append(headers, ""), "\r\n"))
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(raw)))
	if err != nil {
		panic(err)
	}
	r.RemoteAddr = peer
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// AddAnnotatedFunction adds a function that has the host name NAME.localhost and subscribes to the events NAME
// and "all". annotations alternate between keys and values.
func (f *Fixture) AddAnnotatedFunction(t *testing.T, name string, annotations ...string) {
	t.Helper()
	all := map[string]string{
		function.AnnotationHost: name + ".localhost", function.AnnotationSubscribeEvents: name + ",all",
	}
	for i := 0; i < len(annotations); i += 2 {
		all[annotations[i]] = annotations[i+1]
	}
	spec, problems := function.Parse(name, all)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	f.AddFunction(name, spec, &wire.FunctionRecord{})
}

// LoadKeys loads API keys from a temporary file with the given content.
func LoadKeys(t *testing.T, lines string) *apikey.Keys {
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

// WantProblem checks that w is a SlimFaas problem response with the given status, and returns its fields.
func WantProblem(t *testing.T, caseName string, w *httptest.ResponseRecorder, status int) map[string]any {
	t.Helper()
	var p map[string]any
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil || w.Code != status ||
		w.Header().Get("Content-Type") != "application/problem+json" ||
		p["status"] != float64(status) || !strings.HasPrefix(p["type"].(string), "urn:slimfaas:") || p["detail"] == "" {
		t.Errorf("%s: status %d, want %d; %s %s", caseName, w.Code, status, w.Header().Get("Content-Type"), w.Body)
	}
	return p
}
