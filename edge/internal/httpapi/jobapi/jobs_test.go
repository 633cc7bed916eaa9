package jobapi_test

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

	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/jobapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Only the queue knows the namespace of a job, so every job route must send it the namespaces in which the
// caller is internal.
func TestJobRequestsCarryCallerNamespaces(t *testing.T) {
	t.Parallel()
	keys := apitest.LoadKeys(t, "ci the-key-of-the-ci\n")
	type jobRequest interface {
		GetCallerKind() wire.CallerKind
		GetNeighbor() *wire.JobNeighbor
	}
	var received jobRequest
	captureAndFail := func(request jobRequest) error { received = request; return errors.New("enough") }
	fx := apitest.NewFixture(t)
	send := func(h http.Handler, peer, method, path, body, header string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		name, value, _ := strings.Cut(header, ": ")
		r.Host = "e"
		r.RemoteAddr = peer
		r.Header = http.Header{"Content-Type": {"application/json"}, name: {value}}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
	queue := &fakeQueue{
		changeJobs: func(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
			switch change := changes[0].GetChange().(type) {
			case *wire.JobChange_Submit:
				return nil, captureAndFail(change.Submit)
			case *wire.JobChange_Cancel:
				return nil, captureAndFail(change.Cancel)
			case *wire.JobChange_Drop:
				return nil, captureAndFail(change.Drop)
			case *wire.JobChange_Put:
				return nil, captureAndFail(&wire.JobSubmit{
					CallerKind: change.Put.GetSchedules()[0].GetCallerKind(),
					Neighbor:   change.Put.GetNeighbor(),
				})
			}
			return nil, errors.ErrUnsupported
		},
		getJobRun: func(_ context.Context, r *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error) {
			return nil, captureAndFail(r)
		},
		listJobRuns: func(_ context.Context, r *wire.ListJobRunsRequest) (*wire.ListJobRunsResponse, error) {
			return nil, captureAndFail(r)
		},
		listJobs: func(_ context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
			return nil, captureAndFail(r)
		},
		listJobSchedules: func(_ context.Context, r *wire.ListJobSchedulesRequest) (*wire.ListJobSchedulesResponse, error) {
			return nil, captureAndFail(r)
		},
	}
	jobapi.Register(fx.API, jobapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
	const (
		kindInternal    = wire.CallerKind_CALLER_KIND_INTERNAL
		kindExternal    = wire.CallerKind_CALLER_KIND_OUTSIDE
		kindWithKey     = wire.CallerKind_CALLER_KIND_KEY
		id              = "01890000-0000-7000-8000-000000000000"
		keyHeader       = "Slimfaas-Api-Key: the-key-of-the-ci"
		crossSiteHeader = "Sec-Fetch-Site: cross-site"
	)
	for _, route := range []struct {
		method, path, body string
		requiresKey        bool
	}{
		{"POST", "/job/report", `{}`, true}, {"GET", "/job/report", "", true}, {"GET", "/job/report/" + id, "", true},
		{"DELETE", "/job/report/" + id, "", true},
		{"GET", "/jobs/status", "", false}, {"POST", "/job-schedules/report", `{"Schedule":"0 0 * * *"}`, true},
		{"GET", "/job-schedules/report", "", true},
		{"DELETE", "/job-schedules/report/" + id, "", true},
	} {
		for _, c := range []struct {
			peer, header       string
			keys               *apikey.Keys
			kind               wire.CallerKind
			wantNamespaceTrust *wire.JobNeighbor
		}{
			{apitest.ExternalPeer, "X: y", nil, kindExternal, nil}, {apitest.ExternalPeer, keyHeader, keys, kindWithKey, nil},
			{apitest.InternalPeer, crossSiteHeader, nil, kindExternal, nil},
			{apitest.InternalPeer, "X: y", nil, kindInternal, &wire.JobNeighbor{
				Namespaces:    []string{"default"},
				KindElsewhere: kindExternal,
			}},
			{apitest.InternalPeer, "X: y", keys, kindInternal, &wire.JobNeighbor{
				Namespaces:    []string{"default"},
				KindElsewhere: kindExternal,
				LockedOut:     route.requiresKey,
			}},
			{apitest.InternalPeer, keyHeader, keys, kindInternal, &wire.JobNeighbor{
				Namespaces:    []string{"default"},
				KindElsewhere: kindWithKey,
			}},
		} {
			received = nil
			fx.API.CallerKeys = c.keys
			w := send(fx.API.PublicHandler(), c.peer, route.method, route.path, route.body, c.header)
			if received == nil {
				t.Errorf("%s %s from %s with %q: the queue was not asked: %d %s",
					route.method, route.path, c.peer, c.header, w.Code, w.Body)
				continue
			}
			if route.method != "GET" && !strings.Contains(w.Body.String(), "outcome-unknown") {
				t.Errorf("%s %s failed in the queue: got %s, want outcome-unknown", route.method, route.path, w.Body)
			}
			got := received.GetNeighbor()
			if received.GetCallerKind() != c.kind || (got == nil) != (c.wantNamespaceTrust == nil) ||
				!slices.Equal(got.GetNamespaces(), c.wantNamespaceTrust.GetNamespaces()) ||
				got.GetKindElsewhere() != c.wantNamespaceTrust.GetKindElsewhere() ||
				got.GetLockedOut() != c.wantNamespaceTrust.GetLockedOut() {
				t.Errorf("%s %s from %s with %q: the queue was told %v, want %v %v",
					route.method, route.path, c.peer, c.header, received, c.kind, c.wantNamespaceTrust)
			}
		}
	}
	send(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/jobs/status", "", "X: y")
	if received.GetCallerKind() != kindInternal || received.GetNeighbor() != nil {
		t.Errorf("an operator: the queue was told %v", received)
	}
}

// A job run's process starts before its address is in the function table. Its first call must still succeed,
// and the response time must reveal nothing to an external caller.
func TestFirstCallOfJobRunWaitsForItsAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := apitest.NewFixture(t)
		seq := uint64(0)
		setRun := func(name, address string, state wire.ReplicaState) {
			seq++
			fx.Functions.Apply(&wire.FunctionRecord{
				Name:      "job/report",
				Namespace: "default",
				Version:   &wire.Version{Epoch: 1, Seq: seq},
				Replicas:  []*wire.Replica{{Name: name, Host: address, State: state}},
			}, &function.Specification{})
		}
		type result struct {
			status  int
			elapsed time.Duration
		}
		send := func(peer, path string, headers ...string) <-chan result {
			results, startedAt := make(chan result, 1), time.Now()
			go func() {
				results <- result{apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", path, headers...).Code,
					time.Since(startedAt)}
			}()
			return results
		}
		const runPeer = "10.0.0.77:1"
		if got := <-send(apitest.ExternalPeer, "/function/secret"); got != (result{404, 0}) {
			t.Errorf("an external caller waits although no run is starting: %v", got)
		}
		setRun("one", "", wire.ReplicaState_REPLICA_STATE_STARTING)
		first := send(runPeer, "/function/secret")
		unknown := send(runPeer, "/function/wrong")
		external := send(apitest.ExternalPeer, "/function/secret")
		time.Sleep(time.Second)
		setRun("one", "10.0.0.77", wire.ReplicaState_REPLICA_STATE_READY)
		for caseName, c := range map[string]struct {
			got  <-chan result
			want result
		}{
			"the job run": {first, result{200, time.Second}},
			"the job run calling an unknown function": {unknown, result{404, time.Second}},
			"an external caller":                      {external, result{404, time.Second}},
		} {
			if got := <-c.got; got != c.want {
				t.Errorf("%s: %v, want %v", caseName, got, c.want)
			}
		}
		setRun("another", "", wire.ReplicaState_REPLICA_STATE_STARTING) // this run never gets an address
		pending := map[string]<-chan result{}
		for _, path := range []string{"/function/secret", "/function/wrong", "/function/fibonacci/private"} {
			pending[path] = send(apitest.ExternalPeer, path)
		}
		for path, results := range pending {
			if got := <-results; got != (result{404, 5 * time.Second}) {
				t.Errorf("an external caller at %s: %v", path, got)
			}
		}
		for peer, header := range map[string]string{
			apitest.UntrustedPeer: "X: y", apitest.ProxyPeer: "X-Forwarded-For: 203.0.113.5",
			runPeer: "Sec-Fetch-Site: cross-site",
		} {
			if got := <-send(peer, "/function/secret", header); got != (result{404, 0}) {
				t.Errorf("%s, which cannot be a starting run: %v", peer, got)
			}
		}
		if got := <-send(apitest.ExternalPeer, "/function/fibonacci/compute"); got != (result{200, 0}) {
			t.Errorf("what is public: %v", got)
		}
		time.Sleep(10 * time.Second)
		if got := <-send(apitest.ExternalPeer, "/function/secret"); got != (result{404, 0}) {
			t.Errorf("requests still wait for an address that never arrived: %v", got)
		}
	})
}
