package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/logquery"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// Timeouts for requests to the container engine (Docker or Podman).
const (
	requestTimeout        = 10 * time.Second
	startTimeout          = time.Minute      // a start waits for volumes and networks
	maxStopRequestTimeout = time.Hour        // for a stop whose grace period the engine chooses
	stopRequestMargin     = 10 * time.Second // added to the grace period of a stop if that is known
	pullTimeout           = 30 * time.Minute // allows for a large image on a slow link
)

const (
	// maxIdleConnections is enough for one measurement of usage (maxReadingsPerRound in package localapi).
	maxIdleConnections    = 32
	idleConnectionTimeout = 30 * time.Second
)

// engine is a client for the parts of the Docker API that this package uses. It does not check ownership:
// callers must modify only containers with SlimFaas labels.
type engine struct {
	options         []client.Opt
	client          atomic.Pointer[client.Client]
	isPodman        atomic.Bool // the engine is Podman, whose Docker API differs in details
	hasPodmanHeader atomic.Bool // in the response to the last ping
}

// newEngine returns a client for the engine at host, which defaults to DOCKER_HOST and then to the standard
// socket. It does not connect yet.
func newEngine(host string) (*engine, error) {
	e := &engine{}
	// A TCP address is often that of a socket proxy, whose limit of connections the idle ones could fill.
	address := cmp.Or(host, os.Getenv(client.EnvOverrideHost), client.DefaultDockerHost)
	if strings.HasPrefix(address, "unix://") {
		e.options = []client.Opt{client.WithHTTPClient(newHTTPClient()), client.WithHost(address)}
	}
	e.options = append(e.options, client.FromEnv)
	e.options = append(e.options, client.WithHTTPResponseHook(func(response *http.Response) {
		if strings.HasSuffix(response.Request.URL.Path, "/_ping") {
			e.hasPodmanHeader.Store(response.Header.Get("Libpod-Api-Version") != "")
		}
	}))
	if host != "" {
		e.options = append(e.options, client.WithHost(host))
	}
	if err := e.resetClient(); err != nil {
		return nil, err
	}
	return e, nil
}

// newHTTPClient is like the Docker client's default, but keeps more than two idle connections.
func newHTTPClient() *http.Client {
	transport := &http.Transport{
		MaxIdleConns:        maxIdleConnections,
		MaxIdleConnsPerHost: maxIdleConnections,
		IdleConnTimeout:     idleConnectionTimeout,
		Protocols:           &http.Protocols{},
	}
	transport.Protocols.SetHTTP1(true) // HTTP/2 would add a TLS configuration, which makes the client use https
	return &http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}
}

// resetClient replaces the API client. A client negotiates the API version only once, which is not enough if
// the engine is restarted with an older version.
func (e *engine) resetClient() error {
	api, err := client.New(e.options...)
	if err != nil {
		return fmt.Errorf("creating the Docker client: %w", err)
	}
	if old := e.client.Swap(api); old != nil {
		_ = old.Close() // requests in flight continue
	}
	return nil
}

// api returns the current API client.
func (e *engine) api() *client.Client { return e.client.Load() }

func (e *engine) close() { _ = e.api().Close() }

// detectPodman asks the engine for its version, and records whether it is Podman.
func (e *engine) detectPodman(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// To report its version, Podman runs the package manager, which can take longer than the timeout.
	if _, err := e.api().Ping(ctx, client.PingOptions{}); err == nil && e.hasPodmanHeader.Load() {
		e.isPodman.Store(true)
		return nil
	}
	version, err := e.api().ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return errors.Join(fmt.Errorf("getting the Docker engine's version: %w", err), e.resetClient())
	}
	e.isPodman.Store(slices.ContainsFunc(version.Components, func(c system.ComponentVersion) bool {
		return c.Name == "Podman Engine"
	}))
	return nil
}

// listByLabels lists the containers, running or not, that have all the given labels.
func (e *engine) listByLabels(ctx context.Context, labels ...string) ([]container.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	filters := client.Filters{}.Add("label", labels...)
	list, err := e.api().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: filters})
	if mayBeDecodingError(err) {
		list.Items, err = e.listLeniently(ctx, filters)
	}
	if err != nil {
		return nil, fmt.Errorf("listing the containers: %w", err)
	}
	return list.Items, nil
}

// inspectContainer returns a container's details, or nil if it does not exist.
func (e *engine) inspectContainer(ctx context.Context, id string) (*container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout) // the engine blocks while the container is starting
	defer cancel()
	result, err := e.api().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if mayBeDecodingError(err) {
		result.Container, err = e.inspectLeniently(ctx, id)
	}
	if err != nil {
		return nil, fmt.Errorf("inspecting container %s: %w", shortID(id), err)
	}
	if c := &result.Container; c.Config == nil || c.HostConfig == nil || c.State == nil || c.NetworkSettings == nil {
		return nil, fmt.Errorf("inspecting container %s: the engine's response is incomplete", shortID(id))
	}
	if e.isPodman.Load() {
		normalizePodmanInspect(&result.Container)
	}
	return &result.Container, nil
}

// normalizePodmanInspect rewrites Podman's container states and stop timeout to the values that Docker would
// report. Podman 5 and later already report Docker's states.
func normalizePodmanInspect(c *container.InspectResponse) {
	switch c.State.Status {
	case "initialized": // just before it runs
		c.State.Status = container.StateCreated
	case "stopping":
		c.State.Status = container.StateRunning
	case "stopped": // just before it is cleaned up
		c.State.Status = container.StateExited
	}
	// Podman reports 0 for a container that was created through the Docker API without a stop timeout.
	if timeout := c.Config.StopTimeout; timeout != nil && *timeout == 0 {
		c.Config.StopTimeout = nil
	}
}

func (e *engine) startContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, err := e.api().ContainerStart(ctx, id, client.ContainerStartOptions{})
	return err
}

// stopContainer stops a container. It passes a grace period only if a label sets one. Otherwise the engine
// uses the container's own setting (-1 waits forever) or its default-stop-timeout.
func (e *engine) stopContainer(ctx context.Context, id string, config *container.Config) error {
	timeout, options := maxStopRequestTimeout, client.ContainerStopOptions{}
	if stopTimeout, ok := stopTimeoutFromLabel(config); ok {
		seconds := int(stopTimeout / time.Second) // 0 kills immediately
		timeout = stopTimeout + stopRequestMargin
		options.Timeout = &seconds
	} else if e.isPodman.Load() && config.StopTimeout == nil { // Podman would kill it at once
		seconds := int(compose.DefaultStopTimeout / time.Second)
		options.Timeout = &seconds
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := e.api().ContainerStop(ctx, id, options)
	return err
}

func (e *engine) killContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := e.api().ContainerKill(ctx, id, client.ContainerKillOptions{Signal: "SIGKILL"})
	return err
}

func (e *engine) pauseContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := e.api().ContainerPause(ctx, id, client.ContainerPauseOptions{})
	return err
}

func (e *engine) unpauseContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := e.api().ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
	return err
}

// removeContainer force-removes a container and its anonymous volumes. A missing container is not an error.
func (e *engine) removeContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := e.api().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// createContainer creates a container and connects it to its networks, without starting it. It ignores the
// cancellation of ctx, because the engine would still create the container, which would then be leaked.
func (e *engine) createContainer(ctx context.Context, c *containerSpec) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startTimeout)
	defer cancel()
	created, err := e.api().ContainerCreate(ctx, c.options)
	if errdefs.IsNotFound(err) && c.fallbackImage != "" && e.lacksImage(ctx, c.options.Config.Image) {
		config := *c.options.Config
		config.Image = c.fallbackImage
		options := c.options
		options.Config = &config
		created, err = e.api().ContainerCreate(ctx, options)
	}
	if err != nil {
		return "", err
	}
	for _, name := range c.extraNetworks {
		options := client.NetworkConnectOptions{Container: created.ID, EndpointConfig: c.endpoints[name]}
		if _, err := e.api().NetworkConnect(ctx, name, options); err != nil {
			return "", errors.Join(fmt.Errorf("connecting it to the network %s: %w", name, err),
				e.removeContainer(ctx, created.ID))
		}
	}
	return created.ID, nil
}

// subscribeEvents streams container and network events until ctx is done or the connection ends. It requests
// only the actions that matter, because otherwise every health check would produce three exec events. It
// cannot filter by label, because Podman matches labels only together with their values, so callers use
// isContainerEventWithLabel.
func (e *engine) subscribeEvents(ctx context.Context, since time.Time) client.EventsResult {
	filters := client.Filters{}
	filters.Add("type", string(events.ContainerEventType), string(events.NetworkEventType)).Add("event",
		string(events.ActionCreate), string(events.ActionStart), string(events.ActionKill), string(events.ActionDie),
		string(events.ActionStop),
		string(events.ActionPause), string(events.ActionUnPause), string(events.ActionRename), string(events.ActionDestroy),
		string(events.ActionRemove), string(events.ActionExtractToDir),
		string(events.ActionHealthStatus), string(events.ActionUpdate), string(events.ActionConnect),
		string(events.ActionDisconnect), podmanEventDied, podmanEventCleanup)
	return e.api().Events(ctx, client.EventsListOptions{Filters: filters, Since: strconv.FormatInt(since.Unix(), 10)})
}

// Podman-specific event filters. Podman reports an exit as "die", but its filter for that is "died".
const (
	podmanEventDied    = "died"
	podmanEventCleanup = "cleanup"
)

// isContainerEventWithLabel reports whether e concerns a container that has label.
func isContainerEventWithLabel(e *events.Message, label string) bool {
	_, hasLabel := e.Actor.Attributes[label]
	return hasLabel && e.Type == events.ContainerEventType
}

// inspectImage returns the details of a local image, or nil if it is not present.
func (e *engine) inspectImage(ctx context.Context, name string) (*image.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	result, err := e.api().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspecting the image %s: %w", name, err)
	}
	return &result.InspectResponse, nil
}

// inspectImageOr is like inspectImage, but tries fallback, unless that is empty, if there is no such image.
func (e *engine) inspectImageOr(ctx context.Context, name, fallback string) (*image.InspectResponse, error) {
	found, err := e.inspectImage(ctx, name)
	if found != nil || err != nil || fallback == "" {
		return found, err
	}
	return e.inspectImage(ctx, fallback)
}

// lacksImage reports whether the engine is known not to have an image.
func (e *engine) lacksImage(ctx context.Context, name string) bool {
	found, err := e.inspectImage(ctx, name)
	return found == nil && err == nil
}

// pullImage pulls an image from its registry, without credentials.
func (e *engine) pullImage(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	progress, err := e.api().ImagePull(ctx, name, client.ImagePullOptions{})
	if err != nil {
		return err
	}
	return progress.Wait(ctx)
}

// copyLogs copies a container's stdout and stderr to w.
func (e *engine) copyLogs(
	ctx context.Context, w io.Writer, c *container.InspectResponse, options client.ContainerLogsOptions,
) error {
	options.ShowStdout = true
	options.ShowStderr = true
	stream, err := e.api().ContainerLogs(ctx, c.ID, options)
	if err != nil {
		return err
	}
	defer stream.Close()
	if c.Config.Tty {
		_, err = io.Copy(w, stream)
	} else {
		_, err = stdcopy.StdCopy(w, w, stream)
	}
	return err
}

// logReopenDelay is the wait before a followed log is reopened after the container has exited.
const logReopenDelay = 200 * time.Millisecond

// streamLogs copies a container's output to w. With query.Follow, it keeps following it while mayWriteMore
// returns true. The engine closes the log each time the container exits, so streamLogs reopens it.
func (e *engine) streamLogs(
	ctx context.Context, w io.Writer, name string, query logquery.Options,
	mayWriteMore func(*container.InspectResponse) bool,
) error {
	options := client.ContainerLogsOptions{Tail: strconv.Itoa(query.TailLines), Timestamps: query.Timestamps}
	if !query.Since.IsZero() {
		options.Since = query.Since.Format(time.RFC3339Nano)
	}
	for {
		inspected, err := e.inspectContainer(ctx, name)
		if err != nil {
			return err
		}
		if inspected == nil {
			return fmt.Errorf("reading the output of %q: %w", name, localapi.ErrUnknownFunction)
		}
		options.Follow = query.Follow && mayWriteMore(inspected)
		if err := e.copyLogs(ctx, w, inspected, options); err != nil {
			return fmt.Errorf("reading the output of %s: %w", name, err)
		}
		if !options.Follow {
			return nil
		}
		options.Tail = "all"
		if now := time.Now(); now.After(query.Since) {
			options.Since = now.Format(time.RFC3339Nano)
		}
		if !notify.Sleep(ctx, logReopenDelay) {
			return ctx.Err()
		}
	}
}

func shortID(id string) string { return id[:min(len(id), 12)] }
