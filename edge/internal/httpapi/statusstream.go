package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// stateEvery is the time between two events of the status stream.
	stateEvery = time.Second
	// lengthsWithin is how long an event waits for the queue.
	lengthsWithin = 900 * time.Millisecond
)

// StatusStream is what GET /status-functions-stream needs.
type StatusStream struct {
	// Lengths returns how many async calls of each function have not ended.
	Lengths func(context.Context) (map[string]uint64, error)
	Viewers *quota.Pool
	// Ending is closed when the edge stops, which ends all streams.
	Ending <-chan struct{}
}

// state is the data of an event, with the members of the original.
type state struct {
	Functions []functionState `json:"Functions"`
	Queues    []queueState    `json:"Queues"`
}

type functionState struct {
	functionStatus
	*functionDetails // nil for strangers
}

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
	Length uint64 `json:"Length"`
}

// HandleStatusStream answers GET /status-functions-stream.
func (a *API) HandleStatusStream(s StatusStream) {
	a.Handle(route.StatusStream, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if !a.Synced() {
			noTable(w)
			return
		}
		if err := s.Viewers.Take(in.Counted(), 1); err != nil {
			problem.Write(w, problem.Problem{
				Status: http.StatusTooManyRequests, Type: problem.TypeFull, Title: "Too many status stream clients.",
				Detail:     "As many streams are open as EDGE_MAX_POLLS allows, for this caller or for all. Close one.",
				RetryAfter: 3 * time.Second,
			})
			return
		}
		defer s.Viewers.Give(in.Counted(), 1)
		a.streamStates(r.Context(), w, in, s)
	})
}

// streamStates writes an event at once and then each second, until the caller or the edge leaves.
func (a *API) streamStates(ctx context.Context, w http.ResponseWriter, in *Request, s StatusStream) {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache")
	h.Set("X-Accel-Buffering", "no") // nginx would wait for more
	control := http.NewResponseController(w)
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }() // the connection may have another request
	tick := time.NewTicker(stateEvery)
	defer tick.Stop()
	for {
		data, _ := json.Marshal(a.stateFor(ctx, in, s)) // of numbers and strings: cannot fail
		if err := control.SetWriteDeadline(time.Now().Add(viewerPatience)); err != nil &&
			!errors.Is(err, http.ErrNotSupported) {
			return
		}
		if _, err := fmt.Fprintf(w, "event: state\ndata: %s\n\n", data); err != nil || control.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		case <-s.Ending:
			return
		}
	}
}

// stateFor returns what the caller may see now. A stranger sees what /status-functions shows. While the queue does not
// answer, Queues is empty: an old length, or 0, would tell a caller that work is done.
func (a *API) stateFor(ctx context.Context, in *Request, s StatusStream) state {
	all := a.Functions.All()
	inside := func(f *replica.Function) bool { return in.Caller.Operator || in.internalTo(f) }
	var lengths map[string]uint64
	known := false
	if slices.ContainsFunc(all, inside) {
		ctx, cancel := context.WithTimeout(ctx, lengthsWithin)
		defer cancel()
		var err error
		lengths, err = s.Lengths(ctx)
		known = err == nil
	}
	now := state{Functions: make([]functionState, len(all)), Queues: []queueState{}}
	for i, f := range all {
		now.Functions[i].functionStatus = in.statusFor(f)
		if !inside(f) {
			continue
		}
		now.Functions[i].functionDetails = detailsOf(f)
		if known {
			now.Queues = append(now.Queues, queueState{Name: f.Name(), Length: lengths[f.Name()]})
		}
	}
	return now
}

func detailsOf(f *replica.Function) *functionDetails {
	spec := f.Spec()
	details := &functionDetails{
		Trust: spec.DefaultTrust.String(), ReplicasMin: spec.ReplicasMin, ReplicasAtStart: spec.ReplicasAtStart,
		TimeoutSecondBeforeSetReplicasMin: spec.TimeoutSecondBeforeSetReplicasMin,
		NumberParallelRequest:             spec.NumberParallelRequest,
		NumberParallelRequestPerPod:       spec.NumberParallelRequestPerPod,
		DependsOn:                         append([]string{}, spec.DependsOn...), Pods: []podState{},
	}
	for _, r := range f.Record().GetReplicas() {
		pod := podState{Name: r.GetName(), Status: "Starting"}
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_GONE:
			continue
		case wire.ReplicaState_REPLICA_STATE_READY:
			pod.Status, pod.Ready = "Running", true
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			pod.Status = "Terminating"
		}
		details.Pods = append(details.Pods, pod)
	}
	return details
}
