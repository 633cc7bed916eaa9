package components

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// UnpublishTimeout is how long to wait for the edges to stop routing to a removed function.
	UnpublishTimeout = 2 * time.Second
	// pollInterval is the pause between checks while waiting for an edge.
	pollInterval = 25 * time.Millisecond
)

// Edges is what the rest of the supervisor knows about a stack's edges, and asks of them.
type Edges struct {
	plan        launchPlan
	token       string          // the edges' own, which wire.LocalPathStop requires
	lifetimeCtx context.Context // done when the stack begins to stop
	ready       chan struct{}   // closed once the stack can serve calls
	log         *slog.Logger
	listeners   edgeListeners
}

// URL returns the public URL of the first edge.
func (e *Edges) URL() string { return e.URLOfPort(e.plan.cluster.EntrypointPort) }

// StackURL returns the URL that the stack's programs get as SLIMFAAS_URL. Its callers are internal.
func (e *Edges) StackURL() string { return e.URLOfPort(e.plan.ports[edgeName(0)]["stack"]) }

// URLOfPort is like URL, for another port on which the first edge serves the same routes.
func (e *Edges) URLOfPort(port int) string { return entryURL(port, e.plan.environ[tlsCertFileEnvVar]) }

// IsReady reports whether the stack has become able to serve calls.
func (e *Edges) IsReady() bool {
	select {
	case <-e.ready:
		return true
	default:
		return false
	}
}

// HasAutomaticPorts reports whether functions get an HTTP port without asking.
func (e *Edges) HasAutomaticPorts() bool { return e.plan.hasAutomaticPorts() }

// MayListenOn reports whether the functions of `slimfaas up` may ask for a port.
func (e *Edges) MayListenOn(port int) bool { return e.plan.listenPorts().Contains(port) }

// PortURL returns the URL of a function's port. The edge opens it on the host of its public address, without TLS.
func (e *Edges) PortURL(port function.ListenPort) string {
	host, _, _ := net.SplitHostPort(e.plan.publicAddress(0))
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	address := net.JoinHostPort(host, strconv.Itoa(port.Port))
	if port.TCP {
		return "tcp://" + address
	}
	return "http://" + address
}

// InternalURL is the address of the first edge's internal port, which serves the dashboard and the operator API.
func (e *Edges) InternalURL() string { return "http://" + e.plan.address(edgeName(0), "internal") }

// OperatorClient returns a client for the operator API, with the API key from environ if there is one.
func (e *Edges) OperatorClient(environ []string) (*cli.Edge, error) {
	_, key := cli.EdgeFromEnv(environ)
	return cli.NewEdge(e.InternalURL(), key, nil)
}

// WithOperatorClient waits until the stack is ready, and calls use with an OperatorClient.
func (e *Edges) WithOperatorClient(ctx context.Context, environ []string, use func(*cli.Edge) error) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-e.ready:
	}
	edge, err := e.OperatorClient(environ)
	if err != nil {
		return err
	}
	defer edge.Close()
	return use(edge)
}

// AwaitFunctions waits until the stack is ready and every edge knows the functions, or until
// EdgeSyncTimeout has passed. It returns false if ctx is done, or if the stack stops before it is ready.
func (e *Edges) AwaitFunctions(ctx context.Context, functions []manifest.Function) bool {
	select {
	case <-ctx.Done():
		return false
	case <-e.lifetimeCtx.Done():
		return false
	case <-e.ready:
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, EdgeSyncTimeout)
	defer cancel()
	if !e.pollEdges(timeoutCtx, func(missingCount int) bool { return missingCount == 0 }, functions) && ctx.Err() == nil {
		e.log.Warn("some joined functions are not yet known to the edge")
	}
	return ctx.Err() == nil
}

// pollEdges polls until isDone returns true for the number of functions that at least one edge does not know.
// It returns false if ctx is done first.
func (e *Edges) pollEdges(ctx context.Context, isDone func(missingCount int) bool, functions []manifest.Function) bool {
	client := &http.Client{Timeout: readyRequestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for !isDone(len(e.functionsUnknownToEdges(ctx, client, functions))) {
		if !notify.Sleep(ctx, pollInterval) {
			return false
		}
	}
	return true
}

// AwaitUnpublished waits until the edges have stopped routing to the functions, for at most UnpublishTimeout.
func (e *Edges) AwaitUnpublished(functions []manifest.Function) {
	ctx, cancel := context.WithTimeout(e.lifetimeCtx, UnpublishTimeout)
	defer cancel()
	// Private functions cannot be waited for, because the edges omit them from the list that pollEdges fetches.
	publicFunctions := slices.DeleteFunc(slices.Clone(functions), func(f manifest.Function) bool {
		return f.Spec.DefaultVisibility == function.Private
	})
	e.pollEdges(ctx, func(missingCount int) bool { return missingCount == len(publicFunctions) }, publicFunctions)
}

// functionsUnknownToEdges returns the functions that at least one edge does not know. Private functions are
// skipped, because an edge lists them only to callers that it trusts as internal, and the supervisor may not
// be one. It queries each edge's listener named "internal", because the public one may use a certificate that
// cannot be verified here.
func (e *Edges) functionsUnknownToEdges(
	ctx context.Context, client *http.Client, functions []manifest.Function,
) []string {
	edgeCountByFunction := map[string]int{} // the number of edges that know each function
	for i := range e.plan.cluster.Edges {
		var listed []struct {
			Name string `json:"Name"`
		}
		getSucceeds(ctx, client, "http://"+e.plan.address(edgeName(i), "internal")+"/status-functions", &listed)
		for _, f := range listed {
			edgeCountByFunction[f.Name]++
		}
	}
	var missing []string
	for _, f := range functions {
		if f.Spec.DefaultVisibility != function.Private && edgeCountByFunction[f.Name] < e.plan.cluster.Edges {
			missing = append(missing, f.Name)
		}
	}
	return missing
}

// ReloadProjects has the edge apply its file. It waits for an edge that is starting.
func (e *Edges) ReloadProjects(ctx context.Context) (portErrors map[int]string, err error) {
	admin, err := cli.NewEdge("http://"+e.plan.address(edgeName(0), "admin"), "", nil)
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	ctx, cancel := context.WithTimeout(ctx, stackdir.LockTimeout)
	defer cancel()
	for {
		err := admin.DoJSON(ctx, http.MethodPost, wire.LocalPathReloadProjects, nil, &portErrors)
		switch {
		case err == nil:
			return portErrors, nil
		case e.lifetimeCtx.Err() != nil:
			return nil, fmt.Errorf("the stack is stopping: %w", context.Cause(e.lifetimeCtx))
		case !notify.Sleep(ctx, pollInterval):
			return nil, fmt.Errorf("telling the edge the project's names: %w; see `slimfaas logs edge`", err)
		}
	}
}

// DrainTimeout returns EDGE_DRAIN. It is 0 if that is invalid, which the edge reports.
func (e *Edges) DrainTimeout() time.Duration {
	timeout, _ := userinput.Duration(e.plan.settingOf("edge", "EDGE_DRAIN"), time.Second)
	return timeout
}

// DrainDelay returns EDGE_DRAIN_DELAY, for which the public ports stay open when the whole stack stops.
func (e *Edges) DrainDelay() time.Duration { return e.plan.durationSetting("EDGE_DRAIN_DELAY") }

// BeginStop applies a stage of a stop on every edge until ctx is done. The result is closed when each has done the
// stage's waiting, or is not running. The single container has no such stages, because its functions outlive it.
func (e *Edges) BeginStop(ctx context.Context, stop wire.LocalStop) <-chan struct{} {
	var waiting sync.WaitGroup
	if e.plan.dockerDriverDir == "" {
		for i := range e.plan.cluster.Edges {
			waiting.Add(1)
			go e.holdStop(ctx, edgeName(i), stop, sync.OnceFunc(waiting.Done))
		}
	}
	done := make(chan struct{})
	go func() {
		waiting.Wait()
		close(done)
	}()
	return done
}

// holdStop keeps the request for a stage open until ctx is done, and repeats it for an edge that restarts.
func (e *Edges) holdStop(ctx context.Context, edge string, stop wire.LocalStop, onWaited func()) {
	defer onWaited()
	request, err := e.newStopRequest(ctx, edge, stop)
	if err != nil {
		e.log.Warn("stopping without a drain", "edge", edge, "err", err)
		return
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for {
		request = request.Clone(ctx)
		request.Body, _ = request.GetBody() // cannot fail for a body in memory
		response, err := client.Do(request)
		onWaited()
		if err == nil {
			_, _ = io.Copy(io.Discard, response.Body) // ends with the stage, or with the edge
			_ = response.Body.Close()
			if response.StatusCode != http.StatusOK {
				e.log.Warn("stopping without a drain", "edge", edge, "status", response.StatusCode)
				return
			}
		}
		if !notify.Sleep(ctx, pollInterval) {
			return
		}
	}
}

func (e *Edges) newStopRequest(ctx context.Context, edge string, stop wire.LocalStop) (*http.Request, error) {
	body, err := json.Marshal(stop)
	if err != nil {
		return nil, fmt.Errorf("encoding the request: %w", err)
	}
	url := "http://" + e.plan.address(edge, "admin") + wire.LocalPathStop
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("creating the request: %w", err)
	}
	request.Header.Set("Authorization", "Bearer "+e.token)
	return request, nil
}

// HoldsPort reports whether an edge of this stack listens on port.
func (e *Edges) HoldsPort(port int) bool {
	sockets, _ := sockowner.ListListeners() // after an error, no port is known to be held
	return e.listeners.holdsPort(port, sockets)
}
