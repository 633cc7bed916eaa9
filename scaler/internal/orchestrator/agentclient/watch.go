package agentclient

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// idleTimeout is how long a watch may be silent before it counts as dead: three of the agent's 2 s pings.
	idleTimeout = 6 * time.Second
	// maxEventBytes limits the size of one event.
	maxEventBytes = 4 << 20
	// maxSnapshotItems limits the number of objects in the initial snapshot.
	maxSnapshotItems = 100_000

	// The reconnect backoff is short, because dialing a local socket is cheap and calls may be waiting for a
	// wake.
	minBackoff = 50 * time.Millisecond
	maxBackoff = 200 * time.Millisecond
)

// Watch implements orchestrator.Orchestrator.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	return d.watch(ctx, wire.LocalPathWatch, func() eventHandler { return &workloadEventHandler{sink: sink} }, sink.Lost)
}

// eventHandler consumes the events of one watch connection.
type eventHandler interface {
	// handleEvent processes an event. It returns the number of objects buffered for the initial snapshot,
	// which is 0 once the snapshot has been delivered.
	handleEvent(event wire.LocalEvent) int
}

// watch streams events from path and reconnects until ctx is done. Each connection gets a new handler.
func (d *Driver) watch(ctx context.Context, path string, newHandler func() eventHandler, onLost func(error)) error {
	backoff := minBackoff
	for {
		synced, err := d.watchOnce(ctx, path, newHandler())
		if ctx.Err() != nil {
			return ctx.Err()
		}
		onLost(err)
		if synced {
			backoff = minBackoff
		}
		if backoff < maxBackoff { // stop logging once the backoff is at its maximum
			d.log.Warn("agent watch ended, reconnecting", "err", err, "pause", backoff)
		}
		if !notify.Pause(ctx, backoff+rand.N(backoff/4)) { //nolint:gosec // jitter
			return ctx.Err()
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

var (
	errIdleTimeout      = errors.New("agent watch timed out")
	errSnapshotTooLarge = errors.New("agent snapshot has too many objects")
	errEventTooLarge    = errors.New("agent event is too large")
)

// watchOnce reads one watch connection until it ends. synced reports whether the initial snapshot was
// received.
func (d *Driver) watchOnce(ctx context.Context, path string, handler eventHandler) (synced bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idleTimer := time.AfterFunc(idleTimeout, func() { cancel(errIdleTimeout) })
	defer idleTimer.Stop()

	request, err := d.newRequest(ctx, http.MethodGet, path, nil)
	if err != nil {
		return false, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return false, fmt.Errorf("open the watch: %w", preferCancelCause(ctx, err))
	}
	defer response.Body.Close() //nolint:errcheck // a body that was only read
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 200)) //nolint:errcheck // only used in the error message
		return false, fmt.Errorf("open the watch: %w: status %d: %s", orchestrator.ErrRefused, response.StatusCode, text)
	}

	lines := bufio.NewScanner(response.Body)
	lines.Buffer(make([]byte, 0, 64<<10), maxEventBytes)
	for lines.Scan() {
		idleTimer.Reset(idleTimeout)
		if len(lines.Bytes()) == 0 {
			continue
		}
		var event wire.LocalEvent
		if err := json.Unmarshal(lines.Bytes(), &event); err != nil {
			return synced, fmt.Errorf("decode an event of the watch: %w", err)
		}
		synced = synced || event.Type == wire.LocalEventSynced
		if handler.handleEvent(event) > maxSnapshotItems {
			return synced, errSnapshotTooLarge
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return synced, errEventTooLarge
	}
	if err := lines.Err(); err != nil {
		return synced, fmt.Errorf("read the watch: %w", preferCancelCause(ctx, err))
	}
	return synced, fmt.Errorf("read the watch: %w", io.ErrUnexpectedEOF)
}

// preferCancelCause returns ctx's cancellation cause if there is one, and otherwise err.
func preferCancelCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// workloadEventHandler forwards workload and component events to a sink. It buffers them until the initial
// snapshot is complete.
type workloadEventHandler struct {
	sink       orchestrator.Sink
	synced     bool
	workloads  map[string]orchestrator.Workload // workloads and components buffer the snapshot until synced
	components map[string]orchestrator.Component
}

func (w *workloadEventHandler) handleEvent(event wire.LocalEvent) int {
	switch {
	case w.synced:
		forwardEvent(w.sink, event)
		return 0
	case w.workloads == nil:
		w.workloads, w.components = map[string]orchestrator.Workload{}, map[string]orchestrator.Component{}
	}
	switch event.Type {
	case wire.LocalEventWorkload:
		if event.Workload != nil {
			w.workloads[event.Workload.Name] = workloadFromWire(event.Workload)
		}
	case wire.LocalEventDeleted:
		delete(w.workloads, event.Name)
	case wire.LocalEventComponent:
		if event.Component != nil {
			w.components[event.Component.Name] = orchestrator.Component{Name: event.Component.Name, Alive: event.Component.Alive}
		}
	case wire.LocalEventSynced:
		w.synced = true
		w.sink.Reset(mapValues(w.workloads), mapValues(w.components))
		w.workloads, w.components = nil, nil
	}
	return len(w.workloads) + len(w.components)
}

func forwardEvent(sink orchestrator.Sink, event wire.LocalEvent) {
	switch event.Type {
	case wire.LocalEventWorkload:
		if event.Workload != nil {
			sink.Workload(workloadFromWire(event.Workload))
		}
	case wire.LocalEventDeleted:
		sink.Deleted(event.Name)
	case wire.LocalEventComponent:
		if event.Component != nil {
			sink.Component(orchestrator.Component{Name: event.Component.Name, Alive: event.Component.Alive})
		}
	}
}

func mapValues[V any](from map[string]V) []V {
	out := make([]V, 0, len(from))
	for _, v := range from {
		out = append(out, v)
	}
	return out
}

func workloadFromWire(from *wire.LocalWorkload) orchestrator.Workload {
	out := orchestrator.Workload{
		Key: from.Name, Name: from.Name, Namespace: from.Namespace, Kind: "Deployment",
		Annotations: from.Annotations, Wanted: from.Wanted, Revision: formatRevision(from.Revision), Fixed: from.Fixed,
		StoppedByUser: from.StoppedByUser, Finished: from.Finished, Problems: from.Problems, Notes: from.Warnings,
		Replicas: make([]orchestrator.Replica, 0, len(from.Replicas)),
	}
	for i := range from.Replicas {
		out.Replicas = append(out.Replicas, replicaFromWire(&from.Replicas[i]))
	}
	return out
}

func replicaFromWire(from *wire.LocalReplica) orchestrator.Replica {
	out := orchestrator.Replica{
		Name: from.Name, Instance: from.Instance, Host: from.Host, Detail: from.Detail,
		Health: from.Health, WasReady: from.WasReady, Unschedulable: from.Unplaced, PortReason: from.PortReason,
	}
	if from.Port > 0 && from.Port < 1<<16 {
		out.Ports = []uint32{uint32(from.Port)}
	}
	addressed := out.Host != "" && len(out.Ports) > 0
	switch {
	case from.State == wire.LocalStopping:
		out.Phase = orchestrator.Gone
	// A replica that is ready without an address is a background process that receives no calls, and is not
	// Pending.
	case from.State == wire.LocalBackoff || !addressed && from.State != wire.LocalReady:
		out.Phase = orchestrator.Pending
	case from.State == wire.LocalReady:
		out.Phase, out.WasReady = orchestrator.Ready, true
	case from.State == wire.LocalNotReady || from.WasReady:
		out.Phase, out.WasReady = orchestrator.NotReady, true
	case from.State == wire.LocalStarting:
		out.Phase = orchestrator.Starting
	}
	return out
}
