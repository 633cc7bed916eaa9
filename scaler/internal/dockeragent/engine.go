package dockeragent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// Bounds of requests to the engine.
const (
	askWithin   = 10 * time.Second
	startWithin = time.Minute      // a start waits for volumes and networks
	stopsWithin = time.Hour        // a container whose own setting says how long it may take
	stopMargin  = 10 * time.Second // beyond the container's own grace
	pullWithin  = 30 * time.Minute // a large image over a slow line
)

// engine is the part of the Docker engine that the driver uses. It acts only on what the driver names, and the driver names only
// containers with our labels.
type engine struct {
	options []client.Opt
	client  atomic.Pointer[client.Client]
	podman  atomic.Bool // it is Podman, which answers as Docker does, with some differences
}

// connect makes a client of the engine that DOCKER_HOST names, or of the usual socket. Nothing is dialled yet.
func connect(host string) (*engine, error) {
	e := &engine{options: []client.Opt{client.FromEnv}}
	if host != "" {
		e.options = append(e.options, client.WithHost(host))
	}
	if err := e.renew(); err != nil {
		return nil, err
	}
	return e, nil
}

// renew makes a new client. A client agrees on a version of the API only once, and the next engine may be older.
func (e *engine) renew() error {
	api, err := client.New(e.options...)
	if err != nil {
		return fmt.Errorf("making a client of the Docker engine: %w", err)
	}
	if old := e.client.Swap(api); old != nil {
		_ = old.Close() // its requests go on
	}
	return nil
}

func (e *engine) api() *client.Client { return e.client.Load() }

func (e *engine) close() { _ = e.api().Close() }

// recognise finds out whether the engine is Podman.
func (e *engine) recognise(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	version, err := e.api().ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return errors.Join(fmt.Errorf("asking the engine for its version: %w", err), e.renew())
	}
	e.podman.Store(slices.ContainsFunc(version.Components, func(c system.ComponentVersion) bool {
		return c.Name == "Podman Engine"
	}))
	return nil
}

// labelled lists all containers with all of some labels, running or not.
func (e *engine) labelled(ctx context.Context, labels ...string) ([]container.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	list, err := e.api().ContainerList(ctx, client.ContainerListOptions{
		All: true, Filters: client.Filters{}.Add("label", labels...),
	})
	if err != nil {
		return nil, fmt.Errorf("listing the containers: %w", err)
	}
	return list.Items, nil
}

// inspect reads a container; nil: it does not exist.
func (e *engine) inspect(ctx context.Context, id string) (*container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, startWithin) // the engine answers only after a start that is under way
	defer cancel()
	found, err := e.api().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspecting container %s: %w", short(id), err)
	}
	if e.podman.Load() {
		asDocker(&found.Container)
	}
	return &found.Container, nil
}

// asDocker writes what Podman says of a container in Docker's words. Version 5 does so itself for the states.
func asDocker(c *container.InspectResponse) {
	switch c.State.Status {
	case "initialized": // an instant before it runs
		c.State.Status = container.StateCreated
	case "stopping":
		c.State.Status = container.StateRunning
	case "stopped": // an instant before it is cleaned up
		c.State.Status = container.StateExited
	}
	if timeout := c.Config.StopTimeout; timeout != nil && *timeout == 0 { // where Docker's API has made it, and nothing was said
		c.Config.StopTimeout = nil
	}
}

func (e *engine) start(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	_, err := e.api().ContainerStart(ctx, id, client.ContainerStartOptions{})
	return err
}

// stop ends a container. How long it may take is said only where its labels do: else the engine knows, by the container's own setting
// (-1: for ever) or by its default-stop-timeout.
func (e *engine) stop(ctx context.Context, id string, config *container.Config) error {
	within, options := stopsWithin, client.ContainerStopOptions{}
	if grace, said := labelledGrace(config); said {
		seconds := int(grace / time.Second) // 0 is the engine's way of saying at once
		within, options.Timeout = grace+stopMargin, &seconds
	} else if e.podman.Load() && config.StopTimeout == nil { // Podman would kill it at once
		seconds := int(defaultGrace / time.Second)
		options.Timeout = &seconds
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	_, err := e.api().ContainerStop(ctx, id, options)
	return err
}

func (e *engine) kill(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	_, err := e.api().ContainerKill(ctx, id, client.ContainerKillOptions{Signal: "SIGKILL"})
	return err
}

func (e *engine) pause(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	_, err := e.api().ContainerPause(ctx, id, client.ContainerPauseOptions{})
	return err
}

func (e *engine) unpause(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	_, err := e.api().ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
	return err
}

// remove removes a container of ours with its anonymous volumes, running or not.
func (e *engine) remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	_, err := e.api().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// create makes a clone and connects it to its networks; it does not start it. It goes on when ctx ends: the engine would, too, and nobody
// would know of the clone.
func (e *engine) create(ctx context.Context, c *clone) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startWithin)
	defer cancel()
	made, err := e.api().ContainerCreate(ctx, c.options)
	if err != nil {
		return "", err
	}
	for _, name := range c.further {
		options := client.NetworkConnectOptions{Container: made.ID, EndpointConfig: c.endpoints[name]}
		if _, err := e.api().NetworkConnect(ctx, name, options); err != nil {
			return "", errors.Join(fmt.Errorf("connecting it to the network %s: %w", name, err), e.remove(ctx, made.ID))
		}
	}
	return made.ID, nil
}

// events follows what happens to containers until ctx ends or the connection does; about tells which of them concern the
// caller. The engine filters by kind: each of its health checks alone is three events. It is not asked for labels, for Podman
// finds a label only with its value.
func (e *engine) events(ctx context.Context, since time.Time) client.EventsResult {
	filters := client.Filters{}
	filters.Add("type", string(events.ContainerEventType), string(events.NetworkEventType)).Add("event",
		string(events.ActionCreate), string(events.ActionStart), string(events.ActionKill), string(events.ActionDie), string(events.ActionStop),
		string(events.ActionPause), string(events.ActionUnPause), string(events.ActionRename), string(events.ActionDestroy), string(events.ActionRemove),
		string(events.ActionHealthStatus), string(events.ActionUpdate), string(events.ActionConnect),
		podmanDied, podmanCleanup)
	return e.api().Events(ctx, client.EventsListOptions{Filters: filters, Since: strconv.FormatInt(since.Unix(), 10)})
}

// Events of Podman alone. It tells of an end as "die", and wants to be asked for "died".
const (
	podmanDied    = "died"
	podmanCleanup = "cleanup"
)

// about says whether an event is about a container with a label.
func about(e *events.Message, label string) bool {
	_, labelled := e.Actor.Attributes[label]
	return labelled && e.Type == events.ContainerEventType
}

// image reads an image that is on this machine; nil: it is not.
func (e *engine) image(ctx context.Context, name string) (*image.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	found, err := e.api().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspecting the image %s: %w", name, err)
	}
	return &found.InspectResponse, nil
}

// pull gets an image from its registry, as somebody without an account there.
func (e *engine) pull(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, pullWithin)
	defer cancel()
	progress, err := e.api().ImagePull(ctx, name, client.ImagePullOptions{})
	if err != nil {
		return err
	}
	return progress.Wait(ctx)
}

// output copies what a container has printed, and with follow what it prints until it ends.
func (e *engine) output(ctx context.Context, w io.Writer, c *container.InspectResponse, what client.ContainerLogsOptions) error {
	what.ShowStdout, what.ShowStderr = true, true
	text, err := e.api().ContainerLogs(ctx, c.ID, what)
	if err != nil {
		return err
	}
	defer text.Close()
	if c.Config.Tty {
		_, err = io.Copy(w, text)
	} else {
		_, err = stdcopy.StdCopy(w, w, text)
	}
	return err
}

// lookAgain is how soon the output of a container is read on after one of its lives has ended.
const lookAgain = 200 * time.Millisecond

// lives copies the last lines of a container's output, and goes on with what it prints while more says so of it. The engine ends a log with
// each life of a container.
func (e *engine) lives(ctx context.Context, w io.Writer, name string, lines int, more func(*container.InspectResponse) bool) error {
	what := client.ContainerLogsOptions{Tail: strconv.Itoa(lines)}
	for {
		found, err := e.inspect(ctx, name)
		if err != nil {
			return err
		}
		if found == nil {
			return fmt.Errorf("reading the output of %q: %w", name, localapi.ErrUnknown)
		}
		what.Follow = more(found)
		if err := e.output(ctx, w, found, what); err != nil {
			return fmt.Errorf("reading the output of %s: %w", name, err)
		}
		if !what.Follow {
			return nil
		}
		what.Tail, what.Since = "all", time.Now().Format(time.RFC3339Nano)
		if !notify.Pause(ctx, lookAgain) {
			return ctx.Err()
		}
	}
}

func short(id string) string { return id[:min(len(id), 12)] }
