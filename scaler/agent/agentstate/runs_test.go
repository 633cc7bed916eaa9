package agentstate

import (
	"errors"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunsWatchSendsStateThenChanges(t *testing.T) {
	t.Parallel()
	r := NewRuns(discardLog)
	r.Publish(wire.LocalRun{Name: "b"})
	r.Publish(wire.LocalRun{Name: "a"})
	r.PublishJob(wire.LocalJob{Name: "report", Configuration: []byte(`{}`)})
	w := r.Watch()
	expectEvents(t, w, "3 job report", "3 run a", "3 run b", "3 synced")
	finishedRun := wire.LocalRun{Name: "a", EndedUnixMs: 1}
	for range 2 {
		r.Publish(finishedRun)
		r.PublishJob(wire.LocalJob{Name: "report", Configuration: []byte(`{"Image":"new"}`)})
	}
	if got := r.FinishedRuns(); !slices.Equal(got, []wire.LocalRun{finishedRun}) || len(r.Jobs()) != 1 {
		t.Errorf("got finished runs %+v and jobs %+v", got, r.Jobs())
	}
	for range 2 {
		r.DeleteJob("report")
		r.Delete("b")
	}
	expectEvents(t, w, "4 run a", "5 job report", "6 jobDeleted report", "7 runDeleted b")
	if r.Run("a") != finishedRun || r.Run("b") != (wire.LocalRun{}) {
		t.Errorf("the runs are %+v and %+v", r.Run("a"), r.Run("b"))
	}
}

func TestOnlyLaterWatchesListAnAdoptedRun(t *testing.T) {
	t.Parallel()
	r := NewRuns(discardLog, wire.LocalJob{Name: "report"})
	earlierWatch := r.Watch()
	r.Adopt(wire.LocalRun{Name: "a"})
	expectEvents(t, earlierWatch, "0 job report", "0 synced")
	expectEvents(t, r.Watch(), "0 job report", "0 run a", "0 synced")
}

func TestStartsAndDropsShareOneEpoch(t *testing.T) {
	t.Parallel()
	r := NewRuns(discardLog)
	if err := errors.Join(r.AdmitStart("a", 5), r.AdmitDrop("a", 5)); err != nil {
		t.Error(err)
	}
	if err := r.AdmitDrop("a", 4); !errors.Is(err, agentapi.ErrStaleEpoch) {
		t.Errorf("AdmitDrop with a stale epoch: got %v, want ErrEpoch", err)
	}
	if err := r.AdmitDrop("a", 6); err != nil {
		t.Error(err)
	}
	if err := r.AdmitStart("b", 5); !errors.Is(err, agentapi.ErrStaleEpoch) {
		t.Errorf("AdmitStart with a stale epoch: got %v, want ErrEpoch", err)
	}
}
