package engine

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// FullSyncInterval is the time between listings of all containers, which catch anything that the events missed.
	FullSyncInterval = 30 * time.Second
	// MaxSyncStall is how long a repeated sync waits for inspections, during which no events are handled.
	MaxSyncStall = 2 * time.Second
	// ShutdownWindow is how long an engine takes to shut down, unless a container takes longer. Stops within
	// this time before a disconnect are attributed to the engine, not to the user.
	ShutdownWindow = 15 * time.Second

	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

// unreachableError gets the status of agentapi.ErrStopping, so that scalers retry.
type unreachableError struct{}

func (unreachableError) Error() string        { return "the Docker engine does not respond" }
func (unreachableError) Is(target error) bool { return target == agentapi.ErrStopping }

// ErrUnreachable means that the engine does not respond.
var ErrUnreachable error = unreachableError{}

// ErrStreamEnded means that events may be lost until the next subscription.
var ErrStreamEnded = errors.New("the engine ended the stream of events")

// FollowWithReconnect calls follow until ctx is done. Each time follow returns, it calls onDisconnect and
// backs off. The backoff is reset if follow reports that it had synced.
func FollowWithReconnect(
	ctx context.Context, log *slog.Logger, follow func(context.Context) (synced bool, err error), onDisconnect func(),
) error {
	failures := 0
	for {
		synced, err := follow(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if synced {
			failures = 0
		}
		failures++
		pause := backoff.Delay(failures, minBackoff, maxBackoff)
		if pause < maxBackoff { // stop logging once the backoff is at its maximum
			log.Warn("Docker engine is unreachable, retrying", "err", err, "pause", pause)
		}
		onDisconnect()
		if !notify.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

// SubscribeEvents streams container and network events until ctx is done or the connection ends. It requests
// only the actions that matter, because otherwise every health check would produce three exec events. It
// cannot filter by label, because Podman matches labels only together with their values, so callers use
// IsContainerEventWithLabel.
func (e *Client) SubscribeEvents(ctx context.Context, since time.Time) client.EventsResult {
	filters := client.Filters{}
	filters.Add("type", string(events.ContainerEventType), string(events.NetworkEventType)).Add("event",
		string(events.ActionCreate), string(events.ActionStart), string(events.ActionKill), string(events.ActionDie),
		string(events.ActionStop),
		string(events.ActionPause), string(events.ActionUnPause), string(events.ActionRename), string(events.ActionDestroy),
		string(events.ActionRemove), string(events.ActionExtractToDir),
		string(events.ActionHealthStatus), string(events.ActionUpdate), string(events.ActionConnect),
		string(events.ActionDisconnect), string(events.ActionPrune), podmanEventDied, PodmanEventCleanup)
	return e.API().Events(ctx, client.EventsListOptions{Filters: filters, Since: strconv.FormatInt(since.Unix(), 10)})
}

// Podman-specific event filters. Podman reports an exit as "die", but its filter for that is "died".
const (
	podmanEventDied    = "died"
	PodmanEventCleanup = "cleanup"
)

// IsContainerEventWithLabel reports whether e concerns a container that has label.
func IsContainerEventWithLabel(e *events.Message, label string) bool {
	_, hasLabel := e.Actor.Attributes[label]
	return hasLabel && e.Type == events.ContainerEventType
}

// SubscribeExecEvents streams the starts and ends of commands. It is separate from SubscribeEvents so that the engine
// can leave out the health checks of all containers that are not functions.
func (e *Client) SubscribeExecEvents(ctx context.Context) client.EventsResult {
	filters := client.Filters{}
	if e.isPodman.Load() { // it has other names, and cannot filter by a label alone
		filters.Add("event", "exec", "exec_died")
	} else {
		filters.Add("event", string(events.ActionExecStart), string(events.ActionExecDie))
		filters.Add("label", function.AnnotationFunction)
	}
	return e.API().Events(ctx, client.EventsListOptions{Filters: filters})
}

// SignalNumber parses a signal in the forms that the engine accepts: 28, SIGWINCH, WINCH or SIGRTMIN+3. It
// returns 0 for anything else.
func SignalNumber(text string) unix.Signal {
	const firstRealTimeSignal = 34 // SIGRTMIN as programs see it
	if n, err := strconv.Atoi(text); err == nil && n > 0 {
		return unix.Signal(n)
	}
	name := "SIG" + strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if offset, ok := strings.CutPrefix(name, "SIGRTMIN"); ok {
		n, _ := strconv.Atoi(offset) // 0 for SIGRTMIN itself
		return firstRealTimeSignal + unix.Signal(n)
	}
	return unix.SignalNum(name)
}

// StopSignal returns the signal with which the engine asks a container to stop.
func StopSignal(c *container.Config) unix.Signal {
	return cmp.Or(SignalNumber(c.StopSignal), unix.SIGTERM)
}
