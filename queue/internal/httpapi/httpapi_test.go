package httpapi

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// emptyQueue is a leader with an empty state.
type emptyQueue struct{ Queue }

func (emptyQueue) StatsUnavailable() string { return "" }

func (emptyQueue) Read(_ context.Context, read func(*fsm.Machine)) error {
	read(fsm.New(statsfsm.Kind))
	return nil
}

func TestServeStatusAndBody(t *testing.T) {
	ask := func(request string, operator bool) (*wire.AskResponse, error) {
		method, target, _ := strings.Cut(request, " ")
		route, query, _ := strings.Cut(target, "?")
		r := &wire.AskRequest{Method: method, Route: []byte(route), Query: []byte(query), Operator: operator}
		if strings.Contains(route, "{}") {
			r.Function = []byte("nobody")
		}
		return Serve(t.Context(), emptyQueue{}, r)
	}
	for _, c := range []struct {
		target   string
		operator bool
		status   uint32
		wantBody string
	}{
		{"GET /history?range=Week", true, 200, `"Step":600000`},
		{"GET /savings", true, 200, `"Functions":[]`},
		{"GET /savings", false, 404, "not-found"},
		{"GET /savings/{}", true, 404, "no function nobody"},
		{"GET /history?range=year", true, 400, "hour or week"},
		{"DELETE /dead-letters/{}?id=00000000-0000-0000-0000-000000000000", true, 400, "Leave id out"},
	} {
		got, err := ask(c.target, c.operator)
		if err != nil || got.GetStatus() != c.status || !strings.Contains(string(got.GetBody()), c.wantBody) ||
			strings.Contains(got.GetHeader()["Content-Type"], "problem") != (c.status != 200) {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
	_, err := ask("GET /of-a-later-release", true)
	if !errors.Is(err, ErrNoRoute) {
		t.Errorf("a route of a later release: %v", err)
	}
}

func TestSavingsAddUp(t *testing.T) {
	const week = 7 * 86400_000
	function := func(name, namespace string, since, awake, replicas int64, use *wire.StatsUse) statsfsm.SleepSummary {
		return statsfsm.SleepSummary{
			Name: name, Watched: [][2]int64{{week + since, 2 * week}}, AwakeMs: awake, ReplicaMs: awake * replicas,
			Level: &wire.StatsLevel{ReplicasAtStart: 2, Namespace: namespace}, Use: use,
		}
	}
	use := &wire.StatsUse{Bytes: &wire.StatsMean{Value: 1e9}, Microcores: &wire.StatsMean{Value: 5e5}, Requested: true}
	paused := &wire.StatsUse{Bytes: use.GetBytes(), KeepsMemory: true}
	query := statsQuery{window: statsfsm.Week, nowUnixMs: 2 * week}
	s := computeSavings(query, []statsfsm.SleepSummary{
		function("shop", "a", 0, week/10, 2, use), // saves 1.8 replicas
		function("new", "b", week/2, 0, 0, use),   // saves 1 replica, averaged over the week
		function("paused", "b", 0, 0, 0, paused),
		function("unknown", "b", 0, 0, 0, nil),
	}, use, true)
	if want := "Asleep 97 % of the last week; 2.8 GB of memory and 1.4 cores free on average."; s.Text != want {
		t.Errorf("%q, want %q", s.Text, want)
	}
	if len(s.Functions) != 4 || s.Namespaces[0].Memory != 1.8e9 || s.Namespaces[1].Memory != 1e9 {
		t.Errorf("%+v", s)
	}
	for _, want := range []string{"what others request", "1 of 4 functions", "paused", "itself requests 1 GB"} {
		if !strings.Contains(s.Basis, want) {
			t.Errorf("%q lacks %q", s.Basis, want)
		}
	}
	s = computeSavings(query, []statsfsm.SleepSummary{function("busy", "", 0, week, 4, use)}, nil, false)
	if want := "Asleep 0 % of the last week; further replicas took 2 GB of memory and 1 core on average."; s.Text != want {
		t.Errorf("%q, want %q", s.Text, want)
	}
}
