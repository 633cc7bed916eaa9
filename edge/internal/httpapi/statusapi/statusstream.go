package statusapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// stateEventInterval is the interval between events of the status stream.
	stateEventInterval = time.Second
	// queueLengthTimeout is how long an event waits for the queue lengths.
	queueLengthTimeout = 900 * time.Millisecond
)

// QueueLengthReader counts async calls. *dashboard.QueueLengthReader implements it.
type QueueLengthReader interface {
	// Read returns the number of unfinished async calls of each function.
	Read(context.Context) (map[string]uint64, error)
}

// Stream configures GET /status-functions-stream, which sends the state of all functions as server-sent
// events.
type Stream struct {
	QueueLengths QueueLengthReader
	// StreamSlots limits the open streams.
	StreamSlots *quota.Pool
	// Shutdown is closed when the edge shuts down, which ends all streams.
	Shutdown <-chan struct{}

	api *httpapi.API
}

// stateEvent is the data of one server-sent event, in the format of SlimFaas for .NET.
type stateEvent struct {
	Functions []functionState `json:"Functions"`
	Queues    []queueState    `json:"Queues"`
}

type functionState struct {
	statusview.FunctionStatus
	*functionDetails // nil for external callers
}

// functionDetails holds a function's settings, named after its annotations, and its replicas (Pods).
type functionDetails struct {
	Trust                             string     `json:"Trust"`
	ReplicasMin                       int        `json:"ReplicasMin"`
	ReplicasAtStart                   int        `json:"ReplicasAtStart"`
	TimeoutSecondBeforeSetReplicasMin int        `json:"TimeoutSecondBeforeSetReplicasMin"`
	NumberParallelRequest             int        `json:"NumberParallelRequest"`
	NumberParallelRequestPerPod       int        `json:"NumberParallelRequestPerPod"`
	DependsOn                         []string   `json:"DependsOn"`
	Pods                              []podState `json:"Pods"`
}

type podState struct {
	Name   string `json:"Name"`
	Status string `json:"Status"`
	Ready  bool   `json:"Ready"`
}

type queueState struct {
	Name   string `json:"Name"`
	Length uint64 `json:"Length"` // number of unfinished async calls
}

// RegisterStream registers GET /status-functions-stream.
func RegisterStream(api *httpapi.API, stream Stream) {
	stream.api = api
	api.Handle(route.StatusStream, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		if !api.FunctionTable.Synced() {
			httpapi.RefuseFunctionTableNotSynced(w)
			return
		}
		if err := stream.StreamSlots.Take(info.QuotaKey(), 1); err != nil {
			problem.Write(w, problem.Problem{
				Status: http.StatusTooManyRequests,
				Type:   problem.TypeFull,
				Title:  "Too many status stream clients.",
				Detail: "This edge has reached its total or per-caller limit of status streams (EDGE_MAX_POLLS). Close a " +
					"stream, then retry.",
				RetryAfter: 3 * time.Second,
			})
			return
		}
		defer stream.StreamSlots.Release(info.QuotaKey(), 1)
		stream.streamStates(r.Context(), w, info)
	})
}

// streamStates writes an event immediately and then every second, until the caller disconnects or the edge
// shuts down.
func (s Stream) streamStates(ctx context.Context, w http.ResponseWriter, info *httpapi.RequestInfo) {
	info.ResponseStream = counters.NewStandingStream()
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache")
	h.Set("X-Accel-Buffering", "no") // disable buffering in nginx
	controller := http.NewResponseController(w)
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }() // the connection may be reused
	tick := time.NewTicker(stateEventInterval)
	defer tick.Stop()
	for {
		data, _ := json.Marshal(s.visibleState(ctx, info)) // numbers and strings always encode
		if err := controller.SetWriteDeadline(time.Now().Add(httpapi.StreamWriteTimeout)); err != nil &&
			!errors.Is(err, http.ErrNotSupported) {
			return
		}
		if _, err := fmt.Fprintf(w, "event: state\ndata: %s\n\n", data); err != nil || controller.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		case <-s.Shutdown:
			return
		}
	}
}

// visibleState returns the current state as the caller may see it. An external caller sees only what
// /status-functions shows. If the queue does not respond, Queues is empty, because a stale or zero length
// would suggest that the work is done.
func (s Stream) visibleState(ctx context.Context, info *httpapi.RequestInfo) stateEvent {
	functions := s.api.Functions.All()
	maySeeDetails := func(f *replica.Function) bool { return info.Caller.MayFor(access.SeeSettings, f) }
	var queueLengths map[string]uint64
	hasQueueLengths := false
	if slices.ContainsFunc(functions, maySeeDetails) {
		ctx, cancel := context.WithTimeout(ctx, queueLengthTimeout)
		defer cancel()
		var err error
		queueLengths, err = s.QueueLengths.Read(ctx)
		hasQueueLengths = err == nil
	}
	event := stateEvent{Functions: make([]functionState, len(functions)), Queues: []queueState{}}
	for i, f := range functions {
		event.Functions[i].FunctionStatus = visibleStatus(&info.Caller, f)
		if !maySeeDetails(f) {
			continue
		}
		event.Functions[i].functionDetails = functionDetailsOf(f)
		if hasQueueLengths {
			event.Queues = append(event.Queues, queueState{Name: f.Name(), Length: queueLengths[f.Name()]})
		}
	}
	return event
}

func functionDetailsOf(f *replica.Function) *functionDetails {
	spec := f.Spec()
	details := &functionDetails{
		Trust:                             spec.DefaultTrust.String(),
		ReplicasMin:                       spec.ReplicasMin,
		ReplicasAtStart:                   spec.ReplicasAtStart,
		TimeoutSecondBeforeSetReplicasMin: spec.TimeoutSecondBeforeSetReplicasMin,
		NumberParallelRequest:             spec.NumberParallelRequest,
		NumberParallelRequestPerPod:       spec.NumberParallelRequestPerPod,
		DependsOn:                         append([]string{}, spec.DependsOn...),
		Pods:                              []podState{},
	}
	for _, r := range f.Record().GetReplicas() {
		pod := podState{Name: r.GetName(), Status: "Starting"}
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_GONE:
			continue
		case wire.ReplicaState_REPLICA_STATE_READY:
			pod.Status = "Running"
			pod.Ready = true
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			pod.Status = "Terminating"
		}
		details.Pods = append(details.Pods, pod)
	}
	return details
}
