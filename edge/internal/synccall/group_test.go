package synccall

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWaitingPageNamesGroupHolderUnlessPrivate(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		visibility function.Visibility
		isInternal bool
		want       string
	}{
		{function.Public, false, "llm"}, {function.Private, true, "llm"}, {function.Private, false, "another function"},
	} {
		set, version := replica.NewSet(loadreport.NewTracker()), &wire.Version{Epoch: 1, Seq: 1}
		set.Apply(&wire.FunctionRecord{Name: "llm", Version: version},
			&function.Specification{DefaultVisibility: test.visibility})
		set.Apply(&wire.FunctionRecord{Name: "speech", Version: version, GroupHolder: "llm"}, &function.Specification{})
		f, _ := set.Get("speech")
		w := httptest.NewRecorder()
		caller := access.NewPrincipal(access.Caller{}, access.Keys{IsOperator: test.isInternal}, access.Settings{}, nil)
		WaitingPage{}.write(w, f, 0, &caller)
		if body, want := w.Body.String(), "starts after "+test.want+" has stopped"; !strings.Contains(body, want) {
			t.Errorf("%+v: waiting page = %q, want it to contain %q", test, body, want)
		}
	}
}

func TestOnlyTheHolderIsRefusedAnotherMember(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		caller, prefer string
		isShared       bool
		want           string
	}{
		{"192.0.2.1", "", false, "Use /async-function/speech"},
		{"192.0.2.1", "respond-async, wait=60", false, "enqueued"},
		{"192.0.2.1", "wait=0", true, "waiting for its turn"},
		{"192.0.2.2", "wait=0", false, "waiting for its turn"},
	} {
		set := replica.NewSet(loadreport.NewTracker())
		set.Apply(&wire.FunctionRecord{
			Name: "llm",
			Replicas: []*wire.Replica{{
				Name: "llm-0", Host: "192.0.2.1", Ports: []uint32{80}, SharedAddress: test.isShared,
				State: wire.ReplicaState_REPLICA_STATE_READY,
			}},
		}, &function.Specification{})
		set.Apply(&wire.FunctionRecord{Name: "speech", GroupHolder: "llm"}, &function.Specification{})
		info := &httpapi.RequestInfo{}
		info.Function, _ = set.Get("speech")
		info.Caller.Addr = netip.MustParseAddr(test.caller)
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("Prefer", test.prefer)
		w := httptest.NewRecorder()
		handler := Handler{
			Waker: wake.New(wake.Options{
				Publish:               func(*wire.Wake) error { return nil },
				Epoch:                 set.Epoch,
				MaxPendingPerFunction: 9,
				MaxPendingTotal:       9,
			}),
			EnqueueAsync: func(http.ResponseWriter, *http.Request, *httpapi.RequestInfo) { w.Body.WriteString("enqueued") },
		}
		handler.Serve(w, r, info)
		if !strings.Contains(w.Body.String(), test.want) {
			t.Errorf("%+v: response body = %q, want it to contain %q", test, w.Body, test.want)
		}
	}
}
