package jobapi_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/jobapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunIsSubmittedOnlyToMatchedJob(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name       string
		match      *wire.JobMatch // nil if jobs have no namespaces
		wantStatus int
		wantJob    string
	}{
		{"etl", nil, 202, "etl"},
		{"etl.dev", nil, 400, ""},
		{"ETL", &wire.JobMatch{Job: "etl.dev", HasNamesakes: true}, 202, "etl.dev"},
		{"etl", &wire.JobMatch{HasNamesakes: true}, 404, ""},
		{"etl", &wire.JobMatch{HasNamesakes: true, Candidates: []string{"etl.dev"}}, 409, ""},
		{"etl.dev.x", &wire.JobMatch{}, 400, ""},
	} {
		fx := apitest.NewFixture(t)
		submitted := ""
		queue := &fakeQueue{
			lookUp: func(_ context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
				if len(r.GetLookup().GetCallerNamespaces()) != 1 ||
					r.GetCallerKind() != wire.CallerKind_CALLER_KIND_OUTSIDE {
					t.Errorf("an untrusted replica is described as %v", r)
				}
				return &wire.ListJobsResponse{Match: tc.match}, nil
			},
			changeJobs: func(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
				submitted = changes[0].GetSubmit().GetJob()
				return []*wire.OpResult{{Code: wire.Code_CODE_OK}}, nil
			},
		}
		jobapi.Register(fx.API, jobapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/job/"+tc.name, strings.NewReader(`{}`))
		r.Host = "e"
		r.RemoteAddr = apitest.UntrustedPeer
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		fx.API.PublicHandler().ServeHTTP(w, r)
		if w.Code != tc.wantStatus || submitted != tc.wantJob {
			t.Errorf("%+v: got %d %s, and a run of %q", tc, w.Code, w.Body, submitted)
		}
	}
}

func TestPublicJobOfAnotherNamespaceAsksForKey(t *testing.T) {
	t.Parallel()
	for name, wantStatus := range map[string]int{"public.blog": 401, "private.blog": 404, "mistyped": 404} {
		fx := apitest.NewFixture(t)
		fx.API.CallerKeys = apitest.LoadKeys(t, "ci the-key-of-the-ci\n")
		queue := &fakeQueue{
			lookUp: func(_ context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
				match := &wire.JobMatch{}
				if name == "public.blog" && !r.GetNeighbor().GetLockedOut() {
					match.Job = name
				}
				return &wire.ListJobsResponse{Match: match}, nil
			},
			changeJobs: func(context.Context, []*wire.JobChange) ([]*wire.OpResult, error) {
				return []*wire.OpResult{{Code: wire.Code_CODE_NOT_FOUND}}, nil
			},
		}
		jobapi.Register(fx.API, jobapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/job/"+name, strings.NewReader(`{}`))
		r.Host = "e"
		r.RemoteAddr = apitest.InternalPeer
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		fx.API.PublicHandler().ServeHTTP(w, r)
		if w.Code != wantStatus {
			t.Errorf("%s: got %d %s, want %d", name, w.Code, w.Body, wantStatus)
		}
	}
}

func TestLatePodStartsNoJobInProduction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := apitest.NewFixture(t)
		fx.KeepNamespacesApart(&wire.NamespaceRules{DefaultNamespace: "prod"})
		fx.SetEnvironment("pr-1", true)
		fx.SetUnassignedAddresses(nil, nil)
		queue := &fakeQueue{
			lookUp: func(context.Context, *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
				return &wire.ListJobsResponse{Match: &wire.JobMatch{Job: "payout.prod"}}, nil
			},
			changeJobs: func(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
				t.Errorf("the queue gets %v, want no change", changes)
				return []*wire.OpResult{{Code: wire.Code_CODE_OK}}, nil
			},
		}
		jobapi.Register(fx.API, jobapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
		w := apitest.DoRequest(fx.API.PublicHandler(), "10.2.0.7:4000", http.MethodPost, "/job/payout")
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "payout.pr-1") {
			t.Errorf("got %d %s, want 503 with payout.pr-1", w.Code, w.Body)
		}
	})
}

func TestPodWithoutTheJobStartsNoOtherEnvironments(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.KeepNamespacesApart(&wire.NamespaceRules{})
	submitted := ""
	queue := &fakeQueue{
		lookUp: func(context.Context, *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
			return &wire.ListJobsResponse{Match: &wire.JobMatch{}}, nil
		},
		changeJobs: func(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
			submitted = changes[0].GetSubmit().GetJob()
			return []*wire.OpResult{{Code: wire.Code_CODE_NOT_FOUND}}, nil
		},
	}
	jobapi.Register(fx.API, jobapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://e/job/payout", strings.NewReader(`{}`))
	r.RemoteAddr = apitest.PreviewPod
	r.Header.Set("Content-Type", "application/json")
	fx.API.PublicHandler().ServeHTTP(httptest.NewRecorder(), r)
	if submitted != "payout.pr-1" {
		t.Errorf("the queue was asked for a run of %q, want payout.pr-1", submitted)
	}
}
