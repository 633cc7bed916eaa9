// Package engine is the Docker agent's client for the container engine, Docker or Podman.
package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// Timeouts for requests to the container engine (Docker or Podman).
const (
	RequestTimeout        = 10 * time.Second
	StartTimeout          = time.Minute      // a start waits for volumes and networks
	MaxStopRequestTimeout = time.Hour        // for a stop whose grace period the engine chooses
	stopRequestMargin     = 10 * time.Second // added to the grace period of a stop if that is known
	pullTimeout           = 30 * time.Minute // allows for a large image on a slow link
)

const (
	// MaxConcurrentRequests is how many mutating requests a caller should send at once. The engine gets no faster with
	// more.
	MaxConcurrentRequests = 16
	// maxIdleConnections is enough for one measurement of usage (maxReadingsPerRound in package agentapi).
	maxIdleConnections    = 32
	idleConnectionTimeout = 30 * time.Second
)

// Client is a client for the parts of the Docker API that the agent uses. It does not check ownership:
// callers must modify only containers with SlimFaas labels.
type Client struct {
	options         []client.Opt
	client          atomic.Pointer[client.Client]
	isPodman        atomic.Bool // the engine is Podman, whose Docker API differs in details
	isNativeDocker  atomic.Bool // see the function of that name
	hasPodmanHeader atomic.Bool // in the response to the last ping
}

// New returns a client for the engine at host, which defaults to DOCKER_HOST and then to the standard
// socket. It does not connect yet.
func New(host string) (*Client, error) {
	e := &Client{}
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
func (e *Client) resetClient() error {
	api, err := client.New(e.options...)
	if err != nil {
		return fmt.Errorf("creating the Docker client: %w", err)
	}
	if old := e.client.Swap(api); old != nil {
		_ = old.Close() // requests in flight continue
	}
	return nil
}

// API returns the current API client.
func (e *Client) API() *client.Client { return e.client.Load() }

// Close closes the idle connections.
func (e *Client) Close() { _ = e.API().Close() }

// ListByLabels lists the containers, running or not, that have all the given labels.
func (e *Client) ListByLabels(ctx context.Context, labels ...string) ([]container.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	filters := client.Filters{}.Add("label", labels...)
	list, err := e.API().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: filters})
	if mayBeDecodingError(err) {
		list.Items, err = e.listLeniently(ctx, filters)
	}
	if err != nil {
		return nil, fmt.Errorf("listing the containers: %w", err)
	}
	return list.Items, nil
}

// InspectContainer returns a container's details, or nil if it does not exist.
func (e *Client) InspectContainer(ctx context.Context, id string) (*container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout) // the engine blocks while the container is starting
	defer cancel()
	result, err := e.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if mayBeDecodingError(err) {
		result.Container, err = e.inspectLeniently(ctx, id)
	}
	if err != nil {
		return nil, fmt.Errorf("inspecting container %s: %w", ShortID(id), err)
	}
	if c := &result.Container; c.Config == nil || c.HostConfig == nil || c.State == nil || c.NetworkSettings == nil {
		return nil, fmt.Errorf("inspecting container %s: the engine's response is incomplete", ShortID(id))
	}
	if e.isPodman.Load() {
		normalizePodmanInspect(&result.Container)
	}
	return &result.Container, nil
}

// StartContainer starts a container.
func (e *Client) StartContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	_, err := e.API().ContainerStart(ctx, id, client.ContainerStartOptions{})
	return err
}

// StopContainer stops a container. It passes a grace period only if a label sets one. Otherwise the engine
// uses the container's own setting (-1 waits forever) or its default-stop-timeout.
func (e *Client) StopContainer(ctx context.Context, id string, config *container.Config) error {
	timeout, options := MaxStopRequestTimeout, client.ContainerStopOptions{}
	if stopTimeout, ok := StopTimeoutFromLabel(config); ok {
		seconds := int(stopTimeout / time.Second) // 0 kills immediately
		timeout = stopTimeout + stopRequestMargin
		options.Timeout = &seconds
	} else if e.isPodman.Load() && config.StopTimeout == nil { // Podman would kill it at once
		seconds := int(compose.DefaultStopTimeout / time.Second)
		options.Timeout = &seconds
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := e.API().ContainerStop(ctx, id, options)
	return err
}

// PauseContainer freezes a container's processes.
func (e *Client) PauseContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	_, err := e.API().ContainerPause(ctx, id, client.ContainerPauseOptions{})
	return err
}

// UnpauseContainer is the reverse of PauseContainer.
func (e *Client) UnpauseContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	_, err := e.API().ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
	return err
}

// RemoveContainer force-removes a container and its anonymous volumes. A missing container is not an error.
func (e *Client) RemoveContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	_, err := e.API().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// CreateContainer creates a container and connects it to its networks, without starting it. It ignores the
// cancellation of ctx, because the engine would still create the container, which would then be leaked.
func (e *Client) CreateContainer(ctx context.Context, c *ContainerSpec) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), StartTimeout)
	defer cancel()
	created, err := e.API().ContainerCreate(ctx, c.Options)
	if errdefs.IsNotFound(err) && c.FallbackImage != "" && e.lacksImage(ctx, c.Options.Config.Image) {
		config := *c.Options.Config
		config.Image = c.FallbackImage
		options := c.Options
		options.Config = &config
		created, err = e.API().ContainerCreate(ctx, options)
	}
	if err != nil {
		return "", err
	}
	for _, name := range c.ExtraNetworks {
		options := client.NetworkConnectOptions{Container: created.ID, EndpointConfig: c.Endpoints[name]}
		if _, err := e.API().NetworkConnect(ctx, name, options); err != nil {
			return "", errors.Join(fmt.Errorf("connecting it to the network %s: %w", name, err),
				e.RemoveContainer(ctx, created.ID))
		}
	}
	return created.ID, nil
}
