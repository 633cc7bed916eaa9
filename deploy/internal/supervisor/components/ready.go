package components

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	readyPollInterval   = 50 * time.Millisecond
	readyRequestTimeout = 2 * time.Second
	diskCheckInterval   = 500 * time.Millisecond
	waitingLogInterval  = 10 * time.Second // between "still waiting" warnings
	// EdgeSyncTimeout is how long to wait for a ready edge to learn of a function before logging a warning and
	// continuing. The function may never appear, because the scaler may have rejected it; the scaler logs why.
	EdgeSyncTimeout = 10 * time.Second
)

// AwaitReady calls onReady once the stack can serve calls: all edges, all nodes of the queue and one scaler are ready,
// and every edge knows the public functions.
func (s *Set) AwaitReady(ctx context.Context, onReady func(url string)) {
	startedAt := time.Now()
	loggedAt, componentsReadySince := startedAt, time.Time{}
	client := &http.Client{Timeout: readyRequestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	diskCheckedAt := startedAt
	isShortageLogged := false
	for {
		waitingFor := s.unreadyComponents(ctx, client)
		hasBecomeReady := len(waitingFor) == 0 && componentsReadySince.IsZero()
		if hasBecomeReady || time.Since(diskCheckedAt) > diskCheckInterval {
			isShortageLogged = s.checkDiskAtStart(ctx, isShortageLogged)
			diskCheckedAt = time.Now()
		}
		if len(waitingFor) == 0 {
			if hasBecomeReady {
				componentsReadySince = time.Now()
			}
			unknownFunctions := s.edges.functionsUnknownToEdges(ctx, client, s.opts.Manifest.Functions)
			if len(unknownFunctions) == 0 || time.Since(componentsReadySince) > EdgeSyncTimeout {
				if len(unknownFunctions) > 0 {
					s.opts.Log.Warn("ready, but some functions are not known to the edge yet",
						"fn", strings.Join(unknownFunctions, ", "))
				}
				// From now on, a process that keeps failing is restarted instead of aborting the start.
				s.startupMonitor.markReady()
				if ctx.Err() == nil {
					s.opts.Log.Info("ready", "after", time.Since(startedAt).Round(time.Millisecond))
					onReady(s.edges.URL())
					close(s.edges.ready)
				}
				return
			}
			waitingFor = unknownFunctions
		} else {
			componentsReadySince = time.Time{}
		}
		if time.Since(loggedAt) > waitingLogInterval {
			loggedAt = time.Now()
			s.opts.Log.Warn("still waiting", "for", strings.Join(waitingFor, ", "), "logs", s.plan.stateDir.Path("logs"))
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// unreadyComponents returns the SlimFaas processes that are not ready, according to the listener named
// "admin" that each has for health checks and metrics. One ready scaler is enough.
func (s *Set) unreadyComponents(ctx context.Context, client *http.Client) []string {
	var waitingFor []string
	isReady := func(name string) bool {
		return getSucceeds(ctx, client, "http://"+s.plan.address(name, "admin")+"/ready", nil)
	}
	for i := range s.plan.cluster.Nodes {
		if !isReady(queueName(i)) {
			waitingFor = append(waitingFor, queueName(i))
		}
	}
	for i := range s.plan.cluster.Edges {
		if !isReady(edgeName(i)) {
			waitingFor = append(waitingFor, edgeName(i))
		}
	}
	for i := range s.plan.cluster.Scalers {
		if isReady(scalerName(i)) {
			return waitingFor
		}
	}
	return append(waitingFor, "a scaler")
}

// getSucceeds reports whether a GET request succeeds with status 200. If result is not nil, it decodes the JSON
// body into result.
func getSucceeds(ctx context.Context, client *http.Client, url string, result any) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	res, err := client.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	if result != nil && res.StatusCode == http.StatusOK {
		return json.NewDecoder(res.Body).Decode(result) == nil
	}
	_, _ = io.CopyN(io.Discard, res.Body, 4096) // only the status matters
	return res.StatusCode == http.StatusOK
}
