package httpapi

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/backlog"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// emptyQueue is a leader with an empty state.
type emptyQueue struct{ Queue }

func (emptyQueue) StatsUnavailableReason() string { return "" }
func (emptyQueue) Backlog() *backlog.History      { return nil }

func (emptyQueue) ReadState(_ context.Context, read func(*fsm.Machine)) error {
	read(fsm.New(statsfsm.Kind))
	return nil
}

func TestServeStatusAndBody(t *testing.T) {
	// serveRequest serves "METHOD route?query" as an AskRequest, the form in which an edge forwards an HTTP request to
	// the queue. "{}" in a route stands for a function name, here one that does not exist. operator is whether the edge
	// has identified the caller as an operator.
	serveRequest := func(request string, operator bool) (*wire.AskResponse, error) {
		method, target, _ := strings.Cut(request, " ")
		route, query, _ := strings.Cut(target, "?")
		r := &wire.AskRequest{Method: method, Route: []byte(route), Query: []byte(query), Operator: operator}
		if strings.Contains(route, "{}") {
			r.Function = []byte("nobody")
		}
		return Serve(t.Context(), emptyQueue{}, r)
	}
	for _, c := range []struct {
		target     string
		isOperator bool
		wantStatus uint32
		wantBody   string
	}{
		{"GET /history?range=Week", true, 200, `"Step":600000`},
		{"GET /savings", true, 200, `"Functions":[]`},
		{"GET /savings", false, 404, "not-found"},
		{"GET /savings/{}", true, 404, "no statistics for function nobody"},
		{"GET /history?range=year", true, 400, "hour or week"},
		{"GET /history?step=3600", true, 200, `"Step":3600000`},
		{"GET /history?step=0", true, 400, "multiple of 10 seconds, up to 3600"},
		{"GET /history?step=3610", true, 400, "multiple of 10 seconds"},
		{"GET /history?step=1m", true, 400, "multiple of 10 seconds"},
		{"GET /history?range=week&step=60", true, 400, "multiple of 600 seconds"},
		{"DELETE /dead-letters/{}?id=00000000-0000-0000-0000-000000000000", true, 400, "Omit it to select all"},
	} {
		got, err := serveRequest(c.target, c.isOperator)
		if err != nil {
			t.Errorf("%s (operator: %t) failed: %v", c.target, c.isOperator, err)
			continue
		}
		if got.GetStatus() != c.wantStatus {
			t.Errorf("%s (operator: %t): status = %d, want %d", c.target, c.isOperator, got.GetStatus(), c.wantStatus)
		}
		if body := string(got.GetBody()); !strings.Contains(body, c.wantBody) {
			t.Errorf("%s (operator: %t): body = %q, want it to contain %q", c.target, c.isOperator, body, c.wantBody)
		}
		// Errors, and only errors, have the content type application/problem+json.
		contentType := got.GetHeader()["Content-Type"]
		if wantProblem := c.wantStatus != 200; strings.Contains(contentType, "problem") != wantProblem {
			t.Errorf("%s: Content-Type = %q, want a problem: %t", c.target, contentType, wantProblem)
		}
	}
	_, err := serveRequest("GET /of-a-later-release", true)
	if !errors.Is(err, ErrNoRoute) {
		t.Errorf("error for a route of a later release = %v, want %v", err, ErrNoRoute)
	}
}

func TestSavingsAddUp(t *testing.T) {
	const weekMs = 7 * 86400_000
	// The query below covers the week from weekMs to 2*weekMs. newSummary describes a function that was
	// created createdAfterMs into that week, and ran the given number of replicas while it was awake. Savings
	// are measured against running ReplicasAtStart replicas, here two, all the time.
	newSummary := func(
		name, namespace string, createdAfterMs, awakeMs, replicas int64, usage *wire.StatsUse,
	) statsfsm.SleepSummary {
		return statsfsm.SleepSummary{
			Name:              name,
			ObservedIntervals: [][2]int64{{weekMs + createdAfterMs, 2 * weekMs}},
			AwakeMs:           awakeMs,
			ReplicaMs:         awakeMs * replicas,
			ReplicaState:      &wire.StatsLevel{ReplicasAtStart: 2, Namespace: namespace},
			ResourceUsage:     usage,
		}
	}
	usage := &wire.StatsUse{Bytes: &wire.StatsMean{Value: 1e9}, Microcores: &wire.StatsMean{Value: 5e5}, Requested: true}
	pausedUsage := &wire.StatsUse{Bytes: usage.GetBytes(), KeepsMemory: true}
	query := statsQuery{timeRange: statsfsm.Week, nowUnixMs: 2 * weekMs}
	// The last two arguments are the usage of SlimFaas itself, and whether to list the savings by function
	// and by namespace.
	savings := computeSavings(query, []statsfsm.SleepSummary{
		newSummary("shop", "a", 0, weekMs/10, 2, usage), // saves 1.8 replicas
		newSummary("new", "b", weekMs/2, 0, 0, usage),   // saves 1 replica, averaged over the week
		newSummary("paused", "b", 0, 0, 0, pausedUsage),
		newSummary("unknown", "b", 0, 0, 0, nil),
	}, usage, true)
	if want := "Asleep 97 % of the last week; saved 2.8 GB of memory and 1.4 cores on average."; savings.Text != want {
		t.Errorf("Text = %q, want %q", savings.Text, want)
	}
	if len(savings.Functions) != 4 {
		t.Errorf("Functions = %+v, want 4 of them", savings.Functions)
	}
	if savings.Namespaces[0].Memory != 1.8e9 || savings.Namespaces[1].Memory != 1e9 {
		t.Errorf("Namespaces = %+v, want memory savings of 1.8e9 and 1e9", savings.Namespaces)
	}
	for _, want := range []string{"requests for others", "1 of 4 functions", "Paused", "itself requests 1 GB"} {
		if !strings.Contains(savings.Basis, want) {
			t.Errorf("Basis = %q, want it to contain %q", savings.Basis, want)
		}
	}
	savings = computeSavings(query, []statsfsm.SleepSummary{newSummary("busy", "", 0, weekMs, 4, usage)}, nil, false)
	want := "Asleep 0 % of the last week; extra replicas used 2 GB of memory and 1 core on average."
	if savings.Text != want {
		t.Errorf("%q, want %q", savings.Text, want)
	}
}
