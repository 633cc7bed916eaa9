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

// silentFor is how long the stream of /live may be silent. An edge says something each second.
const silentFor = 3 * time.Second

var errSilent = errors.New("the edge is silent")

// scene is what the stream of /live has told. Its messages have the same members. Nobody changes a scene.
type scene struct {
	Now       int64          `json:"Now"`
	System    *liveSystem    `json:"System"`
	Troubles  []trouble      `json:"Troubles"` // nil: an older edge does not tell them
	Functions []liveFunction `json:"Functions"`
	Gone      []string       `json:"Gone"`
}

type liveSystem struct {
	Asked bool `json:"Asked"` // the edge has asked the queue, so no trouble is missing
}

type liveFunction struct {
	Name        string `json:"Name"`
	State       string `json:"State"`
	Why         string `json:"Why"`
	TroubleText string `json:"TroubleText"`

	SleepsAt int64 `json:"SleepsAt"`
	Running  int64 `json:"Running"`
	Wanted   int64 `json:"Wanted"`
	InFlight int64 `json:"InFlight"`
	Parked   int64 `json:"Parked"`
	Queued   int64 `json:"Queued"`

	Calls  float64 `json:"Calls"`
	Errors float64 `json:"Errors"`

	Paused bool `json:"Paused"`
}

// after is the scene with a change.
func (s scene) after(change scene) scene {
	s.Now, s.System = change.Now, cmp.Or(change.System, s.System)
	if change.Troubles != nil {
		s.Troubles = change.Troubles
	}
	old := map[string]bool{}
	for _, name := range change.Gone {
		old[name] = true
	}
	for _, f := range change.Functions {
		old[f.Name] = true
	}
	s.Functions = slices.DeleteFunc(slices.Clone(s.Functions), func(f liveFunction) bool { return old[f.Name] })
	s.Functions = append(s.Functions, change.Functions...)
	return s
}

// followLive gives see the scene after each message, from the first complete one on. Nil: see has returned false.
func (e *Edge) followLive(ctx context.Context, see func(scene) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(askTimeout, func() { cancel(errSilent) })
	defer silence.Stop()
	answer, err := e.send(ctx, http.MethodGet, "/live", nil, nil)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if err := refusal(answer); missing(err) {
		return fmt.Errorf("%w; with EDGE_FRONT=false it tells nobody. `slimfaas ls --watch` works", e.noOperator())
	} else if err != nil {
		return err
	}
	var seen scene
	lines := bufio.NewScanner(answer.Body)
	lines.Buffer(nil, maxAnswer)
	for lines.Scan() {
		silence.Reset(silentFor)
		if string(lines.Bytes()) == "event: whole" {
			seen = scene{}
		}
		data, is := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !is {
			continue
		}
		var change scene
		if err := json.Unmarshal(data, &change); err != nil {
			return fmt.Errorf("the answer of %s is not that of an edge: %w", e.url, err)
		}
		seen = seen.after(change)
		if seen.System != nil && seen.System.Asked && !see(seen) {
			return nil
		}
	}
	return fmt.Errorf("the stream of %s has ended: %w", e.url, cmp.Or(lines.Err(), io.EOF))
}
