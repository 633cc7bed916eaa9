package orchestratortest

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// wantedCauses has the code that every driver must report for each way in which a start can fail.
var wantedCauses = map[string]function.Cause{
	"exits":           function.CauseCrashed,
	"missing-image":   function.CauseImageUnavailable,
	"missing-command": function.CauseCannotRun,
	"out-of-memory":   function.CauseOOMKilled,
	"wrong-port":      function.CausePortClosed,
	"unhealthy":       function.CauseUnhealthy,
}

// RunCauseSuite checks the codes of replicas that cannot start. The orchestrator needs a sleeping function for each
// name in wantedCauses, except for the failures that are impossible on its platform.
func RunCauseSuite(t *testing.T, o orchestrator.Orchestrator, impossible ...string) {
	t.Helper()
	recorder := StartRecorder(t, o)
	var names []string
	for name := range wantedCauses {
		if !slices.Contains(impossible, name) {
			names = append(names, name)
			mustScale(t, Fixture{Orchestrator: o}, name, 1, recorder.Get(t, name).Revision)
		}
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			want := wantedCauses[name]
			hasCause := anyReplica(name, func(r orchestrator.Replica) bool { return r.Cause == want && r.Detail != "" })
			recorder.WaitFor(t, "the cause "+string(want), func(r *Recorder) bool {
				return slices.ContainsFunc(r.history, hasCause)
			})
			hasFailed := anyReplica(name, func(r orchestrator.Replica) bool { return r.Cause.IsFailure() || r.CrashCount > 0 })
			if !want.IsFailure() && recorder.EverMatched(name, hasFailed) {
				t.Error("a replica that keeps running was reported as failed")
			}
		})
	}
}

func anyReplica(name string, match func(orchestrator.Replica) bool) func(orchestrator.Workload) bool {
	return func(w orchestrator.Workload) bool { return w.Name == name && slices.ContainsFunc(w.Replicas, match) }
}
