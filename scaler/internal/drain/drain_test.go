package drain_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
)

// script drives a drain through chained calls, each of which changes an input or runs a step and checks the
// result.
type script struct {
	t            *testing.T
	now          time.Time
	drain        *drain.Drain
	in           drain.Input
	reports      map[string]drain.Report // by edge and victim
	publishedSeq uint64
}

func newScript(t *testing.T, replicaCount int) *script {
	t.Helper()
	s := &script{t: t, now: time.Unix(1000, 0), reports: map[string]drain.Report{}}
	s.in = drain.Input{
		DesiredReplicas: replicaCount,
		LiveEdges:       []string{"edge-0", "edge-1"},
		CallTimeout:     2 * time.Minute,
		Limits:          drain.LimitsFor(drain.Sleep, drain.Timeouts{Idle: 30 * time.Second, IdleIsExplicit: true}),
	}
	for i := range replicaCount {
		s.in.Replicas = append(s.in.Replicas, drain.Replica{Victim: victim(i), Routable: true})
	}
	s.in.EdgeReport = func(edge string, v drain.Victim) drain.Report { return s.reports[edge+"/"+v.Name] }
	return s
}

// victim returns the identity of replica i. A victim is a replica that is chosen to stop.
func victim(i int) drain.Victim {
	return drain.Victim{Name: fmt.Sprintf("fn-hello-%d", i), Instance: "1"}
}

func (s *script) advanceClock(d time.Duration) *script { s.now = s.now.Add(d); return s }

func (s *script) orders(v drain.Victim) drain.Orders {
	return s.drain.OrdersFor(v, drain.Hold{IsReady: true})
}

func (s *script) setTarget(n int) *script { s.in.TargetReplicas = n; return s }

// edgeReports records an edge's open calls on a victim, for the last published version.
func (s *script) edgeReports(edge string, v drain.Victim, openCalls int) *script {
	s.reports[edge+"/"+v.Name] = drain.Report{
		Version:     drain.Version{Epoch: 1, Seq: s.publishedSeq},
		OpenCalls:   openCalls,
		HasReported: true,
	}
	return s
}

// step runs drain.Step and checks its action, description and victims. It carries out a Publish action.
func (s *script) step(wantAction drain.Action, wantWaitingFor string, victims ...drain.Victim) *script {
	s.t.Helper()
	s.in.Now = s.now
	s.in.RecordVersion = drain.Version{Epoch: 1, Seq: s.publishedSeq}
	var got drain.Action
	var description string
	s.drain, got, description = drain.Step(s.drain, s.in)
	if got != wantAction {
		s.t.Fatalf("action of Step() = %d (waiting for %q), want %d", got, description, wantAction)
	}
	if !strings.Contains(description, wantWaitingFor) {
		s.t.Fatalf("description of Step() = %q, want it to contain %q", description, wantWaitingFor)
	}
	var gotVictims []drain.Victim
	if s.drain != nil {
		gotVictims = s.drain.Victims
	}
	if !slices.Equal(gotVictims, victims) {
		s.t.Fatalf("victims are %v, want %v", gotVictims, victims)
	}
	if got == drain.Publish {
		s.publishedSeq++
		s.drain.PublishedVersion = drain.Version{Epoch: 1, Seq: s.publishedSeq}
	}
	return s
}

func TestDrainToZeroWaitsForEveryEdge(t *testing.T) {
	t.Parallel()
	newScript(t, 1).setTarget(0).
		step(drain.Publish, "the function table", victim(0)).
		step(drain.Wait, "edge-0 to stop routing", victim(0)).
		edgeReports("edge-0", victim(0), 0).
		step(drain.Wait, "edge-1 to stop routing", victim(0)).
		edgeReports("edge-1", victim(0), 2).
		step(drain.Wait, "2 open on fn-hello-0 at edge-1", victim(0)).
		edgeReports("edge-1", victim(0), 0).
		step(drain.RereadEdgeList, "list of edges", victim(0)).
		rereadEdgeList().
		step(drain.Stop, "", victim(0))
}

func (s *script) rereadEdgeList() *script { s.in.EdgesReadAt = s.now; return s }

func TestActivityCancelsADrain(t *testing.T) {
	t.Parallel()
	newScript(t, 1).setTarget(0).
		step(drain.Publish, "", victim(0)).
		edgeReports("edge-0", victim(0), 0).edgeReports("edge-1", victim(0), 0).
		step(drain.RereadEdgeList, "", victim(0)).
		setTarget(1).
		step(drain.Wait, ""). // cancelled: no victims
		setTarget(0).
		step(drain.Publish, "", victim(0)).
		// Reports about the cancelled drain do not count for this one.
		step(drain.Wait, "edge-0 to stop routing", victim(0))
}

func TestReportForLaterVersionCounts(t *testing.T) {
	t.Parallel()
	s := newScript(t, 1).setTarget(0).step(drain.Publish, "", victim(0))
	s.publishedSeq += 5
	s.edgeReports("edge-0", victim(0), 0).edgeReports("edge-1", victim(0), 0).step(drain.RereadEdgeList, "", victim(0))
}

func TestTimeoutEndsDrain(t *testing.T) {
	t.Parallel()
	newScript(t, 2).setTarget(1).
		step(drain.Publish, "", victim(1)).
		edgeReports("edge-0", victim(1), 1).
		advanceClock(30*time.Second-1).
		step(drain.Wait, "1 open", victim(1)).
		advanceClock(1).
		step(drain.RereadEdgeList, "", victim(1)).
		rereadEdgeList().
		step(drain.Stop, "", victim(1))
}

func TestEdgesAreRereadAfterVictimBecomesIdle(t *testing.T) {
	t.Parallel()
	s := newScript(t, 1).setTarget(0).rereadEdgeList().advanceClock(time.Second).
		step(drain.Publish, "", victim(0)).
		edgeReports("edge-0", victim(0), 0).edgeReports("edge-1", victim(0), 0).
		step(drain.RereadEdgeList, "", victim(0)).
		rereadEdgeList()
	s.advanceClock(time.Second).edgeReports("edge-1", victim(0), 1).
		step(drain.Wait, "1 open", victim(0)).
		advanceClock(time.Second).edgeReports("edge-1", victim(0), 0).
		step(drain.RereadEdgeList, "", victim(0))
}

func TestDrainWaitsForNewlyDiscoveredEdge(t *testing.T) {
	t.Parallel()
	s := newScript(t, 1).setTarget(0).
		step(drain.Publish, "", victim(0)).
		edgeReports("edge-0", victim(0), 0).edgeReports("edge-1", victim(0), 0).
		step(drain.RereadEdgeList, "", victim(0))
	s.in.LiveEdges = append(s.in.LiveEdges, "edge-2")
	s.rereadEdgeList().step(drain.Wait, "edge-2 to stop routing", victim(0))
}

func TestScaleDownBlockerPreventsStop(t *testing.T) {
	t.Parallel()
	s := newScript(t, 1).setTarget(0)
	s.in.ScaleDownBlocker = "history is not read"
	s.step(drain.Wait, "history is not read")
	s.in.ScaleDownBlocker = ""
	s.step(drain.Publish, "", victim(0)).edgeReports("edge-0", victim(0), 0).edgeReports("edge-1", victim(0), 0)
	s.in.ScaleDownBlocker = "edge-7 vanished"
	s.rereadEdgeList().step(drain.Wait, "edge-7 vanished", victim(0))
	s.in.ScaleDownBlocker = ""
	s.step(drain.Stop, "", victim(0))
}

func TestChangedTargetKeepsExistingVictims(t *testing.T) {
	t.Parallel()
	newScript(t, 3).setTarget(1).
		step(drain.Publish, "", victim(1), victim(2)).
		edgeReports("edge-0", victim(2), 0).edgeReports("edge-1", victim(2), 0).
		setTarget(2).
		step(drain.Publish, "", victim(2)).
		edgeReports("edge-0", victim(2), 0).edgeReports("edge-1", victim(2), 0).
		step(drain.RereadEdgeList, "", victim(2)).
		setTarget(0).
		step(drain.Publish, "", victim(0), victim(1), victim(2))
}

func TestReplicasWithoutAddressNeedNoDrain(t *testing.T) {
	t.Parallel()
	s := newScript(t, 2).setTarget(1)
	s.in.Replicas[0].Routable = false
	s.step(drain.RereadEdgeList, "", victim(0)).rereadEdgeList().step(drain.Stop, "", victim(0))
}

func TestMissingReplicasNeedNoVictim(t *testing.T) {
	t.Parallel()
	s := newScript(t, 3).setTarget(1)
	s.in.Replicas = s.in.Replicas[:1]
	s.step(drain.RereadEdgeList, "").rereadEdgeList().step(drain.Stop, "")
}

// expectStopped checks the stoppable victims and the remaining count, and then removes those victims.
func (s *script) expectStopped(wantRemaining int, victims ...drain.Victim) *script {
	s.t.Helper()
	if s.drain.RemainingReplicas != wantRemaining {
		s.t.Fatalf("RemainingReplicas = %d, want %d", s.drain.RemainingReplicas, wantRemaining)
	}
	if !slices.Equal(s.drain.Stoppable, victims) {
		s.t.Fatalf("Stoppable = %v, want %v", s.drain.Stoppable, victims)
	}
	s.in.DesiredReplicas = wantRemaining
	s.in.Replicas = slices.DeleteFunc(s.in.Replicas, func(r drain.Replica) bool {
		return slices.Contains(victims, r.Victim)
	})
	s.drain = s.drain.WithoutStoppable()
	return s
}

func TestLongCallDoesNotBlockOtherVictims(t *testing.T) {
	t.Parallel()
	s := newScript(t, 4)
	s.in.Limits = drain.Limits{} // as for the autoscaler, which never interrupts a call
	s.setTarget(1).step(drain.Publish, "", victim(1), victim(2), victim(3))
	for _, edge := range s.in.LiveEdges {
		s.edgeReports(edge, victim(1), 0).edgeReports(edge, victim(2), 1).edgeReports(edge, victim(3), 0)
	}
	s.step(drain.RereadEdgeList, "list of edges", victim(1), victim(2), victim(3)).rereadEdgeList().
		step(drain.Stop, "1 open on fn-hello-2", victim(1), victim(2), victim(3)).expectStopped(2, victim(1), victim(3)).
		advanceClock(time.Second).step(drain.Wait, "1 open on fn-hello-2", victim(2))
	s.in.Replicas[0].OpenCalls = 3 // the remaining replica is busy too
	s.in.Replicas[1].OpenCalls = 1
	s.advanceClock(10*time.Hour).step(drain.Wait, "1 open on fn-hello-2", victim(2)).
		edgeReports("edge-0", victim(2), 0).edgeReports("edge-1", victim(2), 0).rereadEdgeList().
		step(drain.Stop, "", victim(2)).expectStopped(1, victim(2))
}

func TestIdleReplicaReplacesBusyVictim(t *testing.T) {
	t.Parallel()
	s := newScript(t, 2).setTarget(1).step(drain.Publish, "", victim(1))
	s.edgeReports("edge-0", victim(1), 1).edgeReports("edge-1", victim(1), 0)
	s.in.Replicas[1].OpenCalls = 1
	s.advanceClock(4*time.Second).step(drain.Wait, "1 open", victim(1)).
		advanceClock(time.Second).step(drain.Publish, "", victim(0))
}

// All replicas are busy. A victim with a long call is kept, and a replica with short calls is chosen instead.
func TestVictimWithLongCallIsSparedOnce(t *testing.T) {
	t.Parallel()
	s := newScript(t, 3).setTarget(2).step(drain.Publish, "", victim(2))
	s.in.Limits = drain.Limits{}
	for i := range s.in.Replicas {
		s.in.Replicas[i].OpenCalls = 3 - i
	}
	s.edgeReports("edge-0", victim(2), 1).edgeReports("edge-1", victim(2), 0)
	s.advanceClock(time.Hour).step(drain.Wait, "1 open", victim(2)) // how long a call takes is not known
	s.in.MeanCallDuration = 2 * time.Hour
	s.step(drain.Wait, "1 open", victim(2))
	s.in.MeanCallDuration = time.Second
	s.step(drain.Publish, "", victim(1)).edgeReports("edge-0", victim(1), 2).edgeReports("edge-1", victim(1), 0).
		advanceClock(4*time.Second).step(drain.Wait, "2 open", victim(1))
	// The new victim's calls last long too. Each replica is spared only once, so the last one stays chosen.
	s.advanceClock(time.Second).step(drain.Publish, "", victim(0)).edgeReports("edge-0", victim(0),
		3).edgeReports("edge-1",
		victim(0), 0).
		advanceClock(time.Hour).step(drain.Wait, "3 open", victim(0)).
		advanceClock(time.Hour).step(drain.Wait, "3 open", victim(0)).
		edgeReports("edge-0", victim(0), 0).rereadEdgeList().step(drain.Stop, "", victim(0)).expectStopped(2, victim(0))
}

func TestStopAllAtOnceWaitsForEveryVictim(t *testing.T) {
	t.Parallel()
	s := newScript(t, 2).setTarget(0)
	s.in.StopAllAtOnce = true
	s.step(drain.Publish, "", victim(0), victim(1))
	for _, edge := range s.in.LiveEdges {
		s.edgeReports(edge, victim(0), 0).edgeReports(edge, victim(1), 1)
	}
	s.rereadEdgeList().step(drain.Wait, "1 open", victim(0), victim(1))
	for _, edge := range s.in.LiveEdges {
		s.edgeReports(edge, victim(1), 0)
	}
	s.rereadEdgeList().step(drain.Stop, "", victim(0), victim(1)).expectStopped(0, victim(0), victim(1))
}

// A StatefulSet always stops its highest ordinal first, whether or not it is busy.
func TestOrderedDrainBlocksLowerOrdinals(t *testing.T) {
	t.Parallel()
	s := newScript(t, 4).setTarget(1)
	s.in.StopsByOrdinal = true
	s.step(drain.Publish, "", victim(1), victim(2), victim(3))
	for _, edge := range s.in.LiveEdges {
		s.edgeReports(edge, victim(1), 0).edgeReports(edge, victim(2), 1).edgeReports(edge, victim(3), 0)
	}
	s.rereadEdgeList().step(drain.Stop, "1 open on fn-hello-2",
		victim(1), victim(2), victim(3)).expectStopped(3, victim(3)).
		step(drain.Wait, "1 open on fn-hello-2", victim(1), victim(2))
}

func TestReplicasWithoutCallsAreChosenFirst(t *testing.T) {
	t.Parallel()
	var replicas []drain.Replica
	for i, openCalls := range []int{0, 2, 1, 3} {
		replicas = append(replicas, drain.Replica{Victim: victim(i), Routable: true, OpenCalls: openCalls})
	}
	got := drain.ChooseVictims(replicas, nil, 2, false, false)
	if want := []drain.Victim{victim(0), victim(2)}; !slices.Equal(got, want) {
		t.Errorf("ChooseVictims() = %v, want the least busy, %v", got, want)
	}
}

func TestChooseTakesTheHighestIndexByNumber(t *testing.T) {
	t.Parallel()
	var replicas []drain.Replica
	for i := range 12 {
		replicas = append(replicas, drain.Replica{Victim: victim(i), Routable: true})
	}
	got := drain.ChooseVictims(replicas, nil, 10, false, false)
	if want := []drain.Victim{victim(10), victim(11)}; !slices.Equal(got, want) {
		t.Errorf("ChooseVictims() = %v, want the highest ordinals, %v", got, want)
	}
	got = drain.ChooseVictims(replicas, []drain.Victim{victim(3)}, 11, false, false)
	if want := []drain.Victim{victim(3)}; !slices.Equal(got, want) {
		t.Errorf("ChooseVictims() = %v, want the one chosen before, %v", got, want)
	}
}

func TestOrderedChooseUsesOnlyOrdinal(t *testing.T) {
	t.Parallel()
	replicas := []drain.Replica{
		{Victim: victim(0)}, {Victim: victim(1), Routable: true}, {Victim: victim(2), Routable: true},
	}
	got := drain.ChooseVictims(replicas, []drain.Victim{victim(1)}, 2, true, false)
	if want := []drain.Victim{victim(2)}; !slices.Equal(got, want) {
		t.Errorf("ChooseVictims() = %v, want the highest ordinal, %v", got, want)
	}
}
