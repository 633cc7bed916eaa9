package httpapi_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// dataOf lets the routes of data ask a queue that names the namespace of each request, or fails.
func (b *bundle) dataOf(public bool, failure error) {
	rule := quota.Rule{Percent: 100}
	b.api.HandleData(httpapi.Data{
		Public: public, Log: slog.New(slog.DiscardHandler),
		Values: message.NewBudget(10, 1<<20, rule), Files: message.NewBudget(10, 1<<20, rule),
		Ask: func(_ context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
			return &wire.DataResponse{Answer: &wire.AskResponse{Status: 200, Body: []byte("of:" + r.GetNamespace())}}, failure
		},
	})
}

func TestWhoUsesWhoseData(t *testing.T) {
	t.Parallel()
	const (
		ofA, atHome, ofTrusting, ofOlder, ofTwo = "10.1.0.1", "10.1.0.2", "10.1.0.3", "10.1.0.4", "10.1.0.5"
		key                                     = "SlimFaas-Api-Key: 0123456789abcdef0123"
		page                                    = "Sec-Fetch-Site: cross-site"
	)
	for _, c := range []struct {
		public, keys        bool
		peer, query, header string
		want                string
	}{
		{peer: outsider, want: "404"},
		{peer: outsider, keys: true, header: key, want: "404"},
		{peer: outsider, query: "namespace=a", want: "404"},
		{peer: untrusted, want: "404"},
		{peer: ofA, want: "of:a"},
		{peer: ofA, keys: true, want: "of:a"},
		{peer: ofA, header: page, want: "404"},
		{peer: ofA, query: "namespace=a", want: "of:a"},
		{peer: ofA, query: "namespace=b", want: "404"},
		{peer: ofA, query: "NameSpace=home", want: "404"},
		{peer: atHome, want: "of:"},
		{peer: atHome, query: "namespace=a", want: "404"},
		{peer: ofTrusting, want: "of:"},
		{peer: ofOlder, want: "503"},
		{peer: ofTwo, want: "503"},
		{peer: loopback, want: "of:"},
		{peer: loopback, header: page, want: "404"},
		{peer: loopback, query: "namespace=a", want: "of:a"},
		{peer: loopback, query: "namespace=home", want: "of:"},
		{peer: loopback, query: "namespace=a%00b", want: "400"},
		{public: true, peer: outsider, want: "of:"},
		{public: true, peer: outsider, header: page, want: "of:"},
		{public: true, peer: outsider, query: "namespace=a", want: "404"},
		{public: true, peer: outsider, keys: true, want: "401"},
		{public: true, peer: outsider, keys: true, header: key, want: "of:"},
		{public: true, peer: outsider, keys: true, header: key, query: "namespace=a", want: "404"},
		{public: true, peer: ofA, keys: true, want: "of:"},
		{public: true, peer: loopback, query: "namespace=a", want: "of:a"},
	} {
		b := setup(t)
		for i, f := range []struct {
			host   string
			record *wire.FunctionRecord
		}{
			{ofA, &wire.FunctionRecord{Namespace: "a", OwnNamespace: "home"}},
			{atHome, &wire.FunctionRecord{Namespace: "home", OwnNamespace: "home"}},
			{ofTrusting, &wire.FunctionRecord{Namespace: "b", OwnNamespace: "home", TrustsOtherNamespaces: true}},
			{ofOlder, &wire.FunctionRecord{Namespace: "home"}},
			{ofTwo, &wire.FunctionRecord{Namespace: "a", OwnNamespace: "home"}},
			{ofTwo, &wire.FunctionRecord{Namespace: "b", OwnNamespace: "home"}},
		} {
			f.record.Replicas = []*wire.Replica{{Name: "r", Host: f.host, State: wire.ReplicaState_REPLICA_STATE_READY}}
			b.put(fmt.Sprint("f", i), function.Specification{}, f.record)
		}
		if c.keys {
			b.api.Keys = keysOf(t, "ci 0123456789abcdef0123\n")
		}
		b.dataOf(c.public, nil)
		listener, peer := b.api.Public(), strings.TrimSuffix(c.peer, ":4000")+":4000"
		if c.peer == loopback {
			listener = b.api.Internal()
		}
		for _, request := range []string{
			"GET /data/sets", "GET /data/sets/a", "POST /data/sets", "POST /DATA/Sets/a/", "DELETE /data/sets/a",
			"POST /data/sets/a/incr", "GET /data/hashsets", "POST /data/hashsets", "GET /data/hashsets/a",
			"DELETE /data/hashsets/a", "GET /data/files", "POST /data/files", "GET /data/files/a", "DELETE /data/files/a",
		} {
			method, path, _ := strings.Cut(request, " ")
			w := do(listener, peer, method, path+"?"+c.query, strings.FieldsFunc(c.header, func(rune) bool { return false })...)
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

func TestAWriteWithoutAnAnswerSaysWhatIsKnown(t *testing.T) {
	t.Parallel()
	for failure, want := range map[error]struct {
		status        int
		outcome, says string
	}{
		queueclient.ErrUnknown:  {503, "unknown", "Idempotency-Key"},
		queueclient.ErrNoLeader: {503, "none", "SlimData is unavailable"},
		queueclient.ErrOlder:    {503, "none", "older release"},
		queueclient.ErrFull:     {429, "none", "SlimData is busy"},
	} {
		b := setup(t)
		b.dataOf(true, failure)
		w := do(b.api.Public(), outsider, "POST", "/data/sets/a/incr")
		if body := w.Body.String(); w.Code != want.status || w.Header().Get("Outcome") != want.outcome ||
			!strings.Contains(body, `"outcome":"`+want.outcome) || !strings.Contains(body, want.says) {
			t.Errorf("%v: %d %s", failure, w.Code, body)
		}
	}
}
