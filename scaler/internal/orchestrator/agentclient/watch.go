package agentclient

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// idleTimeout is how long a watch may be silent before it counts as dead. The agent sends a ping every 2 seconds.
	idleTimeout = 6 * time.Second
	// maxEventBytes limits the size of one event.
	maxEventBytes = 4 << 20
	// maxSnapshotItems limits the number of objects in the initial snapshot.
	maxSnapshotItems = 100_000

	// The reconnect backoff is short, because dialing a local socket is cheap and requests may be waiting for
	// a sleeping function to start.
	minBackoff = 50 * time.Millisecond
	maxBackoff = 200 * time.Millisecond
)

// Watch implements orchestrator.Orchestrator.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	return d.watch(ctx, wire.LocalPathWatch, func() eventHandler {
		return &workloadEventHandler{sink: sink}
	}, sink.WatchLost)
}

// eventHandler consumes the events of one watch connection.
type eventHandler interface {
	// handleEvent processes an event. It returns the number of objects buffered for the initial snapshot,
	// which is 0 once the snapshot has been delivered.
	handleEvent(event wire.LocalEvent) (bufferedCount int)
}

// watch streams events from path and reconnects until ctx is done. Each connection gets a new handler.
func (d *Driver) watch(
	ctx context.Context, path string, newHandler func() eventHandler, onDisconnect func(error),
) error {
	failures := 0
	for {
		gotSnapshot, err := d.watchOnce(ctx, path, newHandler())
		if ctx.Err() != nil {
			return ctx.Err()
		}
		onDisconnect(err)
		if gotSnapshot {
			failures = 0
		}
		failures++
		delay := backoff.Delay(failures, minBackoff, maxBackoff)
		if delay < maxBackoff { // stop logging once the backoff is at its maximum
			d.log.Warn("agent watch ended, reconnecting", "err", err, "pause", delay)
		}
		if !notify.Sleep(ctx, delay+rand.N(delay/4)) {
			return ctx.Err()
		}
	}
}

var (
	errIdleTimeout      = errors.New("agent watch timed out")
	errSnapshotTooLarge = errors.New("agent snapshot has too many objects")
	errEventTooLarge    = errors.New("agent event is too large")
)

// watchOnce reads one watch connection until it ends. gotSnapshot reports whether the initial snapshot was
// received.
func (d *Driver) watchOnce(ctx context.Context, path string, handler eventHandler) (gotSnapshot bool, err error) {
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
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 200)) // only used in the error message
		return false, fmt.Errorf("open the watch: %w: status %d: %s", orchestrator.ErrRefused, response.StatusCode, text)
	}

	scanner := bufio.NewScanner(response.Body)
	scanner.Buffer(make([]byte, 0, 64<<10), maxEventBytes)
	for scanner.Scan() {
		idleTimer.Reset(idleTimeout)
		if len(scanner.Bytes()) == 0 {
			continue
		}
		var event wire.LocalEvent
		if err := json.Unmarshal(scanner.Bytes(), &event); err != nil {
			return gotSnapshot, fmt.Errorf("decode an event of the watch: %w", err)
		}
		gotSnapshot = gotSnapshot || event.Type == wire.LocalEventSynced
		if handler.handleEvent(event) > maxSnapshotItems {
			return gotSnapshot, errSnapshotTooLarge
		}
	}
	if errors.Is(scanner.Err(), bufio.ErrTooLong) {
		return gotSnapshot, errEventTooLarge
	}
	if err := scanner.Err(); err != nil {
		return gotSnapshot, fmt.Errorf("read the watch: %w", preferCancelCause(ctx, err))
	}
	return gotSnapshot, fmt.Errorf("read the watch: %w", io.ErrUnexpectedEOF)
}

// preferCancelCause returns ctx's cancellation cause if there is one, and otherwise err.
func preferCancelCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// workloadEventHandler forwards events about workloads (functions) and components to a sink. It buffers them until the
// initial snapshot is complete.
type workloadEventHandler struct {
	sink               orchestrator.Sink
	snapshotDelivered  bool
	snapshotWorkloads  map[string]orchestrator.Workload
	snapshotComponents map[string]orchestrator.Component
	snapshotVacant     []string
	deleted            map[string]orchestrator.Workload // those whose replicas are still stopping
}

func (w *workloadEventHandler) handleEvent(event wire.LocalEvent) (bufferedCount int) {
	switch {
	case w.snapshotDelivered:
		w.forwardEvent(event)
		return 0
	case w.snapshotWorkloads == nil:
		w.snapshotWorkloads = map[string]orchestrator.Workload{}
		w.snapshotComponents = map[string]orchestrator.Component{}
		w.deleted = map[string]orchestrator.Workload{}
	}
	switch event.Type {
	case wire.LocalEventWorkload:
		if event.Workload != nil {
			w.snapshotWorkloads[event.Workload.Name] = workloadFromWire(event.Workload)
			w.setStoppingReplicas(event.Workload.Name, nil)
		}
	case wire.LocalEventDeleted:
		delete(w.snapshotWorkloads, event.Name)
		w.setStoppingReplicas(event.Name, event.Workload)
	case wire.LocalEventComponent:
		if event.Component != nil {
			w.snapshotComponents[event.Component.Name] = componentFromWire(event.Component)
		}
	case wire.LocalEventVacant:
		w.snapshotVacant = event.Hosts
	case wire.LocalEventSynced:
		w.snapshotDelivered = true
		if sink, ok := w.sink.(orchestrator.DeletedWorkloadSink); ok {
			sink.ResetDeletedWorkloads(mapValues(w.deleted))
		}
		w.setVacantHosts(w.snapshotVacant)
		w.sink.Reset(mapValues(w.snapshotWorkloads), mapValues(w.snapshotComponents))
		w.snapshotWorkloads = nil
		w.snapshotComponents = nil
		return 0
	}
	return len(w.deleted) + len(w.snapshotWorkloads) + len(w.snapshotComponents)
}

func (w *workloadEventHandler) setVacantHosts(hosts []string) {
	if sink, ok := w.sink.(orchestrator.VacantHostSink); ok {
		sink.SetVacantHosts(hosts)
	}
}

// setStoppingReplicas records what remains of a deleted workload. remaining is nil if nothing does.
func (w *workloadEventHandler) setStoppingReplicas(name string, remaining *wire.LocalWorkload) {
	workload, wasDeleted := w.deleted[name]
	switch {
	case remaining != nil:
		workload = workloadFromWire(remaining)
		workload.Key = workload.Kind + "/" + name // its record must not have the name of a job's
		w.deleted[name] = workload
	case wasDeleted:
		workload.Replicas = nil
		delete(w.deleted, name)
	default:
		return
	}
	if sink, ok := w.sink.(orchestrator.DeletedWorkloadSink); ok && w.snapshotDelivered {
		sink.DeletedWorkloadChanged(workload)
	}
}

func (w *workloadEventHandler) forwardEvent(event wire.LocalEvent) {
	switch event.Type {
	case wire.LocalEventWorkload:
		if event.Workload != nil {
			w.sink.WorkloadChanged(workloadFromWire(event.Workload))
			w.setStoppingReplicas(event.Workload.Name, nil)
		}
	case wire.LocalEventDeleted:
		w.setStoppingReplicas(event.Name, event.Workload)
		w.sink.WorkloadDeleted(event.Name)
	case wire.LocalEventComponent:
		if event.Component != nil {
			w.sink.ComponentChanged(componentFromWire(event.Component))
		}
	case wire.LocalEventVacant:
		w.setVacantHosts(event.Hosts)
	}
}

func componentFromWire(src *wire.LocalComponent) orchestrator.Component {
	return orchestrator.Component{Name: src.Name, Alive: src.Alive, Failure: src.Failure}
}

// mapValues returns the values in the order of their keys, so that all scalers see the functions in one order.
func mapValues[V any](m map[string]V) []V {
	values := make([]V, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}

func workloadFromWire(src *wire.LocalWorkload) orchestrator.Workload {
	workload := orchestrator.Workload{
		WorkloadState:   src.WorkloadState,
		Key:             src.Name,
		Name:            src.Name,
		Namespace:       src.Namespace,
		Kind:            "Deployment",
		Annotations:     src.Annotations,
		DesiredReplicas: src.DesiredReplicas,
		Revision:        formatRevision(src.Revision),
		ConfigID:        src.ConfigID,
		Replicas:        make([]orchestrator.Replica, 0, len(src.Replicas)),
	}
	_, workload.HasFrozenReplica = src.Annotations[orchestrator.AnnotationFrozen]
	delete(workload.Annotations, orchestrator.AnnotationFrozen) // sleep must not look like a change of configuration
	if src.Image != "" {
		workload.Images = []string{src.Image}
	}
	for i := range src.Replicas {
		replica := replicaFromWire(&src.Replicas[i])
		if src.UnreachableReason != "" && replica.Identity == nil {
			replica.Identity = &orchestrator.Identity{} // edges must not wait for its address
		}
		workload.Replicas = append(workload.Replicas, replica)
	}
	return workload
}

func replicaFromWire(src *wire.LocalReplica) orchestrator.Replica {
	condition := src.Condition()
	replica := orchestrator.Replica{
		Name:           src.Name,
		Instance:       src.Instance,
		Host:           src.Host,
		Detail:         src.Detail,
		Cause:          condition.Cause,
		CrashCount:     condition.CrashCount,
		Failure:        condition.Failure,
		ReadinessProbe: src.ReadinessProbe,
		WasReady:       src.WasReady,
		Unschedulable:  src.Unschedulable,
		IsOldClone:     src.IsOldClone,
		PortReason:     src.PortReason,
		FailsToStart:   src.State == wire.LocalBackoff && src.Detail != "",
		StartedAt:      timeFromUnixMs(src.StartedUnixMs),
		Identity:       identityFromWire(src.Addresses),
	}
	if src.SharedHost != "" {
		replica.Host = src.SharedHost
		replica.HasSharedAddress = true
	}
	if src.Port > 0 && src.Port < 1<<16 {
		replica.Ports = []uint32{uint32(src.Port)}
	}
	hasAddress := replica.Host != "" && len(replica.Ports) > 0
	switch {
	case src.State == wire.LocalStopping:
		replica.Phase = orchestrator.TerminatingOrFailed
		replica.AwaitsDisconnect = src.AwaitsDisconnect
		replica.IsLeaving = src.IsLeaving
	// A replica that is ready without an address is a background process that receives no calls, and is not
	// Pending.
	case src.State == wire.LocalBackoff || (!hasAddress && src.State != wire.LocalReady):
		replica.Phase = orchestrator.Pending
	case src.State == wire.LocalReady:
		replica.Phase = orchestrator.Ready
		replica.WasReady = true
	case src.State == wire.LocalNotReady || src.WasReady:
		replica.Phase = orchestrator.NotReady
		replica.WasReady = true
	case src.State == wire.LocalStarting:
		replica.Phase = orchestrator.Starting
	}
	return replica
}

// identityFromWire converts the addresses of a container. They do not expire, because the engine kills a container at
// the end of its grace period.
func identityFromWire(addresses string) *orchestrator.Identity {
	if addresses == "" {
		return nil
	}
	identity := &orchestrator.Identity{}
	for ip := range strings.FieldsSeq(addresses) {
		identity.Addresses = append(identity.Addresses, orchestrator.OwnAddress{IP: ip})
	}
	return identity
}
