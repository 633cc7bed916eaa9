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

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// liveIdleTimeout is how long the /live stream may be silent. A healthy edge sends a message every second.
const liveIdleTimeout = 3 * time.Second

var errStreamIdle = errors.New("the edge stopped sending updates")

// liveState is the state of the functions and health issues, accumulated from /live, the server-sent event
// stream that feeds the dashboard. It is immutable.
type liveState struct {
	NowUnixMs int64
	System    *statusview.System
	Issues    []function.Issue
	Functions []statusview.FunctionRow
}

// apply returns a copy of s with update merged in.
func (s liveState) apply(update statusview.SnapshotDelta) liveState {
	s.NowUnixMs, s.System = update.NowUnixMs, cmp.Or(update.System, s.System)
	if update.Issues != nil {
		s.Issues = update.Issues
	}
	isOutdated := map[string]bool{}
	for _, name := range update.RemovedFunctions {
		isOutdated[name] = true
	}
	for _, f := range update.ChangedFunctions {
		isOutdated[f.Name] = true
	}
	s.Functions = slices.DeleteFunc(slices.Clone(s.Functions), func(f statusview.FunctionRow) bool {
		return isOutdated[f.Name]
	})
	s.Functions = append(s.Functions, update.ChangedFunctions...)
	return s
}

// followLive reads the /live stream and calls onUpdate after each message, starting with the first state that includes
// the health issues of the queue. It returns nil when onUpdate returns false.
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
		return fmt.Errorf("%w; it is also disabled by EDGE_FRONT=false. Try %s",
			e.operatorOnlyError(), e.Suggest.Command("ls", "", "--watch"))
	} else if err != nil {
		return err
	}
	var state liveState
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxResponseBytes)
	for lines.Scan() {
		idleTimer.Reset(liveIdleTimeout)
		// A "whole" event is a full snapshot, which replaces the accumulated state.
		if string(lines.Bytes()) == "event: whole" {
			state = liveState{}
		}
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !ok {
			continue
		}
		var update statusview.SnapshotDelta
		if err := json.Unmarshal(data, &update); err != nil {
			return fmt.Errorf("unexpected response from %s (is it a SlimFaas edge?): %w", e.url, err)
		}
		state = state.apply(update)
		if state.System != nil && state.System.QueuePollIsRecent && !onUpdate(state) {
			return nil
		}
	}
	return fmt.Errorf("lost the connection to %s: %w", e.url, cmp.Or(lines.Err(), io.EOF))
}
