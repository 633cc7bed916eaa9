package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
)

// liveIdleTimeout is how long the /live stream may be silent. A healthy edge sends a message every second.
const liveIdleTimeout = 3 * time.Second

var errStreamIdle = errors.New("the edge is silent")

// liveState is the dashboard state accumulated from the /live stream. Each message of the stream has the same
// fields and holds only what changed. A liveState is immutable.
type liveState struct {
	Now       int64          `json:"Now"`
	System    *liveSystem    `json:"System"`
	Issues    []healthIssue  `json:"Troubles"` // nil if the edge is too old to report issues
	Functions []liveFunction `json:"Functions"`
	Removed   []string       `json:"Gone"`
}

type liveSystem struct {
	QueueQueried bool `json:"Asked"` // true once the issues include the queue's
}

type liveFunction struct {
	Name      string `json:"Name"`
	State     string `json:"State"`
	Why       string `json:"Why"`
	IssueText string `json:"TroubleText"`

	SleepsAt int64 `json:"SleepsAt"`
	Running  int64 `json:"Running"`
	Wanted   int64 `json:"Wanted"`
	InFlight int64 `json:"InFlight"`
	Pending  int64 `json:"Parked"`
	Queued   int64 `json:"Queued"`

	Calls  float64 `json:"Calls"`
	Errors float64 `json:"Errors"`

	Paused bool `json:"Paused"`
}

// apply returns a copy of s with change merged in.
func (s liveState) apply(change liveState) liveState {
	s.Now, s.System = change.Now, cmp.Or(change.System, s.System)
	if change.Issues != nil {
		s.Issues = change.Issues
	}
	replaced := map[string]bool{}
	for _, name := range change.Removed {
		replaced[name] = true
	}
	for _, f := range change.Functions {
		replaced[f.Name] = true
	}
	s.Functions = slices.DeleteFunc(slices.Clone(s.Functions), func(f liveFunction) bool { return replaced[f.Name] })
	s.Functions = append(s.Functions, change.Functions...)
	return s
}

// followLive reads the /live stream and calls onUpdate after each message, starting with the first complete
// state. It returns nil when onUpdate returns false.
func (e *Edge) followLive(ctx context.Context, onUpdate func(liveState) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idleTimer := time.AfterFunc(requestTimeout, func() { cancel(errStreamIdle) })
	defer idleTimer.Stop()
	resp, err := e.send(ctx, http.MethodGet, "/live", nil, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); isNotFound(err) {
		return fmt.Errorf("%w; with EDGE_FRONT=false it tells nobody. `slimfaas ls --watch` works", e.operatorOnlyError())
	} else if err != nil {
		return err
	}
	var state liveState
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxResponseBytes)
	for lines.Scan() {
		idleTimer.Reset(liveIdleTimeout)
		if string(lines.Bytes()) == "event: whole" {
			state = liveState{}
		}
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !ok {
			continue
		}
		var change liveState
		if err := json.Unmarshal(data, &change); err != nil {
			return fmt.Errorf("the answer of %s is not that of an edge: %w", e.url, err)
		}
		state = state.apply(change)
		if state.System != nil && state.System.QueueQueried && !onUpdate(state) {
			return nil
		}
	}
	return fmt.Errorf("the stream of %s has ended: %w", e.url, cmp.Or(lines.Err(), io.EOF))
}
