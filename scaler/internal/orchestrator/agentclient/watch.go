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
	// silence: the supervisor pings each 2 s; three missed pings are a dead watch.
	silence = 6 * time.Second
	// maxLine is the largest event, in bytes.
	maxLine = 4 << 20
	// maxKnown bounds the first listing, in workloads and components.
	maxKnown = 100_000

	// A try on a socket of this machine costs next to nothing, and calls wait for what is behind it.
	firstPause = 50 * time.Millisecond
	maxPause   = 200 * time.Millisecond
)

// Watch implements orchestrator.Orchestrator.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	return d.watch(ctx, wire.LocalPathWatch, func() listener { return &workloads{sink: sink} }, sink.Lost)
}

// listener takes the events of one watch.
type listener interface {
	// take takes one event, and says how many things it has gathered for the first state; 0 once that is told.
	take(event wire.LocalEvent) int
}

// watch follows a path of the supervisor, again and again. Each try has a new listener.
func (d *Driver) watch(ctx context.Context, path string, begin func() listener, lost func(error)) error {
	pause := firstPause
	for {
		synced, err := d.watchOnce(ctx, path, begin())
		if ctx.Err() != nil {
			return ctx.Err()
		}
		lost(err)
		if synced {
			pause = firstPause
		}
		if pause < maxPause { // the same again and again says nothing new
			d.log.Warn("watch of the supervisor ended, watching again", "err", err, "pause", pause)
		}
		if !notify.Pause(ctx, pause+rand.N(pause/4)) { //nolint:gosec // jitter
			return ctx.Err()
		}
		pause = min(2*pause, maxPause)
	}
}

var (
	errSilent   = errors.New("the supervisor was silent for too long")
	errTooMany  = errors.New("the supervisor lists more workloads than can be")
	errLineSize = errors.New("an event of the supervisor is too large")
)

// watchOnce follows one watch to its end; synced says whether it got as far as the whole state.
func (d *Driver) watchOnce(ctx context.Context, path string, to listener) (synced bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	quiet := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer quiet.Stop()

	request, err := d.request(ctx, http.MethodGet, path, nil)
	if err != nil {
		return false, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return false, fmt.Errorf("open the watch: %w", because(ctx, err))
	}
	defer response.Body.Close() //nolint:errcheck // a body that was only read
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 200)) //nolint:errcheck // for people
		return false, fmt.Errorf("open the watch: %w: status %d: %s", orchestrator.ErrRefused, response.StatusCode, text)
	}

	lines := bufio.NewScanner(response.Body)
	lines.Buffer(make([]byte, 0, 64<<10), maxLine)
	for lines.Scan() {
		quiet.Reset(silence)
		if len(lines.Bytes()) == 0 {
			continue
		}
		var event wire.LocalEvent
		if err := json.Unmarshal(lines.Bytes(), &event); err != nil {
			return synced, fmt.Errorf("decode an event of the watch: %w", err)
		}
		synced = synced || event.Type == wire.LocalEventSynced
		if to.take(event) > maxKnown {
			return synced, errTooMany
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return synced, errLineSize
	}
	if err := lines.Err(); err != nil {
		return synced, fmt.Errorf("read the watch: %w", because(ctx, err))
	}
	return synced, fmt.Errorf("read the watch: %w", io.ErrUnexpectedEOF)
}

// because prefers the reason a context was cancelled for over the error that followed from it.
func because(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// workloads tells a sink of functions and of our own processes.
type workloads struct {
	sink       orchestrator.Sink
	synced     bool
	known      map[string]orchestrator.Workload // until then
	components map[string]orchestrator.Component
}

func (w *workloads) take(event wire.LocalEvent) int {
	switch {
	case w.synced:
		tell(w.sink, event)
		return 0
	case w.known == nil:
		w.known, w.components = map[string]orchestrator.Workload{}, map[string]orchestrator.Component{}
	}
	switch event.Type {
	case wire.LocalEventWorkload:
		if event.Workload != nil {
			w.known[event.Workload.Name] = workload(event.Workload)
		}
	case wire.LocalEventDeleted:
		delete(w.known, event.Name)
	case wire.LocalEventComponent:
		if event.Component != nil {
			w.components[event.Component.Name] = orchestrator.Component{Name: event.Component.Name, Alive: event.Component.Alive}
		}
	case wire.LocalEventSynced:
		w.synced = true
		w.sink.Reset(values(w.known), values(w.components))
		w.known, w.components = nil, nil
	}
	return len(w.known) + len(w.components)
}

func tell(sink orchestrator.Sink, event wire.LocalEvent) {
	switch event.Type {
	case wire.LocalEventWorkload:
		if event.Workload != nil {
			sink.Workload(workload(event.Workload))
		}
	case wire.LocalEventDeleted:
		sink.Deleted(event.Name)
	case wire.LocalEventComponent:
		if event.Component != nil {
			sink.Component(orchestrator.Component{Name: event.Component.Name, Alive: event.Component.Alive})
		}
	}
}

func values[V any](from map[string]V) []V {
	out := make([]V, 0, len(from))
	for _, v := range from {
		out = append(out, v)
	}
	return out
}

func workload(from *wire.LocalWorkload) orchestrator.Workload {
	out := orchestrator.Workload{
		Key: from.Name, Name: from.Name, Namespace: from.Namespace, Kind: "Deployment",
		Annotations: from.Annotations, Wanted: from.Wanted, Revision: text(from.Revision), Fixed: from.Fixed,
		StoppedByUser: from.StoppedByUser, Finished: from.Finished, Problems: from.Problems, Notes: from.Warnings,
		Replicas: make([]orchestrator.Replica, 0, len(from.Replicas)),
	}
	for i := range from.Replicas {
		out.Replicas = append(out.Replicas, replica(&from.Replicas[i]))
	}
	return out
}

func replica(from *wire.LocalReplica) orchestrator.Replica {
	out := orchestrator.Replica{
		Name: from.Name, Instance: from.Instance, Host: from.Host, Detail: from.Detail,
		Health: from.Health, WasReady: from.WasReady, Unplaced: from.Unplaced, PortReason: from.PortReason,
	}
	if from.Port > 0 && from.Port < 1<<16 {
		out.Ports = []uint32{uint32(from.Port)}
	}
	addressed := out.Host != "" && len(out.Ports) > 0
	switch {
	case from.State == wire.LocalStopping:
		out.Phase = orchestrator.Gone
	case from.State == wire.LocalBackoff || !addressed && from.State != wire.LocalReady: // ready without an address: a worker nobody calls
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
