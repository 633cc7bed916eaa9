package restart_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
)

func readyReplica(n int) restart.Replica {
	return restart.Replica{Victim: drain.Victim{Name: fmt.Sprint("f-", n)}, IsReady: true}
}

func newInput(replicas int) restart.Input {
	in := restart.Input{Now: time.Unix(1e9, 0), DesiredReplicas: replicas, StartTimeout: time.Minute}
	for n := range replicas {
		in.Replicas = append(in.Replicas, readyReplica(n))
	}
	return in
}

func TestBatches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		replicas            int
		cannotChooseVictims bool
		want                []int // the requested counts, in order
	}{
		{1, false, []int{0, 1}},
		{2, false, []int{1, 2, 1, 2}},
		{9, false, []int{7, 9, 7, 9, 7, 9, 7, 9, 8, 9}},
		{9, true, []int{0, 9}},
	} {
		in := newInput(c.replicas)
		in.CannotChooseVictims = c.cannotChooseVictims
		var got []int
		r := restart.Begin(in)
		for next := c.replicas; r.IsRunning() && len(got) <= len(c.want); {
			if r = restart.Step(r, in, restart.Demand{Replicas: c.replicas}); !r.IsActive() {
				break
			}
			in.DesiredReplicas = r.FinalReplicas
			if r.ReplicasAfterBatch >= 0 {
				in.DesiredReplicas = r.ReplicasAfterBatch
			}
			got = append(got, in.DesiredReplicas)
			in.Replicas = in.Replicas[max(len(in.Replicas)-in.DesiredReplicas, 0):]
			for ; len(in.Replicas) < in.DesiredReplicas; next++ {
				in.Replicas = append(in.Replicas, readyReplica(next))
			}
		}
		if !slices.Equal(got, c.want) || r.Status.State != restart.Succeeded {
			t.Errorf("%+v: requested %v, and ended as %+v", c, got, r.Status)
		}
	}
}

func TestStepLeavesThePreviousStateAlone(t *testing.T) {
	t.Parallel()
	in := newInput(2)
	previous, want := restart.Begin(in), restart.Begin(in)
	in.Stopping = []drain.Victim{in.Replicas[0].Victim}
	in.Drain = &drain.Drain{}
	in.Replicas[1] = restart.Replica{Victim: drain.Victim{Name: "f-1", Instance: "2"}, CrashCount: 1}
	in.Replicas = append(in.Replicas, restart.Replica{Victim: drain.Victim{Name: "f-2"}, CrashCount: 1})
	if next := restart.Step(previous, in, restart.Demand{Replicas: 2}); reflect.DeepEqual(next, want) {
		t.Error("the step has changed nothing")
	}
	if !reflect.DeepEqual(previous, want) {
		t.Errorf("the previous state has become %+v", previous)
	}
}

// The watch can show a whole replacement before the response to the stop arrives, and the drain lasts until then.
func TestReplacementBeforeTheStopIsConfirmedIsNew(t *testing.T) {
	t.Parallel()
	oldID, newID := drain.Victim{Name: "f-0", Instance: "1"}, drain.Victim{Name: "f-0", Instance: "2"}
	input := func(d *drain.Drain, replicas ...restart.Replica) restart.Input {
		return restart.Input{Now: time.Unix(1, 0), DesiredReplicas: 1, StartTimeout: time.Minute, Drain: d, Replicas: replicas}
	}
	stopping := &drain.Drain{Stoppable: []drain.Victim{oldID}}
	r := restart.Begin(input(nil, restart.Replica{Victim: oldID, IsReady: true}))
	for _, in := range []restart.Input{
		input(nil, restart.Replica{Victim: oldID, IsReady: true}),
		input(stopping, restart.Replica{Victim: oldID, IsTerminating: true}),
		input(stopping, restart.Replica{Victim: newID}),
		input(nil, restart.Replica{Victim: newID, IsReady: true}),
	} {
		r = restart.Step(r, in, restart.Demand{Replicas: 1})
	}
	if r.Status.State != restart.Succeeded {
		t.Errorf("status = %+v, want the state %s", r.Status, restart.Succeeded)
	}
}
