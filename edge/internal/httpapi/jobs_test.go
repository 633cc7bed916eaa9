package httpapi_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The queue knows the namespaces of jobs. So every route tells it in which ones a caller is internal that is so by its address.
func TestTheQueueIsToldWhoseJobsACallerMayHave(t *testing.T) {
	t.Parallel()
	keys := keysOf(t, "ci the-key-of-the-ci\n")
	type asker interface {
		GetCallerKind() wire.CallerKind
		GetNeighbor() *wire.JobNeighbor
	}
	var told asker
	tell := func(who asker) error { told = who; return errors.New("enough") }
	b := setup(t)
	ask := func(h http.Handler, peer, method, path, body, header string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		name, value, _ := strings.Cut(header, ": ")
		r.Host, r.RemoteAddr, r.Header = "e", peer, http.Header{"Content-Type": {"application/json"}, name: {value}}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
	b.api.HandleJobs(httpapi.Jobs{
		Log: slog.New(slog.DiscardHandler),
		Change: func(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
			switch change := changes[0].GetChange().(type) {
			case *wire.JobChange_Submit:
				return nil, tell(change.Submit)
			case *wire.JobChange_Cancel:
				return nil, tell(change.Cancel)
			case *wire.JobChange_Drop:
				return nil, tell(change.Drop)
			case *wire.JobChange_Put:
				return nil, tell(&wire.JobSubmit{CallerKind: change.Put.GetSchedules()[0].GetCallerKind(), Neighbor: change.Put.GetNeighbor()})
			}
			return nil, errors.ErrUnsupported
		},
		GetRun: func(_ context.Context, r *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error) {
			return nil, tell(r)
		},
		ListRuns: func(_ context.Context, r *wire.ListJobRunsRequest) (*wire.ListJobRunsResponse, error) {
			return nil, tell(r)
		},
		List: func(_ context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) { return nil, tell(r) },
		ListSchedules: func(_ context.Context, r *wire.ListJobSchedulesRequest) (*wire.ListJobSchedulesResponse, error) {
			return nil, tell(r)
		},
	})
	const (
		inside, outside, key = wire.CallerKind_CALLER_KIND_INTERNAL, wire.CallerKind_CALLER_KIND_OUTSIDE, wire.CallerKind_CALLER_KIND_KEY
		id, shown, page      = "01890000-0000-7000-8000-000000000000", "Slimfaas-Api-Key: the-key-of-the-ci", "Sec-Fetch-Site: cross-site"
	)
	for _, route := range []struct {
		method, path, body string
		keyed              bool
	}{
		{"POST", "/job/report", `{}`, true}, {"GET", "/job/report", "", true}, {"GET", "/job/report/" + id, "", true}, {"DELETE", "/job/report/" + id, "", true},
		{"GET", "/jobs/status", "", false}, {"POST", "/job-schedules/report", `{"Schedule":"0 0 * * *"}`, true}, {"GET", "/job-schedules/report", "", true},
		{"DELETE", "/job-schedules/report/" + id, "", true},
	} {
		for _, c := range []struct {
			peer, header string
			keys         *apikey.Keys
			kind         wire.CallerKind
			neighbor     *wire.JobNeighbor
		}{
			{outsider, "X: y", nil, outside, nil}, {outsider, shown, keys, key, nil}, {insider, page, nil, outside, nil},
			{insider, "X: y", nil, inside, &wire.JobNeighbor{Namespaces: []string{"default"}, Elsewhere: outside}},
			{insider, "X: y", keys, inside, &wire.JobNeighbor{Namespaces: []string{"default"}, Elsewhere: outside, LockedOut: route.keyed}},
			{insider, shown, keys, inside, &wire.JobNeighbor{Namespaces: []string{"default"}, Elsewhere: key}},
		} {
			told, b.api.Keys = nil, c.keys
			w := ask(b.api.Public(), c.peer, route.method, route.path, route.body, c.header)
			if told == nil {
				t.Errorf("%s %s from %s with %q: the queue was not asked: %d %s", route.method, route.path, c.peer, c.header, w.Code, w.Body)
				continue
			}
			if route.method != "GET" && !strings.Contains(w.Body.String(), "outcome-unknown") {
				t.Errorf("%s %s broke off in the queue, and is answered %s", route.method, route.path, w.Body)
			}
			got := told.GetNeighbor()
			if told.GetCallerKind() != c.kind || (got == nil) != (c.neighbor == nil) || !slices.Equal(got.GetNamespaces(), c.neighbor.GetNamespaces()) ||
				got.GetElsewhere() != c.neighbor.GetElsewhere() || got.GetLockedOut() != c.neighbor.GetLockedOut() {
				t.Errorf("%s %s from %s with %q: the queue was told %v, want %v %v", route.method, route.path, c.peer, c.header, told, c.kind, c.neighbor)
			}
		}
	}
	ask(b.api.Internal(), loopback, "GET", "/jobs/status", "", "X: y")
	if told.GetCallerKind() != inside || told.GetNeighbor() != nil {
		t.Errorf("an operator: the queue was told %v", told)
	}
}

// The program of a run begins before its address is known. Its first call is answered all the same, and a stranger learns nothing from how
// long an answer takes.
func TestTheFirstCallOfARunWaitsForItsAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		seq := uint64(0)
		runAt := func(name, address string, state wire.ReplicaState) {
			seq++
			b.set.Apply(&wire.FunctionRecord{
				Name: "job/report", Namespace: "default", Version: &wire.Version{Epoch: 1, Seq: seq}, Replicas: []*wire.Replica{{Name: name, Host: address, State: state}},
			}, &function.Specification{})
		}
		type answer struct {
			status int
			after  time.Duration
		}
		ask := func(peer, path string, headers ...string) <-chan answer {
			answers, began := make(chan answer, 1), time.Now()
			go func() { answers <- answer{do(b.api.Public(), peer, "GET", path, headers...).Code, time.Since(began)} }()
			return answers
		}
		const run = "10.0.0.77:1"
		if got := <-ask(outsider, "/function/secret"); got != (answer{404, 0}) {
			t.Errorf("without runs a stranger waits: %v", got)
		}
		runAt("one", "", wire.ReplicaState_REPLICA_STATE_STARTING)
		first, unknown, stranger := ask(run, "/function/secret"), ask(run, "/function/wrong"), ask(outsider, "/function/secret")
		time.Sleep(time.Second)
		runAt("one", "10.0.0.77", wire.ReplicaState_REPLICA_STATE_READY)
		for what, c := range map[string]struct {
			got  <-chan answer
			want answer
		}{"the run": {first, answer{200, time.Second}}, "its other call": {unknown, answer{404, time.Second}}, "a stranger": {stranger, answer{404, time.Second}}} {
			if got := <-c.got; got != c.want {
				t.Errorf("%s: %v, want %v", what, got, c.want)
			}
		}
		runAt("another", "", wire.ReplicaState_REPLICA_STATE_STARTING) // its address never comes
		asked := map[string]<-chan answer{}
		for _, path := range []string{"/function/secret", "/function/wrong", "/function/fibonacci/private"} {
			asked[path] = ask(outsider, path)
		}
		for path, answers := range asked {
			if got := <-answers; got != (answer{404, 5 * time.Second}) {
				t.Errorf("a stranger at %s: %v", path, got)
			}
		}
		for peer, header := range map[string]string{untrusted: "X: y", proxy: "X-Forwarded-For: 203.0.113.5", run: "Sec-Fetch-Site: cross-site"} {
			if got := <-ask(peer, "/function/secret", header); got != (answer{404, 0}) {
				t.Errorf("%s, which cannot be a run that begins: %v", peer, got)
			}
		}
		if got := <-ask(outsider, "/function/fibonacci/compute"); got != (answer{200, 0}) {
			t.Errorf("what is public: %v", got)
		}
		time.Sleep(10 * time.Second)
		if got := <-ask(outsider, "/function/secret"); got != (answer{404, 0}) {
			t.Errorf("the address of a run is expected for ever: %v", got)
		}
	})
}
