package supervisor

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

// publishTimeout is how long to wait for a ready edge to learn of a function before logging a warning and
// continuing. The scaler may have rejected the function, and reports that itself.
const (
	readyPollInterval   = 50 * time.Millisecond
	readyRequestTimeout = 2 * time.Second
	waitingLogInterval  = 10 * time.Second
	publishTimeout      = 10 * time.Second
)

// awaitReady calls Options.Ready once a call would succeed: all edges and queue nodes and one scaler are
// ready, and every edge knows the public functions.
func (s *stack) awaitReady(ctx context.Context) {
	began := time.Now()
	loggedAt, allReady := began, time.Time{}
	client := &http.Client{Timeout: readyRequestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for {
		waiting := s.unreadyComponents(ctx, client)
		if len(waiting) == 0 {
			if allReady.IsZero() {
				allReady = time.Now()
			}
			unknown := s.unpublishedFunctions(ctx, client, s.opts.Manifest.Functions)
			if len(unknown) == 0 || time.Since(allReady) > publishTimeout {
				if len(unknown) > 0 {
					s.opts.Log.Warn("ready, but some functions are not known to the edge yet", "fn", strings.Join(unknown, ", "))
				}
				s.startup.markReady()
				if ctx.Err() == nil {
					s.opts.Log.Info("ready", "after", time.Since(began).Round(time.Millisecond))
					s.opts.Ready(s.url)
					close(s.ready)
				}
				return
			}
			waiting = unknown
		} else {
			allReady = time.Time{}
		}
		if time.Since(loggedAt) > waitingLogInterval {
			loggedAt = time.Now()
			s.opts.Log.Warn("still waiting", "for", strings.Join(waiting, ", "), "logs", s.plan.state.path("logs"))
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// unreadyComponents returns the components that are not ready. One ready scaler is enough.
func (s *stack) unreadyComponents(ctx context.Context, client *http.Client) []string {
	var waiting []string
	ready := func(name string) bool {
		return getOK(ctx, client, "http://"+s.plan.address(name, "admin")+"/ready", nil)
	}
	for i := range s.plan.cluster.Nodes {
		if !ready(queueName(i)) {
			waiting = append(waiting, queueName(i))
		}
	}
	for i := range s.plan.cluster.Edges {
		if !ready(edgeName(i)) {
			waiting = append(waiting, edgeName(i))
		}
	}
	for i := range s.plan.cluster.Scalers {
		if ready(scalerName(i)) {
			return waiting
		}
	}
	return append(waiting, "a scaler")
}

// unpublishedFunctions returns the functions that at least one edge does not know. Private functions are
// skipped, because the edge may not treat the supervisor as an internal caller. It queries the internal
// listener, because the public one may use a certificate that cannot be verified here.
func (s *stack) unpublishedFunctions(ctx context.Context, client *http.Client, functions []manifest.Function) []string {
	edges := map[string]int{} // the number of edges that know each function
	for i := range s.plan.cluster.Edges {
		var listed []struct {
			Name string `json:"Name"`
		}
		getOK(ctx, client, "http://"+s.plan.address(edgeName(i), "internal")+"/status-functions", &listed)
		for _, f := range listed {
			edges[f.Name]++
		}
	}
	var missing []string
	for _, f := range functions {
		if f.Spec.DefaultVisibility != function.Private && edges[f.Name] < s.plan.cluster.Edges {
			missing = append(missing, f.Name)
		}
	}
	return missing
}

// getOK reports whether a GET request succeeds with status 200. If into is not nil, it decodes the JSON body
// into it.
func getOK(ctx context.Context, client *http.Client, url string, into any) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	res, err := client.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	if into != nil && res.StatusCode == http.StatusOK {
		return json.NewDecoder(res.Body).Decode(into) == nil
	}
	_, _ = io.CopyN(io.Discard, res.Body, 4096) // only the status matters
	return res.StatusCode == http.StatusOK
}
