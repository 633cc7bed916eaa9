package app

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/util/unixsocket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newLocalProcessFinder returns the finder for the processes that the supervisor declares internal, or nil outside a
// local stack. The function table would not do, because a process can call before it is listed there.
func (a *App) newLocalProcessFinder() *sockowner.Finder {
	if a.options.Listen.StackDir == "" {
		return nil
	}
	supervisor := &http.Client{
		Transport: unixsocket.NewTransport(filepath.Join(a.options.Listen.StackDir, wire.LocalSocket)),
		Timeout:   5 * time.Second,
	}
	return sockowner.NewFinder(func(ctx context.Context) ([]int, error) {
		groups, err := getInternalProcessGroups(ctx, supervisor)
		if err != nil && ctx.Err() == nil {
			a.log.Warn("local callers count as external, because the supervisor has not listed its processes", "err", err)
		}
		return groups, err
	})
}

// getInternalProcessGroups asks the supervisor for the process groups of the trusted functions and job runs.
func getInternalProcessGroups(ctx context.Context, supervisor *http.Client) (groups []int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://local"+wire.LocalPathInternalGroups, nil)
	if err != nil {
		return nil, fmt.Errorf("creating a request: %w", err)
	}
	resp, err := supervisor.Do(req)
	if err != nil {
		return nil, fmt.Errorf("contacting the supervisor: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("getting the process groups: unexpected response %s", resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 16<<20)).Decode(&groups); err != nil {
		return nil, fmt.Errorf("reading the process groups: %w", err)
	}
	return groups, nil
}

// localInternalPort returns httpapi.Options.InternalPort, which is nil outside a local stack. In a container, the
// caller's machine has other ports than the edge.
func (a *App) localInternalPort() func() int {
	if a.projects == nil {
		return nil
	}
	return func() int { return a.servers.internal.Addr().(*net.TCPAddr).Port }
}

// newStackServer returns the server for SLIMFAAS_URL. It has no event loop, because those end with the public server.
func newStackServer(publicOptions httpserver.Options) *httpserver.Server {
	options := publicOptions
	options.Name = "stack"
	options.Parking = nil
	options.Tag = projects.StackTag()
	return httpserver.New(options)
}

// withStopRoute adds wire.LocalPathStop to the admin handler of a local stack's edge.
func (a *App) withStopRoute(next http.Handler, token string) http.Handler {
	if a.projects == nil || token == "" {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || r.URL.Path != wire.LocalPathStop {
			next.ServeHTTP(w, r)
			return
		}
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+token)) != 1 {
			http.Error(w, "the token is missing or wrong", http.StatusUnauthorized)
			return
		}
		var stop wire.LocalStop
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20)) // only then does net/http detect a disconnect
		if err == nil {
			err = json.Unmarshal(body, &stop)
		}
		if err != nil {
			http.Error(w, "invalid request body: "+err.Error(), http.StatusBadRequest)
			return
		}
		a.serveStop(r.Context(), w, &stop)
	})
}

// serveStop applies a stage of a stop until ctx is done.
func (a *App) serveStop(ctx context.Context, w http.ResponseWriter, stop *wire.LocalStop) {
	if stop.IsWholeStack {
		a.stackStopping.Send()
		select {
		case <-a.publicClosed:
		case <-a.shutdown:
		}
	}
	stop.Functions = append(stop.Functions, a.findWorkersOf(ctx, stop.ProcessGroups)...)
	endStop := a.functions.BeginStop(stop)
	waitCtx, cancel := context.WithDeadline(ctx, stop.Deadline)
	defer cancel()
	if stop.RefusesCalls {
		a.disconnectFunctions(waitCtx, stop)
	} else {
		a.drainFunctions(waitCtx, stop)
	}
	_ = http.NewResponseController(w).Flush() // after an error, ctx is done
	if stop.IsWholeStack {
		a.releaseWaitingPrograms(ctx)
	}
	select {
	case <-ctx.Done():
	case <-a.shutdown:
	}
	if !a.isStopping.Load() {
		endStop()
	}
}

// findWorkersOf returns the functions whose workers all belong to the process groups.
func (a *App) findWorkersOf(ctx context.Context, groups []int) []string {
	finder := sockowner.NewFinder(func(context.Context) ([]int, error) { return groups, nil })
	return a.workerHub.FunctionsOnlyOf(func(conn sockowner.Conn) bool {
		group, _ := finder.Find(ctx, conn) // after an error, the owner is unknown
		return group != 0
	})
}

// stopSilenceTimeout is how long a WebSocket or an event stream may be silent while the programs of a stack stop.
const stopSilenceTimeout = time.Second

// releaseWaitingPrograms ends the requests that wait for news, until ctx is done or the edge shuts down. A program that
// waits in one may not look at its stop signal, and would be killed before it has saved its state.
func (a *App) releaseWaitingPrograms(ctx context.Context) {
	a.endWaits()
	for {
		select {
		case <-time.After(stopSilenceTimeout):
		case <-ctx.Done():
			return
		case <-a.shutdown:
			return
		}
		for _, f := range a.functions.All() {
			f.CloseConnectionsSilentSince(time.Now().Add(-stopSilenceTimeout))
		}
	}
}

// stopPollInterval is how often a stage of a stop checks for open calls.
const stopPollInterval = 10 * time.Millisecond

// drainFunctions waits for the calls from before a stop until ctx is done, and cancels the attempts that remain.
func (a *App) drainFunctions(ctx context.Context, stop *wire.LocalStop) {
	// In this order, because a call passes from each of these to the next.
	for slices.ContainsFunc(a.functions.CoveredBy(stop), (*replica.Function).HasCallsFromBeforeStop) ||
		a.asyncDeliverer.HasAttemptsOf(stop.Covers) || a.awaitsCallbacks(ctx, stop) {
		if !notify.Sleep(ctx, stopPollInterval) {
			for _, f := range a.functions.CoveredBy(stop) {
				a.asyncDeliverer.CancelAttempts(f.Name())
			}
			return
		}
	}
}

// awaitsCallbacks reports whether a running process of the stopping functions owes a callback. A queue that does not
// respond could not record one.
func (a *App) awaitsCallbacks(ctx context.Context, stop *wire.LocalStop) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	report, _ := a.queueClient.Demand(ctx)
	return slices.ContainsFunc(report.GetFunctions(), func(d *wire.FunctionDemand) bool {
		return stop.Covers(d.GetFunction()) && d.GetAwaiting() > d.GetAbandoned()
	})
}

// disconnectFunctions closes the connections to functions that refuse calls, because a server may wait for them before
// it saves its state. Requests may finish until ctx is done.
func (a *App) disconnectFunctions(ctx context.Context, stop *wire.LocalStop) {
	functions := a.functions.CoveredBy(stop)
	for {
		for _, f := range functions {
			f.CloseStandingConnections() // each time, because an open request may become one
		}
		if !slices.ContainsFunc(functions, (*replica.Function).HasOpenCalls) || !notify.Sleep(ctx, stopPollInterval) {
			break
		}
	}
	for _, f := range functions {
		for _, r := range f.Replicas() {
			a.replicaPool.CloseIdle(r.Address)
		}
	}
}
