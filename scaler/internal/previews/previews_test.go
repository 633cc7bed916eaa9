package previews

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type namespaces = map[string]*orchestrator.Namespace

func only(uid string, isPreview bool) namespaces {
	return namespaces{"pr-7": {
		Name:      "pr-7",
		UID:       uid,
		CreatedAt: time.UnixMilli(42),
		Settings:  function.Namespace{IsPreview: isPreview},
	}}
}

// cluster stands for the API server, and for a queue that has recorded the preview pr-7 with the UID "old".
type cluster struct {
	listed  namespaces
	listErr error

	mu       sync.Mutex
	requests []string
}

var recordedOverrides = []*wire.Override{{Function: "preview/pr-7/old"}}

func (c *cluster) ListNamespaces(context.Context) (namespaces, error) { return c.listed, c.listErr }

func (c *cluster) Overrides(context.Context) (*wire.CoordinationState, error) {
	return &wire.CoordinationState{Overrides: recordedOverrides}, nil
}

func (c *cluster) ChangePreviews(_ context.Context, r *wire.ChangePreviewsRequest) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, previews := range [][]*wire.Preview{r.GetAdd(), r.GetRelease(), r.GetErase()} {
		for _, p := range previews {
			verb := []string{"add", "release", "erase"}[i]
			c.requests = append(c.requests, fmt.Sprintf("%s %s %d", verb, p.GetUid(), p.GetSuccessorCreatedUnixMs()))
		}
	}
	return nil
}

func TestLeaderAsksOnlyForWhatAFreshListConfirms(t *testing.T) {
	for name, test := range map[string]struct {
		cached, listed namespaces
		isForbidden    bool
		listErr        error
		want           []string
	}{
		"unchanged":              {cached: only("old", true), listed: only("old", true)},
		"deleted":                {want: []string{"erase old 0"}},
		"recreated":              {cached: only("new", true), listed: only("new", true), want: []string{"add new 0", "erase old 0"}},
		"replaced by permanent":  {cached: only("new", false), listed: only("new", false), want: []string{"erase old 42"}},
		"replaced while watched": {listed: only("new", false), want: []string{"erase old 0"}},
		"annotation removed":     {cached: only("old", false), listed: only("old", false), want: []string{"release old 0"}},
		"stale cache":            {listed: only("old", true)},
		"failed list":            {listErr: errors.New("timeout")},
		"forbidden watch":        {isForbidden: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := slog.New(slog.DiscardHandler)
				set := workload.New(time.Now, log)
				set.ResetNamespaces(test.cached, !test.isForbidden)
				set.SetPauses(time.Now(), recordedOverrides)
				c := &cluster{listed: test.listed, listErr: test.listErr}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				Recorder{Workloads: set, Lister: c, Queue: c, OnChange: func() {}, Log: log}.Lead(ctx)
				if len(test.want) > 0 && len(c.requests) < 50 {
					t.Errorf("%d requests in a minute, want one every second until the queue has applied it", len(c.requests))
				}
				slices.Sort(c.requests)
				if got := slices.Compact(c.requests); !slices.Equal(got, test.want) {
					t.Errorf("requests = %q, want %q", got, test.want)
				}
			})
		})
	}
}
