package dashboard_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// decideOnRecords applies the records that seed determines, with texts from newText, and returns the edge's decisions.
func decideOnRecords(seed uint64, newText func() string) (decisions []string) {
	random := rand.New(rand.NewPCG(seed, 0))
	collector := newCollector()
	for seq := range uint64(20) {
		replicas := replicasInStates(wire.ReplicaState(pick[int32](random, 1, 1, 1, 1, 1, 2, 2, 3, 4)))
		r := replicas[0]
		r.Name = "f-0"
		r.Detail = newText()
		r.Cause = pick(random, "Crashed", "OOMKilled", "StartTimeout", "Unhealthy", "Other", "OfALaterRelease")
		r.CrashCount = pick[uint32](random, 0, 0, 1, 2, 3)
		collector.Functions.Apply(&wire.FunctionRecord{
			Name:            "f",
			Version:         &wire.Version{Epoch: 1, Seq: seq + 1},
			DesiredReplicas: pick[int32](random, 0, 1, 1),
			Reason:          newText(),
			ReasonCode:      pick(random, "Idle", "Calls", "Asleep"),
			Replicas:        replicas,
			Obstacles:       pick(random, nil, nil, []string{newText()}),
		}, &function.Specification{})
		time.Sleep(20 * time.Second)
		snapshot := collector.Collect(time.Now())
		row := snapshot.Functions[0]
		f := collector.Functions.All()[0]
		decisions = append(decisions, fmt.Sprintln(row.State, row.IsIdle, row.ReasonCode, row.IssueKind, row.IssueText,
			f.FailsToStart(), f.CanStart(), f.InCrashLoop(time.Now()), f.StartHistory().TypicalStartDuration))
	}
	return decisions
}

func TestTextsChangeNoDecision(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(100) {
			random := rand.New(rand.NewPCG(seed, 1))
			want := decideOnRecords(seed, func() string { return "text" })
			got := decideOnRecords(seed, func() string {
				noise := fmt.Sprint(random.Uint32())
				return pick(random, noise, "crash", "CrashLoopBackOff", "start timed out", function.ReasonIdle) +
					pick(random, "", noise, "; crash "+noise)
			})
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d: with random texts:\n%v\nwant:\n%v", seed, got, want)
			}
		}
	})
}
