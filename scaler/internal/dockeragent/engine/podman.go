package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

// IsStoppedByRequest reports whether Podman attributes a container's last exit to a stop or a kill. Only Podman's own
// API has that field. The result is false if the version lacks it, or a socket proxy forbids the request.
func (e *Client) IsStoppedByRequest(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	var inspected struct{ State struct{ StoppedByUser bool } }
	return e.getJSON(ctx, "/v4.0.0/libpod/containers/"+id+"/json", &inspected) == nil && inspected.State.StoppedByUser
}

// DetectPodman asks the engine for its version, and records whether it is Podman or a native Docker.
func (e *Client) DetectPodman(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	// To report its version, Podman runs the package manager, which can take longer than the timeout.
	if _, err := e.API().Ping(ctx, client.PingOptions{}); err == nil && e.hasPodmanHeader.Load() {
		e.isPodman.Store(true)
		e.isNativeDocker.Store(false)
		return nil
	}
	version, err := e.API().ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return errors.Join(fmt.Errorf("getting the Docker engine's version: %w", err), e.resetClient())
	}
	e.isPodman.Store(slices.ContainsFunc(version.Components, func(c system.ComponentVersion) bool {
		return c.Name == "Podman Engine"
	}))
	e.isNativeDocker.Store(!e.isPodman.Load() && isNativeDocker(&version))
	return nil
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

// IsPodman reports the result of the last DetectPodman.
func (e *Client) IsPodman() bool { return e.isPodman.Load() }
