package controller

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

// maxCuts is how many of a function's cuts an explanation lists.
const maxCuts = 5

// Cut describes work that was ended in order to stop a replica, and the setting that would have prevented that.
type Cut struct {
	AgoMs  int64  `json:"AgoMs"`
	Detail string `json:"Detail"`
	at     time.Time
}

// cutHistory is what the leader remembers about the cuts of one function.
type cutHistory struct {
	latest []Cut
	// notices are published with the replicas that are stopped during requests, for the errors of those requests.
	notices map[drain.Victim]string
	// restartedByWatch lists the replicas that the agent was stopping by itself in the last pass.
	restartedByWatch []drain.Victim
}

func (h *cutHistory) add(now time.Time, detail string) {
	h.latest = append(h.latest[max(len(h.latest)+1-maxCuts, 0):], Cut{Detail: detail, at: now})
}

// explain returns the latest cuts with their ages.
func (h *cutHistory) explain(now time.Time) []Cut {
	cuts := slices.Clone(h.latest)
	for i := range cuts {
		cuts[i].AgoMs = now.Sub(cuts[i].at).Milliseconds()
	}
	return cuts
}

// retainNotices forgets the notices of replicas that are not draining, and returns a copy of the others.
func (h *cutHistory) retainNotices(draining []drain.Victim) map[drain.Victim]string {
	maps.DeleteFunc(h.notices, func(victim drain.Victim, _ string) bool { return !slices.Contains(draining, victim) })
	return maps.Clone(h.notices)
}

// reportCuts logs and remembers what the drain's latest step has decided to end.
func (t *leaderTerm) reportCuts(now time.Time, f *workload.Function, st *functionState, reason drain.Reason) {
	if st.drain == nil {
		return
	}
	for _, cut := range st.drain.Cuts {
		detail := cut.Describe(reason)
		st.cuts.add(now, detail)
		if cut.Kind != drain.CutRequests && cut.Kind != drain.CutCallbacks {
			t.Log.Info("closing connections to stop a replica", "fn", f.Name, "detail", detail)
			continue
		}
		t.Log.Warn("stopping a replica with work in progress", "fn", f.Name, "detail", detail)
		if st.cuts.notices == nil {
			st.cuts.notices = map[drain.Victim]string{}
		}
		st.cuts.notices[cut.Victim] = cut.Notice(reason)
	}
}

// reportWatchCuts logs and remembers a restart by --watch that begins while the function has open calls.
func (t *leaderTerm) reportWatchCuts(now time.Time, f *workload.Function, st *functionState) {
	var stopping []drain.Victim
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.AwaitsDisconnect {
			stopping = append(stopping, drain.Victim{Name: r.Name, Instance: r.IncarnationID})
		}
	}
	isNew := len(stopping) > 0 && !slices.Contains(st.cuts.restartedByWatch, stopping[0])
	st.cuts.restartedByWatch = stopping
	calls := st.decisionInput.OpenCalls
	if open := calls.InFlight + calls.AsyncAndEventCalls; isNew && open > 0 {
		detail := fmt.Sprintf("did not wait for all open calls (%d) during %s", open, publisher.WatchRestart)
		st.cuts.add(now, detail)
		t.Log.Info("restarting a replica with open calls", "fn", f.Name, "detail", detail)
	}
}
