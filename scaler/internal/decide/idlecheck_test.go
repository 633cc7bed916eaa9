package decide_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/shared/function"
)

// An idle function keeps exactly the replicas that it must: those that may be working, those below them in a
// StatefulSet, and its minimum.
func TestIdleCheckKeepsExactlyTheReplicasThatMayBeWorking(t *testing.T) {
	t.Parallel()
	random, now := rand.New(rand.NewPCG(1, 2)), time.Unix(1e9, 0)
	for range 10_000 {
		spec := function.Default()
		spec.ReplicasMin, spec.IdleCheck = random.IntN(2), &function.IdleCheck{Path: "/", MaxDelay: time.Hour}
		count := 1 + random.IntN(4)
		f := &decide.Function{
			Name:            "f",
			Spec:            &spec,
			DesiredReplicas: count,
			ReadyReplicas:   count,
			StopsByOrdinal:  random.IntN(2) == 0,
		}
		working := 0
		for i := range count {
			outcome, age := decide.IdleOutcome(random.IntN(5)), time.Duration(random.IntN(4))*30*time.Minute
			state := decide.ReplicaIdleState{WasReady: true}
			state.Record(now.Add(-age), decide.IdleResult{Outcome: outcome})
			state.Record(now, decide.IdleResult{Outcome: outcome})
			f.IdleStates = append(f.IdleStates, state)
			switch {
			case outcome == decide.IdlePassed, outcome == decide.IdleFailed && age >= time.Hour:
			case f.StopsByOrdinal:
				working = i + 1
			default:
				working++
			}
		}
		evaluator := decide.NewEvaluator(now, []*decide.Function{f})
		got := evaluator.Decide(f)
		if want := max(working, spec.ReplicasMin); got.Replicas != want {
			t.Fatalf("Replicas for %+v with minimum %d = %d (%s), want %d", f, spec.ReplicasMin, got.Replicas, got.Reason, want)
		}
		if want := working > spec.ReplicasMin; got.HeldByIdleCheck != want {
			t.Fatalf("HeldByIdleCheck for %+v with minimum %d = %t, want %t", f, spec.ReplicasMin, got.HeldByIdleCheck, want)
		}
	}
}

func TestFailingIdleCheckDoesNotKeepAReplicaThatNeverStarted(t *testing.T) {
	t.Parallel()
	now, check := time.Unix(1e9, 0), &function.IdleCheck{Path: "/", MaxDelay: time.Hour}
	for outcome, want := range map[decide.IdleOutcome]bool{decide.IdleFailed: true, decide.IdleBusy: false} {
		var state decide.ReplicaIdleState
		state.Record(now, decide.IdleResult{Outcome: outcome})
		if got := state.MayStop(now, check); got != want {
			t.Errorf("outcome %d: MayStop is %t, want %t", outcome, got, want)
		}
	}
}
